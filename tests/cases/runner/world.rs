//! The state of a running case: its cluster, consumers and saved values.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use cursus_consumer::{Batch, Consumer, Environment, Settings, Topic, TopicPartition, Value as Setting};
use cursus_embedded::{Cluster, Hold, Options, SubscriptionGroups, TransactionalWriter, WireVersion};
use cursus_nonpoison::Mutex;
use serde_json::{Map, Value};
use tokio::task::JoinHandle;
use tokio::time::timeout;

use crate::DEFAULTS;
use crate::callbacks::Callbacks;
use crate::format::{Case, ClusterOptions, Mode, Step};

/// How much longer than its own deadline a step may take before it counts as hanging.
const GRACE: Duration = Duration::from_secs(15);

/// How many requests the message of a failure shows.
const LAST_REQUESTS: usize = 20;

/// A case's failure.
#[derive(Debug)]
pub(crate) struct Failure {
    /// The step number, from 1, or `None` for a failure during setup or cleanup.
    pub(crate) step: Option<usize>,
    message: String,
}

impl Failure {
    pub(crate) fn before(message: String) -> Self {
        Self { step: None, message }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

/// A consumer and its most recent results.
pub(crate) struct Reader {
    pub(crate) consumer: Arc<Consumer>,
    pub(crate) topic: String,
    /// Empty if the consumer has no group.
    pub(crate) group: String,
    /// The last batch with records in it.
    pub(crate) last: Mutex<Batch>,
    /// The batches from the last `read` step.
    pub(crate) read: Mutex<Vec<Batch>>,
    pub(crate) callbacks: Arc<Callbacks>,
}

/// Nested steps. The future is boxed because it is recursive.
pub(crate) type Steps = Pin<Box<dyn Future<Output = Result<(), String>> + Send>>;

impl Reader {
    pub(crate) fn partition(&self, partition: u32) -> Result<TopicPartition, String> {
        let topic = Topic::new(&self.topic).map_err(|error| error.to_string())?;
        Ok(TopicPartition::new(topic, partition))
    }

    pub(crate) fn partitions(&self, numbers: &[u32]) -> Result<Vec<TopicPartition>, String> {
        numbers.iter().map(|number| self.partition(*number)).collect()
    }

    pub(crate) async fn poll(&self, time: Duration) -> cursus_consumer::Result<Batch> {
        self.consumer.poll(Some(time)).await
    }
}

pub(crate) struct World {
    pub(crate) case: Arc<Case>,
    mode: Mode,
    pub(crate) cluster: Cluster,
    readers: Mutex<BTreeMap<String, Arc<Reader>>>,
    pub(crate) holds: Mutex<BTreeMap<String, Arc<Hold>>>,
    pub(crate) batches: Mutex<BTreeMap<String, Batch>>,
    pub(crate) remembered: Mutex<BTreeMap<String, Value>>,
    /// The group, partition and offset of each record seen by `read_together`.
    pub(crate) seen: Mutex<BTreeSet<(String, u32, u64)>>,
    begun: Mutex<BTreeMap<String, JoinHandle<Result<(), String>>>>,
    pub(crate) commits: Mutex<BTreeMap<String, Pending>>,
    pub(crate) writers: Mutex<BTreeMap<String, TransactionalWriter>>,
}

/// The result of an asynchronous commit.
pub(crate) type Pending = Pin<Box<dyn Future<Output = cursus_consumer::Result<()>> + Send>>;

pub(crate) fn within(given: Option<u64>) -> Duration {
    Duration::from_millis(given.unwrap_or(DEFAULTS.within_ms))
}

/// Runs a case to its end.
pub(crate) async fn run(case: Arc<Case>, mode: Mode, version: WireVersion) -> Result<(), Failure> {
    let name = case.name.clone();
    let about = |what: String| Failure::before(format!("{name:?} ({}, v{version}): {what}", mode.name()));
    let world = World::new(case.clone(), mode, version).await.map_err(about)?;
    for (index, step) in case.steps.iter().enumerate() {
        if let Err(what) = world.watched(step).await {
            let (number, count) = (index + 1, case.steps.len());
            let message = format!("step {number} of {count}, {}: {what}\n{}", shown(step), world.describe_state());
            return Err(Failure { step: Some(number), ..about(message) });
        }
    }
    world.end().await.map_err(about)
}

/// Formats a step's name and arguments.
fn shown(step: &Step) -> String {
    let text = format!("{step:?}");
    text.split_once('(').map_or(&*text, |(_, inner)| inner.strip_suffix(')').unwrap_or(inner)).to_owned()
}

impl World {
    async fn new(case: Arc<Case>, mode: Mode, wire_version: WireVersion) -> Result<Arc<Self>, String> {
        let options = merged(&DEFAULTS.cluster, &case.cluster);
        let given: ClusterOptions = serde_json::from_value(options).map_err(|error| format!("cluster: {error}"))?;
        let subscription_groups = given.subscription_groups.then(SubscriptionGroups::default);
        let mut options = Options {
            cooperative_groups: given.cooperative_groups,
            min_in_sync_replicas: given.min_in_sync_replicas,
            brokers: given.brokers,
            subscription_groups,
            wire_version,
            ..Options::default()
        };
        if let Some((unknown, _)) = given.times.iter().find(|(name, ms)| !options.set_time(name, **ms)) {
            return Err(format!("cluster: there is no option {unknown}"));
        }
        let cluster = Cluster::start(options).await.map_err(|error| error.to_string())?;
        for (topic, partitions) in &case.topics {
            cluster.create_topic(topic, *partitions).map_err(|error| error.to_string())?;
        }
        Ok(Arc::new(Self {
            case,
            mode,
            cluster,
            readers: Mutex::default(),
            holds: Mutex::default(),
            batches: Mutex::default(),
            remembered: Mutex::default(),
            seen: Mutex::default(),
            begun: Mutex::default(),
            commits: Mutex::default(),
            writers: Mutex::default(),
        }))
    }

    /// Runs a step with a watchdog timeout, in case the library misses its own deadline.
    async fn watched(self: &Arc<Self>, step: &Step) -> Result<(), String> {
        let limit = within(None).max(own_deadline(step)) + GRACE;
        match timeout(limit, self.step(step)).await {
            Ok(outcome) => outcome,
            Err(_) => Err(format!("the step hung for {limit:?}")),
        }
    }

    async fn step(self: &Arc<Self>, step: &Step) -> Result<(), String> {
        match step {
            Step::Begin(begin) => {
                let task = tokio::spawn(self.clone().nested(vec![(*begin.step).clone()]));
                match self.begun.lock().insert(begin.r#as.clone(), task) {
                    Some(_) => Err(format!("there is a step {:?} already", begin.r#as)),
                    None => Ok(()),
                }
            }
            Step::End(end) => {
                let task = self.begun.lock().remove(&end.step);
                let mut task = task.ok_or_else(|| format!("no step {:?} was started", end.step))?;
                match timeout(within(end.within_ms), &mut task).await {
                    Ok(outcome) => outcome.unwrap_or_else(|error| Err(error.to_string())),
                    Err(_) => Err(format!("{:?} did not finish in time", end.step)),
                }
            }
            step => {
                if let Some(outcome) = self.cluster_step(step).await {
                    return outcome;
                }
                if let Some(outcome) = self.transaction_step(step).await {
                    return outcome;
                }
                self.consumer_step(step).await
            }
        }
    }

    /// Runs the steps of a `begin` step, a handler call or a callback.
    pub(crate) fn nested(self: Arc<Self>, steps: Vec<Step>) -> Steps {
        Box::pin(async move {
            for step in &steps {
                self.watched(step).await.map_err(|what| format!("{}: {what}", shown(step)))?;
            }
            Ok(())
        })
    }

    /// Checks for unfinished steps and closes the consumers.
    async fn end(self: &Arc<Self>) -> Result<(), String> {
        if let Some(name) = self.begun.lock().keys().next() {
            return Err(format!("the step {name:?} was started without an end step"));
        }
        self.holds.lock().clear();
        let readers: Vec<_> = self.readers.lock().values().cloned().collect();
        for reader in readers {
            let close = reader.consumer.close(None);
            timeout(GRACE, close).await.map_err(|_| "a consumer did not close in time".to_owned())?;
        }
        self.cluster.stop().await;
        Ok(())
    }

    /// Describes the consumers, the cluster and the last requests, for a failure message.
    fn describe_state(&self) -> String {
        let statistics =
            |(name, reader): (&String, &Arc<Reader>)| format!("{name}: {:?}", reader.consumer.statistics());
        let consumers: Vec<String> = self.readers.lock().iter().map(statistics).collect();
        let requests = self.cluster.requests();
        let last = requests.iter().skip(requests.len().saturating_sub(LAST_REQUESTS));
        let requests: Vec<String> =
            last.map(|request| format!("to broker {}: {}", request.broker, request.text)).collect();
        format!("{}\n{:?}\nlast requests:\n{}", consumers.join("\n"), self.cluster, requests.join("\n"))
    }

    /// Returns a consumer by name, creating it on first use.
    pub(crate) fn reader(&self, name: &str) -> Result<Arc<Reader>, String> {
        let mut readers = self.readers.lock();
        if let Some(reader) = readers.get(name) {
            return Ok(reader.clone());
        }
        let consumer = self.make(name)?.map_err(|error| format!("{error:?}"))?;
        let topic = consumer.settings().topic().map_or_else(|| "t".to_owned(), ToString::to_string);
        let group = consumer.settings().group_id().unwrap_or_default().to_owned();
        let reader = Arc::new(Reader {
            consumer: Arc::new(consumer),
            topic,
            group,
            last: Mutex::default(),
            read: Mutex::default(),
            callbacks: Arc::default(),
        });
        readers.insert(name.to_owned(), reader.clone());
        Ok(reader)
    }

    /// Creates a consumer. The inner error reports invalid settings.
    pub(crate) fn make(&self, name: &str) -> Result<cursus_consumer::Result<Consumer>, String> {
        let given = self.case.consumers.get(name).ok_or_else(|| format!("the case has no consumer {name:?}"))?;
        let Value::Object(mut settings) = merged(&DEFAULTS.consumer, given) else { unreachable!("an object") };
        settings.entry("brokers").or_insert_with(|| self.cluster.brokers().into());
        settings.entry("mode").or_insert_with(|| self.mode.name().into());
        // Null removes a default.
        settings.retain(|_, value| !value.is_null());
        // The other languages always accept run options as settings.
        let mut builder = Settings::builder();
        for (name, value) in settings {
            if let Err(error) = builder.set(&name, self.setting(value)) {
                return Ok(Err(error));
            }
        }
        Ok(builder.build().map(|settings| Consumer::new(settings, Environment::current())))
    }

    fn setting(&self, value: Value) -> Setting {
        match value {
            Value::String(text) => Setting::Text(self.filled_in(&text)),
            Value::Bool(truth) => Setting::Boolean(truth),
            Value::Array(list) if list.iter().all(Value::is_string) => {
                Setting::List(list.iter().filter_map(Value::as_str).map(|text| self.filled_in(text)).collect())
            }
            other => match other.as_i64() {
                Some(number) => Setting::Integer(number.into()),
                None => Setting::Other(other.to_string()),
            },
        }
    }

    /// Returns a saved batch.
    pub(crate) fn saved(&self, name: &str) -> Result<Batch, String> {
        self.batches.lock().get(name).cloned().ok_or_else(|| format!("no batch was saved as {name:?}"))
    }

    /// Replaces `$address0`, `$port0` and so on with the brokers' addresses and ports.
    pub(crate) fn filled_in(&self, text: &str) -> String {
        let mut text = text.to_owned();
        // Iterate in reverse, so that `$port10` is replaced before its prefix `$port1`.
        for (index, address) in self.cluster.brokers().iter().enumerate().rev() {
            let port = address.rsplit_once(':').map_or("", |(_, port)| port);
            text = text.replace(&format!("$address{index}"), address).replace(&format!("$port{index}"), port);
        }
        text
    }
}

fn merged(defaults: &Map<String, Value>, given: &Map<String, Value>) -> Value {
    let mut all = defaults.clone();
    all.extend(given.clone());
    Value::Object(all)
}

/// Returns the timeout that a step specifies, if any.
fn own_deadline(step: &Step) -> Duration {
    let text = match step {
        Step::Begin(begin) => return own_deadline(&begin.step),
        Step::Read(read) => read.within_ms,
        Step::ReadTogether(read) => read.within_ms,
        Step::PollNothing(poll) => Some(poll.timeout_ms),
        Step::PollUntilError(poll) => poll.within_ms,
        Step::Start(start) => start.timeout_ms,
        Step::Commit(commit) => commit.timeout_ms,
        Step::Close(close) => close.timeout_ms,
        _ => None,
    };
    within(text)
}
