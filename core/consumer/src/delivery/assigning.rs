//! What the engine does: assignments come and go, and with them everything that was under their fences.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use cursus_wire::{GroupMetadata, Topic};
use tokio::time::Instant;

use super::acks::Acks;
use super::{Delivery, Inner, Kept, Owned, Start};
use crate::batch::Fence;
use crate::error::Error;
use crate::types::{Rebalance, State, TopicPartition, listed};

impl Delivery {
    /// Moves to a state, along the lifecycle only: closing and closed are never left for another.
    pub(crate) fn enter(&self, state: State) {
        let mut inner = self.lock();
        let allowed = match (inner.state, state) {
            (State::Closed, _) => false,
            (State::Closing, next) => next == State::Closed,
            _ => true,
        };
        if allowed && inner.state != state {
            tracing::debug!(target: "cursus_consumer::group", from = %inner.state, to = %state, "state");
            inner.state = state;
        }
        drop(inner);
        self.announce();
    }

    /// Remembers the error that closes the consumer. The first one counts.
    pub(crate) fn fail(&self, error: Error) {
        self.lock().fatal.get_or_insert(error);
        self.announce();
    }

    /// Ends the fences of a topic, or of all: nothing read under them is delivered or committed any more. Returns what was proven
    /// processed beyond what is committed, for the engine to commit under the next generation where the partition is still ours.
    pub(crate) fn end_fences(&self, topic: Option<&Topic>) -> BTreeMap<TopicPartition, u64> {
        self.end_fences_telling(topic, Inner::tell_ended)
    }

    /// The same where the application itself has asked for another assignment: there is nothing to tell.
    pub(crate) fn end_fences_quietly(&self, topic: &Topic) {
        self.end_fences_telling(Some(topic), |_, _| ());
    }

    /// The same where the member leaves because nobody polled. The next poll raises this instead of a rebalance.
    pub(crate) fn expel(
        &self,
        topic: Option<&Topic>,
        error: impl FnOnce(Vec<TopicPartition>) -> Error,
    ) -> BTreeMap<TopicPartition, u64> {
        self.end_fences_telling(topic, |inner, ended| {
            // What was taken before, and nobody was told of, is told with it.
            let mut stale = inner.untold.take_revoked();
            stale.extend(inner.untold.raised.take().iter().flat_map(Error::stale).cloned());
            stale.extend(ended.keys().cloned());
            inner.untold.raised = Some(error(stale.into_iter().collect()));
        })
    }

    fn end_fences_telling(
        &self,
        topic: Option<&Topic>,
        tell: impl FnOnce(&mut Inner, &BTreeMap<TopicPartition, Kept>),
    ) -> BTreeMap<TopicPartition, u64> {
        let mut inner = self.lock();
        let is_meant = |other: &Topic| topic.is_none_or(|topic| topic == other);
        let ended = inner.end(|partition| is_meant(&partition.topic));
        for (_, share) in inner.topics.iter_mut().filter(|(topic, _)| is_meant(topic)) {
            (share.is_installed, share.member) = (false, None);
        }
        tell(&mut inner, &ended);
        inner.note_revoked(&ended);
        // Under the same lock: nobody may see a running consumer that owns nothing of what it was running with.
        inner.settle();
        inner.grant_room(self.max_buffered);
        drop(inner);
        if !ended.is_empty() {
            tracing::info!(target: "cursus_consumer::group", "no longer reads {}", listed(ended.keys()));
        }
        self.announce();
        self.resumed.notify_waiters();
        ended.into_iter().filter_map(|(partition, owned)| Some((partition, owned.uncommitted()?))).collect()
    }

    /// Installs an assignment, or what has come to one: each partition with where to read on and what is committed. Its fences are
    /// new, nothing of it is paused. To `more` than there was before nobody listens where it is nothing.
    pub(crate) fn install(
        &self,
        topic: &Topic,
        starts: &BTreeMap<TopicPartition, Start>,
        member: Option<GroupMetadata>,
        more: bool,
    ) {
        let mut inner = self.lock();
        if matches!(inner.state, State::Closing | State::Closed) {
            return;
        }
        let Some(share) = inner.topics.get_mut(topic).filter(|share| !share.is_dropped) else { return };
        (share.is_grouped, share.is_missing) = (member.is_some(), false);
        (share.is_installed, share.member) = (true, member.map(Arc::new));
        inner.local_generation += 1;
        if inner.local_generation == 1 || more && inner.partitions.is_empty() {
            // The time in which to poll runs from when there is something to read.
            inner.takers.last = Instant::now();
        }
        for (partition, start) in starts {
            inner.last_fence += 1;
            let owned = Owned {
                fence: Fence(inner.last_fence),
                turn: 0,
                placed: 0,
                position: start.position,
                fetched: start.position,
                committed: start.committed,
                own: start.committed,
                sought: false,
                processed: None,
                returned: None,
                buffered: 0,
                paused: false,
                throttled: false,
                revoking: false,
            };
            let kept = Kept {
                owned,
                queue: VecDeque::new(),
                dropped: false,
                acks: Acks::at(start.position),
                handling: 0,
                nacked: Vec::new(),
                reported_stall: None,
                begun: start.position,
                claimed: start.committed.unwrap_or(0),
                passed: start.committed.unwrap_or(0),
            };
            inner.partitions.insert(partition.clone(), kept);
        }
        if !(more && starts.is_empty()) {
            inner.untold.note(Rebalance::Assigned(starts.keys().cloned().collect()));
        }
        if inner.is_settled() {
            inner.state = State::Running;
        }
        drop(inner);
        if !starts.is_empty() {
            tracing::info!(target: "cursus_consumer::group", "reads {}", listed(starts.keys()));
        }
        self.announce();
    }

