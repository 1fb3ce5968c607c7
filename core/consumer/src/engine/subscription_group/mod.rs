//! One membership for all topics, in a group that is shared out by what its members subscribe to: docs/internals/subscription-groups.md.
//!
//! Here it says what it wants and has, hears what it gets, and leaves. What sessions do with that is in `reconciling`.

mod reconciling;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use cursus_assignment::{Answer, Heartbeat, Partition, Subscriber, Subscription, TopicId};
use cursus_wire::command::{Escaped, Partitions, Subscribe, Unsubscribe};
use cursus_wire::{Group, Meaning, Member, Topic, reply};
use futures_util::future::{BoxFuture, join_all};
use tokio::time::{Instant, sleep};

use super::session::{GIVING_UP, Identity, Session, expel, member_base};
use super::{Common, Operation, Outcome};
use crate::backoff::Backoff;
use crate::brokers::{CallError, Coordinator, is_passing};
use crate::error::{Error, ErrorKind};
use crate::health::Part;
use crate::membership::Membership;
use crate::types::TopicPartition;

/// How many more times UNSUBSCRIBE is tried where nobody answers.
const MOST_LEAVES: u32 = 5;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// It is a member, or about to be.
    Member,
    /// It leaves because nobody polls; `back`: somebody does by now.
    Departing {
        back: bool,
    },
    /// It left because nobody polls, until somebody does.
    Away,
    /// It leaves for good; `again`: what is on its way for that began before close, and where it fails there is time for another.
    Leaving {
        again: bool,
    },
    Over,
}

pub(super) struct SubscriptionGroup {
    common: Common,
    name: Group,
    member: Member,
    coordinator: Arc<Coordinator>,
    phase: Phase,
    subscriber: Subscriber,
    topics: BTreeMap<TopicId, Topic>,
    /// What sessions were given and haven't given up. A topic that was made anew has partitions of the same names: they wait.
    given: BTreeMap<TopicPartition, Partition>,
    /// What was processed when the group forgot this member, and wasn't committed: for what comes back.
    carried: BTreeMap<Partition, u64>,
    /// The number of the heartbeat whose answer is awaited. There is one at a time.
    open: Option<u64>,
    /// When to say something again.
    next: Instant,
    /// Since the last heartbeat there is something new to say.
    has_news: bool,
    /// Whether the coordinator has said that there is no more to come.
    is_settled: bool,
    /// How long what is taken away may be finished.
    pub(super) patience: Duration,
    /// The pauses between tries.
    backoff: Backoff,
    /// Its last heartbeat has failed.
    is_troubled: bool,
    /// Whether the group has ever taken it.
    pub(super) has_joined: bool,
    /// Whether it may have, and the answer was lost.
    may_have_joined: bool,
    /// Something has changed that sessions have to follow.
    is_moved: bool,
    operations: Vec<Operation>,
}

/// Why it can't go on.
pub(super) enum Refused {
    /// The coordinator doesn't speak this protocol, or the group another one.
    Protocol(cursus_wire::BrokerError),
    Fatal(Error),
}

impl SubscriptionGroup {
    pub(super) fn new(common: Common, name: Group) -> Self {
        let (links, health) = (Arc::clone(&common.links), Arc::clone(&common.shared.health));
        let coordinator = Arc::new(Coordinator::new(name.clone(), links, health));
        let (member, backoff) = (member_base(&common), common.shared.backoff());
        Self {
            common,
            name,
            member,
            coordinator,
            phase: Phase::Member,
            subscriber: Subscriber::default(),
            topics: BTreeMap::new(),
            given: BTreeMap::new(),
            carried: BTreeMap::new(),
            open: None,
            next: Instant::now(),
            has_news: true,
            is_settled: false,
            patience: GIVING_UP,
            backoff,
            is_troubled: false,
            has_joined: false,
            may_have_joined: false,
            is_moved: false,
            operations: Vec::new(),
        }
    }

