//! Tracks the application's polls and handlers, for `max_poll_interval_ms` and for revocations that wait for a poll.

use std::collections::BTreeSet;

use tokio::time::{Duration, Instant};

use crate::batch::Slice;
use crate::error::{Error, ErrorKind, Result};
use crate::health::Reason;
use crate::settings::Spelling;
use crate::types::TopicPartition;

/// Whether a handler call has returned since the running handlers were last counted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Calls {
    OneReturned,
    NoneReturned,
}

pub(crate) struct PollState {
    /// A poll is in progress under a sequential rule, so a concurrent poll fails.
    pub(crate) is_exclusive: bool,
    /// Under a sequential rule, the partitions of the last poll's records, or those of a loop's step that is ending.
    polled: Vec<TopicPartition>,
    /// The number of polls, iterators and armed wake-ups that wait for records. They suspend the poll-interval timer.
    waiting: u32,
    /// How many of those try to dequeue again whenever they are woken.
    responsive: u32,
    /// The waiting polls and iterators were woken as a check, and none has responded. The timer then runs.
    awaits_response: bool,
    /// The number of running handlers. While it is above 0, the poll-interval timer runs regardless of `waiting`.
    handling: usize,
    /// A rebalance callback of a run is in progress, which for liveness counts like a running handler.
    is_in_run_callback: bool,
    /// No record has been delivered since the last poll began, so a revocation need not wait for the next poll.
    is_idle: bool,
    /// The last attempt of a poll or loop to dequeue records returned none.
    pub(crate) found_nothing: bool,
    /// How many batches polls and loops have returned, and the number of records in the last.
    pub(crate) batches: u64,
    pub(crate) last_batch: usize,
    /// How often a poll loop has exceeded `max_poll_interval_ms`.
    pub(crate) timeouts: u64,
    /// For how long the timer has been paused, in the pauses that have ended.
    pub(crate) paused_time: Duration,
    /// The `max_wait` of the last iterator that batches by size or time.
    pub(crate) batch_wait: Duration,
    /// Such an iterator has records that wait only for `max_wait`. A stop still delivers them, as its last batch.
    pub(crate) is_batch_filling: bool,
    /// The partitions whose revocation waits for the next poll, because the application may still be processing their
    /// records.
    awaited: BTreeSet<TopicPartition>,
    /// No poll, loop or run has begun since `assign`, so the application may still choose its start offsets.
    is_positioning: bool,
    last_activity: Instant,
    pause: Option<TimerPause>,
    /// Why the last run failed. The next poll, loop or run clears it.
    pub(crate) failed_run: Option<Reason>,
    /// A poll or a loop has returned records.
    pub(crate) has_delivered: bool,
    /// A run has begun, and no poll or loop has received records since.
    pub(crate) has_run: bool,
    /// A call of the consumer has failed or was cancelled since the last delivery, which may have kept the application
    /// from finishing it.
    pub(crate) was_interrupted: bool,
    /// The application has asked for more while a record was unfinished, which closes the consumer.
    pub(crate) has_skipped_record: bool,
    /// A poll has returned that error.
    pub(crate) is_skip_reported: bool,
    /// A poll has begun for which a revocation or a start offset was waiting.
    pub(in crate::delivery::state) wakes_waiters: bool,
}

/// The timer is paused while calls of the application wait for a broker.
#[derive(Clone, Copy)]
struct TimerPause {
    calls: u32,
    /// Since when there has been such a call.
    since: Instant,
}

impl PollState {
    pub(in crate::delivery::state) fn new() -> Self {
        Self {
            is_exclusive: false,
            polled: Vec::new(),
            waiting: 0,
            responsive: 0,
            awaits_response: false,
            handling: 0,
            is_in_run_callback: false,
            is_idle: false,
            found_nothing: false,
            batches: 0,
            last_batch: 0,
            timeouts: 0,
            paused_time: Duration::ZERO,
            batch_wait: Duration::ZERO,
            is_batch_filling: false,
            awaited: BTreeSet::new(),
            is_positioning: false,
            last_activity: Instant::now(),
            pause: None,
            failed_run: None,
            has_delivered: false,
            has_run: false,
            was_interrupted: false,
            has_skipped_record: false,
            is_skip_reported: false,
            wakes_waiters: false,
        }
    }

    pub(crate) fn set_polled(&mut self, slices: &[Slice]) {
        self.polled.extend(slices.iter().map(|slice| slice.partition.clone()));
    }

    pub(crate) fn take_polled(&mut self) -> impl Iterator<Item = TopicPartition> {
        self.polled.drain(..)
    }

    pub(crate) fn check_not_polling(&self, spelling: Spelling) -> Result<()> {
        if self.is_exclusive {
            Err(concurrent_use("another poll of this consumer is in progress", spelling))
        } else {
            Ok(())
        }
    }

    pub(crate) fn restart_timer(&mut self) -> Instant {
        self.last_activity = Instant::now();
        self.last_activity
    }

    /// The time since the last poll, or `None` while the timer is suspended.
    pub(crate) fn elapsed(&self) -> Option<Duration> {
        let until = self.pause.map_or_else(Instant::now, |pause| pause.since);
        let is_running = self.waiting == 0 || self.is_handling() || self.awaits_response;
        is_running.then(|| until.duration_since(self.last_activity))
    }

