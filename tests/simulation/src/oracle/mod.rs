//! The oracle tracks every record written, processed and committed, and checks each event. The first violation ends the run.
//!
//! - No loss: every committed record was processed.
//! - Order: within an assignment, only seeks, retention and other members' commits skip records.
//! - Resume: an assignment starts no earlier than the committed offset, allowing for commit lag.
//! - Fencing: no delivery or commit follows a known revocation.
//! - Accurate commits: reported outcomes match the broker, and offsets never decrease.
//! - Timeouts: every call ends by its deadline, without panics.
//! - Liveness: with a healthy majority, no partition stalls, excluding backoff and member expiry.
//! - Stable membership: no member is duplicated or stale, or rejoins needlessly.
//! - Resources: state transitions are valid, the buffer and the connections per broker stay bounded, and no task or
//!   connection outlives `close`.

mod commits;
pub(crate) mod decoder;
mod joining;
pub(crate) mod line;
mod liveness;
mod log;
mod ownership;
mod wire;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, Weak};

use cursus_consumer::{Batch, Consumer, Record, State};
use cursus_embedded::Cluster;
use cursus_wire::GroupMetadata;
use tokio::sync::Notify;
use tokio::task::JoinHandle;
use tokio::time::{Duration, Instant, timeout};

use crate::fingerprint;
use crate::plan::{Action, Plan, Style};
use crate::topics::{self, GROUP, TOPIC, index_of};
use commits::Sent;
use liveness::Liveness;
use log::Log;
use ownership::{Received, membership};
use wire::Wires;

/// How long a member may take to notice a recreated topic. Its old stream looks idle until the next metadata refresh.
pub(crate) const REDISCOVERY_TIME: Duration = Duration::from_secs(30);

/// Consumers must survive a topic's absence of up to this long.
const TOLERATED_ABSENCE: Duration = Duration::from_secs(2);

/// How often each invariant was checked.
pub type Checks = BTreeMap<&'static str, u64>;

/// The oracle's state for one member process.
struct MemberState {
    consumer: Weak<Consumer>,
    style: Style,
    /// The consumer has `commit_mode=manual`.
    is_manual: bool,
    /// The records that the application has acknowledged in the default mode, by partition and offset.
    acknowledged: BTreeSet<(u32, u64)>,
    state: State,
    /// The buffer limit in bytes.
    bound: u64,
    /// The longest frame received. One frame may always exceed the bound.
    longest_frame: u64,
    /// When each partition was assigned or requested. Its start offset is fetched later.
    given: BTreeMap<u32, Instant>,
    /// The expected position of each partition that has had a delivery or a seek in this assignment.
    next: BTreeMap<u32, Next>,
    /// The lowest seek target in each partition since its last delivery. Older copies are void from there on.
    void_from: BTreeMap<u32, u64>,
    /// Since when there is no assignment.
    unassigned: Option<Instant>,
    handling: BTreeSet<u32>,
    /// Whether it has processed a record since the last stall check.
    worked: bool,
    /// The member id that it last received.
    member: Option<String>,
    /// Whether it received an unknown-topic error.
    misses_topic: bool,
    /// Its commit requests.
    sent: Vec<Sent>,
    /// The number of pending commits per partition and offset.
    awaited: BTreeMap<(u32, u64), usize>,
    /// Offsets of commits that were reported as withdrawn.
    withdrawn: BTreeMap<u32, u64>,
    /// The first delivery of each partition assignment, with the number of commit requests sent by then.
    begun: Vec<(u32, usize)>,
    received: Received,
}

/// A member's position in a partition.
#[derive(Clone, Copy)]
struct Next {
    offset: u64,
    /// The last offset delivered since the last seek.
    last: Option<u64>,
    /// The last of those offsets that was processed.
    finished: Option<u64>,
    /// Whether the handlers were restarted, which may redeliver the last record.
    restarted: bool,
}

