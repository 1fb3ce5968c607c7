//! The interface through which the handler scheduler takes records from the buffer. Polls fail while handlers are
//! attached.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cursus_wire::{GroupMetadata, Topic};
use tokio::time::Instant;

use super::checkpoints;
use super::flow::Refetch;
use super::state::{
    ActiveLease, Activity, Calls, CheckpointStage, CheckpointState, Config, FinishRule, Holder, Inner, Lease, Monitor,
    Progress, RunOrder,
};
use crate::batch::{AssignmentEpoch, Slice};
use crate::checkpoint::Checkpoint;
use crate::error::Result;
use crate::health::Reason;
use crate::logging::{self, DeferredLog};
use crate::types::{State, TopicPartition};
use crate::writer::Destination;

pub(crate) struct Handlers(pub(super) Arc<Monitor>);

impl Handlers {
    /// Switches delivery from polls to handlers, which start at the first unfinished record of each partition.
    pub(crate) fn attach(&self, order: RunOrder, has_group: bool, destinations: Vec<Destination>) -> Result<Refetch> {
        self.0.update(|inner| {
            if inner.stop_deadline.is_none() || inner.run.is_some() {
                inner.check_pollable()?;
            }
            inner.polls.check_not_polling(self.0.config.spelling)?;

            let rule = inner.rule();
            if rule == FinishRule::NextPoll {
                inner.finish_polled();
            }
            if rule.is_sequential() {
                inner.loops.end_all();
            }
            inner.loops.clear_leftovers();
            for (_, state) in inner.buffer.iter_mut(None) {
                // Under the other rules, the run repeats the records of an unconfirmed commit, which may fail or have failed.
                if rule == FinishRule::NextPoll {
                    state.finish_committed(state.commits.submitted());
                }
                state.progress.forget_failures();
                if !rule.works_in_background() {
                    // A seek has passed the records before its target. Without a group, no record has to be finished.
                    let end = if has_group { state.progress.start() } else { state.progress.dequeued_end() };
                    state.progress.write_off(end);
                }
            }

            inner.events.is_ending_run = false;
            inner.events.allow_repeat();
            inner.run = Some(order);
            inner.polls.has_run = true;
            inner.polls.is_batch_filling = false;
            inner.destinations = destinations;
            Ok(if order == RunOrder::FromCheckpoints { checkpoints::attach(inner) } else { rewind(inner) })
        })
    }

    pub(crate) fn are_attached(&self) -> bool {
        self.0.lock_settling_leases().run.is_some()
    }

    pub(crate) fn destinations(&self) -> Vec<Destination> {
        self.0.lock_keeping_leases().destinations.clone()
    }

    /// Runs `action` for the scheduler under the delivery lock. Unlike most uses of that lock, this does not revoke
    /// leases (records that handlers take without locking).
    pub(crate) fn access<T>(&self, action: impl FnOnce(&mut HandlerView<'_>) -> T) -> (T, EngineRequests) {
        let mut inner = self.0.lock_keeping_leases();
        let mut view = HandlerView { inner: &mut inner, config: &self.0.config, requests: Default::default() };
        let result = action(&mut view);
        (result, view.requests)
    }
}

/// Messages to send to the engine after the lock is released.
#[derive(Default)]
pub(crate) struct EngineRequests {
    pub(crate) refetch: Refetch,
    pub(crate) rejoin: bool,
    pub(crate) commit: bool,
}

/// A value that changes whenever a stop begins or is shortened, or the result of
/// [`hold_partitions`](HandlerView::hold_partitions) may differ for other partitions than the adjusted ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Version {
    removals: u64,
    has_callback: bool,
    stop_deadline: Option<Instant>,
}

/// The partitions that the scheduler looks at.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Scope {
    All,
    /// See [`HandlerView::has_adjusted`].
    Adjusted,
}