    /// Who this is in a topic's group has changed, and nothing else.
    pub(crate) fn rename(&self, topic: &Topic, member: GroupMetadata) {
        if let Some(share) = self.lock().topics.get_mut(topic).filter(|share| share.member.is_some()) {
            share.member = Some(Arc::new(member));
        }
    }

    /// Closes the queue: polls end with "closed", nothing is delivered any more. What was delivered can still be flushed.
    pub(crate) fn seal(&self) {
        let mut inner = self.lock();
        if inner.state != State::Closed {
            inner.state = State::Closing;
        }
        inner.serving.clear();
        for kept in inner.partitions.values_mut() {
            kept.queue.clear();
            kept.buffered = 0;
        }
        inner.budget.empty();
        inner.budget.refuse_all();
        drop(inner);
        self.announce();
        self.resumed.notify_waiters();
    }

    /// Forgets everything that belonged to the assignment, once nothing runs any more.
    pub(crate) fn clear(&self) {
        let mut inner = self.lock();
        let ended = std::mem::take(&mut inner.partitions);
        inner.note_revoked(&ended);
        inner.topics.values_mut().for_each(|share| share.member = None);
        inner.proofs.forget();
        inner.ack_loops = Default::default();
    }

    /// What is proven processed of a topic and not committed yet, as claims for an automatic commit.
    pub(crate) fn uncommitted(&self, topic: &Topic) -> BTreeMap<TopicPartition, (Fence, u64)> {
        let mut inner = self.lock();
        let claim = |(partition, owned): (&TopicPartition, &mut Kept)| {
            let offset = owned.uncommitted()?;
            owned.claimed = owned.claimed.max(offset);
            Some((partition.clone(), (owned.fence, offset)))
        };
        inner.partitions.range_mut(TopicPartition::all_of(topic)).filter_map(claim).collect()
    }

    /// The broker has taken a commit. What is committed never falls.
    pub(crate) fn set_committed(&self, partition: &TopicPartition, fence: Fence, offset: u64) {
        let mut inner = self.lock();
        let Some(owned) = inner.partitions.get_mut(partition).filter(|owned| owned.fence == fence) else { return };
        owned.own = owned.own.max(Some(offset));
        owned.commit(offset);
        if owned.revoking {
            drop(inner);
            self.announce();
        }
    }

    /// The broker has told how far the group is. Others have processed what lies before: unless the application has moved the
    /// partition, it isn't delivered any more. True where reading has to go on from there.
    pub(crate) fn learn_committed(&self, partition: &TopicPartition, fence: Fence, offset: u64) -> bool {
        let mut inner = self.lock();
        let Some(owned) = inner.partitions.get_mut(partition).filter(|owned| owned.fence == fence) else {
            return false;
        };
        if owned.sought && owned.own < Some(offset) {
            // Others have processed that, and not what this one goes through again.
            owned.passed = owned.passed.max(offset);
        }
        owned.commit(offset);
        let again = !owned.sought && inner.skip_to(partition, offset);
        inner.grant_room(self.max_buffered);
        again
    }

    /// The reset policy moves a partition whose position the broker can't serve.
    /// False where something else has moved it meanwhile.
    pub(crate) fn reset_position(&self, partition: &TopicPartition, fence: Fence, turn: u64, offset: u64) -> bool {
        let mut inner = self.lock();
        let owned = inner.partitions.get_mut(partition);
        let Some(owned) = owned.filter(|owned| (owned.fence, owned.turn) == (fence, turn)) else { return false };
        if offset >= owned.fetched {
            // What was fetched before is good, and comes first; so is what was handed out, for commits and for handlers.
            owned.fetched = offset;
            // The same may have been found out twice, and the second answer come when reading is long past it.
            owned.turn += 1;
            if owned.buffered == 0 {
                owned.position = offset;
                owned.acks.skip_to(offset);
            }
        } else {
            // Handlers are given again what they have not finished.
            let open = owned.acks.first_open();
            let offset = if inner.takers.handlers { offset.min(open) } else { offset };
            inner.place(partition, offset);
            // What was read beyond there, and what the group has committed of it, is no measure of what comes now.
            inner.proofs.forget_partition(partition);
            if let Some(owned) = inner.partitions.get_mut(partition) {
                owned.processed = owned.processed.map(|processed| processed.min(offset));
                owned.sought = true;
            }
        }
        inner.grant_room(self.max_buffered);
        true
    }
}

impl Inner {
    /// Takes these partitions out, with all that is there of them.
    pub(super) fn end(&mut self, which: impl Fn(&TopicPartition) -> bool) -> BTreeMap<TopicPartition, Kept> {
        let mut ended: BTreeMap<_, _> = self.partitions.extract_if(.., |partition, _| which(partition)).collect();
        for kept in ended.values_mut() {
            let bytes = kept.buffered;
            self.budget.take(kept, bytes);
        }
        self.serving.retain(|partition| !ended.contains_key(partition));
        self.takers.leaving.retain(|partition| !ended.contains_key(partition));
        self.proofs.forget_partitions(|partition| ended.contains_key(partition));
        ended
    }
}
