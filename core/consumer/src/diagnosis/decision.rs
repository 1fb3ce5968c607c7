//! Names the cause that holds back the most records. This is a pure function of the last samples.

use std::collections::BTreeMap;

use tokio::time::Duration;

use super::WINDOW;
use super::bottleneck::Bottleneck;
use super::sample::{CpuLimit, Held, LongWork, Obstacle, Sample, Totals, last};
use crate::handler::Executor;

/// A cause is first named once this many samples are behind. A burst that is worked off sooner has none.
const MIN_BEHIND: usize = 5;

/// A cause must appear in one of this many samples. After a poll has taken all known records, the next ones need 10 s to
/// be late again.
const RECENT: usize = 14;

/// The consumer has caught up once this many samples in a row have had no longer delay than `CAUGHT_UP_DELAY`.
const CAUGHT_UP: usize = 5;
pub(super) const CAUGHT_UP_DELAY: Duration = Duration::from_secs(2);

/// Work stays stuck for this many samples, which bridges the time between a timeout and the next attempt.
const STILL_STUCK: usize = 4;

/// Another cause replaces the previous one only if it holds back this many times as many records.
const MARGIN: f64 = 1.5;

/// A resource is exhausted from this share on, and stays so down to `STILL_EXHAUSTED`.
const EXHAUSTED: f64 = 0.85;
const STILL_EXHAUSTED: f64 = 0.7;

/// A busy event loop computes if it has at least this share of a core. Otherwise it is blocked.
const COMPUTING: f64 = 0.6;
const STILL_COMPUTING: f64 = 0.5;

/// On a busy machine, a process that gets less than this share of a core may be computing or only waking up.
const MIN_GRANTED: f64 = 0.35;

/// On a busy machine, an idle event loop answers late too, because a ping wakes several threads in turn. The loop is busy
/// only if its answers take this many times as long as a wake-up, or at least `SURELY_BUSY` seconds.
const WAKE_UPS_PER_PING: f64 = 6.0;
const SURELY_BUSY: f64 = 0.05;

/// Failed calls are the cause from this share of all calls or their time on, and stay so down to `STILL_FAILING`.
const FAILING: f64 = 0.4;
const STILL_FAILING: f64 = 0.3;

/// Time in the run queue counts as use up to this many times the real use. Threads that mostly sleep wait for a core at
/// each wake-up, without needing one.
const MAX_WAIT_FACTOR: f64 = 3.0;

/// Code that uses more cores than this is evidently not limited to one. The engine's own threads need the excess.
pub(super) const MAX_SINGLE_CORE: f64 = 1.4;

#[derive(Debug, Clone, Copy)]
pub(super) struct Decision<'a> {
    pub(super) bottleneck: Bottleneck,
    /// The latest evidence for it.
    pub(super) held: &'a Held,
    pub(super) sample: &'a Sample,
    /// The oldest work that is stuck, even if another cause holds back more records.
    pub(super) stuck: Option<&'a LongWork>,
    pub(super) is_executor_busy: bool,
    pub(super) is_core_full: bool,
}

