//! Reads a dead-letter topic to its end without a group, and prints a summary.

mod summary;

use std::time::{SystemTime, UNIX_EPOCH};

use chrono::DateTime;
use console::Term;
use serde_json::{Value, json};

use crate::arguments::{Arguments, Format, Position};
use crate::clients::Clients;
use crate::failure::Result;
use crate::output::table::{Table, fit, row};
use crate::output::{is_stdout_terminal, print, report, status::Progress, text::escape};
use crate::positions::start_offsets;
use crate::reading::Scan;
use summary::{Cause, Origin, Summary, Tally};

const COLUMNS: &[&str] = &["group", "topic", "letters", "first", "last", "example", "location", "cause"];
const JSON_FIELDS: &[&str] = &["group", "topic", "letters", "first", "last", "example", "location", "cause", "causes"];

pub(super) async fn run(arguments: &Arguments, clients: &Clients<'_>) -> Result<()> {
    let position = arguments.start.as_ref().unwrap_or(&Position::Earliest);
    let starts = start_offsets(arguments, clients, &clients.inspector()?, position).await?;
    let scan = Scan::start(clients, starts, arguments.timeout).await?;
    let (summary, other_records) = summarise(arguments, &scan).await?;

    let rows = summary.rows();
    if arguments.format == Format::Json {
        json_table(&rows).print(Format::Json).await?;
    } else if is_stdout_terminal() {
        print(for_terminal(&rows)).await?;
    } else {
        table(&rows, COLUMNS).print(arguments.format).await?;
    }
    if rows.is_empty() {
        let of_group = arguments.group.as_ref().map(|group| format!(" of group {group}")).unwrap_or_default();
        report(&format!("found no dead letters{of_group} in {}", arguments.topic));
    }
    if let Some(example) = &summary.first_incomplete {
        report(&format!("letters that a redrive cannot process: {}. For example, {example}", summary.incomplete));
    }
    if other_records > 0 {
        report(&format!("records that are not dead letters: {other_records}"));
    }
    Ok(())
}

/// Also returns the number of records that are not letters.
async fn summarise(arguments: &Arguments, scan: &Scan) -> Result<(Summary, u64)> {
    let mut summary = Summary::default();
    let mut other_records = 0;
    let mut progress = Progress::new(&scan.consumer, &arguments.topic);
    let mut read = 0;
    while let Some(batch) = scan.next().await? {
        read += batch.len() as u64;
        progress.update(read);
        for record in batch.iter() {
            let Some(letter) = record.dead_letter() else {
                other_records += 1;
                continue;
            };
            if arguments.group.is_none() || arguments.group == letter.group {
                summary.add(&record, letter);
            }
        }
    }
    Ok((summary, other_records))
}

/// If the table is too wide, each row's location and causes move to lines below it, where little of them is cut. If it
/// is still too wide, so do the times.
fn for_terminal(rows: &[(&Origin, &Tally)]) -> String {
    let (_, width) = Term::stdout().size();
    let width = usize::from(width);
    let whole = table(rows, COLUMNS);
    if whole.width() <= width {
        return whole.text();
    }

    let with_times = table(rows, &COLUMNS[..COLUMNS.len() - 2]);
    let has_room_for_times = with_times.width() <= width;
    let narrow = if has_room_for_times { with_times } else { table_without_times(rows) };
    let narrow = narrow.fitted_lines(width, None);
    let mut lines = vec![narrow[0].clone()];
    for ((origin, tally), line) in rows.iter().zip(&narrow[1..]) {
        lines.push(line.clone());
        let times = tally.first.and_then(format_time).zip(tally.last.and_then(format_time));
        if !has_room_for_times && let Some((first, last)) = times {
            lines.push(fit(&format!("  from {first} to {last}"), width));
        }
        for cause in tally.describe_causes() {
            lines.push(fit(&format!("  {}", escape(&cause)), width));
        }
        if let Some(location) = &origin.location {
            lines.push(fit(&format!("  at {}", escape(location)), width));
        }
    }
    lines.join("\n") + "\n"
}

fn table(rows: &[(&Origin, &Tally)], columns: &'static [&'static str]) -> Table {
    let mut table = Table::new(columns);
    for (origin, tally) in rows {
        let mut row = cells_before_cause(origin, tally);
        row.push(json!(tally.describe_causes().join("; ")));
        table.push(row);
    }
    table
}

fn json_table(rows: &[(&Origin, &Tally)]) -> Table {
    let mut table = Table::new(JSON_FIELDS);
    for (origin, tally) in rows {
        let object = |cause: &Cause| json!({"cause": cause.text, "example": cause.example, "letters": cause.letters});
        let causes: Vec<_> = tally.causes.iter().map(object).collect();
        let mut row = cells_before_cause(origin, tally);
        row.extend(row![tally.causes[0].text, causes]);
        table.push(row);
    }
    table
}

fn cells_before_cause(origin: &Origin, tally: &Tally) -> Vec<Value> {
    let first = tally.first.and_then(format_time);
    let last = tally.last.and_then(format_time);
    row![origin.group, origin.topic.as_str(), tally.letters, first, last, tally.causes[0].example, origin.location]
}

fn table_without_times(rows: &[(&Origin, &Tally)]) -> Table {
    let mut table = Table::new(&["group", "topic", "letters", "example"]);
    for (Origin { group, topic, .. }, tally) in rows {
        table.push(row![group, topic.as_str(), tally.letters, tally.causes[0].example]);
    }
    table
}

fn format_time(time: SystemTime) -> Option<String> {
    let seconds = time.duration_since(UNIX_EPOCH).ok()?.as_secs();
    let time = DateTime::from_timestamp(seconds.try_into().ok()?, 0)?;
    Some(time.format("%Y-%m-%dT%H:%M:%SZ").to_string())
}
