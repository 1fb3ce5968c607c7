//! Tells how far a consumer with `stop_at_end` is from its end offsets.

use std::sync::Arc;

use tokio::time::Instant;

use super::checkpoints;
use super::state::{CheckpointStage, FinishRule, Inner, Monitor, PartitionEnd, PartitionState};
use crate::batch::AssignmentEpoch;
use crate::end_outcome::{EndOutcome, Event, Reason};
use crate::types::{OffsetMap, State, TopicPartition};

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum EndStatus {
    /// The application has work left, a log must be checked, or the assignment is changing.
    Busy,
    /// The application needs more records of these partitions, whose fetch positions have not reached their ends.
    Fetching(OffsetMap),
    /// The application has every record and waits for more, but has not acknowledged this many.
    Unacknowledged(u64),
    /// Every record is finished. `version` changes with the assignment, and on every seek.
    Finished { version: u64 },
}

pub(crate) struct End(pub(super) Arc<Monitor>);

impl End {
    pub(crate) fn offset(&self, partition: &TopicPartition) -> Option<u64> {
        self.0.lock_keeping_leases().ends.offsets.get(partition).copied()
    }

    /// Sets a partition's end offset, unless it has one. It applies from the partition's next assignment.
    pub(crate) fn set_offset(&self, partition: TopicPartition, offset: u64, is_doubtful: bool) {
        let ends = &mut self.0.lock_keeping_leases().ends;
        if ends.offsets.contains_key(&partition) {
            return;
        }
        if is_doubtful {
            ends.doubtful.insert(partition.clone());
        }
        ends.offsets.insert(partition, offset);
    }

    pub(crate) fn is_doubtful(&self, partition: &TopicPartition) -> bool {
        self.0.lock_keeping_leases().ends.doubtful.contains(partition)
    }

    /// Moves an end offset below `position` to `log_end`, because it came from a leader that was still catching up.
    pub(crate) fn replace_stale(&self, partition: &TopicPartition, position: u64, log_end: u64) {
        let inner = &mut *self.0.lock_keeping_leases();
        let Some(offset) = inner.ends.offsets.get_mut(partition) else { return };
        if *offset >= position {
            return;
        }

        *offset = log_end.max(position);
        inner.ends.doubtful.remove(partition);
        if let Some(state) = inner.buffer.get_mut(partition) {
            state.end = Some(PartitionEnd::new(*offset));
        }
    }

    pub(crate) fn set_verified(&self, partition: &TopicPartition, epoch: AssignmentEpoch, is_verified: bool) {
        let mut inner = self.0.lock_keeping_leases();
        if let Some(state) = inner.buffer.current(partition, epoch)
            && let Some(end) = &mut state.end
        {
            end.is_verified = is_verified;
        }
    }

    /// Records that a partition has no record between this fetch position and its end.
    pub(crate) fn set_exhausted(&self, partition: &TopicPartition, fetched: u64) {
        self.0.update(|inner| {
            if let Some(state) = inner.buffer.get_mut(partition)
                && state.fetched == fetched
                && let Some(end) = &mut state.end
            {
                end.set_exhausted(fetched);
            }
        });
    }

    /// Notes a position beyond the end of the log. It makes the job incomplete, unless the application seeks again.
    pub(crate) fn set_past_log(&self, partition: &TopicPartition, position: u64, log_end: u64) {
        if let Some(state) = self.0.lock_keeping_leases().buffer.get_mut(partition)
            && let Some(end) = &mut state.end
        {
            end.past_log = Some((log_end..position).into());
        }
    }

    pub(crate) fn abandon(&self, partition: &TopicPartition) {
        let mut inner = self.0.lock_keeping_leases();
        if let Some(state) = inner.buffer.get_mut(partition)
            && let Some(end) = &mut state.end
        {
            end.is_abandoned = true;
        }
    }

    /// Whether the application may write its last records during the stop, in a pipeline or a revocation callback.
    pub(crate) fn may_flush_in_stop(&self) -> bool {
        let inner = self.0.lock_keeping_leases();
        inner.ends.acks_follow_stop || inner.events.are_enabled()
    }

    pub(crate) fn set_acks_follow_stop(&self, follow: bool) {
        self.0.lock_keeping_leases().ends.acks_follow_stop = follow;
    }

    pub(crate) fn begin(&self) {
        self.0.lock_keeping_leases().ends.outcome = Some(EndOutcome::new(self.0.config.spelling));
    }

    /// Reports an event to the job, if the consumer is one.
    pub(crate) fn report(&self, event: Event) {
        self.0.lock_keeping_leases().report_to_job(event);
    }

    pub(crate) fn is_finishing(&self) -> bool {
        self.0.lock_keeping_leases().ends.is_finishing()
    }

    pub(crate) fn is_reached(&self) -> bool {
        let mut inner = self.0.lock_keeping_leases();
        inner.report_rewinds();
        inner.ends.outcome.as_ref().is_some_and(EndOutcome::reached_end)
    }

    pub(crate) fn status(&self) -> EndStatus {
        status(&mut self.0.lock_keeping_leases())
    }

