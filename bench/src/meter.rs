//! Measures wall-clock time and the process's resource usage.

use std::time::{Duration, Instant};

use nix::sys::resource::{Usage, UsageWho, getrusage};
use nix::sys::time::{TimeVal, TimeValLike as _};
use serde::Serialize;

use crate::Result;

/// The result of one run. `bench/meter.py` prints the same fields.
#[derive(Debug, Serialize)]
pub(crate) struct Measured {
    records: u64,
    seconds: f64,
    /// The time from creating the consumer to the start of `seconds`.
    #[serde(skip_serializing_if = "Option::is_none")]
    start_seconds: Option<f64>,
    /// CPU time of all threads of this process, in user mode and in the kernel.
    user_seconds: f64,
    system_seconds: f64,
    page_faults: i64,
    /// Voluntary context switches.
    waits: i64,
    /// Peak resident memory since the process started.
    peak_bytes: i64,
}

impl Measured {
    pub(crate) fn with_start(self, start: Duration) -> Self {
        Self { start_seconds: Some(start.as_secs_f64()), ..self }
    }

    pub(crate) fn seconds(&self) -> f64 {
        self.seconds
    }

    pub(crate) fn peak_bytes(&self) -> i64 {
        self.peak_bytes
    }

    pub(crate) fn cpu_seconds(&self) -> f64 {
        self.user_seconds + self.system_seconds
    }
}

/// A measurement in progress. It starts when the first records have arrived, to exclude connecting, joining and initial allocations.
pub(crate) struct Meter {
    begun: Instant,
    usage: Usage,
}

impl Meter {
    pub(crate) fn start() -> Result<Self> {
        Ok(Self { usage: getrusage(UsageWho::RUSAGE_SELF)?, begun: Instant::now() })
    }

    pub(crate) fn stop(&self, records: u64) -> Result<Measured> {
        let seconds = self.begun.elapsed().as_secs_f64();
        let (before, now) = (&self.usage, getrusage(UsageWho::RUSAGE_SELF)?);
        let between = |before: TimeVal, now: TimeVal| (now - before).num_microseconds() as f64 / 1e6;
        Ok(Measured {
            records,
            seconds,
            start_seconds: None,
            user_seconds: between(before.user_time(), now.user_time()),
            system_seconds: between(before.system_time(), now.system_time()),
            page_faults: now.minor_page_faults() - before.minor_page_faults(),
            waits: now.voluntary_context_switches() - before.voluntary_context_switches(),
            peak_bytes: now.max_rss() * 1024,
        })
    }
}
