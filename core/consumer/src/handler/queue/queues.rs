//! The queues of all partitions that a run holds, and what they share: the slots, the windows' memory and a timer.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cursus_wire::Topic;
use tokio::time::{Duration, Instant};

use super::awaited::{HeldCalls, Ticket};
use super::call_log::CallLog;
use super::history::{FailureHistory, RETENTION};
use super::partition::{Admitted, PartitionQueue};
use super::window::WindowLimit;
use super::window_pool::WindowPool;
use crate::batch::{AssignmentEpoch, SizeLimit};
use crate::delivery::{HandlerView, HeldPartition, LostCall};
use crate::handler::Ordering;
use crate::handler::call::{Item, Policy, Wait, WaitReason};
use crate::handler::dispatch::{Admission, Burst, FairShare, QueueTimers, Slot, Slots, Workers, earlier};
use crate::handler::retry::{ExtraCalls, Pacer, PartitionHealth, RetryController, TopicWaits, WaitCount};
use crate::settings::Settings;
use crate::types::TopicPartition;
use crate::writer::Producer;

struct LostHistory {
    lost_at: Instant,
    history: FailureHistory,
}

/// The queue whose call comes next, and whether that call may start.
pub(crate) struct NextCall {
    pub(crate) epoch: AssignmentEpoch,
    pub(crate) health: PartitionHealth,
    pub(crate) admission: Admission,
}

/// The result of [`Queues::release_next_waiting`].
pub(crate) enum Release {
    /// This queue has released an item for its retry.
    Released(AssignmentEpoch),
    NotBefore(Instant),
    NothingWaits,
}

/// The timer and the log message that a queue needs from the scheduler after [`Queues::advance`].
#[derive(Default)]
pub(crate) struct Advanced {
    /// When the queue must be advanced again.
    pub(crate) deadline: Option<Instant>,
    pub(crate) has_cut_batch: bool,
    /// The queue no longer waits for its outputs, so they must be dropped.
    pub(crate) has_abandoned_outputs: bool,
}

/// A partition whose window was too small for a batch.
pub(crate) struct BatchCut {
    pub(crate) partition: TopicPartition,
    pub(crate) limit: WindowLimit,
}

/// The result of [`Queues::take`].
pub(crate) struct Taken {
    /// `None` if no item could start after all.
    pub(crate) admitted: Option<Admitted>,
    /// When the queue must be advanced again.
    pub(crate) deadline: Option<Instant>,
}

pub(crate) struct Queues {
    by_epoch: BTreeMap<AssignmentEpoch, PartitionQueue>,
    /// Knows which of the queues have a record or batch ready to start.
    shares: FairShare,
    window_pool: WindowPool,
    timers: QueueTimers,
    /// The histories of the partitions that the run has lost.
    lost_histories: BTreeMap<TopicPartition, LostHistory>,
    pub(crate) size_limit: SizeLimit,
}

impl Queues {
    pub(crate) fn new(policy: &Policy) -> Self {
        let has_rate_limit = policy.options.max_calls_per_second.is_some();
        Self {
            by_epoch: BTreeMap::new(),
            shares: FairShare::new(policy.options.concurrency, has_rate_limit),
            window_pool: WindowPool::default(),
            timers: QueueTimers::default(),
            lost_histories: BTreeMap::new(),
            size_limit: SizeLimit::new(policy.poll_interval),
        }
    }

    #[inline]
    pub(crate) fn get(&self, epoch: AssignmentEpoch) -> Option<&PartitionQueue> {
        self.by_epoch.get(&epoch)
    }

    #[inline]
    pub(crate) fn get_mut(&mut self, epoch: AssignmentEpoch) -> Option<&mut PartitionQueue> {
        self.by_epoch.get_mut(&epoch)
    }

    #[inline]
    pub(crate) fn ready_partitions(&self) -> usize {
        self.shares.ready_partitions()
    }

    /// A partition that the run has lost counts as troubled.
    pub(crate) fn health(&self, epoch: AssignmentEpoch, pacer: &Pacer) -> PartitionHealth {
        self.get(epoch).map_or(PartitionHealth::Troubled, |queue| queue.health(pacer))
    }

