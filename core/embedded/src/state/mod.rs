//! The cluster's state. It does no I/O, and takes the time as an argument.
//!
//! One lock in `shared` protects this state; only partition logs have their own locks. The handlers that modify it are
//! in `commands`.

pub(crate) mod access;
mod brokers;
pub(crate) mod faults;
pub(crate) mod groups;
pub(crate) mod journal;
pub(crate) mod patterns;
pub(crate) mod subscriptions;
mod timers;
pub(crate) mod topics;
pub(crate) mod transactions;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use cursus_assignment::Partition;
use tokio::time::Instant;

pub(crate) use brokers::{
    Broker, ConnectionHandle, Endpoint, Leaderless, Pause, Recovery, Running, SharedListener, is_host,
};

use crate::options::Options;
use crate::watch;
use access::Access;
use brokers::Raft;
use faults::Faults;
use groups::Groups;
use journal::Journal;
use subscriptions::Subscriptions;
use topics::{Layout, Leader, Topic, Topics};
use transactions::Transactions;

/// The brokers' internal offsets topic.
pub(crate) const INTERNAL_TOPIC: &str = "__consumer_offsets";

/// The group that a Wire v1 broker registers with the first CREATE, and uses for fetches that name no group.
pub(crate) const DEFAULT_GROUP: &str = "default-group";

#[derive(Debug)]
pub(crate) struct OpenStream {
    /// The id of the stream's connection.
    pub(crate) connection: u64,
    /// Closes the stream with a reason.
    pub(crate) close: watch::Sender<Option<String>>,
}

/// The broker that handles a request, and the current time.
#[derive(Debug, Clone, Copy)]
pub(crate) struct At {
    pub(crate) broker: usize,
    pub(crate) now: Instant,
}

#[derive(Debug)]
pub(crate) struct State {
    pub(crate) options: Arc<Options>,
    started: Instant,
    /// The wall-clock time at startup.
    pub(crate) date: SystemTime,
    pub(crate) brokers: Vec<Broker>,
    raft: Raft,
    pub(crate) access: Access,
    pub(crate) topics: Topics,
    pub(crate) groups: Groups,
    pub(crate) subscriptions: Subscriptions,
    pub(crate) transactions: Transactions,
    /// The coordinator of each group that a test has moved with `move_coordinator`, as a broker index.
    pub(crate) moved: BTreeMap<String, usize>,
    pub(crate) faults: Faults,
    pub(crate) journal: Journal,
    /// The open streams, by broker index and `topic:partition:group`.
    pub(crate) streams: BTreeMap<(usize, String), OpenStream>,
    /// How long a stream waits after each frame of records.
    pub(crate) stream_pace: Duration,
    /// How often a leader has asked another broker for a group's committed offset in order to serve a read.
    pub(crate) remote_offset_lookups: u64,
    pub(crate) next_connection: u64,
    /// The four digits in the id of the latest new member.
    pub(crate) last_member_digits: Option<u64>,
    pub(crate) default_group_made: bool,
    /// The time of the next member expiry check.
    next_check: Instant,
    /// The time at which followers next catch up with their leaders.
    next_catch_up: Instant,
    /// The descriptions of `wait_for` calls that were dropped before they completed.
    pub(crate) timed_out_waits: Vec<String>,
}

/// Returns the wall-clock time, which tokio's clock does not provide.
#[allow(clippy::disallowed_methods)]
fn today() -> SystemTime {
    SystemTime::now()
}

impl State {
    /// Creates the initial state, in which all brokers are still down.
    pub(crate) fn new(
        options: Arc<Options>,
        addresses: Vec<SocketAddr>,
        mut advertised: BTreeMap<usize, Endpoint>,
        started: Instant,
    ) -> Self {
        let mut topics = Topics::new(Layout::of(&options));
        topics.create(INTERNAL_TOPIC, 4, addresses.len(), started);
        let host = advertised_host(&options);
        let id = |port| if options.brokers > 1 { format!("{host}-{port}") } else { "standalone".to_owned() };
        let mut brokers = Vec::with_capacity(addresses.len());
        for (index, address) in addresses.into_iter().enumerate() {
            brokers.push(Broker::down(id(address.port()), address, advertised.remove(&index), started));
        }

        Self {
            brokers,
            raft: Raft::default(),
            access: Access::default(),
            topics,
            groups: Groups::new(options.lag(options.rebalance_lag), options.is_v2()),
            subscriptions: Subscriptions::default(),
            transactions: Transactions::default(),
            moved: BTreeMap::new(),
            faults: Faults::default(),
            journal: Journal::default(),
            streams: BTreeMap::new(),
            stream_pace: Duration::ZERO,
            remote_offset_lookups: 0,
            next_connection: 0,
            last_member_digits: None,
            default_group_made: false,
            next_check: started,
            next_catch_up: started,
            timed_out_waits: Vec::new(),
            started,
            date: options.date.unwrap_or_else(today),
            options,
        }
    }

    pub(crate) fn date_of(&self, when: Instant) -> SystemTime {
        self.date + when.duration_since(self.started)
    }

    pub(crate) fn is_cluster(&self) -> bool {
        self.options.is_cluster()
    }

    pub(crate) fn port(&self, broker: usize) -> u16 {
        self.brokers.get(broker).map_or(0, |broker| broker.address.port())
    }

    /// Returns a broker's advertised address.
    pub(crate) fn endpoint(&self, broker: usize) -> Endpoint {
        let own = || Endpoint { host: advertised_host(&self.options), port: self.port(broker) };
        self.brokers.get(broker).and_then(|broker| broker.advertised.clone()).unwrap_or_else(own)
    }

    /// Returns the id under which a broker appears in replies.
    pub(crate) fn broker_id(&self, broker: usize) -> String {
        self.brokers.get(broker).map_or_else(String::new, |broker| broker.id.clone())
    }

