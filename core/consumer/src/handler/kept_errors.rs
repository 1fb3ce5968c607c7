//! Keeps the application's error objects from a failed call until a job reports them.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use super::{Failure, Job, item::Failed};

/// Up to this many errors are all checked after every failure. More are checked whenever their number has doubled.
const FEW: usize = 64;

/// The errors of one run's failed calls.
///
/// A failed record is given up only once the records before it are finished, so another job may get its
/// [`Report`](super::Action::Report) or [`Fail`](super::Action::Fail) action. The scheduler cannot hold the errors, because
/// dropping one may run application code.
pub struct KeptErrors<E>(Mutex<Errors<E>>);

struct Errors<E> {
    /// By the address of the failure, which the weak reference keeps unique.
    kept: BTreeMap<usize, (Weak<Failed>, E)>,
    next_check: usize,
}

impl<E> KeptErrors<E> {
    /// Like [`Job::fail`], and keeps `error` for [`take`](Self::take). Returns the errors that no job will ask for, which
    /// the caller can drop where that is safe.
    pub fn fail(&self, job: &mut Job, failure: &Failure, error: E) -> Vec<E> {
        let failed = Arc::new(Failed { is_kept: true, ..job.describe(failure) });
        self.lock().kept.insert(Arc::as_ptr(&failed).addr(), (Arc::downgrade(&failed), error));
        job.report_failure(failed);

        let mut errors = self.lock();
        if (FEW..errors.next_check).contains(&errors.kept.len()) {
            return Vec::new();
        }
        let unused = errors.kept.extract_if(.., |_, (failed, _)| failed.strong_count() == 0);
        let unused = unused.map(|(_, (_, error))| error).collect();
        errors.next_check = 2 * errors.kept.len();
        unused
    }

    /// Removes and returns the error for the job's `Report` or `Fail` action. There is none after a
    /// [timeout](Job::timeout_error).
    pub fn take(&self, job: &Job) -> Option<E> {
        let (_, error) = self.lock().kept.remove(&Arc::as_ptr(job.failed()?).addr())?;
        Some(error)
    }

    /// Removes and returns all errors, once the run has ended.
    pub fn take_all(&self) -> Vec<E> {
        std::mem::take(&mut self.lock().kept).into_values().map(|(_, error)| error).collect()
    }

    fn lock(&self) -> MutexGuard<'_, Errors<E>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<E> Default for KeptErrors<E> {
    fn default() -> Self {
        Self(Mutex::new(Errors { kept: BTreeMap::new(), next_check: 0 }))
    }
}

impl<E> fmt::Debug for KeptErrors<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("KeptErrors")
    }
}
