//! The public [`Consumer`] handle. This file has its lifecycle, manual assignment and flow control; the submodules add
//! the other methods.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use cursus_nonpoison::Mutex;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tracing::Instrument;

use crate::batch::{MAX_DURATION, check_offset};
use crate::delivery::Refetch;
use crate::diagnosis::Diagnosis;
use crate::engine::{Engine, Message};
use crate::error::{Error, ErrorKind, Result};
use crate::settings::Settings;
use crate::types::{State, TopicPartition, listed};
use crate::{environment::Environment, shared::Shared};

mod callbacks;
mod commit;
pub mod driver;
mod handler;
mod health_report;
mod last_commits;
mod poll;
mod query;
mod run;
mod seek;
mod stop;
mod stop_at_end;
mod stop_signal;
mod stream;
mod subscription;
mod time_slice;
pub(crate) mod weak;

pub use commit::Commit;
pub use handler::{Cause, Handler, HandlerContext, HandlerError};
pub use health_report::HealthReport;
pub use poll::{Batches, Records};
pub use stop_signal::StopSignal;
pub use stream::RecordStream;

/// The default timeout of [`Consumer::close`].
const CLOSE_TIMEOUT: Duration = Duration::from_secs(10);

/// Reads records from Cursus topics, as a group member or with manually assigned partitions.
///
/// Clones refer to the same consumer, and all methods can be called from any thread or task. Call
/// [`close`](Self::close) when you are done: dropping the last clone commits nothing, warns if that loses finished
/// records, and makes at most one attempt to leave the group. See the [crate documentation](crate) for an example.
///
/// # When records arrive
///
/// By default, the consumer sends fetch requests. On each broker, two partitions have a long poll, and get their
/// records at once. A partition that has been idle for 10 s yields its long poll to a busier one. A partition with
/// transactions has none, because brokers do not end a long poll at a commit. A long poll occupies one of a broker's
/// 256 requests, or 128 in a cluster. The consumer therefore sends none for some minutes once the broker queues them,
/// or the principal exceeds its `max_inflight`.
///
/// For the other partitions, the consumer checks the ends of the logs with one request to each broker, and fetches
/// those that have grown. A record waits for the next check:
///
/// | Situation | Interval between checks |
/// | --- | --- |
/// | The topic has had a record in the last second | 20 ms |
/// | It has been quiet for longer | Grows to 250 ms within 13 s |
/// | A group has several members, or several topics on a broker have had records in the last 13 s | 20 ms, multiplied by the members and by the topics |
/// | The topic has more than 128 partitions | Grows in proportion |
/// | The principal has exceeded its quota's rate in the last ten minutes | 500 ms |
///
/// Except under a quota, the interval never exceeds `fetch_wait_ms`. A partition with several records a second is also
/// fetched between rare checks. While a log grows behind an open transaction, its records can wait up to 400 ms longer.
///
/// With `mode=streaming`, the consumer returns to fetch requests while the application keeps falling behind.
///
/// # Timeouts
///
/// A call without a timeout can wait indefinitely, except `close` and `stop`. A timeout holds even when every broker is
/// down, and with zero the call returns immediately. By default, delivery recovers from half-open connections within
/// 11 s.
///
/// # Missing topics
///
/// A restarted broker may deny that a topic exists until it has a quorum, so the consumer waits before it believes
/// that:
///
/// | The reachable brokers deny a topic | It counts as missing after |
/// | --- | --- |
/// | On a healthy cluster, as after a typo or a deletion | 5 s |
/// | The consumer has seen the topic, and has lost a connection since | 15 minutes |
/// | The cluster was down or had no quorum before the consumer first saw the topic | A minute after the quorum returns, and at most 15 minutes |
/// | You have set `topic_missing_timeout_ms` | That time, counted from the last lost connection |
///
/// The same times apply to a dead-letter topic, to a job whose pattern matches no topic, to a group with
/// `require_existing_group`, and to the brokers' support for cooperative groups.
///
/// # Outdated brokers
///
/// A lone broker may report outdated end offsets. Jobs, offset resets, truncation checks, and offset and lag queries
/// therefore wait for a second broker, and give it up to 15 s to catch up. The consumer can still accept outdated
/// offsets if neither broker has caught up by then, or if it starts while both are catching up.
///
/// A broker that is cut off from its peers keeps naming itself as a group's coordinator. The consumer and the command
/// therefore ask other brokers about such a claim, for up to 1 s. One broker is enough if it is standalone or reaches
/// the Raft leader.
///
/// # Truncated logs
///
/// After a crash, an election or a restored backup, a broker may have lost the end of a log, and gives the same offsets
/// to new records. After every lost connection, the consumer therefore fetches its last records again and compares
/// them. If they differ, it goes back, logs a warning and counts `log_truncations`. With `auto_offset_reset=error` it
/// fails with `ErrorKind::OffsetGap` instead.
///
/// The consumer continues after the last record that it can prove unchanged. After a large loss, it may repeat up to
/// half as many records as were lost. If no record proves where the loss begins, as in a new member, it repeats up to
/// 500 earlier records.
///
/// If the loss may have begun earlier, the warning gives the `--replay` command that reads the whole partition, or the
/// steps for a multi-topic group.
///
/// If a broker restarts and keeps its log, running members repeat nothing. A member that starts during the recovery may
/// see a shorter log, and later repeats the records that were missing.
///
/// If a log shrinks from 100 records to 70, committing offset 100 would skip the next 30 new records. While it suspects
/// such a loss, the consumer therefore commits no further than the last unchanged record, or the lowest end that a
/// broker reported. If you commit a higher offset, the call succeeds, but the consumer lowers the offset to that limit.
/// It also lowers commits that it is retrying.
///
/// These losses go unnoticed:
///
/// - The lost records were committed, and a new owner starts after the log has grown past that offset again. It skips
///   the records below the offset.
/// - The consumer does not go back far enough. It warns, but skips the new records before the offset at which it
///   continues.
/// - All compared records were replaced by identical ones, or compacted.
/// - A former leader truncates its log without closing its connections, and the log grows again within
///   `metadata_refresh_ms`.
///
/// # Recreated topics
///
/// A consumer without a group notices within `metadata_refresh_ms` that its topic was recreated or truncated. It logs a
/// warning, counts `log_truncations` and starts again at offset 0. Until then it may deliver new records from its old
/// position, which it then repeats. With `auto_offset_reset=error` it fails with `ErrorKind::OffsetGap` instead, and a
/// job ends incomplete. A run with checkpoints ends before it writes a record of the new log.
///
/// An older topic may have no `instance_id` in DESCRIBE. Its recreation is noticed only as a truncated log, until a
/// repeated CREATE gives it an id.
///
/// # Connections
///
/// A caught-up member with one partition has two connections to the coordinator, and two to the leader. At its peak, a
/// consumer has up to 2 × `max_connections_per_broker` + 27 connections per broker, which is 35 by default. Streams add
/// up to `max_streams_per_broker`. Outputs add 4, or up to 16 while connections that hang are replaced, and
/// `exactly_once` adds a quarter of that.
///
/// # Memory
///
/// - Each partition reads ahead within its share of `max_buffered_bytes`, so a slow application downloads a record
///   about once. Allow for ten or more records per partition.
/// - The buffer may exceed the limit by one response, so that a large record can always be read. If records can
///   suddenly grow, allow 64 MB more, because one response can then have 64 MiB.
/// - In a run, records above 1 MiB also need `concurrency` times their size.
/// - Python detaches retained records by itself once at most an eighth of a response's records are left, and no batch
///   of them. They therefore need up to eight times their size. In C++, every copy of a `record` is detached.
///
/// # Sessions
///
/// A member stops delivering records once its heartbeats have gone unanswered for `expected_session_timeout_ms`. If the
/// session turns out to be alive, the member continues without duplicates.
#[derive(Clone)]
pub struct Consumer(Arc<Handle>);

