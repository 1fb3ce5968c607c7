//! One run: start a cluster and members, apply the plan's steps, then check that the group recovers.

mod steps;
mod write;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, UNIX_EPOCH};

use cursus_consumer::{Consumer, Environment, Settings, State, TopicPartition, Value};
use cursus_embedded::{Cluster, Hold, Options, SubscriptionGroups, WireVersion};
use tokio::runtime::{Builder, Handle};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use crate::application::Application;
use crate::draw::Draw;
use crate::network::{Direction, SimulatedNetwork};
use crate::oracle::{Checks, Oracle, REDISCOVERY_TIME};
use crate::plan::{Action, Plan};
use crate::topics::{GLOB, GROUP, MULTI_TOPICS, TOPIC, locate};
use write::Write;

/// The time allowed for recovery, which includes session expiry, backoffs and request timeouts.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(180);

/// The result of a run.
#[derive(Debug)]
pub struct Outcome {
    /// The first violation, if any.
    pub violation: Option<String>,
    /// The number of actions of each kind.
    pub done: BTreeMap<String, u64>,
    /// How often each invariant was checked.
    pub checks: Checks,
    /// How many records were delivered.
    pub delivered: u64,
    /// The longest stall of a partition that a member could have processed.
    pub longest_stall: Duration,
    /// How long it took on the simulated clock.
    pub simulated: Duration,
    /// The event log, if tracing was enabled.
    pub trace: Vec<String>,
}

/// Runs a plan on a runtime, clock and network of its own.
pub fn run(plan: &Plan, traced: bool) -> Outcome {
    let runtime = Builder::new_current_thread().enable_time().start_paused(true).build().expect("a runtime");
    runtime.block_on(async {
        let began = Instant::now();
        let mut world = World::new(plan, traced).await;
        let oracle = Arc::clone(&world.oracle);
        let lived = async {
            world.live().await;
            world.settle().await;
            world.rest().await;
            world.end().await;
        };
        tokio::select! {
            biased;
            _ = oracle.violation() => {}
            () = lived => {}
        }
        Outcome {
            violation: oracle.found(),
            done: std::mem::take(&mut world.done),
            checks: oracle.checks(),
            delivered: oracle.delivered_records(),
            longest_stall: oracle.longest_stall(),
            simulated: began.elapsed(),
            trace: oracle.trace(),
        }
    })
}

/// A running member.
struct Member {
    host: usize,
    consumer: Arc<Consumer>,
    tasks: Vec<JoinHandle<()>>,
    /// The close in progress.
    closing: Option<JoinHandle<()>>,
    paused: Vec<(Instant, TopicPartition)>,
}

struct World<'a> {
    plan: &'a Plan,
    draw: Draw,
    network: SimulatedNetwork,
    cluster: Cluster,
    oracle: Arc<Oracle>,
    members: BTreeMap<usize, Member>,
    next_host: usize,
    settling: Arc<AtomicBool>,
    /// The scheduled ends of temporary faults.
    ends: VecDeque<(Instant, End)>,
    /// Queries and restarts in progress.
    background_tasks: Vec<JoinHandle<()>>,
    /// The oracle's background tasks.
    watchers: Vec<JoinHandle<()>>,
    done: BTreeMap<String, u64>,
    /// Every append so far, with its partition.
    writes: Vec<(u32, Write)>,
}

enum End {
    Open(Vec<(usize, u16, Direction)>),
    SpeedUp,
    Restart(usize),
    GoOn(usize),
    Undelay(usize),
    Release(Hold),
    Resume(usize, TopicPartition),
    /// Recreates the topic with this many partitions.
    Restore(u32),
}

/// The group's members, under any group protocol.
fn members_of(cluster: &Cluster) -> Vec<String> {
    let classic = cluster.group(GROUP).into_iter().flat_map(|group| group.members.into_keys());
    let subscribed = cluster.subscription_group(GROUP).into_iter().flat_map(|group| group.members.into_keys());
    classic.chain(subscribed).collect()
}