struct OracleState {
    began: Instant,
    /// How long a commit may stay unseen.
    lag: Duration,
    latest: bool,
    subscription: bool,
    cooperative: bool,
    multi_topic: bool,
    is_established: bool,
    /// Whether commit errors are injected.
    commits_fail: bool,
    logs: Vec<Log>,
    members: BTreeMap<usize, MemberState>,
    wires: Wires,
    quiet: Liveness,
    /// Unknown-topic errors are acceptable until this time.
    topic_missed: Instant,
    /// Until this time, members may not know that the topic was recreated.
    topic_stale_until: Instant,
    /// How many requests to join or resume were sent.
    joins: u64,
    checks: Checks,
    trace: Option<Vec<String>>,
    violation: Option<String>,
    delivered: u64,
}

pub(crate) struct Oracle {
    facts: Mutex<OracleState>,
    violated: Notify,
}

impl Oracle {
    pub(crate) fn new(plan: &Plan, traced: bool) -> Arc<Self> {
        let facts = OracleState {
            began: Instant::now(),
            // A standalone broker has no replication lag.
            lag: Duration::from_millis(if plan.brokers > 1 { plan.commit_lag_ms } else { 0 }),
            latest: plan.reset == "latest",
            subscription: plan.subscription,
            cooperative: plan.cooperative,
            multi_topic: plan.multi_topic,
            is_established: false,
            commits_fail: plan
                .steps
                .iter()
                .any(|step| matches!(&step.what, Action::Fail { command, .. } if command == "BATCH_COMMIT")),
            logs: (0..plan.partitions).map(|_| Log::default()).collect(),
            members: BTreeMap::new(),
            wires: Wires::default(),
            quiet: Liveness::new(plan),
            topic_missed: Instant::now(),
            topic_stale_until: Instant::now(),
            joins: 0,
            checks: Checks::new(),
            trace: traced.then(Vec::new),
            violation: None,
            delivered: 0,
        };
        Arc::new(Self { facts: Mutex::new(facts), violated: Notify::new() })
    }

