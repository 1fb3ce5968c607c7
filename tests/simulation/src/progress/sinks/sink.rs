//! One sink's buffer, writes and commits, and the checks of what those commits must cover.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use cursus_consumer::{Batch, Commit, Consumer, Error, ErrorKind, Record, TopicPartition};

use crate::progress::member::batch_of;
use crate::progress::trial::{Trial, lock};
use crate::progress::violation::Fault;

/// The offset after a sink's last record, by partition.
type Ends = BTreeMap<TopicPartition, u64>;

/// The part of the application that makes a commit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Actor {
    Loop,
    Timer,
    Callback,
}

#[derive(Default)]
pub(super) struct SinkState {
    pub(super) buffer: Vec<Record>,
    /// The rows of a callback that has raised, until the loop has dealt with its error.
    pub(super) failed_rows: Option<Vec<Record>>,
    /// A callback has raised, and no poll has returned records since. A poll ends the consumer's doubt only after it
    /// has run the callbacks that are due.
    pub(super) follows_failure: bool,
    pub(super) is_in_callback: bool,
    /// The loop is writing, or a poll or close that has started a callback has not returned. A commit from the timer
    /// would then be the application's fault.
    pub(super) excludes_timer: bool,
    was_stopped: bool,
    /// The records that the next commit without arguments means.
    received: Ends,
    /// The records that such a commit has meant, in the partitions that a job still has at its end.
    claimed: Ends,
}

pub(super) struct Sink {
    pub(super) trial: Arc<Trial>,
    pub(super) consumer: Consumer,
    id: usize,
    state: Mutex<SinkState>,
}

impl Sink {
    pub(super) fn new(trial: Arc<Trial>, consumer: Consumer, id: usize) -> Self {
        Self { trial, consumer, id, state: Mutex::default() }
    }

    pub(super) fn state(&self) -> MutexGuard<'_, SinkState> {
        lock(&self.state)
    }

    pub(super) fn note(&self, kind: &'static str, detail: fmt::Arguments<'_>) {
        self.trial.note(kind, format_args!("sink {} {detail}", self.id));
    }

    /// Reports an error as a violation, unless a rebalance or the end of the consumer explains it.
    pub(super) fn check<T>(&self, result: Result<T, Error>) -> Option<T> {
        if let Err(error) = &result {
            self.note("error", format_args!("{error}"));
            if !matches!(error.kind(), ErrorKind::Rebalancing | ErrorKind::Closed | ErrorKind::CommitOutcomeUnknown) {
                self.trial.model().report(Fault::Error, format!("sink {}: {error}", self.id));
            }
        }
        result.ok()
    }

    pub(super) fn receive(&self, batch: &Batch) {
        let mut state = self.state();
        state.follows_failure &= batch.is_empty();
        for record in (0..batch.len()).filter_map(|index| batch.get(index)) {
            crate::fingerprint::add_record(&record);
            self.note("buffered row", format_args!("{}@{}", record.partition().partition, record.offset()));
            state.received.insert(record.partition().clone(), record.offset() + 1);
            state.buffer.push(record);
        }
    }

    pub(super) fn take_rows(&self) -> Vec<Record> {
        std::mem::take(&mut self.state().buffer)
    }

    /// Adds rows to the store.
    pub(super) fn store(&self, rows: &[Record]) {
        self.note("write", format_args!("{} rows", rows.len()));
        let mut model = self.trial.model();
        for row in rows {
            model.store(row.partition().partition, row.offset());
        }
    }

    pub(super) fn nack(&self, rows: &[Record]) {
        self.note("nack", format_args!("{} rows", rows.len()));
        self.check(self.consumer.nack_batch(&self.consumer.owned(&batch_of(rows))));
        if !rows.is_empty() {
            // A `nack` also puts back the later records of each row's batch, in every partition.
            let mut state = self.state();
            state.received.clear();
            state.claimed.clear();
        }
    }

    pub(super) async fn commit_rows(&self, rows: &[Record]) {
        self.note("commit of rows", format_args!("{}", rows.len()));
        self.check(self.consumer.commit(&self.consumer.owned(&batch_of(rows)), None).await);
    }

    /// Commits without arguments. Unless a callback puts the records in doubt, that must cover them all.
    pub(super) async fn commit_all(&self, actor: Actor) {
        self.note("commit without arguments", format_args!("from the {actor:?}"));
        let due = self.due(actor);
        let Some(answer) = self.check(self.consumer.commit_async(Commit::All, None)) else { return };
        {
            let state = &mut *self.state();
            state.claimed.extend(state.received.clone());
        }
        if self.check(answer.await).is_some() {
            self.expect_committed(&due, Fault::Repeated);
        }
    }

    fn due(&self, actor: Actor) -> Ends {
        let state = self.state();
        let is_beside_callback = state.is_in_callback && actor != Actor::Callback;
        if is_beside_callback || state.follows_failure {
            return Ends::new();
        }
        // A stop may interrupt the batch of a partition that is being handed over.
        let kept = self.consumer.assignment();
        let mut due = state.received.clone();
        due.retain(|partition, _| !state.was_stopped || kept.contains(partition));
        due
    }

    /// Notes that no later commit without arguments means the records of these partitions.
    pub(super) fn end_callback(&self, revoked: &[TopicPartition]) {
        let is_last_flush = self.consumer.reached_end();
        let mut state = self.state();
        state.is_in_callback = false;
        for partition in revoked {
            state.received.remove(partition);
            if !is_last_flush {
                state.claimed.remove(partition);
            }
        }
    }

    pub(super) fn stop(&self, timeout: Duration) {
        self.note("stop", format_args!("within {timeout:?}"));
        self.state().was_stopped = true;
        self.consumer.stop(Some(timeout));
    }

    /// Closes the consumer. A job must not look complete if its commits have left records uncommitted.
    pub(super) async fn close(&self) {
        self.state().was_stopped = true;
        self.state().excludes_timer = true;
        self.consumer.close(None).await;
        if self.consumer.reached_end() {
            self.note("complete job", format_args!(""));
            let claimed = self.state().claimed.clone();
            self.expect_committed(&claimed, Fault::LooksComplete);
        }
    }

    fn expect_committed(&self, ends: &Ends, fault: Fault) {
        let committed = self.trial.committed();
        for (partition, end) in ends {
            let offset = committed.get(&partition.partition).copied().unwrap_or(0);
            if offset < *end {
                let detail = format!("sink {} has committed {partition} at {offset} instead of {end}", self.id);
                self.trial.model().report(fault, detail);
            }
        }
    }
}
