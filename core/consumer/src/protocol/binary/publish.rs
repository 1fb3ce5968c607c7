//! Durable writes on Wire v2.

use std::time::Duration;

use cursus_wire::BrokerError;
use cursus_wire::command::ListOffsets;
use cursus_wire::publish::PublishEvents;

use crate::protocol::interface::Acks;
use crate::transport::{Connection, RequestError};

/// The delay between requests for the high watermark, and how many are made before the write counts as failed.
const WATERMARK_INTERVAL: Duration = Duration::from_millis(50);
const WATERMARK_CHECKS: usize = 200;

pub(super) async fn publish(leader: &Connection, batch: PublishEvents, acks: Acks) -> Result<Acks, RequestError> {
    if acks == Acks::All {
        match leader.call_for_writes(&batch).await {
            Err(RequestError::Broker(error)) if is_standalone_refusal(&error) => {}
            result => return result.map(|_| Acks::All),
        }
    }

    let batch = PublishEvents { acks: "1", ..batch };
    let last = leader.call_for_writes(&batch).await?.last_offset;

    // Ask on the same connection. A restart, which may lose the records and reuse their offsets, then fails the write.
    let request = ListOffsets { topic: batch.topic, partition: Some(batch.partition) };
    for _ in 0..WATERMARK_CHECKS {
        let offsets = leader.call_for_writes(&request).await?;
        if offsets.partitions.iter().any(|log| log.partition == batch.partition && log.high_watermark > last) {
            return Ok(Acks::Leader);
        }
        tokio::time::sleep(WATERMARK_INTERVAL).await;
    }
    Err(RequestError::Lost(format!("the high watermark of {} did not pass offset {last}", leader.address())))
}

/// A standalone broker refuses `acks=all` permanently if `min_in_sync_replicas` is above 1, as it is by default. A cluster
/// that is short of replicas uses the same code, but also says how many it requires, and recovers.
fn is_standalone_refusal(error: &BrokerError) -> bool {
    error.code == "insufficient_in_sync_replicas"
        && error.field("current") == Some("1")
        && error.field("required").is_none()
}
