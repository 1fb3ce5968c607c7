//! The processor of slow brokers. Like real ones, they build a whole reply before they send any of it, and finish it even
//! if its connection has closed.

use std::sync::Arc;

use tokio::sync::Mutex;
use tokio::task::JoinHandle;
use tokio::time::{Duration, sleep};

/// Replies take turns, this many bytes at a time, so a small one overtakes the large ones.
const TURN_BYTES: usize = 64 << 10;

pub(super) struct Processor {
    bytes_per_second: u64,
    turn: Arc<Mutex<()>>,
}

impl Processor {
    pub(super) fn new(bytes_per_second: u64) -> Self {
        Self { bytes_per_second, turn: Arc::default() }
    }

    /// Starts to build a reply of this size. Dropping the handle does not stop the work.
    pub(super) fn build(&self, bytes: usize) -> JoinHandle<()> {
        let (turn, rate) = (Arc::clone(&self.turn), self.bytes_per_second as f64);
        tokio::spawn(async move {
            for built in (0..bytes).step_by(TURN_BYTES) {
                let _turn = turn.lock().await;
                sleep(Duration::from_secs_f64(TURN_BYTES.min(bytes - built) as f64 / rate)).await;
            }
        })
    }
}
