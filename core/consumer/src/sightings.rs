//! The evidence against a denial: when the consumer last saw a topic, a group or a feature, and the signs of a restart.

use std::collections::BTreeMap;
use std::fmt;

use cursus_nonpoison::Mutex;
use cursus_wire::{Group, Topic};
use tokio::time::{Duration, Instant};

/// How long a denial is attributed to a cluster that is restarting.
pub(crate) const RECOVERY_TIMEOUT: Duration = Duration::from_secs(15 * 60);

/// The time allowed for running brokers to elect a leader and replay their logs.
pub(crate) const REPLAY_TIME: Duration = Duration::from_secs(60);

/// Something that a recovering broker may wrongly deny.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Subject {
    Topic(Topic),
    Group(Group),
    /// The topics with which this multi-topic group is to be registered.
    TopicsOf(Group),
    /// Any topic that matches the subscription's pattern.
    MatchingTopic,
    CooperativeGroups,
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Topic(topic) => write!(f, "topic {:?}", topic.as_str()),
            Self::Group(group) => write!(f, "group {:?}", group.as_str()),
            Self::TopicsOf(group) => write!(f, "a topic of group {:?}", group.as_str()),
            Self::MatchingTopic => f.write_str("every topic that matches the pattern"),
            Self::CooperativeGroups => f.write_str("support for cooperative groups"),
        }
    }
}

#[derive(Default)]
pub(crate) struct Sightings(Mutex<State>);

#[derive(Default)]
struct State {
    last_seen: BTreeMap<Subject, Instant>,
    doubts: BTreeMap<Subject, Doubt>,
    last_disconnect: Option<Instant>,
    /// When something was first seen after that disconnect.
    resumed: Option<Instant>,
    last_recovering: Option<Instant>,
    /// When a join or a commit first succeeded after the last sign of a restart.
    first_write: Option<Instant>,
}

/// A series of denials that a restart may explain. All requests share it, so that a new one does not extend the wait.
struct Doubt {
    since: Instant,
    last_denial: Instant,
    has_warned: bool,
}

impl Sightings {
    pub(crate) fn on_seen(&self, subject: Subject) {
        let mut state = self.0.lock();
        let now = Instant::now();
        state.doubts.remove(&subject);
        state.last_seen.insert(subject, now);
        state.resumed.get_or_insert(now);
    }

    /// Records the loss of an established connection.
    pub(crate) fn on_disconnect(&self) {
        let mut state = self.0.lock();
        state.last_disconnect = Some(Instant::now());
        state.resumed = None;
        state.first_write = None;
    }

    /// Records that no broker is reachable, or that the reachable ones do not form a working cluster.
    pub(crate) fn on_recovering(&self) {
        let mut state = self.0.lock();
        state.last_recovering = Some(Instant::now());
        state.first_write = None;
    }

    /// Records a new member's join or a commit. The Raft leader applies those only after it has replayed its log.
    pub(crate) fn on_write(&self) {
        self.0.lock().first_write.get_or_insert_with(Instant::now);
    }

    /// Whether there are signs of a restart, and nothing shows that its replay had ended at this time.
    pub(crate) fn may_have_been_replaying(&self, time: Instant) -> bool {
        let state = self.0.lock();
        let has_signs = state.last_disconnect.is_some() || state.last_recovering.is_some();
        has_signs && state.first_write.is_none_or(|written| written > time)
    }

    /// Returns the later of `start` and the time at which a connection was last lost.
    pub(crate) fn since_last_disconnect(&self, start: Instant) -> Instant {
        self.0.lock().last_disconnect.map_or(start, |last_disconnect| last_disconnect.max(start))
    }

    /// Whether a denial of the subject has been doubted since it was last seen.
    pub(crate) fn has_doubted(&self, subject: &Subject) -> bool {
        self.0.lock().doubts.contains_key(subject)
    }

    /// Whether the consumer saw the subject before a restart, so that it doubts denials even on a working cluster.
    pub(crate) fn has_vanished_in_a_restart(&self, subject: &Subject) -> bool {
        self.0.lock().has_vanished_in_a_restart(subject)
    }

