//! Group membership metadata and group descriptions.

use std::ffi::{CString, c_char};

use cursus_c_pointers::{Address, Out, Required as _, Text, text};
use cursus_consumer::{GroupDescription, GroupMetadata};

use super::lifecycle::{block_on, cursus_consumer_t, timeout};
use crate::values::errors::{cursus_error_t, ffi_result};
use crate::values::partitions::{CURSUS_NO_OFFSET, array, cursus_partition_t};
use crate::values::record::cursus_batch_t;

/// A consumer's group id, member id and generation, which a transactional offset commit needs. The caller must free it.
/// Strings returned by the accessors are valid until then.
#[derive(Default)]
pub struct cursus_group_metadata_t {
    group: CString,
    topic: CString,
    member: CString,
    ownership: Option<CString>,
    generation: u64,
}

impl cursus_group_metadata_t {
    fn boxed(source: &GroupMetadata) -> Box<Self> {
        Box::new(Self {
            group: text(&source.group),
            topic: text(&source.topic),
            member: text(&source.member),
            ownership: source.ownership.as_deref().map(text),
            generation: source.generation,
        })
    }
}

/// Get the consumer's current group membership.
///
/// Prefer `cursus_batch_get_group_metadata`, which identifies the generation in which the records were read. Fails with
/// `CURSUS_ERR_REBALANCING` during a rebalance, and with `CURSUS_ERR_INVALID_STATE` before the first assignment or
/// without a group.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_consumer_group_metadata(
    consumer: Option<&cursus_consumer_t>,
    metadata: Out<'_, Option<Box<cursus_group_metadata_t>>>,
) -> Option<Box<cursus_error_t>> {
    ffi_result(|| {
        let metadata = metadata.cleared("metadata")?;
        let member = consumer.required("consumer")?.client().group_metadata()?;
        metadata.put(Some(cursus_group_metadata_t::boxed(&member)));
        Ok(())
    })
}

/// Get the group membership under which a batch was read. After a rebalance, the broker rejects a transactional offset
/// commit that uses this membership.
///
/// `*metadata` becomes NULL if the batch is empty or was read without a group. For a batch of several topics, its topic
/// is empty. Fails with `CURSUS_ERR_INVALID_STATE` if one transaction cannot cover those topics. Commit each
/// partition's records in their own transaction then.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_batch_get_group_metadata(
    batch: Option<&cursus_batch_t>,
    metadata: Out<'_, Option<Box<cursus_group_metadata_t>>>,
) -> Option<Box<cursus_error_t>> {
    ffi_result(|| {
        let metadata = metadata.cleared("metadata")?;
        let member = batch.required("batch")?.batch().group_metadata()?;
        metadata.put(member.map(cursus_group_metadata_t::boxed));
        Ok(())
    })
}

/// Like `cursus_batch_get_group_metadata`, which you should prefer, because this function cannot report an error.
///
/// Where that function fails, this one returns metadata with an empty group and member, which every broker refuses. NULL
/// would look like an empty batch, and a program that skipped the batch would lose its records.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_batch_group_metadata(batch: Option<&cursus_batch_t>) -> Option<Box<cursus_group_metadata_t>> {
    match batch?.batch().group_metadata() {
        Ok(member) => member.map(cursus_group_metadata_t::boxed),
        Err(_) => Some(Box::default()),
    }
}

/// Return the group id, or NULL if `metadata` is NULL.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_group_metadata_group(metadata: Option<&cursus_group_metadata_t>) -> Text<'_> {
    metadata.map_or(Text::NULL, |metadata| Text::new(&metadata.group))
}

/// Return the group's topic, or NULL if `metadata` is NULL. It is empty for a batch of several topics.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_group_metadata_topic(metadata: Option<&cursus_group_metadata_t>) -> Text<'_> {
    metadata.map_or(Text::NULL, |metadata| Text::new(&metadata.topic))
}

/// Return the broker-assigned member id, or NULL if `metadata` is NULL.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_group_metadata_member(metadata: Option<&cursus_group_metadata_t>) -> Text<'_> {
    metadata.map_or(Text::NULL, |metadata| Text::new(&metadata.member))
}

/// Return the group's generation.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_group_metadata_generation(metadata: Option<&cursus_group_metadata_t>) -> u64 {
    metadata.map_or(0, |metadata| metadata.generation)
}

/// Return the tokens that prove that this member of a cooperative group owns its partitions. A transactional offset
/// commit must include them. Returns NULL in other kinds of group.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_group_metadata_ownership(metadata: Option<&cursus_group_metadata_t>) -> Text<'_> {
    metadata.and_then(|metadata| metadata.ownership.as_deref()).map_or(Text::NULL, Text::new)
}

