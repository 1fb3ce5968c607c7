//! Counts a response in the `bytes` statistic, even if its records never reach the buffer.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use crate::{health::Health, transport::Head};

/// A fetch response or a stream's frame. It is counted when this is dropped, so also if its fetcher is aborted.
pub(super) struct Download {
    health: Arc<Health>,
    bytes: AtomicU64,
}

impl Download {
    pub(super) fn new(health: Arc<Health>) -> Self {
        Self { health, bytes: AtomicU64::new(0) }
    }

    pub(super) fn on_head(&self, head: Head) {
        self.bytes.store(head.decompressed_length.unwrap_or(head.length) as u64, Relaxed);
    }

    pub(super) fn on_no_records(&self) {
        self.bytes.store(0, Relaxed);
    }
}

impl Drop for Download {
    fn drop(&mut self) {
        self.health.status().fetched_bytes += *self.bytes.get_mut();
    }
}
