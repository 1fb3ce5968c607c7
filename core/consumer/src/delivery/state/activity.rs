//! Measurements of handler calls and rebalances.

use tokio::time::{Duration, Instant};

use crate::{health::Reason, histogram::Histogram, types::State, types::TopicPartition};

/// Since when the oldest record of a run has been waiting, and why.
#[derive(Clone)]
pub(crate) struct OldestWait {
    pub(crate) since: Instant,
    pub(crate) reason: Reason,
}

/// A partition of an output topic, and since when it has acknowledged none of the outputs that wait for it.
#[derive(Debug, Clone)]
pub(crate) struct OutputWait {
    pub(crate) partition: TopicPartition,
    pub(crate) since: Instant,
}

/// A call that is still running, although a rebalance has taken its partition.
#[derive(Clone)]
pub(crate) struct LostCall {
    pub(crate) partition: TopicPartition,
    pub(crate) offset: u64,
    pub(crate) since: Instant,
}

#[derive(Clone, Default)]
pub(crate) struct Activity {
    pub(crate) handler_seconds: Histogram,
    /// The part of `handler_seconds` whose calls were cancelled.
    pub(crate) cancelled_seconds: Histogram,
    pub(crate) handler_retries: u64,
    pub(crate) handler_failures: u64,
    pub(crate) handler_timeouts: u64,
    pub(crate) dead_letters: u64,
    pub(crate) outputs: u64,
    pub(crate) skipped_outputs: u64,
    pub(crate) repeated_outputs: u64,
    pub(crate) pending_output_bytes: u64,
    /// `None` while no output has waited more than briefly.
    pub(crate) output_wait: Option<OutputWait>,
    pub(crate) handlers_in_flight: u64,
    /// The records that runs have taken from the buffer, which happens long before their calls.
    pub(crate) taken_records: u64,
    /// The records whose handler call has succeeded.
    pub(crate) handled_records: u64,
    /// The records or batches that wait for a dependency or the failure budget.
    pub(crate) waiting: usize,
    /// `None` while no record has waited more than briefly.
    pub(crate) backoff: Option<OldestWait>,
    /// Records keep waiting, and no call succeeds.
    pub(crate) is_failing: bool,
    /// A call has waited for a thread for this handler timeout, in which no call has returned or got one.
    pub(crate) thread_wait: Option<Duration>,
    /// Why no worker process can take a call. It quotes no message of the application.
    pub(crate) worker_wait: Option<String>,
    /// The handlers exceeded `max_poll_interval_ms`, and no call has finished since.
    pub(crate) have_handlers_stalled: bool,
    /// The oldest such call. It keeps its slot, and its key or partition if that returns.
    pub(crate) lost_call: Option<LostCall>,
    /// The lost call that has held its key, partition or records longest, and since when it has held them.
    pub(crate) holding_call: Option<LostCall>,
    /// Every thread of the run is in an abandoned call.
    pub(crate) is_out_of_threads: bool,
    pub(crate) has_handler_timeout: bool,
    pub(crate) rebalance_seconds: Histogram,
    /// The first assignment is complete.
    pub(crate) has_run: bool,
    rebalancing_since: Option<Instant>,
}

impl Activity {
    pub(super) fn on_state(&mut self, state: State) {
        match state {
            State::Rebalancing if self.has_run && self.rebalancing_since.is_none() => {
                self.rebalancing_since = Some(Instant::now());
            }
            State::Running => {
                self.has_run = true;
                if let Some(since) = self.rebalancing_since.take() {
                    self.rebalance_seconds.observe(since.elapsed());
                }
            }
            _ => {}
        }
    }
}
