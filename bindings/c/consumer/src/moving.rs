//! What a consumer reads, and from where.

use cursus_c_pointers::{Given as _, Out, Several, Text};

use crate::asking::these_or_assigned;
use crate::consumer::{cursus_consumer_t, finished, timeout};
use crate::errors::{answer, cursus_error_t};
use crate::partitions::{
    CURSUS_NO_OFFSET, checked_offset, cursus_partition_t, cursus_partitions_t, name_of, named, offsets, several,
};

/// Move a partition: the next record that poll returns of it is the first one at or behind this offset. `topic` may be NULL.
///
/// What was fetched and not yet returned is dropped. Below the committed offset nothing is committed by itself until that is passed. A
/// rebalance forgets it. Fails with `CURSUS_ERR_INVALID_STATE` where the partition isn't assigned, and with `CURSUS_ERR_REBALANCING` where a
/// rebalance has just taken it.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_consumer_seek(
    consumer: Option<&cursus_consumer_t>,
    topic: Text<'_>,
    partition: u32,
    offset: u64,
) -> Option<Box<cursus_error_t>> {
    answer(|| consumer.given("consumer")?.client().seek(named(topic, partition)?, checked_offset(offset)?))
}

/// Move partitions to their earliest retained record. NULL with `count` 0 means all assigned partitions. May block.
///
/// Waits for the assignment if there is none yet, and asks the leaders for the offsets.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_consumer_seek_to_beginning(
    consumer: Option<&cursus_consumer_t>,
    partitions: Several<'_, cursus_partition_t<'_>>,
    count: usize,
    timeout_ms: i64,
) -> Option<Box<cursus_error_t>> {
    answer(|| {
        let partitions = these_or_assigned(partitions, count)?;
        finished(consumer.given("consumer")?.client().seek_to_beginning(partitions, timeout(timeout_ms)?)?)
    })
}

/// Move partitions to their end, so that only new records are delivered. NULL with `count` 0 means all assigned partitions. May block.
///
/// Waits for the assignment if there is none yet, and asks the leaders for the offsets.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_consumer_seek_to_end(
    consumer: Option<&cursus_consumer_t>,
    partitions: Several<'_, cursus_partition_t<'_>>,
    count: usize,
    timeout_ms: i64,
) -> Option<Box<cursus_error_t>> {
    answer(|| {
        let partitions = these_or_assigned(partitions, count)?;
        finished(consumer.given("consumer")?.client().seek_to_end(partitions, timeout(timeout_ms)?)?)
    })
}

/// Return nothing of these partitions until they are resumed, and ask for nothing new.
///
/// The membership goes on, and so must polling, which returns what other partitions have. All of them are paused, or none. A rebalance forgets
/// it. Fails as `cursus_consumer_seek` does.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_consumer_pause(
    consumer: Option<&cursus_consumer_t>,
    partitions: Several<'_, cursus_partition_t<'_>>,
    count: usize,
) -> Option<Box<cursus_error_t>> {
    answer(|| consumer.given("consumer")?.client().pause(several(partitions, count)?))
}

/// End a pause. What isn't paused stays as it is. All of them or none; fails as `cursus_consumer_seek` does.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_consumer_resume(
    consumer: Option<&cursus_consumer_t>,
    partitions: Several<'_, cursus_partition_t<'_>>,
    count: usize,
) -> Option<Box<cursus_error_t>> {
    answer(|| consumer.given("consumer")?.client().resume(several(partitions, count)?))
}

/// The partitions that are paused. The list is yours to free.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_consumer_paused(
    consumer: Option<&cursus_consumer_t>,
    partitions: Out<'_, Option<Box<cursus_partitions_t>>>,
) -> Option<Box<cursus_error_t>> {
    answer(|| {
        let partitions = partitions.emptied("partitions")?;
        partitions.put(cursus_partitions_t::of(&consumer.given("consumer")?.client().consumer()?.paused()));
        Ok(())
    })
}

/// Read these partitions, without a group: nobody shares them, and nothing is committed.
///
/// Each begins at its offset; with `CURSUS_NO_OFFSET` the setting "auto_offset_reset" decides. A later call replaces what was read before, and no
/// poll fails for that. `cursus_consumer_start` waits until it is in place. None at all reads nothing. A partition that the topic doesn't have is
/// waited for, and the statistics say so.
///
/// Fails with `CURSUS_ERR_INVALID_STATE` for a consumer that has a group: leave out "group_id" to choose partitions yourself.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_consumer_assign(
    consumer: Option<&cursus_consumer_t>,
    partitions: Several<'_, cursus_partition_t<'_>>,
    count: usize,
) -> Option<Box<cursus_error_t>> {
    answer(|| {
        let given = offsets(partitions, count)?.into_iter();
        let begin = |offset| (offset != CURSUS_NO_OFFSET).then_some(offset);
        consumer
            .given("consumer")?
            .client()
            .assign(given.map(|(partition, offset)| (partition, begin(offset))).collect())
    })
}

