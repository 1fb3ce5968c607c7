//! Looks up the end offsets for `stop_at_end`.

use crate::{delivery::Delivery, metadata::LogClient, transport::RequestError, types::TopicPartition};

/// Ensures that the `assigned` partitions have end offsets. The topic's other partitions get theirs now too, if their
/// leaders respond, because a later rebalance may assign them.
pub(super) async fn look_up_ends(delivery: &Delivery, logs: &LogClient, assigned: &[u32]) -> Result<(), RequestError> {
    let name = |number| TopicPartition::new(logs.topic.clone(), number);
    let is_unknown = |number: &u32| delivery.end.offset(&name(*number)).is_none();
    if !assigned.iter().any(is_unknown) {
        return Ok(());
    }
    let metadata = logs.metadata().await?;
    let count = metadata.leaders.len() as u32;
    let (found, problem) = logs.verified(&metadata, &(0..count).filter(is_unknown).collect()).await;
    for (number, log) in found {
        delivery.end.set_offset(name(number), logs.end(&log.bounds));
    }
    match assigned.iter().copied().find(is_unknown) {
        None => Ok(()),
        Some(number) => Err(problem.unwrap_or_else(|| {
            RequestError::Unsent(format!("{} has no end offset: the topic has {count} partitions", name(number)))
        })),
    }
}
