//! The engine task. It owns the group protocol and one [`Session`] per topic, and routes the application's messages,
//! the brokers' responses and the timers to them. Its event handlers never wait: each schedules a future and returns.

mod requests;
mod session;
mod sessions;
mod shutdown;
mod timers;

use std::sync::Arc;

use cursus_wire::{BrokerError, Topic};
use futures_util::{FutureExt, StreamExt, future::BoxFuture, stream::FuturesUnordered};
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};
use tokio::time::{Duration, Instant, sleep_until, timeout};
use tokio_util::{sync::CancellationToken, task::TaskTracker};

use crate::channel::close_and_drain;
use crate::context::{Context, Spawner};
use crate::error::{Error, Result};
use crate::group::{self, Change, Input, Members, Selector, pattern, pattern::PatternResolver};
use crate::logging;
use crate::transport::{BufferPool, ConnectionPool, Handshake, Quota, Resolver, Routes, TransportContext};
use crate::{protocol::Negotiator, shared::Shared, types::State};
pub(crate) use requests::{CommitRequest, Message, Query, Responder};
use shutdown::{LINGER, Shutdown};
use {session::Session, sessions::Sessions, timers::Timers};

/// The most responses that the engine handles before its next pass over the per-topic `Session`s. Handling many per
/// pass saves time, because the cost of a pass grows with the number of topics.
const RESPONSE_BATCH: usize = 512;

/// How long the topics' responses may share one pass, for each full hundred topics. Responses often arrive one by one,
/// and a pass after each would make the cost grow with the square of the number of topics.
const PASS_DELAY_PER_100_TOPICS: Duration = Duration::from_millis(4);

/// The close timeout after a fatal error.
const FAILURE_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a consumer that was dropped without `close` may take to send its leave request.
const DROP_TIMEOUT: Duration = Duration::from_millis(500);

enum Response {
    Session(usize, session::Response),
    Group(group::Response),
    Pattern(pattern::Response),
    /// A commit or query has sent its result directly to the application, so the engine has nothing to do.
    Done,
}

pub(crate) struct Engine {
    cx: Arc<Context>,
    /// Cancels the connection tasks.
    cancelled: CancellationToken,
    messages: UnboundedReceiver<Message>,
    /// Error responses to cancelled requests. See [`TransportContext::late_errors`].
    late_errors: UnboundedReceiver<BrokerError>,
    handshake_errors: UnboundedReceiver<Error>,
    spawner: Spawner<Response>,
    scheduled: UnboundedReceiver<BoxFuture<'static, Response>>,
    running: FuturesUnordered<BoxFuture<'static, Response>>,
    group: Selector,
    pattern: PatternResolver,
    sessions: Sessions,
    last_session: usize,
    timers: Timers,
    /// Until when a topic's response or a moved position postpones the next pass. Every other event is followed by a
    /// pass at once.
    next_pass: Instant,
    /// Such an event has been handled since the last pass, so the engine must wake at `next_pass`.
    is_pass_postponed: bool,
    /// The earliest deadline that a session had after the last pass.
    sessions_deadline: Option<Instant>,
    shutdown: Option<Shutdown>,
}

