use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use cursus_net::{Network, Randomness, SystemRandomness, Tcp};
use cursus_wire::Topic;

use crate::brokers::Credentials;
use crate::delivery::Delivery;
use crate::error::{Error, ErrorKind, Result};
use crate::health::Health;
use crate::settings::{GroupProtocol, Settings};

/// The world a consumer lives in: its runtime, network and randomness. [`Environment::current`] is the real one.
#[derive(Clone)]
pub struct Environment {
    pub(crate) runtime: tokio::runtime::Handle,
    pub(crate) network: Arc<dyn Network>,
    pub(crate) randomness: Arc<dyn Randomness>,
}

impl Environment {
    /// The present tokio runtime, TCP, and the operating system's randomness. Panics outside of a tokio runtime.
    pub fn current() -> Self {
        Self::on(tokio::runtime::Handle::current())
    }

    /// The same on a given runtime.
    pub fn on(runtime: tokio::runtime::Handle) -> Self {
        Self { runtime, network: Arc::new(Tcp), randomness: Arc::new(SystemRandomness) }
    }

    /// The same with connections from elsewhere.
    #[must_use]
    pub fn with_network(self, network: Arc<dyn Network>) -> Self {
        Self { network, ..self }
    }

    /// The same with member suffixes and the jitter of pauses from elsewhere.
    #[must_use]
    pub fn with_randomness(self, randomness: Arc<dyn Randomness>) -> Self {
        Self { randomness, ..self }
    }
}

/// Why a group reads one topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum OneTopic {
    /// The settings say so.
    Chosen,
    /// Reading began with the topic of the settings, before anything was subscribed to.
    Begun,
    /// The brokers have no others.
    Brokers,
    /// The group is one of these already.
    Group,
}

/// What the engine and the handles of one consumer share.
pub(crate) struct Shared {
    pub(crate) settings: Settings,
    pub(crate) delivery: Arc<Delivery>,
    pub(crate) health: Arc<Health>,
    pub(crate) environment: Environment,
    /// Who this is to brokers that ask.
    pub(crate) credentials: Option<Arc<Credentials>>,
    /// Why a group reads one topic, once it is known that it does.
    reads_one: OnceLock<OneTopic>,
    /// Whether the application has said by itself what to read.
    is_subscribed: AtomicBool,
    /// Which, where it isn't a group for each.
    only_topic: OnceLock<Topic>,
}

impl Shared {
    pub(crate) fn new(settings: Settings, environment: Environment) -> Self {
        // Has to differ between all consumers whose records can meet, which come back from other processes too. 0 is nobody's.
        // Not the environment's randomness: a simulation's seeds would mean something else for every consumer made.
        let identity = SystemRandomness.next_u64().max(1);
        let delivery = Arc::new(Delivery::new(
            identity,
            settings.topic().cloned(),
            settings.max_buffered_bytes(),
            usize::try_from(settings.max_poll_bytes()).unwrap_or(usize::MAX),
            settings.effective_commit_mode(),
            settings.spelling(),
        ));
        let is_classic = settings.protocol() == GroupProtocol::Classic;
        let reads_one = if is_classic { OnceLock::from(OneTopic::Chosen) } else { OnceLock::new() };
        let only_topic = settings.topic().cloned().map_or_else(OnceLock::new, OnceLock::from);
        Self {
            credentials: Credentials::new(&settings).map(Arc::new),
            settings,
            delivery,
            health: Arc::default(),
            environment,
            reads_one,
            is_subscribed: AtomicBool::new(false),
            only_topic,
        }
    }

    /// The application says by itself what to read.
    pub(crate) fn set_subscribed(&self) {
        self.is_subscribed.store(true, Ordering::Relaxed);
    }

    /// Reading begins. With a topic of the settings alone there is nothing to ask the brokers for: a group reads it as ever.
    pub(crate) fn begin(&self) {
        if self.settings.protocol() == GroupProtocol::Auto && !self.is_subscribed.load(Ordering::Relaxed) {
            self.set_reads_one(OneTopic::Begun);
        }
    }

    /// Whether it is known that a group reads one topic.
    pub(crate) fn reads_one(&self) -> bool {
        self.reads_one.get().is_some()
    }

    /// From now on it is known that a group reads one topic.
    pub(crate) fn set_reads_one(&self, why: OneTopic) {
        let _ = self.reads_one.set(why);
    }

    /// Whether this consumer may read what somebody subscribed to: `only` one topic, or several. Where a group reads one topic, and there
    /// isn't one for each, that is the topic of the settings, or else the first that was subscribed to. As long as it isn't known what
    /// the brokers have, everything may be read.
    pub(crate) fn check_topics(&self, only: Option<&Topic>) -> Result<()> {
        let Some(why) = self.reads_one.get().filter(|_| self.settings.group_template().is_none()) else {
            return Ok(());
        };
        if only.is_some_and(|topic| self.only_topic.get_or_init(|| topic.clone()) == topic) {
            return Ok(());
        }
        let [template, protocol] = ["group_template", "group_protocol"].map(|name| self.settings.spelled(name));
        let group = self.settings.group_id().unwrap_or_default();
        let topic = self.only_topic.get().map_or("orders", Topic::as_str);
        let which = self.only_topic.get().map(|topic| format!(", {topic}")).unwrap_or_default();
        let why = match why {
            OneTopic::Chosen => format!("{protocol} is {}", self.settings.group_protocol()),
            OneTopic::Begun => {
                format!(
                    "reading began with it. Where the brokers offer more, subscribe before that, or set {protocol} to subscription"
                )
            }
            OneTopic::Brokers => "these brokers offer no more".to_owned(),
            OneTopic::Group => "it was made like that, and stays so".to_owned(),
        };
        let alone = match (only, self.settings.topic()) {
            (Some(only), Some(_)) => format!(". To read {only} alone, leave out {}", self.settings.spelled("topic")),
            _ => String::new(),
        };
        let message = format!(
            "group {group:?} reads one topic{which}: {why}. With {template} set to \"{{group}}.{{topic}}\" each topic is read by a group \
             of its own, such as {group}.{topic}, from where that has committed{alone}"
        );
        Err(Error::new(ErrorKind::InvalidState, message))
    }

    pub(crate) fn backoff(&self) -> crate::backoff::Backoff {
        crate::backoff::Backoff::new(
            Duration::from_millis(self.settings.retry_backoff_ms()),
            Duration::from_millis(self.settings.retry_backoff_max_ms()),
            Arc::clone(&self.environment.randomness),
        )
    }
}
