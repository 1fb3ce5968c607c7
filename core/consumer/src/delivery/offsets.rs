//! Decides which offsets a commit may contain, and records acknowledgements and completed commits.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use cursus_wire::Topic;

use super::state::{Inner, Monitor, PartitionState};
use crate::batch::{AssignmentEpoch, FencedOffsets, FramePart, Slice};
use crate::error::{Error, ErrorKind, Result};
use crate::settings::CommitMode;
use crate::types::{OffsetMap, State, TopicPartition, listed};

pub(crate) struct Offsets(pub(super) Arc<Monitor>);

impl Offsets {
    /// Records that these offsets are about to be committed. Fails with the rebalancing error if any is from an
    /// assignment that has ended.
    pub(crate) fn submit(&self, offsets: &FencedOffsets) -> Result<()> {
        let mut inner = self.0.lock();
        check_epochs(&inner, offsets)?;
        for (partition, (epoch, offset)) in offsets {
            if let Some(state) = inner.buffer.current(partition, *epoch) {
                state.submitted = state.submitted.max(*offset);
            }
        }
        Ok(())
    }

    /// Validates the offsets that the application passed to a commit, and adds each partition's current assignment
    /// epoch.
    pub(crate) fn of_explicit(&self, offsets: &OffsetMap) -> Result<FencedOffsets> {
        let inner = self.0.lock();
        inner.check_open()?;
        if let Some(other) = offsets.keys().find(|partition| !inner.topics.was_ever_subscribed(&partition.topic)) {
            let topics: Vec<_> = inner.topics.subscribed().iter().map(Topic::to_string).collect();
            let message = match topics.join(", ").as_str() {
                "" => format!(
                    "{other} can't be committed: this consumer currently reads no topic. Commit only assigned partitions"
                ),
                topics => format!(
                    "{other} can't be committed: this consumer reads topic {topics}. Commit only assigned partitions"
                ),
            };
            return Err(Error::new(ErrorKind::InvalidArgument, message));
        }
        let mut fenced = FencedOffsets::new();
        for (partition, offset) in offsets {
            let Some(state) = inner.buffer.get(partition) else {
                let (owned, stale) = offsets.keys().cloned().partition(|name| inner.buffer.contains_key(name));
                let (names, all) = (listed(&stale), listed(inner.buffer.keys()));
                let message =
                    format!("{names} can't be committed: not assigned to this consumer now, which owns {all}");
                return Err(Error::rebalancing(message, stale, owned));
            };
            if *offset > state.position {
                let message = format!(
                    "{partition} can't be committed at {offset}: it was read only up to {}. Commit that offset or a lower one",
                    state.position
                );
                return Err(Error::new(ErrorKind::InvalidArgument, message));
            }
            // Cap the offset only while a delivered record is unacknowledged. Otherwise the application may also commit
            // past records that a seek has skipped.
            let limit = state.acks.oldest().map_or(u64::MAX, |_| self.commit_limit(&inner, state));
            if let Some(offset) = capped(state, *offset, limit) {
                fenced.insert(partition.clone(), (state.epoch, offset));
            }
        }
        Ok(fenced)
    }

    /// Returns the offsets to commit for these records. Fails if any record was read under an earlier assignment.
    pub(crate) fn of_records(&self, slices: &[Slice]) -> Result<FencedOffsets> {
        let inner = self.0.lock();
        check_slices(&inner, slices)?;
        let mut fenced = FencedOffsets::new();
        for slice in slices {
            let state = &inner.buffer[&slice.partition];
            let limit = self.commit_limit(&inner, state).min(state.void_from(slice));
            if let Some(offset) = capped(state, slice.next_offset(), limit) {
                let (_, highest) = fenced.entry(slice.partition.clone()).or_insert((slice.epoch, offset));
                *highest = offset.max(*highest);
            }
        }
        Ok(fenced)
    }

    /// The highest offset that may be committed. In `ack` mode, and if handlers finish out of order, that is the offset
    /// of the first unfinished record. Otherwise there is no limit.
    fn commit_limit(&self, inner: &Inner, state: &PartitionState) -> u64 {
        let is_capped = inner.offsets.is_unordered || self.0.config.commit_mode == CommitMode::Ack;
        if is_capped { state.acks.first_open() } else { u64::MAX }
    }

