//! The consumer's progress, for statistics and health checks.

use std::{collections::BTreeMap, ops::Range, sync::Arc};

use tokio::time::{Duration, Instant};

use super::state::{Activity, Monitor};
use crate::statistics::PartitionStatistics;
use crate::types::{State, TopicPartition};

pub(crate) struct Progress(pub(super) Arc<Monitor>);

impl Progress {
    /// Stores a partition's start and end offsets, or forgets them if `bounds` is `None`. `requested` is when the
    /// leader was asked for the offsets, and `fetched` was the fetch position at that time.
    pub(crate) fn set_bounds(
        &self,
        partition: &TopicPartition,
        bounds: Option<Range<u64>>,
        fetched: u64,
        requested: Instant,
    ) {
        let mut inner = self.0.lock_keeping_leases();
        let Some(state) = inner.buffer.get_mut(partition) else { return };
        match bounds {
            Some(bounds) => state.log_end.on_report(bounds, requested, state.snapshot.fetched > fetched),
            None => state.log_end = Default::default(),
        }
    }

    /// Records that a fetch found no record from `offset` on. `since` is the earliest time at which the leader may have
    /// read its log for that fetch.
    pub(crate) fn on_caught_up(&self, partition: &TopicPartition, offset: u64, since: Instant) {
        if let Some(state) = self.0.lock_keeping_leases().buffer.get_mut(partition) {
            state.log_end.on_caught_up(offset, since);
        }
    }

    pub(crate) fn observe_commit(&self, partition: &TopicPartition, offset: Option<u64>) {
        if let Some(state) = self.0.lock_keeping_leases().buffer.get_mut(partition) {
            state.observed_commit = offset;
        }
    }

    /// The statistics of the partitions that are not being revoked. The fields `leader` and `unacknowledged_offset` are
    /// left as `None`.
    pub(crate) fn partitions(&self) -> BTreeMap<TopicPartition, PartitionStatistics> {
        let inner = self.0.lock();
        let partitions = inner.buffer.iter().filter(|(_, state)| !state.revoking).map(|(partition, state)| {
            let position = inner.snapshot(partition, state).position;
            let committed = state.committed.max(state.observed_commit);
            let statistics = PartitionStatistics {
                position,
                fetched: state.fetched,
                committed,
                buffered_bytes: state.buffered,
                leader: None,
                unacknowledged_offset: None,
                end_offset: state.log_end.offset(),
                lag: state.log_end.lag(position),
                committed_lag: state.log_end.lag(committed.unwrap_or(state.start)),
                lag_age_seconds: state.log_end.age().map(|age| age.as_secs_f64()),
            };
            (partition.clone(), statistics)
        });
        partitions.collect()
    }

    pub(crate) fn activity(&self) -> Activity {
        self.0.lock_keeping_leases().activity.clone()
    }

    /// Whether the application has exceeded the poll interval and has made no progress since.
    pub(crate) fn is_stuck(&self, limit: Duration) -> bool {
        let inner = self.0.lock();
        let busy = inner.polls.elapsed();
        // With handlers, the consumer rejoins automatically after a poll timeout. Stalled handlers stop counting as
        // stuck once the new assignment is installed and none of them is running.
        inner.activity.have_handlers_stalled && (busy.is_some() || inner.state == State::Rebalancing)
            || inner.events.has_timeout()
            || inner.topics.has_assignment() && busy >= Some(limit)
    }
}
