//! Chooses the partition to deliver next, so that none waits for another's backlog.

use std::collections::BTreeMap;

use rustc_hash::FxHashMap;

use crate::types::TopicPartition;

/// The most records that one partition delivers before the next has its turn: half of the default `max_poll_records`. A
/// smaller value lowers the latency of other partitions but makes worse use of the CPU cache.
pub(crate) const MAX_TURN: usize = 250;

/// The partitions with deliverable records, the current one first.
#[derive(Default)]
pub(super) struct RoundRobin {
    /// By their place in the order.
    partitions: BTreeMap<i64, TopicPartition>,
    /// Handlers take the records of any partition, so each must be found without a search.
    places: FxHashMap<TopicPartition, i64>,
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
        self.partitions.values()
    }

    /// Returns the current partition and how many more records it may deliver.
    pub(super) fn next(&mut self) -> Option<(&TopicPartition, usize)> {
        if self.partitions.len() <= 1 {
            return self.first().map(|only| (only, usize::MAX));
        }
        if self.delivered >= self.turn {
            self.rotate();
        }
        let limit = self.turn - self.delivered;
        self.first().map(|partition| (partition, limit))
    }

    /// Moves the current partition to the end.
    fn rotate(&mut self) {
        let end = self.end();
        if let Some((_, served)) = self.partitions.pop_first() {
            *self.places.get_mut(&served).expect("each partition has a place") = end;
            self.partitions.insert(end, served);
        }
        self.delivered = 0;
    }

    /// Returns the place after the last.
    fn end(&self) -> i64 {
        self.partitions.last_key_value().map_or(0, |(last, _)| last + 1)
    }

    fn first(&self) -> Option<&TopicPartition> {
        self.partitions.first_key_value().map(|(_, partition)| partition)
    }

    /// Records a delivery from the current partition, and removes it if it is now `empty`.
    pub(super) fn advance(&mut self, count: usize, empty: bool) {
        self.delivered += count;
        if empty && let Some((_, served)) = self.partitions.pop_first() {
            self.places.remove(&served);
            self.delivered = 0;
        }
    }

    pub(super) fn add(&mut self, partition: &TopicPartition) {
        self.insert(partition, self.end());
    }

    fn insert(&mut self, partition: &TopicPartition, place: i64) {
        if let Some(previous) = self.places.insert(partition.clone(), place) {
            self.partitions.remove(&previous);
        }
        self.partitions.insert(place, partition.clone());
    }

    /// Makes a partition the next to deliver, with a full turn.
    pub(super) fn put_first(&mut self, partition: &TopicPartition) {
        if self.first() != Some(partition) {
            let place = self.partitions.first_key_value().map_or(0, |(first, _)| first - 1);
            self.insert(partition, place);
        }
        self.delivered = 0;
    }

    pub(super) fn remove(&mut self, partition: &TopicPartition) {
        if self.first() == Some(partition) {
            self.delivered = 0;
        }
        if let Some(place) = self.places.remove(partition) {
            self.partitions.remove(&place);
        }
    }

    pub(super) fn retain(&mut self, keep: impl Fn(&TopicPartition) -> bool) {
        let removed: Vec<_> = self.iter().filter(|partition| !keep(partition)).cloned().collect();
        for partition in &removed {
            self.remove(partition);
        }
    }
}
