//! Puts handler failures into words: for the log, `last_error`, and the error that ends a run.

use tokio::time::Duration;

use super::item::{Action, Ending, Item};
use super::{Policy, breaker::BackoffReason};
use crate::error::{Error, ErrorKind};
use crate::settings::{Settings, Spelling};

pub(super) fn failure_message(item: &Item) -> String {
    let caller = if item.action == Action::Report { "the failure callback" } else { "the handler" };
    format!("{caller} failed {}: {}", place(item), item.cause())
}

/// Says why a run backs off, for the log and for health checks.
pub(super) fn backoff_message(reason: BackoffReason, item: &Item, policy: &Policy, settings: &Settings) -> String {
    let explanation = match reason {
        BackoffReason::Unavailable => {
            "a dependency is unavailable. It repeats one failed call at a time, and resumes by itself".to_owned()
        }
        BackoffReason::OverBudget if !policy.can_give_up() => format!(
            "it has no {} or failure callback for a failed record. It keeps repeating the failed call: fix the handler or \
             its dependency",
            settings.spelled("dead_letter_topic")
        ),
        BackoffReason::OverBudget => format!(
            "it has reached {}={}. It keeps repeating the failed call: fix the handler or its dependency, or raise that limit",
            settings.spelled("max_failures_per_minute"),
            policy.failure_budget().unwrap_or_default()
        ),
    };
    format!("the run is backing off, because {explanation}. Most recently, {}", failure_message(item))
}

fn place(item: &Item) -> String {
    format!("at offset {} of {}, on attempt {}", item.offset(), item.partition(), item.attempt)
}

/// The error of a run that ends because of this item.
pub(super) fn run_error(item: &Item, ending: &Ending, settings: &Settings) -> Error {
    let place = place(item);
    let records = match item.len() {
        1 => "The record".to_owned(),
        count => format!("The batch of {count} records that starts there"),
    };
    let outcome = format!("{records} was not committed and will be redelivered");
    let message = match ending {
        Ending::NoRetryLeft => format!(
            "the handler failed {place}. {outcome}: acknowledge a record to skip it, or set a failure callback or {}",
            settings.spelled("dead_letter_topic")
        ),
        Ending::CallbackFailed { handler_cause } => format!(
            "the handler and the failure callback failed {place}. {outcome}: acknowledge a record to skip it. The \
             handler's error: {handler_cause}"
        ),
        Ending::Limit(limit) => format!(
            "the handler failed {place}, after {name}={limit} other failures in a row in that partition. {outcome}: fix \
             the handler, or raise {name}",
            name = settings.spelled("max_consecutive_failures")
        ),
    };
    Error::new(ErrorKind::HandlerFailed, message)
}

/// The name of the handler timeout option, for messages. In JavaScript it includes the unit.
pub(super) fn timeout_name(settings: &Settings) -> &'static str {
    if settings.spelling() == Spelling::Camel { "handlerTimeoutMs" } else { "handler_timeout" }
}

pub(super) fn timeout_message(timeout: Duration, settings: &Settings) -> String {
    let name = timeout_name(settings);
    format!("the handler did not return within {timeout:?}: make it faster, or raise {name}")
}
