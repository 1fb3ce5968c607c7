//! The positions of a run with checkpoints, as its fetchers see them. `handler/scheduler/checkpoints.rs` has the overview.

use std::sync::Arc;

use super::flow::Refetch;
use super::state::{CheckpointStage, CheckpointState, Inner, Monitor};
use crate::batch::AssignmentEpoch;
use crate::checkpoint::Checkpoint;
use crate::log_identity::LogIdentity;
use crate::types::TopicPartition;

pub(crate) struct Checkpoints(pub(super) Arc<Monitor>);

impl Checkpoints {
    /// Whether a run with checkpoints consumes the records.
    pub(crate) fn are_used(&self) -> bool {
        self.0.lock_keeping_leases().has_checkpoints()
    }

    /// Returns `None` unless the partition belongs to a run with checkpoints.
    pub(crate) fn stage(&self, partition: &TopicPartition) -> Option<CheckpointStage> {
        let inner = self.0.lock_keeping_leases();
        let state = inner.buffer.get(partition).filter(|_| inner.has_checkpoints())?;
        Some(state.checkpoint.stage)
    }

    /// The checkpoint that the fetcher of these epochs must compare with the log, if there is one.
    pub(crate) fn unverified(
        &self,
        partition: &TopicPartition,
        epoch: AssignmentEpoch,
        fetch_epoch: u64,
    ) -> Option<Checkpoint> {
        let mut inner = self.0.lock_keeping_leases();
        let state = inner.buffer.current(partition, epoch).filter(|state| state.fetch_epoch == fetch_epoch)?;
        state.checkpoint.stored.filter(|_| state.checkpoint.stage == CheckpointStage::Unverified)
    }

    /// Whether the stored checkpoint was made in another log than `current`. A plain offset and one of version 1 do not
    /// say that, but the run may have verified them before.
    pub(crate) fn is_from_other_log(&self, partition: &TopicPartition, current: LogIdentity) -> bool {
        let inner = self.0.lock_keeping_leases();
        let Some(state) = inner.buffer.get(partition) else { return false };
        let CheckpointState { stored, log, .. } = &state.checkpoint;
        stored.is_some_and(|stored| stored.names_other_log(current))
            || log.is_some_and(|log| log.is_replaced_by(current))
    }

    /// Records which log the fetcher of these epochs reads, for the checkpoints of its records.
    pub(crate) fn set_log(
        &self,
        partition: &TopicPartition,
        epoch: AssignmentEpoch,
        fetch_epoch: u64,
        log: Option<LogIdentity>,
    ) {
        if let Some(state) = self.0.lock_keeping_leases().buffer.current(partition, epoch)
            && state.fetch_epoch == fetch_epoch
        {
            state.checkpoint.log = log;
        }
    }

    /// Records that the log matches the checkpoint, which the next automatic commit then covers.
    pub(crate) fn on_verified(&self, partition: &TopicPartition, epoch: AssignmentEpoch, fetch_epoch: u64) {
        let mut inner = self.0.lock_keeping_leases();
        if let Some(state) = inner.buffer.current(partition, epoch)
            && state.fetch_epoch == fetch_epoch
        {
            state.checkpoint.stage = CheckpointStage::Verified;
            state.progress.finish_before_start();
        }
    }

    /// Records that the log contradicts the checkpoint. The close then neither commits the partition, nor warns that its
    /// next owner may skip records, because that owner compares the checkpoint too.
    pub(crate) fn on_contradicted(&self, partition: &TopicPartition, epoch: AssignmentEpoch) {
        if let Some(state) = self.0.lock_keeping_leases().buffer.current(partition, epoch) {
            state.progress.forget_processed();
            state.commits.forget_limit();
            state.gap = 0..0;
        }
    }

    /// Moves a partition that has no checkpoint, and has not had a record yet, forward to the log's first `offset`. Returns
    /// false for any other.
    pub(crate) fn skip_to_oldest(&self, partition: &TopicPartition, offset: u64) -> bool {
        self.0.update(|inner| {
            let Some(state) = inner.buffer.get(partition) else { return false };
            let has_started = state.checkpoint.stored.is_some_and(|stored| stored.offset() > 0);
            let is_at_start = !has_started && state.sought == Some(state.fetched) && state.fetched < offset;
            if is_at_start {
                reposition(inner, partition, offset);
            }
            is_at_start
        })
    }

    /// Discards a partition's unfinished records because its log has changed. The run loads the checkpoint again, and the
    /// comparison with the log then decides whether it continues.
    pub(crate) fn reload(&self, partition: &TopicPartition) {
        self.0.update(|inner| unload(inner, partition));
    }
}

/// Makes every partition wait for its checkpoint. Returns those whose fetchers must stop.
pub(super) fn attach(inner: &mut Inner) -> Refetch {
    let partitions = all_partitions(inner);
    for (partition, _) in &partitions {
        unload(inner, partition);
    }
    partitions
}

/// Forgets the checkpoints at the end of a run. Returns the partitions whose fetchers may have to start.
pub(super) fn detach(inner: &mut Inner) -> Refetch {
    if !inner.has_checkpoints() {
        return Refetch::new();
    }
    for (_, state) in inner.buffer.iter_mut(None) {
        state.checkpoint = CheckpointState::default();
    }
    all_partitions(inner)
}

fn all_partitions(inner: &Inner) -> Refetch {
    inner.buffer.iter().map(|(name, state)| (name.clone(), state.epoch)).collect()
}

fn unload(inner: &mut Inner, partition: &TopicPartition) {
    let Some(state) = inner.buffer.get_mut(partition) else { return };
    state.checkpoint.stage = CheckpointStage::Unloaded;
    state.gap = 0..0;
    let offset = state.progress.first_unfinished();
    reposition(inner, partition, offset);
}

/// Continues at exactly `offset`, and voids all records that were fetched so far. Unlike after the application's seek, a
/// rebalance interrupts no replay, because the next owner continues at the checkpoint too.
pub(super) fn reposition(inner: &mut Inner, partition: &TopicPartition, offset: u64) {
    let Some(state) = inner.buffer.get_mut(partition) else { return };
    state.progress.forget_from(0);
    let Some(state) = inner.buffer.seek(partition, offset) else { return };
    state.progress.write_off(offset);
    state.progress.void(0);
    state.sought = Some(offset);
    state.replay_end = None;
    // Fetches start small after a seek, because another may follow. That is rare here.
    state.skip_slow_start();
    inner.request_wake_up();
}

/// Asks the run to load the checkpoints once more, now that a job has finished its records. Returns true once it has, and
/// no partition has moved since.
pub(super) fn confirm_at_end(inner: &mut Inner) -> bool {
    let version = Some(inner.buffer.version());
    let mut requested = Vec::new();
    let mut are_confirmed = true;
    for (_, state) in inner.buffer.iter_mut(None) {
        if state.checkpoint.end_version != version {
            state.checkpoint.end_version = version;
            state.checkpoint.is_in_doubt = true;
            requested.push(state.epoch);
        }
        are_confirmed &= !state.checkpoint.is_due();
    }

    if !requested.is_empty() {
        inner.buffer.adjusted.extend(requested);
        inner.request_wake_up();
    }
    are_confirmed
}
