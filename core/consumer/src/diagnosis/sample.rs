//! The measurements of one second, and the rates over several seconds.

use std::ops::AddAssign;
use std::sync::Arc;

use tokio::time::Duration;

use super::call_times::CallFigures;
use super::overruns::Overrun;
use super::profiler::{Profile, Question};
use super::runtime::Runtime;
use crate::handler::{Executor, FrequentKey, Ordering, Pings, WaitObservation};
use crate::place::Place;
use crate::types::TopicPartition;

/// The reason why a partition's next records have not reached the application when a sample is taken.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Obstacle {
    /// A record waits for a dependency, the failure budget or a worker process that can take it.
    Wait,
    /// The application has paused the partition.
    Pause,
    /// The records have not been fetched.
    Fetch,
    /// A poll loop is busy with other records.
    Loop,
    /// No slot is free.
    Slots,
    /// Slots are free, but every thread that the application has given the run is in a call.
    Threads,
    /// A record is ready and a slot is free, but no call has started.
    Start,
    /// The records follow one that is running.
    Order,
    /// The window is full of finished records, behind one that is running.
    Window,
    /// The records follow one that waits for the time of its retry.
    RetryDelay,
    /// Earlier records wait for their outputs to be acknowledged.
    Outputs,
    Other,
}

/// The partitions that have the same obstacle.
#[derive(Debug, Clone)]
pub(super) struct Held {
    pub(super) obstacle: Obstacle,
    /// A call that takes longer than usual, or a forgotten record, may be behind the obstacle.
    pub(super) follows_long_work: bool,
    /// The number of records that they hold back.
    pub(super) records: u64,
    pub(super) partition_count: usize,
    /// The first few of them, worst first.
    pub(super) partitions: Vec<TopicPartition>,
    /// Of the worst partition, if the obstacle is `Order`.
    pub(super) frequent_key: Option<FrequentKey>,
    /// Of the worst partition, if the obstacle is `Fetch`.
    pub(super) leader: Option<Leader>,
}

impl Held {
    pub(super) fn new(obstacle: Obstacle, follows_long_work: bool) -> Self {
        Self {
            obstacle,
            follows_long_work,
            records: 0,
            partition_count: 0,
            partitions: Vec::new(),
            frequent_key: None,
            leader: None,
        }
    }
}

#[derive(Debug, Clone)]
pub(super) struct Leader {
    pub(super) address: Option<String>,
    pub(super) response_time: Option<Duration>,
    /// How long the partition's fetches have been failing.
    pub(super) failing: Option<Duration>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum WorkKind {
    /// A handler's call, or several attempts with the same record.
    Call {
        worker: u64,
        has_timed_out: bool,
    },
    Unacknowledged,
    /// A loop keeps passing the record to `nack`.
    Nacked {
        count: u32,
    },
}

/// A record that takes longer than usual to finish.
#[derive(Debug, Clone)]
pub(super) struct LongWork {
    pub(super) partition: TopicPartition,
    pub(super) offset: u64,
    pub(super) age: Duration,
    pub(super) is_stuck: bool,
    pub(super) kind: WorkKind,
    pub(super) place: Option<Arc<Place>>,
}

impl LongWork {
    pub(super) fn worker(&self) -> Option<u64> {
        if let WorkKind::Call { worker, .. } = self.kind { Some(worker) } else { None }
    }

