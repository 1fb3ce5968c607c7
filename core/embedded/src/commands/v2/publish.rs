//! PUBLISH on Wire v2, as a command with one record or as a binary batch. A request writes all of its new records or none.
//!
//! Any broker of a cluster accepts both forms, and forwards the records to the partition's leader.

use std::sync::Arc;

use bytes::{Buf, Bytes};
use cursus_wire::batch::{Record, RecordBatch, RecordDetails};
use cursus_wire::binary::batch::MAX_RECORDS;
use cursus_wire::binary::record::Entry;
use cursus_wire::reply::Published;
use cursus_wire::{TextReply, quote};

use crate::commands::access;
use crate::commands::arguments::{Arguments, signed, unsigned};
use crate::commands::context::{Answer, Context, Refused, Session, TextResult};
use crate::commands::forwarding::reach;
use crate::commands::publish::{check_size, number};
use crate::state::topics::{Layout, PartitionLog, Topic, to_entry, to_record};
use crate::state::{INTERNAL_TOPIC, State};

const NAME: &str = "PUBLISH";
const TRANSACTION_FIELDS_FORBIDDEN: &str = "transaction_metadata_forbidden command=PUBLISH";

/// The replicas that must store a record before the broker replies.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Acks {
    /// Nobody, or only the leader.
    Leader,
    All,
}

impl Acks {
    fn parse(text: &str) -> Result<Self, String> {
        match text.to_ascii_lowercase().as_str() {
            "" | "0" | "1" => Ok(Self::Leader),
            "-1" | "all" => Ok(Self::All),
            _ => Err(format!("invalid_acks value={text}")),
        }
    }
}

/// The options of a PUBLISH request.
#[derive(Debug, Clone, Copy)]
struct Guarantees {
    acks: Acks,
    idempotent: bool,
}

impl Guarantees {
    /// Adds the topic's idempotence, which needs `acks=all` as the request's own does.
    fn on(self, topic: &Topic) -> Result<Self, &'static str> {
        let idempotent = self.idempotent || topic.idempotent;
        if idempotent && self.acks != Acks::All {
            return Err("invalid_acks reason=\"idempotent publish requires acks=all or acks=-1\"");
        }
        Ok(Self { idempotent, ..self })
    }

    /// Refuses `acks=all` if too few replicas are in sync. Every running broker counts as one.
    fn check_in_sync(self, state: &State, topic: &Topic) -> Result<(), String> {
        let current = (0..state.brokers.len()).filter(|broker| state.is_running(*broker)).count();
        let required = topic.min_in_sync_replicas.unwrap_or(state.options.min_in_sync_replicas);
        if self.acks != Acks::All || current >= required {
            return Ok(());
        }
        let required = if state.is_cluster() { format!(" required={required}") } else { String::new() };
        Err(format!("insufficient_in_sync_replicas current={current}{required}"))
    }
}

/// The partition that a request appends to.
struct Destination {
    log_handle: Arc<PartitionLog>,
    /// Whether the producers' epochs and sequence numbers are checked.
    idempotent: bool,
    /// The Raft leader's address, for the reply.
    raft_leader: Option<String>,
}

/// Why a request that reached its partition wrote nothing.
enum AppendError {
    /// A record cannot be stored, or is out of its producer's order.
    Rejected(String),
    /// All records are duplicates, and the log has lost the original whose offset the reply would name.
    OriginalGone(String),
}

impl Destination {
    /// Appends the entries that are not duplicates, and returns the reply. `entries` must not be empty.
    fn append(self, context: &Context<'_>, entries: &[Entry<'_>]) -> Result<String, AppendError> {
        let first = to_record(&entries[0]);
        let last = to_record(&entries[entries.len() - 1]);
        let producer = String::from_utf8_lossy(last.producer_id);

        let last_offset = self.log_handle.write(|log, producers| {
            let layout = log.layout();
            let check = |index, entry: &Entry<'_>| check_storable(layout, index, entry);
            let end = log.end();
            if self.idempotent {
                producers.append_new(log, entries, check).map_err(AppendError::Rejected)?;
            } else {
                for (index, entry) in entries.iter().enumerate() {
                    check(index, entry).map_err(AppendError::Rejected)?;
                }
                for entry in entries {
                    log.append_entry(*entry);
                }
            }
            if log.end() > end {
                return Ok(log.end() - 1);
            }
            log.find_produced(last.producer_id, last.epoch, last.sequence).ok_or_else(|| {
                let record = format!("producer={producer} epoch={} seq={}", last.epoch, last.sequence);
                AppendError::OriginalGone(format!("duplicate producer sequence offset is unavailable: {record}"))
            })
        })?;
        context.shared.changed();

        let sequences = (first.sequence, last.sequence);
        Ok(Published::new(last_offset, &producer, last.epoch, sequences, self.raft_leader).to_text())
    }
}