impl Engine {
    pub(crate) fn new(shared: Arc<Shared>, messages: UnboundedReceiver<Message>) -> Self {
        let settings = &shared.settings;
        let (late, late_errors) = unbounded_channel();
        let (fatal, handshake_errors) = unbounded_channel();
        let negotiator = Arc::new(Negotiator::new(settings, Arc::clone(&shared.health)));
        let tasks = TaskTracker::new();
        let cancelled = CancellationToken::new();

        let resolver = Arc::new(Resolver::new(&shared.environment, tasks.clone(), cancelled.clone()));
        let context = TransportContext {
            network: Arc::clone(&shared.environment.network),
            resolver,
            routes: Routes::new(settings),
            connect_timeout: Duration::from_millis(settings.connect_timeout_ms()),
            request_timeout: settings.request_timeout(),
            hedge_delay: settings.hedge_delay(),
            health: Arc::clone(&shared.health),
            buffers: Arc::new(BufferPool::new(settings.max_buffered_bytes() as usize)),
            handshake: Arc::new(Handshake::new(settings, shared.credentials.clone(), fatal)),
            connector: Arc::<Negotiator>::clone(&negotiator),
            quota: Quota::new(Arc::clone(&shared.health)),
            late_errors: late,
        };
        let pool = Arc::new(ConnectionPool::new(
            Arc::new(context),
            shared.environment.runtime.clone(),
            tasks.clone(),
            cancelled.clone(),
            settings.bootstrap(),
            settings.max_connections_per_broker() as usize,
            settings.max_streams_per_broker() as usize,
        ));
        let cx = Arc::new(Context::new(shared, pool, negotiator, tasks));

        let (submit, scheduled) = unbounded_channel();
        let spawner = Spawner::new(move |future| drop(submit.send(future)));
        let mut engine = Self {
            group: Selector::new(cx.clone(), spawner.child(Response::Group)),
            pattern: PatternResolver::new(cx.clone(), spawner.child(Response::Pattern)),
            timers: Timers::new(&cx.settings),
            cx,
            cancelled,
            messages,
            late_errors,
            handshake_errors,
            spawner,
            scheduled,
            running: FuturesUnordered::new(),
            sessions: Sessions::default(),
            last_session: 0,
            next_pass: Instant::now(),
            is_pass_postponed: false,
            sessions_deadline: None,
            shutdown: None,
        };
        engine.sync_sessions();
        engine
    }

    /// Runs until the consumer is closed or dropped. No task outlives it.
    pub(crate) async fn run(mut self) {
        self.cx.settings.warn_of_slips();

        let mut has_handles = true;
        while self.is_pass_postponed || !self.is_closed() {
            while let Ok(future) = self.scheduled.try_recv() {
                self.running.push(future);
            }

            // The fixed order makes simulations reproducible. Timers come first, so that load cannot delay a heartbeat.
            tokio::select! {
                biased;
                () = sleep_until(self.next_deadline()) => self.on_timer(),
                () = sleep_until(self.next_pass), if self.is_pass_postponed => {}
                () = self.cx.negotiator.version_changed() => self.on_cluster_replaced(),
                Some(response) = self.running.next() => {
                    self.is_pass_postponed = matches!(response, Response::Session(..)) && self.may_postpone_pass();
                    self.on_response(response);
                    if self.is_pass_postponed {
                        continue;
                    }
                }
                Some(error) = self.late_errors.recv() => self.on_late_error(&error),
                Some(error) = self.handshake_errors.recv() => self.fail(error),
                message = self.messages.recv(), if has_handles => match message {
                    Some(message) => {
                        self.is_pass_postponed = matches!(message, Message::Moved(..)) && self.may_postpone_pass();
                        self.on_message(message);
                        if self.is_pass_postponed {
                            continue;
                        }
                    }
                    None if self.shutdown.is_some() => has_handles = false,
                    None => {
                        self.cx.delivery.lifecycle.seal();
                        self.with_group(|group, members| group.protocol.leave_nowait(members));
                        return self.stop(Some(DROP_TIMEOUT)).await;
                    }
                },
            }

            self.drain_ready();
            self.advance();
            self.schedule_next_pass();
        }

        self.report_unfinished_work();
        self.stop(None).await;
    }

    /// Reports what a close has not achieved by its deadline.
    fn report_unfinished_work(&mut self) {
        self.with_group(|group, members| group.protocol.report_failed_leave(members));

        if let Some(first) = self.unfinished_work() {
            logging::warn!(
                target: "cursus_consumer::stalled",
                "the shutdown was incomplete. The first operation left unfinished: {first}. Uncommitted records may be \
                 redelivered"
            );
        }
    }

    /// Returns the first abandoned operation that deserves a default warning. After a plain close, only a lost commit
    /// does, and not if the application expects the loss, as a test does that has stopped its cluster.
    fn unfinished_work(&self) -> Option<String> {
        let warnings = self.cx.health.status().warnings.clone();
        let was_stopped = self.cx.delivery.stop.deadline().is_some();
        if was_stopped {
            return warnings.abandoned.first().cloned();
        }
        let had_time = self.shutdown.as_ref().is_some_and(Shutdown::has_time_to_commit);
        let has_failed = self.cx.delivery.lifecycle.fatal().is_some();
        let lost = warnings.first_lost.filter(|_| had_time && !has_failed);
        warnings.first_refused.or(lost)
    }

