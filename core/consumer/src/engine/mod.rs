//! The engine: one actor that owns everything that changes. It takes messages from the application's handles, answers of
//! brokers, ends of readers and timers, one at a time, and never waits for any of them.
//!
//! A [`Session`](session::Session) is one membership in one group, with its coordinator, leaders, readers and commits. The
//! engine holds a set of them and runs what they ask for.

mod closing;
mod lifecycle;
mod logs;
mod matching;
mod protocol;
mod reader;
mod session;
mod spreading;
mod starts;
mod subscribing;
mod subscription_group;
mod timers;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use cursus_assignment::Pattern;
use cursus_wire::{BrokerError, Member, reply};
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::backoff::Backoff;
use crate::batch::Fence;
use crate::brokers::{CallError, Handshake, LinkContext, Links};
use crate::error::{Error, Result};
use crate::membership::Event;
use crate::protocol::Negotiator;
use crate::settings::GroupProtocol;
use crate::shared::Shared;
use crate::types::{State, TopicPartition};
use closing::Closing;
use logs::{Leadership, Unseen};
use protocol::Groups;
use reader::{End, Sizing};
use session::{CommitRequest, Seen, Session};
use starts::{Starts, Unplaced};
use timers::Timers;

pub(crate) use session::{Answer, Position, Question};

/// How many outcomes and ends are taken before what follows from them is looked at.
const AT_ONCE: usize = 256;

/// What the application's handles say to the engine.
pub(crate) enum Message {
    /// Begin to join.
    Start,
    /// Commit these offsets; answered when it is done, refused or over.
    Commit {
        claims: BTreeMap<TopicPartition, (Fence, u64)>,
        /// They are all that there is to commit, and not what somebody named.
        all: bool,
        deadline: Option<Instant>,
        answer: oneshot::Sender<Result<()>>,
    },
    Ask(Question),
    /// Read these partitions without a group, from an offset where one is given.
    Assign(BTreeMap<TopicPartition, Option<u64>>),
    /// A partition's position was moved: read it from there.
    Moved {
        partition: TopicPartition,
        fence: Fence,
    },
    /// The delivery has another subscription.
    Subscribed,
    /// Somebody polls again, after the membership ended because nobody did.
    Rejoin,
    /// Flush, leave, end, by this time.
    Close {
        deadline: Instant,
    },
}

/// What came of something that a session asked for.
pub(crate) enum Outcome {
    /// The answer to a request of the membership's present phase, or the end of its pause.
    Membership {
        ticket: u64,
        result: Result<Event, CallError>,
    },
    Heartbeat {
        member: Member,
        generation: u64,
        result: Result<reply::Heartbeat, CallError>,
    },
    /// Where to read on, for an assignment that is about to be installed.
    Prepared {
        ticket: u64,
        result: Result<Starts, Unplaced>,
    },
    /// Where to go on with a position that the leader can't serve, and in whose name a group was asked for that.
    Replaced {
        whose: Option<(Member, u64)>,
        partition: TopicPartition,
        fence: Fence,
        turn: u64,
        result: Result<u64, Unplaced>,
    },
    /// What is committed for a partition whose stream was lost, if anybody said so.
    Recommitted {
        partition: TopicPartition,
        fence: Fence,
        committed: Option<u64>,
    },
    /// What a look around has shown.
    Watched(Option<Seen>),
    /// What is committed, looked up anew under an assignment that goes on.
    Refreshed(BTreeMap<TopicPartition, (Fence, u64)>),
    /// The leaders of the topic, asked for by the membership (then with its ticket) or for readers.
    Leaders {
        ticket: Option<u64>,
        result: Result<Leadership, Unseen>,
    },
    /// Old readers have ended.
    Stopped,
    /// It is time for a reader that had to wait.
    ReaderDue {
        partition: TopicPartition,
        fence: Fence,
    },
    Committed {
        request: CommitRequest,
        result: Result<reply::BatchCommitted, CallError>,
    },
    /// It is time to try commits again.
    CommitDue,
    /// Nobody works on these any more, which are being given up.
    Finished {
        partitions: BTreeSet<TopicPartition>,
        until: Instant,
    },
    /// The topics that there are, to be held against a pattern.
    Listed {
        pattern: Pattern,
        result: Result<reply::Topics, CallError>,
    },
    /// It is time to ask for them again.
    ListDue,
    /// What the brokers offer.
    Protocol(Result<reply::ProtocolInfo, CallError>),
    /// It is time to ask that again.
    ProtocolDue,
    /// The answer to a subscription group's heartbeat.
    Subscribed {
        sequence: u64,
        result: Result<reply::Subscribed, CallError>,
    },
    /// It was left, or why not.
    Unsubscribed(Result<(), String>),
    /// Nothing to do: somebody else was told.
    Nothing,
}

/// Something that a session waits for.
pub(crate) type Operation = BoxFuture<'static, Outcome>;

/// The end of a reader, as it tells the engine.
pub(crate) struct ReaderEnd {
    session: usize,
    partition: TopicPartition,
    fence: Fence,
    run: u64,
    end: End,
    sizing: Sizing,
}