/// Free group metadata. NULL is allowed.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_group_metadata_free(metadata: Option<Box<cursus_group_metadata_t>>) {
    drop(metadata);
}

/// A member of a group. Valid until its `cursus_group_t` is freed.
#[repr(C)]
pub struct cursus_group_member_t {
    /// The broker-assigned member id.
    pub member: Address<c_char>,
    /// The member's partitions, or NULL if it has none.
    pub partitions: Address<cursus_partition_t<'static>>,
    /// The length of `partitions`.
    pub partition_count: usize,
}

/// A group's progress in one partition. Valid until its `cursus_group_t` is freed.
#[repr(C)]
pub struct cursus_group_partition_t {
    /// The partition, with its committed offset in `offset`. That is `CURSUS_NO_OFFSET` if nothing was committed, which
    /// the broker does not distinguish from a committed offset of 0.
    pub partition: cursus_partition_t<'static>,
    /// The member that owns the partition, or NULL if it is unassigned.
    pub member: Address<c_char>,
    /// The log end minus the committed offset, or `CURSUS_NO_OFFSET` if the leader does not know the partition.
    pub lag: u64,
}

/// A description of a consumer group. The caller must free it. Pointers returned by the accessors are valid until then.
pub struct cursus_group_t {
    state: CString,
    generation: u64,
    members: Vec<cursus_group_member_t>,
    partitions: Vec<cursus_group_partition_t>,
    /// `_names` and `_assigned` own the member ids and partition lists that the entries of `members` and `partitions`
    /// point to.
    _names: Vec<CString>,
    _assigned: Vec<Vec<cursus_partition_t<'static>>>,
}

impl From<&GroupDescription> for cursus_group_t {
    fn from(source: &GroupDescription) -> Self {
        let names: Vec<_> = source.members.iter().map(|found| text(&found.member)).collect();
        let assigned: Vec<_> = source.members.iter().map(|found| cursus_partition_t::all(&found.partitions)).collect();

        let member = |(name, assigned): (&CString, &Vec<cursus_partition_t<'static>>)| cursus_group_member_t {
            member: Address::from(name.as_c_str()),
            partitions: Address::new(assigned),
            partition_count: assigned.len(),
        };
        let owner =
            |id: &str| names.iter().find(|name| name.to_bytes() == id.as_bytes()).map(|name| name.as_c_str().into());
        let partitions = source.partitions.iter().map(|(partition, found)| cursus_group_partition_t {
            partition: cursus_partition_t::new(partition, found.committed.unwrap_or(CURSUS_NO_OFFSET)),
            member: found.member.as_deref().and_then(owner).unwrap_or(Address::NULL),
            lag: found.lag.unwrap_or(CURSUS_NO_OFFSET),
        });

        Self {
            state: text(&source.state),
            generation: source.generation,
            members: names.iter().zip(&assigned).map(member).collect(),
            partitions: partitions.collect(),
            _names: names,
            _assigned: assigned,
        }
    }
}

/// Fetch the group's members, their assignments, and the committed offset and lag of each partition. May block.
///
/// Fails with `CURSUS_ERR_INVALID_STATE` without a group.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_consumer_describe_group(
    consumer: Option<&cursus_consumer_t>,
    timeout_ms: i64,
    group: Out<'_, Option<Box<cursus_group_t>>>,
) -> Option<Box<cursus_error_t>> {
    ffi_result(|| {
        let group = group.cleared("group")?;
        let client = consumer.required("consumer")?.client();
        let found = block_on(client.describe_group(timeout(timeout_ms)?)?)?;
        group.put(Some(Box::new((&found).into())));
        Ok(())
    })
}

/// Return "Stable" if the group has members, "Dead" if not, or NULL if `group` is NULL.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_group_state(group: Option<&cursus_group_t>) -> Text<'_> {
    group.map_or(Text::NULL, |group| Text::new(&group.state))
}

/// Return the group's generation.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_group_generation(group: Option<&cursus_group_t>) -> u64 {
    group.map_or(0, |group| group.generation)
}

/// Return the group's members and store their number in `count`.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_group_members(
    group: Option<&cursus_group_t>,
    count: Out<'_, usize>,
) -> Address<cursus_group_member_t> {
    array(group.map_or(&[][..], |group| &group.members), count)
}

/// Return all partitions of the topic, including unassigned ones, and store their number in `count`.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_group_partitions(
    group: Option<&cursus_group_t>,
    count: Out<'_, usize>,
) -> Address<cursus_group_partition_t> {
    array(group.map_or(&[][..], |group| &group.partitions), count)
}

/// Free a group's description. NULL is allowed.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_group_free(group: Option<Box<cursus_group_t>>) {
    drop(group);
}