    /// Returns a broker's Raft address, whose port is the client port plus one.
    pub(crate) fn raft_address(&self, broker: usize) -> String {
        Endpoint { host: advertised_host(&self.options), port: self.port(broker).saturating_add(1) }.to_string()
    }

    /// Creates a topic, or adds partitions. Only the Raft leader sees a new topic before `metadata_lag` has passed.
    pub(crate) fn create_topic(&mut self, name: &str, partitions: u32, now: Instant) -> &mut Topic {
        let known_from = now + self.options.lag(self.options.metadata_lag);
        self.topics.create(name, partitions, self.options.brokers, known_from)
    }

    /// Returns a topic if this broker knows it yet.
    pub(crate) fn topic(&self, name: &str, at: At) -> Option<&Topic> {
        let topic = self.topics.get(name)?;
        let has_propagated = topic.known_from <= at.now || self.raft_leader() == Ok(at.broker);
        (has_propagated && !self.is_recovering(at)).then_some(topic)
    }

    /// Returns a topic with each partition's leader (a broker index) and leader epoch, as this broker sees them. In the
    /// second half of its recovery after a restart, and for `stale_leadership` after that, a broker reports the leaders
    /// from before it went down.
    pub(crate) fn led_topic(&self, name: &str, at: At) -> Option<(&Topic, Vec<Leader>)> {
        let is_replaying = self.is_recovering(at) && !self.is_starting(at);
        if is_replaying || self.has_stale_leaders(at) || self.is_cut_off(at.broker) {
            let topic = self.topics.get(name)?;
            let leaders = self.brokers.get(at.broker)?.leaders_at_shutdown.get(name)?;
            return Some((topic, leaders.clone()));
        }
        self.topic(name, at).map(|topic| (topic, topic.leaders()))
    }

    /// Returns the time at which a restarted broker finishes recovering.
    pub(crate) fn recovered(&self, broker: usize) -> Option<Instant> {
        self.brokers.get(broker)?.recovery.map(|recovery| recovery.until)
    }

    pub(crate) fn is_recovering(&self, at: At) -> bool {
        self.is_starting(at) || self.recovered(at.broker).is_some_and(|until| at.now < until)
    }

    /// The share of its Raft log that a broker has replayed. It grows during the second half of a recovery.
    pub(crate) fn replayed_share(&self, at: At) -> f64 {
        if self.is_starting(at) {
            return 0.0;
        }
        match self.brokers.get(at.broker).and_then(|broker| broker.recovery) {
            Some(Recovery { from, until }) if at.now < until => {
                1.0 - 2.0 * (until - at.now).div_duration_f64(until - from)
            }
            _ => 1.0,
        }
    }

    /// Whether a restarted broker is in the first half of its recovery time, when it does not know the other brokers
    /// yet.
    pub(crate) fn is_starting(&self, at: At) -> bool {
        let Some(broker) = self.brokers.get(at.broker) else { return false };
        let is_in_first_half = |Recovery { from, until }| at.now < from + (until - from) / 2;
        broker.awaits_quorum || broker.recovery.is_some_and(is_in_first_half)
    }

    /// Whether a broker is up, and neither paused nor cut off.
    pub(crate) fn is_running(&self, broker: usize) -> bool {
        self.brokers.get(broker).is_some_and(|broker| !broker.is_unavailable())
    }

    pub(crate) fn is_paused(&self, broker: usize) -> bool {
        self.brokers.get(broker).is_some_and(|broker| broker.paused.is_some())
    }

    /// Returns the broker that coordinates a group. Unless a test chose one with `move_coordinator`, the group name's
    /// hash decides: on Wire v2 it selects a partition of the offsets topic, whose leader coordinates; on Wire v1 it
    /// selects a broker, even one that is down.
    pub(crate) fn coordinator(&self, group: &str) -> usize {
        if let Some(moved) = self.moved.get(group) {
            return *moved;
        }
        let hash = crc_fast::checksum(crc_fast::CrcAlgorithm::Crc32IsoHdlc, group.as_bytes()) as usize;
        match self.topics.get(INTERNAL_TOPIC) {
            Some(offsets) if self.options.is_v2() => offsets.partitions[hash % offsets.partitions.len()].leader,
            _ => hash % self.brokers.len().max(1),
        }
    }

    /// Deletes a topic, and on Wire v2 its groups. Returns whether the topic existed.
    pub(crate) fn delete_topic(&mut self, name: &str) -> bool {
        if self.options.is_v2() {
            self.groups.remove_for_topic(name);
        }
        self.topics.remove(name)
    }

    /// Empties a topic, and deletes the groups that read it, except subscription groups.
    pub(crate) fn truncate_topic(&mut self, name: &str) {
        self.groups.remove_for_topic(name);
        self.topics.truncate(name);
    }

    /// Returns the committed offset at which a fetch starts, if there is one. An offset of 0 counts as committed.
    pub(crate) fn start(&self, group: &str, topic: &str, partition: u32, now: Instant) -> Option<u64> {
        if let Some(offset) = self.groups.start(group, topic, partition, now) {
            return Some(offset);
        }
        let topic = self.topics.image().id(topic)?;
        self.subscriptions.seen(group, Partition { topic, number: partition }, now)
    }

    pub(crate) fn commit_lag(&self) -> Duration {
        self.options.lag(self.options.coordinator_commit_lag)
    }
}

/// Returns the host that brokers report to clients, unless a broker has its own advertised address.
fn advertised_host(options: &Options) -> String {
    match &options.advertised_host {
        Some(host) => host.clone(),
        None if options.brokers > 1 => options.host.to_string(),
        None => "localhost".to_owned(),
    }
}
