//! Where a `cursus_call_t` gets its records, attempt and cancellation from.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use cursus_bindings_common::ForkGuard;
use cursus_consumer::driver::Job;
use cursus_consumer::{Batch, Error, ErrorKind, Result};

// Boxing the job would add an indirection to every call, to save memory only in tests.
#[allow(clippy::large_enum_variant)]
pub(crate) enum CallSource {
    Run(ForkGuard<Job>),
    Test { batch: Batch, attempt: u32, is_cancelled: bool, waited_ms: AtomicU64 },
}

impl From<Job> for CallSource {
    fn from(job: Job) -> Self {
        Self::Run(ForkGuard::new(job))
    }
}

fn no_job() -> Error {
    Error::new(ErrorKind::Internal, "a test's call does not belong to a run")
}

impl CallSource {
    pub(crate) fn job(&self) -> Result<&Job> {
        if let Self::Run(job) = self { job.get() } else { Err(no_job()) }
    }

    pub(crate) fn job_mut(&mut self) -> Result<&mut Job> {
        if let Self::Run(job) = self { job.get_mut() } else { Err(no_job()) }
    }

    pub(crate) fn batch(&self) -> Result<Batch> {
        match self {
            Self::Run(job) => Ok(job.get()?.batch()),
            Self::Test { batch, .. } => Ok(batch.clone()),
        }
    }

    pub(crate) fn attempt(&self) -> u32 {
        match self {
            Self::Run(job) => job.get().map_or(0, Job::attempt),
            Self::Test { attempt, .. } => *attempt,
        }
    }

    pub(crate) fn waited_ms(&self) -> u64 {
        match self {
            Self::Run(job) => job.get().map_or(0, |job| job.waited().as_millis() as u64),
            Self::Test { waited_ms, .. } => waited_ms.load(Relaxed),
        }
    }

    /// In a forked child, every call of a run counts as cancelled.
    pub(crate) fn is_cancelled(&self) -> bool {
        match self {
            Self::Run(job) => job.get().ok().is_none_or(Job::is_cancelled),
            Self::Test { is_cancelled, .. } => *is_cancelled,
        }
    }

    pub(crate) fn cancellation_reason(&self) -> Option<ErrorKind> {
        match self {
            Self::Run(job) => match job.get() {
                Ok(job) => job.cancellation_error().map(|error| error.kind()),
                Err(_) => Some(ErrorKind::InvalidState),
            },
            Self::Test { is_cancelled, .. } => is_cancelled.then_some(ErrorKind::TimedOut),
        }
    }

    /// Waits for a call that is not cancelled yet to become so. A test's call never does.
    pub(crate) async fn cancellation(&self) {
        match self.job() {
            Ok(job) => job.cancellation().cancelled().await,
            Err(_) => std::future::pending().await,
        }
    }
}
