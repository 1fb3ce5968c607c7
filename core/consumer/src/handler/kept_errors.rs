//! Keeps the application's error objects from a failed call until a worker reports them.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::mpsc::{Receiver, Sender, channel};

use cursus_nonpoison::Mutex;

use super::call::KeptError;
use super::{Failure, Worker};

/// The errors of one run's failed calls.
///
/// A failed record is given up only once the records before it are finished, so another worker may get its
/// [`Report`](super::Action::Report) or [`Fail`](super::Action::Fail) action. The scheduler cannot hold the errors, because
/// dropping one may run application code.
pub struct KeptErrors<E>(Mutex<Errors<E>>);

struct Errors<E> {
    kept: BTreeMap<u64, E>,
    last_id: u64,
    /// The ids of the failures that the scheduler has dropped.
    unused: Receiver<u64>,
    sender: Sender<u64>,
}

impl<E> KeptErrors<E> {
    /// Like [`Worker::fail`], and keeps `error` for [`take`](Self::take). Returns the [unused](Self::take_unused) errors.
    pub fn fail(&self, worker: &mut Worker, failure: &Failure, error: E) -> Vec<E> {
        worker.report_failure(failure, Some(self.keep(error)));
        self.take_unused()
    }

    fn keep(&self, error: E) -> KeptError {
        let errors = &mut *self.0.lock();
        errors.last_id += 1;
        errors.kept.insert(errors.last_id, error);
        KeptError { id: errors.last_id, unused: errors.sender.clone() }
    }

    /// Removes and returns the errors that no worker will ask for, which the caller can drop where that is safe. Call it
    /// when a worker ends.
    pub fn take_unused(&self) -> Vec<E> {
        let errors = &mut *self.0.lock();
        let mut unused = Vec::new();
        for id in errors.unused.try_iter() {
            if let Some(error) = errors.kept.remove(&id) {
                unused.push(error);
            }
        }
        unused
    }

    /// Removes and returns the error for the worker's `Report` or `Fail` action. There is none after a
    /// [timeout](Worker::timeout_error).
    pub fn take(&self, worker: &Worker) -> Option<E> {
        let id = worker.failed()?.kept.as_ref()?.id;
        self.0.lock().kept.remove(&id)
    }

    /// Removes and returns all errors, once the run has ended.
    pub fn take_all(&self) -> Vec<E> {
        std::mem::take(&mut self.0.lock().kept).into_values().collect()
    }
}

impl<E> Default for KeptErrors<E> {
    fn default() -> Self {
        let (sender, unused) = channel();
        Self(Mutex::new(Errors { kept: BTreeMap::new(), last_id: 0, unused, sender }))
    }
}

impl<E> fmt::Debug for KeptErrors<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("KeptErrors")
    }
}
