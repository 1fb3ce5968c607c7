//! Decides when to believe brokers that deny a topic, a group or a feature. A restarted broker denies them until it has
//! recovered, and it cannot recover before enough other brokers are back.

use tokio::time::{Duration, Instant};

use crate::end_outcome::{Event, Reason};
use crate::logging;
use crate::shared::Shared;
use crate::sightings::{RECOVERY_TIMEOUT, REPLAY_TIME, Subject};

/// How long brokers that may be recovering can deny something before a warning is logged.
const WARN_AFTER: Duration = Duration::from_secs(5);

/// Times the consecutive denials that one request and its retries get.
pub(crate) struct Absence {
    subject: Subject,
    since: Option<Instant>,
}

impl Absence {
    pub(crate) fn of(subject: Subject) -> Self {
        Self { subject, since: None }
    }

    /// Records a denial of a request that began at `requested`. Returns true if the subject now counts as missing.
    pub(crate) fn on_denial(&mut self, shared: &Shared, requested: Instant) -> bool {
        let sightings = &shared.health.sightings;
        shared.health.on_denial();
        let is_doubtful = sightings.doubts_denial(&self.subject);
        let since = *self.since.get_or_insert_with(Instant::now);
        let waited = requested.saturating_duration_since(sightings.since_last_disconnect(since));
        let is_extended = is_doubtful && !shared.settings.is_missing_timeout_explicit();
        if waited >= timeout(shared) && !is_extended {
            return true;
        }

        let is_long_wait = is_doubtful && waited >= WARN_AFTER;
        if is_long_wait && sightings.take_warning(&self.subject) {
            self.warn_of_wait(shared);
        }
        false
    }

    fn warn_of_wait(&self, shared: &Shared) {
        let subject = &self.subject;
        let minutes = RECOVERY_TIMEOUT.as_secs() / 60;
        let wait = if shared.settings.is_missing_timeout_explicit() {
            format!("{} s", timeout(shared).as_secs())
        } else if shared.health.sightings.has_vanished_in_a_restart(subject) {
            format!("up to {minutes} minutes")
        } else {
            format!("{} s once they have a quorum (up to {minutes} minutes without one)", REPLAY_TIME.as_secs())
        };
        let setting = shared.settings.spelled("topic_missing_timeout_ms");
        logging::warn!(
            target: "cursus_consumer::stalled",
            "the reachable brokers report {subject} as missing, but may still be recovering from a restart, so the \
             consumer waits for {wait}. Check that it exists and that all brokers are running, or set {setting} to \
             choose the limit"
        );
    }

    /// Whether a restart could explain any of the denials. That stays true when the time for a recovery is over.
    pub(crate) fn follows_restart(&self, shared: &Shared) -> bool {
        shared.health.sightings.has_doubted(&self.subject)
    }

    /// Marks a job as incomplete if the subject that it gives up on may be missing only because of a restart. A pattern
    /// needs this, because its topics may also be deleted, or not exist yet, without any fault.
    pub(crate) fn leave_incomplete_if_restarted(&self, shared: &Shared) {
        if self.follows_restart(shared) {
            shared.delivery.end.report(Event::Skipped(Reason::DeniedInRestart(self.subject.clone())));
        }
    }

    /// Records any other result.
    pub(crate) fn clear(&mut self) {
        self.since = None;
    }

    /// How long the subject has been denied, if it is.
    pub(crate) fn duration(&self) -> Option<Duration> {
        self.since.map(|since| since.elapsed())
    }

    /// Shortens a retry's delay so that a request is sent when `topic_missing_timeout_ms` expires.
    pub(crate) fn limit_delay(&self, shared: &Shared, delay: Duration) -> Duration {
        let Some(duration) = self.duration() else { return delay };
        let remaining = timeout(shared).saturating_sub(duration);
        if remaining.is_zero() { delay } else { remaining.min(delay) }
    }
}

fn timeout(shared: &Shared) -> Duration {
    Duration::from_millis(shared.settings.topic_missing_timeout_ms())
}
