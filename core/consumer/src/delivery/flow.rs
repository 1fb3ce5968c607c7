//! Seek, pause, resume, suspension and offset reset. Their effects end with the partition's assignment.

use std::sync::Arc;

use cursus_wire::Topic;

use super::state::{Inner, Monitor};
use crate::batch::AssignmentEpoch;
use crate::error::{Error, ErrorKind, Result};
use crate::logging;
use crate::types::{TopicPartition, listed};

/// The partitions whose fetchers must restart at a new position.
pub(crate) type Refetch = Vec<(TopicPartition, AssignmentEpoch)>;

pub(crate) struct Flow(pub(super) Arc<Monitor>);

impl Flow {
    /// Sets a partition's position. Returns the partition if its fetcher must restart.
    pub(crate) fn seek(&self, partition: &TopicPartition, offset: u64) -> Result<Refetch> {
        self.0.update(|inner| {
            if inner.has_checkpoints() {
                let message = format!(
                    "cannot seek in {partition}, because a run with checkpoints continues where its destination says: \
                     store offset {offset} as the checkpoint instead"
                );
                return Err(Error::new(ErrorKind::InvalidState, message));
            }
            if inner.destinations.iter().any(|destination| destination.is_deduplicated) {
                let option = self.0.config.spelling.spell("exactly_once");
                let message = format!(
                    "cannot seek in {partition}, because a run with {option} writes each input's outputs only once: \
                     to write them again, start a new group at offset {offset}"
                );
                return Err(Error::new(ErrorKind::InvalidState, message));
            }
            let owned = assigned(inner, std::slice::from_ref(partition), "seek")?;
            if owned.is_empty() {
                return Ok(Refetch::new());
            }
            if let Some(requests) = inner.pending_assignment.partitions.get_mut(partition) {
                requests.seek = Some(offset);
                return Ok(Refetch::new());
            }
            seek(inner, partition, offset);
            Ok(vec![(partition.clone(), inner.buffer[partition].epoch)])
        })
    }

    /// Fails as [`seek`](Self::seek) would for any of these partitions.
    pub(crate) fn check_seekable(&self, partitions: &[TopicPartition]) -> Result<()> {
        assigned(&mut self.0.lock_settling_leases(), partitions, "seek").map(drop)
    }

    /// Stops delivering and fetching these partitions. Pauses none of them if any is not assigned.
    pub(crate) fn pause(&self, partitions: &[TopicPartition]) -> Result<()> {
        let mut inner = self.0.lock_settling_leases();
        for partition in assigned(&mut inner, partitions, "pause")? {
            set_paused(&mut inner, &partition, true);
        }
        Ok(())
    }

    /// Resumes these partitions, or none of them if any is not assigned. Returns those whose evicted records must be
    /// fetched again.
    pub(crate) fn resume(&self, partitions: &[TopicPartition]) -> Result<Refetch> {
        self.0.update(|inner| {
            let mut evicted = Refetch::new();
            for partition in assigned(inner, partitions, "resume")? {
                if let Some(epoch) = set_paused(inner, &partition, false) {
                    evicted.push((partition, epoch));
                }
            }
            Ok(evicted)
        })
    }

    pub(crate) fn paused(&self) -> Vec<TopicPartition> {
        let inner = self.0.lock_settling_leases();
        let installed = inner.buffer.iter().filter(|(_, state)| state.paused && !state.revoking);
        let pending = inner.pending_assignment.partitions.iter().filter(|(_, requests)| requests.is_paused);
        installed.map(|(name, _)| name).chain(pending.map(|(name, _)| name)).cloned().collect()
    }

    /// Stops or resumes a topic's partitions because of the member's session, independently of `pause`. Returns those
    /// whose evicted records must be fetched again.
    pub(crate) fn set_suspended(&self, topic: &Topic, suspended: bool) -> Refetch {
        let mut partitions = Vec::new();
        let mut evicted = Refetch::new();
        self.0.update(|Inner { buffer, .. }| {
            partitions.extend(buffer.range(TopicPartition::all_of(topic)).map(|(name, _)| name.clone()));
            for partition in &partitions {
                if let Some(epoch) = buffer.set_flag(partition, |state| state.suspended = suspended) {
                    evicted.push((partition.clone(), epoch));
                }
            }
        });

        if !partitions.is_empty() {
            if suspended {
                logging::warn!(target: "cursus_consumer::group", "{}", self.describe_suspension(topic));
            } else {
                logging::info!(target: "cursus_consumer::group", "delivery of topic {topic} has resumed");
            }
        }
        evicted
    }

    /// Says why delivery is suspended, if it is for any topic.
    pub(crate) fn suspension(&self) -> Option<String> {
        let inner = self.0.lock_keeping_leases();
        let (partition, _) = inner.buffer.iter().find(|(_, state)| state.suspended)?;
        Some(self.describe_suspension(&partition.topic))
    }

    fn describe_suspension(&self, topic: &Topic) -> String {
        let setting = self.0.config.spelling.spell("expected_session_timeout_ms");
        format!(
            "the session may have expired, because the coordinator has confirmed no heartbeat within {setting}: \
             delivery of topic {topic} is suspended until it does"
        )
    }

