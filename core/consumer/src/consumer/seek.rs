//! Seeks to the ends of partitions.

use std::time::Duration;

use tokio::time::Instant;

use super::Consumer;
use crate::error::{Error, ErrorKind, Result};
use crate::types::{LogBounds, TopicPartition, listed};

impl Consumer {
    /// Moves partitions to their earliest retained record. `None` means all assigned partitions. Waits for the assignment if
    /// there is none yet, and asks the leaders for the offsets. Otherwise like [`seek`](Self::seek). Cancelling
    /// the future moves nothing.
    ///
    /// # Errors
    /// Those of [`start`](Self::start), [`begin_offsets`](Self::begin_offsets) and [`seek`](Self::seek).
    pub async fn seek_to_beginning(
        &self,
        partitions: Option<&[TopicPartition]>,
        timeout: Option<Duration>,
    ) -> Result<()> {
        self.seek_to_bound(partitions, timeout, |bounds| bounds.begin).await
    }

    /// Moves partitions to their end, so that only records written from now on are delivered. Otherwise like
    /// [`seek_to_beginning`](Self::seek_to_beginning).
    ///
    /// # Errors
    /// As for [`seek_to_beginning`](Self::seek_to_beginning).
    pub async fn seek_to_end(&self, partitions: Option<&[TopicPartition]>, timeout: Option<Duration>) -> Result<()> {
        self.seek_to_bound(partitions, timeout, |bounds| bounds.end).await
    }

    async fn seek_to_bound(
        &self,
        partitions: Option<&[TopicPartition]>,
        timeout: Option<Duration>,
        bound: fn(LogBounds) -> u64,
    ) -> Result<()> {
        let started = Instant::now();
        self.check_topic(partitions.unwrap_or_default())?;
        if self.assignment().is_empty() {
            self.start(timeout).await?;
        }

        let partitions = partitions.map_or_else(|| self.assignment(), <[_]>::to_vec);
        let remaining = timeout.map(|timeout| timeout.saturating_sub(started.elapsed()));
        let offsets = self.bounds(&partitions, remaining, bound).await?;

        self.reported(self.shared().delivery.flow.check_seekable(&partitions))?;
        let unknown: Vec<_> = partitions.iter().filter(|partition| !offsets.contains_key(partition)).collect();
        if !unknown.is_empty() {
            let message =
                format!("cannot seek in {}, which the topic does not have: name existing partitions", listed(unknown));
            return Err(Error::new(ErrorKind::InvalidArgument, message));
        }

        for (partition, offset) in &offsets {
            self.seek(partition, *offset)?;
        }
        Ok(())
    }
}
