//! BROWSE_MESSAGES: returns one batch of committed records from a given offset. It involves no group or coordinator,
//! and keeps no read position.

use cursus_wire::batch::RecordBatch;
use cursus_wire::command::Isolation;
use serde_json::json;

use super::consume::check_leader;
use crate::commands::arguments::{Arguments, unsigned};
use crate::commands::context::{Answer, Context};
use crate::state::topics::MAX_PAGE_BYTES;

/// The bytes that the broker counts against `max_bytes` for each record, in addition to its fields.
const RECORD_OVERHEAD: usize = 64;

/// Replies with two frames: a JSON summary and a batch of records. A failure is reported as JSON too, in a single
/// success frame rather than an error frame.
pub(super) fn browse(context: &Context<'_>, arguments: &Arguments) -> Answer {
    try_browse(context, arguments)
        .unwrap_or_else(|error| Answer::Text(json!({ "status": "ERROR", "error": error }).to_string()))
}

fn try_browse(context: &Context<'_>, arguments: &Arguments) -> Result<Answer, String> {
    let number = |key: &str, default: Option<u64>, least: u64, limit: u64| match arguments.get(key) {
        None => default.ok_or_else(|| format!("missing_{key}")),
        Some(text) => {
            unsigned(text).filter(|value| (least..=limit).contains(value)).ok_or_else(|| format!("invalid_{key}"))
        }
    };
    let topic = arguments.get("topic").ok_or("missing_topic")?;
    let partition = number("partition", None, 0, u32::MAX.into())? as u32;
    let from = number("from_offset", None, 0, u64::MAX)?;
    let max_records = number("max_records", Some(100), 1, 1_000)? as u32;
    let max_bytes = number("max_bytes", Some(1 << 20), 1, 4 << 20)? as usize;

    let log_handle = context.shared.read(|state| {
        check_leader(state, context.at(), topic, partition.into())?;
        let found = state.topics.get(topic).ok_or_else(|| format!("topic_not_found topic={topic}"))?;
        let log_handle = found.partition(partition).map(|found| found.log_handle.clone());
        log_handle.ok_or_else(|| format!("partition_not_found partition={partition}"))
    })?;
    let to = number("to_offset", Some(u64::MAX), from, u64::MAX)?;

    log_handle.read(|log| {
        let earliest = log.earliest();
        let end = log.last_stable_offset().min(to);
        if from < earliest {
            return Err(format!("range_error requested={from} earliest={earliest} latest={end}"));
        }

        let read = |count| {
            let slices = log.page(from..end, count, MAX_PAGE_BYTES, Isolation::ReadCommitted);
            context.layout().batch_head(topic, partition, &slices).map(|head| (head, slices))
        };
        let (mut encoded, candidates) = read(max_records)?;
        encoded.extend(candidates.bytes);
        let candidates = RecordBatch::parse(encoded.freeze()).map_err(|error| error.to_string())?;
        let count = first_over_limit(&candidates, max_bytes)?.unwrap_or(max_records);
        let (head, slices) = read(count)?;

        let summary = json!({
            "status": "OK", "topic": topic, "partition": partition, "next_offset": slices.next.min(end),
            "earliest_offset": earliest, "readable_end_offset": end, "has_more": slices.next < end,
        });
        Ok(Answer::Several(vec![Answer::Text(summary.to_string()), Answer::Records(head, slices)]))
    })
}

/// Returns the index of the first record at which the total size exceeds `max_bytes`, or `None` if all records fit.
/// Fails if even the first record does not fit.
fn first_over_limit(batch: &RecordBatch, max_bytes: usize) -> Result<Option<u32>, String> {
    let mut size = 0;
    for (index, record) in (0..).zip(batch.iter()) {
        size +=
            record.value.len() + record.key.len() + record.metadata.len() + record.event_type.len() + RECORD_OVERHEAD;
        if size > max_bytes && index == 0 {
            return Err(format!("record_too_large offset={} size={size} max_bytes={max_bytes}", record.offset));
        }
        if size > max_bytes {
            return Ok(Some(index));
        }
    }
    Ok(None)
}