struct Handle {
    shared: Arc<Shared>,
    diagnosis: Arc<Diagnosis>,
    messages: mpsc::UnboundedSender<Message>,
    /// The engine's message receiver, held here until the engine is spawned.
    idle: Mutex<Option<mpsc::UnboundedReceiver<Message>>>,
    /// Whether the settings, `subscribe` or `assign` have selected something to read.
    has_source: AtomicBool,
    /// The timeout of the stop, if it closed the consumer before the application had finished.
    expired_stop: OnceLock<Duration>,
    /// The last result of `has_ended_as_planned`, which the monitoring server reads after the drop.
    ended_as_planned: Arc<AtomicBool>,
    stop_signal: OnceLock<StopSignal>,
    /// Shared by polls and iterators, because an application may create a new one for each record.
    time_slice: time_slice::TimeSlice,
    /// How many `RecordStream`s exist. A new one may be created before the old one is dropped.
    streams: Mutex<usize>,
    /// Makes the engine and the delivery state see concurrent calls of `assign` in the same order.
    assigning: Mutex<()>,
    /// Set when the application registers its first rebalance callback.
    callbacks: OnceLock<callbacks::Callbacks>,
}

impl Consumer {
    /// Creates a consumer without connecting. It joins its group on [`start`](Self::start) or the first poll.
    ///
    /// # Examples
    ///
    /// ```
    /// use cursus_consumer::{Consumer, Environment, Settings};
    ///
    /// # #[tokio::main] async fn main() -> cursus_consumer::Result<()> {
    /// let settings = Settings::builder().brokers("127.0.0.1:9000").topic("orders").group_id("billing").build()?;
    /// let consumer = Consumer::new(settings, Environment::current());
    /// # Ok(()) }
    /// ```
    pub fn new(settings: Settings, environment: Environment) -> Self {
        let (messages, idle) = mpsc::unbounded_channel();
        let has_group_topic = settings.topic().is_some() && settings.group_id().is_some();
        let has_source = AtomicBool::new(has_group_topic || settings.topic_glob().is_some());
        let consumer = Self(Arc::new(Handle {
            shared: Arc::new(Shared::new(settings, environment)),
            diagnosis: Arc::default(),
            messages,
            idle: Mutex::new(Some(idle)),
            has_source,
            expired_stop: OnceLock::new(),
            ended_as_planned: Arc::default(),
            stop_signal: OnceLock::new(),
            time_slice: time_slice::TimeSlice::default(),
            streams: Mutex::new(0),
            assigning: Mutex::new(()),
            callbacks: OnceLock::new(),
        }));
        if let Some(topics) = consumer.settings().topics() {
            consumer.subscribe(topics).expect("the settings have validated their topics");
        }
        consumer
    }

