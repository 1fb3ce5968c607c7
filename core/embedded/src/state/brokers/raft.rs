//! Models Raft leadership. Every change to groups, offsets, topics and partition leaders needs a Raft leader, which in
//! turn needs a majority of the brokers.

use tokio::time::Instant;

use super::Recovery;
use crate::state::State;

#[derive(Debug)]
pub(in crate::state) struct Raft {
    /// The last elected leader, which may be unavailable. `None` after the majority was lost.
    leader: Option<usize>,
    /// Whether the leader has been stopped or killed since its election. If so, it comes back as a follower, and a new
    /// election is needed.
    leader_was_down: bool,
    /// When the current election started.
    vacant: Option<Instant>,
}

impl Default for Raft {
    /// Broker 0 bootstraps the cluster and is its first leader.
    fn default() -> Self {
        Self { leader: Some(0), leader_was_down: false, vacant: None }
    }
}

/// The reason why there is no usable Raft leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Leaderless {
    /// The leader is down or paused and has not been replaced yet.
    Away(usize),
    /// No leader is elected.
    Vacant,
}

impl State {
    /// Returns the Raft leader if it is running.
    pub(crate) fn raft_leader(&self) -> Result<usize, Leaderless> {
        match self.raft.leader {
            Some(leader) if self.is_running(leader) => {
                if self.raft.leader_was_down {
                    Err(Leaderless::Vacant)
                } else {
                    Ok(leader)
                }
            }
            Some(leader) => Err(Leaderless::Away(leader)),
            None => Err(Leaderless::Vacant),
        }
    }

    /// Returns the Raft leader's Raft address, for publish replies: empty if there is no leader, and `None` on a
    /// standalone broker.
    pub(crate) fn raft_leader_address(&self) -> Option<String> {
        let address = || self.raft.leader.map_or_else(String::new, |leader| self.raft_address(leader));
        self.is_cluster().then(address)
    }

    /// Updates the election after a broker changed state or time passed. Returns true if a leader was elected.
    pub(crate) fn elect_raft_leader(&mut self, now: Instant) -> bool {
        if !self.is_cluster() {
            return false;
        }
        let running = self.brokers.iter().filter(|broker| !broker.is_unavailable()).count();
        if running * 2 <= self.brokers.len() {
            // A leader without a majority steps down.
            self.raft = Raft { leader: None, leader_was_down: false, vacant: None };
            return false;
        }

        for broker in &mut self.brokers {
            if std::mem::take(&mut broker.awaits_quorum) {
                broker.recovery = Some(Recovery { from: now, until: now + self.options.recovery });
            }
        }

        let is_down = |leader: usize| self.brokers.get(leader).is_some_and(|broker| broker.running.is_none());
        self.raft.leader_was_down |= self.raft.leader.is_some_and(is_down);
        if self.raft_leader().is_ok() {
            self.raft.vacant = None;
            return false;
        }

        let since = *self.raft.vacant.get_or_insert(now);
        let is_due = since + self.options.leader_election <= now;
        if is_due {
            let before = self.raft.leader;
            let mut able = (0..self.brokers.len()).filter(|broker| self.is_running(*broker));
            // Prefer another broker to the previous leader, whose log is behind if it has just restarted.
            let leader = able.clone().find(|broker| Some(*broker) != before).or_else(|| able.next());
            self.raft = Raft { leader, leader_was_down: false, vacant: None };
        }
        is_due
    }

    /// Returns the time at which the current election completes.
    pub(in crate::state) fn next_raft_leader(&self) -> Option<Instant> {
        self.raft.vacant.map(|since| since + self.options.leader_election)
    }
}
