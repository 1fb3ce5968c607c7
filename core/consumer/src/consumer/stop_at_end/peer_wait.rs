//! Decides how long a finished job stays for the unfinished partitions of other members. A dead member keeps its
//! partitions until its session expires, and then only a member that is still there can take them over.

use std::collections::BTreeMap;

use tokio::time::{Duration, Instant};

use crate::logging;
use crate::offsets::{Holder, Peers};
use crate::{end_outcome::Reason, replay_command::ReplayCommand, shared::Shared, types::listed};

/// How many different heartbeat timestamps show that a member is alive. Two do not, because a coordinator that restarts
/// or takes over renews every session once.
const TIMESTAMPS_OF_A_LIVE_MEMBER: usize = 3;

/// The default interval at which brokers look for expired members.
const EXPIRY_CHECK: Duration = Duration::from_secs(5);

struct Heartbeats {
    last: String,
    changed: Instant,
    count: usize,
}

/// The wait under one assignment.
pub(super) struct PeerWait {
    pub(super) version: u64,
    since: Instant,
    /// The heartbeat timestamps seen, by member id.
    heartbeats: BTreeMap<String, Heartbeats>,
    has_logged: bool,
}

impl PeerWait {
    pub(super) fn new(version: u64) -> Self {
        Self { version, since: Instant::now(), heartbeats: BTreeMap::new(), has_logged: false }
    }

    /// Returns true if none of these partitions is going to be assigned to this member.
    pub(super) fn is_over(&mut self, shared: &Shared, peers: &Peers) -> bool {
        let mut awaited = Vec::new();
        for (name, holder) in peers {
            if !self.will_stay(shared, holder) {
                awaited.push(name);
            }
        }

        if !awaited.is_empty() && !self.has_logged {
            self.has_logged = true;
            let group = shared.settings.group_id().unwrap_or_default();
            let names = listed(awaited.iter().copied());
            logging::info!(
                target: "cursus_consumer::end",
                "waiting for other members of group {group} to release partitions, or to show that they are alive: {names}"
            );
        }
        awaited.is_empty()
    }

    fn will_stay(&mut self, shared: &Shared, holder: &Holder) -> bool {
        match holder {
            Holder::Member { id, heartbeat } => {
                let first = || Heartbeats { last: heartbeat.clone(), changed: Instant::now(), count: 1 };
                let seen = self.heartbeats.entry(id.clone()).or_insert_with(first);
                if seen.last != *heartbeat {
                    *seen = Heartbeats { count: seen.count + 1, ..first() };
                }
                // It may have died during the wait for another member.
                let max_silence = Duration::from_millis(shared.settings.expected_session_timeout_ms() / 2);
                seen.count >= TIMESTAMPS_OF_A_LIVE_MEMBER && seen.changed.elapsed() <= max_silence
            }
            Holder::Changing => false,
            Holder::Nobody { .. } => true,
            Holder::Unknown => self.has_outlasted_a_session(shared),
        }
    }

    /// Whether a dead member would have expired by now, and a live one would have released this member's share.
    fn has_outlasted_a_session(&self, Shared { settings, health, .. }: &Shared) -> bool {
        let expiry = Duration::from_millis(settings.expected_session_timeout_ms()) + EXPIRY_CHECK;
        let heartbeat_interval = Duration::from_millis(settings.heartbeat_interval_ms());
        let wait = expiry.max(settings.revocation_timeout()) + 2 * heartbeat_interval;

        // A coordinator's restart renews the sessions. Idle connections end too, so that extends the wait only once.
        let start = health.sightings.since_last_disconnect(self.since).min(self.since + wait);
        start.elapsed() >= wait
    }
}

/// Logs the unfinished partitions that a job leaves to other members.
pub(super) fn log_unfinished(peers: &Peers) {
    let held = Vec::from_iter(peers.keys().filter(|name| !matches!(peers[name], Holder::Nobody { .. })));
    if !held.is_empty() {
        let names = listed(held);
        logging::warn!(target: "cursus_consumer::end", "leaving unfinished partitions to the live members that hold them: {names}");
    }
}

/// Returns the reason why a job is incomplete if no member reads some of these partitions.
pub(super) fn unassigned(shared: &Shared, peers: &Peers) -> Option<Reason> {
    let partitions = Vec::from_iter(peers.keys().filter(|name| matches!(peers[name], Holder::Nobody { .. })).cloned());
    let first = partitions.first()?;
    let can_extend = peers[first] == Holder::Nobody { can_extend: true };
    let command = ReplayCommand::new(&shared.settings, &first.topic);
    let cure = command.cure(&shared.settings, can_extend, shared.is_multi_topic());
    Some(Reason::Unassigned { partitions, cure })
}
