//! The options for running handlers, and their validation.

use std::{str::FromStr, time::Duration};

use cursus_net::Randomness;
use cursus_wire::Topic;

use super::{failure::Retry, item::Item};
use crate::backoff;
use crate::batch::{Batching, MAX_DURATION};
use crate::error::{Error, ErrorKind, Result};
use crate::settings::{Settings, Spelling};

/// The upper limit of `max_pending`: four of the largest batches.
const MAX_PENDING: usize = 4_000_000;

const DEFAULT_MAX_BACKOFF: Duration = Duration::from_secs(10);

/// The default of `max_consecutive_failures` with a dead-letter topic.
const DEFAULT_MAX_FAILURES: u32 = 10;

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
    max_pending: Option<usize>,
    dead_letter_topic: Option<String>,
    max_consecutive_failures: Option<u32>,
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

/// Validated options, with the defaults applied.
pub(crate) struct Policy {
    pub(super) options: RunOptions,
    pub(super) batching: Option<Batching>,
    pub(super) has_failure_callback: bool,
    pub(super) dead_letter_topic: Option<Topic>,
    pub(super) max_consecutive_failures: Option<u32>,
    pub(super) max_pending: usize,
    /// The scheduler continues without a cancelled call that does not return. Otherwise it waits indefinitely.
    pub(super) abandons_calls: bool,
    /// A pause also holds back the records that have already left the buffer.
    pub(super) pauses_queued_records: bool,
    /// A job takes records of only one partition.
    pub(super) keeps_jobs_on_partition: bool,
    /// A failure ends the run even if a seek has discarded its record.
    pub(super) reports_discarded_failures: bool,
}

impl Policy {
    pub(crate) fn new(
        settings: &Settings,
        options: &RunOptions,
        batching: Option<Batching>,
        has_failure_callback: bool,
    ) -> Result<Self> {
        let invalid = |name, value: usize, rule: &str| {
            let message = format!("{}={value} is not accepted: it must be {rule}", settings.spelling().spell(name));
            Err(Error::new(ErrorKind::InvalidArgument, message))
        };
        let size = batching.map_or(1, |batching| batching.max_records);
        let (least, lanes) =
            if options.ordering == Ordering::Partition { (1_000, 1) } else { (10_000, options.concurrency) };
        let default = size.saturating_mul(lanes).saturating_mul(4).clamp(least, MAX_PENDING);
        let max_pending = options.max_pending.unwrap_or(default);
        if options.concurrency == 0 {
            return invalid("concurrency", 0, "1 or more");
        }
        if options.handler_timeout == Some(Duration::ZERO) {
            return invalid(timeout_name(settings), 0, "positive, or omitted for no timeout");
        }
        let interval = settings.max_poll_interval();
        if let Some(timeout) = options.handler_timeout.filter(|timeout| (interval..MAX_DURATION).contains(timeout)) {
            let (name, setting) = (timeout_name(settings), settings.spelled("max_poll_interval_ms"));
            let message = format!(
                "a {name} of {timeout:?} would not expire before {setting} ({interval:?}): lower it, or raise that setting"
            );
            return Err(Error::new(ErrorKind::InvalidArgument, message));
        }
        if !(1..=MAX_PENDING).contains(&max_pending) {
            return invalid("max_pending", max_pending, &format!("between 1 and {MAX_PENDING}"));
        }
        let dead_letter_topic = options.dead_letter_topic.as_ref().map(|name| topic(name, settings)).transpose()?;
        let default_limit = dead_letter_topic.as_ref().map(|_| DEFAULT_MAX_FAILURES);
        Ok(Self {
            options: options.clone(),
            batching,
            has_failure_callback,
            dead_letter_topic,
            max_consecutive_failures: options.max_consecutive_failures.or(default_limit).filter(|limit| *limit > 0),
            max_pending,
            abandons_calls: true,
            pauses_queued_records: true,
            keeps_jobs_on_partition: false,
            reports_discarded_failures: false,
        })
    }

    /// The policy of `Consumer::run` and `run_on`.
    pub(crate) fn partition_workers(settings: &Settings) -> Self {
        Self {
            options: RunOptions::default().concurrency(usize::MAX),
            batching: None,
            has_failure_callback: false,
            dead_letter_topic: None,
            max_consecutive_failures: None,
            max_pending: settings.max_poll_records() as usize,
            abandons_calls: false,
            pauses_queued_records: false,
            keeps_jobs_on_partition: true,
            reports_discarded_failures: true,
        }
    }

    /// Returns the delay before the retry of a failed handler call, or `None` if it is not retried.
    pub(super) fn retry_delay(&self, item: &Item, retry: Retry, random: &dyn Randomness) -> Option<Duration> {
        let options = &self.options;
        match retry {
            _ if item.attempt > options.max_retries => None,
            Retry::Never => None,
            Retry::After(delay) => Some(delay),
            // The whole batch has had its retries, so its parts are split at once. Single records get their own.
            Retry::WithBackoff if item.is_part() && item.len() > 1 => None,
            Retry::WithBackoff => {
                let longest = options.max_retry_backoff.unwrap_or(DEFAULT_MAX_BACKOFF.max(options.retry_backoff));
                Some(backoff::delay(options.retry_backoff, longest, item.attempt - 1, random))
            }
        }
    }

    /// Whether every job may take consecutive records without locking the scheduler for each one.
    pub(super) fn allows_leases(&self) -> bool {
        self.options.ordering == Ordering::Partition && self.batching.is_none()
    }

    /// Whether a job may do that only while it runs [solo](super::solo).
    pub(super) fn allows_solo(&self) -> bool {
        self.options.ordering != Ordering::Partition && self.batching.is_none()
    }
}

fn topic(name: &str, settings: &Settings) -> Result<Topic> {
    let problem = match Topic::new(name) {
        Ok(topic) if topic.is_pattern() => format!("{name:?} contains a wildcard, but must name one topic"),
        Ok(topic) => return Ok(topic),
        Err(problem) => problem.to_string(),
    };
    let message = format!("{} is not accepted: {problem}", settings.spelled("dead_letter_topic"));
    Err(Error::new(ErrorKind::InvalidArgument, message))
}

/// The name of the handler timeout option, for messages. In JavaScript it includes the unit.
pub(super) fn timeout_name(settings: &Settings) -> &'static str {
    if settings.spelling() == Spelling::Camel { "handlerTimeoutMs" } else { "handler_timeout" }
}
