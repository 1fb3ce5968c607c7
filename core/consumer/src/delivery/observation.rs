//! Copies the delivery state's figures for the diagnosis of a slow service. It changes nothing, and ends no lease.

use std::sync::Arc;

use tokio::time::{Duration, Instant};

use super::state::{ActiveLease, Inner, Monitor, Nacks, PartitionState};
use crate::batch::AssignmentEpoch;
use crate::histogram::Histogram;
use crate::types::{State, TopicPartition};

pub(crate) struct Observation {
    pub(crate) state: State,
    /// The consumer is stopping, closing or closed.
    pub(crate) is_ending: bool,
    /// In the order of their names, without those that are being revoked.
    pub(crate) partitions: Vec<PartitionObservation>,
    pub(crate) polls: PollObservation,
    /// Fetchers may be waiting for buffer memory.
    pub(crate) is_memory_contended: bool,
    pub(crate) handler_seconds: Histogram,
    /// The part of `handler_seconds` whose calls were not cancelled.
    pub(crate) finished_seconds: Histogram,
    pub(crate) handler_failures: u64,
}

pub(crate) struct PartitionObservation {
    pub(crate) name: TopicPartition,
    pub(crate) epoch: AssignmentEpoch,
    pub(crate) position: u64,
    /// The offset after the fetched records.
    pub(crate) fetched: u64,
    /// The first offset from the position on that may hold a record. Those before it seem to have none.
    pub(crate) next_record: u64,
    /// The last known end of the log.
    pub(crate) end: Option<u64>,
    /// The end offset that the leader last reported, and when it was requested.
    pub(crate) reported_end: Option<(u64, Instant)>,
    /// Records are buffered, or queued for handlers.
    pub(crate) has_fetched_records: bool,
    pub(crate) is_paused: bool,
    pub(crate) is_suspended: bool,
    /// The first record that the application has received and not finished.
    pub(crate) first_open: Option<u64>,
    /// The offset after the highest finished record.
    pub(crate) finished_end: u64,
    pub(crate) nacks: Option<Nacks>,
    /// A producer's transaction has been holding back its records for long.
    pub(crate) is_withheld: bool,
    /// How long the last fetch request that brought records took.
    pub(crate) fetch_time: Option<Duration>,
}

/// The state of the application's polls and loops.
pub(crate) struct PollObservation {
    /// The records that have left the buffer.
    pub(crate) records: u64,
    /// The batches among them, and the number of records in the last.
    pub(crate) batches: u64,
    pub(crate) last_batch: usize,
    /// How often the application has exceeded `max_poll_interval_ms`.
    pub(crate) timeouts: u64,
    /// For how long it has waited for commits.
    pub(crate) commit_time: Duration,
    /// The time since the application last asked for records. `None` while it waits for some.
    pub(crate) absence: Option<Duration>,
    /// The consumer has left its group after `max_poll_interval_ms`, and the application has not polled since.
    pub(crate) has_timed_out: bool,
    /// The last attempt to dequeue returned no record.
    pub(crate) found_nothing: bool,
    /// A rebalance callback is queued or running, which holds back all records.
    pub(crate) has_callback: bool,
    /// The application acknowledges each record, outside a run.
    pub(crate) uses_acks: bool,
    /// How long the last iterator that batches by size or time lets a batch fill.
    pub(crate) batch_wait: Duration,
}

pub(crate) struct Observer(pub(super) Arc<Monitor>);

impl Observer {
    pub(crate) fn state(&self) -> State {
        self.0.lock_keeping_leases().state
    }

    pub(crate) fn observe(&self) -> Observation {
        let inner = self.0.lock_keeping_leases();
        let mut partitions = Vec::with_capacity(inner.buffer.len());
        for (name, state) in inner.buffer.iter().filter(|(_, state)| !state.revoking) {
            partitions.push(observe_partition(&inner, name, state));
        }
        Observation {
            state: inner.state,
            is_ending: inner.is_closing() || inner.stop_deadline.is_some(),
            partitions,
            polls: observe_polls(&inner),
            is_memory_contended: inner.buffer.budget.is_contended(),
            handler_seconds: inner.activity.handler_seconds.clone(),
            finished_seconds: inner.activity.handler_seconds.without(&inner.activity.cancelled_seconds),
            handler_failures: inner.activity.handler_failures,
        }
    }
}

fn observe_partition(inner: &Inner, name: &TopicPartition, state: &PartitionState) -> PartitionObservation {
    let leases = inner.leases.iter().filter(|lease| lease.slice.epoch == state.epoch);
    let claimed_end = leases.filter_map(|lease| lease.claimed()).map(|claimed| claimed.next_offset()).max();
    let position = state.progress.position().max(claimed_end.unwrap_or(0));

    let is_queued = position < state.progress.dequeued_end();
    let has_fetched_records = is_queued || !state.queue.is_empty();
    let end = state.log_end.offset().or(has_fetched_records.then_some(state.fetched));
    let next_record = if is_queued { position } else { next_undequeued(state, position) };

    let first_open = state.progress.first_open();
    PartitionObservation {
        name: name.clone(),
        epoch: state.epoch,
        position,
        fetched: state.fetched,
        next_record,
        end,
        reported_end: state.log_end.reported(),
        has_fetched_records,
        is_paused: state.paused,
        is_suspended: state.suspended,
        first_open: first_open.filter(|offset| !inner.is_acknowledged_by_cursor(state.epoch, *offset)),
        finished_end: state.progress.finished_end(),
        nacks: state.nacks,
        is_withheld: state.log_end.open_transaction().is_some(),
        fetch_time: state.fetch_time,
    }
}

/// The first offset from `position` on that may hold a record, if none is queued for handlers.
fn next_undequeued(state: &PartitionState, position: u64) -> u64 {
    if let Some(buffered) = state.queue.front() {
        return position.max(buffered.first_offset());
    }
    // A job leaves the records after its end offset unread.
    if state.is_fetched_to_end() || state.log_end.is_stream_idle_at(state.fetched) {
        return u64::MAX;
    }
    let Some(end) = state.log_end.offset() else { return position };
    let Some(lag) = state.log_end.lag(position) else { return position };
    position.max(end - lag)
}

fn observe_polls(inner: &Inner) -> PollObservation {
    let claims = inner.leases.iter().filter_map(|lease| lease.claimed());
    let claimed: usize = claims.map(|claimed| claimed.records.len()).sum();
    let polled = if inner.leases.first().is_some_and(ActiveLease::is_for_polls) { claimed as u64 } else { 0 };
    let absence = if inner.polls.is_waiting() {
        None
    } else if claimed > 0 {
        // Claims are not timed.
        Some(Duration::ZERO)
    } else {
        inner.polls.elapsed()
    };
    PollObservation {
        records: inner.buffer.counts().records + claimed as u64,
        batches: inner.polls.batches + polled,
        last_batch: inner.polls.last_batch,
        timeouts: inner.polls.timeouts,
        commit_time: inner.polls.paused_time,
        absence,
        has_timed_out: inner.run.is_none() && inner.events.has_timeout(),
        found_nothing: inner.polls.found_nothing,
        has_callback: inner.events.has_callback(),
        uses_acks: inner.run.is_none() && inner.mode_rule.works_in_background(),
        batch_wait: inner.polls.batch_wait,
    }
}
