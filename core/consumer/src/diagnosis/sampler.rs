//! Turns the state of the delivery buffer, the scheduler and the CPU into one [`Sample`].

use std::collections::{BTreeMap, BTreeSet};

use tokio::time::{Duration, Instant};

use super::LATE;
use super::backlog::Backlog;
use super::call_times::{Arrivals, CallTimes};
use super::decision::CAUGHT_UP_DELAY;
use super::long_work::{FirstOpen, LongAcks, LongCalls, nacked_record};
use super::loop_pace::LoopPace;
use super::obstacles::{Blocked, ObstacleSearch};
use super::overruns::Overruns;
use super::profiler::{Profiler, Subject};
use super::runtime::Runtime;
use super::sample::{CpuLimit, LongWork, LoopSample, RunSample, Sample, Totals};
use crate::cpu::CpuReading;
use crate::delivery::Observation;
use crate::handler::{Pings, RunObservation, RunObserver};
use crate::shared::Shared;
use crate::types::TopicPartition;

/// How long the history of a lost partition is kept, because a rebalance often returns it.
const RETENTION: Duration = Duration::from_secs(60);

#[derive(Default)]
struct PartitionHistory {
    backlog: Backlog,
    first_open: FirstOpen,
}

/// The counters of the previous sample.
#[derive(Default)]
struct Counters {
    calls: u64,
    call_seconds: f64,
    failed_calls: u64,
    commits: u64,
    commit_time: Duration,
    pings: Pings,
    cpu: Option<CpuReading>,
}

pub(super) struct Sampler {
    sampled_at: Instant,
    partitions: BTreeMap<TopicPartition, PartitionHistory>,
    lost: BTreeMap<TopicPartition, (Instant, PartitionHistory)>,
    counters: Counters,
    long_calls: LongCalls,
    long_acks: LongAcks,
    loop_pace: LoopPace,
    overruns: Overruns,
    call_times: CallTimes,
}

impl Sampler {
    pub(super) fn new() -> Self {
        Self {
            sampled_at: Instant::now(),
            partitions: BTreeMap::new(),
            lost: BTreeMap::new(),
            counters: Counters::default(),
            long_calls: LongCalls::default(),
            long_acks: LongAcks::default(),
            loop_pace: LoopPace::default(),
            overruns: Overruns::default(),
            call_times: CallTimes::default(),
        }
    }

    pub(super) fn take(
        &mut self,
        observation: &Observation,
        observer: &RunObserver,
        shared: &Shared,
        runtime: Runtime,
        profiler: &Profiler,
    ) -> Sample {
        let now = Instant::now();
        let run = observer.observe();
        let mut sample = Sample {
            runtime,
            totals: self.count(observation, run.as_ref(), shared, now),
            partition_count: observation.partitions.len(),
            run: run.as_ref().map(run_sample),
            worker_wait: run.as_ref().and_then(|run| run.worker_wait.clone()),
            output_wait: run.as_ref().and_then(|run| run.output_wait.clone()),
            has_withheld_records: observation.partitions.iter().any(|partition| partition.is_withheld),
            ..Sample::default()
        };
        self.follow_assignment(observation, now);

        let long_work = match &run {
            Some(run) => self.long_calls.update(&run.calls, observation, now),
            None => self.watch_loop(observation, shared.settings.max_poll_interval(), &mut sample, now),
        };
        sample.long_count = long_work.len();
        sample.stuck_count = long_work.iter().filter(|work| work.is_stuck).count();
        sample.long_work = long_work.iter().max_by_key(|work| (work.is_stuck, work.is_nacked(), work.age)).cloned();
        add_places(&mut sample, &long_work, profiler, now);

        let usual_delay = self.usual_delay(observation, run.as_ref());
        let late = self.update_backlogs(observation, usual_delay, &mut sample, now);
        self.time_calls(run.as_ref(), &late, &mut sample);
        let search =
            ObstacleSearch { observation, run: run.as_ref(), observer, shared, long_work: &long_work, sample: &sample };
        sample.held = search.find(late);

        self.measure_cpu(&mut sample, shared);
        sample
    }

