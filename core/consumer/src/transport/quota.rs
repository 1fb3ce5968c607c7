//! Decides which of a consumer's requests go first when a broker refuses them because of the principal's quota: those of
//! the membership, then the writes, then the fetches, and then the lookups and the watcher's checks.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use cursus_nonpoison::Mutex;
use cursus_wire::BrokerError;
use tokio::time::{Duration, Instant, sleep, timeout};
use tokio_util::task::TaskTracker;
use tokio_util::task::task_tracker::TaskTrackerToken;

use crate::health::Health;
use crate::transport::error::RequestError;

/// The delay before a refused request is repeated. A refusal uses none of the quota.
const DELAY: Duration = Duration::from_millis(100);

/// How long a lookup waits for the quota. Its caller then reports the refusal, and starts again.
const LOOKUP_WAIT: Duration = Duration::from_secs(3);

/// For how long after a refusal the consumer saves the requests that only shorten its latency.
const CAUTION: Duration = Duration::from_secs(600);

/// When a broker last refused a request because of each kind of limit.
#[derive(Default)]
struct Refusals {
    rate: Option<Instant>,
    in_flight: Option<Instant>,
}

/// Each tracker has a token for every refused request that will be repeated.
pub(crate) struct Quota {
    members: TaskTracker,
    writes: TaskTracker,
    fetches: TaskTracker,
    is_closing: AtomicBool,
    refusals: Mutex<Refusals>,
    health: Arc<Health>,
}

impl Quota {
    pub(crate) fn new(health: Arc<Health>) -> Self {
        // Only a closed tracker ends a wait. It still gives out tokens.
        let closed = || {
            let tracker = TaskTracker::new();
            tracker.close();
            tracker
        };
        Self {
            members: closed(),
            writes: closed(),
            fetches: closed(),
            is_closing: AtomicBool::new(false),
            refusals: Mutex::default(),
            health,
        }
    }

    /// Repeats a refused membership request for up to `limit`, and holds back the fetches meanwhile. They could otherwise
    /// use the whole quota, until the session expires.
    pub(super) async fn call_as_member<T, F: Future<Output = Result<T, RequestError>>>(
        &self,
        limit: Duration,
        send: impl Fn() -> F,
    ) -> Result<T, RequestError> {
        self.repeat(limit, |_| Some(self.members.token()), send, || true).await
    }

    /// Like [`call_as_member`](Self::call_as_member), but only until a close begins. A refused join has created no member,
    /// so the close need not wait for it.
    pub(super) async fn join<T, F: Future<Output = Result<T, RequestError>>>(
        &self,
        limit: Duration,
        send: impl Fn() -> F,
    ) -> Result<T, RequestError> {
        self.repeat(limit, |_| Some(self.members.token()), send, || !self.is_closing.load(Relaxed)).await
    }

    /// Repeats a refused request that a write needs for up to `limit`, and holds back the fetches meanwhile. Nothing
    /// after a record can be committed until its dead letter or its outputs are written.
    pub(crate) async fn call_for_writes<T, F: Future<Output = Result<T, RequestError>>>(
        &self,
        limit: Duration,
        send: impl Fn() -> F,
    ) -> Result<T, RequestError> {
        let send_after_members = || async {
            self.members.wait().await;
            send().await
        };
        // A fetch request has few bytes, so a large write gains nothing if the healthy partitions wait for it.
        let priority = |error: &BrokerError| (!error.lacks_quota_bytes()).then(|| self.writes.token());
        self.repeat(limit, priority, send_after_members, || true).await
    }

    /// Repeats a refused lookup, unless a fetch needs the quota or a close has begun. A caller that gets the refusal starts
    /// its sequence of requests again, so a joining member might never find enough quota for all of them at once.
    pub(super) async fn look_up<T, F: Future<Output = Result<T, RequestError>>>(
        &self,
        send: impl Fn() -> F,
    ) -> Result<T, RequestError> {
        self.repeat(LOOKUP_WAIT, |_| None, send, || self.fetches.is_empty() && !self.is_closing.load(Relaxed)).await
    }

    /// After each refusal, holds the token that `priority` returns for it until the next response.
    async fn repeat<T, F: Future<Output = Result<T, RequestError>>>(
        &self,
        limit: Duration,
        priority: impl Fn(&BrokerError) -> Option<TaskTrackerToken>,
        send: impl Fn() -> F,
        may_repeat: impl Fn() -> bool,
    ) -> Result<T, RequestError> {
        let deadline = Instant::now() + limit;
        let mut _token;
        loop {
            let error = match send().await {
                Err(RequestError::Broker(error)) if error.is_throttled() => error,
                result => return result,
            };
            self.on_refusal(&error);
            self.health.on_throttled(&error);
            if !may_repeat() || Instant::now() >= deadline {
                return Err(RequestError::Broker(error));
            }
            _token = priority(&error);
            sleep(DELAY).await;
            if !may_repeat() {
                return Err(RequestError::Broker(error));
            }
        }
    }

    /// Waits until neither the membership nor a write needs the quota. Each fetch calls this first.
    pub(crate) async fn wait_to_fetch(&self) {
        self.writes.wait().await;
        self.members.wait().await;
    }

    /// Like [`wait_to_fetch`](Self::wait_to_fetch), and also lets the refused fetches go first. That wait is limited, because
    /// a repeated fetch may be a long poll.
    pub(crate) async fn wait_to_check(&self) {
        let _ = timeout(LOOKUP_WAIT, self.fetches.wait()).await;
        self.wait_to_fetch().await;
    }

    /// Returns a token that a refused fetch holds until it gets another response.
    pub(crate) fn on_fetch_refused(&self) -> TaskTrackerToken {
        self.fetches.token()
    }

    pub(crate) fn on_refusal(&self, error: &BrokerError) {
        let Refusals { rate, in_flight } = &mut *self.refusals.lock();
        let last = if error.exceeds_quota_in_flight() { in_flight } else { rate };
        *last = Some(Instant::now());
    }

    /// Whether the principal has recently exceeded its requests or bytes per second.
    pub(crate) fn limits_rate(&self) -> bool {
        self.refusals.lock().rate.is_some_and(|time| time.elapsed() < CAUTION)
    }

    /// Whether the principal has recently had too many requests in flight. Each long poll is one.
    pub(crate) fn limits_requests_in_flight(&self) -> bool {
        self.refusals.lock().in_flight.is_some_and(|time| time.elapsed() < CAUTION)
    }

    /// Stops repeating joins and lookups, because a close waits for the join that is under way.
    pub(crate) fn on_close(&self) {
        self.is_closing.store(true, Relaxed);
    }
}
