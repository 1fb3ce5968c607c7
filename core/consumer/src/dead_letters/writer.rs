//! Writes failed records to a dead-letter topic, over the consumer's own connections.
//!
//! A request is repeated until it succeeds, cannot succeed or is dropped, so a record may be written more than once.

use std::sync::Arc;

use cursus_wire::command::CheckPublish;
use cursus_wire::publish::{NewEvent, PublishEvents};
use cursus_wire::reply::Metadata;
use cursus_wire::{BrokerError, ErrorClass, Meaning, Topic};
use tokio::time::{Instant, sleep};

use super::Letters;
use crate::error::{Error, ErrorKind, Result};
use crate::transport::{Leaders, Purpose, RequestError, UNSUPPORTED_COMMAND, quorum};
use crate::{absence::Absence, sightings::Subject};
use crate::{address::Address, context::Context, health::Operation};

/// The errors for a batch that no retry can write. Others are retried even if the broker calls them permanent, because
/// it reports a failed replication or forwarding as a generic `broker_error`.
const REJECTIONS: [&str; 4] =
    [UNSUPPORTED_COMMAND, "encode_failed", "batch_decode_failed", "internal_topic_write_forbidden"];

/// The code with which the writer itself refuses a topic, for the `reason` that it gives. No broker sends it.
const UNSUITABLE: &str = "unsuitable_topic";

/// A standalone broker refuses `acks=all` for lack of replicas, and an idempotent topic or broker refuses `acks=1`.
const NO_ACKS_LEFT: &str = "its writes are idempotent, so they need more in-sync replicas than a standalone broker \
                            has: set min_in_sync_replicas=1 on the topic, with ALTER_TOPIC_CONFIG";

