//! Finds what holds back each late partition at the moment of a sample.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::LATE;
use super::runtime::Runtime;
use super::sample::{Held, Leader, LongWork, Obstacle, Sample};
use crate::delivery::{Observation, PartitionObservation};
use crate::handler::{QueueObstacle, RunObservation, RunObserver};
use crate::health::Operation;
use crate::shared::Shared;

/// The most partitions that a sample names for each obstacle.
const NAMED_PARTITIONS: usize = 5;

/// The scheduler keeps up to this many slots free for topics that have no call.
const RESERVED_SLOTS: usize = 2;

/// A partition, and the number of its records that are held back.
pub(super) struct Blocked<'a> {
    pub(super) partition: &'a PartitionObservation,
    pub(super) records: u64,
    /// Even the first record that has not been fetched is late.
    pub(super) is_fetch_late: bool,
}

pub(super) struct ObstacleSearch<'a> {
    pub(super) observation: &'a Observation,
    pub(super) run: Option<&'a RunObservation>,
    pub(super) observer: &'a RunObserver,
    pub(super) shared: &'a Shared,
    pub(super) long_work: &'a [LongWork],
    pub(super) sample: &'a Sample,
}

impl ObstacleSearch<'_> {
    /// Groups the `late` partitions by their obstacle. Stuck work and lasting waits count even if no partition is late,
    /// because they keep later records from being committed.
    pub(super) fn find(&self, mut late: Vec<Blocked<'_>>) -> Vec<Held> {
        late.sort_by_key(|blocked| Reverse(blocked.records));
        let with_long_work: BTreeSet<_> = self.long_work.iter().map(|work| &work.partition).collect();
        let are_slots_hung = self.run.is_some_and(|run| 2 * self.long_work.len() >= run.busy_slots.max(1));
        // A `nack` sends back the records of other partitions too, which are then fetched again.
        let has_nacked_record = self.long_work.iter().any(LongWork::is_nacked);

        let mut groups = BTreeMap::new();
        for Blocked { partition, records, is_fetch_late } in late {
            let obstacle = self.obstacle(partition);
            // A rebalance makes a batch fill again, with records that have already waited for the last one.
            if obstacle == Obstacle::Fetch && !is_fetch_late {
                continue;
            }
            let follows_long_work = match obstacle {
                Obstacle::Slots | Obstacle::Threads | Obstacle::Start => {
                    are_slots_hung || with_long_work.contains(&partition.name)
                }
                Obstacle::Order | Obstacle::Window | Obstacle::Other => with_long_work.contains(&partition.name),
                Obstacle::Loop | Obstacle::Fetch => has_nacked_record,
                _ => false,
            };
            let entry = groups.entry((obstacle, follows_long_work));
            let held = entry.or_insert_with(|| self.begin_group(obstacle, follows_long_work, partition));
            held.records += records;
            held.partition_count += 1;
            if held.partitions.len() < NAMED_PARTITIONS {
                held.partitions.push(partition.name.clone());
            }
        }

        let mut found: Vec<Held> = groups.into_values().collect();
        found.extend(self.behind_stuck_work());
        found.extend(self.lasting_waits());
        found.extend(self.lasting_output_wait());
        // A consumer that has left its group has no partitions.
        if self.sample.poll_loop.has_timed_out || self.sample.poll_loop.overrun.is_some() {
            found.push(Held { records: 1, ..Held::new(Obstacle::Loop, false) });
        }
        // The decision takes the last of a cause's entries for its evidence.
        found.sort_by_key(|held| held.records);
        found
    }

    fn begin_group(&self, obstacle: Obstacle, follows_long_work: bool, worst: &PartitionObservation) -> Held {
        let mut held = Held::new(obstacle, follows_long_work);
        match obstacle {
            Obstacle::Order => held.frequent_key = self.observer.frequent_key(worst.epoch),
            Obstacle::Fetch => held.leader = Some(self.leader(worst)),
            _ => {}
        }
        held
    }

    fn obstacle(&self, partition: &PartitionObservation) -> Obstacle {
        if partition.is_paused {
            Obstacle::Pause
        } else if partition.is_suspended {
            Obstacle::Other
        } else if let Some(run) = self.run {
            self.obstacle_in_run(partition, run)
        } else {
            self.obstacle_in_loop(partition)
        }
    }

    fn obstacle_in_run(&self, partition: &PartitionObservation, run: &RunObservation) -> Obstacle {
        let concurrency = run.policy.options.concurrency;
        let reserved = RESERVED_SLOTS.min(concurrency / 4);
        let are_slots_busy = run.busy_slots + reserved >= concurrency;
        // The other bindings start a thread or a task for each worker.
        let lacks_threads = self.sample.runtime == Runtime::C && run.is_unattended;
        match self.observer.obstacle(partition.epoch) {
            _ if run.worker_wait.is_some() => Obstacle::Wait,
            QueueObstacle::Wait => Obstacle::Wait,
            QueueObstacle::RetryDelay => Obstacle::RetryDelay,
            QueueObstacle::Outputs => Obstacle::Outputs,
            QueueObstacle::Other => Obstacle::Other,
            // The other partitions' backlogs may fill the buffer.
            QueueObstacle::Empty if are_slots_busy && self.observation.is_memory_contended => Obstacle::Slots,
            QueueObstacle::Empty => Obstacle::Fetch,
            QueueObstacle::Ready if lacks_threads && run.busy_slots < concurrency => Obstacle::Threads,
            QueueObstacle::Ready if are_slots_busy => Obstacle::Slots,
            QueueObstacle::Ready => Obstacle::Start,
            // Another ordering would not help without a free slot.
            QueueObstacle::Order if run.busy_slots >= concurrency => Obstacle::Slots,
            QueueObstacle::Order => Obstacle::Order,
            QueueObstacle::Window => Obstacle::Window,
        }
    }

    fn obstacle_in_loop(&self, partition: &PartitionObservation) -> Obstacle {
        let polls = &self.observation.polls;
        let is_waiting = polls.absence.is_none() && polls.found_nothing;
        let could_be_fetched = !partition.has_fetched_records && !self.observation.is_memory_contended;
        if polls.has_callback && polls.found_nothing {
            Obstacle::Other
        } else if is_waiting || could_be_fetched {
            Obstacle::Fetch
        } else if self.shared.health.coordinator_failure().is_some() {
            // The loop may be waiting for a commit.
            Obstacle::Other
        } else {
            Obstacle::Loop
        }
    }

    fn leader(&self, partition: &PartitionObservation) -> Leader {
        let status = self.shared.health.status();
        let failure = status.failures.get(&Operation::Partition(partition.name.clone()));
        Leader {
            address: status.leaders.get(&partition.name).cloned(),
            response_time: partition.fetch_time,
            failing: failure.map(|failure| failure.since.elapsed()),
        }
    }

    /// The stuck records, and the finished ones that cannot be committed before them.
    fn behind_stuck_work(&self) -> Option<Held> {
        let mut first_stuck = BTreeMap::new();
        for work in self.long_work.iter().filter(|work| work.is_stuck) {
            let offset = first_stuck.entry(&work.partition).or_insert(work.offset);
            *offset = work.offset.min(*offset);
        }
        if first_stuck.is_empty() {
            return None;
        }

        let mut held = Held::new(Obstacle::Other, true);
        for partition in &self.observation.partitions {
            if let Some(offset) = first_stuck.get(&partition.name) {
                held.records += partition.finished_end.saturating_sub(*offset).max(1);
            }
        }
        Some(held)
    }

    fn lasting_output_wait(&self) -> Option<Held> {
        let (_, age) = self.run?.output_wait.as_ref()?;
        (*age >= LATE).then(|| Held { records: 1, ..Held::new(Obstacle::Outputs, false) })
    }

    fn lasting_waits(&self) -> Option<Held> {
        let waits = self.run?.waits.filter(|waits| waits.age >= LATE)?;
        Some(Held { records: waits.count as u64, ..Held::new(Obstacle::Wait, false) })
    }
}
