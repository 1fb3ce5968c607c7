//! Cluster configuration.

use std::collections::BTreeMap;
use std::fmt;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use cursus_assignment::{Assignor, UnresolvedPattern};
use cursus_net::{Network, Randomness, SystemRandomness, Tcp};
use cursus_wire::WireVersion;

/// The options of a cluster. The default is three brokers on 127.0.0.1 that speak Wire v2.
///
/// # Examples
///
/// ```
/// use cursus_embedded::{Cluster, Options};
///
/// # async fn example() -> std::io::Result<()> {
/// let cluster = Cluster::start(Options { brokers: 1, ..Options::default() }).await?;
/// # Ok(()) }
/// ```
#[derive(Clone)]
pub struct Options {
    /// The number of brokers. A single broker runs standalone, and answers a few commands differently. Default: 3.
    pub brokers: usize,
    /// The time after which a silent member expires. HEARTBEAT, SYNC_GROUP and a JOIN_GROUP that resumes a membership
    /// reset it; commits do not. Default: 10 s.
    pub session_timeout: Duration,
    /// The interval between checks for expired members. Default: 5 s.
    pub expiry_check: Duration,
    /// The time to replace a failed partition leader or Raft leader. Until then, METADATA and redirects report the old
    /// partition leader, and without a Raft leader commits and joins fail. Default: 500 ms; real brokers take 5 to 6 s.
    pub leader_election: Duration,
    /// In a Wire v1 cluster: how long FETCH_OFFSET and CONSUME may see the old offset after a commit. Default: 0; real
    /// brokers take up to 100 ms. Wire v2 has no such delay, and a cluster refuses to start if it is the only
    /// replication delay.
    pub coordinator_commit_lag: Duration,
    /// In a cluster: how long a join or leave takes to reach the coordinator, which accepts the previous generation
    /// until then. On Wire v2, commits fail during this time. Default: 0; real brokers take up to 85 ms.
    pub rebalance_lag: Duration,
    /// In a cluster: how long only the Raft leader knows a new topic. Default: 0; real brokers take up to 100 ms.
    pub metadata_lag: Duration,
    /// In a cluster: how far LIST_OFFSETS on a follower may lag behind the leader. Default: 0; up to 100 ms on real
    /// brokers.
    pub follower_lag: Duration,
    /// In a cluster: how long a restarted broker reports existing topics and groups as unknown. Default: 0; real
    /// brokers take from 0.5 s to several seconds.
    pub recovery: Duration,
    /// The time without a complete request after which a broker silently closes a connection. Default: 60 s.
    pub idle_timeout: Duration,
    /// Wire v1: enables and configures subscription groups, which real brokers do not offer. Default: `None`.
    pub subscription_groups: Option<SubscriptionGroups>,
    /// The listen address. Default: 127.0.0.1.
    pub host: IpAddr,
    /// The port of broker 0; broker n uses this port plus n. With `None` or 0, each broker picks a free port.
    pub port: Option<u16>,
    /// The host reported in METADATA, FIND_COORDINATOR and redirects. Default: the listen address in a cluster, and
    /// `localhost` for a standalone broker.
    pub advertised_host: Option<String>,
    /// Initial advertised `host:port` addresses, by broker index. See
    /// [`Cluster::advertise`](crate::Cluster::advertise).
    pub advertised: BTreeMap<usize, String>,
    /// The wall-clock time at startup, for the timestamps in GROUP_STATUS. Default: the system time.
    pub date: Option<SystemTime>,
    /// The network to listen on. Default: TCP.
    pub network: Arc<dyn Network>,
    /// The random source for the four digits that the coordinator appends to a member id.
    pub randomness: Arc<dyn Randomness>,
    /// The wire protocol, which also selects the matching broker behaviour. Default: v2, as on current brokers.
    pub wire_version: WireVersion,
    /// Wire v2: the record version in replies. Default: 3. Early v2 brokers send 2, which has no event id or payload digest.
    pub record_version: u16,
    /// Wire v2: the time limit for a request, the negotiation and a blocked write. Default: 30 s.
    pub request_timeout: Duration,
    /// Wire v2: how long a transaction may stay open before the brokers abort it. Default: 60 s.
    pub transaction_timeout: Duration,
    /// Wire v2: adding partitions to a topic disables its cooperative groups, as on older brokers. Default: false, which
    /// assigns the added partitions.
    pub strict_cooperative_groups: bool,
    /// Wire v2: enables cooperative groups, like the broker setting `consumer_cooperative_enabled`. Default: false.
    pub cooperative_groups: bool,
    /// Wire v2: how many brokers must be running to accept a publish with `acks=all`, like the broker setting of this
    /// name. Default: 2, as on real brokers, so a standalone one refuses it unless the topic sets its own to 1.
    pub min_in_sync_replicas: usize,
    /// In a cluster: for how long after its `recovery` a restarted broker still names the leaders from before it went
    /// down, and serves its outdated copies of the logs that it led. Default: 0; about 1 s on real brokers.
    pub stale_leadership: Duration,
    /// In a cluster: a restarted broker's `recovery` begins only once a majority of the brokers is running. Until then
    /// it denies every topic, as a real Wire v1 broker without a Raft snapshot does. Default: false.
    pub recovery_needs_quorum: bool,
    /// Prints a warning to standard error for the first client that speaks the other wire version. Default: true.
    pub log_wrong_wire_version: bool,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            brokers: 3,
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
            wire_version: WireVersion::V2,
            record_version: 3,
            strict_cooperative_groups: false,
            request_timeout: Duration::from_secs(30),
            transaction_timeout: Duration::from_secs(60),
            cooperative_groups: false,
            min_in_sync_replicas: 2,
            stale_leadership: Duration::ZERO,
            recovery_needs_quorum: false,
            log_wrong_wire_version: true,
        }
    }
}

