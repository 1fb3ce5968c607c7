//! Records the evidence that a run's calls give about its dependencies. `verdict.rs` judges failures by that evidence.
//!
//! A call *reports* an outage by failing as unavailable. A *recovery*, the success of a waiting item, shows that the
//! dependency works. Any other success is weaker evidence, because the handler may have ignored that record.

use std::collections::BTreeMap;

use cursus_wire::Topic;
use tokio::time::Instant;

use super::assumed_outages::FailedRecords;
use super::budget::Savings;
use crate::handler::call::{BRIEF, Wait};

/// The evidence of one topic. A success counts from the start of its call, which may have begun before an outage.
#[derive(Default)]
pub(super) struct TopicEvidence {
    pub(super) last_success: Option<Instant>,
    /// When the topic last showed an outage: no call had succeeded since a lasting wait began, or such a wait ended in a
    /// success. A record that causes its own error produces neither sign.
    pub(super) last_outage: Option<Instant>,
    pub(super) failed_records: FailedRecords,
    pub(super) savings: Savings,
}

impl TopicEvidence {
    pub(super) fn has_success_since(&self, time: Instant) -> bool {
        self.last_success >= Some(time)
    }
}

/// The reports and successes since items began to wait. They are kept for the whole run, because its topics often share a
/// dependency, and until no item waits, also through a pause.
#[derive(Default)]
pub(crate) struct OutageEvidence {
    pub(super) reports_since_success: usize,
    /// An outage was reported, and no success since then has shown that the dependency works for some records.
    pub(super) may_be_total: bool,
    /// The time of the last success. While the run backs off, only a recovery sets it and resets `reports_since_success`.
    last_success: Option<Instant>,
    last_recovery: Option<Instant>,
}

impl OutageEvidence {
    pub(super) fn on_report(&mut self) {
        self.reports_since_success += 1;
        self.may_be_total = true;
    }

    /// Notes the success of an item that was not waiting.
    pub(super) fn on_success(&mut self, has_failure_ratio: bool, is_backing_off: bool, now: Instant) {
        // With `max_failure_ratio`, the application has asked to give up on bad records for as long as others succeed.
        // A few keys that stay down must not prevent that.
        if has_failure_ratio {
            self.may_be_total = false;
        }
        // If so many items wait that the run backs off, the handler has probably just ignored this record.
        if !is_backing_off {
            self.reports_since_success = 0;
            self.last_success = Some(now);
        }
    }

    pub(super) fn on_recovery(&mut self, now: Instant) {
        *self = Self { last_success: Some(now), last_recovery: Some(now), ..Self::default() };
    }

    /// Several calls have reported an outage since the last success. A single report may be just a reset connection.
    pub(super) fn is_confirmed(&self) -> bool {
        self.reports_since_success > 1
    }

    pub(super) fn has_recovery_since(&self, time: Instant) -> bool {
        self.last_recovery >= Some(time)
    }

    pub(crate) fn has_recent_success(&self, now: Instant) -> bool {
        self.last_success.is_some_and(|time| now < time + BRIEF)
    }

    /// Whether a wait is long enough to show in the log, the gauge and health checks. After an isolated failure, the time
    /// of the first retry does not count, because the handler may just be slow.
    pub(crate) fn is_worth_reporting(&self, wait: &Wait, now: Instant) -> bool {
        let is_isolated = wait.failed_retries == 0 && !self.is_confirmed();
        let end = if is_isolated { now.min(wait.due) } else { now };
        wait.since + BRIEF <= end
    }
}

#[derive(Default)]
pub(super) struct Evidence {
    pub(super) outage: OutageEvidence,
    /// When the guess of an outage last expired, in any topic.
    pub(super) last_expiry: Option<Instant>,
    topics: BTreeMap<Topic, TopicEvidence>,
}

impl Evidence {
    pub(super) fn topic(&self, topic: &Topic) -> Option<&TopicEvidence> {
        self.topics.get(topic)
    }

    /// Changes a topic's evidence. Unlike `BTreeMap::entry`, this needs no copy of the name for each successful call.
    #[inline]
    pub(super) fn update<T>(&mut self, topic: &Topic, change: impl FnOnce(&mut TopicEvidence) -> T) -> T {
        let evidence = match self.topics.get_mut(topic) {
            Some(evidence) => evidence,
            None => self.add(topic),
        };
        change(evidence)
    }

    #[cold]
    fn add(&mut self, topic: &Topic) -> &mut TopicEvidence {
        self.topics.entry(topic.clone()).or_default()
    }

    pub(super) fn retain_topics(&mut self, is_read: impl Fn(&Topic) -> bool) {
        self.topics.retain(|topic, _| is_read(topic));
    }
}
