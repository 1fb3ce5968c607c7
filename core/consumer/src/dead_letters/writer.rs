//! Writes failed records to a dead-letter topic, over the consumer's own connections.
//!
//! A request is repeated until it succeeds, cannot succeed or is dropped, so a record may be written more than once.

use std::sync::Arc;

use cursus_wire::extended::{CheckPublish, DetailedMetadata};
use cursus_wire::publish::{NewRecord, PublishBatch};
use cursus_wire::{BrokerError, Meaning, Topic};
use tokio::time::{Duration, Instant, sleep};

use super::Letters;
use crate::error::{Error, ErrorKind, Result};
use crate::transport::{Purpose, RequestError, UNSUPPORTED_COMMAND};
use crate::{address::Address, context::Context, health::Operation};

/// The errors for a batch that no retry can write. Others are retried even if the broker calls them permanent, because
/// it reports a failed replication or forwarding as a generic `broker_error`.
const REJECTIONS: [&str; 5] =
    [UNSUPPORTED_COMMAND, "encode_failed", "batch_decode_failed", "internal_topic_write_forbidden", "invalid_acks"];

/// Serves one request for a dead-letter topic.
pub(crate) struct DeadLetterWriter {
    cx: Arc<Context>,
    topic: Topic,
    /// `None` only checks that the topic exists and may be written to.
    letters: Option<Letters>,
}

impl DeadLetterWriter {
    pub(crate) fn new(cx: Arc<Context>, topic: Topic, letters: Option<Letters>) -> Self {
        Self { cx, topic, letters }
    }

    /// Returns once the letters are durable.
    pub(crate) async fn run(self) -> Result<()> {
        let Some(letters) = &self.letters else { return self.send(Arc::default()).await };
        let mut written = 0;
        while written < letters.len() {
            let records = letters.request(written, self.cx.settings.group_id());
            written += records.len();
            self.send(records).await?;
        }
        Ok(())
    }

    async fn send(&self, records: Arc<[NewRecord]>) -> Result<()> {
        let (health, mut backoff, mut missing_since) = (&self.cx.health, self.cx.backoff(), None);
        let missing_timeout = Duration::from_millis(self.cx.settings.topic_missing_timeout_ms());
        loop {
            let requested = Instant::now();
            let Err(error) = self.attempt(records.clone()).await else {
                health.recovered(&self.operation());
                return Ok(());
            };
            // A restarted broker briefly reports its topics as missing.
            let is_missing = error.means(&Meaning::TopicNotFound);
            missing_since = is_missing.then(|| health.since_last_disconnect(missing_since.unwrap_or(requested)));
            let is_gone = missing_since.is_some_and(|since| requested.duration_since(since) >= missing_timeout);
            match error {
                RequestError::Broker(cause) if is_gone => {
                    return Err(self.error(ErrorKind::UnknownTopic, "it does not exist, so create it first", cause));
                }
                RequestError::Broker(cause) if cause.meaning() == Meaning::Unauthorized => {
                    let problem = "this consumer needs permission to read and to write it";
                    return Err(self.error(ErrorKind::Authorization, problem, cause));
                }
                RequestError::Broker(cause) if REJECTIONS.contains(&cause.code.as_str()) => {
                    let problem = "it does not accept the records, so choose another topic or seek past them";
                    return Err(self.error(ErrorKind::Broker, problem, cause));
                }
                error => health.failed(self.operation(), &error.to_string()),
            }
            sleep(backoff.next()).await;
        }
    }

    async fn attempt(&self, records: Arc<[NewRecord]>) -> Result<(), RequestError> {
        let pool = &self.cx.pool;
        let (reply, source) = pool.call_any(&DetailedMetadata { topic: self.topic.clone() }).await?;
        let Some(letters) = &self.letters else { return self.check_permission(&source).await };

        // The records of one partition all go to one partition, which keeps them in order.
        let leaders = pool.locate_leaders(&reply.metadata, &source).await?;
        let partition = letters.origin().partition % leaders.len().max(1) as u32;
        let Some(Some(leader)) = leaders.get(partition as usize) else {
            return Err(RequestError::Unsent(format!("no broker leads {}-{partition}", self.topic)));
        };
        let batch = PublishBatch { topic: self.topic.clone(), partition, acks: "all", records };
        let connection = pool.control(leader, Purpose::DeadLetters);
        let Err(error) = self.cx.negotiator.protocol().publish(&connection, batch).await else { return Ok(()) };

        // Only METADATA and the permission check are believed about these two errors. A broker that has just lost the
        // partition forwards the batch without the client's principal, and one that has just started knows no topics.
        if error.means(&Meaning::Unauthorized) {
            self.check_permission(leader).await?;
        } else if !error.means(&Meaning::TopicNotFound) {
            return Err(error);
        }
        Err(RequestError::Unsent(error.to_string()))
    }

    async fn check_permission(&self, broker: &Address) -> Result<(), RequestError> {
        match self.cx.pool.call(broker, &CheckPublish { topic: self.topic.clone() }, None).await {
            Err(RequestError::Broker(error)) if error.meaning() != Meaning::Unauthorized => Ok(()),
            result => result.map(drop),
        }
    }

    fn operation(&self) -> Operation {
        Operation::DeadLetters(self.topic.clone(), self.letters.as_ref().map(|letters| letters.origin().clone()))
    }

    fn error(&self, kind: ErrorKind, problem: &str, cause: BrokerError) -> Error {
        let (name, topic) = (self.cx.settings.spelled("dead_letter_topic"), self.topic.as_str());
        let what =
            self.letters.as_ref().map(|letters| format!(" offset {} of {}", letters.first_offset(), letters.origin()));
        let what = what.unwrap_or_default();
        Error::from_broker(kind, format!("cannot write{what} to {name}={topic:?}: {problem} ({cause})"), cause)
    }
}

impl Drop for DeadLetterWriter {
    fn drop(&mut self) {
        self.cx.health.cancelled(&self.operation());
    }
}