    /// The offsets for a commit without arguments. They cover all polled records or, with acks or handlers, those
    /// before the first unfinished one. They stop before `undelivered` records, which a binding has not passed to the
    /// application yet, and before a record that an ended iterator left unprocessed.
    pub(crate) fn of_all(&self, undelivered: &[FramePart]) -> Result<FencedOffsets> {
        let mut inner = self.0.lock();
        inner.check_open()?;
        let stale: Vec<_> = inner.events.stale().iter().cloned().collect();
        let has_lost_all = inner.topics.local_generation() > 0 && inner.buffer.is_empty();
        if !stale.is_empty() || inner.state == State::Rebalancing && has_lost_all {
            let cause = match stale.is_empty() {
                true => "a rebalance is in progress, and nothing is assigned".to_owned(),
                false => format!("a rebalance ended the assignment of {}", listed(&stale)),
            };
            inner.events.mark_urgent();
            self.0.notify_if(true, inner);
            let message = format!("nothing was committed: {cause}. Poll to continue");
            return Err(Error::rebalancing(message, stale, Vec::new()));
        }
        let offset_of = |(partition, state): (&TopicPartition, &PartitionState)| {
            let returned = state.returned.filter(|_| !inner.offsets.uses_acks && !inner.polls.has_handlers());
            // The application may be closing because it failed in the middle of its last batch. A commit from the
            // revocation callback must therefore not cover that batch.
            let is_interrupted =
                inner.stop_deadline.is_some() && state.is_reported && inner.polls.is_awaited_for(partition);
            let returned = returned.filter(|_| !is_interrupted);
            let held =
                undelivered.iter().filter_map(|part| part.first_offset_in(partition, state.epoch, state.seek_epoch));
            let limits = held.chain(inner.offsets.first_abandoned(partition, state));
            let offset = limits.fold(returned.max(state.processed)?, u64::min);
            (state.committed.unwrap_or(0) < offset).then(|| (partition.clone(), (state.epoch, offset)))
        };
        Ok(inner.buffer.iter().filter_map(offset_of).collect())
    }

    /// Returns a topic's processed but uncommitted offsets for an automatic commit, and records that they are about to
    /// be committed.
    pub(crate) fn uncommitted(&self, topic: &Topic) -> FencedOffsets {
        let submit = |(partition, state): (&TopicPartition, &mut PartitionState)| {
            let offset = state.uncommitted()?;
            state.submitted = state.submitted.max(offset);
            Some((partition.clone(), (state.epoch, offset)))
        };
        self.0.lock().buffer.iter_mut(Some(topic)).filter_map(submit).collect()
    }

    /// Records a successful commit by this consumer.
    pub(crate) fn set_committed(&self, partition: &TopicPartition, epoch: AssignmentEpoch, offset: u64) {
        let mut inner = self.0.lock();
        let Some(state) = inner.buffer.current(partition, epoch) else { return };
        state.own_commit = state.own_commit.max(Some(offset));
        state.commit(offset);
        self.0.notify_if(state.revoking || inner.stop_deadline.is_some(), inner);
    }

    /// Records the group's committed offset, and skips the records below it unless the application has seeked. Returns true
    /// if the fetcher must restart.
    pub(crate) fn learn_committed(&self, partition: &TopicPartition, epoch: AssignmentEpoch, offset: u64) -> bool {
        let buffer = &mut self.0.lock().buffer;
        let Some(state) = buffer.current(partition, epoch) else { return false };
        if state.has_seeked && state.own_commit < Some(offset) {
            // Another member committed this offset. It must not mark the records that this consumer is reading again
            // after its seek as processed.
            state.submitted_at_seek = state.submitted_at_seek.max(offset);
        }
        state.commit(offset);
        let must_restart = !state.has_seeked && buffer.skip_to(partition, offset);
        buffer.grant();
        must_restart
    }

