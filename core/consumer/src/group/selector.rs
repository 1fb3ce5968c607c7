//! Chooses the group protocol from the settings, the brokers' features and the group's existing kind.

use std::sync::Arc;

use cursus_wire::BrokerError;
use cursus_wire::command::{ProtocolInfo, SUBSCRIPTION_GROUPS};

use super::cooperative::{Conversion, Cooperative};
use super::interface::{self, Change, GroupProtocol, Members};
use super::lookup::{JoinError, Kind, LookupPurpose, lookup};
use super::subscription::{SubscriptionGroup, unavailable};
use super::{classic::Classic, manual::Manual, membership::Input, multi_topic::MultiTopic};
use crate::context::{Context, Spawner};
use crate::error::{Error, ErrorKind, Result};
use crate::logging;
use crate::transport::{Coordinator, RequestError, is_retryable};
use crate::{backoff::Backoff, health::Operation, settings::GroupKind, shared::SingleTopic};

pub(crate) enum Response {
    Discovered(Result<Choice, JoinError>),
    RetryDue,
    Protocol(interface::Response),
}

pub(crate) enum Choice {
    SingleTopic,
    MultiTopic,
    Subscription,
}

pub(crate) struct Selector {
    cx: Arc<Context>,
    spawner: Spawner<Response>,
    /// The group protocol in use. Until the brokers have been asked which one applies, it is the classic protocol, so
    /// that offset and group queries already work.
    pub(crate) protocol: Box<dyn GroupProtocol>,
    is_started: bool,
    backoff: Backoff,
}

impl Selector {
    pub(crate) fn new(cx: Arc<Context>, spawner: Spawner<Response>) -> Self {
        let protocol: Box<dyn GroupProtocol> = match cx.settings.group() {
            Some(_) if cx.settings.protocol() == GroupKind::Cooperative => {
                Box::new(Cooperative::new(cx.clone(), Conversion::Allowed, spawner.child(Response::Protocol)))
            }
            Some(_) => Box::new(Classic(cx.clone())),
            None => Box::new(Manual(cx.clone())),
        };
        Self { backoff: cx.backoff(), cx, spawner, protocol, is_started: false }
    }

    /// Whether the group protocol has been chosen, so that the `TopicMember` of a new topic can start immediately.
    pub(crate) fn is_started(&self) -> bool {
        self.is_started
    }

    pub(crate) fn start(&mut self, members: &mut Members) -> Result<()> {
        if self.cx.is_single_topic() {
            return self.start_single_topic(SingleTopic::Configured, members);
        }
        self.cx.delivery.subscription.set_rebalancing(true);
        self.discover();
        Ok(())
    }

    fn start_single_topic(&mut self, reason: SingleTopic, members: &mut Members) -> Result<()> {
        self.is_started = true;
        self.cx.set_single_topic(reason);
        self.check_subscription()?;

        if self.cx.settings.detects_cooperative_group() {
            let spawner = self.spawner.child(Response::Protocol);
            self.protocol = Box::new(Cooperative::new(self.cx.clone(), Conversion::Forbidden, spawner));
        }
        for member in members {
            member.handle(Input::Start);
        }
        self.cx.delivery.subscription.set_rebalancing(false);
        Ok(())
    }

    /// Fails if the subscription has topics that the group cannot read. The application may have subscribed to several
    /// topics before the group was known to support only one.
    pub(crate) fn check_subscription(&self) -> Result<()> {
        let topics = self.cx.delivery.subscription.topics();
        let has_pattern = self.cx.delivery.subscription.pattern().is_some();
        let is_subscribed = !topics.is_empty() || has_pattern;
        if !self.is_started || !is_subscribed {
            return Ok(());
        }

        let only = if topics.len() == 1 && !has_pattern { topics.first() } else { None };
        self.cx.check_topics(only).map_err(|error| Error::new(ErrorKind::GroupTopicMismatch, error.to_string()))
    }

    fn discover(&self) {
        let cx = self.cx.clone();
        self.spawner.spawn(async move { Response::Discovered(discover(&cx).await) });
    }

    /// Lets the group protocol react to changes in the `TopicMember`s. If one of them has found that the group is a
    /// multi-topic group, switches to that protocol instead, and returns the `Change` that the engine must apply.
    pub(crate) fn reconcile(&mut self, members: &mut Members) -> Result<Option<Change>> {
        if members.iter().any(|member| member.pending.actual_kind == Some(Kind::MultiTopic)) {
            return self.on_discovered(Ok(Choice::MultiTopic), members);
        }
        self.protocol.reconcile(members)?;
        Ok(None)
    }