impl<'a> World<'a> {
    async fn new(plan: &'a Plan, traced: bool) -> Self {
        // Use independent random sequences, so that shrinking a plan changes as little as possible.
        let draw = Draw::seeded(plan.seed ^ 0x5eed);
        let network = SimulatedNetwork::new(draw.fork());
        let commit_lag_ms = if plan.wire_version == WireVersion::V1 { plan.commit_lag_ms } else { 0 };
        let options = Options {
            brokers: plan.brokers,
            port: Some(9000),
            leader_election: Duration::from_millis(plan.leader_election_ms),
            coordinator_commit_lag: Duration::from_millis(commit_lag_ms),
            rebalance_lag: Duration::from_millis(plan.news_lag_ms),
            metadata_lag: Duration::from_millis(plan.news_lag_ms),
            follower_lag: Duration::from_millis(plan.news_lag_ms),
            recovery: Duration::from_millis(plan.recovery_ms),
            session_timeout: plan.session_timeout(),
            subscription_groups: plan.subscription.then(SubscriptionGroups::default),
            date: Some(UNIX_EPOCH),
            network: network.brokers(),
            randomness: draw.fork().randomness(),
            ..Options::default()
        };
        let config = Options {
            cooperative_groups: plan.cooperative,
            recovery_needs_quorum: plan.restarts_cluster(),
            log_wrong_wire_version: false,
            wire_version: plan.wire_version,
            ..options
        };
        let cluster = Cluster::start(config).await.expect("a cluster on a simulated network");
        for (topic, last) in BTreeMap::from_iter((0..plan.partitions).map(|index| locate(plan.multi_topic, index))) {
            cluster.create_topic(topic, last + 1).expect("a topic");
        }
        let oracle = Oracle::new(plan, traced);
        network.tap(Some(Arc::clone(&oracle) as Arc<dyn crate::network::Tap>));
        let listener = {
            let (cluster, oracle, brokers) = (cluster.clone(), Arc::clone(&oracle), plan.brokers);
            tokio::spawn(async move {
                loop {
                    sleep(Duration::from_secs(1)).await;
                    if (0..brokers).filter(|broker| cluster.is_running(*broker)).count() * 2 <= brokers {
                        oracle.faulty_until(Instant::now());
                    }
                    let living = oracle.identities();
                    let has_stale_member = members_of(&cluster).iter().any(|member| !living.contains(member));
                    oracle.listen(cluster.is_running(cluster.coordinator(GROUP)), has_stale_member);
                }
            })
        };
        let watcher = {
            let (cluster, oracle) = (cluster.clone(), Arc::clone(&oracle));
            tokio::spawn(async move {
                cluster
                    .wait_for("the end", |cluster| {
                        oracle.brokers_changed(cluster);
                        false
                    })
                    .await;
            })
        };
        Self {
            plan,
            draw: draw.fork(),
            network,
            cluster,
            oracle,
            members: BTreeMap::new(),
            next_host: 0,
            settling: Arc::default(),
            ends: VecDeque::new(),
            background_tasks: Vec::new(),
            watchers: vec![watcher, listener],
            done: BTreeMap::new(),
            writes: Vec::new(),
        }
    }

    /// Applies the plan's steps.
    async fn live(&mut self) {
        let began = Instant::now();
        let plan = self.plan;
        for member in 0..plan.members.len() {
            self.start(member);
        }
        for step in &plan.steps {
            let at = began + Duration::from_millis(step.at_ms);
            self.end_what_is_due(at).await;
            sleep_until(at).await;
            if !step.what.is_work() {
                self.oracle.faulty_until(at);
            }
            if self.apply(&step.what).await {
                self.oracle.note(format_args!("DONE {:?}", step.what));
                *self.done.entry(step.what.kind()).or_default() += 1;
            }
        }
    }

