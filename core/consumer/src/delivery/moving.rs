//! Seek, pause and resume: what an application does to a partition that it owns. A rebalance forgets all of it.

use super::acks::Acks;
use super::queue::share;
use super::{Delivery, Inner, Owned};
use crate::batch::Fence;
use crate::error::{Error, ErrorKind, Result};
use crate::types::{TopicPartition, listed};

impl Delivery {
    /// Moves a partition to an offset. What was fetched of it is void, and so is what was proven processed beyond there.
    pub(crate) fn seek(&self, partition: &TopicPartition, offset: u64) -> Result<Fence> {
        let mut inner = self.lock();
        inner.owned_or_refuse([partition], "moved")?;
        let fence = inner.partitions[partition].fence;
        inner.place(partition, offset);
        inner.proofs.forget_partition(partition);
        if let Some(owned) = inner.partitions.get_mut(partition) {
            owned.processed = owned.processed.map(|processed| processed.min(offset));
            owned.sought = true;
        }
        inner.grant_room(self.max_buffered);
        drop(inner);
        self.resumed.notify_waiters();
        Ok(fence)
    }

    /// Fails as [`seek`](Self::seek) would for any of these partitions.
    pub(crate) fn check_seekable(&self, partitions: &[TopicPartition]) -> Result<()> {
        self.lock().owned_or_refuse(partitions, "moved")
    }

    /// From now on nothing of these partitions is delivered, and nothing new is asked for. All of them or none.
    pub(crate) fn pause(&self, partitions: &[TopicPartition]) -> Result<()> {
        let mut inner = self.lock();
        inner.owned_or_refuse(partitions, "paused")?;
        for partition in partitions {
            inner.hold(partition, |owned| owned.paused = true);
        }
        // Others may be waiting for the room that these take.
        inner.grant_room(self.max_buffered);
        Ok(())
    }

    /// The same for a handler that has enough, whatever the application says. Where its fence has ended it needs nothing.
    pub(crate) fn throttle(&self, partition: &TopicPartition, fence: Fence) {
        let mut inner = self.lock();
        if inner.partitions.get(partition).is_some_and(|owned| owned.fence == fence) {
            inner.hold(partition, |owned| owned.throttled = true);
            inner.grant_room(self.max_buffered);
        }
    }

    /// The opposite. True where what was kept back has to be fetched again.
    pub(crate) fn unthrottle(&self, partition: &TopicPartition, fence: Fence) -> bool {
        let mut inner = self.lock();
        if inner.partitions.get(partition).is_none_or(|owned| owned.fence != fence) {
            return false;
        }
        let again = inner.release(partition, |owned| owned.throttled = false).is_some();
        drop(inner);
        self.announce();
        self.resumed.notify_waiters();
        again
    }

    /// The opposite. All of them or none.
    ///
    /// Returns those of which has to be fetched again what was kept back.
    pub(crate) fn resume(&self, partitions: &[TopicPartition]) -> Result<Vec<(TopicPartition, Fence)>> {
        let mut inner = self.lock();
        inner.owned_or_refuse(partitions, "resumed")?;
        let again = partitions.iter().filter_map(|partition| {
            let fence = inner.release(partition, |owned| owned.paused = false)?;
            Some((partition.clone(), fence))
        });
        let again = again.collect();
        drop(inner);
        self.announce();
        self.resumed.notify_waiters();
        Ok(again)
    }

    /// Goes back to the first record of each partition that handlers were given and have not handled, with nothing held
    /// back on their account. Returns the partitions that have to be fetched from elsewhere.
    pub(crate) fn rewind(&self) -> Vec<(TopicPartition, Fence)> {
        let mut inner = self.lock();
        let all: Vec<_> = inner.partitions.keys().cloned().collect();
        let mut moved = Vec::new();
        for partition in all {
            let again = inner.release(&partition, |owned| owned.throttled = false);
            let Some(kept) = inner.partitions.get(&partition) else { continue };
            let (fence, open) = (kept.fence, kept.acks.first_open());
            let back = open < kept.position;
            if back {
                inner.place(&partition, open);
            }
            if back || again.is_some() {
                moved.push((partition, fence));
            }
        }
        inner.grant_room(self.max_buffered);
        drop(inner);
        self.announce();
        self.resumed.notify_waiters();
        moved
    }

    pub(crate) fn paused(&self) -> Vec<TopicPartition> {
        let inner = self.lock();
        inner
            .partitions
            .iter()
            .filter(|(_, owned)| owned.paused && !owned.revoking)
            .map(|(partition, _)| partition.clone())
            .collect()
    }
}

