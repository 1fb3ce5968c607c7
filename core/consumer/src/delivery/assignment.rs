//! Installs, revokes and reports assignments.
//!
//! The methods that remove partitions return their stored but uncommitted offsets.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cursus_wire::{GroupMetadata, Topic};
use tokio::time::Instant;

use super::flow::apply_early_requests;
use super::state::{Inner, Monitor, PartitionSnapshot, PartitionState, Start};
use crate::end_outcome;
use crate::error::{Error, ErrorKind};
use crate::health::Repeats;
use crate::logging;
use crate::types::{OffsetMap, Rebalance, State, TopicPartition, listed};

type Removed = BTreeMap<TopicPartition, PartitionState>;

/// Why partitions were taken away without a revocation, as far as the client knows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LossCause {
    NewGeneration,
    UnknownMember,
    /// A cooperative group still knows the member, but not its ownership tokens.
    Reassigned,
    AddedPartitions,
}

impl LossCause {
    fn describe(self) -> &'static str {
        match self {
            Self::NewGeneration => "the group has a new generation, as when a member joins or leaves",
            Self::UnknownMember => "the coordinator no longer knows this member, as when its session has expired",
            Self::Reassigned => "the coordinator has reassigned them, as when a session or a revocation has expired",
            Self::AddedPartitions => "this member leaves briefly, so that the group can take on added partitions",
        }
    }
}

pub(crate) struct Assignment(pub(super) Arc<Monitor>);

impl Assignment {
    /// Adds assigned partitions, each with a new assignment epoch. An empty incremental assignment causes no callback.
    pub(crate) fn install(
        &self,
        topic: &Topic,
        starts: &BTreeMap<TopicPartition, Start>,
        member: Option<GroupMetadata>,
        is_incremental: bool,
    ) {
        let mut inner = self.0.lock_settling_leases();
        for (partition, start) in starts {
            inner.report_to_job(end_outcome::Event::Committed(partition.clone(), start.committed.unwrap_or(0)));
        }
        let is_replaced = inner.pending_assignment.unreceived > 0;
        if inner.is_closing() || is_replaced {
            return;
        }
        let is_subscribed = inner.topics.install(topic, member);
        if !is_subscribed {
            return;
        }

        let is_first = inner.topics.local_generation() == 1;
        let awaits_first_partitions = is_incremental && !inner.topics.has_had_partitions;
        if is_first || awaits_first_partitions {
            // Start the `max_poll_interval_ms` timer once there is something to poll. Later rebalances must not restart
            // it.
            inner.polls.restart_timer();
        }
        inner.topics.has_had_partitions |= !starts.is_empty();
        for (partition, start) in starts {
            let end = inner.ends.offsets.get(partition).copied();
            inner.buffer.insert(partition, *start, end);
        }
        apply_early_requests(&mut inner);

        let is_empty_increment = is_incremental && starts.is_empty();
        if inner.stop_deadline.is_some() {
            // The consumer is stopping and will deliver no records of these partitions, so skip both their assignment
            // callback and their revocation callback.
            inner.polls.is_batch_filling = false;
            for partition in starts.keys() {
                if let Some(state) = inner.buffer.get_mut(partition) {
                    state.is_reported = true;
                }
            }
        } else if !is_empty_increment {
            inner.events.push(Rebalance::Assigned(starts.keys().cloned().collect()));
        }
        if inner.topics.is_stable() {
            inner.set_state(State::Running);
        }
        log_change(&mut inner, "assigned", starts.keys());
        inner.request_wake_up();
    }

    /// Removes the partitions of one topic, or of all, immediately. The next poll returns the rebalancing error.
    pub(crate) fn lose(&self, topic: Option<&Topic>, cause: LossCause) -> OffsetMap {
        self.remove(topic, cause.describe(), |inner, removed| self.report_rebalance(inner, removed))
    }

    /// Removes a topic's partitions without a rebalancing error.
    pub(crate) fn clear(&self, topic: &Topic) {
        self.remove(Some(topic), "the assignment is being replaced", |_, _| ());
    }

