//! INIT_PRODUCER_ID, BEGIN_TXN, TXN_PUBLISH, SEND_OFFSETS_TO_TXN, END_TXN, TXN_STATUS.

use std::collections::{BTreeMap, BTreeSet};

use cursus_wire::batch::Record;
use cursus_wire::command::Outcome;
use cursus_wire::cooperative::Token;
use cursus_wire::quote;
use cursus_wire::reply::TransactionState;

use super::arguments::{Arguments, signed, unsigned};
use super::context::{Refused, TextResult, check_coordinator, check_topic_owner};
use super::forwarding::{check_quorum, reach};
use super::groups::MemberArguments;
use super::publish::{check_size, invalid_number, number};
use super::subscriptions::{self, CommitMode};
use crate::state::groups::{Caller, Regression};
use crate::state::patterns;
use crate::state::topics::{Partition, TransactionKey, to_entry};
use crate::state::transactions::{
    BeginError, Owner, Scope, StagedOffsets, StagedRecord, Transaction, coordinator_key, marker,
};
use crate::state::{At, State};

/// The error code for a transaction change that cannot be replicated.
pub(super) const REPLICATION_FAILED: &str = "transaction_sync_failed";

const MARKERS_PENDING: &str = "a partition leader or the group coordinator is unavailable";

/// Returns the transactional id after checking that this broker coordinates it.
pub(super) fn transactional_id<'a>(
    state: &State,
    at: At,
    arguments: &'a Arguments,
    command: &str,
) -> Result<&'a str, String> {
    let id = ["transactional_id", "txn", "transaction"].into_iter().find_map(|key| arguments.get(key));
    let id = id.ok_or_else(|| format!("missing_transactional_id command={command}"))?;
    check_coordinator(state, at, &coordinator_key(id))?;
    if state.is_recovering(at) && command != "INIT_PRODUCER_ID" {
        return Err(because("transaction_not_found", &format!("transaction {id} not found")));
    }
    Ok(id)
}

pub(super) fn owner<'a>(id: &'a str, arguments: &'a Arguments, command: &str) -> Result<Owner<'a>, String> {
    let producer = ["producerId", "producer_id"].into_iter().find_map(|key| arguments.get(key));
    let producer = producer.ok_or_else(|| format!("missing_producer_id command={command}"))?;
    let epoch = number(arguments, "epoch", "invalid_epoch", "ParseInt", signed)?.unwrap_or(0);
    Ok(Owner { id, producer, epoch })
}

/// Formats an error code with a quoted `reason=` field.
fn because(code: &str, reason: &str) -> String {
    format!("{code} reason={}", quote(reason))
}

pub(super) fn init(state: &mut State, at: At, arguments: &Arguments) -> TextResult {
    let id = transactional_id(state, at, arguments, "INIT_PRODUCER_ID")?;
    check_quorum(state, REPLICATION_FAILED)?;
    let started = if state.options.is_v2() {
        state.transactions.init_with_shared_counter(id)
    } else {
        state.transactions.init(id)
    };
    let Transaction { producer, epoch, .. } =
        started.map_err(|reason| Refused::from(reason).because("init_producer_failed"))?;
    Ok(format!("OK transactional_id={id} producerId={producer} epoch={epoch}"))
}

pub(super) fn begin(state: &mut State, at: At, arguments: &Arguments) -> TextResult {
    let id = transactional_id(state, at, arguments, "BEGIN_TXN")?;
    let owner = owner(id, arguments, "BEGIN_TXN")?;
    let epoch = owner.epoch;
    check_quorum(state, REPLICATION_FAILED)?;
    state.transactions.begin(owner).map_err(|refusal| match refusal {
        BeginError::Used => format!("producer_reinitialization_required transactional_id={id} epoch={epoch}"),
        BeginError::Refused(reason) => because("transaction_begin_failed", &reason),
    })?;
    Ok(begun(owner))
}

/// The reply to a successful BEGIN_TXN.
pub(super) fn begun(Owner { id, producer, epoch }: Owner<'_>) -> String {
    format!("OK transactional_id={id} state=open producerId={producer} epoch={epoch}")
}

