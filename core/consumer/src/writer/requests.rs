//! Checks a destination, sends a source's records to it, and decides which errors to retry.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use cursus_wire::command::CheckPublish;
use cursus_wire::publish::{NewEvent, PublishEvents};
use cursus_wire::{BrokerError, Meaning, Topic, WireVersion};
use tokio::sync::Notify;
use tokio::time::{Duration, Instant, sleep, timeout};

use super::destination::{Destination, NO_ACKS_LEFT, Role, TopicFacts, UNSUITABLE, is_standalone};
use super::routes::{MAX_AGE, Route, describe};
use crate::absence::Absence;
use crate::address::Address;
use crate::backoff::Backoff;
use crate::context::Context;
use crate::error::{Error, ErrorKind, Result};
use crate::health::Operation;
use crate::protocol::Acks;
use crate::sightings::Subject;
use crate::transport::{Purpose, RequestError, UNSUPPORTED_COMMAND};

/// The size at which a request takes no further record.
pub(crate) const MAX_REQUEST_BYTES: usize = 1 << 20;

/// The errors for a batch that no retry can write. Others are retried even if the broker calls them permanent, because
/// it reports a failed replication or forwarding as a generic `broker_error`.
const REJECTIONS: [&str; 4] =
    [UNSUPPORTED_COMMAND, "encode_failed", "batch_decode_failed", "internal_topic_write_forbidden"];

/// The code of the writer's own error for a topic that has fewer partitions than before. No broker sends it.
const SHRUNK: &str = "topic_has_fewer_partitions";

/// How long that error must last to end the run. A broker that has just started may not know of added partitions yet.
const SHRUNK_WAIT: Duration = Duration::from_secs(30);

/// How often a source that holds its records back is asked again.
const HELD_INTERVAL: Duration = Duration::from_millis(100);

/// Supplies records that must be written to one partition, in order. Its methods run on the engine's task.
pub(crate) trait Source: Send + Sync {
    /// Identifies these writes in the log and in health checks.
    fn operation(&self, topic: &Topic) -> Operation;

    /// Names the records in an error.
    fn describe(&self) -> String;

    /// Chooses among the topic's current partitions. Returns `None` if the records were meant for more than `count`.
    fn partition(&mut self, count: u32) -> Option<u32>;

    /// Returns the first records that have not been written, and may return none for now. It exceeds `limit` only with
    /// records that must not be separated.
    fn next_request(&mut self, limit: usize, topic: &Topic, leader: &Address, cx: &Context) -> Arc<[NewEvent]>;

    /// Is notified when a source that has returned no records may have some.
    fn refilled(&self) -> Option<&Notify> {
        None
    }

    /// Notes that the last request is durable. Breaks if no record is left.
    fn on_written(&mut self) -> ControlFlow<()>;
}

/// The state of the retries of one request.
pub(super) struct Retries {
    pub(super) backoff: Backoff,
    absence: Absence,
    shrunk_since: Option<Instant>,
}

/// The size of a source's requests, in records.
struct RequestSize {
    limit: usize,
    last: usize,
}

impl RequestSize {
    fn can_shrink(&self) -> bool {
        (2..=self.limit).contains(&self.last)
    }
}

/// Serves one check of a destination, one search for a position, or one source.
pub(crate) struct Writer {
    pub(super) cx: Arc<Context>,
    pub(super) destination: Destination,
    pub(super) operation: Operation,
}

impl Writer {
    /// Checks that the topic exists, is suitable and may be written to.
    pub(crate) async fn check(cx: Arc<Context>, destination: Destination) -> Result<TopicFacts> {
        let topic = destination.topic.clone();
        let operation = match destination.role {
            Role::DeadLetters => Operation::DeadLetters(topic, None),
            Role::Outputs => Operation::Outputs(topic, None),
        };
        let writer = Self { cx, destination, operation };
        let mut retries = writer.retries();
        loop {
            let requested = Instant::now();
            match writer.find_facts().await {
                Ok(facts) => {
                    writer.cx.health.recovered(&writer.operation);
                    return Ok(facts);
                }
                Err(error) => writer.on_error(&error, requested, &mut retries, None)?,
            }
            sleep(retries.backoff.next()).await;
        }
    }

