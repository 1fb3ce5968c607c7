//! The interface through which fetchers fill the prefetch buffer: they reserve memory, then push the fetched records.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use cursus_wire::RecordBatch;
use tokio::sync::{futures::OwnedNotified, oneshot};

use super::state::{Counts, Monitor, Stale};
use crate::batch::AssignmentEpoch;
use crate::types::TopicPartition;

pub(crate) struct Intake(pub(super) Arc<Monitor>);

impl Intake {
    /// Waits until the partition is neither paused nor at its end, and `estimate` bytes are available. Cancel safe.
    pub(crate) async fn reserve(
        &self,
        partition: &TopicPartition,
        epoch: AssignmentEpoch,
        fetch_epoch: u64,
        estimate: u64,
    ) -> Result<Reservation, Stale> {
        let (monitor, estimate) = (&self.0, estimate.min(self.0.config.max_buffered));
        let queued = loop {
            let resumed = monitor.resumed.notified();
            {
                let buffer = &mut monitor.lock().buffer;
                let state = buffer.current(partition, epoch).filter(|state| state.fetch_epoch == fetch_epoch);
                let state = state.ok_or(Stale)?;
                if !state.is_parked() && !state.is_fetched_to_end() {
                    let is_starved = state.buffered == 0;
                    break buffer.budget.reserve(partition, estimate, is_starved).inspect(|_| buffer.grant());
                }
            }
            resumed.await;
        };
        if let Some(granted) = queued {
            // The wait fails if the consumer closes, because that drops the channel's sender.
            (&mut Queued { monitor, estimate, granted }.granted).await.map_err(|_| Stale)?;
        }
        Ok(Reservation(Arc::new(Reserved { monitor: monitor.clone(), bytes: estimate.into(), arriving: 0.into() })))
    }

    /// Adds fetched records to the buffer and releases the memory reserved for them. Returns the next offset to fetch.
    pub(crate) fn push(
        &self,
        partition: &TopicPartition,
        epoch: AssignmentEpoch,
        fetch_epoch: u64,
        batch: RecordBatch,
        Reservation(reserved): Reservation,
    ) -> Result<u64, Stale> {
        let mut inner = self.0.lock();
        inner.buffer.budget.release(reserved.bytes.swap(0, Relaxed), reserved.arriving.swap(0, Relaxed));
        let result =
            if inner.is_closing() { Err(Stale) } else { inner.buffer.push(partition, epoch, fetch_epoch, batch) };
        inner.buffer.grant();
        self.0.notify_if(matches!(result, Ok((_, true))), inner);
        result.map(|(next, _)| next)
    }

    /// Whether any fetcher waits for memory.
    pub(crate) fn has_waiters(&self) -> bool {
        self.0.lock().buffer.budget.has_waiters()
    }

    pub(crate) fn counts(&self) -> Counts {
        self.0.lock().buffer.counts()
    }
}

/// Buffer memory for one fetch. Dropping it releases the memory.
pub(crate) struct Reservation(Arc<Reserved>);

/// The memory reserved for one fetch. Its counters change only under the delivery lock.
struct Reserved {
    monitor: Arc<Monitor>,
    bytes: AtomicU64,
    /// The total size of the responses being read. There can be two if the fetch was hedged (sent on a second
    /// connection).
    arriving: AtomicU64,
}

/// Accounts for the memory of a fetch response while it is read from one connection.
pub(crate) struct Arrival {
    reserved: Arc<Reserved>,
    length: AtomicU64,
}

impl Reservation {
    pub(crate) fn arrival(&self) -> Arrival {
        Arrival { reserved: Arc::clone(&self.0), length: 0.into() }
    }
}

impl Arrival {
    /// Waits until the response's actual size fits into the buffer. This bounds memory even if the estimates of all
    /// partitions are too low.
    pub(crate) async fn admit(&self, length: u64) {
        while let Some(freed) = self.try_admit(length) {
            freed.await;
        }
        self.length.store(length, Relaxed);
    }

    fn try_admit(&self, length: u64) -> Option<OwnedNotified> {
        let Reserved { monitor, bytes, arriving } = &*self.reserved;
        let buffer = &mut monitor.lock().buffer;
        // Grow the reservation to the response's actual size before waiting, so that new fetches cannot take the memory
        // that becomes free.
        buffer.budget.grow(length.saturating_sub(bytes.fetch_max(length, Relaxed)));
        while !buffer.budget.admit(length, arriving.load(Relaxed)) {
            if !buffer.evict_parked() {
                return Some(buffer.budget.freed());
            }
        }
        arriving.fetch_add(length, Relaxed);
        None
    }

    /// Releases the memory of a response whose connection failed.
    pub(crate) fn lost(&self) {
        let buffer = &mut self.reserved.monitor.lock().buffer;
        // If the duplicate fetch on another connection has finished first, adding its records to the buffer has already
        // released this memory. `min` prevents releasing it twice.
        let length = self.length.swap(0, Relaxed).min(self.reserved.arriving.load(Relaxed));
        self.reserved.arriving.fetch_sub(length, Relaxed);
        buffer.budget.release(0, length);
        buffer.grant();
    }
}

impl Drop for Reserved {
    fn drop(&mut self) {
        if *self.bytes.get_mut() > 0 {
            release(&self.monitor, *self.bytes.get_mut(), *self.arriving.get_mut());
        }
    }
}

/// A fetcher's wait for memory. If the fetcher is cancelled just after the memory was granted, dropping this releases
/// it.
struct Queued<'a> {
    monitor: &'a Monitor,
    estimate: u64,
    granted: oneshot::Receiver<()>,
}

impl Drop for Queued<'_> {
    fn drop(&mut self) {
        self.granted.close();
        if self.granted.try_recv().is_ok() {
            release(self.monitor, self.estimate, 0);
        }
    }
}

fn release(monitor: &Monitor, reserved: u64, arriving: u64) {
    let buffer = &mut monitor.lock().buffer;
    buffer.budget.release(reserved, arriving);
    buffer.grant();
}
