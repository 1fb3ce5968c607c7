//! Detects that no broker has been usable for ten seconds, and logs one warning per outage.
//!
//! The warning has its own log target, because the bindings show it even if the application has not configured logging.

use cursus_nonpoison::Mutex;
use tokio::time::{Duration, Instant};

use crate::logging;

const WARN_AFTER: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(crate) struct BrokerOutage(Mutex<State>);

#[derive(Default)]
struct State {
    last_progress: Option<Instant>,
    /// The start of the outage: when the first request that failed since `last_progress` was sent, but no earlier than
    /// `last_progress`.
    since: Option<Instant>,
    cause: String,
    /// Whether any broker has responded since the outage started.
    has_response: bool,
    is_reported: bool,
    /// The error of the last request that no broker responded to. It is cleared when any broker responds.
    unreachable: Option<String>,
}

impl State {
    fn deadline(&self) -> Option<Instant> {
        if self.is_reported {
            return None;
        }
        self.since.map(|since| since + WARN_AFTER)
    }
}

impl BrokerOutage {
    /// Records that a leader or coordinator served a request, which ends the outage.
    pub(crate) fn record_progress(&self) {
        let mut state = self.0.lock();
        let ended = std::mem::take(&mut *state);
        state.last_progress = Some(Instant::now());
        drop(state);
        if ended.is_reported {
            logging::info!(target: "cursus_consumer::outage", "a broker is usable again");
        }
    }

    /// Records that a broker responded, but only with metadata or an error.
    pub(crate) fn record_response(&self) {
        let mut state = self.0.lock();
        state.has_response = true;
        state.unreachable = None;
    }

    /// Forgets the failures so far, so that only new ones lead to a warning.
    pub(crate) fn dismiss(&self) {
        self.0.lock().since = None;
    }

    /// Records that a request that any broker could have served got no response.
    pub(crate) fn record_unreachable(&self, cause: &str) {
        self.0.lock().unreachable = Some(cause.to_owned());
    }

    /// Returns the cause while no broker is reachable.
    pub(crate) fn unreachable(&self) -> Option<String> {
        self.0.lock().unreachable.clone()
    }

    /// Records that a request that began at `started` got no response, or a retryable error.
    pub(crate) fn record_failure(&self, started: Instant, cause: String) {
        let mut state = self.0.lock();
        if state.since.is_none() {
            state.since = state.last_progress.max(Some(started));
            state.has_response = false;
        }
        state.cause = cause;
    }

    /// Returns the time at which to call [`warn_if_due`](Self::warn_if_due).
    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.0.lock().deadline()
    }

    /// Logs the warning once the deadline has passed. `is_failing` says whether any operation is still being retried.
    /// If none is, and a broker has responded, the consumer is merely idle, so the outage ends without a warning.
    pub(crate) fn warn_if_due(&self, is_failing: bool) {
        let mut state = self.0.lock();
        if state.deadline().is_none_or(|deadline| deadline > Instant::now()) {
            return;
        }
        if state.has_response && !is_failing {
            state.since = None;
            return;
        }

        state.is_reported = true;
        let seconds = WARN_AFTER.as_secs();
        let cause = state.cause.clone();
        drop(state);
        logging::warn!(
            target: "cursus_consumer::outage",
            "no usable broker for {seconds} s: {cause}. Check that the brokers are reachable and healthy; the consumer keeps retrying"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn each_outage_is_reported_once_ten_seconds_after_its_first_request() {
        let outage = BrokerOutage::default();
        for _ in 0..2 {
            let started = Instant::now();
            tokio::time::advance(WARN_AFTER / 2).await;
            outage.record_failure(started, "timeout".to_owned());
            outage.warn_if_due(true);
            assert_eq!(outage.deadline(), Some(started + WARN_AFTER));
            tokio::time::advance(WARN_AFTER / 2).await;
            outage.warn_if_due(true);
            outage.record_failure(Instant::now(), "connection refused".to_owned());
            assert_eq!((outage.deadline(), outage.0.lock().is_reported), (None, true));
            outage.record_progress();
        }
    }

    #[tokio::test(start_paused = true)]
    async fn metadata_responses_suppress_the_warning_only_for_an_idle_consumer() {
        for is_failing in [false, true] {
            let outage = BrokerOutage::default();
            outage.record_failure(Instant::now(), "connection refused".to_owned());
            outage.record_response();
            tokio::time::advance(WARN_AFTER).await;
            outage.warn_if_due(is_failing);
            assert_eq!((outage.deadline(), outage.0.lock().is_reported), (None, is_failing));
        }
    }
}
