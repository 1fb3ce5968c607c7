//! Tables, in aligned columns or as one JSON object for each row.

use console::{Alignment, measure_text_width, pad_str, truncate_str};
use serde_json::Value;

use super::{json::JsonLines, print, text::escape};
use crate::arguments::Format;
use crate::failure::Result;

const GAP: usize = 2;

/// Builds a table's row from values of any types.
macro_rules! row {
    ($($value:expr),* $(,)?) => { vec![$(serde_json::json!($value)),*] };
}
pub(crate) use row;

pub(crate) struct Table {
    columns: &'static [&'static str],
    rows: Vec<Vec<Value>>,
}

impl Table {
    pub(crate) fn new(columns: &'static [&'static str]) -> Self {
        Self { columns, rows: Vec::new() }
    }

    /// Adds a row. Values beyond the last column are left out.
    pub(crate) fn push(&mut self, mut row: Vec<Value>) {
        row.truncate(self.columns.len());
        self.rows.push(row);
    }

    pub(crate) async fn print(&self, format: Format) -> Result<()> {
        match format {
            Format::Json => print(self.json()).await,
            Format::Text | Format::Hex => print(self.text()).await,
        }
    }

    fn json(&self) -> String {
        let mut lines = JsonLines::default();
        for row in &self.rows {
            for (column, value) in self.columns.iter().zip(row) {
                lines.field(column, value);
            }
            lines.end_object();
        }
        lines.into_string()
    }

    pub(crate) fn text(&self) -> String {
        let cells = self.cells();
        let widths = widths(&cells, |cell| cell.chars().count());
        let mut text = String::new();
        for row in &cells {
            let mut line = String::new();
            for (cell, width) in row.iter().zip(&widths) {
                line += cell;
                line += &" ".repeat(width + GAP - cell.chars().count());
            }
            text += line.trim_end();
            text.push('\n');
        }
        text
    }

    /// Returns the width that the table takes on a terminal if nothing is cut.
    pub(crate) fn width(&self) -> usize {
        let widths = widths(&self.cells(), measure_text_width);
        widths.iter().sum::<usize>() + GAP * (widths.len() - 1)
    }

    pub(crate) fn column_width(&self, column: usize) -> usize {
        widths(&self.cells(), measure_text_width)[column]
    }

    /// Returns the header and the rows for a terminal that is `width` columns wide. To fit, the column `cut_first` shrinks
    /// as far as its header allows, and then the widest columns do.
    pub(crate) fn fitted_lines(&self, width: usize, cut_first: Option<usize>) -> Vec<String> {
        let cells = self.cells();
        let mut widths = widths(&cells, measure_text_width);
        let available = width.saturating_sub(GAP * (widths.len() - 1));
        if let Some(column) = cut_first {
            let excess = widths.iter().sum::<usize>().saturating_sub(available);
            widths[column] = widths[column].saturating_sub(excess).max(self.columns[column].len());
        }
        while widths.iter().sum::<usize>() > available
            && let Some(widest) = widths.iter_mut().max()
        {
            *widest -= 1;
        }

        let mut lines = Vec::new();
        for row in &cells {
            let mut line = String::new();
            for (cell, width) in row.iter().zip(&widths) {
                line += &pad_str(&fit_cell(cell, *width), width + GAP, Alignment::Left, None);
            }
            lines.push(fit(line.trim_end(), width));
        }
        lines
    }

    /// Returns the header and the rows as text.
    fn cells(&self) -> Vec<Vec<String>> {
        let header = self.columns.iter().map(ToString::to_string).collect();
        let rows = self.rows.iter().map(|row| row.iter().map(cell).collect());
        std::iter::once(header).chain(rows).collect()
    }
}

/// Cuts text that is wider than `width` columns of a terminal.
pub(crate) fn fit(text: &str, width: usize) -> String {
    truncate_str(text, width.max(1), "…").into_owned()
}

/// Cuts the middle, because partitions and members differ at the ends of their names.
fn fit_cell(text: &str, width: usize) -> String {
    if measure_text_width(text) <= width {
        return text.to_owned();
    }
    let mut endings = text.char_indices().map(|(start, _)| &text[start..]);
    let ending = endings.find(|ending| measure_text_width(ending) <= width / 2).unwrap_or_default();
    fit(text, width - measure_text_width(ending)) + ending
}

fn widths(cells: &[Vec<String>], measure: fn(&str) -> usize) -> Vec<usize> {
    let widest = |column: usize| cells.iter().map(|row| measure(&row[column])).max().unwrap_or(0);
    (0..cells[0].len()).map(widest).collect()
}

fn cell(value: &Value) -> String {
    match value {
        Value::String(text) => escape(text).into_owned(),
        Value::Array(items) if !items.is_empty() => Vec::from_iter(items.iter().map(cell)).join(","),
        Value::Array(_) | Value::Null => "-".to_owned(),
        other => other.to_string(),
    }
}