    /// Returns once the source has no record left that is not durable.
    pub(crate) async fn write(cx: Arc<Context>, destination: Destination, mut source: Box<dyn Source>) -> Result<()> {
        let operation = source.operation(&destination.topic);
        let writer = Self { cx, destination, operation };
        let mut retries = None;
        let mut size = RequestSize { limit: usize::MAX, last: 0 };
        loop {
            let requested = Instant::now();
            match writer.attempt(&mut *source, &mut size).await {
                Ok(()) if size.last == 0 => match source.refilled() {
                    Some(refilled) => drop(timeout(HELD_INTERVAL, refilled.notified()).await),
                    None => sleep(HELD_INTERVAL).await,
                },
                Ok(()) => {
                    if retries.take().is_some() {
                        writer.cx.health.recovered(&writer.operation);
                    }
                    if source.on_written().is_break() {
                        return Ok(());
                    }
                }
                Err(RequestError::Broker(cause)) if cause.is_larger_than_quota() && size.can_shrink() => {
                    size.limit = size.last / 2;
                }
                Err(error) => {
                    let retries = retries.get_or_insert_with(|| writer.retries());
                    writer.on_error(&error, requested, retries, Some(&*source))?;
                    sleep(retries.backoff.next()).await;
                }
            }
        }
    }

    pub(super) fn retries(&self) -> Retries {
        let absence = Absence::of(Subject::Topic(self.destination.topic.clone()));
        Retries { backoff: self.cx.backoff(), absence, shrunk_since: None }
    }

    /// Reports an error that a retry may cure, and returns any other.
    pub(super) fn on_error(
        &self,
        error: &RequestError,
        requested: Instant,
        retries: &mut Retries,
        source: Option<&dyn Source>,
    ) -> Result<()> {
        let is_denied = error.means(&Meaning::TopicNotFound);
        if !is_denied {
            retries.absence.clear();
        }
        let has_shrunk = matches!(error, RequestError::Broker(cause) if cause.code == SHRUNK);
        retries.shrunk_since = has_shrunk.then(|| retries.shrunk_since.unwrap_or(requested));
        let stays_shrunk = retries.shrunk_since.is_some_and(|since| since.elapsed() >= SHRUNK_WAIT);

        let RequestError::Broker(cause) = error else {
            self.cx.health.failed(self.operation.clone(), &error.to_string());
            return Ok(());
        };
        let (kind, problem) = match cause.code.as_str() {
            _ if is_denied && retries.absence.on_denial(&self.cx, requested) => {
                (ErrorKind::UnknownTopic, "it does not exist, so create it first")
            }
            _ if cause.meaning() == Meaning::Unauthorized => {
                (ErrorKind::Authorization, "this consumer needs permission to read and to write it")
            }
            // The start check cannot see the broker's own `enable_idempotence`.
            "invalid_acks" => (ErrorKind::Broker, NO_ACKS_LEFT),
            code if REJECTIONS.contains(&code) => {
                (ErrorKind::Broker, "it does not accept the records, so choose another topic or seek past them")
            }
            _ if cause.is_larger_than_quota() => (
                ErrorKind::Broker,
                match self.destination.role {
                    Role::DeadLetters => {
                        "the letter exceeds the brokers' principal_quota.request_bytes_per_second, so raise that"
                    }
                    Role::Outputs if self.destination.is_deduplicated => {
                        "one record's outputs with one key exceed the brokers' \
                         principal_quota.request_bytes_per_second, so raise that"
                    }
                    Role::Outputs => {
                        "one of them exceeds the brokers' principal_quota.request_bytes_per_second, so raise that"
                    }
                },
            ),
            UNSUITABLE => {
                let problem = cause.field("reason").unwrap_or_default();
                return Err(Error::new(ErrorKind::InvalidArgument, self.message(problem, source)));
            }
            SHRUNK if stays_shrunk => {
                let problem = "it was created again with fewer partitions, so start the run again";
                return Err(Error::new(ErrorKind::InvalidState, self.message(problem, source)));
            }
            _ => {
                self.cx.health.failed(self.operation.clone(), &error.to_string());
                return Ok(());
            }
        };
        Err(Error::from_broker(kind, format!("{} ({cause})", self.message(problem, source)), cause.clone()))
    }

    async fn find_facts(&self) -> Result<TopicFacts, RequestError> {
        let (metadata, source) = describe(&self.destination, &self.cx).await?;
        let version = self.cx.negotiator.version();
        if self.destination.is_deduplicated && version == WireVersion::V1 {
            let option = self.cx.settings.spelled("exactly_once");
            let problem =
                format!("{option} needs Wire v2, but the brokers speak v1: upgrade them, or turn that option off");
            return Err(RequestError::Broker(BrokerError::new(UNSUITABLE).with("reason", problem)));
        }
        self.check_permission(&source).await?;
        Ok(TopicFacts {
            partitions: metadata.leaders.len().max(1) as u32,
            is_in_cluster: !is_standalone(&metadata),
            version,
        })
    }

    pub(super) async fn find_route(&self) -> Result<Arc<Route>, RequestError> {
        let pool = &self.cx.pool;
        let find = || self.cx.write_routes.find(&self.destination, &self.cx);
        pool.quota().call_for_writes(pool.request_timeout(), find).await
    }

