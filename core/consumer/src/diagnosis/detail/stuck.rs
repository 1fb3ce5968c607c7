//! A call that does not return, or a record that a loop does not finish.

use super::evidence::{Evidence, wait_remedy};
use super::units::time;
use crate::diagnosis::sample::{LongWork, RunSample, WorkKind};
use crate::handler::{Executor, timeout_remedy};

pub(super) fn stuck_record(work: &LongWork) -> String {
    let LongWork { partition, offset, age, .. } = work;
    let age = time(*age);
    let place = work.place.as_ref().map(|place| format!(", and is at {place}")).unwrap_or_default();
    match work.kind {
        WorkKind::Call { has_timed_out: false, .. } => {
            format!("the call for offset {offset} of {partition} has run for {age}{place}")
        }
        WorkKind::Call { has_timed_out: true, .. } => {
            format!("the call for offset {offset} of {partition} has run for {age} in attempts that time out{place}")
        }
        WorkKind::Unacknowledged => format!("offset {offset} of {partition} has been unacknowledged for {age}"),
        WorkKind::Nacked { count } => {
            format!("the loop has passed offset {offset} of {partition} to nack {count} times in {age}")
        }
    }
}

pub(super) fn stuck_in_loop(work: &LongWork) -> String {
    let remedy = if work.is_nacked() {
        "It is delivered again each time, with the records after it. If the record is bad, store it elsewhere and continue \
         after a few attempts. If a dependency is down, repair that."
    } else {
        "Acknowledge every record, also when its processing fails, or call nack."
    };
    format!("Commits are held up, because {}. {remedy}", stuck_record(work))
}

pub(super) fn stuck_call(evidence: &Evidence<'_>, work: &LongWork, run: RunSample) -> String {
    let mut sentences = vec![format!("Commits are held up, because {}.", stuck_record(work))];
    if evidence.sample.stuck_count > 1 {
        sentences.push(format!("In all, {} calls are stuck.", evidence.sample.stuck_count));
    }
    if let Some(wait) = work.place.as_ref().and_then(|place| place.wait) {
        sentences.push(wait_remedy(wait).to_owned());
    } else if run.busy_slots >= run.concurrency && run.concurrency > 1 && run.executor != Executor::Processes {
        let slots = run.concurrency;
        sentences.push(format!(
            "All {slots} slots are busy too, so the call may be starving in a smaller connection pool. If so, lower \
             the concurrency to that pool's size, or enlarge the pool if its server can take {slots} connections."
        ));
    }
    if evidence.decision.is_executor_busy && run.executor == Executor::EventLoop {
        sentences.push("The event loop is blocked too, so no timeout can interrupt the call.".to_owned());
    }

    if run.has_timeout {
        sentences.push(format!("If {}.", timeout_remedy(evidence.settings)));
    } else {
        sentences.push("Give the handler's requests timeouts.".to_owned());
    }
    if matches!(work.kind, WorkKind::Call { has_timed_out: true, .. }) {
        sentences.push(format!("To give up such a record sooner, lower {}.", evidence.option("max_retries")));
    }
    sentences.join(" ")
}
