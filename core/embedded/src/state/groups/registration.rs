//! The fixed topics of a multi-topic group.

use std::collections::BTreeMap;

/// The topics that a multi-topic group was registered with. The group numbers the partitions of all its topics
/// consecutively, in topic order. Such a number is a *slot*.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Registration {
    /// The partition count of each topic when the group was registered.
    pub(crate) topics: BTreeMap<String, u32>,
    pub(crate) pattern: Option<String>,
}

impl Registration {
    pub(crate) fn slot(&self, topic: &str, partition: u32) -> Option<u32> {
        let earlier = self.topics.iter().take_while(|(name, _)| *name != topic).map(|(_, count)| count);
        (partition < *self.topics.get(topic)?).then(|| earlier.sum::<u32>() + partition)
    }

    pub(crate) fn partition(&self, mut slot: u32) -> Option<(&str, u32)> {
        for (topic, count) in &self.topics {
            if slot < *count {
                return Some((topic, slot));
            }
            slot -= count;
        }
        None
    }

    /// The `topic_name` in GROUP_STATUS: the group's pattern if it has one, otherwise its topic if it has only one,
    /// otherwise an empty string.
    pub(crate) fn display_name(&self) -> &str {
        let only = if self.topics.len() == 1 { self.topics.keys().next() } else { None };
        self.pattern.as_ref().or(only).map_or("", String::as_str)
    }

    /// Whether the group blocks DELETE and TRUNCATE of its topics even without members.
    pub(crate) fn pins_topics(&self) -> bool {
        self.pattern.is_some() || self.topics.len() > 1
    }

    pub(crate) fn list(&self) -> String {
        Vec::from_iter(self.topics.keys().map(String::as_str)).join(",")
    }
}
