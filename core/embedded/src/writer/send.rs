//! Writes single records outside any transaction.

use std::time::Duration;

use cursus_wire::command::ListOffsets;
use cursus_wire::{Record, Topic, WireVersion};
use tokio::time::{Instant, sleep};

use super::coordinator::CallError;
use super::request::{Encode, PublishRecord};
use super::{TransactionalWriter, WriterError, invalid_name};

const PUBLISH: &str = "PUBLISH";

/// The pause between checks of the high watermark.
const WATERMARK_INTERVAL: Duration = Duration::from_millis(10);

impl TransactionalWriter {
    /// Writes one record immediately, outside any transaction, and returns its partition. Unlike with `publish`, the
    /// key and value can be arbitrary bytes. The record may be written twice if a reply is lost.
    ///
    /// It uses `acks=all`. If a standalone broker refuses that, it uses `acks=1` and waits until the high watermark has
    /// passed the record.
    ///
    /// # Errors
    ///
    /// [`InvalidArgument`](WriterError::InvalidArgument) if the record is too large; [`Refused`](WriterError::Refused) or
    /// [`Unavailable`](WriterError::Unavailable) if the brokers do not acknowledge it.
    pub async fn send(
        &mut self,
        topic: &str,
        key: &[u8],
        value: &[u8],
        partition: Option<u32>,
    ) -> Result<u32, WriterError> {
        let topic = Topic::new(topic).map_err(invalid_name)?;
        let deadline = self.deadline();
        let partition = match partition {
            Some(partition) => partition,
            None => self.choose(&topic, key, deadline).await?,
        };

        // The record has no producer id, because an idempotent topic would then require sequence numbers.
        let record = Record { key, value, ..Record::default() };
        let request = PublishRecord { topic, partition, record, acks: "all" };
        request.encode(WireVersion::V1, 0).map_err(|problem| {
            let size = key.len() + value.len();
            WriterError::InvalidArgument(format!("cannot send {size} bytes to partition {partition}: {problem}"))
        })?;

        match self.coordinator.call(&request, deadline).await {
            Ok(_) => {}
            Err(CallError::Refused { error, .. }) if self.coordinator.refuses_acks_all(&error) => {
                self.send_and_confirm(PublishRecord { acks: "1", ..request }, deadline).await?;
            }
            Err(failure) => return Err(self.failed(PUBLISH, failure)),
        }
        Ok(partition)
    }

    /// Publishes a record and waits for the high watermark, because `acks=1` is acknowledged before the record is on disk.
    async fn send_and_confirm(&mut self, request: PublishRecord<'_>, deadline: Instant) -> Result<(), WriterError> {
        let published = self.coordinator.call(&request, deadline).await;
        let offset = published.map_err(|failure| self.failed(PUBLISH, failure))?.last_offset;
        let query = ListOffsets { topic: request.topic, partition: Some(request.partition) };
        loop {
            let offsets = self.call(&query, deadline).await?;
            if offsets.partitions.iter().any(|bounds| bounds.latest > offset) {
                return Ok(());
            }
            if Instant::now() + WATERMARK_INTERVAL >= deadline {
                let last = format!("the high watermark has not passed the record at offset {offset}");
                return Err(WriterError::Unavailable { command: PUBLISH, within: self.timeout, last });
            }
            sleep(WATERMARK_INTERVAL).await;
        }
    }
}