/// `samples` are the last [`WINDOW`] ones, oldest first. `previous` is the last decision, which is preferred so that the
/// result does not flicker. Returns `None` while the consumer keeps up, or the cause is not clear yet.
pub(super) fn decide(samples: &[Sample], previous: Option<Bottleneck>) -> Option<Decision<'_>> {
    let latest = samples.last()?;
    let stuck = last(samples, STILL_STUCK).iter().rev().find_map(Sample::stuck_work);
    let behind_count = samples.iter().filter(|sample| sample.is_behind()).count();
    let is_behind = match previous {
        _ if stuck.is_some() => true,
        Some(_) => !has_caught_up(samples),
        None => latest.is_behind() && behind_count >= MIN_BEHIND,
    };
    if !is_behind {
        return None;
    }

    let limits = Limits::find(samples, previous);
    // Until a long call ends or counts as stuck, its partition looks like one that only needs more calls at once.
    let is_suspected = stuck.is_none() && latest.long_work.is_some() && previous.is_none() && behind_count < WINDOW;
    // A record that times out again and again is stuck. If several take turns at that, none of them is the cause.
    let are_many_failing = limits.is_failing && last(samples, STILL_STUCK).iter().any(|sample| sample.long_count > 1);
    let waits = latest.run.and_then(|run| run.waits);
    let is_outage_assumed = waits.is_some_and(|waits| waits.assumed_outage_left.is_some());
    let cause_of = |held: &Held| match held.obstacle {
        // The failing calls are then those of the outage, and fewer retries would not help.
        obstacle if is_outage_assumed && limits.cause_of(obstacle) == Bottleneck::Retries => Bottleneck::Waiting,
        Obstacle::Slots if are_many_failing => limits.cause_of(Obstacle::Slots),
        _ if held.follows_long_work && (stuck.is_some() || is_suspected) => Bottleneck::Stuck,
        obstacle => limits.cause_of(obstacle),
    };

    let mut records = BTreeMap::<Bottleneck, f64>::new();
    for held in samples.iter().flat_map(|sample| &sample.held) {
        let cause = cause_of(held);
        let weight = if Some(cause) == previous { MARGIN } else { 1.0 };
        *records.entry(cause).or_default() += weight * held.records as f64;
    }

    let recent = last(samples, RECENT).iter().flat_map(|sample| sample.held.iter().map(move |held| (sample, held)));
    // Of equal entries, this takes the last, which is the latest evidence.
    let (sample, held) = recent.max_by(|(_, a), (_, b)| records[&cause_of(a)].total_cmp(&records[&cause_of(b)]))?;
    let bottleneck = cause_of(held);
    if bottleneck == Bottleneck::Stuck && is_suspected {
        return None;
    }
    let Limits { is_executor_busy, is_core_full, .. } = limits;
    Some(Decision { bottleneck, held, sample, stuck, is_executor_busy, is_core_full })
}

fn has_caught_up(samples: &[Sample]) -> bool {
    let is_prompt = |sample: &Sample| sample.delay.max(sample.poll_loop.absence) < CAUGHT_UP_DELAY;
    last(samples, CAUGHT_UP).iter().all(|sample| !sample.is_behind() && is_prompt(sample))
}

/// The limits that slow down all calls at once. Each of them looks like busy slots, or like too few lanes.
struct Limits {
    is_rate_limited: bool,
    /// The process and its children use all the cores that they can have.
    is_out_of_cores: bool,
    /// The application's code can use only one core, and uses all of it.
    is_core_full: bool,
    /// The evidence for the last two is mostly time in the run queue.
    is_cpu_doubtful: bool,
    is_executor_busy: bool,
    /// Calls that fail or time out take much of the slots' time. Or they are many of the calls, as quick refusals are.
    is_failing: bool,
}

