//! Puts a decision into words: the evidence, and then the remedy. No text has a key, a value or an error's message.

mod cpu;
mod evidence;
mod ordering;
mod poll_loop;
mod retries;
mod slots;
mod stuck;
mod supply;
mod units;
mod waiting;

use super::bottleneck::Bottleneck;
use super::decision::Decision;
use super::profiler::PlaceShare;
use super::sample::Sample;
use crate::settings::Settings;
use evidence::Evidence;

pub(super) fn describe(
    decision: &Decision<'_>,
    samples: &[Sample],
    main_place: Option<&PlaceShare>,
    settings: &Settings,
) -> String {
    let evidence = Evidence::new(decision, samples, main_place, settings);
    let mut sentences = vec![cause(&evidence)];
    if decision.bottleneck != Bottleneck::Stuck
        && let Some(work) = decision.stuck
    {
        sentences.push(format!("Also, {}.", stuck::stuck_record(work)));
    }
    sentences.join(" ")
}

fn cause(evidence: &Evidence<'_>) -> String {
    match (evidence.decision.bottleneck, evidence.decision.stuck, evidence.sample.run) {
        (Bottleneck::Stuck, Some(work), Some(run)) => stuck::stuck_call(evidence, work, run),
        (Bottleneck::Stuck, Some(work), None) => stuck::stuck_in_loop(work),
        (Bottleneck::Paused, ..) => supply::paused(evidence),
        (Bottleneck::Fetching, ..) => supply::fetching(evidence),
        (Bottleneck::Outputs, ..) => waiting::outputs(evidence),
        (Bottleneck::Cpu, ..) => cpu::cpu(evidence),
        (Bottleneck::Application, ..) => poll_loop::application(evidence),
        (Bottleneck::Waiting, _, Some(run)) => waiting::waiting(evidence, run),
        (Bottleneck::EventLoop, _, Some(_)) => cpu::event_loop(evidence),
        (Bottleneck::RateLimit, _, Some(run)) => slots::rate_limit(evidence, run),
        (Bottleneck::Concurrency, _, Some(run)) => slots::concurrency(evidence, run),
        (Bottleneck::Retries, ..) => retries::retries(evidence),
        (Bottleneck::Ordering, _, Some(run)) => ordering::ordering(evidence, run),
        _ => supply::unknown(evidence),
    }
}
