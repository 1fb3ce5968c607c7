//! The interface through which fetchers fill the prefetch buffer: they reserve memory, then push the fetched records.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use cursus_wire::RecordBatch;
use tokio::sync::{futures::OwnedNotified, oneshot};
use tokio::time::Instant;

use super::state::{Counts, Demand, Monitor, Size, Stale};
use crate::batch::AssignmentEpoch;
use crate::types::TopicPartition;

pub(crate) struct Intake(pub(super) Arc<Monitor>);

impl Intake {
    /// Waits until the partition is neither paused nor at its end, may read ahead, and has memory for that. Cancel safe.
    pub(crate) async fn reserve(
        &self,
        partition: &TopicPartition,
        epoch: AssignmentEpoch,
        fetch_epoch: u64,
        demand: Demand,
    ) -> Result<Reservation, Stale> {
        let monitor = &self.0;
        let allocation = loop {
            let resumed = monitor.resumed.notified();
            {
                let buffer = &mut monitor.lock_settling_leases().buffer;
                let state = buffer.current(partition, epoch).ok_or(Stale)?;
                if state.fetch_epoch != fetch_epoch {
                    return Err(Stale);
                }
                if !state.is_fetched_to_end() {
                    break buffer.request(partition, demand).ok_or(Stale)?;
                }
            }
            resumed.await;
        };

        // The channel's sender is dropped if the fetcher becomes stale or the consumer closes.
        let Size { records, bytes } = Queued { monitor, allocation }.size().await?;
        let reserved = Reserved { monitor: monitor.clone(), records, bytes: bytes.into(), arriving: 0.into() };
        Ok(Reservation(Arc::new(reserved)))
    }

    /// The size that the frames of a partition's stream should have.
    pub(crate) fn frame_bytes(&self, partition: &TopicPartition) -> u64 {
        let buffer = &self.0.lock_keeping_leases().buffer;
        let Some(state) = buffer.get(partition) else { return 0 };
        buffer.budget.read_ahead.frame_bytes(state, buffer.budget.buffered())
    }

    /// Whether a stream's frame is one of several that exceed their partitions' shares.
    pub(crate) fn is_flood(&self, partition: &TopicPartition, bytes: u64) -> bool {
        let buffer = &self.0.lock_settling_leases().buffer;
        let Some(state) = buffer.get(partition) else { return false };
        buffer.budget.read_ahead.is_flood(state, bytes, buffer.budget.buffered())
    }

    /// When the partition was last paused or resumed, except by handlers that have stalled.
    pub(crate) fn pause_changed_at(&self, partition: &TopicPartition) -> Option<Instant> {
        self.0.lock_keeping_leases().buffer.get(partition)?.pause_changed_at
    }

    /// Whether a stream's frame would take a partition beyond its read-ahead.
    pub(crate) fn is_too_far_ahead(&self, partition: &TopicPartition, bytes: u64) -> bool {
        let buffer = &self.0.lock_settling_leases().buffer;
        buffer.get(partition).is_some_and(|state| buffer.budget.is_too_far_ahead(state, bytes))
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
        let mut inner = self.0.lock_settling_leases();
        let bytes = reserved.bytes.swap(0, Relaxed);
        let arriving = reserved.arriving.swap(0, Relaxed);
        inner.buffer.budget.release(bytes, arriving);
        if inner.is_closing() { Err(Stale) } else { inner.buffer.push(partition, epoch, fetch_epoch, batch) }
    }

    /// Whether any fetcher waits for memory, or soon may.
    pub(crate) fn is_contended(&self) -> bool {
        self.0.lock_settling_leases().buffer.budget.is_contended()
    }

    pub(crate) fn counts(&self) -> Counts {
        self.0.lock_settling_leases().buffer.counts()
    }
}

/// Buffer memory for one fetch. Dropping it releases the memory.
pub(crate) struct Reservation(Arc<Reserved>);

/// The memory reserved for one fetch. Its counters change only under the delivery lock.
struct Reserved {
    monitor: Arc<Monitor>,
    records: u32,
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
    /// How many records a fetch may request.
    pub(crate) fn records(&self) -> u32 {
        self.0.records
    }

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
        let Reserved { monitor, bytes, arriving, .. } = &*self.reserved;
        let buffer = &mut monitor.lock_settling_leases().buffer;
        // Grow the reservation to the response's actual size before waiting, so that new fetches cannot take the memory
        // that becomes free.
        let reserved = bytes.fetch_max(length, Relaxed);
        buffer.budget.grow(length.saturating_sub(reserved));

        while !buffer.budget.admit(length, arriving.load(Relaxed)) {
            if !buffer.evict_for(length) {
                return Some(buffer.budget.freed());
            }
        }
        arriving.fetch_add(length, Relaxed);
        None
    }

    /// Releases the memory of a response whose connection failed.
    pub(crate) fn lost(&self) {
        let buffer = &mut self.reserved.monitor.lock_settling_leases().buffer;
        // If the duplicate fetch on another connection has finished first, adding its records to the buffer has already
        // released this memory. `min` prevents releasing it twice.
        let length = self.length.swap(0, Relaxed).min(self.reserved.arriving.load(Relaxed));
        self.reserved.arriving.fetch_sub(length, Relaxed);
        buffer.budget.release(0, length);
    }
}

impl Drop for Reserved {
    fn drop(&mut self) {
        if *self.bytes.get_mut() > 0 {
            let budget = &mut self.monitor.lock_settling_leases().buffer.budget;
            budget.release(*self.bytes.get_mut(), *self.arriving.get_mut());
        }
    }
}

/// A fetcher's wait for memory. If the fetcher is cancelled just after the memory was reserved, dropping this releases
/// it.
struct Queued<'a> {
    monitor: &'a Monitor,
    allocation: oneshot::Receiver<Size>,
}

impl Queued<'_> {
    async fn size(&mut self) -> Result<Size, Stale> {
        (&mut self.allocation).await.map_err(|_| Stale)
    }
}

impl Drop for Queued<'_> {
    fn drop(&mut self) {
        self.allocation.close();
        if let Ok(size) = self.allocation.try_recv() {
            self.monitor.lock_settling_leases().buffer.budget.release(size.bytes, 0);
        }
    }
}