fn sequence(arguments: &Arguments) -> Result<u64, Refused> {
    let invalid = |reason: &str| Refused::from(reason).because("invalid_seq_num command=TXN_PUBLISH");
    let text = arguments.get("seqNum").ok_or_else(|| invalid("missing seqNum"))?;
    let sequence = unsigned(text).ok_or_else(|| invalid(&invalid_number("ParseUint", text)))?;
    if sequence == 0 {
        return Err(invalid("seqNum must be greater than zero"));
    }
    Ok(sequence)
}

/// Validates a TXN_PUBLISH request and chooses the record's partition.
pub(super) fn parse_publish<'a>(
    state: &mut State,
    at: At,
    arguments: &'a Arguments,
) -> Result<(Owner<'a>, StagedRecord), Refused> {
    const NAME: &str = "TXN_PUBLISH";
    let id = transactional_id(state, at, arguments, NAME)?;
    let topic = arguments.require("topic", NAME)?;
    let value = arguments.message().ok_or("missing_message command=TXN_PUBLISH")?;
    let owner = owner(id, arguments, NAME)?;
    let asked = number(arguments, "partition", "invalid_partition", "Atoi", signed)?.filter(|n| *n >= 0);
    let sequence = sequence(arguments)?;
    let key = arguments.get("key").unwrap_or_default().as_bytes();

    check_quorum(state, REPLICATION_FAILED)?;
    let missing = || format!("topic_not_found topic={topic}");
    state.topic(topic, at).ok_or_else(missing)?;
    let found = state.topics.get_mut(topic).ok_or_else(missing)?;
    let partition = match asked {
        Some(number) => u32::try_from(number).ok().filter(|number| *number < found.count()),
        None => Some(found.choose(key)),
    };
    let missing = || format!("partition_not_found partition={}", asked.unwrap_or_default());
    let partition = partition.ok_or_else(missing)?;
    Ok((owner, StagedRecord { topic: topic.to_owned(), partition, sequence, key: key.to_vec(), value: value.to_vec() }))
}

pub(super) fn publish(state: &mut State, at: At, arguments: &Arguments) -> TextResult {
    let (owner, record) = parse_publish(state, at, arguments)?;
    let id = owner.id;
    let topic = record.topic.clone();
    let partition = record.partition;
    state
        .transactions
        .stage_record(owner, record)
        .map_err(|reason| Refused::from(reason).because("transaction_publish_failed"))?;
    Ok(format!("OK transactional_id={id} staged_messages=1 topic={topic} partition={partition}"))
}

/// Parses the trailing `P<partition>:<offset>` pairs. For a duplicate partition, the last pair wins.
fn pairs(text: &str) -> Result<BTreeMap<u32, u64>, String> {
    if !text.contains(':') {
        return Err("missing offset pairs".to_owned());
    }
    let pair = |pair: &str| {
        let (number, offset) = match pair.split(':').collect::<Vec<_>>()[..] {
            [number, offset] if number.starts_with('P') => (&number[1..], offset),
            _ => return Err(format!("invalid pair {pair}")),
        };
        // Negative and oversized numbers become `u32::MAX`, which matches no partition.
        let number = signed(number).ok_or_else(|| invalid_number("Atoi", number))?;
        let offset = unsigned(offset).ok_or_else(|| invalid_number("ParseUint", offset))?;
        Ok((u32::try_from(number).unwrap_or(u32::MAX), offset))
    };
    text.split(',').map(pair).collect()
}

/// Checks that the group's coordinator is reachable.
fn reach_coordinator(state: &State, at: At, group: &str) -> Result<(), Refused> {
    let coordinator = state.coordinator(group);
    if !state.is_cluster() || coordinator == at.broker { Ok(()) } else { reach(state, coordinator) }
}

