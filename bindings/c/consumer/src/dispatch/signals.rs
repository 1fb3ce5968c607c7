//! Registers a consumer with the signal handlers, until it closes or is freed.

use std::sync::{Arc, OnceLock, Weak};

use cursus_bindings_common::signal_handlers::{self, StopRequest};
use cursus_bindings_common::{Client, ForkGuard, runtime};
use cursus_consumer::{Result, State};
use tokio::task::JoinHandle;

use super::stop::StopSignal;

/// One consumer's use of the signals. It does nothing until `begin`.
pub(crate) struct SignalRegistration {
    stop: Arc<dyn StopRequest>,
    /// Ends the registration if the consumer closes by itself, as after a stop or a fatal error.
    watcher: OnceLock<ForkGuard<JoinHandle<()>>>,
}

impl SignalRegistration {
    pub(super) fn new(stop: Arc<StopSignal>) -> Self {
        Self { stop, watcher: OnceLock::new() }
    }

    pub(crate) fn begin(&self, client: &Arc<Client>, timeout_ms: u64) -> Result<()> {
        let consumer = client.open()?;
        let runtime = runtime::handle()?;
        signal_handlers::add(&self.stop, timeout_ms)?;

        let client = Arc::downgrade(client);
        let stop = Arc::clone(&self.stop);
        let watch = async move {
            while let Some(change) = next_change(&client) {
                change.await;
            }
            signal_handlers::remove(&stop);
        };
        self.watcher.get_or_init(|| ForkGuard::new(runtime.spawn(watch)));

        // Another thread may have closed the consumer meanwhile, and an earlier call's watcher has then finished.
        if consumer.state() == State::Closed {
            self.end();
        }
        Ok(())
    }

    /// Call this before reporting a failed call. A signal that was sent to the whole process group has also ended the
    /// handler's child processes, and the run must not give up their records.
    pub(crate) fn handle_pending(&self) {
        if self.watcher.get().is_some() {
            signal_handlers::handle_pending();
        }
    }

    pub(crate) fn end(&self) {
        let Some(Ok(watcher)) = self.watcher.get().map(ForkGuard::get) else { return };
        watcher.abort();
        signal_handlers::remove(&self.stop);
    }
}

impl Drop for SignalRegistration {
    fn drop(&mut self) {
        self.end();
    }
}

/// Returns a wait that does not keep the consumer alive, or `None` once the consumer is closed or freed.
fn next_change(client: &Weak<Client>) -> Option<impl Future<Output = ()> + use<>> {
    let client = client.upgrade()?;
    let driver = client.driver().ok()?;
    let change = driver.state_changed();
    (driver.consumer().state() != State::Closed).then_some(change)
}
