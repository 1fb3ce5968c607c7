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
            // Mark the current version as seen before checking, so that no change is missed.
            drop(changes.borrow_and_update());
            if condition(self) {
                wait.over = true;
                return;
            }
            // This cannot fail, because the cluster owns the sender.
            let _ = changes.changed().await;
            // Without this yield, a condition that changes the cluster would starve other tasks, including the caller's
            // timeout.
            tokio::task::yield_now().await;
        }
    }
}

/// Records the description of a wait that is dropped before it completes.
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
