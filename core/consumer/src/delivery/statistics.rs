//! The delivery state's figures, for statistics, health checks and warnings.

use std::{collections::BTreeMap, ops::Range, sync::Arc};

use tokio::time::{Duration, Instant};

use super::state::{Activity, Monitor, OpenTransaction};
use crate::health::Reason;
use crate::logging;
use crate::statistics::PartitionStatistics;
use crate::types::{State, TopicPartition};

/// A record that waits for its acknowledgement or handler.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct UnfinishedRecord {
    pub(crate) offset: u64,
    /// The time since its delivery.
    pub(crate) age: Duration,
}

pub(crate) struct Statistics(pub(super) Arc<Monitor>);

impl Statistics {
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
            Some(bounds) => {
                let may_be_outdated = state.fetched > fetched;
                state.log_end.on_report(bounds, requested, may_be_outdated);
            }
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

    /// Records that a stream has no record to send from `offset` on, although a transaction may be holding some back.
    pub(crate) fn on_keep_alive(&self, partition: &TopicPartition, offset: u64) {
        if let Some(state) = self.0.lock_keeping_leases().buffer.get_mut(partition) {
            state.log_end.on_keep_alive(offset);
        }
    }

    /// Records that a stream has begun to send records after a keep-alive.
    pub(crate) fn on_records_announced(&self, partition: &TopicPartition) {
        if let Some(state) = self.0.lock_keeping_leases().buffer.get_mut(partition) {
            state.log_end.on_records_announced();
        }
    }

    /// Records the transaction that holds back a partition's records, if one does. Returns true if that is new.
    pub(crate) fn set_open_transaction(&self, partition: &TopicPartition, open: Option<OpenTransaction>) -> bool {
        let mut inner = self.0.lock_keeping_leases();
        let Some(state) = inner.buffer.get_mut(partition) else { return false };
        // A fetch may have passed the withheld offsets since the broker replied. The transaction has then ended.
        let open = open.filter(|open| state.fetched <= open.withheld.start);
        let is_open = open.is_some();
        state.log_end.replace_open_transaction(open).is_none() && is_open
    }

    pub(crate) fn open_transactions(&self) -> Vec<(TopicPartition, OpenTransaction)> {
        let inner = self.0.lock_keeping_leases();
        let open = inner.buffer.iter().filter_map(|(name, state)| Some((name, state.log_end.open_transaction()?)));
        open.map(|(name, transaction)| (name.clone(), transaction.clone())).collect()
    }

