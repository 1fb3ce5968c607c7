//! `cursus_partition_t`, lists of partitions, and their conversions.

use std::collections::BTreeMap;
use std::ffi::CStr;
use std::sync::Arc;

use arc_swap::ArcSwapOption;
use cursus_bindings_common::PartitionRef;
use cursus_c_pointers::{Address, Array, Count, Out, Text, text};
use cursus_consumer::{Error, ErrorKind, Result, Topic, TopicPartition};

/// The absence of an offset. In a result, it means that there is no committed offset or position. In
/// `cursus_consumer_assign`, it makes the partition start according to "auto_offset_reset".
pub const CURSUS_NO_OFFSET: u64 = u64::MAX;

/// A partition with an optional offset.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct cursus_partition_t<'a> {
    /// The topic name. In an argument, NULL means the consumer's only topic. In a result, it is valid for the lifetime
    /// of the process.
    pub topic: Text<'a>,
    /// The partition's number, from 0.
    pub partition: u32,
    /// The offset or, in the result of `cursus_consumer_lag`, the lag. Functions that need no offset ignore this field.
    pub offset: u64,
}

impl cursus_partition_t<'static> {
    pub(crate) fn new(partition: &TopicPartition, offset: u64) -> Self {
        Self { topic: intern_topic(&partition.topic), partition: partition.partition, offset }
    }

    /// Converts partitions, with `CURSUS_NO_OFFSET` as each offset.
    pub(crate) fn all(partitions: &[TopicPartition]) -> Vec<Self> {
        partitions.iter().map(|partition| Self::new(partition, CURSUS_NO_OFFSET)).collect()
    }

    /// Returns the partitions as a C array and writes their number to `count`. `None` counts as an empty list.
    pub(crate) fn array(source: Option<&[Self]>, count: Out<'_, usize>) -> Address<Self> {
        array(source.unwrap_or_default(), count)
    }
}

/// Returns a slice as a C array and writes its length to `count`.
pub(crate) fn array<T>(source: &[T], count: Out<'_, usize>) -> Address<T> {
    count.put_some(Some(source.len()));
    Address::new(source)
}

/// Converts a topic and a partition number. A NULL topic means the consumer's only topic.
pub(crate) fn partition_ref(topic: Text<'_>, partition: u32) -> Result<PartitionRef> {
    Ok(match topic.optional("topic")? {
        Some(topic) => PartitionRef::Full(TopicPartition::new(Topic::new(topic)?, partition)),
        None => PartitionRef::Number(partition),
    })
}

/// Converts a C array of partitions with offsets.
pub(crate) fn offsets<'a>(
    partitions: Array<'a, cursus_partition_t<'_>>,
    count: Count<'a>,
) -> Result<Vec<(PartitionRef, u64)>> {
    let partitions = partitions.required(count, "partitions")?;
    partitions
        .iter()
        .map(|entry| Ok((partition_ref(entry.topic, entry.partition)?, checked_offset(entry.offset)?)))
        .collect()
}

/// Converts a C array of partitions, ignoring the offsets.
pub(crate) fn partition_refs<'a>(
    partitions: Array<'a, cursus_partition_t<'_>>,
    count: Count<'a>,
) -> Result<Vec<PartitionRef>> {
    partitions.required(count, "partitions")?.iter().map(|entry| partition_ref(entry.topic, entry.partition)).collect()
}

/// Rejects a negative number that C has converted to an unsigned offset, such as librdkafka's -2 for the beginning.
pub(crate) fn checked_offset(offset: u64) -> Result<u64> {
    let signed = offset.cast_signed();
    if signed >= 0 || offset == CURSUS_NO_OFFSET {
        return Ok(offset);
    }
    let message =
        format!("offset={signed} is negative: pass an absolute offset, or use seek_to_beginning or seek_to_end");
    Err(Error::new(ErrorKind::InvalidArgument, message))
}

/// Interns a topic name as a C string. The string is leaked, so that callers need not track its lifetime. That costs
/// little, because applications use few topics.
pub(crate) fn intern_topic(topic: &Topic) -> Text<'static> {
    static NAMES: ArcSwapOption<Vec<&'static CStr>> = ArcSwapOption::const_empty();
    if let Some(names) = NAMES.load().as_deref()
        && let Some(name) = names.iter().copied().find(|name| name.to_bytes() == topic.as_str().as_bytes())
    {
        return Text::new(name);
    }

    let name: &'static CStr = Box::leak(text(topic.as_str()).into_boxed_c_str());
    // If two threads race, the name is interned twice, which is harmless.
    NAMES.rcu(|names| {
        let mut names = names.as_deref().cloned().unwrap_or_default();
        names.push(name);
        Some(Arc::new(names))
    });
    Text::new(name)
}

/// Remembers the last result of [`intern_topic`], which searches the names of all topics.
#[derive(Default)]
pub(crate) struct LastTopic(Option<InternedTopic>);

struct InternedTopic {
    topic: Topic,
    name: Text<'static>,
}

impl LastTopic {
    pub(crate) fn intern(&mut self, topic: &Topic) -> Text<'static> {
        if let Some(last) = &self.0
            && last.topic == *topic
        {
            return last.name;
        }
        let name = intern_topic(topic);
        self.0 = Some(InternedTopic { topic: topic.clone(), name });
        name
    }
}

/// An immutable list of partitions. The caller must free it.
pub struct cursus_partitions_t(Vec<cursus_partition_t<'static>>);

impl cursus_partitions_t {
    pub(crate) fn new(partitions: &[TopicPartition]) -> Option<Box<Self>> {
        Some(Box::new(Self(cursus_partition_t::all(partitions))))
    }

    pub(crate) fn with_offsets(offsets: &BTreeMap<TopicPartition, u64>) -> Option<Box<Self>> {
        let all = offsets.iter().map(|(partition, offset)| cursus_partition_t::new(partition, *offset));
        Some(Box::new(Self(all.collect())))
    }
}

/// Return the list's entries and store their number in `count`. Returns NULL for an empty list. The array is valid
/// until the list is freed.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_partitions_items(
    partitions: Option<&cursus_partitions_t>,
    count: Out<'_, usize>,
) -> Address<cursus_partition_t<'static>> {
    cursus_partition_t::array(partitions.map(|partitions| &partitions.0[..]), count)
}

/// Free a list. NULL is allowed.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_partitions_free(partitions: Option<Box<cursus_partitions_t>>) {
    drop(partitions);
}

/// Converts a partition list. NULL with a count of 0 becomes `None`, which selects all assigned partitions.
pub(crate) fn partitions_or_assigned<'a>(
    partitions: Array<'a, cursus_partition_t<'_>>,
    count: Count<'a>,
) -> Result<Option<Vec<PartitionRef>>> {
    if partitions.is_null() && count.is_zero() { Ok(None) } else { partition_refs(partitions, count).map(Some) }
}