    /// Restarts all brokers and members, and waits until every record is processed and committed.
    async fn settle(&mut self) {
        self.oracle.note(format_args!("PEACE"));
        self.oracle.faulty_until(Instant::now());
        self.settling.store(true, Ordering::Relaxed);
        self.end_what_is_due(Instant::now() + Duration::from_secs(3_600)).await;
        self.network.unblock_all();
        for background_task in std::mem::take(&mut self.background_tasks) {
            self.oracle.join(format_args!("a query or a restart"), background_task).await;
        }
        if self.oracle.may_miss_topic() {
            sleep(REDISCOVERY_TIME).await;
        }
        for broker in 0..self.plan.brokers {
            let _ = self.cluster.delay(Some(broker), Duration::ZERO);
            if self.cluster.is_paused(broker) {
                let _ = self.cluster.resume_broker(broker);
            }
            if !self.cluster.is_running(broker) {
                let _ = self.cluster.restart_broker(broker).await;
            }
        }
        self.reap_closed().await;
        if self.members.values().all(|member| member.closing.is_some()) {
            for member in std::mem::take(&mut self.members).into_values() {
                self.join_member(member).await;
            }
            self.start(0);
        }
        let (cluster, oracle) = (self.cluster.clone(), Arc::clone(&self.oracle));
        let settled =
            timeout(RECOVERY_TIMEOUT, cluster.wait_for("everything to be committed", |_| oracle.is_settled())).await;
        self.oracle.check("after recovery every record is processed and committed");
        if settled.is_err() {
            let members: Vec<_> = self
                .members
                .values()
                .map(|member| format!("host {}: {:?}", member.host, member.consumer.statistics()))
                .collect();
            self.oracle.fail(format_args!(
                "not recovered after {RECOVERY_TIMEOUT:?}: {}; {:?}; {members:#?}",
                self.oracle.missing(),
                self.cluster
            ));
        }
    }

    /// Whether no fault remains. An injected error may still await its request, and a frozen connection stays frozen.
    fn is_fault_free(&self) -> bool {
        !self.plan.steps.iter().any(|step| {
            matches!(
                step.what,
                Action::Fail { .. }
                    | Action::FailReply { .. }
                    | Action::LoseReply { .. }
                    | Action::Corrupt { .. }
                    | Action::Freeze { .. }
            )
        })
    }

    /// Checks that an idle group has stable membership and no stale members.
    async fn rest(&mut self) {
        if !self.plan.rests || !self.is_fault_free() {
            return;
        }
        self.oracle.note(format_args!("REST"));
        // Let dead members expire.
        sleep(self.plan.session_timeout() + Duration::from_secs(15)).await;
        let (members, joins) = (members_of(&self.cluster), self.oracle.joins());
        self.oracle.check("the group has only live members");
        let living = self.oracle.identities();
        if !members.iter().eq(&living) {
            self.oracle.fail(format_args!("the group has {members:?}, but the live members are {living:?}"));
        }
        sleep(Duration::from_secs(60)).await;
        self.oracle.check("members do not rejoin without a reason");
        let (after, more) = (members_of(&self.cluster), self.oracle.joins() - joins);
        if more > 0 || after != members {
            self.oracle.fail(format_args!("{more} joins in an idle minute changed {members:?} to {after:?}"));
        }
    }

    /// Closes all members and checks for leaks.
    async fn end(&mut self) {
        self.oracle.note(format_args!("END"));
        let peaceful = self.is_fault_free();
        let members = std::mem::take(&mut self.members);
        let closing: Vec<_> = members
            .into_values()
            .map(|mut member| {
                if member.closing.is_none() {
                    member.closing = Some(self.close(&member, Duration::from_secs(10), peaceful));
                }
                member
            })
            .collect();
        for member in closing {
            self.join_member(member).await;
        }
        let cluster = self.cluster.clone();
        // Killed members expire.
        let left = cluster.wait_for("an empty group", |cluster| members_of(cluster).is_empty());
        if timeout(self.plan.session_timeout() + Duration::from_secs(20), left).await.is_err() {
            self.oracle.fail(format_args!("members are left: {:?}", self.cluster));
        }
        self.watchers.drain(..).for_each(|watcher| watcher.abort());
        self.cluster.stop().await;
        sleep(Duration::from_secs(20)).await;
        self.oracle.check("no socket and no task is left");
        let (sockets, tasks) = (self.network.total_connections(), Handle::current().metrics().num_alive_tasks());
        if (sockets, tasks) != (0, 0) {
            self.oracle.fail(format_args!("{sockets} connections and {tasks} tasks are left at the end"));
        }
    }

