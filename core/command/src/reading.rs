//! Reads up to the end offsets, and gives up if the brokers are unreachable.

use std::collections::BTreeMap;
use std::time::Duration;

use cursus_consumer::{Batch, Consumer, ErrorKind, TopicPartition};

use crate::clients::Clients;
use crate::failure::Result;

pub(crate) const POLL_TIMEOUT: Duration = Duration::from_millis(500);

pub(crate) type Offsets = BTreeMap<TopicPartition, u64>;

pub(crate) fn assign(consumer: &Consumer, starts: Offsets) -> cursus_consumer::Result<()> {
    consumer.assign(starts.into_iter().map(|(partition, offset)| (partition, Some(offset))))
}

/// Times out unless the leaders respond. The consumer itself would wait through any outage.
pub(crate) async fn check_reachable(consumer: &Consumer, timeout: Duration) -> cursus_consumer::Result<()> {
    consumer.end_offsets(&consumer.assignment(), Some(timeout)).await?;
    Ok(())
}

/// Fails unless the consumer has closed because it reached the end.
pub(crate) fn check_end(consumer: &Consumer) -> Result<()> {
    if consumer.reached_end() {
        return Ok(());
    }
    match consumer.fatal_error() {
        Some(error) => Err(error.into()),
        // The library has logged the reason, and only some reasons pass with time.
        None => Err("the output is incomplete: the warning above has the cause and the remedy".to_owned().into()),
    }
}

/// Reads the existing records from given offsets on, without a group.
pub(crate) struct Scan {
    pub(crate) consumer: Consumer,
    timeout: Duration,
}

impl Scan {
    pub(crate) async fn start(clients: &Clients<'_>, starts: Offsets, timeout: Duration) -> Result<Self> {
        let mut configuration = clients.configuration(None)?;
        configuration.set("stop_at_end", true);
        let consumer = clients.consumer(configuration)?;
        assign(&consumer, starts)?;
        match consumer.start(Some(timeout)).await {
            Err(error) if error.kind() != ErrorKind::Closed => Err(error.into()),
            _ => Ok(Self { consumer, timeout }),
        }
    }

    /// Returns the next batch, which may be empty, or `None` at the end.
    pub(crate) async fn next(&self) -> Result<Option<Batch>> {
        match self.poll().await {
            Ok(batch) => Ok(Some(batch)),
            Err(error) if error.kind() == ErrorKind::Closed => {
                self.consumer.close(None).await;
                check_end(&self.consumer)?;
                Ok(None)
            }
            Err(error) => Err(error.into()),
        }
    }

    async fn poll(&self) -> cursus_consumer::Result<Batch> {
        let batch = self.consumer.poll(Some(POLL_TIMEOUT)).await?;
        if batch.is_empty() {
            check_reachable(&self.consumer, self.timeout).await?;
        }
        Ok(batch)
    }
}