    fn facts(&self) -> MutexGuard<'_, OracleState> {
        self.facts.lock().expect("nothing panics under this lock")
    }

    pub(crate) fn note(&self, what: fmt::Arguments<'_>) {
        self.facts().note(what);
    }

    /// Reports a violation.
    pub(crate) fn fail(&self, what: fmt::Arguments<'_>) {
        self.facts().fail(what);
        self.violated.notify_waiters();
    }

    /// Runs a check, and signals any violation that it finds.
    fn look(&self, look: impl FnOnce(&mut OracleState)) {
        let mut facts = self.facts();
        look(&mut facts);
        if facts.violation.is_some() {
            drop(facts);
            self.violated.notify_waiters();
        }
    }

    /// Waits for the first violation.
    pub(crate) async fn violation(&self) -> String {
        loop {
            let violated = self.violated.notified();
            tokio::pin!(violated);
            violated.as_mut().enable();
            if let Some(violation) = self.facts().violation.clone() {
                return violation;
            }
            violated.await;
        }
    }

    pub(crate) fn found(&self) -> Option<String> {
        self.facts().violation.clone()
    }

    pub(crate) fn checks(&self) -> Checks {
        self.facts().checks.clone()
    }

    pub(crate) fn delivered_records(&self) -> u64 {
        self.facts().delivered
    }

    pub(crate) fn trace(&self) -> Vec<String> {
        self.facts().trace.clone().unwrap_or_default()
    }

    pub(crate) fn written(&self, partition: u32, count: u64, visible: bool) {
        self.facts().logs[partition as usize].write(count, visible);
    }

    /// The topic has one more partition.
    pub(crate) fn grown(&self) {
        self.facts().logs.push(Log::default());
    }

    /// Records that the topic will be absent for `time`.
    pub(crate) fn topic_deleted(&self, time: Duration) {
        let (now, mut facts) = (Instant::now(), self.facts());
        let until = now + time + REDISCOVERY_TIME;
        // The error becomes fatal once it persists. A member may see two short absences as one long one.
        if time > TOLERATED_ABSENCE || now < facts.topic_stale_until {
            facts.topic_missed = until;
        }
        facts.topic_stale_until = until;
        drop(facts);
        self.faulty_until(until);
    }

    pub(crate) fn may_miss_topic(&self) -> bool {
        Instant::now() < self.facts().topic_missed
    }

    /// Records an unknown-topic error.
    pub(crate) fn misses_topic(&self, host: usize) {
        if let Some(watched) = self.facts().members.get_mut(&host) {
            watched.misses_topic = true;
        }
    }

    /// Checks an application that ended without a call to `close`.
    pub(crate) fn ended(&self, host: usize) {
        self.look(|facts| {
            facts.check("only a deleted topic ends a consumer");
            if facts.members.get(&host).is_some_and(|watched| !watched.misses_topic) {
                facts.fail(format_args!("host {host} closed unexpectedly"));
            }
        });
    }

    pub(crate) fn earliest_offsets(&self) -> Vec<u64> {
        self.facts().logs.iter().map(Log::earliest).collect()
    }

    pub(crate) fn end(&self, partition: u32) -> u64 {
        self.facts().logs[partition as usize].end()
    }

    pub(crate) fn forgotten(&self, partition: u32, earliest: u64) {
        self.facts().logs[partition as usize].forget(earliest);
    }

    pub(crate) fn watch(&self, host: usize, consumer: &Arc<Consumer>, style: Style) {
        let watched = MemberState {
            consumer: Arc::downgrade(consumer),
            style,
            is_manual: consumer.settings().commit_mode() == Some("manual"),
            acknowledged: BTreeSet::new(),
            state: State::New,
            bound: consumer.settings().max_buffered_bytes(),
            longest_frame: 0,
            given: BTreeMap::new(),
            next: BTreeMap::new(),
            void_from: BTreeMap::new(),
            unassigned: None,
            handling: BTreeSet::new(),
            worked: false,
            member: None,
            misses_topic: false,
            sent: Vec::new(),
            awaited: BTreeMap::new(),
            withdrawn: BTreeMap::new(),
            begun: Vec::new(),
            received: Received::default(),
        };
        self.facts().members.insert(host, watched);
    }

    /// Stops tracking a process that has ended.
    pub(crate) fn forget(&self, host: usize) {
        self.facts().members.remove(&host);
    }

    /// Checks a member's state and statistics.
    pub(crate) fn observe(&self, host: usize) {
        self.look(|facts| facts.observe(host));
    }

    /// Checks a delivered batch. Call it before the next await.
    pub(crate) fn delivered(&self, host: usize, consumer: &Consumer, cluster: &Cluster, batch: &Batch) {
        self.look(|facts| {
            facts.observe(host);
            let records = batch.iter().map(|record| (index_of(record.partition()), record.offset()));
            facts.held(host, consumer, cluster, records);
            if batch.is_empty() {
                return;
            }
            let now = membership(consumer);
            facts.check("nothing is delivered after its assignment has ended");
            // A batch of several topics has no group metadata unless one transaction can cover it.
            let own = batch.group_metadata().ok().flatten();
            let is_current = |now: &&GroupMetadata| {
                own.map_or(facts.multi_topic, |own| (&own.member, own.generation) == (&now.member, now.generation))
            };
            let Some(metadata) =
                now.as_ref().ok().filter(is_current).filter(|_| consumer.owned(batch).len() == batch.len())
            else {
                return facts.fail(format_args!("host {host} delivered {batch:?} of {own:?}, but is now {now:?}"));
            };
            if facts.wires.has_heard(&metadata.member, metadata.generation) {
                let at = format!("{} at {}", metadata.member, metadata.generation);
                facts.fail(format_args!("host {host} delivered {batch:?} as {at}, a generation it knew had ended"));
            }
            for record in batch.iter() {
                facts.record(host, index_of(record.partition()), record.offset(), record.value());
            }
        });
    }

    /// Checks a delivered record. A handler's record may have been dequeued earlier.
    pub(crate) fn delivered_record(&self, host: usize, consumer: &Consumer, cluster: &Cluster, record: &Record) {
        let (partition, offset, value) = (index_of(record.partition()), record.offset(), record.value());
        self.look(|facts| {
            facts.observe(host);
            facts.held(host, consumer, cluster, [(partition, offset)]);
            let Some(watched) = facts.members.get(&host) else { return };
            let (handler, unassigned) = (watched.style == Style::Handlers, watched.unassigned);
            facts.check("nothing is delivered after its assignment has ended");
            let over = unassigned.is_some_and(|since| !handler || since < Instant::now());
            if over && !matches!(consumer.state(), State::Closing | State::Closed) {
                facts.fail(format_args!("host {host} delivered {partition}:{offset} without an assignment"));
            }
            if let Some(metadata) = membership(consumer).ok().filter(|_| !handler) {
                let held = consumer.assignment();
                if !held.iter().any(|held| index_of(held) == partition) {
                    facts.fail(format_args!("host {host} delivered {partition}:{offset}, but is assigned {held:?}"));
                }
                if facts.wires.has_heard(&metadata.member, metadata.generation) {
                    facts.fail(format_args!(
                        "host {host} delivered {partition}:{offset} of {metadata:?}, which has ended"
                    ));
                }
            }
            facts.record(host, partition, offset, value);
        });
    }

    /// Records that the handlers restart after the last processed record.
    pub(crate) fn handlers_restarted(&self, host: usize) {
        if let Some(watched) = self.facts().members.get_mut(&host) {
            watched.next.values_mut().for_each(|next| next.restarted = true);
        }
    }

    /// Checks that no other handler is running for this partition.
    pub(crate) fn handling(&self, host: usize, partition: u32) {
        self.look(|facts| {
            facts.check("a partition's records are handled one at a time");
            let Some(watched) = facts.members.get_mut(&host) else { return };
            if !watched.handling.insert(partition) {
                facts.fail(format_args!("host {host} handles two records of partition {partition} at once"));
            }
        });
    }

    pub(crate) fn handled(&self, host: usize, partition: u32) {
        if let Some(watched) = self.facts().members.get_mut(&host) {
            watched.handling.remove(&partition);
        }
    }

    pub(crate) fn processed(&self, host: usize, partition: u32, offset: u64) {
        let mut facts = self.facts();
        facts.logs[partition as usize].process(offset);
        if let Some(watched) = facts.members.get_mut(&host) {
            watched.worked = true;
            if let Some(next) = watched.next.get_mut(&partition).filter(|next| next.last == Some(offset)) {
                next.finished = Some(offset);
            }
        }
    }

    pub(crate) fn acknowledged(&self, host: usize, record: &Record) {
        if let Some(watched) = self.facts().members.get_mut(&host) {
            watched.acknowledged.insert((index_of(record.partition()), record.offset()));
        }
    }

    /// Expects these unprocessed records of one partition to be delivered again. Returns false, and expects nothing, if a
    /// seek or a new assignment has intervened.
    pub(crate) fn abandoned(&self, host: usize, records: &Batch) -> bool {
        let (Some(first), Some(last)) = (records.iter().next(), records.iter().last()) else { return false };
        let mut facts = self.facts();
        let next = facts.members.get_mut(&host).and_then(|watched| watched.next.get_mut(&index_of(first.partition())));
        let Some(next) = next.filter(|next| next.last == Some(last.offset())) else { return false };
        *next = Next { offset: first.offset(), last: None, finished: None, restarted: false };
        facts.check("unfinished records return after an error or a left loop");
        true
    }

    /// Records a seek, and excuses the skipped records.
    pub(crate) fn sought(&self, host: usize, partition: u32, from: u64, to: u64) {
        let mut facts = self.facts();
        let facts = &mut *facts;
        let mut from = from;
        let log = &mut facts.logs[partition as usize];
        if let Some(watched) = facts.members.get_mut(&host) {
            if watched.style == Style::Handlers {
                // The seek also discards records queued for a handler, and the current record if its handler fails.
                from = watched.next.get(&partition).map_or(from, |next| from.min(next.offset.saturating_sub(1)));
            }
            if let Some(next) = watched.next.get(&partition).filter(|next| next.last.is_none()) {
                // The seek also passes the records that the application has abandoned.
                from = from.min(next.offset);
            }
            if watched.style != Style::Acks {
                log.leave_behind(from, to);
            }
            watched.void_from.entry(partition).and_modify(|lowest| *lowest = to.min(*lowest)).or_insert(to);
            watched.next.insert(partition, Next { offset: to, last: None, finished: None, restarted: false });
        }
        log.excuse(from, to);
    }

    /// Checks the brokers' committed offsets.
    pub(crate) fn brokers_changed(&self, cluster: &Cluster) {
        let committed = topics::committed(cluster, self.facts().multi_topic);
        self.look(|facts| facts.committed(&committed));
    }

    /// Awaits a call. If it exceeds its timeout, reports a violation and returns `None`.
    pub(crate) async fn within<T>(
        &self,
        what: &'static str,
        host: usize,
        limit: Duration,
        call: impl Future<Output = T>,
    ) -> Option<T> {
        self.check(what);
        // Allow for the millisecond granularity of timers.
        let ended = timeout(limit + Duration::from_millis(20), call).await;
        if ended.is_err() {
            self.fail(format_args!("host {host}: a call took over {limit:?}, violating: {what}"));
        }
        ended.ok()
    }

    /// Joins a task. A panic is a violation.
    pub(crate) async fn join(&self, what: fmt::Arguments<'_>, task: JoinHandle<()>) {
        if task.await.is_err_and(|error| error.is_panic()) {
            self.fail(format_args!("{what} panicked"));
        }
    }

    pub(crate) fn is_incremental(&self) -> bool {
        self.facts().is_incremental()
    }

    pub(crate) fn check(&self, what: &'static str) {
        self.facts().check(what);
    }

    /// Whether every record was processed and is committed.
    pub(crate) fn is_settled(&self) -> bool {
        self.facts().logs.iter().all(Log::is_settled)
    }

    /// Describes the partitions that are not fully processed and committed.
    pub(crate) fn missing(&self) -> String {
        let facts = self.facts();
        let logs = facts.logs.iter().enumerate().filter(|(_, log)| !log.is_settled());
        logs.map(|(partition, log)| format!("partition {partition} {log}")).collect::<Vec<_>>().join("; ")
    }
}

