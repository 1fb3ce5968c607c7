//! The connection check: the bootstrap brokers, then the group's coordinator, then each partition leader.
//!
//! No step is retried, and none joins or creates a group.

use std::collections::BTreeMap;

use cursus_wire::command::{Consume, GroupStatus};
use cursus_wire::{Group, Meaning, Topic};
use futures_util::future::join_all;
use tokio::{sync::mpsc::unbounded_channel, time::Duration};

use super::client::{Admin, name, transport};
use super::groups::{GroupSummary, summary};
use crate::settings::GroupKind;
use crate::transport::{Diagnosis, Finding, Layer, RequestError};
use crate::{address::Address, error::Result, metadata::LogClient, shared::Shared};

/// The result of one step of the connection check.
#[derive(Debug, Clone)]
pub struct CheckResult {
    /// The step, such as `TLS` or `leader`.
    pub step: &'static str,
    /// The address, group or topic that was checked.
    pub target: String,
    /// A description of the success or the failure.
    pub outcome: Result<String, String>,
}

impl CheckResult {
    fn new(step: &'static str, target: &impl ToString, outcome: Result<String, String>) -> Self {
        Self { step, target: target.to_string(), outcome }
    }
}

/// The bootstrap brokers' diagnoses. They are reused, because a silent address makes each one slow.
type Diagnoses = BTreeMap<Address, Diagnosis>;

impl Admin {
    /// Checks the bootstrap brokers. If one works, also checks the configured group and the given topic.
    pub async fn check(&self, topic: Option<&str>) -> Result<Vec<CheckResult>> {
        self.check_topics(topic.as_slice()).await
    }

    /// Like [`check`](Self::check), for any number of topics and the groups that read them.
    pub async fn check_topics(&self, topics: &[&str]) -> Result<Vec<CheckResult>> {
        let topics: Vec<Topic> = topics.iter().copied().map(name).collect::<Result<_>>()?;
        let groups = self.groups_of(&topics)?;
        let bootstrap = self.cx.settings.bootstrap();
        let diagnoses = join_all(bootstrap.iter().map(|address| self.diagnose(address))).await;
        let is_usable = diagnoses.iter().any(|diagnosis| diagnosis.failed.is_none());
        let known: Diagnoses = bootstrap.iter().cloned().zip(diagnoses.iter().cloned()).collect();

        let mut results = Vec::new();
        for (Diagnosis { passed, failed, .. }, address) in diagnoses.into_iter().zip(&bootstrap) {
            for Finding { layer, text } in passed {
                results.push(CheckResult::new(layer.name(), address, Ok(text)));
            }
            if let Some(Finding { layer, text }) = failed {
                results.push(CheckResult::new(layer.name(), address, Err(text)));
            }
        }

        if !is_usable {
            return Ok(results);
        }
        for (group, topics) in &groups {
            results.extend(self.check_group(group, topics, &known).await);
        }
        for topic in &topics {
            results.extend(self.check_topic(topic, &known).await);
        }
        Ok(results)
    }

    /// Sorts topics by the group that reads them. Without topics, returns the configured group.
    pub(super) fn groups_of(&self, topics: &[Topic]) -> Result<BTreeMap<Group, Vec<Topic>>> {
        if topics.is_empty() {
            return Ok(self.configured_group().into_iter().map(|group| (group, Vec::new())).collect());
        }
        let mut groups: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for topic in topics {
            if let Some(group) = self.cx.settings.group_of(topic)? {
                groups.entry(group).or_default().push(topic.clone());
            }
        }
        Ok(groups)
    }

    /// Checks one broker layer by layer. Each call starts with fresh client state, so that the wire version detected
    /// for one broker is not attributed to another.
    async fn diagnose(&self, address: &Address) -> Diagnosis {
        let mut shared = Shared::new(self.cx.settings.clone(), self.cx.environment.clone());
        let (authenticated, _) = transport(&shared, &self.resolver, unbounded_channel().0);
        shared.credentials = None;
        let (anonymous, _) = transport(&shared, &self.resolver, unbounded_channel().0);
        Box::pin(Diagnosis::run(address, &self.cx.settings, &anonymous, &authenticated)).await
    }