    /// Marks records as processed: all of them or none. Each partition can be committed up to its first unacknowledged record.
    pub(crate) fn acknowledge(&self, slices: &[Slice]) -> Result<()> {
        let (mut inner, config) = (self.0.lock(), &self.0.config);
        inner.check_open()?;
        if inner.offsets.is_auto || config.commit_mode == CommitMode::Manual {
            let [mode, auto] = ["commit_mode", "enable_auto_commit"].map(|name| config.spelling.spell(name));
            let current =
                if inner.offsets.is_auto { format!("auto-commit ({auto})") } else { format!("{mode}=manual") };
            let message = format!("records can't be acknowledged with {current}: set {mode} to ack");
            return Err(Error::new(ErrorKind::InvalidState, message));
        }
        check_slices(&inner, slices)?;
        inner.offsets.uses_acks |= !slices.is_empty();
        let mut partitions = slices.iter().map(|slice| &slice.partition);
        if let Some(partition) = partitions.find(|partition| inner.buffer[partition].acks.has_overflowed()) {
            let offset = inner.buffer[partition].acks.first_open();
            let message = format!(
                "the records of {partition} can't be acknowledged one by one any more: too many since offset {offset} are unacknowledged. \
                 Seek back to that offset, and acknowledge each record"
            );
            return Err(Error::new(ErrorKind::InvalidState, message));
        }
        for slice in slices {
            let Some(state) = inner.buffer.current(&slice.partition, slice.epoch) else { continue };
            let void_from = state.void_from(slice);
            for offset in slice.record_offsets().filter(|offset| *offset < void_from) {
                let prefix = state.acks.acknowledge(offset);
                state.processed = state.processed.max(prefix);
            }
        }
        self.0.notify_if(inner.stop_deadline.is_some(), inner);
        Ok(())
    }

    /// Per partition, the offset and age of the oldest unacknowledged record. Empty unless the application uses `ack`.
    pub(crate) fn unacknowledged(&self) -> BTreeMap<TopicPartition, (u64, Duration)> {
        let inner = self.0.lock();
        let tracked = inner.buffer.iter().take_while(|_| inner.offsets.uses_acks && !inner.polls.has_handlers());
        let oldest = tracked.filter_map(|(partition, state)| Some((partition, state.acks.oldest()?)));
        oldest.map(|(partition, (offset, delivered))| (partition.clone(), (offset, delivered.elapsed()))).collect()
    }

    /// Logs one warning for each record that has blocked its partition's commits for longer than `limit`.
    pub(crate) fn warn_of_stalled_commits(&self, limit: Duration) {
        for (partition, (offset, _)) in self.unacknowledged().into_iter().filter(|(_, (_, age))| *age > limit) {
            let reported =
                self.0.lock().buffer.get_mut(&partition).and_then(|state| state.reported_stall.replace(offset));
            if reported != Some(offset) {
                let (setting, limit) = (self.0.config.spelling.spell("max_poll_interval_ms"), limit.as_millis());
                tracing::warn!(
                    target: "cursus_consumer::stalled",
                    "offset {offset} of {partition} has been unacknowledged for longer than {setting}={limit}, so no later record of the \
                     partition can be committed: ack or nack every record"
                );
            }
        }
    }

    pub(crate) fn is_current(&self, partition: &TopicPartition, epoch: AssignmentEpoch) -> bool {
        self.0.lock().buffer.current(partition, epoch).is_some()
    }
}

/// Caps an offset at `limit`. Returns `None`, so that the partition is left out of the commit, if the cap lowers it to
/// 0, or below an offset already submitted for a commit.
fn capped(state: &PartitionState, offset: u64, limit: u64) -> Option<u64> {
    if offset <= limit { Some(offset) } else { (limit >= state.submitted && limit > 0).then_some(limit) }
}

fn check_slices(inner: &Inner, slices: &[Slice]) -> Result<()> {
    let is_current = |slice: &Slice| inner.buffer.get(&slice.partition).is_some_and(|state| state.epoch == slice.epoch);
    if slices.iter().all(is_current) { Ok(()) } else { check_epochs(inner, &Slice::fenced_offsets(slices)) }
}

fn check_epochs(inner: &Inner, offsets: &FencedOffsets) -> Result<()> {
    let is_current = |name: &TopicPartition| inner.buffer.get(name).is_some_and(|state| state.epoch == offsets[name].0);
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