    /// Records how long a fetch request that brought records took.
    pub(crate) fn on_fetched(&self, partition: &TopicPartition, took: Duration) {
        if let Some(state) = self.0.lock_keeping_leases().buffer.get_mut(partition) {
            state.fetch_time = Some(took);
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
        let inner = self.0.lock_settling_leases();
        let partitions = inner.buffer.iter().filter(|(_, state)| !state.revoking).map(|(partition, state)| {
            let position = state.progress.position();
            let committed = state.commits.committed().max(state.observed_commit);
            let statistics = PartitionStatistics {
                position,
                fetched: state.fetched,
                committed,
                buffered_bytes: state.buffered,
                leader: None,
                unacknowledged_offset: None,
                end_offset: state.log_end.offset(),
                lag: state.log_end.lag(position),
                committed_lag: state.log_end.lag(committed.unwrap_or(state.progress.start())),
                lag_age_seconds: state.log_end.age().map(|age| age.as_secs_f64()),
            };
            (partition.clone(), statistics)
        });
        partitions.collect()
    }

    /// The oldest unfinished record of each partition, in `ack` mode and in a run.
    pub(crate) fn unfinished(&self) -> BTreeMap<TopicPartition, UnfinishedRecord> {
        let inner = self.0.lock_settling_leases();
        if !inner.rule().works_in_background() {
            return BTreeMap::new();
        }
        let oldest = inner.buffer.iter().filter_map(|(partition, state)| {
            let (offset, delivered) = state.progress.oldest_open()?;
            Some((partition.clone(), UnfinishedRecord { offset, age: delivered.elapsed() }))
        });
        oldest.collect()
    }

    /// Describes the oldest record that has been unfinished for longer than `limit`, if there is one.
    pub(crate) fn stall(&self, limit: Duration) -> Option<String> {
        let (partition, oldest) = self.unfinished().into_iter().max_by_key(|(_, record)| record.age)?;
        (oldest.age > limit).then(|| self.describe_stall(&partition, oldest.offset, limit))
    }

    /// Logs one warning for each record that has blocked its partition's commits for longer than `limit`. A run in which
    /// no call succeeds has already said why.
    pub(crate) fn warn_of_stalls(&self, limit: Duration) {
        if self.0.lock_keeping_leases().activity.is_failing {
            return;
        }
        let stalled = self.unfinished().into_iter().filter(|(_, record)| record.age > limit);
        for (partition, UnfinishedRecord { offset, .. }) in stalled {
            if self.replace_reported_stall(&partition, offset) != Some(offset) {
                let stall = self.describe_stall(&partition, offset, limit);
                logging::warn!(target: "cursus_consumer::stalled", "{stall}");
            }
        }
    }

    /// Notes the offset that a warning names, and returns the previous one.
    fn replace_reported_stall(&self, partition: &TopicPartition, offset: u64) -> Option<u64> {
        self.0.lock_settling_leases().buffer.get_mut(partition)?.reported_stall.replace(offset)
    }

    fn describe_stall(&self, partition: &TopicPartition, offset: u64, limit: Duration) -> String {
        let setting = self.0.config.spelling.spell("max_poll_interval_ms");
        let limit = limit.as_millis();
        let inner = self.0.lock_settling_leases();
        let (condition, remedy) = match inner.run {
            Some(_) if inner.activity.is_out_of_threads => {
                ("waiting for a thread", "make the handler return when it is cancelled")
            }
            Some(_) if inner.activity.output_wait.is_some() => {
                ("waiting for its outputs", "repair the brokers of the output topic")
            }
            Some(_) if inner.activity.backoff.is_some() => {
                ("in its handler or waiting", "repair what it waits for, or let the handler give up on it")
            }
            Some(_) if inner.activity.has_handler_timeout => {
                ("in its handler or its retries", "make the handler faster, or allow fewer retries")
            }
            Some(_) => {
                ("in its handler or its retries", "give the handler's requests timeouts, or allow fewer retries")
            }
            None => ("unacknowledged", "ack or nack every record"),
        };
        format!(
            "offset {offset} of {partition} has been {condition} for longer than {setting}={limit}, so no later record \
             of the partition can be committed: {remedy}"
        )
    }

    /// Why the last run failed, unless the application has consumed since.
    pub(crate) fn failed_run(&self) -> Option<Reason> {
        self.0.lock_keeping_leases().polls.failed_run.clone()
    }

    pub(crate) fn is_out_of_threads(&self) -> bool {
        self.0.lock_keeping_leases().activity.is_out_of_threads
    }

    pub(crate) fn activity(&self) -> Activity {
        self.0.lock_keeping_leases().activity.clone()
    }

    /// The number of records that polls and loops have returned, or that a handler has processed successfully.
    pub(crate) fn processed_records(&self) -> u64 {
        let inner = self.0.lock_settling_leases();
        let polled = inner.buffer.counts().records.saturating_sub(inner.activity.taken_records);
        polled + inner.activity.handled_records
    }

    /// Whether the application has exceeded the poll interval and has made no progress since.
    pub(crate) fn is_stuck(&self, limit: Duration) -> bool {
        let inner = self.0.lock_settling_leases();
        let busy = inner.polls.elapsed();
        // With handlers, the consumer rejoins automatically after a poll timeout. Stalled handlers stop counting as
        // stuck once the new assignment is installed and none of them is running.
        let are_handlers_stuck =
            inner.activity.have_handlers_stalled && (busy.is_some() || inner.state == State::Rebalancing);
        let is_overdue = busy >= Some(limit) && inner.topics.has_assignment();
        are_handlers_stuck || inner.events.has_timeout() || is_overdue
    }
}