impl MemberState {
    /// Resets the expectations for a newly assigned partition.
    fn give(&mut self, partition: u32) {
        self.given.insert(partition, Instant::now());
        self.next.remove(&partition);
    }
}

impl OracleState {
    /// Whether a rebalance revokes only the partitions that move.
    fn is_incremental(&self) -> bool {
        self.subscription || self.cooperative
    }

    fn note(&mut self, what: fmt::Arguments<'_>) {
        if let Some(trace) = &mut self.trace {
            trace.push(format!("{:>10.3} {what}", self.began.elapsed().as_secs_f64()));
        }
    }

    fn fail(&mut self, what: fmt::Arguments<'_>) {
        let line = format!("after {:.3} s: {what}", self.began.elapsed().as_secs_f64());
        self.note(format_args!("VIOLATION {what}"));
        self.violation.get_or_insert(line);
    }

    fn check(&mut self, what: &'static str) {
        *self.checks.entry(what).or_default() += 1;
    }

    fn observe(&mut self, host: usize) {
        let Some(watched) = self.members.get_mut(&host) else { return };
        let Some(consumer) = watched.consumer.upgrade() else { return };
        let (before, state) = (watched.state, consumer.state());
        watched.state = state;
        let assigned = membership(&consumer).is_ok();
        watched.unassigned = if assigned { None } else { Some(watched.unassigned.unwrap_or_else(Instant::now)) };
        let statistics = consumer.statistics();
        let most = watched.bound + watched.longest_frame;
        self.check("state transitions are valid");
        self.check("the buffer stays within its limit");
        if statistics.buffered_bytes > most {
            let buffered = statistics.buffered_bytes;
            self.fail(format_args!("host {host} has buffered {buffered} bytes, which is over {most}"));
        }
        if before == state {
            return;
        }
        fingerprint::add((host, state.to_string()));
        self.note(format_args!("host {host} {before} -> {state}"));
        let allowed = match before {
            State::New => state != State::Running,
            State::Running | State::Rebalancing => state != State::New,
            State::Closing => state == State::Closed,
            State::Closed => false,
        };
        if !allowed {
            self.fail(format_args!("host {host} went from {before} to {state}"));
        }
    }

