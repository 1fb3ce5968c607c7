//! Tracks when a connection last received data. A connection that a NAT or firewall dropped looks like a slow broker,
//! so a silent connection is not closed but marked as suspect: its requests are repeated on a second connection, and
//! new requests avoid it.

use std::sync::OnceLock;

use cursus_nonpoison::Mutex;
use tokio::time::{Duration, Instant, sleep_until};
use tokio_util::sync::CancellationToken;

use crate::transport::error::RequestError;

pub(crate) struct Liveness {
    activity: Mutex<Activity>,
    /// When connecting started.
    pub(in crate::transport) opened: Instant,
    /// Cancelled when the connection ends, if it was ever established.
    pub(in crate::transport) lost: CancellationToken,
    /// Cancelled when the connection turns out to lead to the wrong broker.
    pub(in crate::transport) misrouted: CancellationToken,
    /// The error of requests that arrive after the connection has failed. It is set before the connection is marked as
    /// dead.
    pub(in crate::transport) failure: OnceLock<RequestError>,
}

struct Activity {
    /// When data last arrived, or when connecting started.
    last: Instant,
    /// Backpressure has stopped the reading, so silence says nothing about the connection.
    is_paused: bool,
    /// When the connection was last marked as suspect.
    suspected: Option<Instant>,
}

impl Default for Liveness {
    fn default() -> Self {
        let opened = Instant::now();
        Self {
            activity: Mutex::new(Activity { last: opened, is_paused: false, suspected: None }),
            opened,
            lost: CancellationToken::new(),
            misrouted: CancellationToken::new(),
            failure: OnceLock::new(),
        }
    }
}

impl Liveness {
    pub(super) fn record_activity(&self, now: Instant) {
        let mut activity = self.activity.lock();
        activity.last = now;
        activity.is_paused = false;
    }

    /// Records that backpressure has stopped the reading. Until the next activity, the connection does not count as
    /// silent.
    pub(in crate::transport) fn pause(&self) {
        self.activity.lock().is_paused = true;
    }

    pub(in crate::transport) fn is_paused(&self) -> bool {
        self.activity.lock().is_paused
    }

    /// Waits until nothing has arrived for `duration`, counted from `since` at the earliest.
    pub(in crate::transport) async fn silence(&self, since: Instant, duration: Duration) {
        loop {
            let now = Instant::now();
            let last = match &*self.activity.lock() {
                Activity { is_paused: true, .. } => now,
                activity => activity.last.max(since),
            };
            if last + duration <= now {
                return;
            }
            sleep_until(last + duration).await;
        }
    }

    pub(in crate::transport) fn is_active_since(&self, then: Instant) -> bool {
        self.activity.lock().last > then
    }

    /// Marks the connection as suspect until the next activity.
    pub(in crate::transport) fn mark_suspect(&self) {
        self.activity.lock().suspected = Some(Instant::now());
    }

    pub(in crate::transport) fn is_suspect(&self) -> bool {
        let activity = self.activity.lock();
        activity.suspected.is_some_and(|suspected| activity.last <= suspected)
    }
}