    pub(crate) fn shared(&self) -> &Arc<Shared> {
        &self.0.shared
    }

    pub(crate) fn diagnosis(&self) -> &Diagnosis {
        &self.0.diagnosis
    }

    /// Returns the lifecycle state.
    pub fn state(&self) -> State {
        self.0.shared.delivery.lifecycle.state()
    }

    /// Returns the error that closed the consumer, if any.
    pub fn fatal_error(&self) -> Option<Error> {
        self.0.shared.delivery.lifecycle.fatal()
    }

    /// Returns the consumer's settings.
    pub fn settings(&self) -> &Settings {
        &self.0.shared.settings
    }

    /// Replaces the authentication token for new connections. Open connections are not affected.
    ///
    /// If the brokers reject a previously valid token, the consumer retries for 30 seconds before it closes with
    /// [`ErrorKind::Authentication`]. This leaves time to rotate the token on both sides, also in `auth_token_file`.
    ///
    /// # Errors
    ///
    /// [`ErrorKind::InvalidState`] if `principal` is unset or the token comes from `auth_token_file`;
    /// [`ErrorKind::InvalidArgument`] if the token is malformed.
    pub fn set_auth_token(&self, token: &str) -> Result<()> {
        let Some(credentials) = &self.0.shared.credentials else {
            let message = format!("cannot set a token without {}", self.settings().spelled("principal"));
            return Err(Error::new(ErrorKind::InvalidState, message));
        };
        credentials.set_token(token)
    }

