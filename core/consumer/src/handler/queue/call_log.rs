//! The calls of a partition that have ended since the diagnosis of a slow service last looked.

use tokio::time::{Duration, Instant};

use crate::handler::call::Failed;
use crate::handler::dispatch::Burst;
use crate::handler::errors::Retry;

/// Further successful calls are only added up.
const MAX_TIMED: usize = 32;

/// A successful call.
#[derive(Debug, Clone, Copy)]
pub(crate) struct TimedCall {
    pub(crate) started: Instant,
    /// A batch grows with the backlog, so only the time for each of its records can be compared.
    pub(crate) per_record: Duration,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct CallLog {
    pub(crate) successes: u64,
    pub(crate) success_time: Duration,
    pub(crate) handled_records: u64,
    pub(crate) timed: Vec<TimedCall>,
    pub(crate) failure_time: Duration,
    /// The failures that asked for a delay of all calls, as a quota does.
    pub(crate) throttled_calls: u64,
    pub(crate) timeouts: u64,
}

impl CallLog {
    /// `records` is the size of the burst's last call. The calls of a lease have one record each.
    #[inline]
    pub(crate) fn on_success(&mut self, burst: Burst, records: usize, now: Instant) {
        let records = records + burst.calls.saturating_sub(1);
        self.successes += burst.calls as u64;
        self.success_time += burst.took;
        self.handled_records += records as u64;
        if self.timed.len() < MAX_TIMED {
            self.add_timed(burst.took, records, now);
        }
    }

    #[cold]
    fn add_timed(&mut self, took: Duration, records: usize, now: Instant) {
        let started = now.checked_sub(took).unwrap_or(now);
        self.timed.push(TimedCall { started, per_record: took.div_f64(records.max(1) as f64) });
    }

    pub(crate) fn on_failure(&mut self, failed: &Failed, took: Duration) {
        self.failure_time += took;
        self.throttled_calls += u64::from(matches!(failed.retry, Retry::WhenAvailable(Some(_))));
        self.timeouts += u64::from(failed.is_timeout);
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.successes == 0 && self.failure_time.is_zero() && self.throttled_calls == 0
    }

    pub(crate) fn add(&mut self, other: &Self) {
        self.successes += other.successes;
        self.success_time += other.success_time;
        self.handled_records += other.handled_records;
        self.timed.extend(&other.timed);
        self.failure_time += other.failure_time;
        self.throttled_calls += other.throttled_calls;
        self.timeouts += other.timeouts;
    }
}