    /// Invalidates the records from `offset` on, which the log has lost, and goes back there if the position has passed it.
    /// Returns false if the partition has been moved or reassigned since `fetch_epoch`.
    pub(crate) fn truncate(
        &self,
        partition: &TopicPartition,
        epoch: AssignmentEpoch,
        fetch_epoch: u64,
        offset: u64,
    ) -> bool {
        let mut inner = self.0.lock_settling_leases();
        let is_current = inner.buffer.current(partition, epoch).is_some_and(|state| state.fetch_epoch == fetch_epoch);
        if is_current {
            inner.reset_back(partition, offset);
        }
        is_current
    }

    /// Invalidates all records and goes back to offset 0, wherever the application has moved the partition meanwhile.
    pub(crate) fn restart_at_zero(&self, partition: &TopicPartition, epoch: AssignmentEpoch) {
        let mut inner = self.0.lock_settling_leases();
        if inner.buffer.current(partition, epoch).is_some() {
            inner.reset_back(partition, 0);
        }
    }

    /// Applies an offset reset. Returns false if the partition has been moved or reassigned since the reset was requested.
    pub(crate) fn reset(
        &self,
        partition: &TopicPartition,
        epoch: AssignmentEpoch,
        fetch_epoch: u64,
        offset: u64,
    ) -> bool {
        let inner = &mut *self.0.lock_settling_leases();
        let Some(state) = inner.buffer.current(partition, epoch) else { return false };
        if state.fetch_epoch != fetch_epoch {
            return false;
        }

        if offset >= state.fetched {
            // This advances the fetch epoch, so that the check above rejects a late duplicate of this reset.
            inner.buffer.skip_deleted(partition, offset);
        } else {
            inner.reset_back(partition, offset);
        }
        true
    }
}

/// Applies the seeks and pauses that followed `assign`, once its partitions are installed.
pub(super) fn apply_early_requests(inner: &mut Inner) {
    for (partition, requests) in std::mem::take(&mut inner.pending_assignment.partitions) {
        if let Some(offset) = requests.seek {
            seek(inner, &partition, offset);
        }
        set_paused(inner, &partition, requests.is_paused);
    }
}

fn seek(inner: &mut Inner, partition: &TopicPartition, offset: u64) {
    inner.seek(partition, offset);
    inner.interrupted_replays.remove(partition);
    if let Some(state) = inner.buffer.get_mut(partition) {
        state.sought = Some(state.fetched);
        state.replay_end = state.commits.committed().filter(|committed| offset < *committed);
        // A job must not end before the fetcher has looked whether the log reaches the position.
        if let Some(end) = &mut state.end
            && inner.ends.offsets.get(partition).is_some_and(|end| offset > *end)
        {
            end.is_verified = false;
        }
    }
}

/// Returns the partition's assignment epoch if evicted records must now be fetched again.
fn set_paused(inner: &mut Inner, partition: &TopicPartition, is_paused: bool) -> Option<AssignmentEpoch> {
    if let Some(requests) = inner.pending_assignment.partitions.get_mut(partition) {
        requests.is_paused = is_paused;
    }
    inner.buffer.set_flag(partition, |state| state.paused = is_paused)
}

/// Returns the partitions that an `action` applies to, or fails if one is not assigned. An assignment callback may name
/// its own partitions even if a rebalance has taken them away meanwhile, which it cannot know. They are left out: no
/// record of theirs is delivered before another callback for them.
fn assigned(inner: &mut Inner, partitions: &[TopicPartition], action: &str) -> Result<Vec<TopicPartition>> {
    inner.check_open()?;
    let pending = &inner.pending_assignment.partitions;
    let is_assigned = |name: &TopicPartition| {
        pending.contains_key(name) || inner.buffer.get(name).is_some_and(|state| !state.revoking)
    };
    let is_current = |name: &&TopicPartition| pending.contains_key(name) || !inner.events.is_callback_outdated(name);
    let (owned, missing): (Vec<_>, Vec<_>) = partitions.iter().filter(is_current).cloned().partition(is_assigned);
    if missing.is_empty() {
        return Ok(owned);
    }

    let problem = format!("cannot {action} {}", listed(&missing));
    // If a rebalance has just removed a partition, the caller is not at fault: return the rebalancing error instead of
    // `InvalidState`.
    let is_rebalanced = |name: &TopicPartition| {
        let is_being_revoked = inner.buffer.contains_key(name) && inner.topics.is_active(&name.topic);
        inner.topics.awaits_reassignment(&name.topic) || inner.events.stale().contains(name) || is_being_revoked
    };
    if missing.iter().any(is_rebalanced) {
        inner.events.mark_urgent();
        let message = format!("{problem}: a rebalance ended the assignment. Poll to continue");
        return Err(Error::rebalancing(message, missing, owned));
    }

    let owned = listed(inner.buffer.keys().chain(pending.keys()).filter(|name| is_assigned(name)));
    let message = format!(
        "{problem}: not assigned to this consumer now, which owns {owned}. Use an assigned partition; to wait for the first assignment, call start()"
    );
    Err(Error::new(ErrorKind::InvalidState, message))
}