    /// Starts the consumer without waiting for an assignment. Repeated calls have no further effect.
    ///
    /// # Errors
    ///
    /// [`ErrorKind::InvalidState`] if there is nothing to read until you call [`assign`](Self::assign) or
    /// [`subscribe`](Self::subscribe); [`ErrorKind::Closed`]; the consumer's fatal error.
    pub fn start_nowait(&self) -> Result<()> {
        let is_new = self.prepare_start()?;
        if is_new { self.send(Message::Start) } else { Ok(()) }
    }

    /// Does all of a start except joining the group. Returns true if the consumer has yet to join.
    fn prepare_start(&self) -> Result<bool> {
        if !self.0.has_source.load(Ordering::Relaxed) {
            let settings = self.settings();
            let message = match settings.group_id() {
                Some(_) => format!("subscribe to a topic first, or set {}", settings.spelled("topic")),
                None => format!("set {} to join a group, or assign partitions first", settings.spelled("group_id")),
            };
            return Err(Error::new(ErrorKind::InvalidState, format!("there is nothing to read: {message}")));
        }

        self.spawn_engine();
        match self.state() {
            State::New => {
                self.0.shared.on_start();
                Ok(true)
            }
            State::Closing | State::Closed => Err(self.ended()),
            State::Running | State::Rebalancing => Ok(false),
        }
    }

    /// Spawns the engine on the first call, so that it can serve queries. This does not join the group.
    fn spawn_engine(&self) {
        let idle = self.0.idle.lock().take();
        let Some(messages) = idle else { return };
        let engine = Engine::new(Arc::clone(&self.0.shared), messages);
        let end = EngineExitGuard(Arc::clone(&self.0.shared));

        let settings = self.settings();
        let topic = settings.topic();
        let group = settings.group_id();
        // The span has error level so that events carry the topic and group at every log level. It has no
        // parent, because it would keep the caller's span open until the consumer closes.
        let span = tracing::error_span!(parent: None, "consumer", topic = topic.map(display), group);
        let running = async move {
            let _end = end;
            engine.run().await;
        };

        let runtime = &self.0.shared.environment.runtime;
        if settings.stop_at_end() {
            runtime.spawn(stop_at_end::stop_at_end(self).instrument(span.clone()));
        }
        runtime.spawn(running.instrument(span.clone()));
        let diagnosing = Arc::clone(&self.0.diagnosis).run(Arc::clone(&self.0.shared));
        runtime.spawn(diagnosing.instrument(span));
    }

    /// Assigns partitions manually, for a consumer without a group. Each partition starts at the given offset, or
    /// according to `auto_offset_reset`. Returns without waiting. [`seek`](Self::seek), [`pause`](Self::pause) and
    /// [`resume`](Self::resume) accept the partitions at once.
    ///
    /// Each call replaces the previous assignment, and polls do not report that as a rebalance. If a partition does not
    /// exist, the consumer waits for it and reports that in its statistics.
    ///
    /// # Errors
    ///
    /// [`ErrorKind::InvalidState`] if the consumer has a group; [`ErrorKind::InvalidArgument`] for a partition of
    /// another topic.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// use cursus_consumer::{Topic, TopicPartition};
    ///
    /// # async fn example(consumer: cursus_consumer::Consumer) -> anyhow::Result<()> {
    /// let orders = Topic::new("orders")?;
    /// consumer.assign([(TopicPartition::new(orders.clone(), 0), Some(500)), (TopicPartition::new(orders, 1), None)])?;
    /// # Ok(()) }
    /// ```
    pub fn assign(&self, partitions: impl IntoIterator<Item = (TopicPartition, Option<u64>)>) -> Result<()> {
        if let Some(group) = self.0.shared.settings.group_id() {
            let message = format!(
                "cannot assign partitions manually in group {group:?}: subscribe instead, or create the consumer without {}",
                self.0.shared.settings.spelled("group_id")
            );
            return Err(Error::new(ErrorKind::InvalidState, message));
        }
        let partitions: BTreeMap<_, _> = partitions.into_iter().collect();
        self.check_topic(partitions.keys())?;
        for offset in partitions.values().flatten() {
            check_offset(*offset)?;
        }

        self.0.has_source.store(true, Ordering::Relaxed);
        self.start_nowait()?;

        // Stop delivering the previous assignment now, before the engine handles the message.
        let Some(topic) = self.0.shared.settings.topic() else { return Ok(()) };
        let _order = self.0.assigning.lock();
        self.0.shared.delivery.assignment.begin_manual(topic, partitions.keys());
        self.send(Message::Assign(partitions))
    }

