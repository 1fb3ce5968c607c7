//! Tracks when the coordinator may expire a member and give its partitions to others.

use std::sync::Arc;

use cursus_nonpoison::Mutex;
use tokio::time::{Duration, Instant};

use crate::context::Context;

/// The earliest time at which a member's session can expire. Clones share it, as the topics of a multi-topic group do.
#[derive(Clone, Default)]
pub(super) struct SessionExpiry(Arc<Mutex<Option<Instant>>>);

impl SessionExpiry {
    /// `None` before the first join, and on Wire v1.
    pub(super) fn get(&self) -> Option<Instant> {
        *self.0.lock()
    }

    /// Records that the coordinator has accepted a join, sync or heartbeat. The session counts from when the request
    /// was `sent`, because the response may have been delayed.
    pub(super) fn renew(&self, cx: &Context, sent: Instant) {
        let renewed = sent + Duration::from_millis(cx.settings.expected_session_timeout_ms());
        // A Wire v1 coordinator that is down expires nobody and is never replaced. A member cannot tell that from a
        // network partition, so assuming an expiry would stop the whole group until that broker returns.
        let may_expire = cx.negotiator.protocol().replaces_coordinators();
        let mut expiry = self.0.lock();
        *expiry = if may_expire { (*expiry).max(Some(renewed)) } else { None };
    }

    /// Awaits a request, and renews the session if it succeeds.
    pub(super) async fn renew_by<T, E>(
        &self,
        cx: &Context,
        request: impl Future<Output = Result<T, E>>,
    ) -> Result<T, E> {
        let sent = Instant::now();
        let reply = request.await?;
        self.renew(cx, sent);
        Ok(reply)
    }
}