    /// Checks the connection to an advertised address, and suggests an entry for `address_map` if it fails. `is_same`
    /// tells whether a bootstrap address leads to the broker that is meant. Returns the diagnosis's caveat.
    async fn check_advertised<F: Future<Output = bool>>(
        &self,
        address: &Address,
        known: &Diagnoses,
        is_same: impl Fn(Address) -> F,
    ) -> Result<String, String> {
        let diagnosis = match known.get(address) {
            Some(diagnosis) => diagnosis.clone(),
            None => self.diagnose(address).await,
        };
        let Some(Finding { layer, text: reason }) = diagnosis.failed else { return Ok(diagnosis.caveat) };

        let name = self.cx.settings.spelled("address_map");
        let target = self.cx.pool.routes().target(address);
        let remedy = match self.suggest_entry(address, is_same).await {
            Some(remedy) => remedy,
            None if target != address => format!(". {name} maps it to {target}"),
            None if layer <= Layer::Tcp => {
                format!(". If the broker is behind a tunnel or a mapped port, add {address}=HOST:PORT to {name}")
            }
            None => String::new(),
        };
        Err(format!("{} failed at this advertised address: {reason}{remedy}", layer.name()))
    }

    /// If a bootstrap address leads to the broker that advertises `address`, returns a sentence that says how to map it.
    async fn suggest_entry<F: Future<Output = bool>>(
        &self,
        address: &Address,
        is_same: impl Fn(Address) -> F,
    ) -> Option<String> {
        let mut bootstrap = self.cx.settings.bootstrap();
        bootstrap.retain(|broker| broker != address);
        let answers = join_all(bootstrap.iter().cloned().map(is_same)).await;
        let position = answers.into_iter().position(|is_same| is_same)?;
        let name = self.cx.settings.spelled("address_map");
        let target = self.cx.pool.routes().target(&bootstrap[position]);
        Some(format!(". That broker responds at {target}: add {address}={target} to {name}"))
    }

    /// Whether this broker coordinates the group, whether or not the group exists.
    async fn coordinates(&self, broker: Address, group: &Group) -> bool {
        match self.cx.pool.call(&broker, &GroupStatus { group: group.clone() }, None).await {
            Ok(_) => true,
            Err(error) => error.means(&Meaning::GroupNotFound),
        }
    }

    async fn check_group(&self, group: &Group, topics: &[Topic], known: &Diagnoses) -> Vec<CheckResult> {
        let address = match self.cx.pool.find_coordinator(group).await {
            Ok(address) => address,
            Err(error) => return vec![CheckResult::new("coordinator", group, Err(explain(&error)))],
        };

        let mut caveat = String::new();
        let lookup = async {
            caveat = self.check_advertised(&address, known, |broker| self.coordinates(broker, group)).await?;
            summary(&self.coordinator(group)).await.map_err(|error| explain(&error))
        };
        let found = match lookup.await {
            Ok(found) => found,
            Err(reason) => return vec![CheckResult::new("coordinator", &address, Err(reason))],
        };

        let is_whole_subscription = self.cx.settings.topics().is_some();
        let outcome = match self.missing_template(found.as_ref(), topics) {
            Some(problem) => Err(problem),
            None => check_summary(found.as_ref(), topics, is_whole_subscription),
        };
        let coordinator = CheckResult::new("coordinator", &address, Ok(format!("coordinates {group}{caveat}")));
        vec![coordinator, CheckResult::new("group", group, outcome)]
    }

    /// Says which setting is missing, if one group would have to read several topics, and is not of a kind that can.
    fn missing_template(&self, found: Option<&GroupSummary>, topics: &[Topic]) -> Option<String> {
        let settings = &self.cx.settings;
        if topics.len() < 2 || settings.protocol() != GroupKind::Auto {
            return None;
        }
        let problem = match found.map(|summary| summary.topics.as_slice()) {
            None => "no such group".to_owned(),
            Some([only]) => format!("the group reads only {only}"),
            Some(_) => return None,
        };
        let template = settings.spelled("group_template");
        let protocol = settings.spelled("group_protocol");
        Some(format!(
            "{problem}, and several topics need {template}: set it to \"{{group}}.{{topic}}\", which gives each topic its \
             own group, or set {protocol}=multi_topic for a new group of them all"
        ))
    }

