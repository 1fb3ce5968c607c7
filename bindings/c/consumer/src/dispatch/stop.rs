//! Passes stop requests from signal handlers to the engine. A signal handler cannot call the engine's `stop` directly,
//! because that takes locks and allocates.

use std::sync::atomic::{AtomicI32, AtomicU64, AtomicUsize, Ordering::SeqCst};
use std::sync::{Arc, Weak};
use std::time::Duration;

use cursus_bindings_common::signal_handlers::StopRequest;
use cursus_bindings_common::{Client, Timeout, fork, runtime};
use cursus_consumer::{Result, State, StopSignal as Signal};
use tokio::task::JoinHandle;

use super::stop_channel::{Sender, channel};

/// The timeout value that means that no stop has been requested.
const NOT_REQUESTED: u64 = u64::MAX;

/// The shortest stop timeout that has been requested, and the shortest that has been passed to the engine, in
/// milliseconds. Only the shortest matters, because a later stop request cannot extend the timeout.
struct Timeouts {
    requested: AtomicU64,
    applied: AtomicU64,
    /// The number of the signal that `stop_on_signals` has received, or 0. It is stored before its timeout.
    signal: AtomicI32,
}

impl Timeouts {
    fn apply(&self, client: &Client) -> Result<()> {
        let requested = self.requested.load(SeqCst);
        if let Some(signal) = Signal::from_number(self.signal.load(SeqCst)) {
            client.driver()?.note_stop_signal(signal);
        }
        if requested < self.applied.load(SeqCst) {
            client.stop(Timeout::from_duration(Duration::from_millis(requested)))?;
            self.applied.fetch_min(requested, SeqCst);
        }
        Ok(())
    }
}

/// The task that stops the consumer, and the channel through which `request` wakes it.
pub(crate) struct StopSignal {
    process: u32,
    client: Weak<Client>,
    timeouts: Arc<Timeouts>,
    event: Sender,
    /// The number of `request` calls in progress. `drop` waits for them, because the stop can make another thread free
    /// the consumer before they have returned.
    callers: AtomicUsize,
    /// The background task that passes stop requests to the engine. `None` only while this struct is being dropped.
    task: Option<JoinHandle<()>>,
}

impl StopSignal {
    pub(crate) fn new(client: &Arc<Client>) -> Result<Self> {
        let timeouts =
            Arc::new(Timeouts { requested: NOT_REQUESTED.into(), applied: NOT_REQUESTED.into(), signal: 0.into() });
        let (event, receiver) = channel()?;

        let client = Arc::downgrade(client);
        let stopped = Weak::clone(&client);
        let pending = Arc::clone(&timeouts);
        let task = runtime::handle()?.spawn(async move {
            while receiver.signalled().await {
                let Some(client) = stopped.upgrade() else { return };
                if pending.apply(&client).is_err() {
                    return;
                }
            }
        });
        Ok(Self {
            process: fork::process_id(),
            client,
            timeouts,
            event,
            callers: AtomicUsize::new(0),
            task: Some(task),
        })
    }

    /// Records a stop request and wakes the background task that passes it to the engine. Returns false in a forked
    /// child. This must stay async-signal-safe: only atomics and one `write`. The descriptor is never full, so the
    /// write cannot fail and change `errno`.
    pub(crate) fn request(&self, timeout_ms: u64) -> bool {
        if self.process != fork::process_id() {
            return false;
        }
        let timeout_ms = timeout_ms.min(NOT_REQUESTED - 1);
        self.callers.fetch_add(1, SeqCst);
        let shortest_before = self.timeouts.requested.fetch_min(timeout_ms, SeqCst);
        if timeout_ms < shortest_before {
            self.event.signal();
        }
        self.callers.fetch_sub(1, SeqCst);
        true
    }

    /// Passes a pending stop request to the engine without waiting for the background task. Call this before dequeuing,
    /// so that no record is delivered after `cursus_consumer_stop` has returned.
    pub(crate) fn apply(&self, client: &Client) -> Result<()> {
        self.timeouts.apply(client)
    }
}

impl StopRequest for StopSignal {
    fn on_signal(&self, signal: Signal, timeout_ms: u64) {
        self.timeouts.signal.store(signal.number(), SeqCst);
        self.request(timeout_ms);
        // The task must log the signal even if an earlier request had a shorter timeout.
        self.event.signal();
    }

    fn is_open(&self) -> bool {
        let Some(client) = self.client.upgrade() else { return false };
        client.consumer().is_ok_and(|consumer| consumer.state() != State::Closed)
    }
}

impl Drop for StopSignal {
    fn drop(&mut self) {
        if self.process != fork::process_id() {
            std::mem::forget(self.task.take());
            return;
        }
        while self.callers.load(SeqCst) > 0 {
            std::thread::yield_now();
        }
        if let Some(task) = &self.task {
            task.abort();
        }
    }
}
