//! Puts handler failures into words: for the log, `last_error`, and the error that ends a run.

use std::any::Any;

use cursus_wire::Topic;
use tokio::time::{Duration, Instant};

use super::failure_state::Ending;
use super::item::{Action, Item, Task};
use super::policy::{Policy, timeout_name};
use super::wait::{Wait, WaitReason};
use crate::batch::Batch;
use crate::error::{Error, ErrorKind};
use crate::handler::errors::Failure;
use crate::health::{Reason, Wording};
use crate::place::Place;
use crate::settings::{Settings, Spelling, cut};
use crate::types::TopicPartition;

/// Returns the text of a panic. A literal message is a `&str`, and a formatted one a `String`.
pub(crate) fn panic_message(payload: &(dyn Any + Send)) -> &str {
    if let Some(text) = payload.downcast_ref::<String>() {
        return text;
    }
    payload.downcast_ref::<&str>().copied().unwrap_or("no message")
}

pub(crate) fn failure_message(item: &Item, wording: Wording) -> String {
    format!("{} failed {}: {}", caller(item), place(item), item.describe_cause(wording))
}

fn caller(item: &Item) -> &'static str {
    match item.task() {
        Task::Load(_) => "loading the checkpoint",
        Task::Call if item.action() == Action::Report => "the failure callback",
        Task::Call => "the handler",
    }
}

/// Says why records wait, for the log and for health checks.
pub(crate) fn waiting_message(
    oldest: &Wait,
    count: usize,
    is_backing_off: bool,
    policy: &Policy,
    settings: &Settings,
) -> Reason {
    let topic = settings.spelled("dead_letter_topic");
    let ratio = settings.spelled("max_failure_ratio");
    let limit = settings.spelled("max_failures_per_minute");
    let explanation = if let WaitReason::AssumedOutage { until } = oldest.reason {
        format!(
            "so many records have failed that the run assumes an outage, for up to {} s more ({}). If a dependency \
             is down, repair it: the service needs no change. If the records are bad instead, name their error in {}, \
             or restart with {}=0",
            until.duration_since(Instant::now()).as_secs(),
            assumed_outage_name(settings),
            settings.spelled("permanent_on"),
            settings.spelled("assume_outage_for_ms")
        )
    } else if oldest.reason != WaitReason::OverBudget && oldest.guess.is_some() {
        format!(
            "a dependency is unavailable. If it is up, a record may be causing the error itself. The run can tell only \
             while other records of the topic succeed, so fail such a record permanently, or name its error in {}",
            settings.spelled("permanent_on")
        )
    } else if oldest.reason != WaitReason::OverBudget && count == 1 {
        format!(
            "a dependency is unavailable. If it is up, this record may be causing the error itself, and would wait \
             forever: then fail it permanently, or name its error in {} and not in {}",
            settings.spelled("permanent_on"),
            settings.spelled("unavailable_on")
        )
    } else if oldest.reason != WaitReason::OverBudget {
        "a dependency is unavailable. They are retried until they succeed".to_owned()
    } else if policy.can_give_up() {
        let ratio = policy.options.max_failure_ratio.map(|value| format!("{ratio}={value} and ")).unwrap_or_default();
        let value = policy.options.max_failures_per_minute.unwrap_or_default();
        format!("the run has reached {ratio}{limit}={value}: fix the handler or its dependency, or raise {limit}")
    } else {
        format!("the run has no {topic} or failure callback for a failed record: fix the handler or its dependency")
    };
    let state = if is_backing_off { " and the run is backing off" } else { "" };
    let time = oldest.since.elapsed().as_secs();
    Reason::new(|wording| {
        let last = oldest.message.text(wording);
        format!("records are waiting ({count}){state}, because {explanation}. The oldest has waited {time} s: {last}")
    })
}

/// The name of the option for assumed outages. In JavaScript it includes the unit.
fn assumed_outage_name(settings: &Settings) -> &'static str {
    if settings.spelling() == Spelling::Camel { "assumeOutageForMs" } else { "assume_outage_for" }
}

/// Says why a run is not ready while its calls wait for threads. Only Python's asyncio handlers report such waits.
pub(crate) fn thread_wait_message(timeout: Duration) -> String {
    format!(
        "a to_thread function has been queued for longer than handler_timeout ({timeout:?}), and no call has finished in \
         that time. The event loop's default executor is busy or hung: give it more threads, or give its functions timeouts"
    )
}

/// Says why a stop leaves this item to the partition's next owner.
pub(crate) fn failed_after_stop(item: &Item) -> &'static str {
    if item.action() == Action::Report {
        return "The failure callback failed on that record after the stop, so the partition's next owner retries it";
    }
    if item.is_permanent() {
        return "That record failed after the stop, which may be the cause, so the partition's next owner retries it";
    }
    "That record failed after the stop, which may be the cause, so the partition's next owner retries it. To repeat \
     fewer records, report a bad record as a permanent failure (PermanentError in Python and Node), which skips its \
     retries"
}

/// Names the records of a call. A batch is named by its range, because any of its records may have caused a failure.
fn position(partition: &TopicPartition, first: u64, last: u64, count: usize) -> String {
    match count {
        1 => format!("at offset {first} of {partition}"),
        _ => format!("on a batch of {count} records at offsets {first} to {last} of {partition}"),
    }
}

/// Like [`position`], for the batch that the handler received.
pub(crate) fn batch_position(batch: &Batch) -> String {
    let (Some(first), Some(last)) = (batch.view(0), batch.view(batch.len().saturating_sub(1))) else {
        return "on an empty batch".to_owned();
    };
    position(first.partition(), first.offset(), last.offset(), batch.len())
}