/// What the sessions of an engine have in common.
#[derive(Clone)]
pub(crate) struct Common {
    pub(crate) shared: Arc<Shared>,
    pub(crate) links: Arc<Links>,
    pub(crate) negotiator: Arc<Negotiator>,
    pub(crate) tasks: TaskTracker,
    pub(crate) ends: mpsc::UnboundedSender<ReaderEnd>,
}

pub(crate) struct Engine {
    common: Common,
    cancelled: CancellationToken,
    messages: mpsc::UnboundedReceiver<Message>,
    ends: mpsc::UnboundedReceiver<ReaderEnd>,
    /// See [`LinkContext::unheard`].
    unheard: mpsc::UnboundedReceiver<BrokerError>,
    /// Why no broker will let this consumer in.
    barred: mpsc::UnboundedReceiver<Error>,
    /// One for each topic, also for those that are being given up.
    sessions: BTreeMap<usize, Session>,
    last_session: usize,
    groups: Groups,
    /// The topics that there are were asked for.
    listing: bool,
    /// The pauses between tries of that.
    backoff: Backoff,
    operations: FuturesUnordered<BoxFuture<'static, (usize, Outcome)>>,
    closing: Option<Closing>,
    timers: Timers,
}

impl Engine {
    pub(crate) fn new(shared: Arc<Shared>, messages: mpsc::UnboundedReceiver<Message>) -> Self {
        let settings = &shared.settings;
        let (refused, unheard) = mpsc::unbounded_channel();
        let (told, barred) = mpsc::unbounded_channel();
        let negotiator = Arc::new(Negotiator::new(settings, Arc::clone(&shared.health)));
        let context = LinkContext {
            network: Arc::clone(&shared.environment.network),
            connect_timeout: Duration::from_millis(settings.connect_timeout_ms()),
            request_timeout: settings.request_timeout(),
            soon: settings.heartbeat_patience(),
            health: Arc::clone(&shared.health),
            buffers: Arc::default(),
            handshake: Arc::new(Handshake::new(settings, shared.credentials.clone(), told)),
            connector: Arc::<Negotiator>::clone(&negotiator),
            unheard: refused,
        };
        let (tasks, cancelled) = (TaskTracker::new(), CancellationToken::new());
        let links = Arc::new(Links::new(
            Arc::new(context),
            shared.environment.runtime.clone(),
            tasks.clone(),
            cancelled.clone(),
            settings.bootstrap(),
            settings.max_connections_per_broker() as usize,
            settings.max_streams_per_broker() as usize,
        ));
        let (ended, ends) = mpsc::unbounded_channel();
        let common = Common { shared, links, negotiator, tasks, ends: ended };
        let (timers, backoff) = (Timers::new(&common.shared.settings), common.shared.backoff());
        let groups = match common.shared.settings.protocol() {
            GroupProtocol::Classic => Groups::Classic,
            GroupProtocol::Auto | GroupProtocol::Subscription => Groups::Undecided,
        };
        let mut engine = Self {
            common,
            cancelled,
            messages,
            ends,
            unheard,
            barred,
            sessions: BTreeMap::new(),
            last_session: 0,
            groups,
            listing: false,
            backoff,
            operations: FuturesUnordered::new(),
            closing: None,
            timers,
        };
        engine.follow_subscription();
        engine
    }

    /// Runs until the consumer is closed or dropped. Nothing of it is left when this ends.
    pub(crate) async fn run(mut self) {
        let mut held = true;
        loop {
            self.collect_operations();
            if self.is_over() {
                return self.finish().await;
            }
            let next = self.next_deadline();
            // In a fixed order, as everywhere in the core, so that a simulation replays. The clock comes first: nothing keeps
            // a heartbeat waiting.
            tokio::select! {
                biased;
                () = sleep_until(next) => self.on_time(),
                () = self.common.negotiator.version_changed() => self.on_cluster_replaced(),
                Some((session, outcome)) = self.operations.next() => self.on_outcome(session, outcome),
                Some(end) = self.ends.recv() => self.on_reader_end(end),
                Some(refused) = self.unheard.recv() => self.sessions.values_mut().for_each(|session| session.overhear(&refused)),
                Some(error) = self.barred.recv(), if self.closing.is_none() => self.fail(error),
                message = self.messages.recv(), if held => match message {
                    Some(message) => self.on_message(message),
                    // Dropped while it closes is closed all the same; dropped without close is abandoned.
                    None if self.closing.is_some() => held = false,
                    None => return self.abandon().await,
                },
            }
            self.take_more();
            if let Some(members) = self.sessions.values_mut().filter_map(Session::take_rebalanced).max() {
                self.timers.quicken(members);
            }
            self.check_failed();
            self.step_retiring();
            self.step_group();
            self.step_closing();
        }
    }

    /// Takes what else is there already: what follows from it is looked at once for all, which costs the more the
    /// more topics there are, and nobody waits until all others had their turn.
    fn take_more(&mut self) {
        for _ in 0..AT_ONCE {
            let Some(Some((session, outcome))) = self.operations.next().now_or_never() else { break };
            self.on_outcome(session, outcome);
        }
        for _ in 0..AT_ONCE {
            let Ok(end) = self.ends.try_recv() else { break };
            self.on_reader_end(end);
        }
        // Last, and all that was said until now: who is no longer waited for may have committed before.
        for _ in 0..self.messages.len() {
            let Ok(message) = self.messages.try_recv() else { break };
            self.on_message(message);
        }
    }