    /// How many partitions [`status`](Self::status) visits.
    pub(crate) fn partition_count(&self) -> usize {
        self.0.lock_keeping_leases().buffer.len()
    }

    /// The offsets of the records that are processed but not committed.
    pub(crate) fn uncommitted(&self) -> OffsetMap {
        let inner = self.0.lock_settling_leases();
        existing(&inner).filter_map(|(name, state)| Some((name.clone(), state.uncommitted()?))).collect()
    }

    /// Begins a graceful stop and returns true, unless the status is no longer `expected`. `skipped` describes the
    /// records that the job then leaves unread.
    pub(crate) fn begin_stop(&self, expected: &EndStatus, skipped: Vec<Reason>, deadline: Instant) -> bool {
        self.0.update(|inner| {
            if inner.stop_deadline.is_some() || status(inner) != *expected {
                return false;
            }
            inner.stop_deadline = Some(deadline);

            for topic in inner.topics.missing() {
                inner.report_to_job(Event::Skipped(Reason::MissingTopic(topic)));
            }
            let past_logs: Vec<_> = inner.buffer.iter().filter_map(|(name, state)| past_log(name, state)).collect();
            for reason in skipped.into_iter().chain(past_logs) {
                inner.report_to_job(Event::Skipped(reason));
            }

            for (_, state) in inner.buffer.iter_mut(None) {
                if let Some(end) = &mut state.end {
                    end.final_position = Some(state.progress.position());
                }
            }
            inner.report_to_job(Event::EndReached);
            true
        })
    }
}

fn past_log(partition: &TopicPartition, state: &PartitionState) -> Option<Reason> {
    let missing = state.end?.past_log.filter(|missing| missing.end == state.fetched)?;
    Some(Reason::PastEnd { partition: partition.clone(), position: missing.end, end: missing.start })
}

/// The assigned partitions that the brokers still have. Those of a deleted topic may stay assigned.
fn existing(inner: &Inner) -> impl Iterator<Item = (&TopicPartition, &PartitionState)> {
    inner.buffer.iter().filter(|(name, state)| {
        let is_abandoned = state.end.is_some_and(|end| end.is_abandoned);
        !inner.topics.is_missing(&name.topic) && !is_abandoned
    })
}

/// Whether no partition has anything more to fetch, because of `stop_at_end`.
pub(super) fn is_fetched_to_end(inner: &Inner) -> bool {
    existing(inner).all(|(_, state)| state.is_fetched_to_end())
}

fn status(inner: &mut Inner) -> EndStatus {
    // A pending assignment callback may still seek.
    if inner.state != State::Running || inner.events.has_callback() || inner.has_poll_error() {
        return EndStatus::Busy;
    }

    if inner.has_checkpoints() && existing(inner).any(|(_, state)| state.checkpoint.stage != CheckpointStage::Verified)
    {
        return EndStatus::Busy;
    }

    if !is_fetched_to_end(inner) {
        // A batch loop leaves records in the buffer while it waits for more.
        let is_awaited =
            |state: &PartitionState| state.queue.is_empty() || (inner.polls.found_nothing && !state.is_parked());
        let waiting = existing(inner).filter(|(_, state)| !state.is_fetched_to_end() && is_awaited(state));
        return EndStatus::Fetching(waiting.map(|(name, state)| (name.clone(), state.fetched)).collect());
    }

    // Outside a run, only the request for more records shows that the application is done with those it has.
    let wants_more = inner.run.is_some() || (inner.polls.found_nothing && inner.polls.failed_run.is_none());
    if !wants_more || inner.buffer.values().any(|state| state.revoking || !state.queue.is_empty()) {
        return EndStatus::Busy;
    }

    let is_verified =
        |state: &PartitionState| state.commits.limit.is_none() && state.end.is_some_and(|end| end.is_verified);
    if !existing(inner).all(|(_, state)| is_verified(state)) {
        return EndStatus::Busy;
    }

    inner.revoke_all_leases();
    let awaits_open_records = match inner.rule() {
        FinishRule::Handler | FinishRule::NextPoll => true,
        FinishRule::Ack => inner.has_group && !inner.ends.acks_follow_stop,
        // The job waits for the commits that are pending. Those that have failed make it incomplete.
        FinishRule::AckOrCommit | FinishRule::Commit => false,
    };
    let is_finished = |PartitionState { progress, .. }: &PartitionState| {
        let reached = if awaits_open_records { progress.first_unfinished() } else { progress.position() };
        reached == progress.dequeued_end()
    };
    if inner.buffer.values().all(is_finished) {
        if inner.has_checkpoints() && !checkpoints::confirm_at_end(inner) {
            return EndStatus::Busy;
        }
        EndStatus::Finished { version: inner.buffer.version() }
    } else if awaits_open_records && inner.buffer.values().any(|state| inner.awaits_acks(state)) {
        EndStatus::Unacknowledged(inner.buffer.values().map(|state| state.progress.open_count()).sum())
    } else {
        EndStatus::Busy
    }
}
