//! Exposes the request log, and waits for conditions on the cluster.

use super::handle::Cluster;
use crate::state::journal::Request;

impl Cluster {
    /// The last 10,000 requests that the brokers received, oldest first.
    pub fn requests(&self) -> Vec<Request> {
        self.shared().read(|state| state.journal.requests())
    }

    /// Clears the request log.
    pub fn clear_requests(&self) {
        self.shared().change(|state| state.journal.clear());
    }

    /// Wire v2: returns how often a leader has asked another broker for a group's committed offset. It does so for each
    /// fetch, and ten times a second for an idle stream, unless it coordinates the group itself. A real broker opens
    /// a connection each time. A change of this count does not wake [`wait_for`](Self::wait_for).
    pub fn remote_offset_lookups(&self) -> u64 {
        self.shared().read(|state| state.remote_offset_lookups)
    }

    /// Waits until `condition` is true, checking it now and after every state change. It has no time limit, so wrap it
    /// in a timeout.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, for example by a timeout, the description `what` is listed in the cluster's `Debug`
    /// output (unless it is empty), to show which condition was never met.
    pub async fn wait_for(&self, what: &str, mut condition: impl FnMut(&Self) -> bool) {
        let mut wait = Wait { cluster: self, what, over: false };
        let mut changes = self.shared().watch();
        loop {
            // Mark all state changes so far as seen before checking the condition, so that no later one is missed.
            drop(changes.borrow_and_update());
            if condition(self) {
                wait.over = true;
                return;
            }
            // This cannot fail, because the cluster owns the sender.
            let _ = changes.changed().await;
            // A `condition` that itself changes the cluster wakes this loop at once. Yield, so that it cannot starve
            // other tasks or the caller's timeout.
            tokio::task::yield_now().await;
        }
    }
}

/// If a `wait_for` call is dropped before it completes, saves its description for the cluster's `Debug` output.
struct Wait<'a> {
    cluster: &'a Cluster,
    what: &'a str,
    over: bool,
}

impl Drop for Wait<'_> {
    fn drop(&mut self) {
        if !self.over && !self.what.is_empty() {
            self.cluster.shared().change(|state| state.timed_out_waits.push(self.what.to_owned()));
        }
    }
}
