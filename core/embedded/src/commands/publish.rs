//! The two ways to produce records on Wire v1: the PUBLISH command and a binary record batch.
//!
//! Any broker of a cluster accepts both, and forwards the records to the partition's leader.

use std::sync::Arc;

use bytes::Bytes;
use cursus_wire::batch::{self, Record, RecordBatch};
use cursus_wire::binary::record::Entry;
use cursus_wire::reply::Published;
use cursus_wire::{TextReply, quote};

use super::arguments::{Arguments, signed, unsigned};
use super::context::{Answer, Context, Refused, TextResult};
use super::forwarding::reach;
use crate::state::INTERNAL_TOPIC;
use crate::state::topics::{Layout, PartitionLog, to_entry, to_record};

/// The real broker's on-disk overhead per record, derived from its error for an oversized record.
const DISK_OVERHEAD: usize = 27;

/// The partition that a publish appends to.
struct Destination {
    log_handle: Arc<PartitionLog>,
    /// Whether the topic checks producers' sequence numbers.
    idempotent: bool,
    /// The Raft leader's address, for the reply.
    raft_leader: Option<String>,
}

fn is_acks(text: &str) -> bool {
    matches!(text, "0" | "1" | "-1") || text.eq_ignore_ascii_case("all")
}

/// Formats Go's error for an invalid number.
pub(super) fn invalid_number(parser: &str, text: &str) -> String {
    format!("strconv.{parser}: parsing {}: invalid syntax", quote(text))
}

/// Parses an optional numeric argument, failing with Go's error text.
pub(super) fn number<T>(
    arguments: &Arguments,
    key: &str,
    code: &str,
    parser: &str,
    read: impl Fn(&str) -> Option<T>,
) -> Result<Option<T>, String> {
    let Some(text) = arguments.get(key) else { return Ok(None) };
    read(text).map(Some).ok_or_else(|| format!("{code} reason={}", quote(&invalid_number(parser, text))))
}

pub(super) async fn text(context: &Context<'_>, arguments: &Arguments) -> TextResult {
    const NAME: &str = "PUBLISH";
    let topic = arguments.require("topic", NAME)?;
    let message = arguments.message().ok_or("missing_message command=PUBLISH")?;
    let producer = arguments.require("producerId", NAME)?;
    if topic == INTERNAL_TOPIC {
        return Err(format!("internal_topic_write_forbidden topic={topic}").into());
    }
    if let Some(value) = arguments.get("isIdempotent").filter(|value| !matches!(*value, "true" | "false")) {
        return Err(format!("invalid_is_idempotent value={value}").into());
    }
    let acks = arguments.get("acks").unwrap_or("1");
    if !is_acks(acks) {
        return Err(format!("invalid_acks value={acks}").into());
    }
    let sequence = number(arguments, "seqNum", "invalid_seq_num", "ParseUint", unsigned)?.unwrap_or(0);
    let epoch = number(arguments, "epoch", "invalid_epoch", "ParseInt", signed)?.unwrap_or(0);
    let partition = number(arguments, "partition", "invalid_partition", "Atoi", signed)?.filter(|n| *n >= 0);

    context.await_topic(topic, 5).await?;
    let mut key = arguments.get("key").unwrap_or_default();
    let cluster = context.shared.options.is_cluster();
    // The handler below runs again if it had to wait for a paused leader. Remember the partition, so that the retry
    // does not choose another one.
    let mut chosen = partition.map(|number| u32::try_from(number).unwrap_or(u32::MAX));
    let Destination { log_handle, idempotent, raft_leader } = context
        .execute(|state, _| {
            let found = state.topics.get_mut(topic).ok_or_else(|| format!("topic_not_found topic={topic}"))?;
            let number = *chosen.get_or_insert_with(|| found.choose(key.as_bytes()));
            let missing = || format!("partition_not_found partition={}", partition.unwrap_or_default());
            let target = found.partition(number).ok_or_else(missing)?;
            if ["transactional_id", "transaction_state", "transaction_marker"].iter().any(|key| arguments.has(key)) {
                return Err("transaction_metadata_forbidden command=PUBLISH".into());
            }
            // If the request names no partition and the chosen one is led by another broker, the real broker forwards
            // the record without its key.
            if cluster && partition.is_none() && target.leader != context.broker {
                key = "";
            }

            let log_handle = target.log_handle.clone();
            let idempotent = found.idempotent;
            let leader = target.leader;
            if cluster {
                let code = format!("forward_to_partition_leader_failed topic={topic} partition={number}");
                reach(state, leader).map_err(|refused| refused.because(&code))?;
            }
            Ok(Destination { log_handle, idempotent, raft_leader: state.raft_leader_address() })
        })
        .await?;

    let record = Record {
        sequence,
        producer_id: producer.as_bytes(),
        key: key.as_bytes(),
        epoch,
        value: message,
        ..Record::default()
    };
    let end = append(&log_handle, idempotent, [to_entry(&record)]).map_err(|problem| {
        let reason = format!("acks=1 publish failed: sync publish failed: {problem}");
        format!("broker_error reason={}", quote(&reason))
    })?;
    context.shared.changed();

    if acks == "0" && !cluster {
        return Ok("OK".to_owned());
    }
    // Like a real standalone broker, report a last offset that is one too high. Only the PUBLISH command has this
    // defect; the reply to a binary batch is correct.
    let last = if cluster { end - 1 } else { end };
    Ok(Published::new(last, producer, epoch, (sequence, sequence), raft_leader).to_text())
}

