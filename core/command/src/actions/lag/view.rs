//! Prints lag tables.

use console::Term;
use indicatif::{HumanCount, HumanDuration};

use super::{screen, snapshot::Snapshot, trend::Trend};
use crate::arguments::{Arguments, Format};
use crate::failure::Result;
use crate::output::table::{Table, row};
use crate::output::{is_stdout_terminal, print, status::time_of_day};

pub(super) struct View<'a> {
    arguments: &'a Arguments,
    has_printed: bool,
}

impl<'a> View<'a> {
    pub(super) fn new(arguments: &'a Arguments) -> Self {
        // On Windows, this question also makes the console interpret escape sequences.
        Term::stdout().features().colors_supported();
        Self { arguments, has_printed: false }
    }

    /// With `--watch` on a terminal, a text table replaces the previous one.
    pub(super) async fn show(&mut self, snapshot: &Snapshot, trend: Option<Trend>) -> Result<()> {
        if self.arguments.format == Format::Json {
            return self.json_table(snapshot).print(Format::Json).await;
        }
        let summary = summary(snapshot, trend);
        if !self.arguments.watch {
            return print(format!("{}{summary}\n", text_table(snapshot))).await;
        }

        let mut title = format!("{} at {}", self.arguments.group.as_deref().unwrap_or_default(), time_of_day());
        if !snapshot.missing.is_empty() {
            title += &format!(" ({})", snapshot.missing.join(", and "));
        }
        if is_stdout_terminal() {
            return print(screen::draw(snapshot, &title, &summary)).await;
        }
        let separator = if self.has_printed { "\n" } else { "" };
        self.has_printed = true;
        print(format!("{separator}{title}\n{}{summary}\n", text_table(snapshot))).await
    }

    fn json_table(&self, snapshot: &Snapshot) -> Table {
        let mut table = if self.arguments.watch {
            Table::new(&["topic", "partition", "committed", "lag", "member", "time"])
        } else {
            Table::new(&["topic", "partition", "committed", "lag", "member"])
        };
        let time = chrono::Utc::now().timestamp_millis() as f64 / 1000.0;
        for (each, found) in &snapshot.partitions {
            table.push(row![each.topic.as_str(), each.partition, found.committed, found.lag, found.member, time]);
        }
        table
    }
}

fn text_table(snapshot: &Snapshot) -> String {
    let mut table = Table::new(&["partition", "committed", "lag", "member"]);
    for (partition, found) in &snapshot.partitions {
        table.push(row![partition.to_string(), found.committed, found.lag, found.member]);
    }
    table.text()
}

fn summary(snapshot: &Snapshot, trend: Option<Trend>) -> String {
    let rate = trend.map(|trend| format_rate(trend.per_second)).unwrap_or_default();
    let mut line = format!("total lag {}{rate}, {} members", snapshot.total(), snapshot.members);
    if let Some(time) = trend.and_then(|trend| trend.time_to_catch_up) {
        line += &format!(", caught up in about {}", HumanDuration(time));
    }
    line
}

fn format_rate(per_second: f64) -> String {
    let sign = if per_second < 0.0 { '-' } else { '+' };
    let tenths = (per_second.abs() * 10.0).round() as u64;
    format!(" ({sign}{}.{}/s)", HumanCount(tenths / 10), tenths % 10)
}