    fn start(&mut self, member: usize) {
        let host = self.next_host;
        self.next_host += 1;
        let plan = self.plan.members[member].clone();
        let mut values: BTreeMap<String, Value> =
            plan.settings.iter().map(|(name, value)| (name.clone(), Value::from(value.as_str()))).collect();
        values.insert("brokers".to_owned(), Value::List(self.cluster.brokers()));
        values.insert("group_id".to_owned(), GROUP.into());
        let protocol = match self.plan {
            _ if host % 2 == 1 && self.oracle.is_established() => "auto",
            Plan { subscription: true, .. } => "subscription",
            Plan { cooperative: true, .. } => "cooperative",
            Plan { multi_topic: true, .. } => "multi_topic",
            _ => "classic",
        };
        let has_glob = protocol == "multi_topic" && self.plan.seed.is_multiple_of(3);
        values.extend(has_glob.then(|| ("topic_glob".to_owned(), GLOB.into())));
        values.extend((!self.plan.multi_topic).then(|| ("topic".to_owned(), TOPIC.into())));
        values.insert("group_protocol".to_owned(), protocol.into());
        values.insert("auto_offset_reset".to_owned(), self.plan.reset.as_str().into());
        let settings = Settings::from_values(values).expect("settings of a plan");
        let environment = Environment::current()
            .with_cpu_meter(|| None)
            .with_network(self.network.host(host))
            .with_randomness(self.draw.fork().randomness());
        let consumer = Arc::new(Consumer::new(settings, environment));
        if self.plan.multi_topic && !has_glob {
            consumer.subscribe(MULTI_TOPICS).expect("valid topics");
        }
        self.oracle.watch(host, &consumer, plan.style);
        let application = Application {
            host,
            plan,
            consumer: Arc::clone(&consumer),
            cluster: self.cluster.clone(),
            oracle: Arc::clone(&self.oracle),
            draw: self.draw.fork(),
            settling: Arc::clone(&self.settling),
        };
        let watching = {
            let (consumer, oracle) = (Arc::downgrade(&consumer), Arc::clone(&self.oracle));
            tokio::spawn(async move {
                while let Some(consumer) = consumer.upgrade() {
                    let changed = timeout(Duration::from_millis(500), consumer.driver().changed());
                    oracle.observe(host);
                    if consumer.state() == State::Closed {
                        return;
                    }
                    let _ = changed.await;
                }
            })
        };
        let tasks = vec![tokio::spawn(application.run()), watching];
        self.members.insert(member, Member { host, consumer, tasks, closing: None, paused: Vec::new() });
    }

    /// Closes a consumer, and checks its deadline and connections.
    fn close(&self, member: &Member, time: Duration, after_recovery: bool) -> JoinHandle<()> {
        let (host, consumer) = (member.host, Arc::clone(&member.consumer));
        let (oracle, network) = (Arc::clone(&self.oracle), self.network.clone());
        tokio::spawn(async move {
            let ended = oracle.within("close ends by its deadline", host, time, consumer.close(Some(time))).await;
            oracle.observe(host);
            if ended.is_none() {
                return;
            }
            if consumer.state() != State::Closed {
                oracle.fail(format_args!("host {host} is {} after close", consumer.state()));
            }
            let mut given_up = consumer.statistics().given_up;
            // Another member may cause a rebalance at any time. The next owner then commits these records.
            given_up.retain(|what| !what.ends_with("a rebalance came first"));
            if after_recovery && !given_up.is_empty() {
                oracle.fail(format_args!("host {host} abandoned work with no fault active: {given_up:?}"));
            }
            sleep(Duration::from_millis(1)).await;
            oracle.check("no connection outlives close");
            if network.open(host) > 0 {
                oracle.fail(format_args!("host {host} is closed and has {} connections", network.open(host)));
            }
        })
    }