    /// Joins the group and waits for the first assignment, which may be empty. A timeout of `None` waits indefinitely.
    /// In a subscription group, other members may first have to release partitions, which they do on their next poll.
    ///
    /// # Where a partition starts
    ///
    /// A partition starts at its committed offset, or else according to `auto_offset_reset`. A committed offset of 0
    /// stands for the oldest record, so its deletion only causes a warning, even with `error`.
    ///
    /// A partition that the topic gains after its group began starts at its oldest record, also with `latest` and
    /// `error`. Brokers do not record when a partition was added. So if a cooperative, extended or recreated group has
    /// an offset for partition 0, the consumer treats every partition without an offset as an added one. That includes
    /// a partition whose leader was down during the group's first start.
    ///
    /// With `latest`, the consumer commits its start at once, so that a restart misses no new record.
    ///
    /// # Joining
    ///
    /// The broker has no conditional join. If a cooperative group is deleted during the join, `group_protocol=auto` can
    /// therefore recreate it, or convert an empty replacement.
    ///
    /// When a topic gains partitions, the members of its classic group leave, so that one of them can extend the group.
    /// If another member stays, they wait for two heartbeat intervals and 2 s, and join again. They try again only when
    /// the partition count changes, or when one of them is the last member.
    ///
    /// Some earlier Wire v2 brokers permanently disable a cooperative group whose topic gains partitions. Its members
    /// then fail with [`ErrorKind::GroupTopicMismatch`], whose message has the `--replay` command that moves to a new
    /// group.
    ///
    /// # Rejected connections
    ///
    /// A file that cannot be used, or a token that would travel unencrypted, is [`ErrorKind::InvalidSetting`] when the
    /// settings are built. If all `brokers` reject the consumer, it closes with [`ErrorKind::Tls`],
    /// [`ErrorKind::Authentication`] or [`ErrorKind::Authorization`]. If only some do, it reads from the others, and
    /// reports the failure in its statistics.
    ///
    /// # Errors
    ///
    /// When the timeout expires, [`ErrorKind::Unreachable`] if no broker or coordinator was reached and
    /// [`ErrorKind::TimedOut`] otherwise; the consumer keeps trying in both cases. The fatal error if it can never
    /// join.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, the consumer continues to join in the background.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # async fn example(consumer: cursus_consumer::Consumer) -> cursus_consumer::Result<()> {
    /// consumer.start(Some(std::time::Duration::from_secs(30))).await?;
    /// println!("reading {:?}", consumer.assignment());
    /// # Ok(()) }
    /// ```
    pub async fn start(&self, timeout: Option<Duration>) -> Result<()> {
        let deadline = deadline(timeout);
        self.start_nowait()?;
        loop {
            let changed = self.0.shared.delivery.lifecycle.changed();
            if let Some(error) = self.0.shared.delivery.lifecycle.fatal() {
                return Err(error);
            }
            if let Some(error) = self.0.shared.delivery.polls.take_timeout() {
                // The member left the group after a poll timeout. The application is active again, so rejoin.
                return self.rejoin_if_expired(Err(error));
            }
            match self.state() {
                State::Running => return Ok(()),
                State::Closing | State::Closed => return Err(self.ended()),
                State::New | State::Rebalancing => {}
            }
            if !self.wait(changed, deadline).await {
                return Err(self.not_started(timeout));
            }
        }
    }