    /// Records a denial, and returns whether a restart may still explain it.
    pub(crate) fn doubts_denial(&self, subject: &Subject) -> bool {
        let mut state = self.0.lock();
        let now = Instant::now();
        if !state.suspects_restart(subject) {
            return false;
        }

        let last_disconnect = state.last_disconnect;
        let first = || Doubt { since: now, last_denial: now, has_warned: false };
        let doubt = state.doubts.entry(subject.clone()).or_insert_with(first);
        let is_another_outage = last_disconnect > Some(doubt.last_denial) && now > doubt.last_denial + REPLAY_TIME;
        if is_another_outage {
            *doubt = first();
        }
        doubt.last_denial = now;
        now < doubt.since + RECOVERY_TIMEOUT
    }

    /// Returns true once for each series of doubted denials.
    pub(crate) fn take_warning(&self, subject: &Subject) -> bool {
        let mut state = self.0.lock();
        let Some(doubt) = state.doubts.get_mut(subject) else { return false };
        let is_first = !doubt.has_warned;
        doubt.has_warned = true;
        is_first
    }
}

impl State {
    fn suspects_restart(&self, subject: &Subject) -> bool {
        self.has_vanished_in_a_restart(subject) || self.is_cluster_recovering()
    }

    fn is_cluster_recovering(&self) -> bool {
        self.last_recovering.is_some_and(|time| time.elapsed() < REPLAY_TIME)
    }

    fn has_vanished_in_a_restart(&self, subject: &Subject) -> bool {
        let Some(seen) = self.last_seen.get(subject) else { return false };
        let disconnect = self.last_disconnect.filter(|disconnect| disconnect >= seen);
        match subject {
            // A dead-letter topic is looked up so rarely that the disconnect may be days old.
            Subject::Topic(_) if !self.doubts.contains_key(subject) => disconnect.is_some() && !self.has_replayed(),
            Subject::Topic(_) | Subject::Group(_) | Subject::TopicsOf(_) | Subject::MatchingTopic => {
                disconnect.is_some()
            }
            // Only a restart changes a broker's features, and it may be one that the consumer was not connected to.
            Subject::CooperativeGroups => true,
        }
    }

    /// Whether the brokers have answered for long enough since the last disconnect to have replayed their logs.
    fn has_replayed(&self) -> bool {
        self.resumed.is_some_and(|resumed| self.last_seen.values().any(|seen| *seen > resumed + REPLAY_TIME))
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    fn topic(name: &str) -> Subject {
        Subject::Topic(Topic::new(name).unwrap())
    }

    #[tokio::test(start_paused = true)]
    async fn an_old_disconnect_does_not_explain_a_denial_on_a_working_cluster() {
        // After a long outage, the first answer may come from a broker that has not replayed the other topic yet.
        for (answers, is_doubted) in [(0, true), (1, true), (2, false)] {
            let sightings = Sightings::default();
            sightings.on_seen(topic("failed"));
            sightings.on_disconnect();
            advance(2 * REPLAY_TIME).await;
            for _ in 0..answers {
                sightings.on_seen(topic("orders"));
                advance(2 * REPLAY_TIME).await;
            }
            assert_eq!(sightings.doubts_denial(&topic("failed")), is_doubted);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_topic_that_was_never_seen_is_missing_soon_after_the_recovery() {
        let (sightings, typo) = (Sightings::default(), topic("typo"));
        sightings.on_recovering();
        assert!(sightings.doubts_denial(&typo));
        assert_eq!([sightings.take_warning(&typo), sightings.take_warning(&typo)], [true, false]);
        advance(REPLAY_TIME).await;
        assert!(!sightings.doubts_denial(&typo));
    }

    #[tokio::test(start_paused = true)]
    async fn a_second_outage_restarts_the_wait_but_a_mere_disconnect_does_not() {
        for (interval, is_doubted) in [(REPLAY_TIME, false), (RECOVERY_TIMEOUT, true)] {
            let sightings = Sightings::default();
            sightings.on_seen(topic("orders"));
            for _ in 0..20 {
                advance(interval).await;
                sightings.on_disconnect();
                sightings.doubts_denial(&topic("orders"));
            }
            assert_eq!(sightings.doubts_denial(&topic("orders")), is_doubted);
        }
    }
}