/// Checks that the member may commit these offsets.
fn check_scope(state: &mut State, at: At, staged: &StagedOffsets) -> Result<(), Refused> {
    let StagedOffsets { scope, offsets, tokens } = staged;
    let Scope { topic, group, member, generation } = scope;
    if !tokens.is_empty() {
        return Ok(tokens.iter().try_for_each(|token| state.groups.check_token(group, Some(token)))?);
    }
    if state.subscriptions.has(group) {
        return commit_subscribed(state, at, scope, offsets, CommitMode::ValidateOnly);
    }
    let caller = Caller { group, member, generation: *generation };
    for partition in offsets.keys() {
        check_topic_owner(state, caller, topic, *partition)?;
    }
    Ok(())
}

/// Validates or commits a transaction's offsets in a subscription group, using the generation as the member epoch.
fn commit_subscribed(
    state: &mut State,
    at: At,
    scope: &Scope,
    offsets: &BTreeMap<u32, u64>,
    mode: CommitMode,
) -> Result<(), Refused> {
    let Scope { topic, group, member, generation } = scope;
    let epoch = u64::try_from(*generation).map_err(|_| "invalid_generation command=SEND_OFFSETS_TO_TXN")?;
    let offsets: Vec<_> = offsets.iter().map(|(number, offset)| (*number, *offset)).collect();
    subscriptions::commit(state, at, MemberArguments { topic, group, member }, epoch, &offsets, mode)
}

pub(super) fn send_offsets(state: &mut State, at: At, arguments: &Arguments) -> TextResult {
    stage_offsets(state, at, arguments, pairs(arguments.last_word()), Vec::new())
}

/// Executes SEND_OFFSETS_TO_TXN. The caller parses the offsets, because their syntax differs between the wire versions.
pub(super) fn stage_offsets(
    state: &mut State,
    at: At,
    arguments: &Arguments,
    offsets: Result<BTreeMap<u32, u64>, String>,
    tokens: Vec<Token>,
) -> TextResult {
    const NAME: &str = "SEND_OFFSETS_TO_TXN";
    let id = transactional_id(state, at, arguments, NAME)?;
    let topic = arguments.require("topic", NAME)?;
    let group = arguments.require("group", NAME)?;
    let owner = owner(id, arguments, NAME)?;
    let member = arguments.require("member", NAME)?;
    let generation = arguments.get("generation").and_then(signed);
    let generation = generation.ok_or("invalid_generation command=SEND_OFFSETS_TO_TXN")?;
    state.groups.check_topic(group, topic)?;
    let offsets = offsets.map_err(|reason| Refused::from(reason).because("invalid_txn_offsets"))?;

    // If the request's topic is a wildcard pattern, use the topic that the group reads.
    let topic = match state.groups.get(group) {
        Some(found) if patterns::is_pattern(topic) => found.topic.clone(),
        _ => topic.to_owned(),
    };
    let scope = Scope { topic, group: group.to_owned(), member: member.to_owned(), generation };
    match reach_coordinator(state, at, group) {
        // If the group's coordinator is down, the real broker sends the error text without the `ERROR: ` prefix.
        Err(Refused { text, awaits: None }) => return Ok(text),
        reached => reached?,
    }

    let count = offsets.len();
    let staged = StagedOffsets { scope, offsets, tokens };
    check_scope(state, at, &staged)?;
    check_quorum(state, REPLICATION_FAILED)?;
    state
        .transactions
        .stage_offsets(owner, staged, state.options.is_v2())
        .map_err(|reason| Refused::from(reason).because("transaction_offsets_failed"))?;
    Ok(format!("OK transactional_id={id} staged_offsets={count}"))
}

pub(super) fn status(state: &State, at: At, arguments: &Arguments) -> TextResult {
    let id = transactional_id(state, at, arguments, "TXN_STATUS")?;
    let found = state.transactions.get(id).map_err(|reason| Refused::from(reason).because("transaction_not_found"))?;
    let messages = found.records.len();
    let offsets = found.offset_count();
    Ok(format!("OK transactional_id={id} state={} messages={messages} offsets={offsets}", found.state.name()))
}