    /// Sends the source's next request once.
    async fn attempt(&self, source: &mut dyn Source, size: &mut RequestSize) -> Result<(), RequestError> {
        size.last = 0;
        let route = self.find_route().await?;
        let result = self.send_along(&route, source, size).await;
        if result.is_err() {
            route.doubt();
        }
        result
    }

    async fn send_along(
        &self,
        route: &Route,
        source: &mut dyn Source,
        size: &mut RequestSize,
    ) -> Result<(), RequestError> {
        let Some(partition) = source.partition(route.leaders.len().max(1) as u32) else {
            return Err(RequestError::Broker(BrokerError::new(SHRUNK)));
        };
        let leader = self.leader(route, partition)?;
        self.unless_replaced(partition, leader, self.send(route, partition, leader, source, size)).await
    }

    pub(super) fn leader<'a>(&self, route: &'a Route, partition: u32) -> Result<&'a Address, RequestError> {
        let no_leader = || RequestError::Unsent(format!("no broker leads {}-{partition}", self.destination.topic));
        route.leader(partition).ok_or_else(no_leader)
    }

    /// Fails requests to a partition's leader once another broker has taken over.
    pub(super) async fn unless_replaced<T>(
        &self,
        partition: u32,
        leader: &Address,
        requests: impl Future<Output = Result<T, RequestError>>,
    ) -> Result<T, RequestError> {
        let topic = &self.destination.topic;
        tokio::select! {
            biased;
            result = requests => result,
            () = self.until_replaced(partition, leader) => {
                Err(RequestError::Lost(format!("{leader} has not answered, and no longer leads {topic}-{partition}")))
            }
        }
    }

    /// Returns once another broker leads the partition. The writers that wait for a connection to a broker that hangs would
    /// otherwise each spend a request timeout on it, in turn.
    async fn until_replaced(&self, partition: u32, leader: &Address) {
        loop {
            sleep(MAX_AGE).await;
            let Ok(route) = self.cx.write_routes.find(&self.destination, &self.cx).await else { continue };
            if route.leader(partition).is_some_and(|current| current != leader) {
                return;
            }
        }
    }

    async fn send(
        &self,
        route: &Route,
        partition: u32,
        leader: &Address,
        source: &mut dyn Source,
        size: &mut RequestSize,
    ) -> Result<(), RequestError> {
        let pool = &self.cx.pool;
        let turn = match self.destination.role {
            Role::DeadLetters => None,
            Role::Outputs => Some(self.cx.write_routes.take_turn(leader).await),
        };
        let purpose = turn.as_ref().map_or(Purpose::DeadLetters, |turn| turn.purpose());
        let connection = pool.control(leader, purpose);

        // The request is built last, so that it has the outputs that have gathered meanwhile, and none of a lost partition.
        connection.is_ready().await;
        let topic = self.destination.topic.clone();
        let events = source.next_request(size.limit, &topic, leader, &self.cx);
        size.last = events.len();
        if events.is_empty() {
            return Ok(());
        }

        let acks = if route.refuses_acks_all.load(Relaxed) { Acks::Leader } else { Acks::All };
        let batch = PublishEvents { topic, partition, acks: "all", events };
        let error = match self.cx.negotiator.protocol().publish(&connection, batch, acks).await {
            Ok(accepted) => {
                route.refuses_acks_all.store(accepted == Acks::Leader, Relaxed);
                return Ok(());
            }
            Err(error) => error,
        };
        // The connection may lead to another broker. No redirect would show that, because brokers forward a batch.
        if matches!(error, RequestError::Broker(_)) {
            pool.reconnect(leader, purpose);
        }
        Err(self.verify(error, leader).await)
    }

    /// Returns the error that a leader's answer really means. Only METADATA and the permission check are believed about a
    /// missing permission or topic. A broker that has just lost the partition forwards a request without the client's
    /// principal, and one that has just started knows no topics.
    pub(super) async fn verify(&self, error: RequestError, leader: &Address) -> RequestError {
        if error.means(&Meaning::Unauthorized) {
            if let Err(denial) = self.check_permission(leader).await {
                return denial;
            }
        } else if !error.means(&Meaning::TopicNotFound) {
            return error;
        }
        RequestError::Unsent(error.to_string())
    }

    async fn check_permission(&self, broker: &Address) -> Result<(), RequestError> {
        match self.cx.pool.call(broker, &CheckPublish { topic: self.destination.topic.clone() }, None).await {
            Err(RequestError::Broker(error)) if error.meaning() != Meaning::Unauthorized => Ok(()),
            result => result.map(drop),
        }
    }

    fn message(&self, problem: &str, source: Option<&dyn Source>) -> String {
        let option = self.destination.role.option(&self.cx.settings);
        let topic = self.destination.topic.as_str();
        let records = source.map(|source| format!(" {}", source.describe())).unwrap_or_default();
        format!("cannot write{records} to {option}={topic:?}: {problem}")
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        self.cx.health.cancelled(&self.operation);
    }
}