    /// Whether the item was fetched under its partition's current assignment, and since the last seek.
    #[inline]
    pub(crate) fn is_current(&self, item: &Item) -> bool {
        self.get(item.epoch()).is_some_and(|queue| queue.is_source_of(item))
    }

    /// Removes and returns the calls that have ended, by topic.
    pub(crate) fn take_call_logs(&mut self) -> BTreeMap<Topic, CallLog> {
        let mut logs = BTreeMap::<Topic, CallLog>::new();
        for queue in self.by_epoch.values_mut().filter(|queue| !queue.call_log.is_empty()) {
            let log = std::mem::take(&mut queue.call_log);
            logs.entry(queue.name.topic.clone()).or_default().add(&log);
        }
        logs
    }

    pub(crate) fn are_writing(&self) -> bool {
        self.by_epoch.values().any(PartitionQueue::is_writing)
    }

    /// Whether a record still waits for the output with this ticket.
    pub(crate) fn awaits(&self, ticket: Ticket) -> bool {
        self.get(ticket.epoch).is_some_and(|queue| !queue.awaited.is_abandoned())
    }

    pub(crate) fn len(&self) -> usize {
        self.by_epoch.len()
    }

    /// The memory of the outputs that wait for earlier records.
    pub(crate) fn held_bytes(&self) -> usize {
        self.by_epoch.values().filter_map(|queue| queue.held.as_ref()).map(|held| held.bytes()).sum()
    }

    pub(crate) fn abandon_outputs(&mut self) {
        for queue in self.by_epoch.values_mut() {
            queue.awaited.abandon();
        }
    }

    /// Removes the queues of the partitions that are no longer `held`, and keeps their histories for a while.
    pub(crate) fn remove_lost(&mut self, held: &BTreeMap<AssignmentEpoch, HeldPartition>, now: Instant) {
        self.lost_histories.retain(|_, lost| now < lost.lost_at + RETENTION && !lost.history.is_empty());
        for (_, queue) in self.by_epoch.extract_if(.., |epoch, _| !held.contains_key(epoch)) {
            self.shares.remove(&queue.name.topic, queue.share);
            self.lost_histories.insert(queue.name, LostHistory { lost_at: now, history: queue.history });
        }
    }

    /// The history of a partition that the run has lost, and may hold again.
    pub(crate) fn history_of(&mut self, partition: &TopicPartition, now: Instant) -> &mut FailureHistory {
        if let Some(queue) = self.by_epoch.values_mut().find(|queue| queue.name == *partition) {
            return &mut queue.history;
        }
        let empty = LostHistory { lost_at: now, history: FailureHistory::default() };
        let lost = self.lost_histories.entry(partition.clone()).or_insert(empty);
        lost.lost_at = now;
        &mut lost.history
    }

    /// Whether a held partition has an unfinished record whose call has outlasted the poll interval.
    pub(crate) fn has_overruns(&self) -> bool {
        self.by_epoch.values().any(|queue| queue.history.has_overruns())
    }

    /// Divides `window_bytes` among this many partitions, all of which must then be passed to [`add_held`](Self::add_held).
    pub(crate) fn divide_memory(&mut self, window_bytes: usize, partitions: usize, view: &mut HandlerView<'_>) {
        self.window_pool = WindowPool::new(window_bytes, partitions);
        view.prefer_frames_of(self.window_pool.frame_bytes());
        for queue in self.by_epoch.values_mut() {
            queue.window.leave_pool();
        }
    }

    /// Whether the memory must be divided again for this many partitions. Doing that for each of thousands of topics would
    /// take quadratic time, so a few new windows may exceed the total by their reserves.
    pub(crate) fn has_outgrown_memory(&self, partitions: usize) -> bool {
        let divided_among = self.window_pool.partitions();
        partitions > divided_among + divided_among / 16
    }

