//! A hash of the order and time of a simulation's events: connections, the bytes of requests and replies, and the
//! application's calls. A refactoring must not change it, so no event may contain a source location or `Debug` output.
//!
//! A simulation runs on one thread, which therefore keeps the hash.

use std::cell::RefCell;
use std::hash::{DefaultHasher, Hash, Hasher};

use cursus_consumer::{Batch, Failure, Record};
use tokio::time::Instant;

#[derive(Default)]
struct Recording {
    hasher: DefaultHasher,
    first_event_at: Option<Instant>,
}

thread_local! {
    static RECORDING: RefCell<Option<Recording>> = const { RefCell::new(None) };
}

/// Runs one simulation, and returns its outcome and its fingerprint.
pub fn fingerprinted<T>(simulate: impl FnOnce() -> T) -> (T, u64) {
    RECORDING.set(Some(Recording::default()));
    let outcome = simulate();
    let recording = RECORDING.take().expect("recordings are not nested");
    (outcome, recording.hasher.finish())
}

/// Counts time from the next event. A simulation with several runtimes needs that, because each has its own clock.
pub(crate) fn restart_clock() {
    RECORDING.with_borrow_mut(|recording| {
        if let Some(recording) = recording {
            recording.first_event_at = None;
        }
    });
}

/// Adds an event at the current simulated time, if a fingerprint is being taken.
pub(crate) fn add(event: impl Hash) {
    RECORDING.with_borrow_mut(|recording| {
        let Some(recording) = recording else { return };
        let now = Instant::now();
        let elapsed = now - *recording.first_event_at.get_or_insert(now);
        elapsed.hash(&mut recording.hasher);
        event.hash(&mut recording.hasher);
    });
}

/// Adds that the application has received a record.
pub(crate) fn add_record(record: &Record) {
    add((record.partition(), record.offset()));
}

/// Adds that the application has received a batch.
pub(crate) fn add_batch(batch: &Batch) {
    add(batch.len());
    for record in batch.iter() {
        add((record.partition(), record.offset()));
    }
}

/// Replaces a failure's source location, which would reach the fingerprint through its dead letter.
pub(crate) fn with_fixed_location(failure: Failure) -> Failure {
    failure.with_location("handler")
}