impl Limits {
    fn find(samples: &[Sample], previous: Option<Bottleneck>) -> Self {
        let recent = last(samples, RECENT);
        let totals = Totals::of(recent);
        let threshold = |cause| if previous == Some(cause) { STILL_EXHAUSTED } else { EXHAUSTED };

        let rate_limit = recent.last().and_then(|sample| sample.run?.rate_limit);
        let call_rate = Totals::of(samples).call_rate().unwrap_or(0.0).max(totals.call_rate().unwrap_or(0.0));
        // A window of a few seconds may miss one call.
        let slack = 1.0 / WINDOW as f64;
        let is_rate_limited =
            rate_limit.is_some_and(|limit| call_rate + slack >= threshold(Bottleneck::RateLimit) * limit);

        let busy_threshold = threshold(Bottleneck::EventLoop).min(threshold(Bottleneck::Cpu));
        let has_event_loop = recent.last().is_some_and(|sample| sample.has_executor(Executor::EventLoop));
        let explained = SURELY_BUSY.min(WAKE_UPS_PER_PING * totals.wake_up_seconds());
        let is_machine_late = has_event_loop && totals.answer_seconds() < explained;
        let is_executor_busy = totals.delayed_ping_share() >= busy_threshold && !is_machine_late;

        // A failure counts only at its end, so long timeouts need the whole window.
        let window = Totals::of(samples);
        let failing_threshold = if previous == Some(Bottleneck::Retries) { STILL_FAILING } else { FAILING };
        let failing_share = window.failure_time_share().max(window.failed_share().unwrap_or(0.0));
        let is_failing = window.failed_calls > 1 && failing_share >= failing_threshold;

        let mut limits = Self {
            is_failing,
            is_rate_limited,
            is_out_of_cores: false,
            is_core_full: false,
            is_cpu_doubtful: false,
            is_executor_busy,
        };
        let Some(limit) = recent.iter().rev().find_map(|sample| sample.cpu_limit) else { return limits };
        let Some(used) = totals.cores_used() else { return limits };
        // The parent of worker processes only passes on their calls, and its GIL does not limit them.
        let has_workers = recent.last().is_some_and(|sample| sample.has_executor(Executor::Processes));
        // On a busy machine, code that computes spends part of its time waiting for a core.
        let awaited = if has_workers { 0.0 } else { totals.cores_awaited() };
        let wanted = used + awaited.min(MAX_WAIT_FACTOR * used);
        let children_used = totals.children_cores_used();
        let children_awaited = (totals.children_runnable() - children_used).clamp(0.0, MAX_WAIT_FACTOR * children_used);
        let all_used = used + children_used;
        let all_wanted = wanted + children_used + children_awaited;

        limits.is_out_of_cores = is_out_of_cores(limit, all_used, all_wanted, threshold(Bottleneck::Cpu));
        limits.is_core_full = if has_workers {
            false
        } else if is_executor_busy {
            wanted >= if previous == Some(Bottleneck::Cpu) { STILL_COMPUTING } else { COMPUTING }
        } else {
            limit.is_single_threaded && wanted >= threshold(Bottleneck::Cpu) && used <= MAX_SINGLE_CORE
        };

        // The previous answer stands until the use has moved well past the limit.
        let least_use = match previous {
            Some(Bottleneck::Cpu) => MIN_GRANTED * STILL_EXHAUSTED,
            Some(Bottleneck::Unknown) => MIN_GRANTED / STILL_EXHAUSTED,
            _ => MIN_GRANTED,
        };
        limits.is_cpu_doubtful = all_used < least_use * limit.cores.min(1.0);
        limits
    }

    fn cause_of(&self, obstacle: Obstacle) -> Bottleneck {
        let is_cpu_bound = self.is_out_of_cores || self.is_core_full;
        match obstacle {
            Obstacle::Wait => Bottleneck::Waiting,
            Obstacle::Outputs => Bottleneck::Outputs,
            Obstacle::Pause => Bottleneck::Paused,
            Obstacle::RetryDelay => Bottleneck::Retries,
            Obstacle::Other => Bottleneck::Unknown,
            Obstacle::Fetch if !self.is_out_of_cores => Bottleneck::Fetching,
            Obstacle::Slots | Obstacle::Threads | Obstacle::Start | Obstacle::Order if self.is_rate_limited => {
                Bottleneck::RateLimit
            }
            // Failed calls use the CPU too. The remedies for that would send more calls to a dependency that refuses them.
            _ if is_cpu_bound && self.is_failing => Bottleneck::Retries,
            _ if is_cpu_bound && self.is_cpu_doubtful => Bottleneck::Unknown,
            _ if is_cpu_bound => Bottleneck::Cpu,
            _ if self.is_executor_busy => Bottleneck::EventLoop,
            Obstacle::Slots | Obstacle::Threads | Obstacle::Order if self.is_failing => Bottleneck::Retries,
            Obstacle::Slots | Obstacle::Threads => Bottleneck::Concurrency,
            Obstacle::Order | Obstacle::Window => Bottleneck::Ordering,
            Obstacle::Loop => Bottleneck::Application,
            Obstacle::Start | Obstacle::Fetch => Bottleneck::Unknown,
        }
    }
}

fn is_out_of_cores(limit: CpuLimit, used: f64, wanted: f64, threshold: f64) -> bool {
    // A quota limits the use itself. Time that other processes take from this one is no part of it.
    let amount = if limit.has_quota && limit.cores < 1.0 { used } else { wanted };
    amount >= threshold * limit.cores
}

#[cfg(test)]
mod tests;