    pub(crate) fn is_waiting(&self) -> bool {
        self.waiting > 0
    }

    /// Starts the timer if only responsive waits suspend it. The caller must then wake them.
    pub(crate) fn expect_response(&mut self) {
        let are_all_responsive = self.responsive > 0 && self.responsive == self.waiting;
        if are_all_responsive && !self.awaits_response {
            self.awaits_response = true;
            self.restart_timer();
        }
    }

    /// Records an attempt to dequeue.
    pub(crate) fn on_response(&mut self) {
        self.awaits_response = false;
    }

    pub(crate) fn pause_timer(&mut self) {
        let pause = self.pause.get_or_insert(TimerPause { calls: 0, since: Instant::now() });
        pause.calls += 1;
    }

    /// The timer continues where it was paused. If it restarted, another thread's commits would hide a stuck loop.
    pub(crate) fn resume_timer(&mut self) {
        let Some(pause) = &mut self.pause else { return };
        pause.calls -= 1;
        if pause.calls == 0 {
            let paused = pause.since.max(self.last_activity).elapsed();
            self.last_activity += paused;
            self.paused_time += paused;
            self.pause = None;
        }
    }

    /// Records the start of a poll.
    pub(crate) fn on_poll(&mut self) {
        self.on_response();
        self.is_idle = true;
        self.failed_run = None;
        let was_positioning = std::mem::take(&mut self.is_positioning);
        let awaited = std::mem::take(&mut self.awaited);
        self.wakes_waiters |= !awaited.is_empty() || was_positioning;
    }

    pub(crate) fn on_manual_assignment(&mut self) {
        self.is_positioning = self.waiting == 0;
    }

    pub(crate) fn is_positioning(&self) -> bool {
        self.is_positioning
    }

    pub(crate) fn on_batch(&mut self, records: usize) {
        self.batches += 1;
        self.last_batch = records;
        self.on_records();
    }

    pub(crate) fn on_records(&mut self) {
        self.is_idle = false;
        self.found_nothing = false;
        self.is_batch_filling = false;
        self.has_delivered = true;
        self.has_run = false;
        self.was_interrupted = false;
    }

    /// Like [`on_poll`](Self::on_poll), and suspends the timer until [`end_wait`](Self::end_wait).
    pub(crate) fn begin_wait(&mut self) {
        self.waiting += 1;
        self.on_poll();
    }

    pub(crate) fn begin_responsive_wait(&mut self) {
        self.responsive += 1;
        self.begin_wait();
    }

    pub(crate) fn end_responsive_wait(&mut self) {
        self.responsive -= 1;
        self.end_wait();
    }

    pub(crate) fn end_wait(&mut self) {
        self.waiting -= 1;
        self.on_response();
        if !self.is_handling() {
            self.restart_timer();
        }
    }

    /// Records the number of running handlers. The poll-interval timer restarts when the first starts, and whenever one
    /// returns.
    pub(crate) fn set_running(&mut self, count: usize, calls: Calls, now: Instant) {
        if !self.is_handling() || calls == Calls::OneReturned {
            self.last_activity = now;
        }
        self.handling = count;
    }

    pub(crate) fn begin_run_callback(&mut self) {
        if !self.is_handling() {
            self.restart_timer();
        }
        self.is_in_run_callback = true;
    }

    /// Restarts the timer, unless it is timing handler calls.
    pub(crate) fn end_run_callback(&mut self, calls_in_flight: u64) {
        if self.is_in_run_callback && calls_in_flight == 0 {
            self.restart_timer();
        }
        self.is_in_run_callback = false;
    }

    pub(crate) fn is_in_run_callback(&self) -> bool {
        self.is_in_run_callback
    }

    fn is_handling(&self) -> bool {
        self.handling > 0 || self.is_in_run_callback
    }

    pub(crate) fn is_awaited(&self) -> bool {
        !self.awaited.is_empty()
    }

    /// Delays a partition's revocation until the next poll, if the application is processing the result of the last one.
    pub(crate) fn await_next_poll(&mut self, partition: &TopicPartition) {
        if !self.is_idle {
            self.awaited.insert(partition.clone());
        }
    }

    pub(crate) fn is_awaited_for(&self, partition: &TopicPartition) -> bool {
        self.awaited.contains(partition)
    }

    pub(in crate::delivery::state) fn forget(&mut self, which: impl Fn(&TopicPartition) -> bool) {
        self.awaited.retain(|partition| !which(partition));
    }
}

/// The error of an iterator that a later poll or loop has replaced.
pub(crate) fn taken_over(spelling: Spelling) -> Error {
    concurrent_use("another poll or iteration of this consumer has taken over this iterator's records", spelling)
}

#[cold]
fn concurrent_use(condition: &str, spelling: Spelling) -> Error {
    let remedy = match spelling {
        Spelling::Snake => "Poll from one thread or task, and pass a timeout instead of abandoning a poll",
        Spelling::Camel => {
            "Await each poll, and limit it with timeoutMs or signal: a poll that loses a Promise.race still takes records"
        }
    };
    let mode = spelling.spell("commit_mode");
    let message = format!(
        "{condition}: in this commit mode, polls can't overlap. {remedy}. For concurrent polls, set {mode} to ack"
    );
    Error::new(ErrorKind::InvalidState, message)
}