    /// Checks that the coordinator lists the member as the partition's owner. Ownership is exclusive, so this rules out
    /// concurrent readers.
    fn held(
        &mut self,
        host: usize,
        consumer: &Consumer,
        cluster: &Cluster,
        records: impl IntoIterator<Item = (u32, u64)>,
    ) {
        if !self.is_incremental() && !self.multi_topic {
            return;
        }
        let Ok(GroupMetadata { member, generation, .. }) = membership(consumer) else { return };
        let holds: Option<Vec<u32>> = match cluster.subscription_group(GROUP) {
            Some(group) => group.members.get(&member).map(|member| {
                [&member.assigned, &member.pending_revocation]
                    .into_iter()
                    .filter_map(|held| held.get(TOPIC))
                    .flatten()
                    .copied()
                    .collect()
            }),
            // An eager group reassigns partitions without waiting for their owners.
            None => {
                cluster.group(GROUP).filter(|_| self.cooperative).and_then(|mut group| group.members.remove(&member))
            }
        };
        for (partition, offset) in records {
            if !self.subscription {
                self.check_received(host, generation, partition);
            }
            let Some(holds) = &holds else { continue };
            self.check("each partition has one live reader");
            if !holds.contains(&partition) {
                return self.fail(format_args!("host {host} delivered {partition}:{offset}, but holds {holds:?}"));
            }
        }
    }

