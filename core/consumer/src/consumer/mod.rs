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
    /// [`ErrorKind::Authentication`]. This leaves time to rotate the token on both sides.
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