    /// Who a session is that reads a topic for it.
    pub(super) fn identity(&self) -> Identity {
        let mut machine = Membership::of_subscription_group(self.member.clone());
        machine.move_on(self.subscriber.epoch());
        Identity {
            group: self.name.clone(),
            base: self.member.clone(),
            coordinator: Arc::clone(&self.coordinator),
            machine,
        }
    }

    pub(super) fn take_operations(&mut self) -> Vec<Operation> {
        std::mem::take(&mut self.operations)
    }

    /// What the application wants now.
    pub(super) fn subscribe(&mut self, subscription: Subscription) {
        self.is_moved = true;
        if *self.subscriber.subscription() != subscription {
            self.subscriber.subscribe(subscription);
            self.is_settled = false;
            self.speak();
        }
    }

    /// The topics that it reads something of.
    pub(super) fn reading(&self) -> impl Iterator<Item = &Topic> {
        let read: BTreeSet<_> = self.subscriber.reading().iter().map(|partition| partition.topic).collect();
        self.topics.iter().filter(move |(id, _)| read.contains(id)).map(|(_, topic)| topic)
    }

    /// The same, and those that it hasn't given up yet.
    pub(super) fn topics(&self) -> impl Iterator<Item = &Topic> {
        self.topics.values()
    }

    /// Says something as soon as it may.
    fn speak(&mut self) {
        (self.next, self.has_news) = (Instant::now(), true);
    }

    /// When it has something to say.
    pub(super) fn next_heartbeat(&self) -> Option<Instant> {
        (self.phase == Phase::Member && self.open.is_none()).then_some(self.next)
    }

    /// Says what it wants and has, where it is time for that.
    pub(super) fn heartbeat(&mut self, now: Instant) {
        if self.next_heartbeat().is_none_or(|next| next > now) {
            return;
        }
        let Some(Heartbeat { epoch, sequence, subscription, owned }) = self.subscriber.heartbeat() else {
            // It joins anew once it has given up all; that will be told.
            self.next = now + GIVING_UP;
            return;
        };
        (self.open, self.has_news) = (Some(sequence), false);
        let topics: Vec<_> = subscription.names.iter().filter_map(|name| Topic::new(name).ok()).collect();
        let owned = owned.unwrap_or_default().into_iter().map(|partition| (partition.topic.0, partition.number));
        let request = Subscribe {
            group: self.name.clone(),
            member: self.member.clone(),
            epoch,
            heartbeat: sequence,
            topics: (!topics.is_empty()).then_some(topics),
            pattern: subscription.pattern.map(|pattern| Escaped(pattern.as_str().to_owned())),
            owned: Some(Partitions(owned.collect())),
        };
        let coordinator = Arc::clone(&self.coordinator);
        self.operations.push(Box::pin(async move {
            Outcome::Subscribed { sequence, result: coordinator.call_as_member(&request).await }
        }));
    }

    /// The coordinator has answered a heartbeat, or hasn't.
    pub(super) fn on_subscribed(
        &mut self,
        sequence: u64,
        result: Result<reply::Subscribed, CallError>,
        sessions: &mut BTreeMap<usize, Session>,
    ) -> Result<(), Refused> {
        if self.open.take_if(|open| *open == sequence).is_none() {
            return Ok(());
        }
        if matches!(self.phase, Phase::Leaving { .. }) {
            // It was on its way when close came: whatever it has made of this member ends now.
            self.unsubscribe(Vec::new());
            return Ok(());
        }
        let error = match result {
            Ok(told) => {
                if std::mem::take(&mut self.is_troubled) {
                    self.common.shared.health.recovered(&Part::Membership(self.name.clone()));
                }
                self.backoff.reset();
                self.hear(sequence, &told, sessions);
                return Ok(());
            }
            Err(error) => error,
        };
        self.next = Instant::now() + self.backoff.next();
        let CallError::Refused(refused) = error else {
            self.may_have_joined |= !matches!(error, CallError::Unsent(_) | CallError::Withdrawn(_));
            self.trouble(&error.to_string());
            return Ok(());
        };
        match refused.meaning() {
            // Another heartbeat, with a higher number, is believed.
            Meaning::NotOwner => {}
            Meaning::MemberNotFound | Meaning::GroupNotFound if self.has_joined => {
                let carried = self.common.shared.delivery.end_fences(None);
                self.dismissed(&carried, sessions);
            }
            Meaning::Unsupported | Meaning::OtherProtocol => return Err(Refused::Protocol(refused)),
            Meaning::Unauthorized => {
                let message = format!("not allowed in group {:?}: {refused}", self.name.as_str());
                return Err(Refused::Fatal(Error::from_broker(ErrorKind::Authorization, message, refused)));
            }
            Meaning::Permanent if refused.code == "invalid_pattern" => {
                let message = format!("the broker doesn't take the pattern: {refused}");
                return Err(Refused::Fatal(Error::from_broker(ErrorKind::GroupTopicMismatch, message, refused)));
            }
            // So brokers say that they don't know a command without a topic.
            Meaning::Permanent if refused.code == "malformed_input" => return Err(Refused::Protocol(refused)),
            // Whatever is tried again is visible.
            _ => self.trouble(&refused.to_string()),
        }
        Ok(())
    }

