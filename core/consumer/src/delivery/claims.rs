//! What may be committed: offsets with the fence that they were read under.

use std::collections::BTreeMap;

use cursus_wire::Topic;
use tokio::time::Duration;

use super::{Delivery, Inner, Kept, Proof};
use crate::batch::{Fence, FramePart, Record, Slice};
use crate::error::{Error, ErrorKind, Result};
use crate::settings::CommitMode;
use crate::types::{State, TopicPartition, listed};

type Claims = BTreeMap<TopicPartition, (Fence, u64)>;

impl Delivery {
    /// Checks that everything in `claims` may still be committed: that its fences are the current ones.
    pub(crate) fn check_claims(&self, claims: &Claims) -> Result<()> {
        let mut inner = self.lock();
        inner.check_claims(claims)?;
        for (partition, (_, offset)) in claims {
            if let Some(owned) = inner.partitions.get_mut(partition) {
                owned.claimed = owned.claimed.max(*offset);
            }
        }
        Ok(())
    }

    /// Bare offsets as claims under the current fences.
    pub(crate) fn claim_offsets(&self, offsets: &BTreeMap<TopicPartition, u64>) -> Result<Claims> {
        let inner = self.lock();
        inner.usable()?;
        let mut claims = BTreeMap::new();
        if let Some(other) = offsets.keys().find(|partition| !inner.knows(&partition.topic)) {
            let topics: Vec<_> = inner.topics.keys().map(Topic::as_str).collect();
            let message = format!("{other} can't be committed: this consumer reads topic {}", topics.join(", "));
            return Err(Error::new(ErrorKind::InvalidArgument, message));
        }
        for (partition, offset) in offsets {
            let Some(owned) = inner.partitions.get(partition) else {
                let stale = offsets.keys().filter(|p| !inner.partitions.contains_key(*p)).cloned().collect::<Vec<_>>();
                let message = format!(
                    "{} can't be committed: not assigned to this consumer now. It owns {}",
                    listed(&stale),
                    listed(inner.partitions.keys())
                );
                let owned = offsets.keys().filter(|p| inner.partitions.contains_key(*p)).cloned().collect();
                return Err(Error::rebalancing(message, stale, owned));
            };
            if *offset > owned.position {
                let message =
                    format!("{partition} can't be committed at {offset}: it was read only up to {}", owned.position);
                return Err(Error::new(ErrorKind::InvalidArgument, message));
            }
            // If nothing is unacknowledged, the offset may also cover records that a seek has skipped.
            let limit = owned.acks.oldest().map_or(u64::MAX, |_| self.commit_limit(owned));
            if let Some(offset) = capped(owned, *offset, limit) {
                claims.insert(partition.clone(), (owned.fence, offset));
            }
        }
        Ok(claims)
    }

    /// The offsets that a commit of these records stores. Fails if any of them is from an earlier assignment.
    pub(crate) fn claim_records(&self, slices: &[Slice]) -> Result<Claims> {
        let inner = self.lock();
        inner.check_slices(slices)?;
        let mut claims = Claims::new();
        for slice in slices {
            let owned = &inner.partitions[&slice.partition];
            if let Some(offset) =
                capped(owned, slice.next_offset(), self.commit_limit(owned).min(owned.void_from(slice)))
            {
                let (_, highest) = claims.entry(slice.partition.clone()).or_insert((slice.fence, offset));
                *highest = offset.max(*highest);
            }
        }
        Ok(claims)
    }

    /// In `ack` mode, no commit passes the first unacknowledged record.
    fn commit_limit(&self, owned: &Kept) -> u64 {
        if self.commit_mode == CommitMode::Ack { owned.acks.first_open() } else { u64::MAX }
    }

    /// All that poll has returned, or where records are acknowledged or handled, all that is without a gap, as claims. An error
    /// where some of it was revoked and no poll has told yet. Left out is what is `in_hand` and hasn't reached the application, and
    /// what an iteration that was left had not finished.
    pub(crate) fn claim_all(&self, in_hand: &[FramePart]) -> Result<Claims> {
        let mut inner = self.lock();
        inner.usable()?;
        // Before the first assignment there is nothing that could have ended.
        let rebalancing =
            inner.state == State::Rebalancing && inner.local_generation > 0 && inner.partitions.is_empty();
        if !inner.untold.revoked.is_empty() || rebalancing {
            let stale: Vec<_> = inner.untold.revoked.iter().cloned().collect();
            let what = if stale.is_empty() {
                "a rebalance is under way, and nothing is assigned now".to_owned()
            } else {
                format!("a rebalance ended the assignment of {}", listed(&stale))
            };
            let message = format!("nothing was committed: {what}. Poll to go on");
            inner.untold.asked = !stale.is_empty();
            drop(inner);
            self.announce();
            return Err(Error::rebalancing(message, stale, Vec::new()));
        }
        let claim = |(partition, owned): (&TopicPartition, &Kept)| {
            // What was handed to handlers is not theirs who commit, but what handlers have finished is.
            let returned = owned.returned.filter(|_| !inner.proofs.acking && !inner.takers.handlers);
            let held = in_hand.iter().filter_map(|part| part.first_under(partition, owned.fence, owned.placed)).min();
            let open = held.into_iter().chain(inner.left_at(partition, owned)).min();
            let done = returned.max(owned.processed)?.min(open.unwrap_or(u64::MAX));
            (owned.committed.unwrap_or(0) < done).then(|| (partition.clone(), (owned.fence, done)))
        };
        Ok(inner.partitions.iter().filter_map(claim).collect())
    }