/// Serves one request for a dead-letter topic.
pub(crate) struct DeadLetterWriter {
    cx: Arc<Context>,
    topic: Topic,
    /// `None` only checks that the topic exists, is suitable and may be written to.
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
        let mut limit = letters.len();
        while written < letters.len() {
            let records = letters.request(written, limit, &self.topic, &self.cx);
            let count = records.len();
            match self.send(records).await {
                Ok(()) => written += count,
                Err(error) if count > 1 && error.broker().is_some_and(BrokerError::is_larger_than_quota) => {
                    limit = count / 2;
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    async fn send(&self, records: Arc<[NewEvent]>) -> Result<()> {
        let health = &self.cx.health;
        let mut backoff = self.cx.backoff();
        let mut absence = Absence::of(Subject::Topic(self.topic.clone()));
        loop {
            let requested = Instant::now();
            let Err(error) = self.attempt(records.clone()).await else {
                health.recovered(&self.operation());
                return Ok(());
            };

            self.cx.dead_letter_leaders.forget();
            let is_denied = error.means(&Meaning::TopicNotFound);
            if !is_denied {
                absence.clear();
            }

            match error {
                RequestError::Broker(cause) if is_denied && absence.on_denial(&self.cx, requested) => {
                    return Err(self.error(ErrorKind::UnknownTopic, "it does not exist, so create it first", cause));
                }
                RequestError::Broker(cause) if cause.meaning() == Meaning::Unauthorized => {
                    let problem = "this consumer needs permission to read and to write it";
                    return Err(self.error(ErrorKind::Authorization, problem, cause));
                }
                // The start check cannot see the broker's own `enable_idempotence`.
                RequestError::Broker(cause) if cause.code == "invalid_acks" => {
                    return Err(self.error(ErrorKind::Broker, NO_ACKS_LEFT, cause));
                }
                RequestError::Broker(cause) if REJECTIONS.contains(&cause.code.as_str()) => {
                    let problem = "it does not accept the records, so choose another topic or seek past them";
                    return Err(self.error(ErrorKind::Broker, problem, cause));
                }
                RequestError::Broker(cause) if cause.is_larger_than_quota() => {
                    let problem =
                        "the letter exceeds the brokers' principal_quota.request_bytes_per_second, so raise that";
                    return Err(self.error(ErrorKind::Broker, problem, cause));
                }
                RequestError::Broker(cause) if cause.code == UNSUITABLE => {
                    let problem = cause.field("reason").unwrap_or_default();
                    return Err(Error::new(ErrorKind::InvalidArgument, self.message(problem)));
                }
                error => health.failed(self.operation(), &error.to_string()),
            }
            sleep(backoff.next()).await;
        }
    }

    async fn attempt(&self, records: Arc<[NewEvent]>) -> Result<(), RequestError> {
        let pool = &self.cx.pool;
        let Some(letters) = &self.letters else {
            let (_, source) = self.describe_topic().await?;
            return self.check_permission(&source).await;
        };

        // The records of one partition all go to one partition, which keeps them in order.
        let leaders = pool.quota().call_for_letters(pool.request_timeout(), || self.leaders()).await?;
        let partition = letters.origin().partition % leaders.len().max(1) as u32;
        let Some(Some(leader)) = leaders.get(partition as usize) else {
            return Err(RequestError::Unsent(format!("no broker leads {}-{partition}", self.topic)));
        };

        let batch = PublishEvents { topic: self.topic.clone(), partition, acks: "all", events: records };
        let connection = pool.control(leader, Purpose::DeadLetters);
        let Err(error) = self.cx.negotiator.protocol().publish(&connection, batch).await else { return Ok(()) };
        // The connection may lead to another broker. No redirect would show that, because brokers forward a batch.
        if matches!(error, RequestError::Broker(_)) {
            pool.reconnect(leader, Purpose::DeadLetters);
        }

        // Only METADATA and the permission check are believed about these two errors. A broker that has just lost the
        // partition forwards the batch without the client's principal, and one that has just started knows no topics.
        if error.means(&Meaning::Unauthorized) {
            self.check_permission(leader).await?;
        } else if !error.means(&Meaning::TopicNotFound) {
            return Err(error);
        }
        Err(RequestError::Unsent(error.to_string()))
    }

    /// Returns the topic's metadata, and the broker that sent it.
    async fn describe_topic(&self) -> Result<(Metadata, Address), RequestError> {
        let (reply, source) = quorum::describe_topic(&self.cx.pool, &self.topic).await?;
        self.check_policy(&reply.auth_policy)?;
        // In a cluster, leader epochs start at 1.
        let is_standalone = reply.epochs.iter().all(|epoch| *epoch == 0);
        let problem = if reply.is_compacted {
            "it is compacted, so only the last letter of each key would be kept: choose a topic with \
             cleanup_policy=delete"
        } else if reply.is_event_sourced {
            "it has event_sourcing=true, so letters would break its index of aggregate versions: choose a topic \
             without that flag"
        } else if reply.is_idempotent && reply.min_in_sync_replicas > Some(1) && is_standalone {
            NO_ACKS_LEFT
        } else {
            return Ok((reply, source));
        };
        Err(RequestError::Broker(BrokerError::new(UNSUITABLE).with("reason", problem)))
    }

    /// Returns the error that every write would get under this policy. A broker without authentication does not give it
    /// for [`CheckPublish`].
    fn check_policy(&self, auth_policy: &str) -> Result<(), RequestError> {
        // No access list admits a client without a principal, not even `*`.
        let is_anonymous = self.cx.settings.login().is_none();
        let is_refused = auth_policy == "deny_write" || (auth_policy == "acl" && is_anonymous);
        if !is_refused {
            return Ok(());
        }
        let mut error = BrokerError::new("NOT_AUTHORIZED_FOR_TOPIC").with("operation", "write");
        error = error.with("topic", self.topic.as_str()).with("auth_policy", auth_policy);
        error.class = Some(ErrorClass::Authorization);
        error.retryable = Some(false);
        Err(RequestError::Broker(error))
    }

    async fn leaders(&self) -> Result<Leaders, RequestError> {
        if let Some(leaders) = self.cx.dead_letter_leaders.get(&self.topic) {
            return Ok(leaders);
        }
        let (metadata, source) = self.describe_topic().await?;
        let leaders: Leaders = self.cx.pool.locate_leaders(&metadata, &source).await?.into();
        self.cx.dead_letter_leaders.set(self.topic.clone(), leaders.clone());
        Ok(leaders)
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
        Error::from_broker(kind, format!("{} ({cause})", self.message(problem)), cause)
    }

    fn message(&self, problem: &str) -> String {
        let name = self.cx.settings.spelled("dead_letter_topic");
        let topic = self.topic.as_str();
        let what = match &self.letters {
            Some(letters) => format!(" offset {} of {}", letters.first_offset(), letters.origin()),
            None => String::new(),
        };
        format!("cannot write{what} to {name}={topic:?}: {problem}")
    }
}

impl Drop for DeadLetterWriter {
    fn drop(&mut self) {
        self.cx.health.cancelled(&self.operation());
    }
}