/// Validates an END_TXN request. Returns the transactional id, its transaction and the requested outcome.
pub(super) fn parse_end<'a>(
    state: &State,
    at: At,
    arguments: &'a Arguments,
) -> Result<(&'a str, Transaction, Outcome), Refused> {
    const NAME: &str = "END_TXN";
    let id = transactional_id(state, at, arguments, NAME)?;
    let owner = owner(id, arguments, NAME)?;
    let result = ["result", "action", "state"].into_iter().find_map(|key| arguments.get(key));
    let result = result.unwrap_or("commit").to_lowercase();
    let found =
        state.transactions.owned(owner).map_err(|reason| Refused::from(reason).because("transaction_not_found"))?;
    match result.as_str() {
        "abort" => Ok((id, found.clone(), Outcome::Abort)),
        "commit" => Ok((id, found.clone(), Outcome::Commit)),
        other => Err(format!("invalid_transaction_result value={other}").into()),
    }
}

pub(super) fn end(state: &mut State, at: At, arguments: &Arguments) -> TextResult {
    match parse_end(state, at, arguments)? {
        (id, found, Outcome::Abort) => abort(state, id, found.state),
        (id, found, Outcome::Commit) => commit(state, at, id, &found),
    }
}

fn abort(state: &mut State, id: &str, now_at: TransactionState) -> TextResult {
    match now_at {
        TransactionState::Committed => {
            return Err(format!("transaction_already_committed transactional_id={id}").into());
        }
        TransactionState::Committing | TransactionState::PrepareCommit => {
            return Err(format!("transaction_not_abortable transactional_id={id} state={}", now_at.name()).into());
        }
        // An abort writes nothing; the staged records are discarded.
        TransactionState::Open => {
            check_quorum(state, "transaction_abort_failed")?;
            state.transactions.set_state(id, TransactionState::Aborted);
        }
        TransactionState::PrepareAbort => {
            return Err(because("transaction_abort_failed state=prepare_abort", MARKERS_PENDING).into());
        }
        TransactionState::Aborted => {}
    }
    Ok(format!("OK transactional_id={id} state=aborted"))
}

fn commit(state: &mut State, at: At, id: &str, found: &Transaction) -> TextResult {
    let failed = |at: TransactionState| format!("transaction_commit_failed state={}", at.name());
    match found.state {
        TransactionState::PrepareCommit => {
            return Err(because(&failed(TransactionState::Committing), MARKERS_PENDING).into());
        }
        TransactionState::Aborted | TransactionState::PrepareAbort => {
            return Err(format!("transaction_aborted transactional_id={id}").into());
        }
        TransactionState::Open | TransactionState::Committing => {
            if found.state == TransactionState::Open {
                check(state, at, found).map_err(|refused| refused.because(&failed(TransactionState::Open)))?;
            }
            check_quorum(state, REPLICATION_FAILED)?;
            // From here on, the transaction can no longer be aborted.
            state.transactions.set_state(id, TransactionState::Committing);
            write(state, at, id, found).map_err(|refused| refused.because(&failed(TransactionState::Committing)))?;
            state.transactions.set_state(id, TransactionState::Committed);
        }
        TransactionState::Committed => {}
    }

    let messages = found.records.len();
    let offsets = found.offset_count();
    Ok(format!("OK transactional_id={id} state=committed messages={messages} offsets={offsets}"))
}

/// Checks that all records and offsets of a transaction can be committed now.
pub(super) fn check(state: &mut State, at: At, transaction: &Transaction) -> Result<(), Refused> {
    for record in &transaction.records {
        partition(state, &record.topic, record.partition)?;
    }
    for staged in &transaction.staged {
        check_offsets(state, at, staged)?;
    }
    Ok(())
}

fn check_offsets(state: &mut State, at: At, staged: &StagedOffsets) -> Result<(), Refused> {
    let scope = &staged.scope;
    reach_coordinator(state, at, &scope.group)?;
    check_scope(state, at, staged).map_err(as_reply)?;
    let Scope { topic, group, .. } = scope;
    let committed = state.groups.get(group).map(|found| found.committed(topic)).unwrap_or_default();
    for (partition, offset) in &staged.offsets {
        if let Some(current) = committed.get(partition).filter(|current| offset < current) {
            let reason = format!(
                "offset regression group={group} topic={topic} partition={partition} current={current} got={offset}"
            );
            let refused = Refused::from(reason);
            let in_cluster = state.is_cluster();
            return Err(if in_cluster { as_reply(refused.because("offset_regression")) } else { refused });
        }
    }
    Ok(())
}