    fn drain_ready(&mut self) {
        for _ in 0..RESPONSE_BATCH {
            let Some(Some(response)) = self.running.next().now_or_never() else { break };
            self.on_response(response);
        }

        // Handle the application's messages after the responses. If the application commits just before it finishes
        // with revoked partitions, that commit is then queued before `advance` releases the partitions.
        for _ in 0..self.messages.len() {
            let Ok(message) = self.messages.try_recv() else { break };
            self.on_message(message);
        }
    }

    /// Advances the work that spans topics: finishes revocations, lets the group protocol apply the coordinator's
    /// assignment to each topic, and continues a shutdown.
    fn advance(&mut self) {
        self.boost_timers();
        if let Some(error) = self.sessions.values().find_map(Session::fatal) {
            self.fail(error);
        }

        let now = Instant::now();
        self.sessions.update_each(|session| session.release_finished(now));
        if let Some(error) = self.cx.delivery.assignment.take_replay_error() {
            self.fail(error);
        }
        let has_removed = self.sessions.remove_finished();
        if has_removed {
            self.sync_sessions();
        }

        if self.shutdown.is_none() {
            let change = self.with_group(Selector::reconcile);
            self.apply(change);
        }
        // A fatal error in the previous step begins a shutdown too.
        if self.shutdown.is_some() {
            self.advance_shutdown();
        }
    }

    fn may_postpone_pass(&self) -> bool {
        Instant::now() < self.next_pass
    }

    fn pass_delay(&self) -> Duration {
        let hundreds = (self.sessions.values().len() / 100) as u32;
        PASS_DELAY_PER_100_TOPICS * hundreds
    }

    fn schedule_next_pass(&mut self) {
        self.next_pass = Instant::now() + self.pass_delay();
        self.is_pass_postponed = false;
        self.sessions_deadline = self.sessions.values().filter_map(Session::next_deadline).min();
    }

    /// Speeds up heartbeats and automatic commits, and checks the poll interval, if the assignment of any topic has
    /// changed.
    fn boost_timers(&mut self) {
        if let Some(members) = self.sessions.take_rebalanced() {
            self.timers.boost(members, self.sessions.values().len() as u32);
            // A timer causes a pass, so an immediate check would cause one pass after another while topics are assigned.
            self.timers.poll_check = self.timers.poll_check.min(Instant::now() + self.pass_delay());
        }
    }

    /// Leaves the group once the final commits are done, or their time is over.
    fn advance_shutdown(&mut self) {
        let may_commit = self.with_group(|group, members| group.protocol.flush(members));
        let is_flushed = may_commit && self.sessions.values().all(Session::is_flushed);

        let Some(shutdown) = &mut self.shutdown else { return };
        if shutdown.should_leave(is_flushed) {
            self.sessions.update_each(Session::close);
            self.with_group(|group, members| group.protocol.leave(members));
        }
    }

    fn with_group<T>(&mut self, action: impl FnOnce(&mut Selector, &mut Members) -> T) -> T {
        self.sessions.update_together(|sessions| {
            let mut members: Vec<_> = sessions.map(|session| &mut session.member).collect();
            action(&mut self.group, &mut members)
        })
    }

    fn on_response(&mut self, response: Response) {
        let is_closing = self.shutdown.is_some();
        match response {
            Response::Session(id, response) => self.sessions.update(id, |session| session.on_response(response)),
            Response::Group(response) => {
                let change = self.with_group(|group, members| group.on_response(response, members, is_closing));
                self.apply(change);
            }
            Response::Pattern(response) if !is_closing => {
                let existing = self.existing_topics();
                self.pattern.on_response(response, existing);
                self.sync_sessions();
            }
            Response::Pattern(_) | Response::Done => {}
        }
    }

