//! A lag table that fits a terminal, with the worst partitions first.

use std::cmp::Reverse;

use console::Term;

use super::snapshot::Snapshot;
use crate::output::table::{Table, fit, row};

const CLEAR_SCREEN: &str = "\x1b[H\x1b[J";
const MAX_BAR_WIDTH: usize = 16;
const MEMBER_COLUMN: usize = 4;
/// The title, the header, the summary and the cursor's line.
const OTHER_LINES: usize = 4;

pub(super) fn draw(snapshot: &Snapshot, title: &str, summary: &str) -> String {
    let (height, width) = Term::stdout().size();
    let width = usize::from(width);
    let room = usize::from(height).saturating_sub(OTHER_LINES);
    let count = snapshot.partitions.len();
    let shown = if count <= room { count } else { room.saturating_sub(1) };

    let mut lines = vec![fit(title, width)];
    let table = worst_partitions(snapshot, shown, bar_width(snapshot, shown, width));
    lines.extend(table.fitted_lines(width, Some(MEMBER_COLUMN)));
    if shown < count {
        lines.push(fit(&format!("and {} more partitions", count - shown), width));
    }
    lines.push(fit(summary, width));
    format!("{CLEAR_SCREEN}{}\n", lines.join("\n"))
}

/// The bar gets the room that the other columns leave, or a third of what it shares with long member ids.
fn bar_width(snapshot: &Snapshot, count: usize, width: usize) -> usize {
    let without_bar = worst_partitions(snapshot, count, 0);
    let free = width.saturating_sub(without_bar.width());
    let shared = (width + without_bar.column_width(MEMBER_COLUMN)).saturating_sub(without_bar.width());
    free.max(shared / 3).min(MAX_BAR_WIDTH)
}

fn worst_partitions(snapshot: &Snapshot, count: usize, bar_width: usize) -> Table {
    let mut partitions: Vec<_> = snapshot.partitions.iter().collect();
    // An unknown lag comes first, because the partition's leader has a problem.
    partitions.sort_by_key(|(_, found)| Reverse(found.lag.unwrap_or(u64::MAX)));
    let worst = partitions.iter().find_map(|(_, found)| found.lag).unwrap_or(0).max(1);

    let mut table = Table::new(&["partition", "committed", "lag", "", "member"]);
    for (partition, found) in partitions.into_iter().take(count) {
        let share = found.lag.unwrap_or(0) as f64 / worst as f64;
        let bar = "█".repeat((share * bar_width as f64).ceil() as usize);
        table.push(row![partition.to_string(), found.committed, found.lag, bar, found.member]);
    }
    table
}
