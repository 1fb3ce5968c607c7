//! The state that a consumer's handles share with its engine.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use cursus_net::{Randomness, SystemRandomness};
use cursus_wire::Topic;

use crate::delivery::{Config, Delivery};
use crate::environment::Environment;
use crate::error::{Error, ErrorKind, Result};
use crate::health::Health;
use crate::series::SeriesState;
use crate::settings::{GroupKind, Reset, Settings};
use crate::transport::Credentials;

/// Why the consumer's group is limited to one topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SingleTopic {
    /// The settings select a classic or cooperative group, which reads one topic.
    Configured,
    /// The consumer started with the configured topic, before any call to `subscribe`.
    Started,
    /// The brokers do not offer subscription groups.
    Brokers,
    /// The coordinator rejected a join as a subscription group, usually because the group is a single-topic one.
    Group,
}

/// The state that the engine and the application's handles share.
pub(crate) struct Shared {
    pub(crate) settings: Settings,
    pub(crate) delivery: Arc<Delivery>,
    pub(crate) health: Arc<Health>,
    pub(crate) series: SeriesState,
    pub(crate) environment: Environment,
    pub(crate) credentials: Option<Arc<Credentials>>,
    /// Set by Rust's `stop_on_signals`. `run_with` calls it before it reports a failed call.
    pub(crate) before_failure: OnceLock<fn()>,
    /// Set once the group is known to be limited to one topic.
    single_topic: OnceLock<SingleTopic>,
    /// The application has called `subscribe`.
    is_subscribed: AtomicBool,
    /// The topic of a single-topic group.
    only_topic: OnceLock<Topic>,
    /// The topics of a multi-topic group, once it has been joined.
    registered: OnceLock<BTreeSet<Topic>>,
}

impl Shared {
    pub(crate) fn new(settings: Settings, environment: Environment) -> Self {
        // This id tags records with the consumer that fetched them. It must be unique across processes, because Python
        // can pickle records; 0 is reserved for records that the application constructed. It does not come from the
        // injected randomness, because that would shift the random sequence of every seeded simulation.
        let consumer_id = SystemRandomness.next_u64().max(1);
        let config = Config {
            consumer_id,
            max_buffered: settings.max_buffered_bytes(),
            max_poll_records: settings.max_poll_records() as usize,
            max_poll_bytes: usize::try_from(settings.max_poll_bytes()).unwrap_or(usize::MAX),
            max_poll_interval: settings.max_poll_interval(),
            commit_mode: settings.effective_commit_mode(),
            has_group: settings.group_id().is_some(),
            spelling: settings.spelling(),
        };
        let delivery = Arc::new(Delivery::new(config, settings.topic().cloned()));

        let is_classic = matches!(settings.protocol(), GroupKind::Classic | GroupKind::Cooperative);
        let single_topic = if is_classic { OnceLock::from(SingleTopic::Configured) } else { OnceLock::new() };
        let only_topic = settings.topic().cloned().map_or_else(OnceLock::new, OnceLock::from);
        Self {
            credentials: Credentials::new(&settings).map(Arc::new),
            settings,
            delivery,
            health: Arc::default(),
            series: SeriesState::new(),
            environment,
            before_failure: OnceLock::new(),
            single_topic,
            is_subscribed: AtomicBool::new(false),
            only_topic,
            registered: OnceLock::new(),
        }
    }

    pub(crate) fn set_subscribed(&self) {
        self.is_subscribed.store(true, Ordering::Relaxed);
    }

    /// Called when the consumer starts. With `group_protocol=auto` and no call to `subscribe` so far, this limits the
    /// group to one topic, so that the consumer need not ask the brokers for subscription groups.
    pub(crate) fn on_start(&self) {
        if self.settings.detects_multi_topic_group() && !self.is_subscribed.load(Ordering::Relaxed) {
            self.set_single_topic(SingleTopic::Started);
        }
    }

    pub(crate) fn is_single_topic(&self) -> bool {
        self.single_topic.get().is_some()
    }

    pub(crate) fn set_single_topic(&self, reason: SingleTopic) {
        let _ = self.single_topic.set(reason);
    }

    /// Fails if the group is limited to one topic and the subscription is not exactly that topic. The group's topic is
    /// the configured one, or else the first one subscribed to. `only` is the subscription's topic, or `None` for
    /// several topics or a pattern. Any subscription passes while the group protocol is undecided.
    pub(crate) fn check_topics(&self, only: Option<&Topic>) -> Result<()> {
        let Some(&reason) = self.single_topic.get() else { return Ok(()) };
        if self.settings.group_template().is_some() {
            return Ok(());
        }
        if let Some(topic) = only {
            let first = self.only_topic.get_or_init(|| topic.clone());
            if first == topic {
                return Ok(());
            }
        }
        Err(self.single_topic_error(reason, only))
    }