    /// Gives each `held` partition a queue, and applies its seeks.
    pub(crate) fn add_held(
        &mut self,
        held: &BTreeMap<AssignmentEpoch, HeldPartition>,
        policy: &Policy,
        settings: &Settings,
        view: &mut HandlerView<'_>,
        now: Instant,
    ) {
        for (epoch, partition) in held {
            let queue = self.by_epoch.entry(*epoch).or_insert_with(|| {
                let lost = self.lost_histories.remove(&partition.name);
                let history = lost.map(|lost| lost.history).unwrap_or_default();
                let share = self.shares.add(&partition.name.topic, *epoch);
                let mut queue = PartitionQueue::new(partition, policy, history, view.progress(&partition.name), share);
                if policy.options.exactly_once {
                    let group = settings.group_of(&partition.name.topic).ok().flatten();
                    let producer = Producer::new(group.expect("the topic has a group"), partition.name.clone());
                    queue.held = Some(Box::new(HeldCalls::new(producer)));
                }
                queue
            });
            queue.follow_seek(*epoch, partition.seek_epoch, view, now);
            queue.window.join(&mut self.window_pool);
        }
    }

    pub(crate) fn clear(&mut self) {
        for queue in std::mem::take(&mut self.by_epoch).into_values() {
            self.shares.remove(&queue.name.topic, queue.share);
        }
    }

    /// Keeps each queue from starting a key, or without ordering a record, whose call from an earlier assignment is still
    /// running.
    pub(crate) fn hold_lost_keys(
        &mut self,
        held: &BTreeMap<AssignmentEpoch, HeldPartition>,
        slots: &Slots,
        policy: &Policy,
        now: Instant,
    ) {
        if policy.options.ordering == Ordering::Partition {
            return;
        }
        let lost: Vec<_> =
            slots.iter().map(|slot| &slot.item).filter(|item| self.get(item.epoch()).is_none()).collect();
        for epoch in held.keys() {
            let Some(queue) = self.by_epoch.get_mut(epoch) else { continue };
            let own = lost.iter().filter(|item| *item.partition() == queue.name);
            if policy.options.ordering == Ordering::Key {
                queue.lanes.set_lost(own.map(|item| item.lane).collect(), now);
            } else {
                queue.lanes.set_lost_offsets(own.map(|item| item.offsets()).collect());
            }
        }
    }

    /// The cancelled call that has held its key, partition or records longest since its partition was assigned again.
    pub(crate) fn oldest_holding_call(
        &self,
        slots: &mut Slots,
        policy: &Policy,
        view: &mut HandlerView<'_>,
        now: Instant,
    ) -> Option<LostCall> {
        let is_holding = |item: &Item| {
            let has_returned =
                self.get(item.epoch()).is_none() && self.by_epoch.values().any(|queue| queue.name == *item.partition());
            if !has_returned {
                return false;
            }
            // Without ordering, nothing waits if another member has finished the call's records meanwhile.
            let first_unfinished = view.progress(item.partition()).first_unfinished();
            policy.options.ordering != Ordering::None || first_unfinished < item.offsets().end
        };
        slots.oldest_holding_call(is_holding, now)
    }

    /// The partitions that must wait for a call from before their last seek or, with partition ordering, their
    /// assignment.
    pub(crate) fn blocked(&self, slots: &Slots, policy: &Policy) -> BTreeSet<TopicPartition> {
        let blocks = |item: &Item| match self.get(item.epoch()) {
            Some(queue) => !queue.is_source_of(item),
            None => policy.options.ordering == Ordering::Partition,
        };
        let outdated = slots.iter().filter(|slot| blocks(&slot.item));
        outdated.map(|slot| slot.item.partition().clone()).collect()
    }

