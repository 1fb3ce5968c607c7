//! Decides when one job makes all calls of a run whose ordering would allow concurrent ones.
//!
//! Scheduling a call by key or in any order takes the lock for about a microsecond. If the calls are about as short,
//! concurrency gains nothing, so one job takes the records in offset order from leases instead. That satisfies every ordering.

use tokio::time::{Duration, Instant};

/// A job may go solo after the run has made `TRIAL_CALLS` short calls in a row. A call's time includes its scheduling and,
/// on an event loop, the turns of the other running jobs.
const TRIAL_CALLS: u32 = 128;
const SHORT_CALL: Duration = Duration::from_micros(6);
const TURN: Duration = Duration::from_micros(4);

/// The calls become concurrent again once they have fallen `MAX_DELAY` behind this pace. That is also the longest time for
/// which one call can hold up records that are not ordered after it.
const PACE: Duration = Duration::from_micros(3);
const MAX_DELAY: Duration = Duration::from_millis(5);

/// The least time between two starts, so that occasional slow calls hold up a run for at most a twentieth of its time.
const START_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Default)]
pub(super) struct Solo {
    /// How far the calls are behind `PACE`. `None` while they are concurrent.
    delay: Option<Duration>,
    /// The job that is running solo, and when it must have returned to the scheduler.
    running: Option<(u64, Instant)>,
    short_calls: u32,
    last_start: Option<Instant>,
}

impl Solo {
    /// Whether no other job may take a record.
    pub(super) fn is_running(&self) -> bool {
        self.running.is_some()
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.running.map(|(_, deadline)| deadline)
    }

    /// Returns whether a job that has taken a record runs solo.
    pub(super) fn on_start(&mut self, job: u64, now: Instant) -> bool {
        let is_solo = self.delay.is_some() && self.running.is_none();
        if is_solo {
            self.running = Some((job, now + MAX_DELAY));
        }
        is_solo
    }

    /// Records that a job has returned to the scheduler after `calls` calls, which together took `time`. `jobs` counts it
    /// and the other running ones.
    pub(super) fn on_return(&mut self, job: u64, calls: u32, time: Duration, jobs: u32, now: Instant) {
        let was_solo = self.running.take_if(|(solo, _)| *solo == job).is_some();
        if calls == 0 {
            return;
        }
        if was_solo {
            let delay = self.delay.map(|delay| (delay + time).saturating_sub(PACE * calls));
            self.delay = delay.filter(|delay| *delay < MAX_DELAY);
        }
        let is_short = time < (SHORT_CALL + TURN * jobs) * calls;
        self.short_calls = if is_short { self.short_calls.saturating_add(calls) } else { 0 };
        let may_start = self.delay.is_none() && self.last_start.is_none_or(|start| now >= start + START_INTERVAL);
        if may_start && self.short_calls >= TRIAL_CALLS {
            self.delay = Some(Duration::ZERO);
            self.last_start = Some(now);
        }
    }

    /// Lets other jobs take records. The lease of the solo job must have ended.
    pub(super) fn end(&mut self) {
        self.delay = None;
        self.running = None;
        self.short_calls = 0;
    }
}