    pub(super) fn is_nacked(&self) -> bool {
        matches!(self.kind, WorkKind::Nacked { .. })
    }
}

#[derive(Debug, Clone, Copy)]
pub(super) struct RunSample {
    pub(super) executor: Executor,
    pub(super) ordering: Ordering,
    pub(super) concurrency: usize,
    /// The run has one slot, because it was given neither an ordering nor a concurrency.
    pub(super) is_sequential_by_default: bool,
    pub(super) busy_slots: usize,
    pub(super) has_batches: bool,
    pub(super) has_timeout: bool,
    pub(super) can_give_up: bool,
    pub(super) max_pending: usize,
    pub(super) rate_limit: Option<f64>,
    pub(super) waits: Option<WaitObservation>,
}

#[derive(Debug, Clone, Copy, Default)]
pub(super) struct LoopSample {
    /// The time for each record, once it is known.
    pub(super) pace: Option<Duration>,
    /// The time since the application last asked for records.
    pub(super) absence: Duration,
    /// The consumer has left its group, because the loop has exceeded `max_poll_interval_ms`.
    pub(super) has_timed_out: bool,
    /// It has exceeded that interval and returned, and has not kept the interval since.
    pub(super) overrun: Option<Overrun>,
    /// The number of records in its last batch, or 0 if it takes single records.
    pub(super) last_batch: usize,
}

/// The CPU that the application's code can have.
#[derive(Debug, Clone, Copy)]
pub(super) struct CpuLimit {
    pub(super) cores: f64,
    pub(super) has_quota: bool,
    /// Only one thread at a time can run that code.
    pub(super) is_single_threaded: bool,
    /// The system reports the CPU time of child processes.
    pub(super) includes_children: bool,
}

/// The amounts of a period, which add up over samples.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Totals {
    pub(super) time: Duration,
    pub(super) calls: u64,
    pub(super) call_seconds: f64,
    pub(super) failed_calls: u64,
    /// The part of `call_seconds` that went to the failed calls, and how many of those timed out or asked for a delay.
    pub(super) failure_time: Duration,
    pub(super) timeouts: u64,
    pub(super) throttled_calls: u64,
    /// The commits, and the time for which the application has waited for them.
    pub(super) commits: u64,
    pub(super) commit_time: Duration,
    /// The time in which partitions were late, and how far their positions moved.
    pub(super) late_time: Duration,
    pub(super) late_progress: u64,
    /// The time in which the CPU was measured, and its use. That happens only while the consumer is behind.
    pub(super) cpu_time: Duration,
    pub(super) cpu_used: Duration,
    pub(super) cpu_waited: Duration,
    pub(super) cpu_turns: u64,
    /// The time for which child processes have run, and an estimate of that for which they were ready to.
    pub(super) children_used: Duration,
    pub(super) children_runnable: Duration,
    pub(super) pings: Pings,
}

impl AddAssign for Totals {
    fn add_assign(&mut self, other: Self) {
        self.time += other.time;
        self.calls += other.calls;
        self.call_seconds += other.call_seconds;
        self.failed_calls += other.failed_calls;
        self.failure_time += other.failure_time;
        self.timeouts += other.timeouts;
        self.throttled_calls += other.throttled_calls;
        self.commits += other.commits;
        self.commit_time += other.commit_time;
        self.late_time += other.late_time;
        self.late_progress += other.late_progress;
        self.cpu_time += other.cpu_time;
        self.cpu_used += other.cpu_used;
        self.cpu_waited += other.cpu_waited;
        self.cpu_turns += other.cpu_turns;
        self.children_used += other.children_used;
        self.children_runnable += other.children_runnable;
        self.pings.sent += other.pings.sent;
        self.pings.delayed += other.pings.delayed;
        self.pings.waited += other.pings.waited;
    }
}

fn ratio(amount: f64, whole: f64) -> Option<f64> {
    (whole > 0.0).then(|| amount / whole)
}

impl Totals {
    pub(super) fn of(samples: &[Sample]) -> Self {
        let mut sum = Self::default();
        for sample in samples {
            sum += sample.totals;
        }
        sum
    }

    /// The mean time of a call.
    pub(super) fn call_time(&self) -> Option<Duration> {
        ratio(self.call_seconds.max(0.0), self.calls as f64).map(Duration::from_secs_f64)
    }

    pub(super) fn call_rate(&self) -> Option<f64> {
        ratio(self.calls as f64, self.time.as_secs_f64())
    }

    pub(super) fn failed_share(&self) -> Option<f64> {
        ratio(self.failed_calls as f64, self.calls as f64)
    }

    pub(super) fn successes(&self) -> u64 {
        self.calls.saturating_sub(self.failed_calls)
    }

    pub(super) fn success_rate(&self) -> f64 {
        ratio(self.successes() as f64, self.time.as_secs_f64()).unwrap_or(0.0)
    }

    /// The share of all calls' time that went to those that failed or timed out.
    pub(super) fn failure_time_share(&self) -> f64 {
        ratio(self.failure_time.as_secs_f64(), self.call_seconds).unwrap_or(0.0)
    }

    /// The share of the time in which the application was waiting for a commit.
    pub(super) fn commit_time_share(&self) -> f64 {
        ratio(self.commit_time.as_secs_f64(), self.time.as_secs_f64()).unwrap_or(0.0)
    }

    /// The records per second that the late partitions deliver.
    pub(super) fn late_rate(&self) -> Option<f64> {
        ratio(self.late_progress as f64, self.late_time.as_secs_f64())
    }

