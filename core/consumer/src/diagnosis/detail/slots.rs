//! A run that makes as many calls as its options allow.

use super::evidence::Evidence;
use crate::diagnosis::sample::{Obstacle, RunSample};
use crate::handler::{Executor, Ordering};

/// The advised number of slots exceeds the arrival rate's need by this factor, so that the backlog shrinks too.
const HEADROOM: f64 = 1.25;

/// One piece of advice multiplies the slots by at most this. The need assumes that more calls take no longer each, and a
/// dependency that cannot take them may collapse under a greater step.
const MAX_STEP: usize = 2;

pub(super) fn rate_limit(evidence: &Evidence<'_>, run: RunSample) -> String {
    let option = evidence.option("max_calls_per_second");
    let batches = if run.has_batches { "use larger batches" } else { "use a batch handler" };
    format!(
        "The run makes as many calls as {option}={} allows{}. Raise that limit if the dependency can take more, or \
         {batches}.",
        run.rate_limit.unwrap_or_default(),
        evidence.arrivals()
    )
}

pub(super) fn concurrency(evidence: &Evidence<'_>, run: RunSample) -> String {
    let busy = busy_slots(evidence, run);
    let facts = format!("{busy}{}{}.{}", evidence.call_time(), evidence.arrivals_for_calls(), evidence.place());
    if let Some(remedy) = evidence.wait_remedy() {
        return format!("{}{facts} {remedy}", evidence.slowdown().unwrap_or_default());
    }
    if let Some(slowdown) = evidence.slowdown() {
        return format!(
            "{slowdown}{facts} Speed up the dependency, or enlarge what the calls queue for. More calls at once would \
             only make such a queue longer."
        );
    }
    if evidence.window.successes() == 0 {
        return format!(
            "{facts} No call has succeeded recently. Check the dependency, and give its requests timeouts."
        );
    }

    let queue = if evidence.has_place() {
        " If they queue there, as for a pool or a lock, enlarge or avoid that first."
    } else {
        ""
    };
    let remedy = if evidence.held.obstacle == Obstacle::Threads {
        more_threads(evidence, run)
    } else {
        more_slots(evidence, run)
    };
    format!("{facts}{queue} {remedy}")
}

fn busy_slots(evidence: &Evidence<'_>, run: RunSample) -> String {
    let slots = run.concurrency;
    let (count, unit) = match run.executor {
        _ if evidence.held.obstacle == Obstacle::Threads => (run.busy_slots.max(1), "thread"),
        Executor::Processes => (slots, "worker process"),
        _ => (slots, "slot"),
    };
    let plural = if unit.ends_with('s') { "es" } else { "s" };
    let owner = if evidence.held.obstacle == Obstacle::Threads { " in cursus_run_work" } else { "" };
    match count {
        1 => format!("The only {unit}{owner} is busy"),
        _ => format!("All {count} {unit}{plural}{owner} are busy"),
    }
}

/// The advice for a C program, whose own threads make the calls.
fn more_threads(evidence: &Evidence<'_>, run: RunSample) -> String {
    let slots = run.concurrency;
    let threads = advised_slots(evidence, run.busy_slots.max(1)).min(slots);
    format!(
        "The run has {slots} slots, but it needs more threads: call cursus_run_work on {threads} of them, if the handler \
         is thread-safe and its dependency can take that many calls. If the rate does not rise, go back."
    )
}

fn more_slots(evidence: &Evidence<'_>, run: RunSample) -> String {
    let slots = run.concurrency;
    if run.is_sequential_by_default {
        return format!(
            "A run without {ordering} makes one call at a time. If the handler is safe to call concurrently, set \
             {ordering} to key or partition, which allows 16 calls.",
            ordering = evidence.option("ordering")
        );
    }
    let advised = advised_slots(evidence, slots);
    let has_workers = run.executor == Executor::Processes;
    let option = if has_workers { "processes".into() } else { evidence.option("concurrency") };
    let keeps_up = evidence.sample.calls.demand.is_none_or(|demand| HEADROOM * demand <= slots as f64);
    let raise = if keeps_up { "To catch up sooner, raise" } else { "Raise" };

    let mut sentences = vec![
        format!(
            "{raise} {option} to about {advised}, if the dependency and its connection pool can take that many calls."
        ),
        "If the rate does not rise, go back, because one of those is the limit.".to_owned(),
    ];
    if has_workers && evidence.sample.cpu_limit.is_none_or(|limit| !limit.includes_children) {
        sentences.push("If the handler computes, more processes than cores will not help.".to_owned());
    }
    if run.ordering == Ordering::Partition && advised > evidence.sample.partition_count {
        sentences.push("Order by key too, because each partition has one call at a time.".to_owned());
    }
    sentences.join(" ")
}

/// The number of slots that the arriving records need, within one safe step and what the cores can serve.
fn advised_slots(evidence: &Evidence<'_>, slots: usize) -> usize {
    let needed = evidence.sample.calls.demand.map(|demand| (HEADROOM * demand).ceil() as usize);
    let mut advised = needed.filter(|needed| *needed > slots).unwrap_or(usize::MAX).min(MAX_STEP * slots);

    let used = evidence.totals.cores_used().unwrap_or(0.0) + evidence.totals.children_cores_used();
    if let Some(limit) = evidence.sample.cpu_limit
        && used > 0.0
    {
        let servable = (slots as f64 * limit.cores / used).round() as usize;
        advised = advised.min(servable);
    }
    advised.max(slots + 1)
}