    /// Removes a topic's partitions for a manual assignment. Its `partitions` can be moved and paused from now on.
    pub(crate) fn begin_manual<'a>(&self, topic: &Topic, partitions: impl Iterator<Item = &'a TopicPartition>) {
        self.remove(Some(topic), "the application has called assign", |inner, _| {
            inner.pending_assignment.partitions = partitions.map(|name| (name.clone(), Default::default())).collect();
            inner.pending_assignment.unreceived += 1;
            inner.polls.on_manual_assignment();
        });
    }

    /// Notes that the engine has received the assignment of a [`begin_manual`](Self::begin_manual).
    pub(crate) fn on_manual_received(&self) {
        self.0.lock_keeping_leases().pending_assignment.unreceived -= 1;
    }

    /// Whether the partitions of the last `assign` have yet to be installed.
    pub(crate) fn is_manual_pending(&self) -> bool {
        !self.0.lock_keeping_leases().pending_assignment.partitions.is_empty()
    }

    /// Like [`lose`](Self::lose), but the next poll returns the given poll-timeout error.
    pub(crate) fn time_out(
        &self,
        topic: Option<&Topic>,
        error: impl FnOnce(Vec<TopicPartition>) -> Error,
    ) -> OffsetMap {
        let cause = format!("the application has exceeded {}", self.0.config.spelling.spell("max_poll_interval_ms"));
        self.remove(topic, &cause, |inner, removed| {
            for partition in removed.keys() {
                inner.events.add_stale(partition);
            }
            inner.events.set_timeout(error);
            if inner.run.is_none() {
                inner.polls.timeouts += 1;
                self.limit_batches(inner, removed);
            }
            inner.events.mark_lost(|partition| removed.contains_key(partition));
            self.report_replays(inner, removed);
        })
    }

    /// Halves the batches of a poll loop that keeps exceeding the poll interval.
    fn limit_batches(&self, inner: &mut Inner, removed: &Removed) {
        let Some(limit) = inner.batch_limit.on_overrun(first_open_offsets(removed)) else { return };
        let spelling = self.0.config.spelling;
        let message = format!(
            "the application has exceeded {} again without committing its batch, so polls and loops now return at most \
             {limit} records at a time, until they are quick again. Lower {}, or the {} of a batches loop, or raise the \
             interval",
            spelling.spell("max_poll_interval_ms"),
            spelling.spell("max_poll_records"),
            spelling.spell("max_records"),
        );
        inner.effects.log.defer(move || logging::warn!(target: "cursus_consumer::stalled", "{message}"));
    }

    fn remove(&self, topic: Option<&Topic>, cause: &str, report: impl FnOnce(&mut Inner, &Removed)) -> OffsetMap {
        let matches = |other: &Topic| topic.is_none_or(|topic| topic == other);
        let removed = self.0.update(|inner| {
            let removed = inner.remove(|partition, _| matches(&partition.topic));
            inner.topics.uninstall(matches);
            report(inner, &removed);
            inner.update_state();
            removed
        });
        if !removed.is_empty() {
            logging::info!(target: "cursus_consumer::group", "no longer assigned {}: {cause}", listed(removed.keys()));
        }
        uncommitted(removed)
    }

    /// Starts a graceful revocation: delivery stops, but commits succeed until [`release`](Self::release). Returns the
    /// partitions that were not being revoked yet.
    pub(crate) fn revoke(&self, partitions: &BTreeSet<TopicPartition>) -> BTreeSet<TopicPartition> {
        self.0.update(|inner| {
            let revoked = inner.begin_revocation(|partition| partitions.contains(partition));
            log_change(inner, "revoking", revoked.iter());
            revoked.into_iter().collect()
        })
    }

    /// Tells the handlers when the revocation of these partitions ends even if records are unfinished.
    pub(crate) fn set_release_time(&self, partitions: &BTreeSet<TopicPartition>, time: Instant) {
        self.0.update(|inner| {
            for partition in partitions {
                inner.buffer.set_release_time(partition, time);
            }
        });
    }

    /// Waits until the revocation callback and the handlers have returned, and the application has finished the records
    /// that it received from these partitions.
    pub(crate) async fn drained(&self, partitions: &BTreeSet<TopicPartition>) {
        self.0.until(|inner| !is_in_use(inner, partitions)).await;
    }

    /// Describes the work that the next owners of those of these partitions that are being revoked would repeat.
    pub(crate) fn repeats(&self, partitions: &BTreeSet<TopicPartition>) -> Vec<Repeats> {
        let inner = self.0.lock_settling_leases();
        let revoking = inner.buffer.iter().filter(|(name, state)| state.revoking && partitions.contains(name));
        revoking.filter_map(|(name, state)| inner.describe_repeats(name, state)).collect()
    }

    /// Ends a graceful revocation by removing the partitions, except those that were assigned again in the meantime.
    pub(crate) fn release(&self, partitions: &BTreeSet<TopicPartition>) -> OffsetMap {
        self.0.update(|inner| {
            let removed = inner.remove(|partition, state| state.revoking && partitions.contains(partition));
            self.report_rebalance(inner, &removed);
            uncommitted(removed)
        })
    }

    fn report_rebalance(&self, inner: &mut Inner, removed: &Removed) {
        report_stale(inner, removed);
        self.report_replays(inner, removed);
        // A run reports its own calls, because a record that waits for a retry is open too.
        if inner.run.is_none() {
            inner.cut_offs.on_rebalance(first_open_offsets(removed), self.0.config.spelling, &mut inner.effects.log);
        }
    }

    /// Fails the consumer if a replay was interrupted, unless it has an assignment callback that can seek again.
    fn report_replays(&self, inner: &mut Inner, removed: &Removed) {
        if inner.stop_deadline.is_some() || inner.is_closing() {
            return;
        }
        for (partition, state) in removed {
            if !state.has_unfinished_replay() || !inner.topics.is_active(&partition.topic) {
                continue;
            }
            if inner.events.has_assignment_callback() {
                inner.interrupted_replays.insert(partition.clone());
            } else {
                let message = end_outcome::interrupted_replay(partition, self.0.config.spelling);
                inner.replay_error.get_or_insert(Error::new(ErrorKind::InvalidState, message));
            }
        }
    }

    pub(crate) fn take_replay_error(&self) -> Option<Error> {
        self.0.lock_keeping_leases().replay_error.take()
    }

    pub(crate) fn get(&self, partition: &TopicPartition) -> Option<PartitionSnapshot> {
        self.0.lock_settling_leases().buffer.get(partition).map(PartitionState::snapshot)
    }

    /// The position of an installed partition, or the target of a seek that has followed `assign`. It passes a gap as a
    /// commit does, because the application may commit it in a transaction, or store it for a later seek.
    pub(crate) fn position(&self, partition: &TopicPartition) -> Option<u64> {
        let mut inner = self.0.lock_keeping_leases();
        let leased = inner.position_with_lease(partition);
        if leased.is_none() {
            inner.revoke_all_leases();
        }
        match inner.buffer.get(partition) {
            Some(state) => {
                let position = leased.unwrap_or_else(|| state.progress.position());
                Some(super::gaps::past_gap(&inner, partition, state, position))
            }
            None => inner.pending_assignment.partitions.get(partition)?.seek,
        }
    }

    /// A topic's partitions, including those being revoked.
    pub(crate) fn of_topic(&self, topic: &Topic) -> BTreeMap<TopicPartition, PartitionSnapshot> {
        let inner = self.0.lock_settling_leases();
        let partitions = inner.buffer.range(TopicPartition::all_of(topic));
        partitions.map(|(partition, state)| (partition.clone(), state.snapshot())).collect()
    }

    /// The assignment that the application sees, which excludes partitions being revoked.
    pub(crate) fn active(&self) -> BTreeMap<TopicPartition, PartitionSnapshot> {
        let inner = self.0.lock_settling_leases();
        let partitions = inner.buffer.iter().filter(|(_, state)| !state.revoking);
        partitions.map(|(partition, state)| (partition.clone(), state.snapshot())).collect()
    }

    pub(crate) fn local_generation(&self) -> u64 {
        self.0.lock_settling_leases().topics.local_generation()
    }

    pub(crate) fn member(&self) -> Option<Arc<GroupMetadata>> {
        self.0.lock_settling_leases().topics.any_member()
    }

    /// Updates the member id, generation and ownership tokens of a topic's assignment, without changing its partitions.
    pub(crate) fn update_member(&self, topic: &Topic, member: GroupMetadata) {
        if let Some(current) = self.0.lock_settling_leases().topics.member_of(topic) {
            *current = Arc::new(member);
        }
    }
}

