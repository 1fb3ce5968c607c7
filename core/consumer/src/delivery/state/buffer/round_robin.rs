//! Chooses the partition to deliver next, so that none waits for another's backlog.

use std::collections::VecDeque;

use crate::types::TopicPartition;

/// The most records that one partition delivers before the next has its turn: half of the default `max_poll_records`. A
/// smaller value lowers the latency of other partitions but makes worse use of the CPU cache.
pub(crate) const MAX_TURN: usize = 250;

/// The partitions with deliverable records, the current one first.
#[derive(Default)]
pub(super) struct RoundRobin {
    partitions: VecDeque<TopicPartition>,
    /// How many records a partition delivers in its turn.
    turn: usize,
    /// How many records the current partition has delivered in this round.
    delivered: usize,
}

impl RoundRobin {
    pub(super) fn new(turn: usize) -> Self {
        Self { turn, ..Self::default() }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.partitions.is_empty()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &TopicPartition> {
        self.partitions.iter()
    }

    /// Returns the current partition and how many more records it may deliver.
    pub(super) fn next(&mut self) -> Option<(&TopicPartition, usize)> {
        if self.partitions.len() <= 1 {
            return self.partitions.front().map(|only| (only, usize::MAX));
        }
        if self.delivered >= self.turn {
            if let Some(served) = self.partitions.pop_front() {
                self.partitions.push_back(served);
            }
            self.delivered = 0;
        }
        let limit = self.turn - self.delivered;
        self.partitions.front().map(|partition| (partition, limit))
    }

    /// Records a delivery from the current partition, and removes it if it is now `empty`.
    pub(super) fn advance(&mut self, count: usize, empty: bool) {
        self.delivered += count;
        if empty {
            self.partitions.pop_front();
            self.delivered = 0;
        }
    }

    pub(super) fn add(&mut self, partition: &TopicPartition) {
        self.partitions.push_back(partition.clone());
    }

    /// Makes a partition the next to deliver, with a full turn.
    pub(super) fn put_first(&mut self, partition: &TopicPartition) {
        if self.partitions.front() != Some(partition) {
            self.remove(partition);
            self.partitions.push_front(partition.clone());
        }
        self.delivered = 0;
    }

    pub(super) fn remove(&mut self, partition: &TopicPartition) {
        // Numbers compare faster than topic names, and handlers search here for every slice that they take.
        let is_same = |other: &TopicPartition| other.partition == partition.partition && other.topic == partition.topic;
        if let Some(at) = self.partitions.iter().position(is_same) {
            self.partitions.remove(at);
            if at == 0 {
                self.delivered = 0;
            }
        }
    }

    pub(super) fn retain(&mut self, keep: impl Fn(&TopicPartition) -> bool) {
        let first = self.partitions.front().cloned();
        self.partitions.retain(keep);
        if self.partitions.front() != first.as_ref() {
            self.delivered = 0;
        }
    }
}
