//! Resolves a pattern subscription against the cluster's topics.

use std::{collections::BTreeSet, sync::Arc};

use cursus_assignment::Pattern;
use cursus_wire::{Topic, reply};
use tokio::time::{Duration, Instant};

use super::end_topics::{EndTopics, list_until_matched};
use super::pattern_warnings::PatternWarnings;
use crate::context::{Context, Spawner};
use crate::delivery::SubscribedPattern;
use crate::logging;
use crate::transport::{RequestError, quorum::list_topics};
use crate::{backoff::Backoff, health::Operation};

/// How long the brokers may refuse to list the topics before a warning is logged.
const WARN_AFTER: Duration = Duration::from_secs(10);

pub(crate) enum Response {
    Listed(Pattern, Result<reply::Topics, RequestError>),
    RetryDue,
}

pub(crate) struct PatternResolver {
    cx: Arc<Context>,
    spawner: Spawner<Response>,
    backoff: Backoff,
    is_listing: bool,
    is_retry_scheduled: bool,
    /// Set with `stop_at_end`.
    end_topics: Option<EndTopics>,
    warnings: PatternWarnings,
    failing_since: Option<Instant>,
    has_warned: bool,
}

impl PatternResolver {
    pub(crate) fn new(cx: Arc<Context>, spawner: Spawner<Response>) -> Self {
        Self {
            backoff: cx.backoff(),
            cx,
            spawner,
            is_listing: false,
            is_retry_scheduled: false,
            end_topics: None,
            warnings: PatternWarnings::default(),
            failing_since: None,
            has_warned: false,
        }
    }

    /// Starts to list the cluster's topics, if the subscription is a pattern and no listing is in flight.
    pub(crate) fn refresh(&mut self) {
        let Some(SubscribedPattern { pattern, is_resolved }) = self.cx.delivery.subscription.pattern() else {
            return self.cx.health.cancelled(&Operation::Topics);
        };
        if self.is_listing {
            return;
        }
        self.is_listing = true;

        if !is_resolved {
            self.warnings = PatternWarnings::default();
        }
        let cx = Arc::clone(&self.cx);
        let is_new_job = cx.settings.stop_at_end() && !is_resolved;
        if is_new_job {
            self.end_topics = Some(EndTopics::default());
        } else if let Some(end_topics) = &mut self.end_topics {
            end_topics.on_request(&cx);
        }

        self.spawner.spawn(async move {
            let result = if is_new_job { list_until_matched(&cx, &pattern).await } else { list_topics(&cx.pool).await };
            Response::Listed(pattern, result)
        });
    }

    /// Subscribes to the listed topics that match the pattern. The `existing` topics stay even if they are not listed,
    /// because a restarted broker does not know all topics yet.
    pub(crate) fn on_response(&mut self, response: Response, existing: Vec<Topic>) {
        let Response::Listed(requested, result) = response else {
            self.is_retry_scheduled = false;
            return self.refresh();
        };
        self.is_listing = false;
        let Some(SubscribedPattern { pattern, .. }) = self.cx.delivery.subscription.pattern() else { return };
        if pattern != requested {
            return self.refresh();
        }

        match result {
            Ok(listed) => self.on_listed(&pattern, &listed, existing),
            Err(error) => self.on_failure(&pattern, &error),
        }

        // Once the topics are known, the next periodic refresh is soon enough.
        if self.cx.delivery.subscription.is_complete() {
            self.backoff.reset();
        } else if !self.is_retry_scheduled {
            self.is_retry_scheduled = true;
            self.spawner.after(self.backoff.next(), Response::RetryDue);
        }
    }

    fn on_listed(&mut self, pattern: &Pattern, listed: &reply::Topics, existing: Vec<Topic>) {
        let cx = &self.cx;
        cx.health.recovered(&Operation::Topics);
        self.failing_since = None;
        self.has_warned = false;

        let mut topics = BTreeSet::from_iter(listed.topics.iter().filter_map(|name| Topic::new(name).ok()));
        if self.end_topics.as_ref().is_some_and(|end_topics| !end_topics.accepts_new_topics(cx)) {
            topics = &topics & &cx.delivery.subscription.topics();
        }
        topics.extend(existing);
        topics.retain(|topic| pattern.matches(topic.as_str()) && cx.settings.group_of(topic).is_ok());

        let are_required = self.end_topics.as_ref().is_some_and(EndTopics::is_searching);
        self.warnings.check_names(cx, pattern, &listed.topics, are_required);
        if self.end_topics.is_none()
            && let Some(delay) = self.warnings.check_first_topic(pattern, !topics.is_empty())
        {
            self.spawner.after(delay, Response::RetryDue);
        }

        let is_complete = match &mut self.end_topics {
            Some(end_topics) => end_topics.on_listed(cx, &topics),
            None => true,
        };
        cx.delivery.subscription.resolve(pattern, topics, is_complete);
    }

    fn on_failure(&mut self, pattern: &Pattern, error: &RequestError) {
        self.cx.health.failed(Operation::Topics, &error.to_string());
        if let Some(end_topics) = &mut self.end_topics {
            end_topics.on_failure();
        }

        let has_lasted = self.failing_since.get_or_insert_with(Instant::now).elapsed() >= WARN_AFTER;
        // Unreachable brokers have a warning of their own.
        let is_refusal = matches!(error, RequestError::Broker(_));
        if has_lasted && is_refusal && !self.has_warned {
            self.has_warned = true;
            logging::warn!(
                target: "cursus_consumer::stalled",
                "cannot find the topics that match {:?}, because the brokers do not list them: {error}. Check the \
                 permissions, and that the Raft leader is reachable; the consumer keeps retrying",
                pattern.as_str()
            );
        }
    }
}
