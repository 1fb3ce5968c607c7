//! Which kind of group: one for each topic, as all brokers have it, or one for all topics, where the brokers offer that.

use std::sync::Arc;
use std::time::Duration;

use cursus_assignment::Subscription;
use cursus_wire::command::{ProtocolInfo, SUBSCRIPTION_GROUPS};
use cursus_wire::{Topic, reply};
use tokio::time::{Instant, sleep};

use super::session::{Identity, Session};
use super::subscription_group::{Refused, SubscriptionGroup};
use super::{Engine, Outcome};
use crate::brokers::{CallError, is_passing};
use crate::error::{Error, ErrorKind};
use crate::health::Part;
use crate::membership::Event;
use crate::settings::GroupProtocol;
use crate::shared::OneTopic;
use crate::types::State;

/// How long a consumer that failed may take to leave its group.
const AFTER_FAILURE: Duration = Duration::from_secs(2);

pub(super) enum Groups {
    /// What the brokers offer decides it, and they weren't asked yet.
    Undecided,
    /// One for each topic, or none at all.
    Classic,
    /// One for all topics.
    Subscription(Box<SubscriptionGroup>),
}

impl Engine {
    /// Whether sessions may begin as soon as they are made.
    pub(super) fn has_begun(&self) -> bool {
        self.common.shared.delivery.state() != State::New && !matches!(self.groups, Groups::Undecided)
    }

    /// Begins to read.
    pub(super) fn begin(&mut self) {
        if matches!(self.groups, Groups::Undecided) && !self.common.shared.reads_one() {
            self.common.shared.delivery.rebalance(true);
            return self.ask_protocol();
        }
        self.begin_classic();
    }

    fn begin_classic(&mut self) {
        self.groups = Groups::Classic;
        self.common.shared.set_reads_one(OneTopic::Brokers);
        self.check_topics();
        self.sessions.values_mut().for_each(|session| session.feed(Event::Start));
        self.common.shared.delivery.rebalance(false);
    }

    pub(super) fn ask_protocol(&mut self) {
        let links = Arc::clone(&self.common.links);
        self.operations.push(Box::pin(async move {
            (0, Outcome::Protocol(links.ask_any(&ProtocolInfo {}).await.map(|(info, _)| info)))
        }));
    }

    pub(super) fn on_protocol(&mut self, told: Result<reply::ProtocolInfo, CallError>) {
        let Some(group) = self.common.shared.settings.group().filter(|_| self.closing.is_none()) else { return };
        let (group, part) = (group.clone(), Part::Membership(group.clone()));
        let health = Arc::clone(&self.common.shared.health);
        let offers = match told {
            Ok(info) => info.features.iter().any(|feature| feature == SUBSCRIPTION_GROUPS),
            // There are brokers that don't know the question.
            Err(CallError::Refused(refused)) if !is_passing(&refused.meaning()) => false,
            Err(error) => {
                health.unreachable(part, &error.to_string());
                let pause = self.backoff.next();
                self.operations.push(Box::pin(async move {
                    sleep(pause).await;
                    (0, Outcome::ProtocolDue)
                }));
                return;
            }
        };
        health.recovered(&part);
        self.backoff.reset();
        if offers {
            self.groups = Groups::Subscription(Box::new(SubscriptionGroup::new(self.common.clone(), group)));
            self.clear_sessions();
            self.follow_subscription();
        } else if self.common.shared.settings.protocol() == GroupProtocol::Subscription {
            self.fail(self.needs_subscription_groups("the brokers don't offer them"));
        } else {
            self.begin_classic();
        }
    }

    /// The coordinator doesn't take the group for one of all topics.
    pub(super) fn refused_protocol(&mut self, refused: Refused) {
        let has_joined = matches!(&self.groups, Groups::Subscription(group) if group.has_joined);
        match refused {
            Refused::Fatal(error) => self.fail(error),
            // It was one. A broker that hasn't heard of that isn't the last to be asked.
            Refused::Protocol(_) if has_joined => {}
            Refused::Protocol(refused) if self.common.shared.settings.protocol() == GroupProtocol::Subscription => {
                self.fail(self.needs_subscription_groups(&refused.to_string()));
            }
            Refused::Protocol(refused) => {
                tracing::info!(target: "cursus_consumer::group", %refused, "this group reads one topic, as before");
                for session in self.sessions.values() {
                    self.common.shared.delivery.end_fences_quietly(&session.topic);
                }
                self.clear_sessions();
                self.groups = Groups::Classic;
                self.common.shared.set_reads_one(OneTopic::Group);
                self.follow_subscription();
                self.common.shared.delivery.rebalance(false);
            }
        }
    }

