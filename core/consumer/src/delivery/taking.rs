//! Polls and iterators: taking what is ready, and what that proves of what was taken before.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, MutexGuard};

use tokio::time::{Duration, Instant};

use super::acks::Acks;
use super::{Delivery, Inner, Kept};
use crate::batch::{Batch, Fence, Record, Slice};
use crate::error::{Error, ErrorKind, Result};
use crate::settings::CommitMode;
use crate::types::{Iteration, State, TopicPartition};

/// What proves that a record is processed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Proof {
    /// The next poll, or asking an iterator for the next record: auto-commit.
    Polls,
    /// Only what the application says: its commits and acknowledgements.
    Words,
}

pub(super) struct Proofs {
    pub(super) by: Proof,
    /// Whether records are acknowledged one by one: then only that says what is processed.
    pub(super) acking: bool,
    /// What the last poll returned; the next one proves it processed.
    outstanding: BTreeMap<TopicPartition, (Fence, u64)>,
    /// What an iteration gave last. Its own next step proves it; whoever else takes something gets it again.
    handed: Vec<Slice>,
    /// The iteration that takes records now; 0 where polls do, and where it was left with what it gave last.
    iterating: u64,
    /// How many iterations have begun.
    iterations: u64,
}

/// An iteration, from its first step on. Only its own next step says that what it gave last is processed: one that was left, by an
/// error or otherwise, may have been left for a reason.
#[derive(Debug, Default)]
pub struct Iterating(AtomicU64);

