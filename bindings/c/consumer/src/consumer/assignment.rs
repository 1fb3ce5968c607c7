//! Subscription, assignment, seeking and pausing.

use cursus_c_pointers::{Array, Count, Out, Required as _, Text};

use super::lifecycle::{block_on, cursus_consumer_t, timeout};
use crate::values::errors::{cursus_error_t, ffi_result};
use crate::values::partitions::{
    CURSUS_NO_OFFSET, checked_offset, cursus_partition_t, cursus_partitions_t, intern_topic, offsets, partition_ref,
    partition_refs, partitions_or_assigned,
};

/// Set a partition's position. The next record delivered is the first with this offset or a higher one. `topic` may be
/// NULL if the consumer has one topic.
///
/// Prefetched records are discarded. After a seek below the committed offset, automatic commits resume once the
/// position passes the committed offset. A rebalance resets the position. Fails with `CURSUS_ERR_INVALID_STATE` if the
/// partition is not assigned, and with `CURSUS_ERR_REBALANCING` if it was just revoked.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_consumer_seek(
    consumer: Option<&cursus_consumer_t>,
    topic: Text<'_>,
    partition: u32,
    offset: u64,
) -> Option<Box<cursus_error_t>> {
    ffi_result(|| {
        let client = consumer.required("consumer")?.client();
        client.seek(partition_ref(topic, partition)?, checked_offset(offset)?)
    })
}

/// Seek partitions to their earliest retained record. NULL with `count` 0 means all assigned partitions. May block.
///
/// Waits for the first assignment if necessary, then fetches the offsets from the leaders.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_consumer_seek_to_beginning<'a>(
    consumer: Option<&cursus_consumer_t>,
    partitions: Array<'a, cursus_partition_t<'_>>,
    count: Count<'a>,
    timeout_ms: i64,
) -> Option<Box<cursus_error_t>> {
    ffi_result(|| {
        let partitions = partitions_or_assigned(partitions, count)?;
        let client = consumer.required("consumer")?.client();
        block_on(client.seek_to_beginning(partitions, timeout(timeout_ms)?)?)
    })
}

/// Seek partitions to their end, so that only new records are delivered. NULL with `count` 0 means all assigned
/// partitions. May block.
///
/// Waits for the first assignment if necessary, then fetches the offsets from the leaders.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_consumer_seek_to_end<'a>(
    consumer: Option<&cursus_consumer_t>,
    partitions: Array<'a, cursus_partition_t<'_>>,
    count: Count<'a>,
    timeout_ms: i64,
) -> Option<Box<cursus_error_t>> {
    ffi_result(|| {
        let partitions = partitions_or_assigned(partitions, count)?;
        let client = consumer.required("consumer")?.client();
        block_on(client.seek_to_end(partitions, timeout(timeout_ms)?)?)
    })
}

/// Stop fetching and delivering records from the partitions until they are resumed.
///
/// Keep polling to stay in the group. A pause ends when its partition is revoked. Fails for the same reasons as
/// `cursus_consumer_seek`, in which case no partition is paused.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_consumer_pause<'a>(
    consumer: Option<&cursus_consumer_t>,
    partitions: Array<'a, cursus_partition_t<'_>>,
    count: Count<'a>,
) -> Option<Box<cursus_error_t>> {
    ffi_result(|| consumer.required("consumer")?.client().pause(partition_refs(partitions, count)?))
}

/// Resume paused partitions, ignoring those that are not paused. Fails for the same reasons as `cursus_consumer_seek`,
/// in which case no partition is resumed.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_consumer_resume<'a>(
    consumer: Option<&cursus_consumer_t>,
    partitions: Array<'a, cursus_partition_t<'_>>,
    count: Count<'a>,
) -> Option<Box<cursus_error_t>> {
    ffi_result(|| consumer.required("consumer")?.client().resume(partition_refs(partitions, count)?))
}

/// Get the paused partitions. The caller must free the list.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_consumer_paused(
    consumer: Option<&cursus_consumer_t>,
    partitions: Out<'_, Option<Box<cursus_partitions_t>>>,
) -> Option<Box<cursus_error_t>> {
    ffi_result(|| {
        let partitions = partitions.cleared("partitions")?;
        let paused = consumer.required("consumer")?.client().consumer()?.paused();
        partitions.put(cursus_partitions_t::new(&paused));
        Ok(())
    })
}

/// Assign partitions manually, without a group. Offsets are not committed.
///
/// Each partition starts at its `offset`, or according to "auto_offset_reset" if that is `CURSUS_NO_OFFSET`. Each call
/// replaces the previous assignment, without a rebalancing error, and an empty assignment stops reading.
/// `cursus_consumer_start` waits until the assignment takes effect. If a partition does not exist, the consumer waits
/// for it and reports this in the statistics.
///
/// Fails with `CURSUS_ERR_INVALID_STATE` if "group_id" is set.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_consumer_assign<'a>(
    consumer: Option<&cursus_consumer_t>,
    partitions: Array<'a, cursus_partition_t<'_>>,
    count: Count<'a>,
) -> Option<Box<cursus_error_t>> {
    ffi_result(|| {
        let entries = offsets(partitions, count)?;
        let client = consumer.required("consumer")?.client();

        let start = |offset| (offset != CURSUS_NO_OFFSET).then_some(offset);
        let starts = entries.into_iter().map(|(partition, offset)| (partition, start(offset)));
        client.assign(starts.collect())
    })
}

