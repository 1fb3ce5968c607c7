//! The simulated topics. Plans and the oracle identify a partition by one index, which alternates between the two topics of a
//! multi-topic group.

use std::collections::BTreeMap;

use cursus_consumer::{Topic, TopicPartition};
use cursus_embedded::Cluster;

pub(crate) const GROUP: &str = "g";
pub(crate) const TOPIC: &str = "t";
pub(crate) const MULTI_TOPICS: [&str; 2] = ["m.even", "m.odd"];
pub(crate) const GLOB: &str = "m.*";

pub(crate) fn index(topic: &str, partition: u32) -> u32 {
    MULTI_TOPICS.iter().position(|name| *name == topic).map_or(partition, |odd| 2 * partition + odd as u32)
}

pub(crate) fn index_of(name: &TopicPartition) -> u32 {
    index(name.topic.as_str(), name.partition)
}

/// The topic and partition number of an index.
pub(crate) fn locate(is_multi_topic: bool, index: u32) -> (&'static str, u32) {
    if is_multi_topic { (MULTI_TOPICS[index as usize % 2], index / 2) } else { (TOPIC, index) }
}

pub(crate) fn name((topic, partition): (&str, u32)) -> TopicPartition {
    TopicPartition::new(Topic::new(topic).expect("a name"), partition)
}

/// The group's committed offsets by index.
pub(crate) fn committed(cluster: &Cluster, is_multi_topic: bool) -> BTreeMap<u32, u64> {
    if !is_multi_topic {
        return cluster.committed(GROUP, TOPIC);
    }
    let of =
        |topic| cluster.committed(GROUP, topic).into_iter().map(move |(number, offset)| (index(topic, number), offset));
    MULTI_TOPICS.into_iter().flat_map(of).collect()
}
