//! The handler scheduler's state for one partition, from an assignment or seek until the next. It takes records from
//! the buffer, applies backpressure, and finishes the started work before a revocation or stop (draining).

use tokio::time::{Duration, Instant};

use super::lanes::{Item, Lanes};
use super::{Policy, window::Window};
use crate::delivery::{HandlerView, PartitionSnapshot};
use crate::types::TopicPartition;

/// How long a partition may stay at its limit of pending records before it stops prefetching and leaves the buffer to
/// other partitions. Stopping immediately would stall the fetches of a fast handler.
const STALL: Duration = Duration::from_millis(500);

pub(super) struct PartitionQueue {
    pub(super) name: TopicPartition,
    pub(super) lanes: Lanes,
    window: Window,
    full_since: Option<Instant>,
    is_throttled: bool,
    is_paused: bool,
    /// No handler call may start, because one from before the last seek or assignment is still running.
    is_blocked: bool,
    running: usize,
    /// The offset after the highest record that was started.
    started: u64,
    /// The offset after the highest record that was finished.
    finished: u64,
    /// The offset of the first unfinished record, as of the last finished call.
    first_unfinished: u64,
    /// No handler call may start for a record at this offset or a higher one.
    limit: u64,
    /// Set during a revocation or stop: the time until which queued records below `started` may still be handled. Later
    /// records that have already finished can be committed only if those finish too.
    drain_until: Option<Instant>,
    /// The partition is in the scheduler's round-robin queue.
    pub(super) is_listed: bool,
}

impl PartitionQueue {
    pub(super) fn new(name: TopicPartition, policy: &Policy) -> Self {
        let mut window = Window::default();
        window.max_records = policy.max_pending;
        Self {
            name,
            lanes: Lanes::new(policy),
            window,
            full_since: None,
            is_throttled: false,
            is_paused: false,
            is_blocked: false,
            running: 0,
            started: 0,
            finished: 0,
            first_unfinished: 0,
            limit: u64::MAX,
            drain_until: None,
            is_listed: false,
        }
    }

    pub(super) fn configure(&mut self, state: &PartitionSnapshot, policy: &Policy, is_blocked: bool, max_bytes: usize) {
        self.is_paused = state.paused && !policy.has_partition_workers;
        (self.is_throttled, self.is_blocked, self.window.max_bytes) = (state.throttled, is_blocked, max_bytes);
    }

    pub(super) fn drain(&mut self, until: Instant) {
        let until = self.drain_until.map_or(until, |earlier| earlier.min(until));
        let skipped = self.lanes.retries().filter(|(due, item)| !fits_drain(item, *due, until));
        self.limit = skipped.map(|(_, item)| item.offset()).fold(self.limit.min(self.started), u64::min);
        self.drain_until = Some(until);
    }

    pub(super) fn is_drained(&self) -> bool {
        self.drain_until.is_some() && self.running == 0 && !self.is_blocked && !self.has_ready() && !self.awaits_retry()
    }

    /// Whether a stop or revocation should wait for a retry, because later records have finished and cannot be
    /// committed without it.
    fn awaits_retry(&self) -> bool {
        !self.is_paused && self.lanes.retries().any(|(_, item)| item.offset() < self.limit.min(self.finished))
    }

    /// Logs the finished records that a stop or revocation leaves uncommitted, because they will be handled again.
    pub(super) fn report_repeats(&self) {
        if self.first_unfinished < self.finished {
            let (partition, first, last) = (&self.name, self.first_unfinished, self.finished - 1);
            tracing::info!(
                target: "cursus_consumer::group",
                "offset {first} of {partition} was unfinished when the handlers released the partition, so the finished \
                 records after it, up to offset {last}, will be redelivered too"
            );
        }
    }

    pub(super) fn has_ready(&self) -> bool {
        !self.is_paused && !self.is_blocked && self.lanes.first_ready().is_some_and(|offset| offset < self.limit)
    }

    pub(super) fn take(&mut self, now: Instant) -> Option<Item> {
        let item = self.has_ready().then(|| self.lanes.take(self.limit, now))??;
        self.started = self.started.max(item.slices.last()?.next_offset());
        self.running += 1;
        Some(item)
    }

    pub(super) fn may_lease(&self) -> bool {
        self.drain_until.is_none()
    }

    pub(super) fn complete(&mut self, item: &Item, view: &mut HandlerView<'_>, now: Instant) {
        self.running -= 1;
        for slice in item.slices.iter() {
            let Some(first_unfinished) = view.complete(slice) else { continue };
            (self.finished, self.first_unfinished) = (self.finished.max(slice.next_offset()), first_unfinished);
            self.window.advance(first_unfinished);
        }
        self.lanes.complete(item, now);
    }

    pub(super) fn has_started(&self) -> bool {
        self.started > 0
    }

    /// Requeues a record or batch whose handler was never called. A revocation or stop waits for it only if a later
    /// record was started.
    pub(super) fn put_back_unstarted(&mut self, item: Item) {
        if item.attempt == 1 && item.slices.last().is_some_and(|last| last.next_offset() == self.started) {
            self.started = item.offset().max(self.finished);
            self.drain_until.into_iter().for_each(|until| self.drain(until));
        }
        self.put_back(item, None);
    }

    /// Requeues an unfinished record or batch, to be retried at `retry_at` if that is given. A stop or revocation in
    /// progress skips a retry that no later record depends on or that does not fit its time. It then starts no later
    /// records either, because they could not be committed.
    pub(super) fn put_back(&mut self, item: Item, retry_at: Option<Instant>) {
        self.running -= 1;
        let is_last = self.running == 0 && self.finished <= item.offset();
        if retry_at.zip(self.drain_until).is_some_and(|(due, until)| is_last || !fits_drain(&item, due, until)) {
            self.limit = self.limit.min(item.offset());
        }
        self.lanes.put_back(item, retry_at);
    }

    /// Takes more records from the buffer, up to the pending limit, and applies expired timers. Returns the time of the
    /// next timer.
    pub(super) fn advance(&mut self, view: &mut HandlerView<'_>, now: Instant) -> Option<Instant> {
        if let Some(until) = self.drain_until {
            self.limit = if now < until { self.limit } else { 0 };
            self.lanes.expire(now, true);
            return (now < until).then(|| self.lanes.next_deadline().map_or(until, |due| due.min(until)));
        }
        let throttle_at = self.refill(view, now);
        // If `max_pending` or its byte limit is reached and no call is running or ready, the incomplete batches cannot
        // grow, so deliver them now.
        let flushes = self.full_since.is_some() && self.running == 0 && self.lanes.first_ready().is_none();
        self.lanes.expire(now, flushes);
        self.lanes.next_deadline().into_iter().chain(throttle_at).min()
    }

    fn refill(&mut self, view: &mut HandlerView<'_>, now: Instant) -> Option<Instant> {
        while let Some((records, bytes)) = self.window.next_step() {
            self.full_since = None;
            if std::mem::take(&mut self.is_throttled) {
                view.set_throttled(&self.name, false);
            }
            let slice = view.dequeue(&self.name, records, bytes)?;
            self.window.add(&slice);
            self.lanes.push(slice, now);
        }
        let throttle_at = *self.full_since.get_or_insert(now) + STALL;
        if now >= throttle_at && !std::mem::replace(&mut self.is_throttled, true) {
            view.set_throttled(&self.name, true);
        }
        (!self.is_throttled).then_some(throttle_at)
    }
}

/// Whether a stop or revocation that starts records until `until` may run the retry that is due at `due`.
fn fits_drain(item: &Item, due: Instant, until: Instant) -> bool {
    due < until && !item.follows_timeout
}