/// Checks that the record at `index` of its request fits the broker's log. That has an unsigned epoch, and 16 bits for
/// the length of every field but the value.
fn check_storable(layout: Layout, index: usize, entry: &Entry<'_>) -> Result<(), String> {
    let refuse = |problem: String| Err(format!("serialize message at index {index}: {problem}"));
    let details = &entry.details;
    let fields = [
        ("producerID", details.producer_id),
        ("eventType", details.event_type),
        ("metadata", details.metadata),
        ("key", Some(entry.key)),
        ("event ID", details.event_id),
        ("payload digest", details.payload_digest),
    ];
    for (name, field) in fields {
        let length = field.unwrap_or_default().len();
        if length > usize::from(u16::MAX) {
            return refuse(format!("{name} too long: {length}"));
        }
    }
    if let Some(epoch @ ..0) = details.producer_epoch {
        return refuse(format!("negative epoch: {epoch}"));
    }
    check_size(layout, &to_record(entry))
}

fn is_transactional(details: &RecordDetails<'_>) -> bool {
    details
        .transactional_id
        .or(details.transaction_state)
        .or(details.transaction_marker)
        .or(details.control_type)
        .is_some()
}

fn broker_error(reason: String) -> Refused {
    Refused::from(reason).because("broker_error")
}

fn check_not_internal(topic: &str) -> Result<(), String> {
    if topic == INTERNAL_TOPIC { Err(format!("internal_topic_write_forbidden topic={topic}")) } else { Ok(()) }
}

fn topic_not_found(topic: &str) -> String {
    format!("topic_not_found topic={topic}")
}

/// Reads the record and the guarantees of a PUBLISH command.
fn parse_text(arguments: &Arguments) -> Result<(Record<'_>, Guarantees), String> {
    let text = |key| arguments.get(key).unwrap_or_default().as_bytes();
    let value = arguments.message().ok_or("missing_message command=PUBLISH")?;
    let producer_id = arguments.require("producerId", NAME)?.as_bytes();
    check_not_internal(arguments.require("topic", NAME)?)?;

    let flag = arguments.get("isIdempotent").unwrap_or("false");
    let idempotent = flag.to_ascii_lowercase().parse().map_err(|_| format!("invalid_is_idempotent value={flag}"))?;
    let acks = Acks::parse(arguments.get("acks").unwrap_or_default())?;

    let sequence = number(arguments, "seqNum", "invalid_seq_num", "ParseUint", unsigned)?;
    let epoch = number(arguments, "epoch", "invalid_epoch", "ParseInt", signed)?;
    let aggregate_version = number(arguments, "aggregate_version", "invalid_aggregate_version", "ParseUint", unsigned)?;
    if aggregate_version == Some(0) {
        return Err("invalid_aggregate_version reason=must_be_positive".to_owned());
    }
    let small = |text: &str| u32::try_from(unsigned(text)?).ok();
    let schema_version = number(arguments, "schema_version", "invalid_schema_version", "ParseUint", small)?;

    let record = Record {
        offset: 0,
        sequence: sequence.unwrap_or(0),
        producer_id,
        key: text("key"),
        epoch: epoch.unwrap_or(0),
        value,
        event_type: text("event_type"),
        schema_version: schema_version.unwrap_or(0),
        aggregate_version: aggregate_version.unwrap_or(0),
        metadata: text("metadata"),
    };
    Ok((record, Guarantees { acks, idempotent }))
}

pub(super) async fn text(context: &Context<'_>, arguments: &Arguments) -> TextResult {
    let topic = arguments.require("topic", NAME)?;
    let (record, asked) = parse_text(arguments)?;
    let partition = number(arguments, "partition", "invalid_partition", "Atoi", signed)?.filter(|n| *n >= 0);
    context.await_topic(topic, 5).await?;

    // The handler below runs again if it had to wait for a paused leader. Remember the partition, so that the retry
    // does not choose another one.
    let mut chosen = partition.map(|number| u32::try_from(number).unwrap_or(u32::MAX));
    let find = |state: &mut State, _| {
        let found = state.topics.get_mut(topic).ok_or_else(|| topic_not_found(topic))?;
        let guarantees = asked.on(found)?;
        let number = *chosen.get_or_insert_with(|| found.choose(record.key));

        let found = state.topics.get(topic).ok_or_else(|| topic_not_found(topic))?;
        let missing = || format!("partition_not_found partition={}", partition.unwrap_or_default());
        let target = found.partition(number).ok_or_else(missing)?;
        if state.is_cluster() {
            let code = format!("forward_to_partition_leader_failed topic={topic} partition={number}");
            reach(state, target.leader).map_err(|refused| refused.because(&code))?;
        }
        let transaction_fields = ["transactional_id", "transaction_state", "transaction_marker"];
        if transaction_fields.iter().any(|key| arguments.get(key).is_some()) {
            return Err(TRANSACTION_FIELDS_FORBIDDEN.into());
        }
        guarantees.check_in_sync(state, found)?;
        let log_handle = target.log_handle.clone();
        Ok(Destination { log_handle, idempotent: guarantees.idempotent, raft_leader: state.raft_leader_address() })
    };
    let destination = context.execute(find).await?;

    // A standalone broker says `acks=1` whatever the request asked for.
    let failed = if context.shared.options.is_cluster() { "failed to append locally" } else { "acks=1 publish failed" };
    destination.append(context, &[to_entry(&record)]).map_err(|error| match error {
        AppendError::Rejected(problem) => broker_error(format!("{failed}: {problem}")),
        AppendError::OriginalGone(problem) => broker_error(problem),
    })
}