    /// Returns what has happened since the previous sample.
    fn count(
        &mut self,
        observation: &Observation,
        run: Option<&RunObservation>,
        shared: &Shared,
        now: Instant,
    ) -> Totals {
        let counters = Counters {
            calls: observation.handler_seconds.count(),
            call_seconds: observation.handler_seconds.sum(),
            failed_calls: observation.handler_failures,
            commits: shared.health.status().commits,
            commit_time: observation.polls.commit_time,
            pings: run.map(|run| run.pings).unwrap_or_default(),
            cpu: self.counters.cpu,
        };
        let before = &self.counters;
        let mut totals = Totals {
            time: now - self.sampled_at,
            calls: counters.calls - before.calls,
            call_seconds: counters.call_seconds - before.call_seconds,
            failed_calls: counters.failed_calls - before.failed_calls,
            commits: counters.commits - before.commits,
            commit_time: counters.commit_time - before.commit_time,
            // Each run counts its pings from zero.
            pings: Pings {
                sent: counters.pings.sent.saturating_sub(before.pings.sent),
                delayed: counters.pings.delayed.saturating_sub(before.pings.delayed),
                waited: counters.pings.waited.saturating_sub(before.pings.waited),
            },
            ..Totals::default()
        };
        for log in run.iter().flat_map(|run| run.ended_calls.values()) {
            totals.failure_time += log.failure_time;
            totals.timeouts += log.timeouts;
            totals.throttled_calls += log.throttled_calls;
        }
        self.counters = counters;
        self.sampled_at = now;
        totals
    }

    /// Makes `partitions` have exactly the observed ones.
    fn follow_assignment(&mut self, observation: &Observation, now: Instant) {
        self.lost.retain(|_, (lost_at, _)| now - *lost_at < RETENTION);
        let names = observation.partitions.iter().map(|partition| &partition.name);
        if self.partitions.keys().eq(names.clone()) {
            return;
        }

        for (name, history) in std::mem::take(&mut self.partitions) {
            self.lost.insert(name, (now, history));
        }
        for name in names {
            let history = self.lost.remove(name).map(|(_, history)| history);
            self.partitions.insert(name.clone(), history.unwrap_or_default());
        }
        let topics: BTreeSet<_> = self.partitions.keys().chain(self.lost.keys()).map(|name| &name.topic).collect();
        self.call_times.retain_topics(|topic| topics.contains(topic));
    }

    /// Updates what is known about polls and loops, and returns the records that the application has forgotten or keeps
    /// sending back.
    fn watch_loop(
        &mut self,
        observation: &Observation,
        max_poll_interval: Duration,
        sample: &mut Sample,
        now: Instant,
    ) -> Vec<LongWork> {
        let polls = &observation.polls;
        self.loop_pace.update(polls, sample.totals.time, now);
        self.overruns.update(polls, max_poll_interval);
        sample.poll_loop = LoopSample {
            pace: self.loop_pace.per_record,
            absence: polls.absence.unwrap_or_default(),
            has_timed_out: polls.has_timed_out,
            overrun: self.overruns.last,
            last_batch: polls.last_batch,
        };

        let mut work: Vec<_> =
            observation.partitions.iter().filter_map(|partition| nacked_record(partition, now)).collect();
        if polls.uses_acks {
            for (history, partition) in self.partitions.values_mut().zip(&observation.partitions) {
                work.extend(self.long_acks.update(&mut history.first_open, partition, polls, max_poll_interval, now));
            }
            self.long_acks.end_sample();
        }
        work
    }