    /// Returns the subscribed topics that are known to exist.
    fn existing_topics(&self) -> Vec<Topic> {
        if let Some(assigned) = self.group.protocol.assigned_topics() {
            return assigned;
        }
        let existing = self.sessions.values().filter(|session| !session.metadata.is_skipped());
        existing.map(|session| session.member.topic.clone()).collect()
    }

    fn on_late_error(&mut self, error: &BrokerError) {
        self.with_group(|group, members| group.protocol.on_late_error(error, members));
    }

    fn apply(&mut self, change: Result<Option<Change>>) {
        match change {
            Ok(Some(Change::Protocol)) => {
                self.sessions.clear();
                self.sync_sessions();
            }
            Ok(Some(Change::UnknownTopic)) => self.pattern.refresh(),
            Ok(Some(Change::Unsupported(_)) | None) => {}
            Err(error) => self.fail(error),
        }
    }

    fn on_message(&mut self, message: Message) {
        match message {
            Message::Close(deadline) => self.close(deadline),
            _ if self.shutdown.is_some() => {}
            Message::Start if self.cx.delivery.lifecycle.state() != State::New => {}
            Message::Start => {
                self.cx.delivery.lifecycle.enter(State::Rebalancing);
                let result = self.with_group(Selector::start);
                self.check(result);
                self.cx.delivery.lifecycle.update_state();
            }
            Message::Commit(request) => {
                if let Some(pending) = request.fan_out(&self.cx, &mut self.sessions) {
                    self.running.push(pending.map(|()| Response::Done).boxed());
                }
            }
            Message::CommitSoon => self.timers.commit_soon(),
            Message::Query(query) => {
                let pending = query.run(&self.cx, &self.sessions, self.group.protocol.check_describable());
                self.spawner.spawn(pending.map(|()| Response::Done));
            }
            Message::Subscribed => {
                self.sync_sessions();
                self.pattern.refresh();
            }
            Message::Assign(partitions) => {
                self.cx.delivery.assignment.on_manual_received();
                self.with_group(|group, members| group.protocol.assign(&partitions, members));
            }
            Message::Moved(partition, epoch) => {
                self.sessions.update_topic(&partition.topic, |session| session.fetches.restart(&partition, epoch));
            }
            Message::ShortLog(partition, broker, end) => self.sessions.update_topic(&partition.topic, |session| {
                session.fetches.on_short_log(&partition, broker, end, session.member.queries().logs);
            }),
            Message::Fail(error) => self.fail(error),
            Message::Rejoin => self.with_group(|group, members| group.protocol.rejoin(members)),
        }
    }

    /// Starts to end the `Session` of each unsubscribed topic, and creates one for each new topic. A topic that was
    /// subscribed to again gets its new `Session` only after the old one has ended.
    fn sync_sessions(&mut self) {
        self.check(self.group.check_subscription());
        if self.shutdown.is_some() {
            return;
        }

        let subscription = &self.cx.delivery.subscription;
        let timeout = self.group.protocol.revocation_timeout().unwrap_or(self.cx.settings.revocation_timeout());
        let dropped = subscription.dropped();
        let deadline = Instant::now() + timeout;

        self.sessions.update_together(|sessions| {
            for session in sessions.filter(|session| dropped.contains(&session.member.topic)) {
                session.unsubscribe(deadline);
            }
        });
        for topic in dropped.iter().filter(|topic| !self.sessions.has_topic(topic)) {
            subscription.remove_dropped(topic);
        }

        for topic in subscription.topics() {
            if !self.sessions.has_topic(&topic) {
                self.add_session(&topic);
            }
        }
        self.group.protocol.on_subscription_changed();
    }

    fn add_session(&mut self, topic: &Topic) {
        let Some(identity) = self.group.protocol.identity(topic) else { return };
        self.last_session += 1;
        let id = self.last_session;
        let spawner = self.spawner.child(move |response| Response::Session(id, response));

        let mut session = Session::new(self.cx.clone(), topic, identity, &spawner);
        if self.group.is_started() {
            session.member.handle(Input::Start);
        }
        self.sessions.insert(id, session);
    }

    fn on_cluster_replaced(&mut self) {
        let group_result = self.with_group(|group, members| group.protocol.on_cluster_replaced(members));
        let sessions_result = self.sessions.on_cluster_replaced();
        self.check(group_result.and(sessions_result));
    }

