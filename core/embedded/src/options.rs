//! How a cluster is set up.

use std::collections::BTreeMap;
use std::fmt;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use cursus_assignment::{Assignor, UnresolvedPattern};
use cursus_net::{Network, Randomness, SystemRandomness, Tcp};
use cursus_wire::WireVersion;

/// How a cluster is set up. The defaults are the real broker's where it has any, three brokers on 127.0.0.1 and the
/// operating system's network.
#[derive(Clone)]
pub struct Options {
    /// How many brokers: 1 is a standalone broker, which answers a few commands differently; more are a cluster.
    pub brokers: usize,
    /// The wire protocol, which also selects the broker behaviour that belongs to it. Version 1.
    pub wire_version: WireVersion,
    /// Wire v2: the record version in replies. 3; early v2 brokers send 2, which has no event id or payload digest.
    pub record_version: u16,
    /// Wire v2: the time limit for a request, the negotiation and a blocked write. 30 s.
    pub request_timeout: Duration,
    /// Wire v2: how long a transaction may stay open before the brokers abort it. 60 s.
    pub transaction_timeout: Duration,
    /// How long a member may be silent before it expires. 10 s; HEARTBEAT, SYNC_GROUP and a resume count, commits don't.
    pub session_timeout: Duration,
    /// How often the coordinators look for members to expire. 5 s.
    pub expiry_check: Duration,
    /// How long nobody replaces a leader that went down: that of a partition, which METADATA and redirects still name, and
    /// that of the cluster, without which nothing is committed and nobody joins. 500 ms, where real brokers take 5 to 6 s.
    pub leader_election: Duration,
    /// In a cluster: how long after a commit's OK FETCH_OFFSET and CONSUME may still see the value of before. 0; real
    /// brokers take up to 100 ms. No effect on Wire v2.
    pub coordinator_commit_lag: Duration,
    /// In a cluster: how long a join or a leave takes to reach the group's coordinator, which takes heartbeats and commits of
    /// the generation before until then. 0; real brokers take up to 85 ms. On Wire v2 commits fail during this time.
    pub rebalance_lag: Duration,
    /// In a cluster: how long a new topic is known to nobody but the broker that leads the cluster. 0; real brokers take up to
    /// 100 ms.
    pub metadata_lag: Duration,
    /// In a cluster: how far behind a partition's leader LIST_OFFSETS of the other brokers may be. 0; real ones take up to
    /// 100 ms.
    pub follower_lag: Duration,
    /// In a cluster: how long a broker that was restarted denies the topics and groups that there are. 0; real ones take half a
    /// second where little has happened, and some seconds where much has.
    pub recovery: Duration,
    /// After how long without a complete request a connection is closed, without a word. 60 s.
    pub idle_timeout: Duration,
    /// Whether the brokers have subscription groups, and how they coordinate them. None: today's real brokers haven't.
    pub subscription_groups: Option<SubscriptionGroups>,
    /// The address that the brokers listen on. 127.0.0.1.
    pub host: IpAddr,
    /// The port of broker 0; broker n listens on the one n further. Without it, or with 0, every broker takes a free port.
    pub port: Option<u16>,
    /// The host that brokers name in METADATA, FIND_COORDINATOR and redirects. Without it, as real brokers do: the
    /// address in a cluster, and `localhost` where a broker stands alone.
    pub advertised_host: Option<String>,
    /// Brokers that name another address than that to clients from the start, by their index, as `host:port`: see
    /// [`Cluster::advertise`](crate::Cluster::advertise). None.
    pub advertised: BTreeMap<usize, String>,
    /// What the brokers take for the date when the cluster starts; it is told by GROUP_STATUS. Without it the system's.
    pub date: Option<SystemTime>,
    /// Where the brokers listen.
    pub network: Arc<dyn Network>,
    /// Where the suffixes of member ids come from.
    pub randomness: Arc<dyn Randomness>,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            brokers: 3,
            wire_version: WireVersion::V1,
            record_version: 3,
            request_timeout: Duration::from_secs(30),
            transaction_timeout: Duration::from_secs(60),
            session_timeout: Duration::from_secs(10),
            expiry_check: Duration::from_secs(5),
            leader_election: Duration::from_millis(500),
            coordinator_commit_lag: Duration::ZERO,
            rebalance_lag: Duration::ZERO,
            metadata_lag: Duration::ZERO,
            follower_lag: Duration::ZERO,
            recovery: Duration::ZERO,
            idle_timeout: Duration::from_secs(60),
            subscription_groups: None,
            host: IpAddr::V4(Ipv4Addr::LOCALHOST),
            port: None,
            advertised_host: None,
            advertised: BTreeMap::new(),
            date: None,
            network: Arc::new(Tcp),
            randomness: Arc::new(SystemRandomness),
        }
    }
}

