//! Changes to the set of subscribed topics.

use std::{collections::BTreeSet, sync::Arc};

use cursus_assignment::Pattern;
use cursus_wire::Topic;

use super::state::{Inner, Monitor, SubscribedPattern};
use crate::logging;
use crate::types::listed;

pub(crate) struct Subscription(pub(super) Arc<Monitor>);

impl Subscription {
    /// Replaces the subscribed topics. Once this returns, no record of a removed topic is delivered, but that topic's
    /// offsets can be committed until its revocation ends.
    pub(crate) fn set(&self, topics: &BTreeSet<Topic>) {
        self.replace(|inner| {
            inner.polls.restart_timer();
            inner.topics.pattern = None;
            topics.clone()
        });
    }

    /// Subscribes to a pattern, keeping the current topics that match it. The engine looks up the other matching topics
    /// and calls [`resolve`](Self::resolve).
    pub(crate) fn set_pattern(&self, pattern: Pattern) {
        self.replace(|inner| {
            inner.polls.restart_timer();
            let mut matched = inner.topics.subscribed();
            matched.retain(|topic| pattern.matches(topic.as_str()));
            inner.topics.pattern = Some(SubscribedPattern { pattern, is_resolved: false });
            inner.topics.is_pattern_complete = false;
            matched
        });
    }

    /// Sets the topics that match a pattern, unless the subscription has changed meanwhile.
    pub(crate) fn resolve(&self, pattern: &Pattern, topics: BTreeSet<Topic>, is_complete: bool) {
        self.replace(|inner| match &mut inner.topics.pattern {
            Some(SubscribedPattern { pattern: current, is_resolved }) if current == pattern => {
                let was_resolved = std::mem::replace(is_resolved, true);
                if was_resolved {
                    let added = &topics - &inner.topics.subscribed();
                    inner.topics.found_later.extend(added);
                }
                inner.topics.is_pattern_complete = is_complete;
                topics
            }
            _ => inner.topics.subscribed(),
        });
    }

    fn replace(&self, choose: impl FnOnce(&mut Inner) -> BTreeSet<Topic>) {
        let revoked = self.0.update(|inner| {
            let topics = choose(inner);
            inner.topics.set(&topics);
            inner.update_state();
            inner.begin_revocation(|partition| !topics.contains(&partition.topic))
        });
        if !revoked.is_empty() {
            logging::info!(target: "cursus_consumer::group", "unsubscribed from {}", listed(&revoked));
        }
    }

    pub(crate) fn pattern(&self) -> Option<SubscribedPattern> {
        self.0.lock_settling_leases().topics.pattern.clone()
    }

    /// False while a pattern may match existing topics that the consumer has not found.
    pub(crate) fn is_complete(&self) -> bool {
        let topics = &self.0.lock_keeping_leases().topics;
        topics.pattern.is_none() || topics.is_pattern_complete
    }

    /// Whether the consumer continues without this topic, because it is missing from the cluster.
    pub(crate) fn is_missing(&self, topic: &Topic) -> bool {
        self.0.lock_keeping_leases().topics.is_missing(topic)
    }

    pub(crate) fn was_found_later(&self, topic: &Topic) -> bool {
        self.0.lock_keeping_leases().topics.found_later.contains(topic)
    }

    pub(crate) fn topics(&self) -> BTreeSet<Topic> {
        self.0.lock_keeping_leases().topics.subscribed()
    }

    /// The unsubscribed topics whose revocation has not ended, even if they were subscribed to again.
    pub(crate) fn dropped(&self) -> BTreeSet<Topic> {
        self.0.lock_settling_leases().topics.dropped()
    }

    pub(crate) fn ever_included(&self, topic: &Topic) -> bool {
        self.0.lock_settling_leases().topics.was_ever_subscribed(topic)
    }

    /// Forgets an unsubscribed topic once its revocation has ended.
    pub(crate) fn remove_dropped(&self, topic: &Topic) {
        self.update_if(|inner| {
            inner.topics.remove(topic);
            true
        });
    }

    /// Records whether a topic is missing from the cluster. A missing topic does not keep the consumer in
    /// `Rebalancing`.
    pub(crate) fn set_missing(&self, topic: &Topic, is_missing: bool) {
        self.update_if(|inner| inner.topics.set_missing(topic, is_missing));
    }

    /// Records whether an incremental rebalance is in progress, which keeps the consumer in `Rebalancing` even if every
    /// topic has an assignment.
    pub(crate) fn set_rebalancing(&self, is_rebalancing: bool) {
        self.update_if(|inner| {
            let has_changed = inner.topics.is_rebalancing != is_rebalancing;
            inner.topics.is_rebalancing = is_rebalancing;
            has_changed
        });
    }

    fn update_if(&self, changes: impl FnOnce(&mut Inner) -> bool) {
        let mut inner = self.0.lock_settling_leases();
        if changes(&mut inner) {
            inner.update_state();
            inner.request_wake_up();
        }
    }
}
