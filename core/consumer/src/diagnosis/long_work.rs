//! Finds the records that take far longer than usual to finish: in calls, without an acknowledgement, or through `nack`.

use std::collections::BTreeMap;

use tokio::time::{Duration, Instant};

use super::SAMPLE_INTERVAL;
use super::sample::{LongWork, WorkKind};
use crate::delivery::{Nacks, Observation, PartitionObservation, PollObservation};
use crate::handler::CallObservation;
use crate::histogram::Histogram;
use crate::types::TopicPartition;

/// Work that has lasted this long, and longer than usual, may turn out to be stuck.
const MIN_LONG: Duration = Duration::from_secs(5);

const MIN_STUCK: Duration = Duration::from_secs(20);

/// Stuck work has lasted this many times as long as usual.
const STUCK_FACTOR: u32 = 3;

/// The limit while no work has finished, so that nothing is usual yet.
const FIRST_STUCK: Duration = Duration::from_secs(60);

/// A stuck record that gets another call within this time, after a timeout or a rebalance, is still stuck.
const STUCK_MEMORY: Duration = Duration::from_secs(30);

/// A long record stays so for this time between two attempts, as long as it holds up its partition's commits.
const BETWEEN_ATTEMPTS: Duration = Duration::from_secs(4);

/// A record that was passed to `nack` less often may just have met a passing failure.
const MIN_NACKS: u32 = 3;

/// A time that 99 % of the finished work has not exceeded.
fn usual(durations: &Histogram) -> Option<Duration> {
    let count = durations.count();
    let mean = durations.mean()?;
    let (highest_bound, _) = durations.buckets().last()?;
    match durations.buckets().find(|(_, below)| 100 * below >= 99 * count) {
        Some((bound, _)) => Some(Duration::from_secs_f64(bound)),
        None => Some(mean.max(Duration::from_secs_f64(highest_bound))),
    }
}

fn is_long(age: Duration, usual: Option<Duration>) -> bool {
    age >= MIN_LONG.max(usual.unwrap_or_default())
}

fn is_stuck(age: Duration, usual: Option<Duration>) -> bool {
    age >= usual.map_or(FIRST_STUCK, |usual| MIN_STUCK.max(STUCK_FACTOR * usual))
}

struct SeenCall {
    /// When the call would have started, had all its attempts been one call.
    since: Instant,
    last_seen: Instant,
    is_stuck: bool,
    kind: WorkKind,
}

impl SeenCall {
    fn update(&mut self, call: &CallObservation, now: Instant) {
        // The previous sample would have listed an older call.
        let age = call.age.min(2 * SAMPLE_INTERVAL);
        let gap = (now - self.last_seen).saturating_sub(age);
        if !gap.is_zero() && !self.is_stuck {
            // The delay before a retry has its own cause.
            self.since = if call.continues_attempt { self.since + gap } else { now - age };
        }
        self.last_seen = now;
        self.kind = kind_of(call);
    }
}

fn kind_of(call: &CallObservation) -> WorkKind {
    WorkKind::Call { worker: call.worker, has_timed_out: call.follows_timeout }
}

#[derive(Default)]
pub(super) struct LongCalls {
    seen: BTreeMap<(TopicPartition, u64), SeenCall>,
    finished: Histogram,
    /// The mean time of the calls that finished last, which shows a new usual time much sooner than `finished` does.
    latest: Option<Duration>,
}

