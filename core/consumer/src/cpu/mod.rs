//! Reads how much CPU time the process uses, and how much it can have.

#[cfg(target_os = "linux")]
mod children;
#[cfg(target_os = "linux")]
mod linux;

use std::num::NonZero;
use std::thread::available_parallelism;
use std::time::Duration;

use cpu_time::ProcessTime;

/// The CPU time of the process so far, and its limit.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub struct CpuReading {
    /// The time for which its threads have run.
    pub used: Duration,
    /// The time for which its current threads were ready to run, but had no core. Zero if that is unknown.
    pub waited: Duration,
    /// The number of cores that it may use.
    pub cores: f64,
    /// Whether a quota, such as a container's CPU limit, sets that number.
    pub has_quota: bool,
    /// How often the process's current threads have been given a core. Zero if that is unknown.
    pub(crate) turns: u64,
    pub(crate) children: Option<ChildrenReading>,
}

/// The CPU use of a process's descendants, such as subprocesses and worker processes.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub(crate) struct ChildrenReading {
    /// The time for which they have run, including those that have ended.
    pub(crate) used: Duration,
    /// How many of them are running now, or waiting for a core.
    pub(crate) runnable: u32,
}

pub(crate) fn read() -> Option<CpuReading> {
    let used = ProcessTime::try_now().ok()?.as_duration();
    let cores = available_parallelism().map_or(1, NonZero::get) as f64;
    let reading = CpuReading { used, cores, ..CpuReading::default() };
    #[cfg(target_os = "linux")]
    let reading = linux::refine(reading);
    Some(reading)
}
