//! Timer-driven state changes: member expiry, delayed joins and leaves, transaction timeouts and completion, leader
//! election and follower catch-up.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::Instant;

use super::State;
use super::subscriptions::SubscriptionGroupView;

impl State {
    /// Returns the next timer deadline.
    pub(crate) fn next_due(&self) -> Instant {
        let follows = !self.options.follower_lag.is_zero();
        let next = [
            self.next_raft_leader(),
            self.next_election(),
            self.groups.next_change(),
            follows.then_some(self.next_catch_up),
        ];
        next.into_iter().flatten().fold(self.next_check, Instant::min)
    }

    /// Runs the timers that are due. Returns whether anything changed.
    pub(crate) fn run_timers(&mut self, now: Instant) -> bool {
        self.catch_up(now);
        let mut changed = self.elect_raft_leader(now);
        changed |= self.elect(now);
        changed |= self.groups.settle(now);
        changed |= self.resolve_transactions(now);
        if now < self.next_check {
            return changed;
        }

        self.next_check = now + self.options.expiry_check.max(Duration::from_millis(1));
        for pause in self.brokers.iter_mut().filter_map(|broker| broker.paused.as_mut()) {
            pause.missed_check = true;
        }
        changed |= self.expire(now, |state, broker| state.is_running(broker));
        changed
    }

    /// Copies the leaders' end offsets to the followers, once per `follower_lag`.
    fn catch_up(&mut self, now: Instant) {
        if self.options.follower_lag.is_zero() || now < self.next_catch_up {
            return;
        }
        self.next_catch_up = now + self.options.follower_lag;
        for (_, topic) in self.topics.iter_mut() {
            for partition in &mut topic.partitions {
                partition.follower_end = partition.log_handle.end();
            }
        }
    }

    /// Removes timed-out members from the groups for whose coordinator `is_active` returns true. No member expires
    /// without a Raft leader.
    pub(crate) fn expire(&mut self, now: Instant, is_active: impl Fn(&Self, usize) -> bool) -> bool {
        if self.raft_leader().is_err() {
            return false;
        }

        let of = |name: &&String| is_active(self, self.coordinator(name));
        let names = self.groups.names().chain(self.subscriptions.names());
        let selected: BTreeSet<String> = names.filter(of).cloned().collect();
        let topics = self.topics.image().clone();

        let mut changed = self.subscriptions.expire(&topics, now, &self.options, |name| selected.contains(name));
        changed |= self.groups.expire(now, self.options.session_timeout, |name| selected.contains(name));
        changed
    }

    /// Whether a group's state can change: its coordinator is running and there is a Raft leader.
    pub(crate) fn can_coordinate(&self, group: &str) -> bool {
        self.raft_leader().is_ok() && self.is_running(self.coordinator(group))
    }

    /// Applies a subscription group's elapsed timers, if its coordinator is running and there is a Raft leader.
    pub(crate) fn catch_up_with(&mut self, group: &str, now: Instant) {
        if self.can_coordinate(group) {
            let topics = self.topics.image().clone();
            self.subscriptions.catch_up(group, &topics, now, &self.options);
        }
    }

    /// Describes a subscription group at `now`.
    pub(crate) fn subscription_group(&self, group: &str, now: Instant) -> Option<SubscriptionGroupView> {
        self.subscriptions.view(group, self.topics.image(), self.can_coordinate(group).then_some((now, &self.options)))
    }

    /// Returns the next time at which an unavailable broker is replaced as a partition leader or, on Wire v2, as a
    /// coordinator set with `move_coordinator`. `None` if no broker needs replacing or there is no Raft leader.
    fn next_election(&self) -> Option<Instant> {
        self.raft_leader().ok()?;
        let leads = |index: usize| self.topics.iter().any(|(_, t)| t.partitions.iter().any(|p| p.leader == index));
        let coordinates = |index: usize| self.options.is_v2() && self.moved.values().any(|moved| *moved == index);
        let away = self
            .brokers
            .iter()
            .enumerate()
            .filter(|(index, broker)| broker.is_unavailable() && (leads(*index) || coordinates(*index)));
        away.map(|(_, broker)| broker.unavailable_since + self.options.leader_election).min()
    }

    /// Makes the Raft leader the leader of every partition whose leader has been unavailable for `leader_election`. On
    /// Wire v2, groups fail over too. Returns whether a leader or coordinator changed.
    ///
    /// Real brokers never readmit a replica that was down, so killing three in turn leaves a partition permanently
    /// leaderless. Here all brokers share one log, so any running broker can lead.
    fn elect(&mut self, now: Instant) -> bool {
        let after = self.options.leader_election;
        let Ok(next) = self.raft_leader() else { return false };
        let gone: Vec<bool> = self
            .brokers
            .iter()
            .map(|broker| broker.is_unavailable() && broker.unavailable_since + after <= now)
            .collect();

        let mut elected = false;
        if self.options.is_v2() {
            elected = self.fail_over_groups(&gone, next, now);
        }
        for (_, topic) in self.topics.iter_mut() {
            for partition in &mut topic.partitions {
                if gone.get(partition.leader) == Some(&true) {
                    partition.leader = next;
                    partition.epoch += 1;
                    elected = true;
                }
            }
        }
        elected
    }

    /// Gives the members of each group whose coordinator has failed (`gone`, by broker index) one session timeout to
    /// find the new one. A failed coordinator that was set with `move_coordinator` is replaced by `successor`; other
    /// groups follow the leader of their partition of the offsets topic. Returns whether `successor` replaced any.
    fn fail_over_groups(&mut self, gone: &[bool], successor: usize, now: Instant) -> bool {
        let affected: BTreeSet<String> =
            self.groups.names().filter(|name| gone[self.coordinator(name)]).cloned().collect();
        self.groups.on_coordinator_change(now, self.options.session_timeout, |name| affected.contains(name));
        let mut replaced = false;
        for coordinator in self.moved.values_mut().filter(|coordinator| gone[**coordinator]) {
            *coordinator = successor;
            replaced = true;
        }
        replaced
    }
}