/// The coordinator's options for subscription groups.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SubscriptionGroups {
    /// The assignment strategy. Default: sticky.
    pub assignor: Assignor,
    /// The time to compute an assignment or resolve a pattern. Default: 0.
    pub assignor_delay: Duration,
    /// How the coordinator treats a subscription pattern until it has computed the matching topics. Default: the
    /// pattern is assumed to match all topics, so that no partition is revoked prematurely.
    pub unresolved_pattern: UnresolvedPattern,
    /// Whether a member is only ever assigned topics that it currently subscribes to. If false, its assignment follows
    /// a subscription change only once a new target assignment is computed; use that to test a client. Default: true.
    pub subscription_consistency: bool,
    /// How long a member has to release revoked partitions before it is removed from the group. Default: 30 s.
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

/// The cap on all durations: ten years, so that deadlines cannot overflow.
pub(crate) const MAX_DURATION: Duration = Duration::from_secs(10 * 365 * 86_400);

impl Options {
    /// Returns options with the delays observed on real brokers: 5 s for an election, 3 s for recovery, and up to 100
    /// ms for replication. Use them to find bugs that the instant defaults hide.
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

    /// Returns the replication delay to apply, which is zero on a standalone broker.
    pub(crate) fn lag(&self, lag: Duration) -> Duration {
        if self.is_cluster() { lag } else { Duration::ZERO }
    }

    /// Whether this is a cluster rather than a standalone broker, which answers some commands differently.
    pub(crate) fn is_cluster(&self) -> bool {
        self.brokers > 1
    }

    /// Returns a mutable reference to each duration option, with the name that the control port and the language
    /// bindings use for it.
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

    /// Sets a duration by name, in milliseconds. Returns false if the name is unknown.
    pub fn set_time(&mut self, name: &str, ms: u64) -> bool {
        let found = self.times().into_iter().find(|(known, _)| *known == name);
        let Some((_, time)) = found else { return false };
        *time = Duration::from_millis(ms);
        true
    }

    pub(crate) fn is_v2(&self) -> bool {
        self.wire_version == WireVersion::V2
    }

    /// Whether the commit lag is the only replication delay. A Wire v2 cluster would then run a test of that delay
    /// without any. Among other delays it is no mistake, because [`Self::realistic`] serves both wire versions.
    pub(crate) fn lags_only_in_commits(&self) -> bool {
        let others = [self.rebalance_lag, self.metadata_lag, self.follower_lag];
        !self.coordinator_commit_lag.is_zero() && others.iter().all(Duration::is_zero)
    }

    /// Caps all durations, so that callers can pass [`Duration::MAX`] for "never".
    pub(crate) fn bounded(mut self) -> Self {
        for (_, time) in self.times() {
            *time = MAX_DURATION.min(*time);
        }
        if let Some(groups) = &mut self.subscription_groups {
            groups.assignor_delay = MAX_DURATION.min(groups.assignor_delay);
            groups.revocation_timeout = MAX_DURATION.min(groups.revocation_timeout);
        }
        self
    }
}

impl fmt::Debug for Options {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Options")
            .field("brokers", &self.brokers)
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
            .field("wire_version", &self.wire_version)
            .field("record_version", &self.record_version)
            .field("request_timeout", &self.request_timeout)
            .field("transaction_timeout", &self.transaction_timeout)
            .field("cooperative_groups", &self.cooperative_groups)
            .field("strict_cooperative_groups", &self.strict_cooperative_groups)
            .field("min_in_sync_replicas", &self.min_in_sync_replicas)
            .field("stale_leadership", &self.stale_leadership)
            .field("recovery_needs_quorum", &self.recovery_needs_quorum)
            .finish_non_exhaustive()
    }
}