    /// Marks records as processed: all of them or none. Each partition can be committed up to its first unacknowledged record.
    pub(crate) fn acknowledge(&self, slices: &[Slice]) -> Result<()> {
        let mut inner = self.lock();
        inner.usable()?;
        if inner.proofs.by == Proof::Polls || self.commit_mode == CommitMode::Manual {
            let [mode, auto] = ["commit_mode", "enable_auto_commit"].map(|name| self.spelling.spell(name));
            let current = if self.commit_mode == CommitMode::Manual {
                format!("{mode}=manual")
            } else {
                format!("auto-commit ({auto})")
            };
            let message = format!("records can't be acknowledged with {current}: set {mode} to ack");
            return Err(Error::new(ErrorKind::InvalidState, message));
        }
        inner.check_slices(slices)?;
        inner.proofs.acking |= !slices.is_empty();
        if let Some(Slice { partition, .. }) =
            slices.iter().find(|slice| inner.partitions[&slice.partition].acks.is_overgrown())
        {
            let offset = inner.partitions[partition].acks.first_open();
            let message = format!(
                "the records of {partition} can't be acknowledged one by one any more: too many since offset {offset} are unacknowledged. \
                 Seek back to that offset, and acknowledge each record"
            );
            return Err(Error::new(ErrorKind::InvalidState, message));
        }
        for slice in slices {
            let Some(owned) = inner.partitions.get_mut(&slice.partition) else { continue };
            let void_from = owned.void_from(slice);
            for offset in
                slice.records.clone().map(|i| slice.frame.batch.offset(i)).filter(|offset| *offset < void_from)
            {
                let prefix = owned.acks.acknowledge(offset);
                owned.processed = owned.processed.max(prefix);
            }
        }
        Ok(())
    }

    /// Per partition, the offset and age of the oldest unacknowledged record. Empty unless the application uses `ack`.
    pub(crate) fn unacknowledged(&self) -> BTreeMap<TopicPartition, (u64, Duration)> {
        let inner = self.lock();
        if !inner.proofs.acking || inner.takers.handlers {
            return BTreeMap::new();
        }
        let oldest = inner.partitions.iter().filter_map(|(partition, owned)| Some((partition, owned.acks.oldest()?)));
        oldest.map(|(partition, (offset, delivered))| (partition.clone(), (offset, delivered.elapsed()))).collect()
    }

    /// Logs one warning for each record that has blocked its partition's commits for longer than `limit`.
    pub(crate) fn warn_of_stalled_commits(&self, limit: Duration) {
        for (partition, (offset, _)) in self.unacknowledged().into_iter().filter(|(_, (_, age))| *age > limit) {
            let reported =
                self.lock().partitions.get_mut(&partition).and_then(|owned| owned.reported_stall.replace(offset));
            if reported != Some(offset) {
                let (setting, limit) = (self.spelling.spell("max_poll_interval_ms"), limit.as_millis());
                tracing::warn!(
                    target: "cursus_consumer::stalled",
                    "offset {offset} of {partition} has been unacknowledged for longer than {setting}={limit}, so no later record of the \
                     partition can be committed: ack or nack every record"
                );
            }
        }
    }

    /// A handler has finished a record, and before it all that it was given. What a seek has left behind proves nothing: what
    /// lies there now is handled by itself. False where there is nothing more to handle.
    pub(crate) fn finish(&self, record: &Record) -> bool {
        let mut inner = self.lock();
        if !inner.takers.handlers || inner.usable().is_err() {
            return false;
        }
        let (fence, placed) = (record.slice.fence, record.slice.placed);
        let owned = inner.partitions.get_mut(record.partition());
        let Some(owned) = owned.filter(|owned| owned.fence == fence) else { return false };
        if owned.placed == placed {
            owned.acks.advance(record.offset() + 1);
            owned.processed = owned.processed.max(Some(owned.acks.first_open()));
        }
        true
    }

    /// Whether a fence is still the partition's current one.
    pub(crate) fn is_current(&self, partition: &TopicPartition, fence: Fence) -> bool {
        self.lock().partitions.get(partition).is_some_and(|owned| owned.fence == fence)
    }
}

/// Lowers an offset to `limit`. Returns `None` if that leaves nothing to commit.
fn capped(owned: &Kept, offset: u64, limit: u64) -> Option<u64> {
    if offset <= limit { Some(offset) } else { (limit >= owned.claimed && limit > 0).then_some(limit) }
}

impl Inner {
    fn check_slices(&self, slices: &[Slice]) -> Result<()> {
        let is_current =
            |slice: &Slice| self.partitions.get(&slice.partition).is_some_and(|owned| owned.fence == slice.fence);
        if slices.iter().all(is_current) { Ok(()) } else { self.check_claims(&Slice::claims(slices)) }
    }

    fn check_claims(&self, claims: &Claims) -> Result<()> {
        let current = |partition: &TopicPartition, fence| {
            self.partitions.get(partition).is_some_and(|owned| owned.fence == fence)
        };
        let (mut stale, mut owned) = (Vec::new(), Vec::new());
        for (partition, (fence, _)) in claims {
            if current(partition, *fence) { owned.push(partition.clone()) } else { stale.push(partition.clone()) }
        }
        if stale.is_empty() {
            return Ok(());
        }
        let message = format!(
            "nothing was committed: a rebalance ended the assignment of {} since these records were read. Still owned of them: {}",
            listed(&stale),
            listed(&owned)
        );
        Err(Error::rebalancing(message, stale, owned))
    }
}