impl LongCalls {
    /// Returns the long ones of the running `calls`, and of those that are between two attempts.
    pub(super) fn update(
        &mut self,
        calls: &[CallObservation],
        observation: &Observation,
        now: Instant,
    ) -> Vec<LongWork> {
        let finished = &observation.finished_seconds;
        self.latest = finished.without(&self.finished).mean().or(self.latest);
        self.finished.clone_from(finished);

        for call in calls {
            let since = now - call.age.min(2 * SAMPLE_INTERVAL);
            let first_seen = SeenCall { since, last_seen: now, is_stuck: false, kind: kind_of(call) };
            self.seen.entry((call.partition.clone(), call.offset)).or_insert(first_seen).update(call, now);
        }
        self.seen.retain(|_, seen| now - seen.last_seen < STUCK_MEMORY);

        let usual = usual(finished).max(self.latest);
        let mut long = Vec::new();
        for ((partition, offset), seen) in &mut self.seen {
            let is_running = seen.last_seen == now;
            let is_recent = now - seen.last_seen < BETWEEN_ATTEMPTS;
            let is_unfinished = is_running || (is_recent && is_first_open(observation, partition, *offset));
            if !is_unfinished {
                continue;
            }
            let age = seen.last_seen - seen.since;
            seen.is_stuck |= is_stuck(age, usual);
            if seen.is_stuck || is_long(age, usual) {
                let SeenCall { is_stuck, kind, .. } = *seen;
                long.push(LongWork { partition: partition.clone(), offset: *offset, age, is_stuck, kind, place: None });
            }
        }
        long
    }
}

fn is_first_open(observation: &Observation, partition: &TopicPartition, offset: u64) -> bool {
    let index = observation.partitions.binary_search_by(|observed| observed.name.cmp(partition));
    index.is_ok_and(|index| observation.partitions[index].first_open == Some(offset))
}

/// Returns the partition's record that a loop keeps sending back, if it has done so for long.
pub(super) fn nacked_record(partition: &PartitionObservation, now: Instant) -> Option<LongWork> {
    let Nacks { offset, count, first, last } = partition.nacks.filter(|nacks| nacks.count >= MIN_NACKS)?;
    // The loop may sleep before each attempt.
    let mean_interval = (last - first) / (count - 1);
    let is_ongoing = now - last <= MIN_LONG.max(2 * mean_interval);
    let age = last - first;
    let kind = WorkKind::Nacked { count };
    let work =
        LongWork { partition: partition.name.clone(), offset, age, is_stuck: age >= MIN_STUCK, kind, place: None };
    (is_ongoing && age >= MIN_LONG).then_some(work)
}

/// A partition's first unacknowledged record, and since when it has been the first.
#[derive(Default)]
pub(super) struct FirstOpen {
    record: Option<(u64, Instant)>,
    finished_end: u64,
}

#[derive(Default)]
pub(super) struct LongAcks {
    /// For how long records have held up their partitions' commits, as far as the samples show.
    durations: Histogram,
    /// The longest such time that has ended since the last sample.
    latest: Option<Duration>,
}

impl LongAcks {
    /// Returns the partition's first unacknowledged record if the application seems to have forgotten it.
    pub(super) fn update(
        &mut self,
        first: &mut FirstOpen,
        partition: &PartitionObservation,
        polls: &PollObservation,
        max_poll_interval: Duration,
        now: Instant,
    ) -> Option<LongWork> {
        let ended = first.record.take_if(|(offset, _)| partition.first_open != Some(*offset));
        let has_finished = partition.finished_end > first.finished_end;
        first.finished_end = partition.finished_end;
        match ended {
            Some((offset, since)) if offset < partition.finished_end => {
                self.latest = self.latest.max(Some(now - since));
            }
            _ if has_finished => self.latest = self.latest.max(Some(Duration::ZERO)),
            _ => {}
        }

        let (offset, since) = *first.record.get_or_insert((partition.first_open?, now));
        let age = now - since;
        // A sink may acknowledge all its records at once, and rarely. Only a later acknowledgement shows that it has left one out.
        let is_passed_over = offset < partition.finished_end;
        // A loop that is still working through the record's batch has forgotten nothing.
        let is_overdue = age >= max_poll_interval && polls.absence.is_none_or(|absence| absence < age / 2);
        let is_stuck = (is_passed_over || is_overdue) && is_stuck(age, usual(&self.durations));
        let kind = WorkKind::Unacknowledged;
        is_stuck.then(|| LongWork { partition: partition.name.clone(), offset, age, is_stuck, kind, place: None })
    }

    /// Call it once all partitions are updated.
    pub(super) fn end_sample(&mut self) {
        if let Some(duration) = self.latest.take() {
            self.durations.observe(duration);
        }
    }
}
