//! One sink's buffer, writes and commits, and the checks of what those commits must cover.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use cursus_consumer::{Batch, Commit, Consumer, Error, ErrorKind, Record, State, TopicPartition};

use crate::progress::member::{ASKED_TOO_SOON, PASSES_UNFINISHED, batch_of};
use crate::progress::model::Mode;
use crate::progress::trial::{Trial, lock};
use crate::progress::violation::Fault;

/// The offset after a sink's last record, by partition.
type Ends = BTreeMap<TopicPartition, u64>;

pub(super) struct Row {
    pub(super) record: Record,
    /// How many times the sink had called `nack` when the row arrived. A later call may have voided it.
    nacks: usize,
}

#[derive(Default)]
pub(super) struct SinkState {
    pub(super) buffer: Vec<Row>,
    /// The rows of a callback that has raised, until the loop has dealt with its error.
    pub(super) failed_rows: Vec<Row>,
    pub(super) is_in_callback: bool,
    pub(super) has_discarded_rows: bool,
    /// The written rows whose commit has failed. The next commit names them again.
    uncommitted: Vec<Row>,
    /// How many rows were received, and not yet passed to `ack`, `commit` or `nack`.
    unfinished: usize,
    /// The sink has asked for more while it had such rows.
    has_asked_too_soon: bool,
    nacks: usize,
    /// The records that were passed to a commit, in the partitions that a job still has at its end.
    claimed: Ends,
}

pub(super) struct Sink {
    pub(super) trial: Arc<Trial>,
    pub(super) consumer: Consumer,
    pub(super) mode: Mode,
    id: usize,
    state: Mutex<SinkState>,
}

impl Sink {
    pub(super) fn new(trial: Arc<Trial>, consumer: Consumer, mode: Mode, id: usize) -> Self {
        Self { trial, consumer, mode, id, state: Mutex::default() }
    }

    pub(super) fn state(&self) -> MutexGuard<'_, SinkState> {
        lock(&self.state)
    }

    pub(super) fn note(&self, kind: &'static str, detail: fmt::Arguments<'_>) {
        self.trial.note(kind, format_args!("sink {} {detail}", self.id));
    }

    pub(super) fn is_closing(&self) -> bool {
        matches!(self.consumer.state(), State::Closing | State::Closed)
    }

    /// Reports an error as a violation, unless a rebalance, an unfinished row or the end of the consumer explains it.
    pub(super) fn check<T>(&self, result: Result<T, Error>) -> Option<T> {
        if let Err(error) = &result {
            self.note("error", format_args!("{error}"));
            if !self.is_explained(error) {
                self.trial.model().report(Fault::Error, format!("sink {}: {error}", self.id));
            }
        }
        result.ok()
    }

    fn is_explained(&self, error: &Error) -> bool {
        let state = self.state();
        match error.kind() {
            ErrorKind::Rebalancing | ErrorKind::Closed | ErrorKind::CommitOutcomeUnknown => true,
            // A later commit has overtaken that of these rows.
            ErrorKind::OffsetRegression => true,
            ErrorKind::InvalidState if error.message().starts_with(ASKED_TOO_SOON) => {
                self.mode == Mode::Default && state.has_asked_too_soon
            }
            ErrorKind::InvalidState if error.message().starts_with(PASSES_UNFINISHED) => state.unfinished > 0,
            _ => false,
        }
    }

    pub(super) fn ask_for_more(&self) {
        let mut state = self.state();
        state.has_asked_too_soon |= state.unfinished > 0;
    }

    pub(super) fn receive(&self, batch: &Batch) {
        let state = &mut *self.state();
        state.unfinished += batch.len();
        for record in (0..batch.len()).filter_map(|index| batch.get(index)) {
            crate::fingerprint::add_record(&record);
            self.note("buffered row", format_args!("{}@{}", record.partition().partition, record.offset()));
            state.buffer.push(Row { record, nacks: state.nacks });
        }
    }

    pub(super) fn take_rows(&self) -> Vec<Row> {
        std::mem::take(&mut self.state().buffer)
    }

    /// Adds rows to the store, and then finishes and commits them.
    pub(super) async fn write(&self, rows: Vec<Row>) {
        for Row { record, .. } in &rows {
            self.note("written row", format_args!("{}@{}", record.partition().partition, record.offset()));
            self.trial.model().store(record.partition().partition, record.offset());
        }
        self.state().unfinished -= rows.len();

        if self.mode == Mode::Manual || self.mode == Mode::Default && self.trial.draw.one_in(2) {
            self.commit_rows(rows).await;
        } else {
            self.check(self.consumer.ack_batch(&batch(&rows)));
            self.note("commit without arguments", format_args!(""));
            self.check(self.consumer.commit(Commit::All, None).await);
        }
    }

    async fn commit_rows(&self, mut rows: Vec<Row>) {
        rows.append(&mut self.state().uncommitted);
        rows.retain(|row| !self.consumer.owned(&batch_of([&row.record])).is_empty());
        if rows.is_empty() {
            return;
        }
        self.note("commit of rows", format_args!("{}", rows.len()));
        let due = self.due(&rows);
        for (partition, end) in &due {
            let mut state = self.state();
            let claimed = state.claimed.entry(partition.clone()).or_default();
            *claimed = *end.max(claimed);
        }
        if self.check(self.consumer.commit(&batch(&rows), None).await).is_some() {
            self.expect_committed(&due, Fault::Repeated);
        } else {
            self.state().uncommitted.extend(rows);
        }
    }

    /// The offsets that a successful commit of these rows must store.
    fn due(&self, rows: &[Row]) -> Ends {
        let state = self.state();
        // The consumer may have delivered such a sink's unfinished rows again, which voids their earlier copies.
        if self.mode == Mode::Default && state.has_asked_too_soon {
            return Ends::new();
        }
        batch_of(rows.iter().filter(|row| row.nacks == state.nacks).map(|row| &row.record)).next_offsets()
    }

    pub(super) fn nack(&self, rows: &[Row]) {
        self.note("nack", format_args!("{} rows", rows.len()));
        self.check(self.consumer.nack_batch(&batch(rows)));
        if !rows.is_empty() {
            // A `nack` also puts back the later records of each row's batch, in every partition.
            let mut state = self.state();
            state.unfinished -= rows.len();
            state.nacks += 1;
            state.claimed.clear();
        }
    }

    /// Drops unwritten rows without telling the consumer.
    pub(super) fn discard(&self, rows: &[Row]) {
        for Row { record, .. } in rows {
            self.note("discarded row", format_args!("{}@{}", record.partition().partition, record.offset()));
            self.state().has_discarded_rows = true;
        }
    }

    /// Notes that a job no longer answers for these partitions, unless this was its last flush.
    pub(super) fn end_callback(&self, revoked: &[TopicPartition]) {
        let is_last_flush = self.consumer.reached_end();
        let mut state = self.state();
        state.is_in_callback = false;
        if !is_last_flush {
            state.claimed.retain(|partition, _| !revoked.contains(partition));
        }
    }

    pub(super) fn stop(&self, timeout: Duration) {
        self.note("stop", format_args!("within {timeout:?}"));
        self.consumer.stop(Some(timeout));
    }

    /// Closes the consumer. A job must not look complete if its commits have left records uncommitted.
    pub(super) async fn close(&self) {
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

fn batch(rows: &[Row]) -> Batch {
    batch_of(rows.iter().map(|row| &row.record))
}
