//! Decides which of a consumer's requests go first when a broker refuses them because of the principal's quota: those of
//! the membership, then the fetches, and then the lookups.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use tokio::time::{Duration, Instant, sleep};
use tokio_util::task::TaskTracker;
use tokio_util::task::task_tracker::TaskTrackerToken;

use crate::transport::error::RequestError;

/// The delay before a refused request is repeated. A refusal uses none of the quota.
const DELAY: Duration = Duration::from_millis(100);

/// How long a lookup waits for the quota. Its caller then reports the refusal, and starts again.
const LOOKUP_WAIT: Duration = Duration::from_secs(3);

/// Each tracker has a token for every refused request that will be repeated.
pub(crate) struct Quota {
    members: TaskTracker,
    fetches: TaskTracker,
    is_closing: AtomicBool,
}

impl Default for Quota {
    fn default() -> Self {
        // Only a closed tracker ends a wait. It still gives out tokens.
        let members = TaskTracker::new();
        members.close();
        Self { members, fetches: TaskTracker::new(), is_closing: AtomicBool::new(false) }
    }
}

impl Quota {
    /// Repeats a refused membership request for up to `limit`, and holds back the fetches meanwhile. They could otherwise
    /// use the whole quota, until the session expires.
    pub(super) async fn call_as_member<T, F: Future<Output = Result<T, RequestError>>>(
        &self,
        limit: Duration,
        send: impl Fn() -> F,
    ) -> Result<T, RequestError> {
        self.repeat_before_fetches(limit, send, || true).await
    }

    /// Like [`call_as_member`](Self::call_as_member), but only until a close begins. A refused join has created no member,
    /// so the close need not wait for it.
    pub(super) async fn join<T, F: Future<Output = Result<T, RequestError>>>(
        &self,
        limit: Duration,
        send: impl Fn() -> F,
    ) -> Result<T, RequestError> {
        self.repeat_before_fetches(limit, send, || !self.is_closing.load(Relaxed)).await
    }

    async fn repeat_before_fetches<T, F: Future<Output = Result<T, RequestError>>>(
        &self,
        limit: Duration,
        send: impl Fn() -> F,
        is_needed: impl Fn() -> bool,
    ) -> Result<T, RequestError> {
        let deadline = Instant::now() + limit;
        let mut priority = None;
        loop {
            let result = send().await;
            if !is_throttled(&result) || Instant::now() >= deadline {
                return result;
            }
            priority.get_or_insert_with(|| self.members.token());
            sleep(DELAY).await;
            if !is_needed() {
                return result;
            }
        }
    }

    /// Repeats a refused lookup, unless a fetch needs the quota or a close has begun. A caller that gets the refusal starts
    /// its sequence of requests again, so a joining member might never find enough quota for all of them at once.
    pub(super) async fn look_up<T, F: Future<Output = Result<T, RequestError>>>(
        &self,
        send: impl Fn() -> F,
    ) -> Result<T, RequestError> {
        let deadline = Instant::now() + LOOKUP_WAIT;
        loop {
            let result = send().await;
            let may_wait = self.fetches.is_empty() && !self.is_closing.load(Relaxed) && Instant::now() < deadline;
            if !is_throttled(&result) || !may_wait {
                return result;
            }
            sleep(DELAY).await;
        }
    }

    /// Waits until no membership request needs the quota. Each fetch calls this first.
    pub(crate) async fn wait_for_members(&self) {
        self.members.wait().await;
    }

    /// Returns a token that a refused fetch holds until it gets another response.
    pub(crate) fn on_fetch_refused(&self) -> TaskTrackerToken {
        self.fetches.token()
    }

    /// Stops repeating joins and lookups, because a close waits for the join that is under way.
    pub(crate) fn on_close(&self) {
        self.is_closing.store(true, Relaxed);
    }
}

fn is_throttled<T>(result: &Result<T, RequestError>) -> bool {
    matches!(result, Err(RequestError::Broker(error)) if error.is_throttled())
}