    /// Refills a queue from the buffer, and offers its next call for a slot. If a revocation or stop has nothing left to
    /// wait for in the queue, removes it and releases the partition instead.
    #[inline]
    pub(crate) fn advance(
        &mut self,
        epoch: AssignmentEpoch,
        retries: &mut RetryController,
        slots: &Slots,
        view: &mut HandlerView<'_>,
        now: Instant,
    ) -> Advanced {
        let Some(queue) = self.by_epoch.get_mut(&epoch) else { return Advanced::default() };
        let first_unfinished = view.progress(&queue.name).first_unfinished();
        if retries.has_failure_ratio() {
            let handled = queue.window.pass(first_unfinished);
            retries.refill_budget(&queue.name.topic, handled);
        }

        let has_abandoned_outputs = queue.is_draining() && queue.abandon_late_outputs(view.progress(&queue.name), now);
        let deadline = queue.advance(first_unfinished, &mut self.window_pool, view, now);
        self.timers.set(epoch, &mut queue.due, deadline);

        if queue.is_draining() {
            view.progress(&queue.name).set_running(slots.running_records(epoch) + queue.awaited.records());
        }
        if queue.is_drained(view) {
            self.release_partition(epoch, view, now);
            return Advanced { has_abandoned_outputs: true, ..Advanced::default() };
        }

        let next_call = offer(queue, epoch, &mut self.shares, &mut self.timers, retries.pacer());
        Advanced {
            deadline: earlier(deadline, next_call),
            has_cut_batch: queue.cut_by.is_some(),
            has_abandoned_outputs,
        }
    }

    /// Returns why a queue has delivered an incomplete batch before its time, if it has since the last call.
    #[cold]
    pub(crate) fn take_batch_cut(&mut self, epoch: AssignmentEpoch) -> Option<BatchCut> {
        let queue = self.by_epoch.get_mut(&epoch)?;
        Some(BatchCut { limit: queue.cut_by.take()?, partition: queue.name.clone() })
    }

    #[cold]
    fn release_partition(&mut self, epoch: AssignmentEpoch, view: &mut HandlerView<'_>, now: Instant) {
        let Some(queue) = self.by_epoch.remove(&epoch) else { return };
        view.release(&queue.name);
        self.shares.remove(&queue.name.topic, queue.share);
        self.lost_histories.insert(queue.name, LostHistory { lost_at: now, history: queue.history });
    }

    /// Takes a queue's next item, and offers the following one for a slot. Returns `None` if there is no such queue.
    #[inline]
    pub(crate) fn take(
        &mut self,
        epoch: AssignmentEpoch,
        max_lease: usize,
        pacer: &Pacer,
        view: &mut HandlerView<'_>,
        now: Instant,
    ) -> Option<Taken> {
        let queue = self.by_epoch.get_mut(&epoch)?;
        let admitted = queue.take(max_lease, &self.size_limit, view, now);
        let deadline = offer(queue, epoch, &mut self.shares, &mut self.timers, pacer);
        Some(Taken { admitted, deadline })
    }

    /// Returns `None` if no queue is ready. If `only` is given, no other queue is considered.
    #[inline]
    pub(crate) fn next_call(
        &self,
        only: Option<AssignmentEpoch>,
        last_burst: Option<Burst>,
        workers: &Workers,
        pacer: &Pacer,
        now: Instant,
    ) -> Option<NextCall> {
        let paced_until = |health| pacer.next_call(health, || self.calls_that_may_fail(health, &workers.slots, pacer));
        let (epoch, health) = match only {
            Some(epoch) => {
                let claim = self.get(epoch)?.claim(pacer);
                claim.is_ready.then_some((epoch, claim.health))?
            }
            None => {
                let is_delayed = |health| paced_until(health).is_some_and(|time| now < time);
                self.shares.next(workers.running(), is_delayed)?
            }
        };
        let admission = workers.admit(paced_until(health), last_burst, now);
        Some(NextCall { epoch, health, admission })
    }

    /// The running calls for which a backoff leaves room before it admits a partition of this health.
    fn calls_that_may_fail(&self, health: PartitionHealth, slots: &Slots, pacer: &Pacer) -> usize {
        if health == PartitionHealth::Untried {
            // The slow calls of partitions that are down would otherwise stop a healthy one until they have failed.
            let queues = slots.iter().filter_map(|slot| self.get(slot.item.epoch()));
            return queues.filter(|queue| queue.is_on_trial(pacer)).count();
        }
        slots.len().saturating_sub(self.shares.running(PartitionHealth::Healthy))
    }

