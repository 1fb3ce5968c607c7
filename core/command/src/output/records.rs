//! Prints records, one on each line.

use std::fmt::Write;

use base64::{Engine, engine::general_purpose::STANDARD};
use cursus_consumer::Batch;

use super::{is_stdout_terminal, json::JsonLines, print, streams::erase_progress, text::push_escaped, write};
use crate::arguments::Format;
use crate::failure::Result;

/// Returns once the whole batch is written.
pub(crate) async fn print_batch(batch: &Batch, format: Format) -> Result<()> {
    let is_terminal = is_stdout_terminal();
    if is_terminal {
        erase_progress();
    }
    match format {
        Format::Text if is_terminal => print(escaped_values(batch)).await,
        Format::Text => write(raw_values(batch)).await,
        Format::Hex => print(hex_lines(batch)).await,
        Format::Json => print(json_lines(batch)).await,
    }
}

fn raw_values(batch: &Batch) -> Vec<u8> {
    let mut lines = Vec::new();
    for record in batch.iter() {
        lines.extend_from_slice(record.value());
        lines.push(b'\n');
    }
    lines
}

fn escaped_values(batch: &Batch) -> String {
    let mut lines = String::new();
    for record in batch.iter() {
        push_escaped(&mut lines, record.value());
        lines.push('\n');
    }
    lines
}

fn hex_lines(batch: &Batch) -> String {
    let mut lines = String::new();
    for record in batch.iter() {
        let _ = write!(lines, "{}@{} ", record.partition().partition, record.offset());
        match record.key() {
            [] => lines.push('-'),
            key => lines.push_str(&hex::encode(key)),
        }
        lines.push(' ');
        lines.push_str(&hex::encode(record.value()));
        lines.push('\n');
    }
    lines
}

fn json_lines(batch: &Batch) -> String {
    let mut lines = JsonLines::default();
    for record in batch.iter() {
        lines.field("topic", record.partition().topic.as_str());
        lines.field("partition", record.partition().partition);
        lines.field("offset", record.offset());
        add_payload(&mut lines, "key", record.key());
        add_payload(&mut lines, "value", record.value());

        let details = record.details();
        if record.is_control() {
            lines.field("is_control", true);
        }
        if let Some(metadata) = details.metadata.filter(|metadata| !metadata.is_empty()) {
            add_payload(&mut lines, "metadata", metadata);
        }
        if let Some(event_type) = details.event_type {
            lines.field("event_type", String::from_utf8_lossy(event_type));
        }
        if let Some(event_id) = details.event_id {
            lines.field("event_id", String::from_utf8_lossy(event_id));
        }
        if let Some(version) = details.schema_version {
            lines.field("schema_version", version);
        }
        if let Some(version) = details.aggregate_version {
            lines.field("aggregate_version", version);
        }
        lines.end_object();
    }
    lines.into_string()
}

fn add_payload(lines: &mut JsonLines, name: &str, payload: &[u8]) {
    match str::from_utf8(payload) {
        Ok(text) => lines.field(name, text),
        Err(_) => lines.field(&format!("{name}_base64"), STANDARD.encode(payload)),
    }
}
