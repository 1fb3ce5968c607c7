//! Records that wait for a dependency, the failure budget, a worker process or an output topic.

use super::evidence::Evidence;
use super::units::{rounded, time};
use crate::diagnosis::LATE;
use crate::diagnosis::sample::RunSample;

pub(super) fn waiting(evidence: &Evidence<'_>, run: RunSample) -> String {
    if let Some(reason) = &evidence.sample.worker_wait {
        return format!(
            "Records wait because {reason}. Check the initializer and what it connects to. The log has more."
        );
    }
    if evidence.window.throttled_calls > 0
        && evidence.window.successes() > 0
        && !run.waits.is_some_and(|waits| waits.is_over_budget || waits.assumed_outage_left.is_some())
    {
        return throttled(evidence, run);
    }
    let Some(waits) = run.waits else {
        return "Records wait for a dependency or the failure budget. The log says which.".to_owned();
    };
    let unit = if run.has_batches { "Batches" } else { "Records" };
    let extent = format!("{} now, the oldest for {}", waits.count, time(waits.age));
    if let Some(left) = waits.assumed_outage_left {
        return format!(
            "{unit} wait because so many have failed that the run assumes an outage, for up to {} more: {extent}. The \
             log has their error. If a dependency is down, repair it: the service needs no change. If the records are \
             bad instead, name their error in {}, or restart with {}=0.",
            time(left),
            evidence.settings.spelled("permanent_on"),
            evidence.settings.spelled("assume_outage_for_ms")
        );
    }
    if !waits.is_over_budget {
        return format!(
            "{unit} wait for an unavailable dependency: {extent}. Repair the dependency, whose error is in the log. \
             The service needs no restart."
        );
    }
    let remedy = if run.can_give_up {
        format!("raise {}", evidence.option("max_failures_per_minute"))
    } else {
        format!("set {}", evidence.option("dead_letter_topic"))
    };
    format!(
        "{unit} wait because the failure budget does not allow giving them up: {extent}. Fix the handler or its \
         dependency, whose error is in the log. Only if the records themselves are bad, {remedy}."
    )
}

pub(super) fn outputs(evidence: &Evidence<'_>) -> String {
    match &evidence.sample.output_wait {
        Some((partition, age)) if *age >= LATE => format!(
            "Records wait for their outputs, because {partition} has acknowledged none for {}. Repair the brokers of that \
             output topic, whose error is in the log. The service needs no restart.",
            time(*age)
        ),
        slowest => format!(
            "The handler returns outputs faster than the brokers store them{}. More slots will not help. Give the output \
             topic more partitions or brokers, raise the principal's quota, or write less.",
            slowest.as_ref().map(|(partition, _)| format!(" in {}", partition.topic)).unwrap_or_default()
        ),
    }
}

/// The dependency works, but asks for delays, as an HTTP server does with 429 and `Retry-After`.
fn throttled(evidence: &Evidence<'_>, run: RunSample) -> String {
    let batches = if run.has_batches { "larger batches" } else { "a batch handler" };
    format!(
        "The service is throttled: its dependency asks for delays, and lets {} calls succeed per second{}. More slots or \
         members will not help. Raise the dependency's quota, or make fewer requests, as with {batches}.",
        rounded(evidence.window.success_rate()),
        evidence.arrivals()
    )
}