    /// A record reached an application.
    fn record(&mut self, host: usize, partition: u32, offset: u64, value: &[u8]) {
        self.delivered += 1;
        if value.trim_ascii_end() != format!("{partition}:{offset}").as_bytes() {
            self.fail(format_args!("host {host} delivered the wrong value for {partition}:{offset}"));
        }
        fingerprint::add((host, partition, offset));
        self.note(format_args!("host {host} delivers {partition}:{offset}"));
        self.check("a partition's records are delivered in order, without gaps");
        let (Some(watched), Some(log)) = (self.members.get_mut(&host), self.logs.get_mut(partition as usize)) else {
            return;
        };
        let since =
            watched.given.get(&partition).map_or(self.began, |given| given.checked_sub(self.lag).unwrap_or(*given));
        let finished = watched.next.get(&partition).and_then(|next| next.finished);
        let next = Next { offset: offset + 1, last: Some(offset), finished, restarted: false };
        let next = watched.next.insert(partition, next);
        watched.void_from.remove(&partition);
        if next.is_none() {
            watched.begun.push((partition, watched.sent.len()));
        }
        // A member may also skip ahead to the group's committed offset.
        let begins = log.begins(since, offset);
        let is_right = next.map_or(begins, |next| {
            log.follows(next.offset, offset)
                || (next.offset < offset && begins)
                || (next.restarted && next.last == Some(offset))
        });
        if !log.is_visible(offset) || !is_right {
            let after = match next {
                Some(next) => format!("where {} was next", next.offset),
                None => format!("first of its assignment, where the partition {log}"),
            };
            self.fail(format_args!("host {host} delivered {partition}:{offset} {after}"));
        }
    }

    fn committed(&mut self, committed: &BTreeMap<u32, u64>) {
        self.check("committed offsets never decrease");
        self.check("committed records were processed");
        for (partition, offset) in committed {
            let Some(log) = self.logs.get_mut(*partition as usize) else { continue };
            if let Err(why) = log.commit(*offset, self.latest) {
                self.fail(format_args!("committed {partition}:{offset}, and {why}"));
            }
        }
    }
}
