//! The control records that end a transaction, and the Wire v2 procedure that writes them.

use std::time::Duration;

use cursus_wire::batch::Record;
use cursus_wire::command::Outcome;
use cursus_wire::reply::TransactionState;
use tokio::time::Instant;

use super::{StagedOffsets, Transaction, coordinator_key};
use crate::state::State;
use crate::state::topics::{Layout, Log, TransactionKey, to_entry};

/// The coordinator epoch in the control records of a cluster. It never changes in the embedded one. A standalone broker
/// writes the producer's epoch instead.
pub(crate) const COORDINATOR_EPOCH: i64 = 1;

/// Builds a control record with only the fields that both wire versions have.
pub(crate) fn marker(producer: &str, epoch: i64) -> Record<'_> {
    let producer_id = producer.as_bytes();
    Record { sequence: 1, producer_id, epoch, value: b"__cursus_txn_control_marker__", ..Record::default() }
}

/// Appends a transaction's control record. `read_committed` consumers then see the transaction's records if it
/// committed, and skip them if it aborted.
pub(crate) fn append_marker(log: &mut Log, transaction: &TransactionKey, coordinator_epoch: i64, outcome: Outcome) {
    let TransactionKey { id, epoch } = transaction;
    let name = outcome.name();
    let producer = match log.layout() {
        Layout::V1 => format!("txn-marker:{id}:{name}"),
        Layout::V2(_) => format!("txn-marker:{id}:{coordinator_epoch}:{name}"),
    };
    let control_key = [0, 0, 0, u8::from(outcome == Outcome::Abort)];
    // The value is the last six bytes of this: a version of 0 in 16 bits, and the epoch in 32.
    let control_value = coordinator_epoch.to_be_bytes();
    let mut entry = to_entry(&marker(&producer, *epoch));
    let details = &mut entry.details;
    details.transactional_id = Some(id.as_bytes());
    details.transaction_state = Some(final_state(outcome).name().as_bytes());
    details.transaction_marker = Some(name.as_bytes());
    details.control_type = Some(b"transaction");
    details.control_version = Some(2);
    details.control_coordinator_epoch = Some(coordinator_epoch).filter(|epoch| *epoch != 0);
    details.control_key = Some(&control_key);
    details.control_value = Some(&control_value[2..]);

    log.append_hidden(entry);
    match outcome {
        Outcome::Commit => log.decide(transaction),
        Outcome::Abort => log.abort(transaction),
    }
}

fn final_state(outcome: Outcome) -> TransactionState {
    match outcome {
        Outcome::Commit => TransactionState::Committed,
        Outcome::Abort => TransactionState::Aborted,
    }
}

impl State {
    /// Commits or aborts an open transaction; if its outcome is already decided, `requested` is ignored. Writes its
    /// control records and offsets, or leaves it in a prepared state if a partition leader or group coordinator is down
    /// or paused. Returns whether this call completed the transaction.
    pub(crate) fn end_transaction(&mut self, id: &str, requested: Outcome, now: Instant) -> bool {
        use TransactionState::{Open, PrepareAbort, PrepareCommit};
        let Ok(transaction) = self.transactions.get(id).cloned() else { return false };
        let (prepared, outcome) = match (transaction.state, requested) {
            (Open, Outcome::Commit) | (PrepareCommit, _) => (PrepareCommit, Outcome::Commit),
            (Open, Outcome::Abort) | (PrepareAbort, _) => (PrepareAbort, Outcome::Abort),
            _ => return false,
        };
        self.transactions.set_state(id, prepared);

        let staged: &[StagedOffsets] = if outcome == Outcome::Commit { &transaction.staged } else { &[] };
        for staged in staged {
            if let Ok(group) = self.groups.find(&staged.scope.group) {
                group.reserved.extend(staged.offsets.keys());
            }
        }

        let partitions =
            transaction.participants.keys().filter_map(|(topic, number)| self.topics.get(topic)?.partition(*number));
        let group_coordinator = staged.iter().map(|staged| self.coordinator(&staged.scope.group));
        let mut needed = partitions.clone().map(|partition| partition.leader).chain(group_coordinator);
        if !needed.all(|broker| self.is_running(broker)) {
            return false;
        }

        let coordinator_epoch = if self.is_cluster() { COORDINATOR_EPOCH } else { transaction.epoch };
        for partition in partitions {
            partition.log_handle.write(|log, _| append_marker(log, &transaction.key(id), coordinator_epoch, outcome));
        }
        for staged in staged {
            let scope = &staged.scope;
            if let Ok(group) = self.groups.find(&scope.group) {
                group.reserved.retain(|number| !staged.offsets.contains_key(number));
            }
            // The error can be ignored: the offsets were validated before the transaction was prepared, and other
            // commits to their partitions have been rejected since, so this fails only if a test deleted the group.
            let _ = self.groups.commit(&scope.group, &scope.topic, &staged.pairs(), now, Duration::ZERO);
        }
        self.transactions.set_state(id, final_state(outcome));
        true
    }

    /// Completes prepared transactions and aborts those that have timed out. Returns whether any was completed.
    pub(in crate::state) fn resolve_transactions(&mut self, now: Instant) -> bool {
        let timed_out = |found: &Transaction| {
            found.state == TransactionState::Open && found.deadline.is_some_and(|deadline| deadline <= now)
        };
        let due = self.transactions.iter().filter(|(_, found)| found.is_prepared() || timed_out(found));
        let due: Vec<String> =
            due.map(|(id, _)| id.clone()).filter(|id| self.can_coordinate(&coordinator_key(id))).collect();

        let mut changed = false;
        for id in &due {
            changed |= self.end_transaction(id, Outcome::Abort, now);
        }
        changed
    }
}