    /// Ends a worker's lease, and replaces its item with the last record that the worker took from it. Returns how many it
    /// took, which is also the number of calls that have returned meanwhile.
    #[inline]
    pub(crate) fn end_lease(&mut self, slot: &mut Slot, view: &mut HandlerView<'_>, now: Instant) -> usize {
        let Some(lease) = slot.lease.take() else { return 0 };
        let item = &mut slot.item;
        view.revoke_leases(Some(item.epoch()));

        let claimed = lease.claimed();
        if let Some(last) = claimed.checked_sub(1) {
            item.slices = Arc::new([lease.record(last).to_slice()]);
        }
        // A seek has already discarded the queued copies.
        if let Some(queue) = self.get_mut(item.epoch()).filter(|queue| queue.is_source_of(item)) {
            queue.lanes.end_lease(item, claimed, now);
        }
        claimed
    }

    /// Updates every queue's claim to a slot, after the start or end of a backoff or a hold.
    pub(crate) fn update_claims(&mut self, retries: &RetryController) {
        for queue in self.by_epoch.values_mut() {
            queue.is_topic_on_hold = retries.holds().contains(&queue.name.topic);
            self.shares.update(queue.share, queue.claim(retries.pacer()));
        }
    }

    /// Adds the queues whose timers have expired to `expired`. Returns the time of the next timer.
    pub(crate) fn take_expired(&mut self, now: Instant, expired: &mut BTreeSet<AssignmentEpoch>) -> Option<Instant> {
        while let Some(epoch) = self.timers.pop_expired(now) {
            if let Some(queue) = self.by_epoch.get_mut(&epoch) {
                queue.due = None;
                expired.insert(epoch);
            }
        }
        self.timers.next()
    }

    pub(crate) fn with_incomplete_batch(&self) -> impl Iterator<Item = AssignmentEpoch> {
        let incomplete = self.by_epoch.iter().filter(|(_, queue)| queue.lanes.has_incomplete_batch());
        incomplete.map(|(epoch, _)| *epoch)
    }

    /// Removes the records that a seek has discarded from an unfinished item, and returns the queue to put the rest back
    /// into. Returns `None` if nothing is left, or if a rebalance or close has removed the queue.
    pub(crate) fn for_rest_of(
        &mut self,
        item: &mut Item,
        view: &HandlerView<'_>,
        now: Instant,
    ) -> Option<&mut PartitionQueue> {
        let queue = self.get_mut(item.epoch())?;
        if !item.retain_valid(view) {
            queue.forget(item, now);
            return None;
        }
        Some(queue)
    }

    /// Requeues an unfinished record or batch, for a retry after `delay` if that is given.
    pub(crate) fn put_back(
        &mut self,
        mut item: Item,
        delay: Option<Duration>,
        view: &mut HandlerView<'_>,
        now: Instant,
    ) {
        let retry_at = delay.map(|delay| now + delay);
        if let Some(queue) = self.for_rest_of(&mut item, view, now) {
            queue.put_back(item, retry_at, view.progress(&queue.name));
        }
    }

    pub(crate) fn add_exhausted(&mut self, item: Item) {
        if let Some(queue) = self.get_mut(item.epoch()) {
            queue.add_exhausted(item);
        }
    }

    pub(crate) fn count_waiting(&self) -> WaitCount {
        let mut count = WaitCount::default();
        for queue in self.by_epoch.values() {
            if queue.is_paused {
                count.paused += queue.history.waits.len();
            } else {
                count.unpaused += queue.count_waiting();
            }
        }
        count
    }

    /// The first wait of each partition that is not paused.
    pub(crate) fn first_waits(&self) -> impl Iterator<Item = &Wait> {
        self.by_epoch.values().filter_map(PartitionQueue::first_wait)
    }

