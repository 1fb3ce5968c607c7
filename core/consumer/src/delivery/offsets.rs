//! Decides which offsets a commit may contain, and records acknowledgements and completed commits.

use std::collections::BTreeSet;
use std::sync::Arc;

use cursus_wire::Topic;

use super::commit_all::{self, CommitOrigin};
use super::flow::Refetch;
use super::state::{FinishRule, Inner, Monitor, PartitionState};
use crate::batch::{AssignmentEpoch, FencedOffset, FencedOffsets, FramePart, Slice};
use crate::end_outcome;
use crate::error::{Error, ErrorKind, Result};
use crate::types::{OffsetMap, TopicPartition, listed};

pub(crate) struct Offsets(pub(super) Arc<Monitor>);

impl Offsets {
    /// Records that these offsets are about to be committed. Fails with the rebalancing error if any is from an
    /// assignment that has ended.
    pub(crate) fn check_and_mark_submitted(&self, offsets: &FencedOffsets) -> Result<()> {
        let inner = &mut *self.0.lock_settling_leases();
        check_epochs(inner, offsets)?;
        for (partition, FencedOffset { epoch, offset }) in offsets {
            if let Some(state) = inner.buffer.current(partition, *epoch) {
                state.commits.submit(*offset);
            }
        }
        // Without a commit mode, only this shows that the application commits instead of acknowledging.
        if inner.rule() == FinishRule::CommitUntilAck {
            inner.polls.overlap.report(self.0.config.spelling, &mut inner.effects.log);
        }
        Ok(())
    }

    /// Validates the offsets that the application passed to a commit, and adds each partition's current assignment
    /// epoch.
    pub(crate) fn of_explicit(&self, offsets: &OffsetMap) -> Result<FencedOffsets> {
        let inner = self.0.lock_settling_leases();
        inner.check_open()?;
        if let Some(other) = offsets.keys().find(|partition| !inner.topics.was_ever_subscribed(&partition.topic)) {
            return Err(never_subscribed(&inner, other));
        }

        let mut fenced = FencedOffsets::new();
        for (partition, offset) in offsets {
            let Some(state) = inner.buffer.get(partition) else { return Err(not_assigned(&inner, offsets)) };
            let read = state.progress.dequeued_end();
            if (read + 1..=state.commits.read_before_reset()).contains(offset) {
                // The application has not noticed yet that the log has lost these records.
                continue;
            }
            if *offset > read {
                let message = format!(
                    "{partition} can't be committed at {offset}: it was read only up to {read}. Commit that offset or a lower one"
                );
                return Err(Error::new(ErrorKind::InvalidArgument, message));
            }
            if let Some(offset) = capped(state, *offset, commit_cap(&inner, state)) {
                fenced.insert(partition.clone(), FencedOffset { epoch: state.epoch, offset });
            }
        }
        Ok(fenced)
    }

    /// Returns the offsets to commit for these records. Fails if any record was read under an earlier assignment.
    pub(crate) fn of_records(&self, slices: &[Slice]) -> Result<FencedOffsets> {
        let inner = self.0.lock_settling_leases();
        inner.check_open()?;
        check_slices(&inner, slices)?;

        let mut fenced = FencedOffsets::new();
        for slice in slices {
            let state = &inner.buffer[&slice.partition];
            let limit = commit_cap(&inner, state).min(state.progress.void_from(slice.seek_epoch));
            if let Some(offset) = capped(state, slice.next_offset(), limit) {
                let own = FencedOffset { epoch: slice.epoch, offset };
                let highest = fenced.entry(slice.partition.clone()).or_insert(own);
                highest.offset = highest.offset.max(offset);
            }
        }
        Ok(fenced)
    }

    /// The partitions in which these records may lie below the committed offset because a seek or `nack` has replayed them.
    pub(crate) fn replayed(&self, slices: &[Slice]) -> BTreeSet<TopicPartition> {
        let inner = self.0.lock_keeping_leases();
        let is_replayed = |slice: &&Slice| {
            slice.seek_epoch > 0 && inner.buffer.get(&slice.partition).is_some_and(|it| it.commits.is_replaying())
        };
        slices.iter().filter(is_replayed).map(|slice| slice.partition.clone()).collect()
    }

    /// Returns the offsets for a [commit without arguments](commit_all). They stop before `undelivered` records, which a
    /// binding has not passed to the application yet.
    pub(crate) fn of_all(&self, undelivered: &[FramePart], origin: CommitOrigin) -> Result<FencedOffsets> {
        commit_all::offsets(&mut self.0.lock_settling_leases(), undelivered, origin)
    }