impl Iterating {
    pub(super) fn id(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

impl Proofs {
    pub(super) fn new(mode: CommitMode) -> Self {
        let by = if mode == CommitMode::Auto { Proof::Polls } else { Proof::Words };
        Self {
            by,
            acking: mode == CommitMode::Ack,
            outstanding: BTreeMap::new(),
            handed: Vec::new(),
            iterating: 0,
            iterations: 0,
        }
    }

    /// What was given out proves nothing any more.
    pub(super) fn forget(&mut self) {
        self.outstanding.clear();
        self.handed.clear();
    }

    /// Gives an iterator its id. Returns false if it already has one.
    pub(super) fn register(&mut self, iterator: &Iterating) -> bool {
        let is_new = iterator.id() == 0;
        if is_new {
            self.iterations += 1;
            iterator.0.store(self.iterations, Ordering::Relaxed);
        }
        is_new
    }

    /// Limits the records that the next poll or step marks as processed to those before `offset`.
    pub(super) fn truncate(&mut self, partition: &TopicPartition, offset: u64, placed: u64) {
        if let Some((_, next)) = self.outstanding.get_mut(partition) {
            *next = offset.min(*next);
        }
        for slice in self.handed.iter_mut().filter(|slice| slice.partition == *partition) {
            slice.records.end = slice.records.end.min(slice.frame.batch.position_of(offset));
            slice.placed = placed;
        }
        self.handed.retain(|slice| !slice.records.is_empty());
    }

    /// What was given out of one partition proves nothing any more.
    pub(super) fn forget_partition(&mut self, partition: &TopicPartition) {
        self.forget_partitions(|other| other == partition);
    }

    /// The same of several.
    pub(super) fn forget_partitions(&mut self, which: impl Fn(&TopicPartition) -> bool) {
        self.outstanding.retain(|partition, _| !which(partition));
        self.handed.retain(|slice| !which(&slice.partition));
    }
}

/// Who takes records, and when the application gave its last sign of life, for `max_poll_interval_ms`.
pub(super) struct Takers {
    /// A poll is open that no other may overlap.
    polling: bool,
    /// Handlers run, and nobody else takes records.
    pub(super) handlers: bool,
    /// Polls, iterators and armed wake-ups that wait for records now. While there is one, the interval doesn't run.
    pub(super) waiting: u32,
    /// Whoever came last for records has got none yet.
    pub(super) idle: bool,
    /// Handlers that work now. Theirs is the interval then, whatever polls for them.
    handling: u32,
    /// Partitions that are being given up, of which somebody who polls has taken what may not be processed yet. Who polls again is
    /// done with that.
    pub(super) leaving: BTreeSet<TopicPartition>,
    pub(super) last: Instant,
}

impl Takers {
    pub(super) fn new() -> Self {
        Self {
            polling: false,
            handlers: false,
            waiting: 0,
            idle: false,
            handling: 0,
            leaving: BTreeSet::new(),
            last: Instant::now(),
        }
    }

    /// Somebody comes for records. Whether that was awaited.
    fn come_back(&mut self) -> bool {
        self.idle = true;
        !std::mem::take(&mut self.leaving).is_empty()
    }

    /// Somebody who waited for records no longer does.
    pub(super) fn leave(&mut self) {
        self.waiting -= 1;
        if self.handling == 0 {
            self.last = Instant::now();
        }
    }
}

impl Delivery {
    /// A poll begins: what the one before returned is now processed.
    pub(crate) fn begin_poll(self: &Arc<Self>) -> Result<Polling> {
        let mut inner = self.lock();
        inner.usable()?;
        if inner.takers.handlers {
            return Err(handled_by_handlers());
        }
        let exclusive = inner.proofs.by == Proof::Polls;
        if exclusive {
            if inner.takers.polling {
                return Err(self.overlapping());
            }
            inner.takers.polling = true;
        }
        inner.take_back_unfinished();
        let outstanding = std::mem::take(&mut inner.proofs.outstanding);
        inner.prove(outstanding);
        inner.takers.waiting += 1;
        self.come_back(inner);
        Ok(Polling { delivery: Arc::clone(self), exclusive })
    }

    /// Somebody comes for more, and is done with what was taken before.
    pub(super) fn come_back(&self, mut inner: MutexGuard<'_, Inner>) {
        if inner.takers.come_back() {
            drop(inner);
            self.announce();
        }
    }

    /// Somebody waits for records, and does it by steps: see [`Delivery::silent_for`].
    pub(crate) fn attend(self: &Arc<Self>) -> Polling {
        let mut inner = self.lock();
        inner.takers.waiting += 1;
        self.come_back(inner);
        Polling { delivery: Arc::clone(self), exclusive: false }
    }

    /// A handler begins with a record of these; the time until it returns counts as if between two polls. False where they were
    /// taken away, or left behind by a seek.
    pub(crate) fn handle(&self, slice: &Slice) -> bool {
        let mut inner = self.lock();
        let owned = inner.partitions.get_mut(&slice.partition);
        let Some(owned) = owned.filter(|owned| (owned.fence, owned.placed) == (slice.fence, slice.placed)) else {
            return false;
        };
        if owned.revoking {
            return false;
        }
        owned.handling += 1;
        if inner.takers.handling == 0 {
            inner.takers.last = Instant::now();
        }
        inner.takers.handling += 1;
        true
    }

    /// A handler returned.
    pub(crate) fn handled(&self, partition: &TopicPartition, fence: Fence) {
        let mut inner = self.lock();
        inner.takers.handling -= 1;
        inner.takers.last = Instant::now();
        let Some(owned) = inner.partitions.get_mut(partition).filter(|owned| owned.fence == fence) else { return };
        owned.handling -= 1;
        if owned.revoking {
            drop(inner);
            self.announce();
        }
    }

    /// For how long the application has given no sign of life; nothing while somebody waits for records.
    pub(crate) fn silent_for(&self) -> Option<Duration> {
        let inner = self.lock();
        let activity = &inner.takers;
        let attended = activity.waiting > 0 && activity.handling == 0;
        let reads = inner.usable().is_ok() && inner.topics.values().any(|share| share.is_installed);
        (reads && !attended).then(|| activity.last.elapsed())
    }

    /// From now on handlers take the records, and prove them; nobody else may. Returns what proved them before.
    pub(crate) fn begin_handling(&self) -> Result<Proof> {
        let mut inner = self.lock();
        inner.usable()?;
        if inner.takers.handlers {
            return Err(handled_by_handlers());
        }
        if inner.takers.polling {
            return Err(self.overlapping());
        }
        inner.take_back_unfinished();
        inner.takers.handlers = true;
        for kept in inner.partitions.values_mut() {
            // In `ack` mode the handlers start at the first unacknowledged record, since their commits would cover it.
            let unacknowledged = kept.acks.oldest().filter(|_| self.commit_mode == CommitMode::Ack);
            kept.acks = Acks::at(unacknowledged.map_or(kept.position, |(offset, _)| offset.min(kept.position)));
        }
        // What the last poll returned was not said to be processed.
        inner.proofs.forget();
        Ok(std::mem::replace(&mut inner.proofs.by, Proof::Words))
    }

    pub(crate) fn end_handling(&self, proof: Proof) {
        let mut inner = self.lock();
        inner.takers.handlers = false;
        inner.proofs.by = proof;
        drop(inner);
        self.announce();
    }

    pub(crate) fn is_handling(&self) -> bool {
        self.lock().takers.handlers
    }

    /// Takes what is ready, at most `max` records. Nothing where there is nothing yet.
    pub(crate) fn take(&self, max: usize) -> Result<Option<Batch>> {
        let mut inner = self.lock();
        inner.usable()?;
        if !inner.may_take()? {
            return Ok(None);
        }
        let batch = self.take_batch(&mut inner, max);
        if inner.proofs.by == Proof::Polls
            && let Some(batch) = &batch
        {
            inner.proofs.outstanding = batch.claims();
        }
        Ok(batch)
    }

    fn take_batch(&self, inner: &mut Inner, max: usize) -> Option<Batch> {
        let mut slices = Vec::new();
        let (mut left, mut bytes_left, now) = (max, self.max_poll_bytes, Instant::now());
        while left > 0
            && let Some(fitting) = inner.count_within(bytes_left)
        {
            // The first record is returned whatever its size.
            let Some(slice) = inner.take_slice(left.min(fitting.max(slices.is_empty().into())), now) else { break };
            left -= slice.records.len();
            bytes_left = bytes_left.saturating_sub(slice.frame.batch.encoded_length(slice.records.clone()));
            slices.push(slice);
        }
        if slices.is_empty() {
            return None;
        }
        inner.takers.idle = false;
        inner.grant_room(self.max_buffered);
        inner.batches.record(&slices);
        Some(Batch::new(self.identity, inner.member_of(&slices), slices))
    }

    /// Takes back what a poll took and nobody saw: the next poll returns it again. What isn't ours any more is dropped.
    pub(crate) fn give_back(&self, batch: &Batch) {
        if batch.consumer != self.identity {
            return;
        }
        let mut inner = self.lock();
        for (partition, claim) in batch.claims() {
            if inner.proofs.outstanding.get(&partition) == Some(&claim) {
                inner.proofs.outstanding.remove(&partition);
            }
        }
        inner.proofs.handed.retain(|handed| !batch.slices().iter().any(|slice| slice.is_same(handed)));
        for slice in batch.slices().iter().rev() {
            inner.put_slice(slice);
        }
        drop(inner);
        self.announce();
    }

    /// The next batch for an iteration over batches: a rebalance is a boundary, not an error.
    pub(crate) fn next_batch(&self, iteration: &Iterating, max: usize) -> Result<Iteration<Batch>> {
        self.step(iteration, |inner| {
            let batch = self.take_batch(inner, max)?;
            self.note_step(inner, iteration, batch.slices());
            Some(batch)
        })
    }

    /// The next record for an iteration over records. What comes behind it stays in the queue: the position is never beyond
    /// what was given out.
    pub(crate) fn next_record(&self, iteration: &Iterating) -> Result<Iteration<Record>> {
        self.step(iteration, |inner| {
            let slice = inner.take_slice(1, inner.takers.last)?;
            inner.takers.idle = false;
            self.note_step(inner, iteration, std::slice::from_ref(&slice));
            inner.grant_room(self.max_buffered);
            Some(Record::first_of(self.identity, slice))
        })
    }

    /// Remembers the last item of an iterator, in case the application leaves the loop before it has processed the item.
    fn note_step(&self, inner: &mut Inner, iteration: &Iterating, slices: &[Slice]) {
        match self.commit_mode {
            CommitMode::Auto => inner.proofs.handed.extend_from_slice(slices),
            CommitMode::Ack => inner.ack_loops.delivered(iteration.id(), slices),
            CommitMode::Manual | CommitMode::Mixed => {}
        }
    }

    /// An iteration is left. What it had not finished is what comes next, also for those who ask where reading stands, or commit all.
    pub(crate) fn leave(&self, iteration: &Iterating) {
        let mut inner = self.lock();
        if inner.proofs.iterating == iteration.id() {
            inner.proofs.iterating = 0;
        }
        if inner.end_ack_loop(iteration.id()) {
            drop(inner);
            self.announce();
        }
    }

    /// An iteration asks for more, which says that what it gave last is processed, and takes nothing yet.
    pub(crate) fn go_on(&self, iteration: &Iterating) {
        let mut inner = self.lock();
        let may_step = inner.usable().is_ok() && !inner.takers.handlers && !inner.takers.polling;
        if may_step && inner.proofs.by == Proof::Polls {
            // Where another one has taken over, the next step says so.
            inner.go_on_with(iteration);
        }
    }

    fn step<T>(&self, iteration: &Iterating, take: impl FnOnce(&mut Inner) -> Option<T>) -> Result<Iteration<T>> {
        let mut inner = self.lock();
        let has_boundary = !inner.untold.revoked.is_empty();
        match self.begin_step(&mut inner, iteration) {
            Ok(may_take) => {
                // Behind a boundary there may be something to tell.
                let was_awaited = inner.takers.come_back() || has_boundary;
                let taken = if may_take { take(&mut inner) } else { None };
                drop(inner);
                if was_awaited {
                    self.announce();
                }
                Ok(taken.map_or(Iteration::Wait, Iteration::Item))
            }
            Err(error) => {
                drop(inner);
                self.step_end(error)
            }
        }
    }

    /// A step of an iteration begins. False where something has to be told before anything is taken.
    fn begin_step(&self, inner: &mut Inner, iteration: &Iterating) -> Result<bool> {
        inner.usable()?;
        if inner.takers.handlers {
            return Err(handled_by_handlers());
        }
        if inner.takers.polling {
            return Err(self.overlapping());
        }
        if inner.proofs.by == Proof::Polls && !inner.go_on_with(iteration) {
            return Err(self.overtaken());
        }
        inner.takers.last = Instant::now();
        // A rebalance is a boundary here, and nothing that is raised.
        drop(inner.untold.take_revoked());
        inner.may_take()
    }
}

impl Delivery {
    /// An iteration ends without an error once the consumer is closed, and with it where it failed. While it is being closed there is
    /// still something to wait for: who leaves the program behind the loop would cut the last commits off.
    pub(crate) fn step_end<T>(&self, error: Error) -> Result<Iteration<T>> {
        match (error.kind(), self.state()) {
            (ErrorKind::Closed, State::Closed) => Ok(Iteration::End),
            (ErrorKind::Closed, _) => Ok(Iteration::Wait),
            _ => Err(error),
        }
    }

    fn overlapping(&self) -> Error {
        let setting = self.spelling.spell("enable_auto_commit");
        let message = format!(
            "another poll of this consumer is in progress: with {setting} each poll says that the records before it are \
             processed, so polls can't overlap. Poll from one thread, or set {setting} to false"
        );
        Error::new(ErrorKind::InvalidState, message)
    }

    fn overtaken(&self) -> Error {
        let setting = self.spelling.spell("enable_auto_commit");
        let message = format!(
            "another poll or iteration of this consumer has begun since, and goes on with what this one had not finished: with \
             {setting} only one at a time can take records. Iterate in one thread, or set {setting} to false"
        );
        Error::new(ErrorKind::InvalidState, message)
    }
}

impl Inner {
    /// Whether nothing has to be told first. The error where that is raised.
    fn may_take(&mut self) -> Result<bool> {
        if self.is_telling() {
            return Ok(false);
        }
        if let Some(error) = self.untold.raised.take() {
            return Err(error);
        }
        if self.has_to_raise() {
            return Err(self.tell_revoked());
        }
        Ok(self.untold.rebalances.is_empty())
    }

    /// An iteration asks for more: what it had before is processed. One that begins takes over; false where another one has
    /// taken over from this.
    fn go_on_with(&mut self, iteration: &Iterating) -> bool {
        if self.proofs.register(iteration) {
            self.take_back_unfinished();
            self.proofs.iterating = iteration.id();
        } else if iteration.id() != self.proofs.iterating {
            return false;
        }
        let mut handed = std::mem::take(&mut self.proofs.handed);
        for slice in &handed {
            self.prove_one(&slice.partition, slice.fence, slice.next_offset());
        }
        // Its memory serves the next step.
        handed.clear();
        self.proofs.handed = handed;
        let outstanding = std::mem::take(&mut self.proofs.outstanding);
        self.prove(outstanding);
        true
    }

    /// Somebody else takes records now. What an iteration had not finished comes first, but for what was committed of it.
    fn take_back_unfinished(&mut self) {
        self.proofs.iterating = 0;
        for mut slice in std::mem::take(&mut self.proofs.handed).into_iter().rev() {
            let Some(owned) = self.partitions.get(&slice.partition) else { continue };
            slice.records = owned.unfinished(&slice);
            if !slice.records.is_empty() {
                self.put_slice(&slice);
            }
        }
    }

    /// Where an iteration that was left had come to in a partition; nothing where it had finished all, or goes on.
    pub(super) fn left_at(&self, partition: &TopicPartition, owned: &Kept) -> Option<u64> {
        if self.proofs.iterating != 0 {
            return None;
        }
        let left = self.proofs.handed.iter().filter(|slice| slice.partition == *partition).filter_map(|slice| {
            let records = owned.unfinished(slice);
            (!records.is_empty()).then(|| slice.frame.batch.offset(records.start))
        });
        left.min()
    }

    fn prove(&mut self, claims: impl IntoIterator<Item = (TopicPartition, (Fence, u64))>) {
        for (partition, (fence, next)) in claims {
            self.prove_one(&partition, fence, next);
        }
    }

    fn prove_one(&mut self, partition: &TopicPartition, fence: Fence, next: u64) {
        if let Some(owned) = self.partitions.get_mut(partition).filter(|owned| owned.fence == fence) {
            owned.processed = owned.processed.max(Some(next));
        }
    }
}

pub(super) fn handled_by_handlers() -> Error {
    let message = "handlers take this consumer's records already: they can't be polled or iterated over beside a run, and one \
                   run has to end before another begins";
    Error::new(ErrorKind::InvalidState, message)
}

/// Somebody who waits for records.
pub(crate) struct Polling {
    delivery: Arc<Delivery>,
    /// Nobody else may poll meanwhile.
    exclusive: bool,
}

impl Drop for Polling {
    fn drop(&mut self) {
        let mut inner = self.delivery.lock();
        if self.exclusive {
            inner.takers.polling = false;
        }
        inner.takers.leave();
    }
}
