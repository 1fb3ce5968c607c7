//! What happens by itself as time passes: members expire, leaders are replaced.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::Instant;

use super::State;
use super::subscriptions::SubscriptionGroupView;

impl State {
    /// When there is something to do by itself again.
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

    /// Does what is due by itself: members expire, leaders are replaced. Whether anything changed.
    pub(crate) fn keep(&mut self, now: Instant) -> bool {
        self.catch_up(now);
        let changed =
            self.elect_raft_leader(now) | self.elect(now) | self.groups.settle(now) | self.resolve_transactions(now);
        if now < self.next_check {
            return changed;
        }
        self.next_check = now + self.options.expiry_check.max(Duration::from_millis(1));
        for pause in self.brokers.iter_mut().filter_map(|broker| broker.paused.as_mut()) {
            pause.missed_check = true;
        }
        self.expire(now, |state, broker| state.is_running(broker)) || changed
    }

    /// Followers hear of their leaders' ends from time to time.
    fn catch_up(&mut self, now: Instant) {
        if self.options.follower_lag.is_zero() || now < self.next_catch_up {
            return;
        }
        self.next_catch_up = now + self.options.follower_lag;
        for (_, topic) in self.topics.iter_mut() {
            for partition in &mut topic.partitions {
                partition.followed = partition.shelf.end();
            }
        }
    }

    /// Expires the overdue members of the groups whose coordinator is one of those that look. A coordinator that is away
    /// expires nobody, nor does one without a leader to tell the others.
    pub(crate) fn expire(&mut self, now: Instant, looks: impl Fn(&Self, usize) -> bool) -> bool {
        if self.raft_leader().is_err() {
            return false;
        }
        let of = |name: &&String| looks(self, self.coordinator(name));
        let names = self.groups.names().chain(self.subscriptions.names());
        let looked_after: BTreeSet<String> = names.filter(of).cloned().collect();
        let topics = self.topics.image().clone();
        let expired = self.subscriptions.expire(&topics, now, &self.options, |name| looked_after.contains(name));
        self.groups.expire(now, self.options.session_timeout, |name| looked_after.contains(name)) || expired
    }

    /// Whether a group's coordinator can decide anything: it runs, and there is a leader to tell the others.
    pub(crate) fn decides(&self, group: &str) -> bool {
        self.raft_leader().is_ok() && self.is_running(self.coordinator(group))
    }

    /// Brings a subscription group up to this moment, as far as its coordinator can.
    pub(crate) fn catch_up_with(&mut self, group: &str, now: Instant) {
        if self.decides(group) {
            let topics = self.topics.image().clone();
            self.subscriptions.catch_up(group, &topics, now, &self.options);
        }
    }

    /// A subscription group as its coordinator would find it now.
    pub(crate) fn subscription_group(&self, group: &str, now: Instant) -> Option<SubscriptionGroupView> {
        self.subscriptions.view(group, self.topics.image(), self.decides(group).then_some((now, &*self.options)))
    }

    /// When the next leader of a partition that went away must be replaced; nothing while nobody could say by whom.
    fn next_election(&self) -> Option<Instant> {
        self.raft_leader().ok()?;
        let leads = |index: usize| self.topics.iter().any(|(_, t)| t.partitions.iter().any(|p| p.leader == index));
        let coordinates = |index: usize| self.options.is_v2() && self.moved.values().any(|moved| *moved == index);
        let away = self
            .brokers
            .iter()
            .enumerate()
            .filter(|(index, broker)| broker.is_away() && (leads(*index) || coordinates(*index)));
        away.map(|(_, broker)| broker.away_since + self.options.leader_election).min()
    }

    /// Gives the partitions of brokers that were away for this long to the one that leads the cluster. Whether there were any.
    ///
    /// Real brokers never take a replica back that was away, so that three kills in turn leave a partition without a
    /// leader for ever. Here all brokers share one log and any that runs may lead.
    fn elect(&mut self, now: Instant) -> bool {
        let after = self.options.leader_election;
        let Ok(next) = self.raft_leader() else { return false };
        let gone: Vec<bool> =
            self.brokers.iter().map(|broker| broker.is_away() && broker.away_since + after <= now).collect();
        let mut elected = self.options.is_v2() && self.fail_over_groups(&gone, next, now);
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

    /// Starts the grace period of the groups whose coordinator is gone, and replaces coordinators that a test had moved.
    /// The other groups follow their partition of the offsets topic. Returns whether a moved coordinator was replaced.
    fn fail_over_groups(&mut self, gone: &[bool], successor: usize, now: Instant) -> bool {
        let affected: BTreeSet<String> =
            self.groups.names().filter(|name| gone[self.coordinator(name)]).cloned().collect();
        self.groups.taken_over(now, self.options.session_timeout, |name| affected.contains(name));
        let mut replaced = false;
        for coordinator in self.moved.values_mut().filter(|coordinator| gone[**coordinator]) {
            *coordinator = successor;
            replaced = true;
        }
        replaced
    }
}