    fn not_started(&self, timeout: Option<Duration>) -> Error {
        let waited = match timeout {
            Some(time) if !time.is_zero() => format!("no assignment in {time:?}"),
            _ => "no assignment yet".to_owned(),
        };
        let status = self.0.shared.health.status();
        let brokers = self.0.shared.settings.brokers().join(", ");
        match status.failures.values().next() {
            Some(failure) => {
                let kind = if failure.unreachable { ErrorKind::Unreachable } else { ErrorKind::TimedOut };
                Error::new(kind, format!("{waited} from {brokers}: {}. Still trying", failure.reason))
            }
            None if let Some(reason) = status.throttling() => {
                Error::new(ErrorKind::TimedOut, format!("{waited} from {brokers}: {reason}. Still trying"))
            }
            // The member has joined and nothing is failing. In a subscription group, its assignment can still be
            // delayed by other members that have not released their partitions.
            None if !status.members.is_empty() && !self.0.shared.is_single_topic() => {
                let message = format!(
                    "{waited}: the group may be waiting for other members, which release their partitions only when they poll again"
                );
                Error::new(ErrorKind::TimedOut, message)
            }
            None => Error::new(ErrorKind::TimedOut, format!("{waited} from {brokers}. Still trying")),
        }
    }

    /// Waits for the future `changed` to complete. Returns false if the deadline passes first.
    async fn wait(&self, changed: impl Future<Output = ()>, deadline: Option<Instant>) -> bool {
        match deadline {
            Some(deadline) => self.0.shared.environment.timeout_at(deadline, changed).await.is_ok(),
            None => {
                changed.await;
                true
            }
        }
    }

    /// Returns the error for calls on a closed or failed consumer.
    fn ended(&self) -> Error {
        self.0.shared.delivery.lifecycle.closed_error()
    }

    /// Passes a result on to the application. An error may interrupt its work on the records that it has.
    fn reported<T>(&self, result: Result<T>) -> Result<T> {
        result.inspect_err(|error| self.0.shared.delivery.polls.on_error(error))
    }

    fn send(&self, message: Message) -> Result<()> {
        self.0.messages.send(message).map_err(|_| self.ended())
    }

    /// Restarts the fetchers of these partitions at their positions.
    #[inline]
    fn refetch(&self, rewound: Refetch) {
        for (partition, epoch) in rewound {
            // This fails only if the engine has ended, and then nothing needs to be fetched.
            let _ = self.send(Message::Moved(partition, epoch));
        }
    }