/// Appends records, skipping duplicates, and returns the end offset. Records before a failing one stay in the log.
fn append<'a>(
    log_handle: &PartitionLog,
    idempotent: bool,
    entries: impl IntoIterator<Item = Entry<'a>>,
) -> Result<u64, String> {
    log_handle.write(|log, producers| {
        for entry in entries {
            let record = to_record(&entry);
            check_size(log.layout(), &record)?;
            let is_new =
                if idempotent { producers.accept(record.producer_id, record.epoch, record.sequence)? } else { true };
            if is_new {
                log.append_entry(entry);
            }
        }
        Ok(log.end())
    })
}

/// Checks the broker's size limit for a stored record.
pub(super) fn check_size(layout: Layout, record: &Record<'_>) -> Result<(), String> {
    let size = record.value.len() + record.key.len() + record.producer_id.len() + DISK_OVERHEAD;
    let limit = layout.frame_limit();
    if size <= limit && batch::fits(&Record { value: &[], ..*record }) {
        return Ok(());
    }
    let problem = format!("serialized disk message size {size} exceeds maximum {limit}");
    Err(format!("disk write failed: WriteDirect failed: {problem}"))
}

pub(super) async fn batch(context: &Context<'_>, principal: Option<&str>, body: &Bytes) -> Answer {
    match append_batch(context, principal, body).await {
        Ok(Some(reply)) => Answer::Text(reply),
        // If a record is rejected, the broker keeps the earlier ones and closes the connection without a reply.
        Ok(None) => Answer::Hangup,
        Err(refused) => Err(refused).into(),
    }
}

async fn append_batch(context: &Context<'_>, principal: Option<&str>, body: &Bytes) -> Result<Option<String>, Refused> {
    let records = RecordBatch::parse_published(body.clone())
        .map_err(|error| format!("batch_decode_failed reason={}", quote(&error.problem)))?;
    let acks = String::from_utf8_lossy(records.acks()).into_owned();
    let acks = if acks.is_empty() { "1" } else { acks.as_str() };
    if !is_acks(acks) {
        return Err(format!("invalid_acks value={acks}").into());
    }
    let topic = records.topic().to_owned();
    if topic == INTERNAL_TOPIC {
        return Err(format!("internal_topic_write_forbidden topic={topic}").into());
    }

    let cluster = context.shared.options.is_cluster();
    let routed = "failed to forward BATCH to partition leader after 3 attempts: internal routing error: cannot forward \
                  batch data to self";
    let routing_error = || format!("broker_error reason={}", quote(routed));
    context.await_topic(&topic, 5).await.map_err(|error| if cluster { routing_error() } else { error })?;

    let Destination { log_handle, idempotent, raft_leader } = context
        .execute(|state, _| {
            let found = state.topics.get(&topic).ok_or_else(|| format!("topic_not_found topic={topic}"))?;
            if !found.policy.may_write(principal) {
                return Err(format!("NOT_AUTHORIZED_FOR_TOPIC operation=write topic={topic}").into());
            }
            let missing = || {
                if cluster { routing_error() } else { format!("partition_not_found partition={}", records.partition()) }
            };
            let target = found.partition(records.partition()).ok_or_else(missing)?;
            if cluster {
                let attempts =
                    |reason: &str| format!("failed to forward BATCH to partition leader after 3 attempts: {reason}");
                reach(state, target.leader).map_err(|refused| refused.within(attempts).because("broker_error"))?;
            }
            Ok(Destination {
                log_handle: target.log_handle.clone(),
                idempotent: found.idempotent,
                raft_leader: state.raft_leader_address(),
            })
        })
        .await?;

    let Some(last) = records.len().checked_sub(1) else {
        return Err("broker_error reason=\"empty batch messages\"".into());
    };
    let entries = records.iter().map(|record| to_entry(&record));
    let Ok(end) = append(&log_handle, idempotent, entries) else { return Ok(None) };
    context.shared.changed();
    if acks == "0" && !cluster {
        return Ok(Some("OK".to_owned()));
    }

    let first = records.record(0);
    let last = records.record(last);
    let producer = String::from_utf8_lossy(last.producer_id);
    let sequences = (first.sequence, last.sequence);
    Ok(Some(Published::new(end.saturating_sub(1), &producer, last.epoch, sequences, raft_leader).to_text()))
}