    pub(crate) fn on_response(
        &mut self,
        response: Response,
        members: &mut Members,
        is_closing: bool,
    ) -> Result<Option<Change>> {
        match response {
            Response::Protocol(response) => match self.protocol.on_response(response, members) {
                _ if is_closing => Ok(None),
                Ok(Some(Change::Unsupported(error))) => {
                    self.fall_back_to_classic(&error, members)?;
                    Ok(Some(Change::Protocol))
                }
                result => result,
            },
            _ if is_closing => Ok(None),
            Response::Discovered(result) => self.on_discovered(result, members),
            Response::RetryDue => {
                self.discover();
                Ok(None)
            }
        }
    }

    /// Handles a coordinator that has rejected the subscription protocol.
    fn fall_back_to_classic(&mut self, error: &BrokerError, members: &Members) -> Result<()> {
        self.check_fallback(&error.to_string())?;
        logging::info!(
            target: "cursus_consumer::group",
            %error,
            "cannot join the group with the subscription protocol; falling back to the classic protocol"
        );

        for member in members {
            self.cx.delivery.assignment.clear(&member.topic);
        }
        self.protocol = Box::new(Classic(self.cx.clone()));
        self.start_single_topic(SingleTopic::Group, &mut [])
    }

    fn on_discovered(&mut self, result: Result<Choice, JoinError>, members: &mut Members) -> Result<Option<Change>> {
        let Some(group) = self.cx.settings.group().cloned() else { return Ok(None) };
        let cx = self.cx.clone();
        let operation = Operation::Membership(group.clone());
        if result.is_ok() {
            cx.health.recovered(&operation);
        }

        let spawner = self.spawner.child(Response::Protocol);
        self.protocol = match result {
            Ok(Choice::Subscription) => Box::new(SubscriptionGroup::new(cx, group, spawner)),
            Ok(Choice::MultiTopic) => Box::new(MultiTopic::start(cx, group, spawner)),
            Ok(Choice::SingleTopic) => {
                self.check_fallback("the brokers don't offer subscription groups")?;
                self.start_single_topic(SingleTopic::Brokers, members)?;
                return Ok(None);
            }
            Err(JoinError::Fatal(error)) => return Err(error),
            Err(JoinError::Request(error)) => {
                cx.health.unreachable(operation, &error.to_string());
                self.spawner.after(self.backoff.next(), Response::RetryDue);
                return Ok(None);
            }
        };
        self.cx.delivery.subscription.set_rebalancing(true);
        self.is_started = true;
        Ok(Some(Change::Protocol))
    }

    fn check_fallback(&self, reason: &str) -> Result<()> {
        if self.cx.settings.protocol() == GroupKind::Subscription { Err(unavailable(&self.cx, reason)) } else { Ok(()) }
    }
}

async fn discover(cx: &Context) -> Result<Choice, JoinError> {
    let Some(group) = cx.settings.group() else { return Ok(Choice::SingleTopic) };
    let setting = cx.settings.protocol();
    if setting == GroupKind::MultiTopic {
        return Ok(Choice::MultiTopic);
    }

    let has_subscription_groups = match cx.pool.call_any(&ProtocolInfo {}).await {
        // A broker that rejects PROTOCOL_INFO has no subscription groups.
        Err(RequestError::Broker(error)) if !is_retryable(&error.meaning()) => false,
        result => result?.0.features.iter().any(|feature| feature == SUBSCRIPTION_GROUPS),
    };
    // `require_existing_group` rules out a subscription group: its existence cannot be checked, and a join would create
    // it.
    if has_subscription_groups && !cx.settings.require_existing_group() {
        return Ok(Choice::Subscription);
    }
    if setting == GroupKind::Subscription || !cx.negotiator.protocol().has_group_kinds() {
        return Ok(Choice::SingleTopic);
    }

    let purpose = if cx.delivery.subscription.topics().len() > 1 {
        LookupPurpose::MultiTopic
    } else {
        LookupPurpose::SingleTopic
    };
    let coordinator = Coordinator::new(group.clone(), cx.pool.clone(), cx.health.clone());
    let status = lookup(cx, &coordinator, purpose).await?;
    let is_multi_topic = status.is_some_and(|status| !status.topics.is_empty());
    Ok(if is_multi_topic { Choice::MultiTopic } else { Choice::SingleTopic })
}
