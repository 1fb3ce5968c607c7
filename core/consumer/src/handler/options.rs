//! The options for running handlers.

use std::{str::FromStr, time::Duration};

use crate::batch::MAX_DURATION;
use crate::error::{Error, ErrorKind, Result};
use crate::settings::{Settings, Spelling};

/// Selects which records must be handled one at a time and in offset order.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Ordering {
    /// The records of each partition are handled in order.
    #[default]
    Partition,
    /// Records with the same partition and key are handled in order. Records without a key count as one key.
    Key,
    /// Any records may be handled concurrently.
    None,
}

impl FromStr for Ordering {
    type Err = Error;

    fn from_str(name: &str) -> Result<Self> {
        match name.trim().to_ascii_lowercase().as_str() {
            "partition" => Ok(Self::Partition),
            "key" => Ok(Self::Key),
            "none" => Ok(Self::None),
            _ => {
                let message = format!("ordering={name:?} is not accepted: it must be partition, key or none");
                Err(Error::new(ErrorKind::InvalidArgument, message))
            }
        }
    }
}

/// The options of [`Consumer::run_with`](crate::Consumer::run_with).
#[derive(Debug, Clone)]
#[must_use]
pub struct RunOptions {
    pub(super) concurrency: usize,
    pub(super) ordering: Ordering,
    pub(super) max_retries: u32,
    pub(super) retry_backoff: Duration,
    pub(super) max_retry_backoff: Option<Duration>,
    pub(super) handler_timeout: Option<Duration>,
    pub(super) max_pending: Option<usize>,
    pub(super) dead_letter_topic: Option<String>,
    pub(super) max_consecutive_failures: Option<u32>,
    pub(super) split_on_failure: bool,
}

impl Default for RunOptions {
    fn default() -> Self {
        Self {
            concurrency: 16,
            ordering: Ordering::Partition,
            max_retries: 0,
            retry_backoff: Duration::from_millis(100),
            max_retry_backoff: None,
            handler_timeout: None,
            max_pending: None,
            dead_letter_topic: None,
            max_consecutive_failures: None,
            split_on_failure: false,
        }
    }
}

impl RunOptions {
    /// Limits the number of concurrent calls. The default is 16.
    pub fn concurrency(self, concurrency: usize) -> Self {
        Self { concurrency, ..self }
    }

    /// Chooses the records that must be handled in order. The default is [`Ordering::Partition`].
    pub fn ordering(self, ordering: Ordering) -> Self {
        Self { ordering, ..self }
    }

    /// Sets how many times a failed handler call is retried. The default is 0.
    pub fn max_retries(self, max_retries: u32) -> Self {
        Self { max_retries, ..self }
    }

    /// Sets the delay before the first retry, by default 100 ms. It doubles with each retry, and jitter shortens it by up to half.
    pub fn retry_backoff(self, delay: Duration) -> Self {
        Self { retry_backoff: delay.min(MAX_DURATION), ..self }
    }

    /// Limits the delay between retries. The default is 10 s, or the first delay if that is longer.
    pub fn max_retry_backoff(self, delay: Duration) -> Self {
        Self { max_retry_backoff: Some(delay.min(MAX_DURATION)), ..self }
    }

    /// Cancels a call after this time and counts it as failed. There is no timeout by default.
    pub fn handler_timeout(self, timeout: Duration) -> Self {
        Self { handler_timeout: Some(timeout.min(MAX_DURATION)), ..self }
    }

    /// Limits how many records of a partition may be pending, counted from its first unfinished record and including
    /// later ones that have finished. The maximum is 4,000,000. The default is 1,000 with partition ordering and 10,000
    /// otherwise, or more if the batch size or the concurrency needs it.
    pub fn max_pending(self, records: usize) -> Self {
        Self { max_pending: Some(records), ..self }
    }

    /// Writes records to this topic after their last failed attempt, instead of ending the run. They are committed once
    /// they are durable there. A failure callback is called before the write.
    ///
    /// The topic must exist, and the consumer must be allowed to read and write it, but must not subscribe to it.
    pub fn dead_letter_topic(self, topic: impl Into<String>) -> Self {
        Self { dead_letter_topic: Some(topic.into()), ..self }
    }

    /// Limits how many records or batches of a partition may go to the dead-letter topic or the failure callback in a
    /// row. The next one ends the run. 0 means no limit. The default is 10 with a dead-letter topic, and otherwise 0.
    pub fn max_consecutive_failures(self, limit: u32) -> Self {
        Self { max_consecutive_failures: Some(limit), ..self }
    }

    /// Halves a batch after its last failed attempt, and each half that fails, until the records that fail are alone.
    /// It is off by default, and has no effect on a handler for single records.
    pub fn split_on_failure(self, split_on_failure: bool) -> Self {
        Self { split_on_failure, ..self }
    }
}

/// The name of the handler timeout option, for messages. In JavaScript it includes the unit.
pub(super) fn timeout_name(settings: &Settings) -> &'static str {
    if settings.spelling() == Spelling::Camel { "handlerTimeoutMs" } else { "handler_timeout" }
}
