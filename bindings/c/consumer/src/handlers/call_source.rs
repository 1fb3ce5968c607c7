//! Where a `cursus_call_t` gets its records, attempt and cancellation from.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use cursus_bindings_common::ForkGuard;
use cursus_consumer::driver::Worker;
use cursus_consumer::{Batch, Error, ErrorKind, Result};

// Boxing the worker would add an indirection to every call, to save memory only in tests.
#[allow(clippy::large_enum_variant)]
pub(crate) enum CallSource {
    Run(ForkGuard<Worker>),
    Test { batch: Batch, attempt: u32, is_cancelled: bool, waited_ms: AtomicU64 },
}

impl From<Worker> for CallSource {
    fn from(worker: Worker) -> Self {
        Self::Run(ForkGuard::new(worker))
    }
}

fn no_worker() -> Error {
    Error::new(ErrorKind::Internal, "a test's call does not belong to a run")
}

impl CallSource {
    pub(crate) fn worker(&self) -> Result<&Worker> {
        if let Self::Run(worker) = self { worker.get() } else { Err(no_worker()) }
    }

    pub(crate) fn worker_mut(&mut self) -> Result<&mut Worker> {
        if let Self::Run(worker) = self { worker.get_mut() } else { Err(no_worker()) }
    }

    pub(crate) fn batch(&self) -> Result<Batch> {
        match self {
            Self::Run(worker) => Ok(worker.get()?.batch()),
            Self::Test { batch, .. } => Ok(batch.clone()),
        }
    }

    pub(crate) fn attempt(&self) -> u32 {
        match self {
            Self::Run(worker) => worker.get().map_or(0, Worker::attempt),
            Self::Test { attempt, .. } => *attempt,
        }
    }

    pub(crate) fn waited_ms(&self) -> u64 {
        match self {
            Self::Run(worker) => worker.get().map_or(0, |worker| worker.waited().as_millis() as u64),
            Self::Test { waited_ms, .. } => waited_ms.load(Relaxed),
        }
    }

    /// In a forked child, every call of a run counts as cancelled.
    pub(crate) fn is_cancelled(&self) -> bool {
        match self {
            Self::Run(worker) => worker.get().ok().is_none_or(Worker::is_cancelled),
            Self::Test { is_cancelled, .. } => *is_cancelled,
        }
    }

    pub(crate) fn cancellation_reason(&self) -> Option<ErrorKind> {
        match self {
            Self::Run(worker) => match worker.get() {
                Ok(worker) => worker.cancellation_error().map(|error| error.kind()),
                Err(_) => Some(ErrorKind::InvalidState),
            },
            Self::Test { is_cancelled, .. } => is_cancelled.then_some(ErrorKind::TimedOut),
        }
    }

    /// Waits for a call that is not cancelled yet to become so. A test's call never does.
    pub(crate) async fn cancellation(&self) {
        match self.worker() {
            Ok(worker) => worker.cancellation().cancelled().await,
            Err(_) => std::future::pending().await,
        }
    }
}