fn first_open_offsets(removed: &Removed) -> BTreeMap<TopicPartition, u64> {
    removed.iter().filter_map(|(name, state)| Some((name.clone(), state.progress.first_open()?))).collect()
}

fn report_stale(inner: &mut Inner, removed: &Removed) {
    inner.events.mark_lost(|partition| removed.contains_key(partition));
    // The application expects to lose the partitions of a topic that it unsubscribed from, so they cause no rebalancing
    // error.
    for partition in removed.keys() {
        if inner.topics.is_active(&partition.topic) {
            inner.events.add_stale(partition);
        }
    }
}

fn is_in_use(inner: &Inner, partitions: &BTreeSet<TopicPartition>) -> bool {
    let is_unfinished = |partition| {
        let Some(state) = inner.buffer.get(partition) else { return false };
        inner.is_busy(partition, state) || inner.awaits_acks(state)
    };
    inner.events.has_revocation(partitions) || partitions.iter().any(is_unfinished)
}

fn uncommitted(removed: Removed) -> OffsetMap {
    removed.into_iter().filter_map(|(partition, state)| Some((partition, state.uncommitted()?))).collect()
}

fn log_change<'a>(
    inner: &mut Inner,
    change: &'static str,
    partitions: impl ExactSizeIterator<Item = &'a TopicPartition>,
) {
    if partitions.len() > 0 {
        let partitions = listed(partitions);
        inner.effects.log.defer(move || logging::info!(target: "cursus_consumer::group", "{change} {partitions}"));
    }
}
