//! The topic metadata against which subscriptions are evaluated.

use std::collections::BTreeMap;
use std::sync::Arc;

/// A topic's unique id. A recreated topic gets a new one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TopicId(pub u64);

/// One partition of one topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Partition {
    /// The topic.
    pub topic: TopicId,
    /// The partition number, from 0.
    pub number: u32,
}

/// A topic's metadata.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Topic {
    /// The topic's name.
    pub name: Arc<str>,
    /// The topic's partition count.
    pub partitions: u32,
}

/// A snapshot of all topics, indexed by name and id.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Topics {
    by_id: BTreeMap<TopicId, Topic>,
    by_name: BTreeMap<Arc<str>, TopicId>,
}

impl Topics {
    /// Adds a topic or updates its partition count. Replaces any other topic with the same name.
    pub fn insert(&mut self, id: TopicId, name: &str, partitions: u32) {
        let name: Arc<str> = name.into();
        let before = self.by_name.insert(name.clone(), id);
        if let Some(before) = before
            && before != id
        {
            self.by_id.remove(&before);
        }
        self.by_id.insert(id, Topic { name, partitions });
    }

    /// Removes a topic and returns its id.
    pub fn remove(&mut self, name: &str) -> Option<TopicId> {
        let id = self.by_name.remove(name)?;
        self.by_id.remove(&id);
        Some(id)
    }

    /// Returns the topic with this id, or `None` if it was deleted.
    pub fn get(&self, id: TopicId) -> Option<&Topic> {
        self.by_id.get(&id)
    }

    /// Returns the id of the topic with this name.
    pub fn id(&self, name: &str) -> Option<TopicId> {
        self.by_name.get(name).copied()
    }

    /// Returns the topic names, sorted.
    pub fn names(&self) -> impl Iterator<Item = &Arc<str>> {
        self.by_name.keys()
    }

    /// Every topic, in the order of the ids.
    pub fn iter(&self) -> impl Iterator<Item = (TopicId, &Topic)> {
        self.by_id.iter().map(|(id, topic)| (*id, topic))
    }

    /// Returns a topic's partitions, or none if it was deleted.
    pub fn partitions(&self, topic: TopicId) -> impl Iterator<Item = Partition> + use<> {
        let count = self.get(topic).map_or(0, |topic| topic.partitions);
        (0..count).map(move |number| Partition { topic, number })
    }
}
