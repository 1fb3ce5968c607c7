use std::collections::BTreeMap;
use std::fmt;
use std::ops::RangeInclusive;

use cursus_wire::Topic;

pub(crate) type OffsetMap = BTreeMap<TopicPartition, u64>;

/// Removes the entries of one topic's partitions from `map`, and returns them.
pub(crate) fn take_topic<V>(map: &mut BTreeMap<TopicPartition, V>, topic: &Topic) -> BTreeMap<TopicPartition, V> {
    // The map is sorted by topic, and usually has only one.
    let mut ends = map.first_key_value().into_iter().chain(map.last_key_value());
    if ends.all(|(partition, _)| partition.topic == *topic) {
        return std::mem::take(map);
    }
    map.extract_if(TopicPartition::all_of(topic), |_, _| true).collect()
}

/// Identifies one partition of a topic.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TopicPartition {
    /// The topic.
    pub topic: Topic,
    /// The partition's number, from 0.
    pub partition: u32,
}

impl TopicPartition {
    /// A partition of a topic.
    pub fn new(topic: Topic, partition: u32) -> Self {
        Self { topic, partition }
    }

    /// The key range that covers all partitions of `topic` in an ordered map.
    pub(crate) fn all_of(topic: &Topic) -> RangeInclusive<Self> {
        Self::new(topic.clone(), 0)..=Self::new(topic.clone(), u32::MAX)
    }
}

impl fmt::Display for TopicPartition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic, self.partition)
    }
}

/// A change of the consumer's assignment.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Rebalance {
    /// These partitions were revoked. After an unsubscribe, or in a cooperative or subscription group, their records
    /// can still be committed until the application has handled this event. In all other cases they can no longer be
    /// committed.
    Revoked(Vec<TopicPartition>),
    /// These partitions were assigned. The list may be empty.
    Assigned(Vec<TopicPartition>),
}

/// The result of a non-blocking iterator step.
#[derive(Debug)]
pub enum Iteration<T> {
    /// The next record or batch.
    Item(T),
    /// Nothing is buffered. Wait for [`Driver::changed`](crate::driver::Driver::changed) and try again.
    Wait,
    /// The consumer is closed.
    End,
}

/// Formats a list of partitions for a message.
pub(crate) fn listed<'a>(partitions: impl IntoIterator<Item = &'a TopicPartition>) -> String {
    let all: Vec<String> = partitions.into_iter().map(ToString::to_string).collect();
    if all.is_empty() { "none".to_owned() } else { all.join(", ") }
}

/// The consumer's lifecycle state: `new -> rebalancing <-> running -> closing -> closed`.
///
/// Starting without a topic, a subscription or a manual assignment fails with `ErrorKind::InvalidState`. These calls
/// can fail too:
///
/// | Call | Before the first assignment | While rebalancing | On a revoked partition |
/// | --- | --- | --- | --- |
/// | `commit()` without arguments | Does nothing | `ErrorKind::Rebalancing` | `ErrorKind::Rebalancing` until a poll reports the revocation |
/// | Other commits | `ErrorKind::Rebalancing` | `ErrorKind::Rebalancing` | `ErrorKind::Rebalancing` |
/// | `seek`, `pause`, `resume` | `ErrorKind::InvalidState`, unless `assign` has named the partition | `ErrorKind::Rebalancing` | `ErrorKind::Rebalancing` until a poll reports the revocation, then `ErrorKind::InvalidState` |
/// | `group_metadata` | `ErrorKind::InvalidState` | `ErrorKind::Rebalancing` | A batch keeps its own |
///
/// Subscribing, `committed`, `describe_group` and the offset ranges of named partitions work in all these states. They
/// do not join the group.
///
/// For a partition that is not assigned, `ack` and `nack` do nothing. `position` is `None` once you can no longer
/// commit that partition. The other queries of the assignment omit such a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum State {
    /// The consumer has not been started.
    New,
    /// The consumer has an assignment, which may be empty.
    Running,
    /// The consumer is joining its group or waiting for a new assignment.
    Rebalancing,
    /// The consumer is flushing commits and leaving its group.
    Closing,
    /// The consumer has stopped.
    Closed,
}

impl State {
    /// All states, in lifecycle order.
    pub const ALL: [Self; 5] = [Self::New, Self::Running, Self::Rebalancing, Self::Closing, Self::Closed];

    /// Returns the lowercase name that all bindings use, such as `running`.
    pub fn name(self) -> &'static str {
        match self {
            Self::New => "new",
            Self::Running => "running",
            Self::Rebalancing => "rebalancing",
            Self::Closing => "closing",
            Self::Closed => "closed",
        }
    }
}

impl fmt::Display for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// A partition's start and end offsets at the consumer's isolation level.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct LogBounds {
    pub(crate) begin: u64,
    pub(crate) end: u64,
}

/// The result of [`Consumer::describe_group`](crate::Consumer::describe_group).
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct GroupDescription {
    /// The group's name.
    pub group: String,
    /// The topic that the group reads. In a multi-topic group, all its topics, separated by commas.
    pub topic: String,
    /// The group's state: `Stable` if it has members, `Dead` if it has none.
    pub state: String,
    /// The group's generation.
    pub generation: u64,
    /// The group's members.
    pub members: Vec<GroupMember>,
    /// Every partition of the topics, including unassigned ones.
    pub partitions: BTreeMap<TopicPartition, PartitionDescription>,
}

/// A member of a group.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct GroupMember {
    /// The member id that the broker issued.
    pub member: String,
    /// The assigned partitions. It may be empty if there are more members than partitions.
    pub partitions: Vec<TopicPartition>,
}

/// A group's progress in one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct PartitionDescription {
    /// The member that the partition is assigned to, if any.
    pub member: Option<String>,
    /// The committed offset, if any. Wire v1 reports a committed offset of 0 as `None`.
    pub committed: Option<u64>,
    /// The distance between the committed offset (0 if there is none) and the end of the log, without offsets that
    /// retention has deleted. It is also positive if the committed offset is past the end, as after a topic was
    /// recreated, so that lag alerts fire. `None` if the leader does not know the partition.
    pub lag: Option<u64>,
}