    /// Returns a topic's processed but uncommitted offsets for an automatic commit, and records that they are about to
    /// be committed.
    pub(crate) fn uncommitted(&self, topic: &Topic) -> FencedOffsets {
        let mut inner = self.0.lock_settling_leases();
        let mut fenced = FencedOffsets::new();
        for (partition, state) in inner.buffer.iter_mut(Some(topic)) {
            if let Some(offset) = state.uncommitted() {
                state.commits.submit(offset);
                fenced.insert(partition.clone(), FencedOffset { epoch: state.epoch, offset });
            }
        }
        fenced
    }

    /// Keeps commits from passing `limit` while a log may be truncated, or ends that with `None`. A commit
    /// cannot be lowered, so it would skip the records that replace the missing ones.
    pub(crate) fn limit_commits(&self, partition: &TopicPartition, epoch: AssignmentEpoch, limit: Option<u64>) {
        if let Some(state) = self.0.lock_keeping_leases().buffer.current(partition, epoch) {
            state.commits.limit = limit;
        }
    }

    /// Returns, for those of these offsets that may cover lost records, the highest offset that does not.
    pub(crate) fn exceeded_ceilings(&self, offsets: &FencedOffsets) -> FencedOffsets {
        let buffer = &mut self.0.lock_settling_leases().buffer;
        let exceeded = offsets.iter().filter_map(|(partition, FencedOffset { epoch, offset })| {
            let ceiling = buffer.current(partition, *epoch)?.commit_ceiling()?;
            (ceiling < *offset).then(|| (partition.clone(), FencedOffset { epoch: *epoch, offset: ceiling }))
        });
        exceeded.collect()
    }

    /// Like [`exceeded_ceilings`](Self::exceeded_ceilings), for a caller that will not send the offsets that exceed them.
    /// Those of a log that is still being checked are committed later, as far as it turns out to be unchanged.
    pub(crate) fn withhold_truncated(&self, offsets: &FencedOffsets) -> FencedOffsets {
        let ceilings = self.exceeded_ceilings(offsets);
        for (partition, ceiling) in &ceilings {
            if let Some(state) = self.0.lock_settling_leases().buffer.current(partition, ceiling.epoch)
                && state.commits.limit.is_some()
            {
                state.commits.withhold(offsets[partition].offset);
            }
        }
        ceilings
    }

    /// Records a successful commit by this consumer.
    pub(crate) fn set_committed(&self, partition: &TopicPartition, epoch: AssignmentEpoch, offset: u64) {
        let mut inner = self.0.lock_settling_leases();
        inner.report_to_job(end_outcome::Event::Committed(partition.clone(), offset));
        let Some(state) = inner.buffer.current(partition, epoch) else { return };
        state.confirm_commit(offset);
        inner.on_progress(partition);
    }

    /// Records the group's committed offset, and skips the records below it unless the application has seeked. Returns true
    /// if the fetcher must restart.
    pub(crate) fn learn_committed(&self, partition: &TopicPartition, epoch: AssignmentEpoch, offset: u64) -> bool {
        let mut inner = self.0.lock_settling_leases();
        inner.report_to_job(end_outcome::Event::Committed(partition.clone(), offset));
        let Some(state) = inner.buffer.current(partition, epoch) else { return false };
        state.learn_commit(offset);
        if state.commits.has_seeked() { false } else { inner.buffer.skip_to(partition, offset) }
    }

    /// Acknowledges records: all of them or none. Records on which the last run failed are skipped, in any commit mode
    /// and even without a group. Returns the partitions whose fetchers must restart for that.
    pub(crate) fn acknowledge(&self, slices: &[Slice], check_group: impl FnOnce() -> Result<()>) -> Result<Refetch> {
        let mut inner = self.0.lock_settling_leases();
        inner.check_open()?;
        if are_failed(&inner, slices) {
            for slice in slices {
                inner.buffer.skip(slice);
            }
            inner.request_wake_up();
            return Ok(slices.iter().map(|slice| (slice.partition.clone(), slice.epoch)).collect());
        }

        check_group()?;
        self.check_acknowledgeable(&inner, slices)?;
        let Some(last) = slices.last() else { return Ok(Refetch::new()) };
        if inner.run.is_some() {
            // In a run, only the handler's outcome counts.
            return Ok(Refetch::new());
        }

        if inner.mode_rule == FinishRule::CommitUntilAck {
            inner.mode_rule = FinishRule::CommitOrAck;
        }
        for slice in slices {
            inner.finish(slice);
            inner.on_progress(&slice.partition);
        }
        inner.lease_acks(last, last.records.end);
        Ok(Refetch::new())
    }