    fn check_topic<'a>(&self, partitions: impl IntoIterator<Item = &'a TopicPartition>) -> Result<()> {
        let delivery = &self.0.shared.delivery;
        let others: Vec<_> =
            partitions.into_iter().filter(|partition| !delivery.subscription.ever_included(&partition.topic)).collect();
        if others.is_empty() {
            return Ok(());
        }

        let topics = self.subscription();
        let which = if topics.len() == 1 { "the topic" } else { "the topics" };
        let topics = if topics.is_empty() { "currently none".to_owned() } else { topics.join(", ") };
        let message = format!("{} does not belong to {which} that this consumer reads, {topics}", listed(others));
        Err(Error::new(ErrorKind::InvalidArgument, message))
    }

    pub(crate) fn check_group(&self, what: &str) -> Result<()> {
        if self.0.shared.settings.group_id().is_some() {
            return Ok(());
        }
        let name = self.0.shared.settings.spelled("group_id");
        let message = format!("{what} needs a group, and this consumer has none: set {name}");
        Err(Error::new(ErrorKind::InvalidState, message))
    }

    /// Sets a partition's position. The next record returned is the first with this offset or a higher one.
    ///
    /// Buffered records of the partition are discarded. Returned records before the offset can still be committed, but
    /// need no longer be finished before the next poll. The others are delivered again, and an `ack` or a commit of their
    /// old copies stops at the offset.
    ///
    /// After a seek below the committed offset, automatic commits resume once that offset is passed. A rebalance resets
    /// the position. If that interrupts the replay and there is no [`on_assigned`](Self::on_assigned) to seek again, the
    /// consumer closes with [`ErrorKind::InvalidState`].
    ///
    /// Seeking back discards uncommitted progress past the target, so commit first to keep it. Records that a forward
    /// seek skips are committed with the next finished one. In `ack` mode, those that were already delivered still need
    /// their `ack`.
    ///
    /// After a seek past the end of the log, a `read_committed` consumer logs a warning and waits there, and a job ends
    /// incomplete. A `read_uncommitted` one starts again at the oldest record.
    ///
    /// # Errors
    ///
    /// [`ErrorKind::InvalidState`] if the partition is not assigned; [`ErrorKind::Rebalancing`] if it was just revoked;
    /// [`ErrorKind::Closed`]. While the event of a partition's assignment is being handled, a seek in that partition
    /// does nothing instead of failing if it has been revoked meanwhile.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # async fn example(consumer: cursus_consumer::Consumer) -> cursus_consumer::Result<()> {
    /// consumer.start(None).await?;
    /// for partition in consumer.assignment() {
    ///     consumer.seek(&partition, 500)?;
    /// }
    /// # Ok(()) }
    /// ```
    pub fn seek(&self, partition: &TopicPartition, offset: u64) -> Result<()> {
        self.check_topic([partition])?;
        check_offset(offset)?;
        self.refetch(self.reported(self.0.shared.delivery.flow.seek(partition, offset))?);
        Ok(())
    }

    /// Stops fetching and delivering these partitions until [`resume`](Self::resume) or a rebalance. Keep polling to
    /// stay in the group. Buffered records are kept unless other partitions need the memory.
    ///
    /// # Errors
    ///
    /// As for [`seek`](Self::seek). After an error, no partition has changed.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # async fn example(consumer: cursus_consumer::Consumer) -> cursus_consumer::Result<()> {
    /// let partitions = consumer.assignment();
    /// consumer.pause(&partitions)?;
    /// // The poll returns no records of these partitions, and keeps the consumer in its group.
    /// let others = consumer.poll(Some(std::time::Duration::from_secs(1))).await?;
    /// consumer.resume(&partitions)?;
    /// # Ok(()) }
    /// ```
    pub fn pause(&self, partitions: &[TopicPartition]) -> Result<()> {
        self.check_topic(partitions)?;
        self.reported(self.0.shared.delivery.flow.pause(partitions))
    }

    /// Resumes [paused](Self::pause) partitions. It has no effect on the others.
    ///
    /// # Errors
    ///
    /// As for [`seek`](Self::seek). After an error, no partition has changed.
    pub fn resume(&self, partitions: &[TopicPartition]) -> Result<()> {
        self.check_topic(partitions)?;
        for (partition, epoch) in self.reported(self.0.shared.delivery.flow.resume(partitions))? {
            self.send(Message::Moved(partition, epoch))?;
        }
        Ok(())
    }

    /// Sends pending commits, commits finished records, leaves the group and stops the engine. A timeout of `None`
    /// means 10 seconds. Concurrent calls all wait until the consumer is closed. The statistic `given_up` lists any
    /// work that was abandoned at the timeout.
    ///
    /// After [`stop`](Self::stop) during a run, it first lets the handlers finish, within the shorter of the two
    /// timeouts, or 10 seconds if both are unlimited. Inside a handler it closes at once.
    ///
    /// It runs the remaining [rebalance callbacks](Self::on_revoked), and logs their errors. A callback that outlasts the
    /// timeout continues in the background.
    ///
    /// In a rebalance callback or a Python signal handler, it also cancels the running calls at once.
    ///
    /// It logs a warning if its last commit is not stored. It stays silent if the coordinator is unreachable or the
    /// timeout is below 0.75 s, unless the broker has refused that commit.
    ///
    /// # After the close
    ///
    /// `subscription`, `statistics`, `state`, `health`, `metrics`, `stop` and `close` still work, and `assignment` and
    /// `paused` are empty. `ack` does nothing. Other calls fail with [`ErrorKind::Closed`], or with the fatal error
    /// that closed the consumer.
    ///
    /// A loop that is running when the consumer closes ends normally. A loop that begins after `stop` is empty. One
    /// that begins after `close` is also empty in Rust, C and C++, but can raise the error of a closed consumer in
    /// Python and Node.
    ///
    /// # Cancel safety
    ///
    /// Closing starts when the future is first polled, and continues if the future is dropped.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # async fn example(consumer: cursus_consumer::Consumer) -> cursus_consumer::Result<()> {
    /// # async fn consume(_: &cursus_consumer::Consumer) -> cursus_consumer::Result<()> { Ok(()) }
    /// let result = consume(&consumer).await;
    /// // Close before returning an error, so that the finished records are committed.
    /// consumer.close(None).await;
    /// result?;
    /// # Ok(()) }
    /// ```
    pub async fn close(&self, timeout: Option<Duration>) {
        if let Some(dispatcher) = self.dispatcher() {
            return Box::pin(dispatcher.close(timeout)).await;
        }
        stop::finish_handlers(self, timeout).await;
        self.close_now(timeout).await;
    }

    async fn close_now(&self, timeout: Option<Duration>) {
        let stop_deadline = self.0.shared.delivery.stop.deadline();
        let mut deadline = close_deadline(timeout);
        if let Some(stop_deadline) = stop_deadline {
            deadline = deadline.min(stop_deadline);
        }
        self.begin_close(deadline);
        self.until_closed().await;

        // Wait for the handlers, which are cancelled at their next await. The deadline bounds the wait for one that
        // never yields.
        while self.0.shared.delivery.handlers.are_attached() {
            let changed = self.0.shared.delivery.lifecycle.changed();
            if !self.0.shared.delivery.handlers.are_attached() {
                break;
            }
            if !self.wait(changed, Some(deadline)).await {
                break;
            }
        }
    }

    /// Waits until the consumer is closed, without initiating the close.
    async fn until_closed(&self) {
        loop {
            let changed = self.0.shared.delivery.lifecycle.changed();
            if self.state() == State::Closed {
                return;
            }
            changed.await;
        }
    }

    fn begin_close(&self, deadline: Instant) {
        let repeats = self.0.shared.delivery.stop.repeats();
        self.0.shared.health.report_repeats("the stop", "its timeout", repeats);

        let never_started = self.0.idle.lock().take().is_some();
        if never_started {
            self.0.shared.delivery.lifecycle.enter(State::Closed);
        } else {
            // End waiting polls now, before the engine handles the message.
            self.0.shared.delivery.lifecycle.enter(State::Closing);
            if self.0.messages.send(Message::Close(deadline)).is_err() {
                self.0.shared.delivery.lifecycle.finish();
            }
        }
    }
}

