//! Chooses the group protocol from the settings, the brokers' features and the group's existing kind.

use std::sync::Arc;

use cursus_wire::command::{ProtocolInfo, SUBSCRIPTION_GROUPS};
use cursus_wire::reply;

use super::interface::{self, Change, GroupProtocol, Members};
use super::subscription::{SubscriptionGroup, unavailable};
use super::{classic::Classic, manual::Manual, membership::Event};
use crate::context::{Context, Scheduler};
use crate::error::{Error, ErrorKind, Result};
use crate::transport::{RequestError, is_retryable};
use crate::{backoff::Backoff, health::Operation, settings::GroupProtocol as Setting, shared::SingleTopic};

pub(crate) enum Response {
    Features(Result<reply::ProtocolInfo, RequestError>),
    RetryDue,
    Protocol(interface::Response),
}

pub(crate) struct Selector {
    cx: Arc<Context>,
    scheduler: Scheduler<Response>,
    /// Until the choice is made, this is the classic protocol, whose members can already serve queries.
    pub(crate) protocol: Box<dyn GroupProtocol>,
    is_started: bool,
    backoff: Backoff,
}

impl Selector {
    pub(crate) fn new(cx: Arc<Context>, scheduler: Scheduler<Response>) -> Self {
        let protocol: Box<dyn GroupProtocol> = match cx.settings.group() {
            Some(_) => Box::new(Classic(cx.clone())),
            None => Box::new(Manual(cx.clone())),
        };
        Self { backoff: cx.backoff(), cx, scheduler, protocol, is_started: false }
    }

    /// Whether the protocol has been chosen, so that new members can start immediately.
    pub(crate) fn is_started(&self) -> bool {
        self.is_started
    }

    pub(crate) fn start(&mut self, members: &mut Members) -> Result<()> {
        if self.cx.is_single_topic() {
            return self.start_single_topic(SingleTopic::Configured, members);
        }
        self.cx.delivery.subscription.set_rebalancing(true);
        self.request_features();
        Ok(())
    }

    fn start_single_topic(&mut self, reason: SingleTopic, members: &mut Members) -> Result<()> {
        self.is_started = true;
        self.cx.set_single_topic(reason);
        self.check_subscription()?;
        members.iter_mut().for_each(|member| member.handle(Event::Start));
        self.cx.delivery.subscription.set_rebalancing(false);
        Ok(())
    }

    /// The application may have subscribed to several topics before the group was known to have only one.
    pub(crate) fn check_subscription(&self) -> Result<()> {
        let (topics, pattern) = (self.cx.delivery.subscription.topics(), self.cx.delivery.subscription.pattern());
        if !self.is_started || topics.is_empty() && pattern.is_none() {
            return Ok(());
        }
        let only = topics.first().filter(|_| topics.len() == 1 && pattern.is_none());
        self.cx.check_topics(only).map_err(|error| Error::new(ErrorKind::GroupTopicMismatch, error.to_string()))
    }

    fn request_features(&self) {
        let pool = Arc::clone(&self.cx.pool);
        self.scheduler
            .spawn(async move { Response::Features(pool.call_any(&ProtocolInfo {}).await.map(|(info, _)| info)) });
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
                    self.check_fallback(&error.to_string())?;
                    tracing::info!(target: "cursus_consumer::group", %error, "not a subscription group; joining it as a classic group");
                    members.iter().for_each(|member| self.cx.delivery.assignment.clear(&member.topic));
                    self.protocol = Box::new(Classic(self.cx.clone()));
                    self.start_single_topic(SingleTopic::Group, &mut []).map(|()| Some(Change::Protocol))
                }
                result => result,
            },
            _ if is_closing => Ok(None),
            Response::Features(result) => self.on_features(result, members),
            Response::RetryDue => {
                self.request_features();
                Ok(None)
            }
        }
    }

    fn on_features(
        &mut self,
        result: Result<reply::ProtocolInfo, RequestError>,
        members: &mut Members,
    ) -> Result<Option<Change>> {
        let Some(group) = self.cx.settings.group().cloned() else { return Ok(None) };
        let is_offered = match result {
            Ok(info) => info.features.iter().any(|feature| feature == SUBSCRIPTION_GROUPS),
            // Not every broker has the command.
            Err(RequestError::Broker(error)) if !is_retryable(&error.meaning()) => false,
            Err(error) => {
                self.cx.health.unreachable(Operation::Membership(group), &error.to_string());
                self.scheduler.after(self.backoff.next(), Response::RetryDue);
                return Ok(None);
            }
        };
        self.cx.health.recovered(&Operation::Membership(group.clone()));
        if !is_offered {
            self.check_fallback("the brokers don't offer them")?;
            return self.start_single_topic(SingleTopic::Brokers, members).map(|()| None);
        }
        let scheduler = self.scheduler.child(Response::Protocol);
        self.protocol = Box::new(SubscriptionGroup::new(self.cx.clone(), group, scheduler));
        self.is_started = true;
        Ok(Some(Change::Protocol))
    }

    fn check_fallback(&self, reason: &str) -> Result<()> {
        if self.cx.settings.protocol() == Setting::Subscription { Err(unavailable(&self.cx, reason)) } else { Ok(()) }
    }
}
