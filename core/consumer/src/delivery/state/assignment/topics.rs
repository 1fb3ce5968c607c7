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
    /// How many of them await an assignment. Each topic's assignment asks whether any is left, so this saves a scan.
    awaited: usize,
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

    fn awaits_assignment(&self) -> bool {
        self.is_subscribed() && !self.is_installed && !self.is_missing
    }
}

impl Topics {
    pub(in crate::delivery::state) fn new(topic: Option<Topic>) -> Self {
        let mut topics = BTreeMap::new();
        if let Some(topic) = topic {
            topics.insert(topic, TopicState::default());
        }
        Self { awaited: topics.len(), topics, ..Self::default() }
    }

    fn count_awaited(&self) -> usize {
        self.topics.values().filter(|state| state.awaits_assignment()).count()
    }

    /// Changes a topic's state, if it has one, and keeps `awaited` up to date.
    fn update(&mut self, topic: &Topic, change: impl FnOnce(&mut TopicState)) {
        let Some(state) = self.topics.get_mut(topic) else { return };
        self.awaited -= usize::from(state.awaits_assignment());
        change(state);
        self.awaited += usize::from(state.awaits_assignment());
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
        self.awaited = self.count_awaited();
    }

    /// Removes an unsubscribed topic, or resets its state if it was subscribed to again.
    pub(crate) fn remove(&mut self, topic: &Topic) {
        self.former.insert(topic.clone());
        if self.topics.get(topic).is_some_and(TopicState::is_subscribed) {
            self.update(topic, |state| *state = TopicState::default());
        } else {
            self.topics.remove(topic);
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
        let has_changed = self.topics.get(topic).is_some_and(|state| state.is_missing != missing);
        if has_changed {
            self.update(topic, |state| state.is_missing = missing);
        }
        has_changed
    }

    /// Records an assignment. Returns false if the topic has been unsubscribed.
    pub(crate) fn install(&mut self, topic: &Topic, member: Option<GroupMetadata>) -> bool {
        if !self.is_active(topic) {
            return false;
        }
        self.update(topic, |state| {
            state.is_grouped = member.is_some();
            state.is_missing = false;
            state.is_installed = true;
            state.member = member.map(Arc::new);
        });
        self.local_generation += 1;
        true
    }

    pub(crate) fn uninstall(&mut self, which: impl Fn(&Topic) -> bool) {
        for (_, state) in self.topics.iter_mut().filter(|(topic, _)| which(topic)) {
            state.is_installed = false;
            state.member = None;
        }
        self.awaited = self.count_awaited();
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
        are_topics_known && !self.is_rebalancing && self.awaited == 0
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_count_of_awaited_topics_follows_every_sequence_of_changes() {
        let topic = Topic::new("a").unwrap();
        let changes: [fn(&mut Topics, &Topic); 7] = [
            |topics, topic| topics.set(&BTreeSet::from([topic.clone()])),
            |topics, _| topics.set(&BTreeSet::new()),
            |topics, topic| topics.remove(topic),
            |topics, topic| _ = topics.set_missing(topic, true),
            |topics, topic| _ = topics.set_missing(topic, false),
            |topics, topic| _ = topics.install(topic, None),
            |topics, _| topics.uninstall(|_| true),
        ];
        for sequence in 0..changes.len().pow(5) {
            let mut topics = Topics::new(Some(topic.clone()));
            for step in 0..5 {
                changes[sequence / changes.len().pow(step) % changes.len()](&mut topics, &topic);
                assert_eq!(topics.awaited, topics.count_awaited(), "step {step} of sequence {sequence}");
            }
        }
    }
}