/// Fails the consumer if the engine panics or its runtime shuts down, so that no call waits forever.
struct EngineExitGuard(Arc<Shared>);

impl Drop for EngineExitGuard {
    fn drop(&mut self) {
        if self.0.delivery.lifecycle.state() != State::Closed {
            let message = "the engine ended without being closed: its runtime was shut down, or it panicked";
            self.0.delivery.lifecycle.fail(Error::new(ErrorKind::Internal, message));
            self.0.delivery.lifecycle.enter(State::Closed);
        }
    }
}

impl std::fmt::Debug for Consumer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let topics = self.subscription();
        let topics = if topics.is_empty() { "nothing".to_owned() } else { topics.join(", ") };
        match self.0.shared.settings.group_id() {
            Some(group) => write!(f, "Consumer({topics} of group {group:?}, {})", self.state()),
            None => write!(f, "Consumer({topics} without a group, {})", self.state()),
        }
    }
}

fn close_deadline(timeout: Option<Duration>) -> Instant {
    Instant::now() + timeout.unwrap_or(CLOSE_TIMEOUT).min(MAX_DURATION)
}

fn deadline(timeout: Option<Duration>) -> Option<Instant> {
    // A timeout that overflows the clock means no deadline.
    timeout.and_then(|timeout| Instant::now().checked_add(timeout))
}