    /// Ends the holds that have passed, and those of topics that have no waiting item left.
    pub(crate) fn end_holds(&mut self, retries: &mut RetryController, view: &HandlerView<'_>, now: Instant) {
        let waiting = self.by_epoch.values().filter(|queue| queue.first_wait().is_some());
        let topics: BTreeSet<_> = waiting.map(|queue| &queue.name.topic).collect();
        // During a rebalance, the partitions may return with their waiting items.
        let has_released = retries.release_holds(now, |topic| topics.contains(topic) || !view.is_settled());
        if has_released {
            self.update_claims(retries);
        }
    }

    /// Whether at least two items wait because they have reported an outage. Those of paused partitions count only if the
    /// queue of `epoch` is paused too.
    pub(crate) fn are_several_unavailable(&self, epoch: AssignmentEpoch) -> bool {
        let counts_paused = self.is_paused(epoch);
        let queues = self.by_epoch.values().filter(|queue| counts_paused || !queue.is_paused);
        let waits = queues.flat_map(|queue| queue.history.waits.values());
        waits.filter(|wait| wait.reason == WaitReason::Unavailable).nth(1).is_some()
    }

    pub(crate) fn topic_waits(&self, item: &Item, now: Instant) -> TopicWaits {
        let own_waits = self.get(item.epoch()).map(|queue| &queue.history.waits);
        let queues = self.by_epoch.values().filter(|queue| queue.name.topic == item.partition().topic);
        let waits = queues.flat_map(|queue| queue.history.waits.values());
        TopicWaits {
            has_earlier: own_waits.is_some_and(|waits| waits.range(..item.offset()).next().is_some()),
            newest_lasting: waits.filter(|wait| wait.is_lasting(now)).map(|wait| wait.first_failure).max(),
        }
    }

    pub(crate) fn is_paused(&self, epoch: AssignmentEpoch) -> bool {
        self.get(epoch).is_some_and(|queue| queue.is_paused)
    }

    /// Lets the waiting item start whose turn comes first, if it is due and the pace of retries allows it.
    pub(crate) fn release_next_waiting(&mut self, retries: &mut RetryController, now: Instant) -> Release {
        let pacer = retries.pacer();
        let candidates = self.by_epoch.iter_mut().filter_map(|(epoch, queue)| {
            let priority = queue.next_retry(pacer)?;
            Some((priority, *epoch, queue))
        });
        let Some((priority, epoch, queue)) = candidates.min_by_key(|(priority, _, _)| *priority) else {
            return Release::NothingWaits;
        };
        if now < priority.start {
            return Release::NotBefore(priority.start);
        }

        let call_time = queue.lanes.release_waiting().unwrap_or_default();
        queue.recent_calls.on_retry(now);
        let health = queue.health(pacer);
        retries.on_retry(health, priority.start, call_time);
        Release::Released(epoch)
    }

    /// Gives exhausted items another call, because the success of `recovered` has shown that a dependency works again.
    pub(crate) fn retry_exhausted(&mut self, recovered: &Item, scope: ExtraCalls, retries: &RetryController) {
        let gets_call = |item: &Item| retries.gets_extra_call(item, scope);
        match scope {
            ExtraCalls::AllBudgeted => {
                for queue in self.by_epoch.values_mut() {
                    queue.retry_exhausted(0, gets_call);
                }
            }
            ExtraCalls::InTopic => {
                let topic = &recovered.partition().topic;
                for queue in self.by_epoch.values_mut().filter(|queue| queue.name.topic == *topic) {
                    queue.retry_exhausted(0, gets_call);
                }
            }
            ExtraCalls::InPartition => {
                if let Some(queue) = self.get_mut(recovered.epoch()) {
                    queue.retry_exhausted(recovered.offset(), gets_call);
                }
            }
        }
    }
}

/// Updates a queue's claim to a slot. If its next call is not ready, returns the time of that call.
#[inline]
fn offer(
    queue: &mut PartitionQueue,
    epoch: AssignmentEpoch,
    shares: &mut FairShare,
    timers: &mut QueueTimers,
    pacer: &Pacer,
) -> Option<Instant> {
    let claim = queue.claim(pacer);
    shares.update(queue.share, claim);
    if claim.is_ready {
        return None;
    }
    let due = queue.lanes.next_deadline();
    timers.set(epoch, &mut queue.due, due);
    due
}
