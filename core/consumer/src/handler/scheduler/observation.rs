//! Copies the scheduler's figures for the diagnosis of a slow service. It changes nothing that affects a call.

use std::collections::BTreeMap;
use std::sync::Arc;

use cursus_wire::Topic;
use tokio::time::{Duration, Instant};

use super::Scheduler;
use crate::batch::AssignmentEpoch;
use crate::handler::call::{Policy, WaitReason};
use crate::handler::dispatch::{Executor, Pings};
use crate::handler::queue::{CallLog, FrequentKey, QueueObstacle};
use crate::handler::retry::PartitionHealth;
use crate::types::TopicPartition;

/// Younger calls are only counted.
const LISTED_AGE: Duration = Duration::from_secs(1);

pub(crate) struct RunObservation {
    pub(crate) policy: Arc<Policy>,
    pub(crate) executor: Executor,
    /// Why no worker process can take a call. The busy slots then only wait for one.
    pub(crate) worker_wait: Option<String>,
    pub(crate) busy_slots: usize,
    /// No thread or task of the application is waiting for the next worker.
    pub(crate) is_unattended: bool,
    /// The calls that have ended since the last observation.
    pub(crate) ended_calls: BTreeMap<Topic, CallLog>,
    /// The calls that have run for at least a second.
    pub(crate) calls: Vec<CallObservation>,
    pub(crate) waits: Option<WaitObservation>,
    /// The slowest partition of an output topic, and for how long it has acknowledged nothing.
    pub(crate) output_wait: Option<(TopicPartition, Duration)>,
    /// The totals since the run began.
    pub(crate) pings: Pings,
}

pub(crate) struct CallObservation {
    pub(crate) worker: u64,
    pub(crate) partition: TopicPartition,
    pub(crate) offset: u64,
    /// An upper bound, because the calls of a lease are timed together.
    pub(crate) age: Duration,
    /// The call repeats one that has failed, and not because of an outage.
    pub(crate) continues_attempt: bool,
    pub(crate) follows_timeout: bool,
}

/// The records or batches that wait for a dependency or the failure budget.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct WaitObservation {
    pub(crate) count: usize,
    /// How long the oldest has waited.
    pub(crate) age: Duration,
    /// The oldest waits for the budget.
    pub(crate) is_over_budget: bool,
    /// If the oldest waits for an assumed outage, the time until that assumption expires.
    pub(crate) assumed_outage_left: Option<Duration>,
}

/// Returns `None` once the run is ending.
pub(crate) fn observe(scheduler: &mut Scheduler) -> Option<RunObservation> {
    if scheduler.result.is_some() {
        return None;
    }
    let now = Instant::now();
    let ended_calls = scheduler.queues.take_call_logs();
    let slots = scheduler.workers.slots.iter().filter(|slot| !slot.is_suspended && now - slot.since >= LISTED_AGE);
    let calls = slots.map(|slot| CallObservation {
        worker: slot.worker.id,
        partition: slot.item.partition().clone(),
        offset: slot.offset(),
        age: now - slot.since,
        continues_attempt: (slot.item.failures().is_retry() || slot.item.failures().follows_timeout())
            && !slot.item.is_waiting(),
        follows_timeout: slot.item.failures().follows_timeout(),
    });
    Some(RunObservation {
        policy: scheduler.policy.clone(),
        executor: scheduler.workers.probe.executor,
        worker_wait: scheduler.workers.probe.worker_wait.clone(),
        busy_slots: scheduler.workers.running(),
        is_unattended: scheduler.is_unattended(),
        ended_calls,
        calls: calls.collect(),
        waits: observe_waits(scheduler, now),
        output_wait: scheduler.outbox.longest_wait().map(|wait| (wait.partition, now - wait.since)),
        pings: scheduler.workers.probe.pings(),
    })
}

fn observe_waits(scheduler: &Scheduler, now: Instant) -> Option<WaitObservation> {
    let count = scheduler.retries.waiting().unpaused;
    if count == 0 {
        return None;
    }
    let oldest = scheduler.queues.first_waits().min_by_key(|wait| wait.since)?;
    let assumed_outage_left = match oldest.reason {
        WaitReason::AssumedOutage { until } => Some(until.duration_since(now)),
        _ => None,
    };
    let is_over_budget = oldest.reason == WaitReason::OverBudget;
    Some(WaitObservation { count, age: now - oldest.since, is_over_budget, assumed_outage_left })
}

pub(crate) fn obstacle(scheduler: &Scheduler, epoch: AssignmentEpoch) -> QueueObstacle {
    let Some(queue) = scheduler.queues.get(epoch) else { return QueueObstacle::Other };
    if scheduler.outbox.holds_calls() {
        return QueueObstacle::Outputs;
    }
    let pacer = scheduler.retries.pacer();
    let is_paced = pacer.is_backing_off() && queue.health(pacer) != PartitionHealth::Healthy;
    if is_paced { QueueObstacle::Wait } else { queue.obstacle() }
}

pub(crate) fn frequent_key(scheduler: &Scheduler, epoch: AssignmentEpoch) -> Option<FrequentKey> {
    scheduler.queues.get(epoch)?.frequent_key()
}
