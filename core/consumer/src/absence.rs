//! Decides when to believe brokers that deny a topic, a group or a feature. A restarted broker denies them until it has
//! recovered, and it cannot recover before enough other brokers are back.

use tokio::time::{Duration, Instant};

use crate::job::{Event, Reason};
use crate::shared::Shared;
use crate::sightings::{RECOVERY_TIMEOUT, Subject};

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
        let is_doubtful = !shared.settings.is_missing_timeout_explicit() && sightings.doubts_denial(&self.subject);
        let since = *self.since.get_or_insert_with(Instant::now);
        if requested.saturating_duration_since(sightings.since_last_disconnect(since)) < timeout(shared) {
            return false;
        }
        if is_doubtful && sightings.take_warning(&self.subject) {
            let (subject, minutes) = (&self.subject, RECOVERY_TIMEOUT.as_secs() / 60);
            let setting = shared.settings.spelled("topic_missing_timeout_ms");
            tracing::warn!(
                target: "cursus_consumer::stalled",
                "the reachable brokers report {subject} as missing, but may still be recovering from a restart, so the \
                 consumer waits for up to {minutes} minutes. Start all brokers, or set {setting} to choose the limit"
            );
        }
        !is_doubtful
    }

    /// Marks a job as incomplete if the subject that it gives up on may be missing only because of a restart. A pattern
    /// needs this, because its topics may also be deleted, or not exist yet, without any fault.
    pub(crate) fn leave_job_incomplete_if_restarted(&self, shared: &Shared) {
        if shared.health.sightings.suspects_restart(&self.subject) {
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
        let remaining = self.duration().map(|duration| timeout(shared).saturating_sub(duration));
        remaining.filter(|remaining| !remaining.is_zero()).map_or(delay, |remaining| remaining.min(delay))
    }
}

fn timeout(shared: &Shared) -> Duration {
    Duration::from_millis(shared.settings.topic_missing_timeout_ms())
}
