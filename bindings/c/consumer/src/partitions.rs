//! Partitions as C has them, alone and in lists.

use std::collections::BTreeMap;
use std::ffi::CStr;
use std::sync::Arc;

use arc_swap::ArcSwapOption;
use cursus_bindings_common::Named;
use cursus_c_pointers::{Address, Out, Several, Text, text};
use cursus_consumer::{Error, ErrorKind, Result, Topic, TopicPartition};

/// No offset: nothing is committed, or `auto_offset_reset` is to decide. No log has it.
pub const CURSUS_NO_OFFSET: u64 = u64::MAX;

/// A partition, and an offset where one belongs to it.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct cursus_partition_t<'a> {
    /// The topic's name. Where you give it, NULL is the consumer's topic. Where you get it, it is valid for ever.
    pub topic: Text<'a>,
    /// The partition's number, from 0.
    pub partition: u32,
    /// The offset, or what else a function gives partition by partition. Where you give it and none is asked for, it isn't looked at.
    pub offset: u64,
}

impl cursus_partition_t<'static> {
    pub(crate) fn new(partition: &TopicPartition, offset: u64) -> Self {
        Self { topic: name_of(&partition.topic), partition: partition.partition, offset }
    }

    /// These, without an offset.
    pub(crate) fn all(partitions: &[TopicPartition]) -> Vec<Self> {
        partitions.iter().map(|partition| Self::new(partition, CURSUS_NO_OFFSET)).collect()
    }

    /// The first of these; NULL where there is none.
    pub(crate) fn array(of: Option<&[Self]>, count: Out<'_, usize>) -> Address<Self> {
        array(of.unwrap_or_default(), count)
    }
}

/// An array for C: the first of these, and how many they are.
pub(crate) fn array<T>(of: &[T], count: Out<'_, usize>) -> Address<T> {
    count.put_some(Some(of.len()));
    Address::of(of)
}

/// A partition by its parts: NULL is the consumer's topic.
pub(crate) fn named(topic: Text<'_>, partition: u32) -> Result<Named> {
    Ok(match topic.optional("topic")? {
        Some(topic) => Named::Full(TopicPartition::new(Topic::new(topic)?, partition)),
        None => Named::Number(partition),
    })
}

/// Partitions that C names, with their offsets.
pub(crate) fn offsets(partitions: Several<'_, cursus_partition_t<'_>>, count: usize) -> Result<Vec<(Named, u64)>> {
    let partitions = partitions.given(count, "partitions")?;
    partitions.iter().map(|given| Ok((named(given.topic, given.partition)?, checked_offset(given.offset)?))).collect()
}

/// Partitions that C names.
pub(crate) fn several(partitions: Several<'_, cursus_partition_t<'_>>, count: usize) -> Result<Vec<Named>> {
    partitions.given(count, "partitions")?.iter().map(|given| named(given.topic, given.partition)).collect()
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

/// A topic's name for C, which stays for as long as the process lives: an application reads few topics, and nobody has to think
/// of whose it is.
pub(crate) fn name_of(topic: &Topic) -> Text<'static> {
    static NAMES: ArcSwapOption<Vec<&'static CStr>> = ArcSwapOption::const_empty();
    let known = || {
        NAMES
            .load()
            .iter()
            .flat_map(|names| names.iter())
            .copied()
            .find(|name| name.to_bytes() == topic.as_str().as_bytes())
    };
    if let Some(name) = known() {
        return Text::of(name);
    }
    let name: &'static CStr = Box::leak(text(topic.as_str()).into_boxed_c_str());
    // Where two threads come at once, both names stay.
    NAMES.rcu(|names| {
        Some(Arc::new(names.iter().flat_map(|names| names.iter()).copied().chain([name]).collect::<Vec<_>>()))
    });
    Text::of(name)
}

/// A list of partitions that a function has given you. It is yours to free, and doesn't change.
pub struct cursus_partitions_t(Vec<cursus_partition_t<'static>>);

impl cursus_partitions_t {
    pub(crate) fn of(partitions: &[TopicPartition]) -> Option<Box<Self>> {
        Some(Box::new(Self(cursus_partition_t::all(partitions))))
    }

    pub(crate) fn with_offsets(offsets: &BTreeMap<TopicPartition, u64>) -> Option<Box<Self>> {
        let all = offsets.iter().map(|(partition, offset)| cursus_partition_t::new(partition, *offset));
        Some(Box::new(Self(all.collect())))
    }
}

/// The partitions of a list, and how many. Valid until the list is freed; NULL where there is none.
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