/// Read these topics from now on, in a group, and no others. Doesn't wait, and may be called at any time.
///
/// Once it returns no record is polled of a topic that isn't among them; topics that stay are read on as they were. What was read of one that
/// goes can be committed until `cursus_consumer_on_revoked`'s function has returned, for 10 seconds at most. A topic that doesn't exist is waited for,
/// and the statistics say so; only where it is the one topic that a group can read, `CURSUS_ERR_UNKNOWN_TOPIC` ends the consumer.
///
/// A group reads one topic where the brokers don't offer subscription groups, and no released one does. So several need the setting "group_template",
/// which says what the group of each is called. Without it the first poll fails with `CURSUS_ERR_GROUP_TOPIC_MISMATCH`, or this with
/// `CURSUS_ERR_INVALID_STATE` once that is known.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_consumer_subscribe(
    consumer: Option<&cursus_consumer_t>,
    topics: Several<'_, Text<'_>>,
    count: usize,
) -> Option<Box<cursus_error_t>> {
    answer(|| {
        let topics = topics.given(count, "topics")?.iter().map(|topic| Ok(topic.given("a topic")?.to_owned()));
        consumer.given("consumer")?.client().subscribe(topics.collect::<cursus_consumer::Result<_>>()?)
    })
}

/// Prove with this token who the consumer is, from the next connection on.
///
/// Connections that there are go on with the one before. Where brokers refuse a token that was good, the consumer tries for 30 seconds before it
/// ends with `CURSUS_ERR_AUTHENTICATION`, so that there is time to exchange it on both sides. Fails with `CURSUS_ERR_INVALID_STATE` for a
/// consumer without "principal", and for one with "auth_token_file", which is read again anyway.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_consumer_set_auth_token(
    consumer: Option<&cursus_consumer_t>,
    token: Text<'_>,
) -> Option<Box<cursus_error_t>> {
    answer(|| consumer.given("consumer")?.client().consumer()?.set_auth_token(token.given("token")?))
}

/// Read all topics whose whole name matches, those that are made later too. Otherwise as `cursus_consumer_subscribe`, and one ends what the other
/// began.
///
/// The pattern is a regular expression without look-around and back references. It never matches a name that begins with "__". Fails with
/// `CURSUS_ERR_INVALID_ARGUMENT` for what is no pattern.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_consumer_subscribe_pattern(
    consumer: Option<&cursus_consumer_t>,
    pattern: Text<'_>,
) -> Option<Box<cursus_error_t>> {
    answer(|| consumer.given("consumer")?.client().subscribe_pattern(pattern.given("pattern")?))
}

/// The topics that this consumer reads: number `i`, from 0; NULL behind the last one. Valid for ever.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_consumer_subscription(consumer: Option<&cursus_consumer_t>, i: usize) -> Text<'static> {
    let topics = consumer.and_then(|consumer| Some(consumer.client().consumer().ok()?.topics()));
    topics.and_then(|topics| topics.get(i).map(name_of)).unwrap_or(Text::NULL)
}

/// The partitions that are this consumer's now. The list is yours to free.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_consumer_assignment(
    consumer: Option<&cursus_consumer_t>,
    partitions: Out<'_, Option<Box<cursus_partitions_t>>>,
) -> Option<Box<cursus_error_t>> {
    answer(|| {
        let partitions = partitions.emptied("partitions")?;
        partitions.put(cursus_partitions_t::of(&consumer.given("consumer")?.client().consumer()?.assignment()));
        Ok(())
    })
}

/// The next offset to poll of a partition; `CURSUS_NO_OFFSET` where it isn't assigned to this consumer. `topic` may be NULL.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_consumer_position(
    consumer: Option<&cursus_consumer_t>,
    topic: Text<'_>,
    partition: u32,
    offset: Out<'_, u64>,
) -> Option<Box<cursus_error_t>> {
    answer(|| {
        let offset = offset.given("offset")?;
        let position = consumer.given("consumer")?.client().position(named(topic, partition)?)?;
        offset.put(position.unwrap_or(CURSUS_NO_OFFSET));
        Ok(())
    })
}