    fn trouble(&mut self, why: &str) {
        self.is_troubled = true;
        self.common.shared.health.trouble(Part::Membership(self.name.clone()), why);
    }

    fn hear(&mut self, sequence: u64, told: &reply::Subscribed, sessions: &mut BTreeMap<usize, Session>) {
        let settings = &self.common.shared.settings;
        let next = told.heartbeat_ms.min(settings.heartbeat_interval_ms());
        if !self.has_news {
            self.next = Instant::now() + Duration::from_millis(next);
        }
        // What is given up is told before that time is over.
        self.patience = GIVING_UP.min(Duration::from_millis(told.revocation_timeout_ms) / 2);
        (self.is_settled, self.has_joined, self.is_moved) = (told.settled && !self.has_news, true, true);
        let mut answer = Answer { epoch: told.epoch, ..Answer::default() };
        for assigned in &told.assigned {
            let Ok(topic) = Topic::new(&assigned.topic) else { continue };
            let id = TopicId(assigned.id);
            answer.names.insert(id, assigned.topic.as_str().into());
            answer.assigned.extend(assigned.partitions.iter().map(|number| Partition { topic: id, number: *number }));
            self.topics.insert(id, topic);
        }
        self.subscriber.answered(sequence, answer);
        let member = (self.member.to_string(), self.subscriber.epoch());
        self.common.shared.health.facts().members.insert(self.name.clone(), member);
        for session in sessions.values_mut() {
            session.move_on(self.subscriber.epoch());
        }
    }

    /// The group doesn't know this member, or not like this: it joins anew once nothing of what it had goes on.
    fn dismissed(&mut self, processed: &BTreeMap<TopicPartition, u64>, sessions: &mut BTreeMap<usize, Session>) {
        self.subscriber.fenced();
        (self.is_settled, self.is_moved) = (false, true);
        {
            let mut facts = self.common.shared.health.facts();
            facts.rebalances += 1;
            facts.members.remove(&self.name);
        }
        let mut processed = processed.clone();
        sessions.values_mut().for_each(|session| processed.extend(session.dismiss()));
        let carried = processed.iter().filter_map(|(name, offset)| Some((*self.given.get(name)?, *offset)));
        self.carried.extend(carried);
    }

    /// Leaves, for now, because nobody polls.
    pub(super) fn depart(&mut self, sessions: &mut BTreeMap<usize, Session>) {
        self.subscriber.fenced();
        (self.is_settled, self.is_moved, self.is_troubled) = (false, true, true);
        (self.phase, self.open) = (Phase::Departing { back: false }, None);
        self.common.shared.health.facts().members.remove(&self.name);
        let mut parting = expel(&self.common.shared, &self.name, None);
        let parting = sessions.values_mut().filter_map(|session| {
            let its_own = parting.extract_if(.., |name, _| name.topic == session.topic).collect();
            session.depart(its_own)
        });
        let parting = parting.collect();
        self.unsubscribe(parting);
    }