    /// Notes the calls that have ended. Adds their figures to the sample if partitions are `late`.
    fn time_calls(&mut self, run: Option<&RunObservation>, late: &[Blocked<'_>], sample: &mut Sample) {
        let Some(run) = run else {
            // The next run may have another handler.
            self.call_times = CallTimes::default();
            return;
        };
        self.call_times.add(&run.ended_calls, sample.delay < CAUGHT_UP_DELAY);
        if late.is_empty() {
            return;
        }

        let mut arrivals = Arrivals::new();
        for (name, history) in &self.partitions {
            add_rate(arrivals.entry(name.topic.clone()).or_default(), history.backlog.arrival_rate);
        }
        let late_topics = late.iter().map(|blocked| &blocked.partition.name.topic).collect();
        sample.calls = self.call_times.figures(&arrivals, &late_topics, run.policy.options.concurrency);
    }

    /// How long a record may wait in a healthy service: for its batch to fill, and for one call, which a rebalance repeats.
    fn usual_delay(&self, observation: &Observation, run: Option<&RunObservation>) -> Duration {
        let Some(run) = run else { return observation.polls.batch_wait.saturating_add(2 * self.loop_pace.usual()) };
        let batch_wait = run.policy.batching.map_or(Duration::ZERO, |batching| batching.max_wait);
        let oldest_call = || run.calls.iter().map(|call| call.age).max();
        let call_time = observation.finished_seconds.mean().or_else(oldest_call).unwrap_or_default();
        batch_wait.saturating_add(2 * call_time)
    }

    /// Adds the backlogs and the arrival rates to the sample, and returns the late partitions with their lag.
    fn update_backlogs<'a>(
        &mut self,
        observation: &'a Observation,
        usual_delay: Duration,
        sample: &mut Sample,
        now: Instant,
    ) -> Vec<Blocked<'a>> {
        let mut late = Vec::new();
        for (history, partition) in self.partitions.values_mut().zip(&observation.partitions) {
            let backlog = &mut history.backlog;
            backlog.update(partition, now);
            add_rate(&mut sample.arrival_rate, backlog.arrival_rate);

            let Some(age) = backlog.age(now) else { continue };
            let delay = age.saturating_sub(usual_delay);
            sample.backlog = sample.backlog.max(Some(age));
            sample.delay = sample.delay.max(delay);
            if delay >= LATE {
                sample.late_lag += backlog.lag;
                sample.totals.late_time = sample.totals.time;
                sample.totals.late_progress += backlog.progress;
                add_rate(&mut sample.late_arrival_rate, backlog.arrival_rate);
                let is_fetch_late = backlog.age_at(partition.fetched, now) >= Some(LATE);
                late.push(Blocked { partition, records: backlog.lag, is_fetch_late });
            }
        }
        late
    }

    /// Reading the CPU's figures opens files, so it happens only while the consumer is behind.
    fn measure_cpu(&mut self, sample: &mut Sample, shared: &Shared) {
        let reading = if sample.is_behind() { (shared.environment.cpu_meter)() } else { None };
        let before = std::mem::replace(&mut self.counters.cpu, reading);
        let Some(before) = before else { return };
        let Some(reading) = reading else { return };

        sample.totals.cpu_time = sample.totals.time;
        sample.totals.cpu_used = reading.used.saturating_sub(before.used);
        // The sum falls when a thread ends.
        sample.totals.cpu_waited = reading.waited.saturating_sub(before.waited);
        sample.totals.cpu_turns = reading.turns.saturating_sub(before.turns);

        if let Some((earlier, children)) = before.children.zip(reading.children) {
            sample.totals.children_used = children.used.saturating_sub(earlier.used);
            sample.totals.children_runnable = sample.totals.time * children.runnable;
        }

        let includes_children = reading.children.is_some();
        let is_single_threaded = sample.runtime.is_single_threaded(sample.run.is_some());
        sample.cpu_limit = Some(CpuLimit {
            cores: reading.cores,
            has_quota: reading.has_quota,
            is_single_threaded,
            includes_children,
        });
    }
}

fn add_places(sample: &mut Sample, long_work: &[LongWork], profiler: &Profiler, now: Instant) {
    sample.profile = profiler.profile(now);
    sample.stuck_workers = long_work.iter().filter(|work| work.is_stuck).filter_map(LongWork::worker).collect();

    let Some(work) = &mut sample.long_work else { return };
    let Some(worker) = work.worker() else { return };
    // A blocked event loop cannot say where its tasks wait, and is itself the reason why they do.
    work.place = profiler.latest_place(Subject::Call(worker), now).or_else(|| sample.profile.loop_place.clone());
}

fn add_rate(sum: &mut Option<f64>, rate: Option<f64>) {
    if let Some(rate) = rate {
        *sum.get_or_insert(0.0) += rate;
    }
}

fn run_sample(run: &RunObservation) -> RunSample {
    let policy = &run.policy;
    RunSample {
        executor: run.executor,
        ordering: policy.options.ordering,
        concurrency: policy.options.concurrency,
        is_sequential_by_default: policy.options.concurrency == 1 && !policy.options.is_given("concurrency"),
        busy_slots: run.busy_slots,
        has_batches: policy.batching.is_some(),
        has_timeout: policy.options.handler_timeout.is_some(),
        can_give_up: policy.can_give_up(),
        max_pending: policy.max_pending,
        rate_limit: policy.options.max_calls_per_second,
        waits: run.waits,
    }
}
