//! Refreshes a topic's leaders on demand, and decides when the topic counts as missing.

use std::sync::Arc;

use cursus_wire::{BrokerError, Meaning, Topic};
use tokio::time::{Duration, Instant, sleep};

use super::client::{LogClient, MetadataError, MetadataSnapshot};
use super::leaders::Leaders;
use crate::context::{Context, Spawner};
use crate::error::{Error, ErrorKind, Result};
use crate::logging;
use crate::{absence::Absence, sightings::Subject};
use crate::{backoff::Backoff, health::Operation, transport::RequestError};

/// How long a topic may be denied before a warning is logged, if `topic_missing_timeout_ms` is longer.
const WARN_AFTER: Duration = Duration::from_secs(10);

pub(crate) struct Response {
    /// The id that matches this response to a request of the group membership state machine. `None` for a leader
    /// refresh.
    pub(crate) ticket: Option<u64>,
    pub(crate) result: Result<MetadataSnapshot, MetadataError>,
}

pub(crate) struct Changes {
    /// The topic was reported missing before, so it may have been recreated.
    pub(crate) has_reappeared: bool,
}

pub(crate) struct TopicMetadata {
    cx: Arc<Context>,
    spawner: Spawner<Response>,
    client: LogClient,
    pub(crate) leaders: Leaders,
    /// The backoff of both metadata retries and fetch retries, because their failures usually have the same cause.
    pub(crate) backoff: Backoff,
    is_refreshing: bool,
    absence: Absence,
    /// The topic counts as missing, and the consumer runs without it.
    is_skipped: bool,
    was_missing: bool,
    has_warned: bool,
}

impl TopicMetadata {
    pub(crate) fn new(cx: Arc<Context>, client: LogClient, spawner: Spawner<Response>) -> Self {
        Self {
            backoff: cx.backoff(),
            absence: Absence::of(Subject::Topic(client.topic.clone())),
            cx,
            spawner,
            client,
            leaders: Leaders::default(),
            is_refreshing: false,
            is_skipped: false,
            was_missing: false,
            has_warned: false,
        }
    }

    /// Requests the metadata on behalf of the group membership, which needs to know that the topic exists. The response
    /// carries `ticket` to identify the request.
    pub(crate) fn locate(&self, ticket: u64) {
        let client = self.client.clone();
        self.spawner.spawn(async move { Response { ticket: Some(ticket), result: client.metadata().await } });
    }

    /// Requests the metadata after a backoff, unless a refresh is already pending.
    pub(crate) fn refresh(&mut self) {
        if self.is_refreshing {
            return;
        }
        self.is_refreshing = true;
        let delay = self.absence.limit_delay(&self.cx, self.backoff.next()) + self.extra_delay();
        let client = self.client.clone();
        self.spawner.spawn(async move {
            sleep(delay).await;
            // Start with a different broker, because the one that answered last may have outdated metadata.
            client.pool.rotate_brokers();
            Response { ticket: None, result: client.metadata().await }
        });
    }

    pub(crate) fn end_refresh(&mut self) {
        self.is_refreshing = false;
    }

    /// Handles a failed metadata refresh: repeats it if fetchers wait for it (`is_awaited`), or if the topic is missing
    /// and no fetch would report that again (`is_unfetched`). Otherwise clears the failure.
    pub(crate) fn retry(&mut self, is_awaited: bool, is_unfetched: bool) {
        self.end_refresh();
        if is_awaited || (is_unfetched && self.absence.duration().is_some()) {
            self.refresh();
        } else {
            self.cx.health.cancelled(&Operation::Topic(self.client.topic.clone()));
            self.clear_absence();
        }
    }

    pub(crate) fn update(&mut self, snapshot: &MetadataSnapshot) -> Changes {
        self.cx.health.recovered(&Operation::Topic(self.client.topic.clone()));
        self.clear_absence();
        self.has_warned = false;
        self.leaders.update(snapshot);
        Changes { has_reappeared: std::mem::take(&mut self.was_missing) }
    }

    fn clear_absence(&mut self) {
        self.cx.delivery.subscription.set_missing(&self.client.topic, false);
        self.absence.clear();
        self.is_skipped = false;
    }

    /// Records a failed metadata request. Once the topic counts as missing, this returns
    /// a fatal error. If the consumer has a pattern or several topics, or `is_optional` is set, the consumer continues
    /// without the topic instead.
    pub(crate) fn on_error(
        &mut self,
        MetadataError { requested, error }: &MetadataError,
        is_optional: bool,
    ) -> Result<()> {
        let health = &self.cx.health;
        let operation = Operation::Topic(self.client.topic.clone());
        match error {
            RequestError::Unsent(reason) | RequestError::Lost(reason) => health.unreachable(operation, reason),
            other => health.failed(operation, &other.to_string()),
        }
        match error {
            RequestError::Broker(cause) if error.means(&Meaning::TopicNotFound) => {
                self.on_denial(cause, *requested, is_optional)
            }
            _ => {
                self.absence.clear();
                self.is_skipped = false;
                Ok(())
            }
        }
    }

    /// Handles a broker's report that the topic does not exist.
    fn on_denial(&mut self, cause: &BrokerError, requested: Instant, is_optional: bool) -> Result<()> {
        let subscription = &self.cx.delivery.subscription;
        let topic = &self.client.topic;

        self.was_missing = true;
        if self.is_skipped {
            self.cx.health.on_denial();
        } else if !self.absence.on_denial(&self.cx, requested) {
            // The wait after a restart has a warning of its own.
            if self.absence.duration() >= Some(WARN_AFTER) && !self.absence.follows_restart(&self.cx) {
                self.warn_of_absence();
            }
            return Ok(());
        }

        if !self.is_skipped && subscription.pattern().is_some() {
            self.absence.leave_incomplete_if_restarted(&self.cx);
        }
        let may_skip = is_optional || subscription.pattern().is_some() || subscription.topics().len() > 1;
        if may_skip {
            subscription.set_missing(topic, true);
            self.is_skipped = true;
            // A job names its missing topics when it ends.
            if !self.cx.settings.stop_at_end() {
                self.warn_of_absence();
            }
            return Ok(());
        }

        let message = format!(
            "topic {:?} does not exist: all reachable brokers reported it missing for {:.0?}",
            topic.as_str(),
            self.absence.duration().unwrap_or_default()
        );
        Err(Error::from_broker(ErrorKind::UnknownTopic, message, cause.clone()))
    }

    /// Warns once until the topic appears. A pattern's topics may be deleted without any fault.
    fn warn_of_absence(&mut self) {
        if self.cx.delivery.subscription.pattern().is_none() && !self.has_warned {
            self.has_warned = true;
            logging::warn!(target: "cursus_consumer::stalled", "{}", missing_topic_message(&self.client.topic));
        }
    }

    /// Returns the delay to add to each retry. It is nonzero if the consumer runs without this topic because it is
    /// missing, since the topic may never be created.
    pub(crate) fn extra_delay(&self) -> Duration {
        Duration::from_millis(if self.is_skipped { self.cx.settings.metadata_refresh_ms() } else { 0 })
    }

    pub(crate) fn is_skipped(&self) -> bool {
        self.is_skipped
    }

    /// Whether the topic is missing and a retry is pending.
    pub(crate) fn is_searching(&self) -> bool {
        self.is_refreshing && self.absence.duration().is_some()
    }
}

pub(crate) fn missing_topic_message(topic: &Topic) -> String {
    format!(
        "cannot read topic {:?}, because the brokers report it as missing. Check its name, or create it",
        topic.as_str()
    )
}
