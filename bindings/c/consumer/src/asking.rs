//! Questions to the brokers.

use cursus_bindings_common::Named;
use cursus_bindings_common::client::Offsets;
use cursus_c_pointers::{Given as _, Out, Several, Text};
use cursus_consumer::Result;

use crate::consumer::{cursus_consumer_t, finished, timeout};
use crate::errors::{answer, cursus_error_t};
use crate::partitions::{CURSUS_NO_OFFSET, cursus_partition_t, cursus_partitions_t, named, several};

/// The partitions that a question is about; nothing for all that are assigned.
pub(crate) fn these_or_assigned(
    partitions: Several<'_, cursus_partition_t<'_>>,
    count: usize,
) -> Result<Option<Vec<Named>>> {
    if partitions.is_null() && count == 0 { Ok(None) } else { several(partitions, count).map(Some) }
}

/// Waits for offsets, and gives them.
fn give(
    offsets: Out<'_, Option<Box<cursus_partitions_t>>>,
    asked: impl FnOnce() -> Result<Offsets>,
) -> Option<Box<cursus_error_t>> {
    answer(|| {
        let offsets = offsets.emptied("offsets")?;
        offsets.put(cursus_partitions_t::with_offsets(&asked()?));
        Ok(())
    })
}

/// Ask what the group has committed of a partition: the next offset to read; `CURSUS_NO_OFFSET` where nothing is. May block. `topic` may be
/// NULL.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_consumer_committed(
    consumer: Option<&cursus_consumer_t>,
    topic: Text<'_>,
    partition: u32,
    timeout_ms: i64,
    offset: Out<'_, u64>,
) -> Option<Box<cursus_error_t>> {
    answer(|| {
        let (offset, partition) = (offset.given("offset")?, named(topic, partition)?);
        let committed = consumer.given("consumer")?.client().committed(partition, timeout(timeout_ms)?)?;
        offset.put(finished(committed)?.unwrap_or(CURSUS_NO_OFFSET));
        Ok(())
    })
}

/// Ask where the logs of these partitions begin: the first offset that is kept. Of those assigned where `partitions` is NULL and `count` 0. May block.
///
/// A partition that doesn't exist is left out. The list is yours to free.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_consumer_begin_offsets(
    consumer: Option<&cursus_consumer_t>,
    partitions: Several<'_, cursus_partition_t<'_>>,
    count: usize,
    timeout_ms: i64,
    offsets: Out<'_, Option<Box<cursus_partitions_t>>>,
) -> Option<Box<cursus_error_t>> {
    give(offsets, || {
        let partitions = these_or_assigned(partitions, count)?;
        finished(consumer.given("consumer")?.client().begin_offsets(partitions, timeout(timeout_ms)?)?)
    })
}

/// Ask where the logs of these partitions end: the offset behind the last record. Of those assigned where `partitions` is NULL and `count` 0. May block.
///
/// With "read_committed" that is one past the last offset whose fate is known; where it is a control record, no position ever equals it. A
/// partition that doesn't exist is left out. The list is yours to free.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_consumer_end_offsets(
    consumer: Option<&cursus_consumer_t>,
    partitions: Several<'_, cursus_partition_t<'_>>,
    count: usize,
    timeout_ms: i64,
    offsets: Out<'_, Option<Box<cursus_partitions_t>>>,
) -> Option<Box<cursus_error_t>> {
    give(offsets, || {
        let partitions = these_or_assigned(partitions, count)?;
        finished(consumer.given("consumer")?.client().end_offsets(partitions, timeout(timeout_ms)?)?)
    })
}

/// Ask how many offsets each assigned partition has ahead of its position: 0 where nothing is left to read. May block.
///
/// Where the position is beyond the end of the log, as after a topic was made anew, it is how far the log has to grow before anything is read,
/// and never 0. The list has these numbers as its offsets, and is yours to free.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_consumer_lag(
    consumer: Option<&cursus_consumer_t>,
    timeout_ms: i64,
    lag: Out<'_, Option<Box<cursus_partitions_t>>>,
) -> Option<Box<cursus_error_t>> {
    give(lag, || finished(consumer.given("consumer")?.client().lag(timeout(timeout_ms)?)?))
}

/// List the partitions of any topic. May block. The list is yours to free. Fails with `CURSUS_ERR_BROKER` if the topic does not exist.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_consumer_partitions_for(
    consumer: Option<&cursus_consumer_t>,
    topic: Text<'_>,
    timeout_ms: i64,
    partitions: Out<'_, Option<Box<cursus_partitions_t>>>,
) -> Option<Box<cursus_error_t>> {
    answer(|| {
        let partitions = partitions.emptied("partitions")?;
        let query = consumer.given("consumer")?.client().partitions_for(topic.given("topic")?, timeout(timeout_ms)?)?;
        partitions.put(cursus_partitions_t::of(&finished(query)?));
        Ok(())
    })
}
