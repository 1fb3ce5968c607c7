//! Transactions: records are appended at once, and END_TXN writes commit or abort markers.

use cursus_wire::batch::Record;
use cursus_wire::command::Outcome;
use cursus_wire::reply::TransactionState;

use super::cooperative;
use super::errors::forwarded;
use super::offsets::pairs;
use crate::commands::arguments::Arguments;
use crate::commands::context::{Refused, TextResult};
use crate::commands::forwarding::check_quorum;
use crate::commands::transactions::{self, REPLICATION_FAILED, RecordKind, owner, transactional_id};
use crate::state::transactions::{StagedOffsets, StagedRecord, Transaction};
use crate::state::{At, State};

/// INIT_PRODUCER_ID: aborts the previous producer epoch's open transaction, then starts a new epoch.
pub(super) fn init(state: &mut State, at: At, arguments: &Arguments) -> TextResult {
    let id = transactional_id(state, at, arguments, "INIT_PRODUCER_ID")?;
    check_quorum(state, REPLICATION_FAILED)?;
    state.end_transaction(id, Outcome::Abort, at.now);
    transactions::init(state, at, arguments)
}

/// BEGIN_TXN. A repeated one succeeds while the transaction is open, and keeps its deadline.
pub(super) fn begin(state: &mut State, at: At, arguments: &Arguments) -> TextResult {
    let id = transactional_id(state, at, arguments, "BEGIN_TXN")?;
    let owner = owner(id, arguments, "BEGIN_TXN")?;
    if state.transactions.open(owner).is_ok() {
        check_quorum(state, REPLICATION_FAILED)?;
        return Ok(transactions::begun(owner));
    }
    let reply = transactions::begin(state, at, arguments)?;
    state.transactions.open(owner)?.deadline = Some(at.now + state.options.transaction_timeout);
    Ok(reply)
}

pub(super) fn publish(state: &mut State, at: At, arguments: &Arguments) -> TextResult {
    const FAILED: &str = "transaction_publish_failed";
    let (owner, record) = transactions::parse_publish(state, at, arguments)?;
    let asked = arguments.get("partition").and_then(|text| text.parse().ok());
    state.transactions.get(owner.id).map_err(|reason| Refused::from(reason).because("transaction_not_found"))?;
    let open = state.transactions.open(owner).map_err(|reason| Refused::from(reason).because(FAILED))?;
    let StagedRecord { topic, partition, sequence, key, value } =
        open.number(record, asked).map_err(|reason| Refused::from(reason).because(FAILED))?;
    let transaction = open.key(owner.id);

    let producer_id = owner.producer.as_bytes();
    let record = Record { sequence, producer_id, epoch: owner.epoch, key: &key, value: &value, ..Record::default() };
    transactions::append(state, &topic, partition, &transaction, &record, RecordKind::Data)
        .map_err(|refused| refused.because(FAILED))?;
    Ok(format!("OK transactional_id={} appended=true topic={topic} partition={partition} state=open", owner.id))
}

pub(super) fn send_offsets(state: &mut State, at: At, arguments: &Arguments) -> TextResult {
    let offsets = pairs(arguments);
    let tokens = match &offsets {
        Ok(offsets) => cooperative::tokens(arguments, offsets)?,
        Err(_) => Vec::new(),
    };
    transactions::stage_offsets(state, at, arguments, offsets.map(FromIterator::from_iter), tokens)
}

/// TXN_STATUS. A commit turns the transaction's offsets into one more participant: a partition of the offsets topic.
pub(super) fn status(state: &State, at: At, arguments: &Arguments) -> TextResult {
    let id = transactional_id(state, at, arguments, "TXN_STATUS")?;
    let found = state.transactions.get(id).map_err(|reason| Refused::from(reason).because("transaction_not_found"))?;
    let mut participants = found.participants.len();
    let mut offsets = found.offset_count();
    if found.state == TransactionState::Committed && offsets > 0 {
        participants += 1;
        offsets = 0;
    }
    let counts = format!("messages=0 participants={participants} offsets={offsets}");
    Ok(format!("OK transactional_id={id} mode=exactly_once state={} {counts}", found.state.name()))
}

pub(super) fn end(state: &mut State, at: At, arguments: &Arguments) -> TextResult {
    let (id, found, outcome) = transactions::parse_end(state, at, arguments)?;
    if found.state == TransactionState::Open {
        if outcome == Outcome::Commit {
            check_commit(state, at, &found)?;
        }
        check_quorum(state, REPLICATION_FAILED)?;
    }
    if found.state == TransactionState::Committed && outcome == Outcome::Commit {
        // Only the first reply counts the offsets.
        return Ok(format!("OK transactional_id={id} state=committed messages=0 offsets=0"));
    }
    state.end_transaction(id, outcome, at.now);
    // The transaction is not open any more, so the Wire v1 handler writes nothing and only turns its state into a
    // reply.
    transactions::end(state, at, arguments)
}

/// Validates the transaction, and then the reservation of its offsets. The group's coordinator answers for the offsets.
fn check_commit(state: &mut State, at: At, transaction: &Transaction) -> Result<(), Refused> {
    const PREPARE_FAILED: &str = "transaction_offset_prepare_failed";
    let is_remote = transaction.staged.iter().any(|staged| state.coordinator(&staged.scope.group) != at.broker);
    transactions::check(state, at, transaction).map_err(|refused| {
        let refused = if is_remote { refused.within(forwarded) } else { refused };
        refused.because("transaction_commit_failed state=open")
    })?;

    let unreserved = |StagedOffsets { scope, offsets, .. }: &StagedOffsets| {
        offsets.keys().try_for_each(|number| state.transactions.check_unreserved(&scope.group, &scope.topic, *number))
    };
    transaction.staged.iter().try_for_each(unreserved).map_err(|error| {
        let mut refused = Refused::from(format!("ERROR: {error}"));
        if is_remote {
            refused = refused.because(&format!("ERROR: {PREPARE_FAILED}")).within(forwarded);
        }
        refused.because(&format!("{PREPARE_FAILED} state=open"))
    })
}