/// Replace the subscription with the given topics. Requires a group. Does not block.
///
/// After this returns, no records of removed topics are delivered. Topics that stay subscribed are not interrupted.
/// Records of a removed topic can be committed until the revocation callback returns, for at most
/// "revocation_timeout_ms". If a topic does not exist, the consumer waits for it and reports this in the statistics. In
/// a single-topic group, a missing topic is a fatal `CURSUS_ERR_UNKNOWN_TOPIC` instead.
///
/// A group that uses the "multi_topic" protocol accepts only the topics that it was registered with. A "classic" or
/// "cooperative" group reads one topic, so to subscribe to several, set "group_template", which names one group per
/// topic. Without a template, the first poll fails with `CURSUS_ERR_GROUP_TOPIC_MISMATCH`. If the consumer already
/// knows that its group reads only one topic, this function fails with `CURSUS_ERR_INVALID_STATE` instead.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_consumer_subscribe<'a>(
    consumer: Option<&cursus_consumer_t>,
    topics: Array<'a, Text<'_>>,
    count: Count<'a>,
) -> Option<Box<cursus_error_t>> {
    ffi_result(|| {
        let topics = topics.required(count, "topics")?;
        let client = consumer.required("consumer")?.client();

        let names = topics.iter().map(|topic| Ok(topic.required("a topic")?.to_owned()));
        client.subscribe(names.collect::<cursus_consumer::Result<_>>()?)
    })
}

/// Replace the authentication token for new connections.
///
/// Existing connections are not affected. If brokers reject a previously valid token, the consumer retries for 30
/// seconds before it fails with `CURSUS_ERR_AUTHENTICATION`, which leaves time to rotate the token on the brokers and
/// in the application. Fails with `CURSUS_ERR_INVALID_STATE` if "principal" is not set, or if "auth_token_file" is set,
/// because that file is reloaded automatically.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_consumer_set_auth_token(
    consumer: Option<&cursus_consumer_t>,
    token: Text<'_>,
) -> Option<Box<cursus_error_t>> {
    ffi_result(|| consumer.required("consumer")?.client().consumer()?.set_auth_token(token.required("token")?))
}

/// Subscribe to all topics whose full name matches a pattern, including topics created later. In other respects this
/// behaves like `cursus_consumer_subscribe`. A call of either function replaces the current subscription.
///
/// The pattern is a regular expression without lookaround or backreferences. It never matches names that start with
/// "__". Fails with `CURSUS_ERR_INVALID_ARGUMENT` for an invalid pattern.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_consumer_subscribe_pattern(
    consumer: Option<&cursus_consumer_t>,
    pattern: Text<'_>,
) -> Option<Box<cursus_error_t>> {
    ffi_result(|| consumer.required("consumer")?.client().subscribe_pattern(pattern.required("pattern")?))
}

/// Return subscribed topic `i`, or NULL if `i` is out of range. The string is valid for the lifetime of the process.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_consumer_subscription(consumer: Option<&cursus_consumer_t>, i: usize) -> Text<'static> {
    let Some(consumer) = consumer else { return Text::NULL };
    let Ok(consumer) = consumer.client().consumer() else { return Text::NULL };
    consumer.topics().get(i).map_or(Text::NULL, intern_topic)
}

/// Get the currently assigned partitions. The caller must free the list.
///
/// After `cursus_consumer_assign`, they are complete once `cursus_consumer_start` has returned.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_consumer_assignment(
    consumer: Option<&cursus_consumer_t>,
    partitions: Out<'_, Option<Box<cursus_partitions_t>>>,
) -> Option<Box<cursus_error_t>> {
    ffi_result(|| {
        let partitions = partitions.cleared("partitions")?;
        let assignment = consumer.required("consumer")?.client().consumer()?.assignment();
        partitions.put(cursus_partitions_t::new(&assignment));
        Ok(())
    })
}

/// Get the next offset to be polled from a partition, or `CURSUS_NO_OFFSET` if the partition is not assigned. `topic`
/// may be NULL if the consumer has one topic.
///
/// After `cursus_consumer_assign`, it is known once `cursus_consumer_start` has returned.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_consumer_position(
    consumer: Option<&cursus_consumer_t>,
    topic: Text<'_>,
    partition: u32,
    offset: Out<'_, u64>,
) -> Option<Box<cursus_error_t>> {
    ffi_result(|| {
        let offset = offset.required("offset")?;
        let position = consumer.required("consumer")?.client().position(partition_ref(topic, partition)?)?;
        offset.put(position.unwrap_or(CURSUS_NO_OFFSET));
        Ok(())
    })
}
