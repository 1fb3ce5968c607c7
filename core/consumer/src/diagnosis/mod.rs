//! Finds out why a consumer falls behind. It only observes, so it changes neither scheduling nor readiness.
//!
//! Once a second, the `sampler` notes which partitions are *late*, and `obstacles` what holds back each of them. The
//! histories that this needs are in `backlog`, `call_times`, `long_work`, `loop_pace` and `overruns`. While partitions are
//! late, the `profiler` asks the binding where the calls are. The `decision` is a pure function of the last samples, `detail`
//! puts it into words, and `report` keeps the result.
//!
//! Brokers send no timestamps, so the sampler notes when each end offset became known. A partition is late if its
//! position is below its end offset of 10 s before. That time grows by a batch's `max_wait`, and by twice the mean time
//! of a call, because a rebalance repeats a call. Sampling sends no request and ends no lease.
//!
//! Each sample gives each late partition one obstacle, weighted by its lag. With key ordering, that is the obstacle of
//! the longest lane, or of the first unfinished record if the window is mostly finished records. A rebalance callback,
//! a dead letter and a session that may have expired all count as `unknown`.
//!
//! A rate limit, the CPU, a blocked event loop and failing calls look like busy slots or too few lanes. The decision
//! therefore tests for them in that order. The CPU and the event loop are measured only while the consumer is behind,
//! and an idle run's loop is not woken. Only Linux reports the quota, the descendants' time and the time that threads
//! wait for a core. That wait counts as use, so that a busy machine does not hide a computing handler. If the process
//! gets very little of a core, the evidence fits many sleeping threads as well, and the cause is `unknown`.
//!
//! The detail advises no number of slots if even the quickest calls have become much slower, or if their main place is
//! a known pool, lock or retry. The concurrency does not adapt by itself: members that probe their rate overload a pool
//! that they share, and members that follow their latency starve on uneven work.
//!
//! Only Python reports places. It reads threads' frames in native code without releasing the GIL, and lets an event
//! loop read its own tasks. A busy event loop's tasks all wait at innocent lines, so its thread is sampled instead.

mod backlog;
mod bottleneck;
mod call_times;
mod decision;
mod detail;
mod long_work;
mod loop_pace;
mod obstacles;
mod overruns;
mod profiler;
mod report;
mod runtime;
mod sample;
mod sampler;
mod stack_log;

use std::sync::Arc;

use tokio::time::{Duration, Instant, sleep_until};

use crate::handler::RunObserver;
use crate::logging::QuietMutex;
use crate::shared::Shared;
use crate::types::State;
pub(crate) use bottleneck::Bottleneck;
use profiler::Profiler;
pub use profiler::{PlaceRequest, Subject};
pub(crate) use report::Report;
use report::Reporter;
#[cfg(feature = "monitoring")]
pub(crate) use report::Trend;
pub use runtime::Runtime;
use sampler::Sampler;

const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);

/// The number of samples that a decision uses.
const WINDOW: usize = 20;

/// A partition is late if a record has been known for this long, and the application has not received it.
const LATE: Duration = Duration::from_secs(10);

/// How often the handlers' executor is pinged between two samples, while the consumer is behind.
const PINGS_PER_SAMPLE: u32 = 10;

/// The state that the consumer's handles share with the task that takes the samples.
#[derive(Default)]
pub(crate) struct Diagnosis {
    run: QuietMutex<RunObserver>,
    runtime: QuietMutex<Runtime>,
    pub(crate) profiler: Profiler,
    report: QuietMutex<Report>,
}

impl Diagnosis {
    pub(crate) fn watch_run(&self, run: RunObserver) {
        *self.run.lock() = run;
    }

    pub(crate) fn declare_runtime(&self, runtime: Runtime) {
        *self.runtime.lock() = runtime;
    }

    /// The result of the last sample.
    pub(crate) fn report(&self) -> Report {
        self.report.lock().clone()
    }

    /// Takes samples from the consumer's start until it stops or closes.
    pub(crate) async fn run(self: Arc<Self>, shared: Arc<Shared>) {
        if wait_for_state(&shared, |state| state != State::New).await != State::Closed {
            tokio::select! {
                biased;
                _ = wait_for_state(&shared, |state| matches!(state, State::Closing | State::Closed)) => {}
                () = self.take_samples(&shared) => {}
            }
        }
        *self.report.lock() = Report::default();
    }

    async fn take_samples(&self, shared: &Shared) {
        let mut sampler = Sampler::new();
        let mut reporter = Reporter::default();
        let mut question = None;
        loop {
            let run = self.run.lock().clone();
            let end = Instant::now() + SAMPLE_INTERVAL;
            if reporter.is_behind() {
                let asking = self.profiler.ask_until(end, question.as_ref(), &*shared.environment.randomness);
                futures_util::future::join(ping_until(end, &run), asking).await;
            } else {
                sleep_until(end).await;
            }

            let observation = shared.delivery.observer.observe();
            if observation.is_ending {
                return;
            }
            let run = self.run.lock().clone();
            let runtime = *self.runtime.lock();
            let sample = sampler.take(&observation, &run, shared, runtime, &self.profiler);
            question = sample.question();
            let report = reporter.add(sample, observation.state, &shared.settings);
            *self.report.lock() = report;
        }
    }
}

async fn ping_until(end: Instant, run: &RunObserver) {
    while Instant::now() < end {
        let due = end.min(Instant::now() + SAMPLE_INTERVAL / PINGS_PER_SAMPLE);
        sleep_until(due).await;
        run.ping(due.elapsed());
    }
}

async fn wait_for_state(shared: &Shared, is_wanted: impl Fn(State) -> bool) -> State {
    loop {
        let changed = shared.delivery.lifecycle.state_changed();
        let state = shared.delivery.observer.state();
        if is_wanted(state) {
            return state;
        }
        changed.await;
    }
}