/// A partition that the handlers consume.
pub(crate) struct HeldPartition {
    pub(crate) name: TopicPartition,
    pub(crate) seek_epoch: u64,
    pub(crate) is_paused: bool,
    pub(crate) is_throttled: bool,
    pub(crate) is_suspended: bool,
    pub(crate) is_subscribed: bool,
    pub(crate) is_revoking: bool,
    /// When the revocation ends even if records are unfinished, once the engine has decided that.
    pub(crate) release_at: Option<Instant>,
}

/// The locked delivery state, as the scheduler sees it.
pub(crate) struct HandlerView<'a> {
    inner: &'a mut Inner,
    config: &'a Config,
    requests: EngineRequests,
}

impl HandlerView<'_> {
    /// Wakes all waiters once the lock is released.
    pub(crate) fn request_wake_up(&mut self) {
        self.inner.request_wake_up();
    }

    pub(crate) fn log(&mut self) -> &mut DeferredLog {
        &mut self.inner.effects.log
    }

    pub(crate) fn check_open(&self) -> Result<()> {
        self.inner.check_open()
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.inner.state == State::Closed
    }

    pub(crate) fn stop_deadline(&self) -> Option<Instant> {
        self.inner.stop_deadline
    }

    pub(crate) fn version(&self) -> Version {
        let Inner { buffer, events, stop_deadline, .. } = &*self.inner;
        Version { removals: buffer.removals(), has_callback: events.has_callback(), stop_deadline: *stop_deadline }
    }

    /// Whether a partition has been added, repositioned, paused or resumed since the last
    /// [`hold_partitions`](Self::hold_partitions).
    #[inline]
    pub(crate) fn has_adjusted(&self) -> bool {
        !self.inner.buffer.adjusted.is_empty()
    }

    pub(crate) fn mark_adjusted(&mut self, epoch: AssignmentEpoch) {
        self.inner.buffer.adjusted.insert(epoch);
    }

    /// Asks for fetches of at most this size, where that is efficient.
    pub(crate) fn prefer_frames_of(&mut self, bytes: usize) {
        self.inner.buffer.budget.read_ahead.window_frame = bytes as u64;
    }

    pub(crate) fn partition_count(&self) -> usize {
        self.inner.buffer.len()
    }

    pub(crate) fn is_subscribed(&self, topic: &Topic) -> bool {
        self.inner.topics.is_active(topic)
    }

    /// Whether no rebalance or stop is in progress, so that the handlers hold the whole assignment.
    pub(crate) fn is_settled(&self) -> bool {
        self.inner.state == State::Running && !self.inner.events.has_callback() && self.inner.stop_deadline.is_none()
    }

    /// Brings the next automatic commit forward, so that a crash is unlikely to repeat a record that was given up.
    pub(crate) fn commit_soon(&mut self) {
        self.requests.commit = true;
    }

    pub(crate) fn has_runnable_callback(&self) -> bool {
        self.inner.has_runnable_callback()
    }

    /// Discards the rebalancing and poll-timeout errors, because no poll runs to return them while handlers consume.
    /// Returns true after a poll timeout, which leaves the consumer outside its group until [`rejoin`](Self::rejoin).
    #[inline]
    pub(crate) fn skip_poll_errors(&mut self) -> bool {
        let has_timeout = self.inner.events.has_timeout();
        if has_timeout || !self.inner.events.stale().is_empty() {
            self.discard_poll_errors();
        }
        has_timeout
    }

    pub(crate) fn rejoin(&mut self) {
        self.requests.rejoin = true;
    }

    #[cold]
    fn discard_poll_errors(&mut self) {
        let timeout = self.inner.events.take_timeout();
        if timeout.is_some() {
            // Restart the poll-interval timer, or a handler that ignores its cancellation would exceed the interval
            // again right after the rejoin.
            self.inner.polls.restart_timer();
            self.inner.activity.have_handlers_stalled = true;
            self.warn_of_poll_timeout();
        }
        self.inner.events.take_stale();
    }

    fn warn_of_poll_timeout(&mut self) {
        let activity = &self.inner.activity;
        let setting = self.config.spelling.spell("max_poll_interval_ms");
        let remedy = if activity.handlers_in_flight == 0 && !activity.is_out_of_threads {
            "keep the run's event loop or threads free to call the handler"
        } else if activity.has_handler_timeout {
            "make the handler and the failure callback return when they are cancelled"
        } else {
            "give the handler's requests timeouts"
        };
        let message = format!(
            "no handler returned within {setting}, so the running handlers were cancelled and the consumer \
             rejoins its group as soon as it can start a call: {remedy}, or raise that setting"
        );
        self.log().defer(move || logging::warn!(target: "cursus_consumer::stalled", "{message}"));
    }

    /// Gives newly assigned partitions to the handlers once the assignment callback has returned. Returns the
    /// partitions of the scope that the handlers hold.
    pub(crate) fn hold_partitions(&mut self, scope: Scope) -> BTreeMap<AssignmentEpoch, HeldPartition> {
        let events = &self.inner.events;
        let may_take = !events.has_callback() && !events.is_ending_run && self.inner.stop_deadline.is_none();
        let mut held = BTreeMap::new();
        let buffer = &mut self.inner.buffer;
        let adjusted = std::mem::take(&mut buffer.adjusted);
        let names: Vec<_> = match scope {
            Scope::All => buffer.keys().cloned().collect(),
            Scope::Adjusted => adjusted.iter().filter_map(|epoch| Some(buffer.of_epoch(*epoch)?.0.clone())).collect(),
        };
        for name in names {
            let Some(state) = buffer.get_mut(&name) else { continue };
            state.is_held |= may_take && !state.revoking;
            if state.is_held {
                let partition = HeldPartition {
                    name: name.clone(),
                    seek_epoch: state.progress.seek_epoch(),
                    is_paused: state.paused,
                    is_throttled: state.throttled,
                    is_suspended: state.suspended,
                    is_subscribed: self.inner.topics.is_active(&name.topic),
                    is_revoking: state.revoking,
                    release_at: state.release_at,
                };
                held.insert(state.epoch, partition);
            }
        }
        held
    }

    /// Records that the handlers have finished with a partition, so that its revocation or a stop can proceed.
    pub(crate) fn release(&mut self, partition: &TopicPartition) {
        if let Some(state) = self.inner.buffer.get_mut(partition) {
            state.is_held = false;
        }
        self.request_wake_up();
    }

    /// Notes the first running call of each partition that the handlers have lost. A poll timeout has its own warning.
    pub(crate) fn on_cut_off(&mut self, records: BTreeMap<TopicPartition, u64>) {
        if !self.inner.activity.have_handlers_stalled {
            self.inner.cut_offs.on_rebalance(records, self.config.spelling, &mut self.inner.effects.log);
        }
    }

    pub(crate) fn member(&mut self, partition: &TopicPartition) -> Option<Arc<GroupMetadata>> {
        self.inner.topics.member_of(&partition.topic).cloned()
    }

    /// The assignment epochs of the partitions that have received records or were marked since the last call.
    pub(crate) fn take_changed(&mut self) -> BTreeSet<AssignmentEpoch> {
        std::mem::take(&mut self.inner.buffer.changed)
    }

    /// Wakes the scheduler's background task for this partition.
    pub(crate) fn mark_changed(&mut self, partition: &TopicPartition) {
        let buffer = &mut self.inner.buffer;
        if let Some(epoch) = buffer.get(partition).map(|state| state.epoch) {
            buffer.changed.insert(epoch);
        }
        self.request_wake_up();
    }

    /// Whether `stop_at_end` leaves no further record to dequeue.
    pub(crate) fn is_dequeued_to_end(&self, partition: &TopicPartition) -> bool {
        self.inner.buffer.get(partition).is_some_and(|state| state.is_fetched_to_end() && state.queue.is_empty())
    }

    /// Whether a partition that is not paused has records in the buffer, or queued for handlers.
    pub(crate) fn has_unpaused_records(&self) -> bool {
        let mut unpaused = self.inner.buffer.values().filter(|state| !state.paused);
        unpaused.any(|state| !state.queue.is_empty() || state.progress.position() < state.progress.dequeued_end())
    }

    /// The buffered records from which [`dequeue`](Self::dequeue) would take, if there are any.
    pub(crate) fn next_records(&self, partition: &TopicPartition) -> Option<&Slice> {
        self.inner.buffer.get(partition).filter(|state| !state.is_parked())?.queue.front()
    }

    /// Dequeues a partition's next records from one fetch response: at most `records` of them, and at most `bytes` in
    /// total. The first record is returned whatever its size.
    pub(crate) fn dequeue(&mut self, partition: &TopicPartition, records: usize, bytes: usize) -> Option<Slice> {
        let slice = self.inner.buffer.pop_for_handlers(partition, records, bytes)?;
        self.inner.activity.taken_records += slice.records.len() as u64;
        Some(slice)
    }

    /// The progress of a partition that the handlers hold.
    pub(crate) fn progress(&mut self, partition: &TopicPartition) -> &mut Progress {
        &mut self.inner.buffer.get_mut(partition).expect("the handlers hold only assigned partitions").progress
    }

    /// The checkpoint of a partition that the handlers hold.
    #[inline]
    pub(crate) fn checkpoint(&mut self, partition: &TopicPartition) -> &mut CheckpointState {
        &mut self.inner.buffer.get_mut(partition).expect("the handlers hold only assigned partitions").checkpoint
    }

    /// The first offset after the records of a slice that may have another record.
    pub(crate) fn gap_end_after(&self, slice: &Slice) -> u64 {
        let batch = &slice.frame.batch;
        if slice.records.end < batch.len() {
            return batch.offset(slice.records.end);
        }
        self.inner.buffer[&slice.partition].past_gap(slice.next_offset())
    }

    /// The partitions whose checkpoints have not been stored or loaded after `time`.
    pub(crate) fn idle_checkpoints(&self, time: Instant) -> Vec<AssignmentEpoch> {
        let idle = self.inner.buffer.values().filter(|state| state.checkpoint.is_idle_since(time));
        idle.map(|state| state.epoch).collect()
    }

    /// Makes the checkpoints of all other partitions due.
    pub(crate) fn doubt_other_checkpoints(&mut self, except: AssignmentEpoch) {
        let mut others = Vec::new();
        for (_, state) in self.inner.buffer.iter_mut(None).filter(|(_, state)| state.epoch != except) {
            state.checkpoint.is_in_doubt = true;
            others.push(state.epoch);
        }
        self.inner.buffer.adjusted.extend(others);
    }

    /// Continues a partition at a checkpoint or, without one, at its oldest record.
    pub(crate) fn move_to_checkpoint(&mut self, partition: &TopicPartition, checkpoint: Option<Checkpoint>) {
        let offset = checkpoint.map_or(0, |checkpoint| checkpoint.offset());
        let state = self.checkpoint(partition);
        if state.stored != checkpoint {
            state.log = None;
        }
        state.stored = checkpoint;
        state.stage = if offset == 0 { CheckpointStage::Verified } else { CheckpointStage::Unverified };
        checkpoints::reposition(self.inner, partition, offset);
        self.requests.refetch.push((partition.clone(), self.inner.buffer[partition].epoch));
    }

    /// Finishes the records of a slice, except those that a seek or rebalance has discarded.
    pub(crate) fn finish(&mut self, slice: &Slice) {
        self.inner.finish(slice);
    }

    /// Notes that these records end the run, so that the application can skip them afterwards.
    pub(crate) fn fail(&mut self, slice: &Slice) {
        if let Some(valid) = self.valid_part(slice) {
            self.progress(&valid.partition).fail(valid.offsets(), valid.seek_epoch);
        }
    }

    /// Returns the records of a slice that no seek or rebalance has discarded, if there are any.
    pub(crate) fn valid_part(&self, slice: &Slice) -> Option<Slice> {
        self.inner.buffer.get(&slice.partition)?.valid_part(slice)
    }

    /// The offset from which a seek or rebalance has discarded what a partition had in these epochs.
    pub(crate) fn void_from(&self, partition: &TopicPartition, epoch: AssignmentEpoch, seek_epoch: u64) -> u64 {
        let state = self.inner.buffer.get(partition).filter(|state| state.epoch == epoch);
        state.map_or(0, |state| state.progress.void_from(seek_epoch))
    }

    /// Lets a handler take these dequeued records one by one without locking. Taking one finishes the earlier ones, and
    /// the record at `first`, which they follow.
    pub(crate) fn lease(&mut self, first: u64, slice: Slice) -> Lease {
        let (active, lease) = ActiveLease::new(self.config.consumer_id, Holder::Worker { first }, slice);
        self.inner.leases.push(active);
        lease
    }

    /// Ends lock-free access to the records of the partition with this assignment epoch, or of all partitions if it is
    /// `None`.
    pub(crate) fn revoke_leases(&mut self, epoch: Option<AssignmentEpoch>) {
        self.inner.revoke_leases(|slice| epoch.is_none_or(|epoch| slice.epoch == epoch));
    }

    /// Updates the `max_poll_interval_ms` timer with the number of busy handlers, and whether a handler call has just
    /// returned.
    pub(crate) fn set_running(&mut self, count: usize, calls: Calls, now: Instant) {
        self.inner.polls.set_running(count, calls, now);
    }

    /// Notes how many calls are running. The first gets the whole poll interval, however long a callback has delayed it.
    pub(crate) fn set_in_flight(&mut self, count: usize) {
        if self.inner.activity.handlers_in_flight == 0 && count > 0 {
            self.inner.polls.restart_timer();
        }
        self.inner.activity.handlers_in_flight = count as u64;
    }

    pub(crate) fn activity(&mut self) -> &mut Activity {
        &mut self.inner.activity
    }

    /// Stops or resumes fetching a partition, independently of `pause`. While it is stopped, its buffered records may
    /// be evicted to free memory for other partitions.
    pub(crate) fn set_throttled(&mut self, partition: &TopicPartition, throttled: bool) {
        let evicted = self.inner.buffer.set_throttled(partition, throttled);
        if let Some(epoch) = evicted {
            self.requests.refetch.push((partition.clone(), epoch));
        }
        self.request_wake_up();
    }

    /// Switches delivery from handlers back to polls, which resume at the first unfinished record of each partition.
    /// `failure` says why the run failed, if it did.
    pub(crate) fn detach(&mut self, failure: Option<Reason>) {
        self.revoke_leases(None);
        self.requests.refetch.extend(rewind(self.inner));
        self.requests.refetch.extend(checkpoints::detach(self.inner));
        self.inner.buffer.release_from_handlers();

        self.inner.run = None;
        self.inner.destinations.clear();
        self.inner.polls.failed_run = failure;
        self.inner.activity.have_handlers_stalled = false;
        self.inner.activity.lost_call = None;
        self.inner.activity.holding_call = None;
        self.inner.events.outage = None;
        self.inner.activity.waiting = 0;
        self.inner.activity.backoff = None;
        self.inner.activity.is_failing = false;
        self.inner.activity.thread_wait = None;
        self.inner.activity.worker_wait = None;
        self.request_wake_up();
    }
}

/// Resumes the partitions that were throttled for slow handlers, and moves every partition back to its first unfinished
/// record. Returns the partitions whose fetchers must restart.
fn rewind(inner: &mut Inner) -> Refetch {
    let partitions: Refetch = inner.buffer.iter().map(|(name, state)| (name.clone(), state.epoch)).collect();
    let mut moved = Refetch::new();
    for (name, epoch) in partitions {
        let was_evicted = inner.buffer.set_flag(&name, |state| state.throttled = false).is_some();
        let progress = &inner.buffer[&name].progress;
        let first_unfinished = progress.first_unfinished();
        let has_unfinished = first_unfinished < progress.dequeued_end();
        if has_unfinished && let Some(state) = inner.buffer.rewind(&name, first_unfinished) {
            state.progress.void_after_failed(first_unfinished);
        }
        if has_unfinished || was_evicted {
            moved.push((name, epoch));
        }
    }
    moved
}