/// Formats an error as another broker's reply, to be nested in this broker's error.
fn as_reply(refused: Refused) -> Refused {
    refused.within(|text| format!("ERROR: {text}"))
}

fn partition<'a>(state: &'a State, topic: &str, number: u32) -> Result<&'a Partition, String> {
    let found = state.topics.get(topic).ok_or_else(|| format!("topic {topic} not found"))?;
    let last = i64::from(found.count()) - 1;
    let missing = || format!("partition {number} out of range for topic '{topic}' (0-{last})");
    found.partition(number).ok_or_else(missing)
}

/// Writes the records, then a marker in each of their partitions, then the offsets. After a failure, the records
/// written so far stay invisible to `read_committed` consumers, and a retry resumes after them.
fn write(state: &mut State, at: At, id: &str, transaction: &Transaction) -> Result<(), Refused> {
    check(state, at, transaction)?;
    let key = transaction.key(id);

    for staged in &transaction.records {
        let record = Record {
            sequence: staged.sequence,
            producer_id: transaction.producer.as_bytes(),
            key: &staged.key,
            epoch: transaction.epoch,
            value: &staged.value,
            ..Record::default()
        };
        append(state, &staged.topic, staged.partition, &key, &record, RecordKind::Data)?;
    }

    let touched: BTreeSet<(&str, u32)> =
        transaction.records.iter().map(|staged| (staged.topic.as_str(), staged.partition)).collect();
    let producer = format!("txn-marker:{id}:commit");
    for &(topic, number) in &touched {
        append(state, topic, number, &key, &marker(&producer, transaction.epoch), RecordKind::Marker)?;
    }

    for staged in &transaction.staged {
        let scope = &staged.scope;
        if state.subscriptions.has(&scope.group) {
            commit_subscribed(state, at, scope, &staged.offsets, CommitMode::Store).map_err(as_reply)?;
            continue;
        }
        let done = state.groups.commit(&scope.group, &scope.topic, &staged.pairs(), at.now, state.commit_lag());
        done.map_err(|refusal| as_reply(refusal.into()))?.map_err(|Regression { partition, .. }| {
            format!("offset regression for group={} partition={partition}", scope.group)
        })?;
    }

    for (topic, number) in touched {
        partition(state, topic, number)?.log_handle.write(|log, _| log.decide(&key));
    }
    Ok(())
}

/// Whether a transaction's record is the application's or a control record.
#[derive(Clone, Copy)]
pub(super) enum RecordKind {
    Data,
    Marker,
}

/// Appends a transaction's record or control record to a partition, unless its sequence number shows that it is a
/// duplicate.
pub(super) fn append(
    state: &State,
    topic: &str,
    number: u32,
    key: &TransactionKey,
    record: &Record<'_>,
    kind: RecordKind,
) -> Result<(), Refused> {
    let target = partition(state, topic, number)?;
    if state.is_cluster() {
        let code = format!("forward_to_partition_leader_failed topic={topic} partition={number}");
        reach(state, target.leader).map_err(|refused| as_reply(refused.because(&code)))?;
    }

    let appended = target.log_handle.write(|log, producers| {
        check_size(log.layout(), record)?;
        // Transactions always check sequence numbers, even if the topic is not idempotent.
        if producers.accept(record.producer_id, record.epoch, record.sequence)? {
            match kind {
                RecordKind::Marker => log.append_hidden(to_entry(record)),
                RecordKind::Data => log.append_undecided(key, record),
            }
        }
        Ok::<(), String>(())
    });
    appended.map_err(|problem| {
        if state.is_cluster() {
            let reason = format!("failed to append locally: {problem}");
            return as_reply(Refused::from(reason).because("broker_error"));
        }
        format!("sync idempotent publish failed: {problem}").into()
    })
}