    /// Waits for a member's end.
    async fn join_member(&self, member: Member) {
        let Member { host, consumer, tasks, closing, .. } = member;
        // An application ends with its consumer.
        for task in closing.into_iter().chain(tasks) {
            self.oracle.join(format_args!("host {host}"), task).await;
        }
        self.oracle.check("connections per broker are bounded");
        let (peak, limit) = (self.network.peak_connections(host), crate::connection_limit(consumer.settings()));
        if peak > limit {
            self.oracle.fail(format_args!("host {host} had {peak} connections to one broker, and may have {limit}"));
        }
        drop(consumer);
        self.oracle.forget(host);
    }

    /// Collects closed members, so that they can be restarted. Only a deleted topic may end an application by itself.
    async fn reap_closed(&mut self) {
        let is_ended = |member: &Member| member.closing.is_none() && member.tasks[0].is_finished();
        let ended: Vec<usize> = self.members.iter().filter(|(_, it)| is_ended(it)).map(|(i, _)| *i).collect();
        for index in ended {
            self.oracle.ended(self.members[&index].host);
            let closing = self.close(&self.members[&index], Duration::ZERO, false);
            self.members.entry(index).and_modify(|member| member.closing = Some(closing));
        }
        let over: Vec<usize> = self
            .members
            .iter()
            .filter(|(_, it)| it.closing.as_ref().is_some_and(JoinHandle::is_finished))
            .map(|(i, _)| *i)
            .collect();
        for index in over {
            if let Some(member) = self.members.remove(&index) {
                self.join_member(member).await;
            }
        }
    }

    async fn end_what_is_due(&mut self, by: Instant) {
        loop {
            let next = (0..self.ends.len()).min_by_key(|i| self.ends[*i].0);
            let Some(next) = next.filter(|next| self.ends[*next].0 <= by) else { return };
            let Some((at, end)) = self.ends.remove(next) else { return };
            if !self.settling.load(Ordering::Relaxed) {
                sleep_until(at).await;
            }
            match end {
                End::Open(ways) => ways.into_iter().for_each(|(host, port, way)| self.network.unblock(host, port, way)),
                End::SpeedUp => self.network.slow_down(Duration::ZERO),
                End::Restart(broker) => self.restart(broker),
                End::GoOn(broker) => drop(self.cluster.resume_broker(broker)),
                End::Undelay(broker) => drop(self.cluster.delay(Some(broker), Duration::ZERO)),
                End::Release(hold) => hold.release(),
                End::Restore(partitions) => self.restore(partitions),
                End::Resume(index, partition) => {
                    if let Some(member) = self.members.get_mut(&index) {
                        member.paused.retain(|(_, other)| *other != partition);
                        let _ = member.consumer.resume(&[partition]);
                    }
                }
            }
        }
    }

    /// Recreates the topic, with the same records.
    fn restore(&self, partitions: u32) {
        self.cluster.create_topic(TOPIC, partitions).expect("no topic of that name");
        for (partition, write) in &self.writes {
            assert!(write.apply(&self.cluster, (TOPIC, *partition), *partition));
        }
        for (partition, earliest) in (0..).zip(self.oracle.earliest_offsets()) {
            self.cluster.delete_records(TOPIC, partition, earliest).expect("a partition");
        }
    }

    fn restart(&mut self, broker: usize) {
        let cluster = self.cluster.clone();
        self.background_tasks.push(tokio::spawn(async move {
            let _ = cluster.restart_broker(broker).await;
        }));
    }

    fn lasts(&mut self, ms: u64, end: End) {
        let until = Instant::now() + Duration::from_millis(ms);
        // A majority of brokers keeps working without the others.
        if !matches!(end, End::Restart(_) | End::Resume(..)) {
            self.oracle.faulty_until(until);
        }
        self.ends.push_back((until, end));
    }
}
