//! A broker that clients can reach, but its peers cannot. They replace it, and it keeps answering from its old state.

use std::collections::BTreeMap;
use std::mem::swap;

use tokio::time::Instant;

use crate::state::groups::Groups;
use crate::state::{INTERNAL_TOPIC, State};

/// The groups and their coordinators, as a broker knew them when it was cut off.
#[derive(Debug)]
pub(crate) struct CutOff {
    groups: Groups,
    moved: BTreeMap<String, usize>,
    /// The leaders of the offsets topic.
    coordinators: Vec<usize>,
}

impl State {
    pub(crate) fn is_cut_off(&self, broker: usize) -> bool {
        self.brokers.get(broker).is_some_and(|broker| broker.cut_off.is_some())
    }

    /// Cuts an existing broker off from its peers.
    pub(crate) fn cut_off(&mut self, broker: usize, now: Instant) {
        let offsets = self.topics.get(INTERNAL_TOPIC).into_iter().flat_map(|topic| &topic.partitions);
        let coordinators = offsets.map(|partition| partition.leader).collect();
        let view = CutOff { groups: self.groups.clone(), moved: self.moved.clone(), coordinators };
        let leaders = self.topics.iter().map(|(name, topic)| (name.clone(), topic.leaders())).collect();

        let found = &mut self.brokers[broker];
        if !found.is_unavailable() {
            found.unavailable_since = now;
        }
        found.leaders_at_shutdown = leaders;
        found.cut_off = Some(view);
        self.elect_raft_leader(now);
    }

    /// Runs `act` on the groups and coordinators that a broker believes in.
    pub(crate) fn as_seen_by<T>(&mut self, broker: usize, act: impl FnOnce(&mut Self) -> T) -> T {
        let Some(mut view) = self.brokers[broker].cut_off.take() else { return act(self) };
        self.exchange(&mut view);
        let result = act(self);
        self.exchange(&mut view);
        self.brokers[broker].cut_off = Some(view);
        result
    }

    fn exchange(&mut self, view: &mut CutOff) {
        swap(&mut self.groups, &mut view.groups);
        swap(&mut self.moved, &mut view.moved);
        let offsets = self.topics.get_mut(INTERNAL_TOPIC).into_iter().flat_map(|topic| &mut topic.partitions);
        for (partition, leader) in offsets.zip(&mut view.coordinators) {
            swap(&mut partition.leader, leader);
        }
    }
}