pub(crate) async fn batch(context: &Context<'_>, session: &Session, body: &Bytes) -> Answer {
    try_batch(context, session, body).await.unwrap_or_else(|refused| Err(refused).into())
}

async fn try_batch(context: &Context<'_>, session: &Session, body: &Bytes) -> Result<Answer, Refused> {
    let undecodable =
        |problem| Refused::from(format!("decode Wire v2 batch: {problem}")).because("batch_decode_failed");
    let records = parse_batch(body).map_err(undecodable)?;
    let topic = records.topic();
    check_not_internal(topic)?;
    context.shared.read(|state| access::check_batch(state, session, topic))?;
    context.await_topic(topic, 5).await?;

    let acks = Acks::parse(&String::from_utf8_lossy(records.acks()))?;
    let asked = Guarantees { acks, idempotent: records.idempotent() };
    let destination = context.execute(|state, _| find_batch_destination(state, &records, asked)).await?;

    let mut entries = Vec::with_capacity(records.len());
    for index in 0..records.len() {
        let mut entry = records.entry(index);
        if is_transactional(&entry.details) {
            return Err(TRANSACTION_FIELDS_FORBIDDEN.into());
        }
        // Brokers do not store the producer's timestamp.
        entry.details.timestamp = None;
        entries.push(entry);
    }
    if entries.is_empty() {
        return Err(broker_error("empty batch messages".to_owned()));
    }

    match destination.append(context, &entries) {
        Ok(reply) => Ok(Answer::Text(reply)),
        Err(AppendError::OriginalGone(problem)) => Err(broker_error(problem)),
        Err(AppendError::Rejected(problem)) if context.shared.options.is_cluster() => {
            Err(broker_error(format!("failed to append batch locally: {problem}")))
        }
        Err(AppendError::Rejected(_)) => Ok(Answer::Hangup),
    }
}

/// Decodes a batch. It has the broker's words for the mistakes of a producer with a working encoder, and the codec's for
/// the rest.
fn parse_batch(body: &Bytes) -> Result<RecordBatch, String> {
    if let Some((acks, count)) = acks_and_count(body) {
        if !matches!(acks, b"" | b"0" | b"1" | b"-1" | b"all") {
            return Err(format!("invalid acknowledgements {}", quote(&String::from_utf8_lossy(acks))));
        }
        if count > MAX_RECORDS {
            return Err(format!("message count {count} exceeds maximum {MAX_RECORDS}"));
        }
    }
    RecordBatch::parse_published(body.clone()).map_err(|error| error.problem)
}

/// Reads two fields of a batch's header, whose layout is in [`cursus_wire::binary::batch`].
fn acks_and_count(body: &[u8]) -> Option<(&[u8], usize)> {
    let mut rest = body.get(8..)?;
    let topic_length = rest.try_get_u32().ok()? as usize;
    rest = rest.get(topic_length..)?.get(4..)?;
    let acks_length = rest.try_get_u32().ok()? as usize;
    let (acks, rest) = rest.split_at_checked(acks_length)?;
    let count = rest.get(16..)?.try_get_u32().ok()?;
    Some((acks, count as usize))
}

fn find_batch_destination(state: &State, records: &RecordBatch, asked: Guarantees) -> Result<Destination, Refused> {
    let found = state.topics.get(records.topic()).ok_or_else(|| topic_not_found(records.topic()))?;
    let not_forwarded = |refused: Refused| {
        let attempts = |reason: &str| format!("failed to forward BATCH to partition leader after 3 attempts: {reason}");
        refused.within(attempts).because("broker_error")
    };
    let target = match found.partition(records.partition()) {
        Some(target) => target,
        None if state.is_cluster() => {
            return Err(not_forwarded("internal routing error: cannot forward batch data to self".into()));
        }
        None => return Err(format!("partition_not_found partition={}", records.partition()).into()),
    };
    if state.is_cluster() {
        reach(state, target.leader).map_err(not_forwarded)?;
    }

    let guarantees = asked.on(found)?;
    guarantees.check_in_sync(state, found)?;
    let log_handle = target.log_handle.clone();
    Ok(Destination { log_handle, idempotent: guarantees.idempotent, raft_leader: state.raft_leader_address() })
}

/// Whether the arguments of a PUBLISH ask for no reply.
pub(crate) fn is_unacknowledged(arguments: &[u8]) -> bool {
    Arguments::parse(arguments).get("acks") == Some("0")
}