    /// Somebody polls again.
    pub(super) fn come_back(&mut self) {
        match self.phase {
            Phase::Departing { .. } => self.phase = Phase::Departing { back: true },
            Phase::Away => {
                self.phase = Phase::Member;
                self.speak();
            }
            _ => {}
        }
    }

    /// Whether it is a member that has something to read.
    pub(super) fn is_reading(&self) -> bool {
        self.phase == Phase::Member && !self.given.is_empty()
    }

    /// Leaves for good. What was processed before the group forgot this member won't be committed.
    pub(super) fn leave(&mut self, sessions: &mut BTreeMap<usize, Session>) {
        let name = |partition: &Partition| {
            Some(TopicPartition::new(self.topics.get(&partition.topic)?.clone(), partition.number))
        };
        let mut lost: BTreeMap<_, _> =
            self.carried.iter().filter_map(|(at, offset)| Some((name(at)?, *offset))).collect();
        for session in sessions.values_mut() {
            lost.extend(session.share.disowned.take().unwrap_or_default());
        }
        for session in sessions.values_mut() {
            session.note_uncommitted(lost.extract_if(TopicPartition::all_of(&session.topic), |_, _| true).collect());
        }
        match self.phase {
            Phase::Member if self.open.is_some() => self.phase = Phase::Leaving { again: false },
            Phase::Member if self.has_joined || self.may_have_joined => {
                self.phase = Phase::Leaving { again: false };
                self.unsubscribe(Vec::new());
            }
            Phase::Departing { .. } => self.phase = Phase::Leaving { again: true },
            Phase::Member | Phase::Away => self.phase = Phase::Over,
            Phase::Leaving { .. } | Phase::Over => {}
        }
    }

    fn unsubscribe(&mut self, parting: Vec<BoxFuture<'static, ()>>) {
        let request = Unsubscribe { group: self.name.clone(), member: self.member.clone() };
        let (coordinator, mut backoff) = (Arc::clone(&self.coordinator), self.common.shared.backoff());
        self.operations.push(Box::pin(async move {
            join_all(parting).await;
            let mut tries = 0;
            let left = loop {
                match coordinator.call_as_member(&request).await {
                    // A cluster in transition will take it in a moment.
                    Err(CallError::Refused(refused)) if is_passing(&refused.meaning()) => {}
                    // Already gone is as good as left.
                    Ok(_) | Err(CallError::Refused(_)) => break Ok(()),
                    Err(error) if tries == MOST_LEAVES => break Err(error.to_string()),
                    Err(_) => tries += 1,
                }
                sleep(backoff.next()).await;
            };
            Outcome::Unsubscribed(left)
        }));
    }

    /// It has left, or couldn't say so.
    pub(super) fn on_unsubscribed(&mut self, left: Result<(), String>) {
        match (self.phase, left) {
            (Phase::Departing { back }, _) => {
                self.phase = Phase::Away;
                if back {
                    self.come_back();
                }
            }
            (Phase::Leaving { again: true }, Err(_)) => {
                self.phase = Phase::Leaving { again: false };
                self.unsubscribe(Vec::new());
            }
            (_, left) => {
                if let Err(why) = left {
                    self.note_not_left(&why);
                }
                self.phase = Phase::Over;
            }
        }
    }

    pub(super) fn is_over(&self) -> bool {
        self.phase == Phase::Over
    }

    /// The membership ends here without the coordinator having said so.
    pub(super) fn note_not_left(&self, why: &str) {
        if self.has_joined && !self.is_over() {
            let (group, member) = (&self.name, &self.member);
            let note = format!("leaving group {group}: {why}; it keeps member {member} until that expires");
            self.common.shared.health.give_up([note]);
        }
    }

    /// Says once that it leaves, where nobody waits for that.
    pub(super) fn leave_unawaited(&self) {
        if let Some(link) = self.coordinator.link().filter(|_| self.has_joined && self.phase == Phase::Member) {
            link.send(&Unsubscribe { group: self.name.clone(), member: self.member.clone() });
        }
    }
}