    pub(super) fn cores_used(&self) -> Option<f64> {
        ratio(self.cpu_used.as_secs_f64(), self.cpu_time.as_secs_f64())
    }

    /// The mean number of threads that were waiting for a core.
    pub(super) fn cores_awaited(&self) -> f64 {
        ratio(self.cpu_waited.as_secs_f64(), self.cpu_time.as_secs_f64()).unwrap_or(0.0)
    }

    /// The mean seconds that a thread has waited for a core each time that it woke up.
    pub(super) fn wake_up_seconds(&self) -> f64 {
        ratio(self.cpu_waited.as_secs_f64(), self.cpu_turns as f64).unwrap_or(0.0)
    }

    /// The mean seconds that the handlers' event loop has left a ping unanswered.
    pub(super) fn answer_seconds(&self) -> f64 {
        ratio(self.pings.waited.as_secs_f64(), self.pings.sent.into()).unwrap_or(0.0)
    }

    pub(super) fn children_cores_used(&self) -> f64 {
        ratio(self.children_used.as_secs_f64(), self.cpu_time.as_secs_f64()).unwrap_or(0.0)
    }

    /// The mean number of child processes that were running, or waiting for a core.
    pub(super) fn children_runnable(&self) -> f64 {
        ratio(self.children_runnable.as_secs_f64(), self.cpu_time.as_secs_f64()).unwrap_or(0.0)
    }

    /// The share of the pings that the handlers' event loop or runtime has answered late. It is no share of time.
    pub(super) fn delayed_ping_share(&self) -> f64 {
        ratio(self.pings.delayed.into(), self.pings.sent.into()).unwrap_or(0.0)
    }
}

#[derive(Debug, Clone, Default)]
pub(super) struct Sample {
    pub(super) runtime: Runtime,
    pub(super) totals: Totals,
    /// The age of the oldest record that the application has not received.
    pub(super) backlog: Option<Duration>,
    /// The part of that age which neither a filling batch nor one usual call explains.
    pub(super) delay: Duration,
    /// The lag of the late partitions, and the records that arrive there per second.
    pub(super) late_lag: u64,
    pub(super) late_arrival_rate: Option<f64>,
    pub(super) arrival_rate: Option<f64>,
    pub(super) partition_count: usize,
    /// Empty while the consumer keeps up.
    pub(super) held: Vec<Held>,
    /// The oldest, how many there are, and how many of them are stuck.
    pub(super) long_work: Option<LongWork>,
    pub(super) long_count: usize,
    pub(super) stuck_count: usize,
    pub(super) stuck_workers: Vec<u64>,
    /// `None` for polls and loops.
    pub(super) run: Option<RunSample>,
    /// Empty while the consumer keeps up.
    pub(super) calls: CallFigures,
    /// Why no worker process can take a call.
    pub(super) worker_wait: Option<String>,
    /// The partition of an output topic that has been slowest, and for how long it has acknowledged nothing.
    pub(super) output_wait: Option<(TopicPartition, Duration)>,
    /// A producer's open transaction holds back records.
    pub(super) has_withheld_records: bool,
    pub(super) poll_loop: LoopSample,
    pub(super) cpu_limit: Option<CpuLimit>,
    pub(super) profile: Profile,
}

impl Sample {
    pub(super) fn is_behind(&self) -> bool {
        !self.held.is_empty()
    }

    pub(super) fn has_executor(&self, executor: Executor) -> bool {
        self.run.is_some_and(|run| run.executor == executor)
    }

    /// The calls whose places the next sample needs. `None` unless the application's code holds back records, so that a
    /// paused or waiting service stays idle.
    pub(super) fn question(&self) -> Option<Question> {
        use Obstacle::{Loop, Order, Slots, Start, Threads, Window};
        let is_busy =
            self.held.iter().any(|held| matches!(held.obstacle, Loop | Slots | Threads | Start | Order | Window));
        // Reading the stack of a worker process interrupts it with a signal, so only its stuck calls are worth that.
        let includes_calls = self.run.is_some() && !self.has_executor(Executor::Processes);
        (is_busy || !self.stuck_workers.is_empty())
            .then(|| Question { stuck_workers: self.stuck_workers.clone(), includes_calls })
    }

    pub(super) fn stuck_work(&self) -> Option<&LongWork> {
        self.long_work.as_ref().filter(|work| work.is_stuck)
    }
}

/// The last `count` samples, or all if there are fewer.
pub(super) fn last(samples: &[Sample], count: usize) -> &[Sample] {
    &samples[samples.len().saturating_sub(count)..]
}