    async fn check_topic(&self, topic: &Topic, known: &Diagnoses) -> Vec<CheckResult> {
        let logs = self.queries(None, topic).logs;
        let leaders = match logs.metadata().await {
            Ok(metadata) => metadata.leaders,
            Err(failure) => return vec![CheckResult::new("topic", topic, Err(explain(&failure.error)))],
        };

        let mut results = vec![CheckResult::new("topic", topic, Ok("exists".to_owned()))];
        let mut by_leader: BTreeMap<Option<Address>, Vec<u32>> = BTreeMap::new();
        for (leader, partition) in leaders.into_iter().zip(0..) {
            by_leader.entry(leader).or_default().push(partition);
        }
        let checks =
            by_leader.iter().map(|(leader, partitions)| self.check_leader(&logs, leader.as_ref(), partitions, known));
        results.extend(join_all(checks).await);
        results
    }

    async fn check_leader(
        &self,
        logs: &LogClient,
        leader: Option<&Address>,
        partitions: &[u32],
        known: &Diagnoses,
    ) -> CheckResult {
        let Some(leader) = leader else {
            let reason = format!("partitions {partitions:?} have no leader: check that their brokers are running");
            return CheckResult::new("leader", &logs.topic, Err(reason));
        };

        let leads = |broker| async move { fetch_at_end(logs, &broker, partitions).await.is_ok() };
        let outcome = async {
            let caveat = self.check_advertised(leader, known, leads).await?;
            if let Err(error) = fetch_at_end(logs, leader, partitions).await {
                // Another broker may be listening at the advertised address.
                let remedy = self.suggest_entry(leader, leads).await.unwrap_or_default();
                return Err(explain(&error) + &remedy);
            }
            Ok(format!("serves partitions {partitions:?}{caveat}"))
        };
        CheckResult::new("leader", leader, outcome.await)
    }
}

/// Fetches at the end of each partition, because only a fetch proves both that the broker is the leader and that the
/// client may read. The fetch names a throwaway group, which brokers do not create.
async fn fetch_at_end(logs: &LogClient, leader: &Address, partitions: &[u32]) -> Result<(), RequestError> {
    let connection = logs.prober(leader).connect(partitions).await?;
    let offsets = logs.list_offsets(leader, &partitions.iter().copied().collect()).await;
    let offsets: Vec<_> = offsets.into_iter().collect::<Result<_, _>>()?;
    for &partition in partitions {
        let bounds = offsets.iter().find(|bounds| bounds.partition == partition);
        let request = Consume {
            topic: logs.topic.clone(),
            partition,
            offset: bounds.map_or(0, |bounds| bounds.latest),
            member: logs.member.clone(),
            group: Some(logs.scratch_group.clone()),
            generation: None,
            isolation: Some(logs.isolation),
            batch: Some(1),
            wait_ms: None,
        };
        connection.call(&request, Duration::ZERO).await?;
    }
    Ok(())
}

fn explain(error: &RequestError) -> String {
    if error.means(&Meaning::TopicNotFound) {
        "no such topic: check its name, or create it".to_owned()
    } else if error.means(&Meaning::Unauthorized) {
        format!("not authorized: grant the principal this permission ({error})")
    } else {
        error.to_string()
    }
}

/// Checks that a group exists and, if its topics are known, that it reads the wanted ones.
fn check_summary(
    found: Option<&GroupSummary>,
    wanted: &[Topic],
    is_whole_subscription: bool,
) -> Result<String, String> {
    let Some(GroupSummary { topics, .. }) = found else {
        return Err("no such group: check its name, unless no consumer has joined it yet".to_owned());
    };
    let read = topics.join(", ");
    if let Some(topic) = wanted.iter().find(|topic| !topics.contains(&topic.to_string()))
        && !topics.is_empty()
    {
        return Err(format!("the group reads {read}, not {topic}: use another group"));
    }
    if is_whole_subscription && topics.len() > wanted.len() {
        return Err(format!("the group reads {read}: list all of them in topics, or use another group"));
    }
    Ok("exists".to_owned())
}