    /// Explains why the group reads only one topic, and how to read others.
    fn single_topic_error(&self, reason: SingleTopic, only: Option<&Topic>) -> Error {
        let [template, protocol] = ["group_template", "group_protocol"].map(|name| self.settings.spelled(name));
        let group = self.settings.group_id().unwrap_or_default();
        let topic = self.only_topic.get().map_or("orders", Topic::as_str);
        let which = self.only_topic.get().map(|topic| format!(", {topic}")).unwrap_or_default();
        let reason = match reason {
            SingleTopic::Configured => format!("{protocol} is {}", self.settings.group_protocol()),
            SingleTopic::Started => "the consumer was started with a single topic".to_owned(),
            SingleTopic::Brokers => {
                format!(
                    "the group is not registered as a multi-topic group (on Wire v2 brokers, {protocol}=multi_topic registers one)"
                )
            }
            SingleTopic::Group => "the group was created as a single-topic group".to_owned(),
        };
        let alone = match (only, self.settings.topic()) {
            (Some(only), Some(_)) => format!(". To read {only} alone, leave out {}", self.settings.spelled("topic")),
            _ => String::new(),
        };
        let message = format!(
            "group {group:?} reads one topic{which}: {reason}. Set {template} to \"{{group}}.{{topic}}\" to give each topic its own \
             group and committed offsets, such as {group}.{topic}{alone}"
        );
        Error::new(ErrorKind::InvalidState, message)
    }

    pub(crate) fn set_registered(&self, topics: &BTreeSet<Topic>) {
        self.registered.get_or_init(|| topics.clone());
    }

    /// Whether the consumer has found its group to be a multi-topic group.
    pub(crate) fn is_multi_topic(&self) -> bool {
        self.registered.get().is_some()
    }

    /// Checks a new subscription against everything that is known about the group. `None` stands for a pattern.
    pub(crate) fn check_subscription(&self, topics: Option<&BTreeSet<Topic>>) -> Result<()> {
        let invalid = |message: String| Error::new(ErrorKind::InvalidState, message);
        if let Some(glob) = self.settings.topic_glob() {
            let name = self.settings.spelled("topic_glob");
            return Err(invalid(format!(
                "{name}={glob:?} determines this consumer's topics, so it cannot change its subscription: unset {name} to call subscribe"
            )));
        }
        let result = match self.registered.get() {
            Some(registered) => self.check_registered(registered, topics).map_err(|error| invalid(error.to_string())),
            None => {
                let only = topics.filter(|topics| topics.len() == 1).and_then(BTreeSet::first);
                self.check_topics(only)
            }
        };
        if result.is_err() && topics.is_some_and(BTreeSet::is_empty) {
            let group = self.settings.group_id().unwrap_or_default();
            return Err(invalid(format!(
                "the subscription cannot be empty, because the topics of group {group:?} are fixed: call pause to \
                 suspend reading, or stop to leave the group"
            )));
        }
        result
    }

    /// Fails unless the subscription is exactly the topics that the multi-topic group is registered with, because its
    /// members get partitions of all those topics. `subscribed` is `None` for a pattern.
    pub(crate) fn check_registered(
        &self,
        registered: &BTreeSet<Topic>,
        subscribed: Option<&BTreeSet<Topic>>,
    ) -> Result<()> {
        if subscribed == Some(registered) {
            return Ok(());
        }
        let names = |topics: &BTreeSet<Topic>| format!("{:?}", Vec::from_iter(topics.iter().map(Topic::as_str)));
        let message = format!(
            "group {:?} is a multi-topic group of {}, but the subscription is {}: subscribe to exactly its topics, or use another group",
            self.settings.group_id().unwrap_or_default(),
            names(registered),
            subscribed.map_or_else(|| "a pattern".to_owned(), names)
        );
        Err(Error::new(ErrorKind::GroupTopicMismatch, message))
    }

    /// Whether `auto_offset_reset` must wait for a checkpoint or, if it is `error`, for an assignment callback, which may seek.
    pub(crate) fn defers_offset_reset(&self) -> bool {
        if self.delivery.checkpoints.are_used() {
            return true;
        }
        let may_seek_first = self.settings.group_id().is_none() || self.delivery.notifications.is_listening();
        self.settings.reset() == Reset::Error && may_seek_first
    }

    pub(crate) fn backoff(&self) -> crate::backoff::Backoff {
        crate::backoff::Backoff::new(
            Duration::from_millis(self.settings.retry_backoff_ms()),
            Duration::from_millis(self.settings.retry_backoff_max_ms()),
            Arc::clone(&self.environment.randomness),
        )
    }
}
