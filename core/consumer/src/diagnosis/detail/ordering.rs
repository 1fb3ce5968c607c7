//! Records that wait for earlier ones while slots are free.

use super::evidence::Evidence;
use super::units::percent;
use crate::diagnosis::sample::{Obstacle, RunSample};
use crate::handler::{FrequentKey, Ordering};
use crate::types::listed;

/// From this share on, one key keeps a partition from using several slots.
const HOT_KEY_SHARE: f64 = 0.5;

pub(super) fn ordering(evidence: &Evidence<'_>, run: RunSample) -> String {
    let (facts, remedy) = lanes(evidence, run);
    let place = evidence.place();
    if let Some(remedy) = evidence.wait_remedy() {
        return format!("{}{facts}{place} {remedy}", evidence.slowdown().unwrap_or_default());
    }
    match evidence.slowdown() {
        Some(slowdown) => {
            format!("{slowdown}{facts}{place} Check the dependency first. If it can take more calls, {remedy}")
        }
        None => format!("{facts}{place} {}{}", remedy[..1].to_uppercase(), &remedy[1..]),
    }
}

/// Returns why the records run one after another, and the remedy in lower case.
fn lanes(evidence: &Evidence<'_>, run: RunSample) -> (String, String) {
    let worst = listed(evidence.held.partitions.first());
    if evidence.held.obstacle == Obstacle::Window {
        let facts = format!(
            "Slots are free, but {worst} has as many records in progress as {}={} and {} allow, and cannot take more until \
             its oldest call ends.",
            evidence.option("max_pending"),
            run.max_pending,
            evidence.settings.spelled("max_buffered_bytes")
        );
        return (facts, "raise those limits, or make the slowest calls faster.".to_owned());
    }

    let batches = if run.has_batches { "larger batches" } else { "a batch handler" };
    let is_hot = |key: &FrequentKey| key.share >= HOT_KEY_SHARE || run.ordering == Ordering::Key;
    let Some(key) = evidence.held.frequent_key.filter(is_hot) else {
        let facts = format!(
            "Slots are free, but there are too few partitions: the records of {} run one call at a time{}.",
            evidence.partitions(),
            evidence.call_time()
        );
        return (facts, format!("use ordering by key, or {batches}."));
    };

    let share = percent(key.share);
    if key.is_empty {
        let facts = format!(
            "Slots are free, but {share} of the queued records of {worst} have no key, so they run one call at a time."
        );
        return (facts, format!("use the ordering \"none\" if their order does not matter, or {batches}."));
    }
    let facts = format!(
        "One key has {share} of the queued records of {worst}, starting at offset {}, and its records run one call at a time.",
        key.first_offset
    );
    let ordering = if run.ordering == Ordering::Key { "" } else { " with ordering by key" };
    (facts, format!("use {batches}, or a finer key{ordering}."))
}