    /// The brokers have changed their wire version. No data or offset survives that upgrade.
    pub(super) fn on_cluster_replaced(&mut self) {
        if matches!(self.groups, Groups::Subscription(_)) {
            return self
                .fail(self.needs_subscription_groups("the cluster was replaced by one that does not offer them"));
        }
        self.sessions.values_mut().for_each(Session::on_cluster_replaced);
    }

    /// Others take their places. Whoever was asked something answers all the same.
    fn clear_sessions(&mut self) {
        self.collect_operations();
        self.sessions.clear();
    }

    fn needs_subscription_groups(&self, why: &str) -> Error {
        let settings = &self.common.shared.settings;
        let (name, group) = (settings.spelled("group_protocol"), settings.group_id().unwrap_or_default());
        let template = settings.spelled("group_template");
        let message = format!(
            "group {group:?} can't be joined as a subscription group, which {name}=subscription asks for: {why}. Set {name} to classic, and for \
             several topics {template} too, or use another group"
        );
        Error::new(ErrorKind::GroupTopicMismatch, message)
    }

    pub(super) fn fail(&mut self, error: Error) {
        self.common.shared.delivery.fail(error);
        self.close(Instant::now() + AFTER_FAILURE);
    }

    /// Where a group reads one topic the application may have subscribed to more before that was known.
    pub(super) fn check_topics(&mut self) {
        if !matches!(self.groups, Groups::Classic) || self.closing.is_some() {
            return;
        }
        let delivery = &self.common.shared.delivery;
        let (topics, pattern) = (delivery.subscription(), delivery.pattern());
        if topics.is_empty() && pattern.is_none() {
            return;
        }
        let only = topics.first().filter(|_| topics.len() == 1 && pattern.is_none());
        if let Err(error) = self.common.shared.check_topics(only) {
            self.fail(Error::new(ErrorKind::GroupTopicMismatch, error.to_string()));
        }
    }

    /// Who a session is that reads this topic; nothing where no group can.
    pub(super) fn identity_for(&self, topic: &Topic) -> Option<Identity> {
        match &self.groups {
            Groups::Subscription(group) => Some(group.identity()),
            Groups::Classic | Groups::Undecided => {
                Some(Identity::new(&self.common, self.common.shared.settings.group_of(topic).ok()?))
            }
        }
    }

    /// Tells a group of all topics what is wanted.
    pub(super) fn subscribe_group(&mut self) {
        let delivery = &self.common.shared.delivery;
        if let Groups::Subscription(group) = &mut self.groups {
            group.subscribe(match delivery.pattern() {
                Some((pattern, _)) => Subscription::matching(pattern),
                None => Subscription::to(delivery.subscription().iter().map(Topic::as_str)),
            });
        }
    }

    /// Has a group of all topics and its sessions go on with each other.
    pub(super) fn step_group(&mut self) {
        let Groups::Subscription(group) = &mut self.groups else { return };
        if self.closing.is_none() {
            group.reconcile(&mut self.sessions);
            self.common.shared.delivery.rebalance(group.is_rebalancing(&self.sessions));
        }
    }

    pub(super) fn on_subscribed(&mut self, sequence: u64, result: Result<reply::Subscribed, CallError>) {
        let Groups::Subscription(group) = &mut self.groups else { return };
        match group.on_subscribed(sequence, result, &mut self.sessions) {
            Err(refused) if self.closing.is_none() => self.refused_protocol(refused),
            _ => {
                // A pattern may match what wasn't there yet when this looked last.
                let known = self.common.shared.delivery.subscription();
                if group.reading().any(|topic| !known.contains(topic)) {
                    self.match_topics();
                }
            }
        }
    }

    /// Leaves a group of all topics where nobody has polled for too long.
    pub(super) fn check_group_activity(&mut self) {
        let Groups::Subscription(group) = &mut self.groups else { return };
        let limit = self.common.shared.settings.max_poll_interval();
        let is_silent = self.common.shared.delivery.silent_for().is_some_and(|silent| silent >= limit);
        if is_silent && group.is_reading() && self.closing.is_none() {
            group.depart(&mut self.sessions);
        }
    }
}