    fn check_acknowledgeable(&self, inner: &Inner, slices: &[Slice]) -> Result<()> {
        check_slices(inner, slices)?;
        let is_auto = inner.rule() == FinishRule::NextPoll;
        if is_auto || inner.mode_rule == FinishRule::Commit {
            let mode = self.0.config.spelling.spell("commit_mode");
            let auto = self.0.config.spelling.spell("enable_auto_commit");
            let current = if is_auto { format!("auto-commit ({auto})") } else { format!("{mode}=manual") };
            let message = format!("records can't be acknowledged with {current}: set {mode} to ack");
            return Err(Error::new(ErrorKind::InvalidState, message));
        }

        let mut partitions = slices.iter().map(|slice| &slice.partition);
        if let Some(partition) = partitions.find(|partition| inner.buffer[partition].progress.has_overflowed()) {
            let offset = inner.buffer[partition].progress.first_unfinished();
            let message = format!(
                "the records of {partition} can't be acknowledged one by one any more: too many since offset {offset} are unacknowledged. \
                 Seek back to that offset, and acknowledge each record"
            );
            return Err(Error::new(ErrorKind::InvalidState, message));
        }
        Ok(())
    }

    /// The error for a commit of these offsets, if any is from an assignment that has ended.
    pub(crate) fn rebalancing_error(&self, offsets: &FencedOffsets) -> Option<Error> {
        check_epochs(&self.0.lock_settling_leases(), offsets).err()
    }

    pub(crate) fn is_current(&self, partition: &TopicPartition, epoch: AssignmentEpoch) -> bool {
        self.0.lock_settling_leases().buffer.current(partition, epoch).is_some()
    }
}

/// The error for a commit of a partition whose topic this consumer has never subscribed to.
fn never_subscribed(inner: &Inner, partition: &TopicPartition) -> Error {
    let topics: Vec<_> = inner.topics.subscribed().iter().map(Topic::to_string).collect();
    let reads = match topics.join(", ").as_str() {
        "" => "currently reads no topic".to_owned(),
        topics => format!("reads topic {topics}"),
    };
    let message = format!("{partition} can't be committed: this consumer {reads}. Commit only assigned partitions");
    Error::new(ErrorKind::InvalidArgument, message)
}

/// The error for a commit of offsets of which some belong to partitions that are not assigned.
fn not_assigned(inner: &Inner, offsets: &OffsetMap) -> Error {
    let (owned, stale) = offsets.keys().cloned().partition(|name| inner.buffer.contains_key(name));
    let names = listed(&stale);
    let all = listed(inner.buffer.keys());
    let message = format!("{names} can't be committed: not assigned to this consumer now, which owns {all}");
    Error::rebalancing(message, stale, owned)
}

/// Whether these are all copies that the last run, which has ended, failed on.
fn are_failed(inner: &Inner, slices: &[Slice]) -> bool {
    let has_failed = |slice: &Slice| {
        let Some(state) = inner.buffer.get(&slice.partition) else { return false };
        let has_failed_at = |offset| state.progress.has_failed(offset, slice.seek_epoch);
        state.epoch == slice.epoch && slice.record_offsets().all(has_failed_at)
    };
    !slices.is_empty() && inner.check_pollable().is_ok() && slices.iter().all(has_failed)
}

/// The highest offset that may be committed.
fn commit_cap(inner: &Inner, state: &PartitionState) -> u64 {
    if inner.rule().caps_commits() { state.progress.first_unfinished() } else { u64::MAX }
}

/// Caps an offset at `limit`. Returns `None`, so that the partition is left out of the commit, if the cap lowers it to
/// 0, or below an offset already submitted for a commit.
fn capped(state: &PartitionState, offset: u64, limit: u64) -> Option<u64> {
    if offset <= limit {
        return Some(offset);
    }
    (limit >= state.commits.submitted() && limit > 0).then_some(limit)
}

fn check_slices(inner: &Inner, slices: &[Slice]) -> Result<()> {
    let is_current = |slice: &Slice| inner.buffer.get(&slice.partition).is_some_and(|state| state.epoch == slice.epoch);
    if slices.iter().all(is_current) {
        return Ok(());
    }
    check_epochs(inner, &Slice::fenced_offsets(slices))
}

fn check_epochs(inner: &Inner, offsets: &FencedOffsets) -> Result<()> {
    let is_current = |name: &TopicPartition| {
        let epoch = offsets[name].epoch;
        inner.buffer.get(name).is_some_and(|state| state.epoch == epoch)
    };
    let (owned, stale): (Vec<_>, Vec<_>) = offsets.keys().cloned().partition(is_current);
    if stale.is_empty() {
        return Ok(());
    }
    let message = format!(
        "nothing was committed: a rebalance ended the assignment of {} since these records were read. Still assigned: {}",
        listed(&stale),
        listed(&owned)
    );
    Err(Error::rebalancing(message, stale, owned))
}
