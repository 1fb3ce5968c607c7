//! The subscription, and which of its topics have an assignment.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cursus_assignment::Pattern;
use cursus_wire::{GroupMetadata, Topic};

#[derive(Clone)]
pub(crate) struct SubscribedPattern {
    pub(crate) pattern: Pattern,
    /// The pattern has been matched against the cluster's topics.
    pub(crate) is_resolved: bool,
}

#[derive(Default)]
pub(crate) struct Topics {
    topics: BTreeMap<Topic, TopicState>,
    /// Topics that the consumer has unsubscribed from at some time.
    former: BTreeSet<Topic>,
    pub(crate) pattern: Option<SubscribedPattern>,
    /// The pattern's topics are known to include all that existed when it was subscribed to.
    pub(crate) is_pattern_complete: bool,
    /// The subscribed topics that the pattern did not match at first.
    pub(crate) found_later: BTreeSet<Topic>,
    /// An incremental rebalance is in progress.
    pub(crate) is_rebalancing: bool,
    pub(crate) has_had_partitions: bool,
    /// The number of assignments installed. Unlike the broker's generation, it never decreases.
    local_generation: u64,
}

#[derive(Default)]
struct TopicState {
    /// The topic has an assignment, possibly an empty one.
    is_installed: bool,
    /// The topic was unsubscribed, and its partitions are still being revoked.
    is_dropped: bool,
    /// The topic was subscribed to again during its revocation. Consuming it restarts once the revocation has ended.
    is_resubscribed: bool,
    /// The topic does not exist, and the other topics run without it.
    is_missing: bool,
    /// The topic's last assignment came from a group, as opposed to a manual assignment.
    is_grouped: bool,
    member: Option<Arc<GroupMetadata>>,
}

impl TopicState {
    fn is_subscribed(&self) -> bool {
        !self.is_dropped || self.is_resubscribed
    }
}

impl Topics {
    pub(in crate::delivery::state) fn new(topic: Option<Topic>) -> Self {
        let mut topics = BTreeMap::new();
        if let Some(topic) = topic {
            topics.insert(topic, TopicState::default());
        }
        Self { topics, ..Self::default() }
    }

    pub(crate) fn set(&mut self, topics: &BTreeSet<Topic>) {
        self.found_later.retain(|topic| topics.contains(topic));
        for (topic, state) in &mut self.topics {
            state.is_resubscribed = state.is_dropped && topics.contains(topic);
            if !topics.contains(topic) {
                state.is_dropped = true;
                state.is_installed = false;
            }
        }
        for topic in topics {
            self.topics.entry(topic.clone()).or_default();
        }
    }

    /// Removes an unsubscribed topic, or resets its state if it was subscribed to again.
    pub(crate) fn remove(&mut self, topic: &Topic) {
        self.former.insert(topic.clone());
        let Some(removed) = self.topics.remove(topic) else { return };
        if removed.is_subscribed() {
            self.topics.insert(topic.clone(), TopicState::default());
        }
    }

    pub(crate) fn subscribed(&self) -> BTreeSet<Topic> {
        self.topics.iter().filter(|(_, state)| state.is_subscribed()).map(|(topic, _)| topic.clone()).collect()
    }

    pub(crate) fn dropped(&self) -> BTreeSet<Topic> {
        self.topics.iter().filter(|(_, state)| state.is_dropped).map(|(topic, _)| topic.clone()).collect()
    }

    /// The topics that were subscribed to by name, and are missing from the cluster.
    pub(crate) fn missing(&self) -> Vec<Topic> {
        if self.pattern.is_some() {
            return Vec::new();
        }
        let missing = self.topics.iter().filter(|(_, state)| state.is_subscribed() && state.is_missing);
        missing.map(|(topic, _)| topic.clone()).collect()
    }

    pub(crate) fn is_missing(&self, topic: &Topic) -> bool {
        self.topics.get(topic).is_some_and(|state| state.is_missing)
    }

    pub(crate) fn is_active(&self, topic: &Topic) -> bool {
        self.topics.get(topic).is_some_and(|state| !state.is_dropped)
    }

    pub(crate) fn was_ever_subscribed(&self, topic: &Topic) -> bool {
        self.topics.contains_key(topic) || self.former.contains(topic)
    }

    /// Records whether a topic is missing from the cluster. Returns true if that changed.
    pub(crate) fn set_missing(&mut self, topic: &Topic, missing: bool) -> bool {
        let Some(state) = self.topics.get_mut(topic) else { return false };
        let has_changed = state.is_missing != missing;
        state.is_missing = missing;
        has_changed
    }

    /// Records an assignment. Returns false if the topic has been unsubscribed.
    pub(crate) fn install(&mut self, topic: &Topic, member: Option<GroupMetadata>) -> bool {
        let Some(state) = self.topics.get_mut(topic).filter(|state| !state.is_dropped) else { return false };
        state.is_grouped = member.is_some();
        state.is_missing = false;
        state.is_installed = true;
        state.member = member.map(Arc::new);
        self.local_generation += 1;
        true
    }

    pub(crate) fn uninstall(&mut self, which: impl Fn(&Topic) -> bool) {
        for (_, state) in self.topics.iter_mut().filter(|(topic, _)| which(topic)) {
            state.is_installed = false;
            state.member = None;
        }
    }

    pub(crate) fn local_generation(&self) -> u64 {
        self.local_generation
    }

    pub(crate) fn has_assignment(&self) -> bool {
        self.topics.values().any(|state| state.is_installed)
    }

    /// Whether the topic has lost its assignment and waits for the next one from its group.
    pub(crate) fn awaits_reassignment(&self, topic: &Topic) -> bool {
        self.topics.get(topic).is_some_and(|state| state.is_grouped && !state.is_installed)
    }

    /// Whether the subscribed topics are known, and each existing one has its assignment.
    pub(crate) fn is_stable(&self) -> bool {
        let are_topics_known = self.pattern.as_ref().is_none_or(|subscribed| subscribed.is_resolved);
        let is_settled = |state: &TopicState| state.is_installed || state.is_missing || !state.is_subscribed();
        are_topics_known && !self.is_rebalancing && self.topics.values().all(is_settled)
    }

    /// The group metadata of a topic's current assignment.
    pub(crate) fn member_of(&mut self, topic: &Topic) -> Option<&mut Arc<GroupMetadata>> {
        self.topics.get_mut(topic)?.member.as_mut()
    }

    pub(crate) fn is_cooperative(&self) -> bool {
        let mut members = self.topics.values().filter_map(|state| state.member.as_ref());
        members.any(|member| member.ownership.is_some())
    }

    pub(crate) fn any_member(&self) -> Option<Arc<GroupMetadata>> {
        let active = self.topics.values().filter(|state| !state.is_dropped);
        let mut members = active.filter_map(|state| state.member.as_ref());
        // Skip generation 0, which means that the consumer has left its subscription group and has not joined again.
        members.find(|member| member.generation > 0).cloned()
    }
}