impl Inner {
    /// An error where one of the partitions isn't this consumer's now.
    fn owned_or_refuse<'a>(
        &mut self,
        partitions: impl IntoIterator<Item = &'a TopicPartition>,
        what: &str,
    ) -> Result<()> {
        self.usable()?;
        let (owned, missing): (Vec<_>, Vec<_>) = partitions
            .into_iter()
            .cloned()
            .partition(|name| self.partitions.get(name).is_some_and(|kept| !kept.revoking));
        if missing.is_empty() {
            return Ok(());
        }
        // Who asks in the moment of a rebalance has done nothing wrong: its next poll tells what happened.
        let is_away = |topic| self.topics.get(topic).is_some_and(|share| share.is_grouped && !share.is_installed);
        let under_way = missing.iter().any(|partition| is_away(&partition.topic));
        if under_way || missing.iter().any(|partition| self.untold.revoked.contains(partition)) {
            self.untold.asked = !self.untold.revoked.is_empty();
            let message =
                format!("{} can't be {what}: a rebalance ended their assignment. Poll to go on", listed(&missing));
            return Err(Error::rebalancing(message, missing, owned));
        }
        let message = format!(
            "{} can't be {what}: not assigned to this consumer now. It owns {}; start() waits for what is on its way",
            listed(&missing),
            listed(self.partitions.keys())
        );
        Err(Error::new(ErrorKind::InvalidState, message))
    }

    /// Keeps back what is fetched of a partition.
    fn hold(&mut self, partition: &TopicPartition, mark: impl FnOnce(&mut Owned)) {
        let Some(kept) = self.partitions.get_mut(partition) else { return };
        let held = kept.is_held();
        self.budget.mark(kept, mark);
        if !held {
            self.serving.remove(partition);
        }
    }

    /// Delivers it again, unless there is another reason to keep it back. Returns its fence where something has to be fetched
    /// again: a reader that waits at the broker doesn't notice by itself.
    fn release(&mut self, partition: &TopicPartition, mark: impl FnOnce(&mut Owned)) -> Option<Fence> {
        let kept = self.partitions.get_mut(partition)?;
        let held = kept.is_held();
        self.budget.mark(kept, mark);
        if !held || kept.is_held() {
            return None;
        }
        if !kept.queue.is_empty() {
            self.serving.add(partition);
        }
        std::mem::take(&mut kept.dropped).then_some(kept.fence)
    }

    /// Puts a partition to an offset, with nothing buffered, under a new turn.
    pub(super) fn place(&mut self, partition: &TopicPartition, offset: u64) {
        let Some(owned) = self.partitions.get_mut(partition) else { return };
        owned.turn += 1;
        owned.placed += 1;
        owned.passed = owned.claimed;
        owned.position = offset;
        owned.fetched = offset;
        owned.returned = None;
        owned.begun = offset;
        if self.takers.handlers {
            // What its handler was given is left behind, and owed by nobody: also what it is at, should it fail.
            owned.acks = Acks::at(offset);
        } else {
            owned.acks.go_to(offset);
        }
        owned.queue.clear();
        owned.dropped = false;
        let bytes = owned.buffered;
        self.budget.take(owned, bytes);
        self.serving.remove(partition);
    }

    /// Leaves out what was fetched of a partition before an offset. True where that is beyond all of it.
    pub(super) fn skip_to(&mut self, partition: &TopicPartition, offset: u64) -> bool {
        let Some(owned) = self.partitions.get_mut(partition).filter(|owned| owned.position < offset) else {
            return false;
        };
        owned.position = offset;
        owned.acks.skip_to(offset);
        while let Some(front) = owned.queue.front_mut() {
            let bytes = share(front);
            front.records.start = front.frame.batch.position_of(offset).clamp(front.records.start, front.records.end);
            let left = if front.records.is_empty() { 0 } else { share(front) };
            self.budget.take(&mut owned.owned, bytes - left);
            if left > 0 {
                break;
            }
            owned.queue.pop_front();
        }
        if owned.buffered == 0 {
            self.budget.starve(partition);
        }
        let (empty, beyond) = (owned.queue.is_empty(), owned.fetched < offset);
        if beyond {
            owned.fetched = offset;
            owned.turn += 1;
        }
        if empty {
            self.serving.remove(partition);
        }
        beyond
    }

    /// Lets go of what is kept back of paused partitions. It is fetched again once they are resumed. False where there is nothing.
    pub(super) fn drop_parked(&mut self) -> bool {
        if self.budget.parked == 0 {
            return false;
        }
        let before = self.budget.buffered;
        for owned in self.partitions.values_mut().filter(|owned| owned.is_held() && !owned.queue.is_empty()) {
            owned.queue.clear();
            owned.dropped = true;
            owned.fetched = owned.position;
            owned.turn += 1;
            let bytes = owned.buffered;
            self.budget.take(owned, bytes);
        }
        self.budget.buffered < before
    }
}