/// How subscription groups are coordinated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SubscriptionGroups {
    /// How partitions are shared out. Sticky.
    pub assignor: Assignor,
    /// How long the assignor takes, and whoever resolves patterns. 0.
    pub assignor_delay: Duration,
    /// What a pattern counts as until it is resolved. All topics: nothing is taken away on a guess.
    pub unresolved_pattern: UnresolvedPattern,
    /// Whether what a member is told to read is within its subscription at every step. Coordinators that only get there in the
    /// end are what clients have to be prepared for: switch it off to test one. On.
    pub subscription_consistency: bool,
    /// How long a member may take to give up what was taken away from it, before it is taken for dead. 30 s.
    pub revocation_timeout: Duration,
}

impl Default for SubscriptionGroups {
    fn default() -> Self {
        Self {
            assignor: Assignor::default(),
            assignor_delay: Duration::ZERO,
            unresolved_pattern: UnresolvedPattern::default(),
            subscription_consistency: true,
            revocation_timeout: Duration::from_secs(30),
        }
    }
}

/// As good as never, and a time that can still be added to any other.
pub(crate) const LONGEST: Duration = Duration::from_secs(10 * 365 * 86_400);

impl Options {
    /// As slow as real brokers: leaders are replaced after 5 s, a broker has recovered 3 s after it was restarted, and news take
    /// as long as they were seen to take at most. What passes with the defaults and fails here would fail in production.
    pub fn realistic() -> Self {
        Self {
            leader_election: Duration::from_secs(5),
            coordinator_commit_lag: Duration::from_millis(100),
            rebalance_lag: Duration::from_millis(85),
            metadata_lag: Duration::from_millis(100),
            follower_lag: Duration::from_millis(100),
            recovery: Duration::from_secs(3),
            ..Self::default()
        }
    }

    /// How long news are on their way, which they never are on a standalone broker.
    pub(crate) fn lag(&self, lag: Duration) -> Duration {
        if self.is_cluster() { lag } else { Duration::ZERO }
    }

    /// Whether this is a cluster rather than a standalone broker, which answers some commands differently.
    pub(crate) fn is_cluster(&self) -> bool {
        self.brokers > 1
    }

    pub(crate) fn is_v2(&self) -> bool {
        self.wire_version == WireVersion::V2
    }

    /// The times by their names, as the control port and the packages have them, which give them in milliseconds.
    pub fn times(&mut self) -> [(&'static str, &mut Duration); 11] {
        [
            ("session_timeout_ms", &mut self.session_timeout),
            ("expiry_check_ms", &mut self.expiry_check),
            ("leader_election_ms", &mut self.leader_election),
            ("coordinator_commit_lag_ms", &mut self.coordinator_commit_lag),
            ("rebalance_lag_ms", &mut self.rebalance_lag),
            ("metadata_lag_ms", &mut self.metadata_lag),
            ("follower_lag_ms", &mut self.follower_lag),
            ("recovery_ms", &mut self.recovery),
            ("idle_timeout_ms", &mut self.idle_timeout),
            ("request_timeout_ms", &mut self.request_timeout),
            ("transaction_timeout_ms", &mut self.transaction_timeout),
        ]
    }

    /// Sets a time by its name, in milliseconds. Whether there is such a one.
    pub fn set_time(&mut self, name: &str, ms: u64) -> bool {
        let found = self.times().into_iter().find(|(known, _)| *known == name);
        found.map(|(_, time)| *time = Duration::from_millis(ms)).is_some()
    }

    /// The same with times that can be reckoned with: [`Duration::MAX`] is a fine way to say "never".
    pub(crate) fn bounded(mut self) -> Self {
        for (_, time) in self.times() {
            *time = LONGEST.min(*time);
        }
        if let Some(groups) = &mut self.subscription_groups {
            groups.assignor_delay = LONGEST.min(groups.assignor_delay);
            groups.revocation_timeout = LONGEST.min(groups.revocation_timeout);
        }
        self
    }
}

impl fmt::Debug for Options {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Options")
            .field("brokers", &self.brokers)
            .field("wire_version", &self.wire_version)
            .field("record_version", &self.record_version)
            .field("request_timeout", &self.request_timeout)
            .field("transaction_timeout", &self.transaction_timeout)
            .field("session_timeout", &self.session_timeout)
            .field("expiry_check", &self.expiry_check)
            .field("leader_election", &self.leader_election)
            .field("coordinator_commit_lag", &self.coordinator_commit_lag)
            .field("rebalance_lag", &self.rebalance_lag)
            .field("metadata_lag", &self.metadata_lag)
            .field("follower_lag", &self.follower_lag)
            .field("recovery", &self.recovery)
            .field("idle_timeout", &self.idle_timeout)
            .field("subscription_groups", &self.subscription_groups)
            .field("host", &self.host)
            .field("port", &self.port)
            .field("advertised_host", &self.advertised_host)
            .field("advertised", &self.advertised)
            .field("date", &self.date)
            .finish_non_exhaustive()
    }
}