/// The error for an output whose topic, or whose default topic if `chosen` is `None`, is none of the run's.
pub(crate) fn undeclared_topic(chosen: Option<&str>, input: &Batch, policy: &Policy, settings: &Settings) -> String {
    let option = settings.spelled("output_topic");
    let position = batch_position(input);
    match chosen {
        Some(name) if !policy.output_topics.is_empty() => {
            let declared = Vec::from_iter(policy.output_topics.iter().map(Topic::as_str)).join(", ");
            format!(
                "the handler returned an output for the topic {:?} {position}, but {option} has only {declared}: add it \
                 there, or choose one of those",
                cut(name)
            )
        }
        _ => format!("the handler returned an output {position}, but the run has no {option}: name its topics there"),
    }
}

fn place(item: &Item) -> String {
    let place = match item.task() {
        Task::Call => position(item.partition(), item.offset(), item.last_offset(), item.len()),
        Task::Load(load) => format!("for {}", load.partition),
    };
    if item.is_waiting() && item.action() != Action::Fail {
        return format!("{place}, after waiting {:.1} s", item.waited().as_secs_f64());
    }
    format!("{place}, on attempt {}", item.failures().attempt())
}

/// The error of a run that ends because of this item.
pub(crate) fn run_error(item: &Item, ending: &Ending, settings: &Settings) -> Error {
    let cause = item.failed().map(|failed| format!(", with {}", failed.identify())).unwrap_or_default();
    let place = place(item) + &cause;
    Error::new(ErrorKind::HandlerFailed, ending_message(item, &place, ending, settings, Wording::Full))
}

/// Like [`run_error`] with the item's cause, for the log and for health checks.
pub(crate) fn run_failure(item: &Item, ending: &Ending, settings: &Settings) -> Reason {
    Reason::new(|wording| {
        let message = ending_message(item, &place(item), ending, settings, wording);
        format!("{message}. Cause: {}", item.describe_cause(wording))
    })
}

fn ending_message(item: &Item, place: &str, ending: &Ending, settings: &Settings, wording: Wording) -> String {
    let records = if item.len() == 1 { "The record" } else { "The batch" };
    let outcome = format!("{records} was not committed and will be redelivered");
    match ending {
        // The run's own timeout is no error of the load, so `unavailable_on` never sees it.
        Ending::NoRetryLeft if matches!(item.task(), Task::Load(_)) && item.has_timed_out() => format!(
            "loading the checkpoint failed {place}. To wait out a slow destination, give the load's requests a shorter \
             timeout of their own, and name its error in {}",
            settings.spelled("unavailable_on")
        ),
        Ending::NoRetryLeft if let Task::Load(_) = item.task() => format!(
            "loading the checkpoint failed {place}. To wait out an outage of the destination, name its errors in {}",
            settings.spelled("unavailable_on")
        ),
        Ending::DespiteCheckpoint => format!(
            "the handler failed {place}. The next run continues at the stored checkpoint. To keep a run going, name the \
             errors of an outage in {}, and store rejected rows in the same transaction as the checkpoint",
            settings.spelled("unavailable_on")
        ),
        Ending::NoRetryLeft => format!(
            "the handler failed {place}. {outcome}. To keep a run going, set {} or {}: it then retries, waits out \
             outages and sets bad records aside",
            settings.spelled("dead_letter_topic"),
            settings.spelled("on_failure")
        ),
        Ending::CallbackFailed { handler_cause } => format!(
            "the handler and the failure callback failed {place}. {outcome}: fix the failure callback. The \
             handler's error: {}",
            handler_cause.text(wording)
        ),
        Ending::Limit(limit) => format!(
            "the handler failed {place}, after {name}={limit} other failures in a row in that partition. {outcome}: fix \
             the handler, or raise {name}",
            name = settings.spelled("max_consecutive_failures")
        ),
    }
}

pub(crate) fn too_many_abandoned(count: usize) -> Error {
    let message = format!(
        "stopped because {count} cancelled handler calls have not returned: make the handler return when it is cancelled"
    );
    Error::new(ErrorKind::InvalidState, message)
}

pub(crate) fn timeout_message(policy: &Policy, settings: &Settings) -> String {
    let timeout = policy.options.handler_timeout.unwrap_or_default();
    format!("the handler did not return within {timeout:?}: if {}", timeout_remedy(settings))
}

/// The advice for a call that outlasts its timeout, after the word "if". The log and the diagnosis share it.
pub(crate) fn timeout_remedy(settings: &Settings) -> String {
    format!("it hangs, give its requests timeouts, and if it only needs longer, raise {}", timeout_name(settings))
}

/// The failure of a record or a load whose calls keep outlasting the poll interval.
pub(crate) fn overrun_failure(item: &Item, settings: &Settings) -> Failure {
    Failure::unlocated(format!(
        "{} has repeatedly outlasted {}={}, which discards its result: if it hangs, give its requests timeouts, \
         and if it only needs longer, raise that setting",
        caller(item),
        settings.spelled("max_poll_interval_ms"),
        settings.max_poll_interval().as_millis()
    ))
}

/// The failure of a call that has timed out at this place.
pub(crate) fn timeout_failure(policy: &Policy, settings: &Settings, place: Option<&Place>) -> Failure {
    let message = timeout_message(policy, settings);
    let Some(place) = place else { return Failure::unlocated(message) };
    let failure = Failure::unlocated(format!("{message}. It was at {place}"));
    failure.with_location(&place.location).with_traceback(&place.stack)
}