    fn on_reader_end(&mut self, end: ReaderEnd) {
        if let Some(session) = self.sessions.get_mut(&end.session) {
            session.on_reader_end(end);
        }
    }

    fn on_outcome(&mut self, session: usize, outcome: Outcome) {
        match outcome {
            Outcome::Listed { pattern, result } => self.on_listed(&pattern, result),
            Outcome::ListDue => self.match_topics(),
            Outcome::Protocol(told) => self.on_protocol(told),
            Outcome::ProtocolDue => self.ask_protocol(),
            Outcome::Subscribed { sequence, result } => self.on_subscribed(sequence, result),
            Outcome::Unsubscribed(left) => {
                if let Groups::Subscription(group) = &mut self.groups {
                    group.on_unsubscribed(left);
                }
            }
            outcome => {
                if let Some(session) = self.sessions.get_mut(&session) {
                    session.on_outcome(outcome);
                }
            }
        }
    }

    fn collect_operations(&mut self) {
        if let Groups::Subscription(group) = &mut self.groups {
            let operations = group.take_operations().into_iter();
            operations.for_each(|operation| self.operations.push(Box::pin(async move { (0, operation.await) })));
        }
        for (id, session) in &mut self.sessions {
            let id = *id;
            for operation in session.take_operations() {
                self.operations.push(Box::pin(async move { (id, operation.await) }));
            }
        }
    }

    fn on_message(&mut self, message: Message) {
        match message {
            Message::Start => self.start(),
            Message::Commit { claims, all, deadline, answer } => {
                if self.closing.is_none() {
                    self.commit(claims, all, deadline, answer);
                } else {
                    let _ = answer.send(Err(self.common.shared.delivery.ended()));
                }
            }
            Message::Ask(question) if self.closing.is_none() => self.ask(question),
            Message::Ask(question) => question.refuse(self.common.shared.delivery.ended()),
            Message::Subscribed if self.closing.is_none() => {
                self.follow_subscription();
                self.match_topics();
            }
            Message::Subscribed => {}
            Message::Assign(partitions) => self.tell(|session| session.assign(partitions.clone())),
            Message::Moved { partition, fence } => self.tell(|session| session.read_anew(&partition, fence)),
            Message::Rejoin => {
                self.tell(|session| session.feed(Event::Rejoin));
                if let Groups::Subscription(group) = &mut self.groups {
                    group.come_back();
                }
            }
            Message::Close { deadline } => self.close(deadline),
        }
    }

    /// Something for the sessions, unless they are about to end.
    fn tell(&mut self, what: impl Fn(&mut Session)) {
        if self.closing.is_none() {
            self.sessions.values_mut().for_each(what);
        }
    }

    fn start(&mut self) {
        if self.closing.is_none() && self.common.shared.delivery.state() == State::New {
            self.common.shared.delivery.enter(State::Rebalancing);
            self.begin();
            self.common.shared.delivery.settled();
        }
    }

    /// A session that can't go on closes the whole consumer.
    fn check_failed(&mut self) {
        if self.closing.is_some() {
            return;
        }
        if let Some(error) = self.sessions.values().filter(|session| !session.is_retiring()).find_map(Session::failed) {
            self.fail(error);
        }
    }

    fn next_deadline(&self) -> Instant {
        let commits = self.sessions.values().filter_map(Session::next_commit_deadline);
        let closing = self.closing.as_ref().map(Closing::next_deadline);
        let heartbeat = match &self.groups {
            Groups::Subscription(group) => group.next_heartbeat(),
            Groups::Undecided | Groups::Classic => None,
        };
        let others = commits
            .chain(closing)
            .chain(self.next_retirement())
            .chain(heartbeat)
            .chain(self.common.shared.health.outage.deadline());
        others.fold(self.timers.next(), Instant::min)
    }

    /// Something is due.
    fn on_time(&mut self) {
        let (due, now) = (self.timers.take_due(), Instant::now());
        let health = &self.common.shared.health;
        let is_failing = !health.facts().troubles.is_empty();
        health.outage.warn_if_due(is_failing);
        for session in self.sessions.values_mut() {
            session.expire_commits(now);
            if due.heartbeat {
                session.heartbeat();
            }
            if due.commit {
                session.auto_commit();
            }
            if due.look {
                session.watch();
            }
        }
        if let Groups::Subscription(group) = &mut self.groups {
            group.heartbeat(now);
        }
        if due.look && self.closing.is_none() {
            self.match_topics();
        }
        if due.heartbeat || due.activity {
            self.common.shared.delivery.warn_of_stalled_commits(self.common.shared.settings.max_poll_interval());
        }
        if due.activity {
            self.check_group_activity();
            let next = self.sessions.values_mut().map(Session::check_activity).min();
            self.timers.activity = now + next.unwrap_or(Duration::from_secs(1));
        }
    }
}