    fn next_deadline(&self) -> Instant {
        let shutdown = self.shutdown.as_ref().map(Shutdown::next_deadline);
        let heartbeat = self.group.protocol.next_heartbeat();
        let deadlines = [self.sessions_deadline, shutdown, heartbeat, self.cx.health.broker_outage.deadline()];
        deadlines.into_iter().flatten().fold(self.timers.next(), Instant::min)
    }

    fn on_timer(&mut self) {
        let due = self.timers.take_due();
        let now = Instant::now();
        let max_poll_interval = self.cx.settings.max_poll_interval();

        let is_failing = !self.cx.health.status().failures.is_empty();
        self.cx.health.broker_outage.warn_if_due(is_failing);

        self.with_group(|group, members| group.protocol.heartbeat(due.heartbeat, members));
        self.sessions.update_each(|session| {
            session.committer.expire(now);
            if due.commit {
                session.auto_commit();
            }
            if due.refresh {
                session.check_logs();
            }
        });
        if due.refresh && self.shutdown.is_none() {
            self.pattern.refresh();
        }

        if due.heartbeat || due.poll_check {
            self.cx.delivery.statistics.warn_of_stalls(max_poll_interval);
            self.cx.delivery.notifications.warn_of_overdue_callback(max_poll_interval);
        }
        if due.waiter_check {
            self.cx.delivery.polls.check_waiters();
        }
        if due.poll_check {
            self.check_poll_interval(now, max_poll_interval);
        }
    }

    /// Leaves the group if the application has not polled within `limit`, and schedules the next check.
    fn check_poll_interval(&mut self, now: Instant, limit: Duration) {
        let idle = self.cx.delivery.polls.idle_time().unwrap_or_default();
        if idle >= limit {
            self.with_group(|group, members| group.protocol.on_poll_timeout(members));
            self.timers.poll_check = now + limit;
        } else {
            self.timers.poll_check = now + (limit - idle);
        }
    }

    fn check(&mut self, result: Result<()>) {
        if let Err(error) = result {
            self.fail(error);
        }
    }

    /// Closes the consumer with a fatal error, unless it is already closing.
    fn fail(&mut self, error: Error) {
        if self.shutdown.is_none() {
            self.cx.delivery.lifecycle.fail(error);
            self.close(Instant::now() + FAILURE_TIMEOUT);
        }
    }

    fn close(&mut self, deadline: Instant) {
        if let Some(shutdown) = &mut self.shutdown {
            shutdown.shorten(deadline);
            return;
        }

        self.cx.delivery.lifecycle.seal();
        self.cx.pool.quota().on_close();
        let has_peers = self.sessions.values().any(Session::has_eager_peers);
        let max_linger = if has_peers { LINGER } else { Duration::ZERO };
        self.shutdown = Some(Shutdown::new(deadline, max_linger));
        self.sessions.update_each(|session| {
            drop(session.fetches.stop(None));
            session.report_unreached_commits();
            session.auto_commit();
        });
    }

    fn is_closed(&self) -> bool {
        let Some(shutdown) = &self.shutdown else { return false };
        let have_ended = self.sessions.values().all(|session| session.member.state().has_ended());
        shutdown.is_complete(have_ended && self.group.protocol.has_left())
    }

    /// Ends all tasks, after giving connections a `grace` period to send their requests, and enters `Closed`.
    async fn stop(self, grace: Option<Duration>) {
        let cx = self.cx.clone();
        let cancelled = self.cancelled.clone();
        // This drops the pending responders, whose callers then get the closed error.
        self.sessions.stop();
        drop((self.running, self.scheduled));

        cx.pool.clear();
        cx.tasks.close();
        if let Some(grace) = grace {
            let _ = timeout(grace, cx.tasks.wait()).await;
        }
        cancelled.cancel();
        cx.tasks.wait().await;

        cx.health.status().members.clear();
        // `Consumer::close` enters `Closed` itself if it finds the message channel closed, so keep the channel open
        // until all tasks have ended.
        drop(close_and_drain(self.messages).await);
        cx.delivery.lifecycle.finish();
    }
}
