//! Puts handler failures into words: for the log, `last_error`, and the error that ends a run.

use tokio::time::{Duration, Instant};

use super::item::{Ending, Item};
use crate::error::{Error, ErrorKind};
use crate::settings::{Settings, Spelling};
use crate::{health::Health, types::TopicPartition};

/// At most one failure is logged in this time.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// The most bytes of a cause that are kept.
const MAX_CAUSE: usize = 1_000;

/// Shorter values are not removed from a cause, because they would match parts of its words.
const MIN_HIDDEN: usize = 4;

/// Returns a cause as one line of bounded length, without the values of the item's records. Error messages often quote
/// the input that they reject.
pub(super) fn printable(cause: &str, item: &Item) -> String {
    let mut cause = cause.to_owned();
    for record in item.records() {
        let value = std::str::from_utf8(record.value).unwrap_or_default().trim();
        if value.len() >= MIN_HIDDEN && cause.contains(value) {
            cause = cause.replace(value, "<value>");
        }
        if record.value.len() >= MIN_HIDDEN && cause.contains('\\') {
            for form in escaped_forms(record.value) {
                cause = cause.replace(&form, "<value>");
            }
        }
    }
    cause.truncate(cause.floor_char_boundary(MAX_CAUSE));
    cause.replace(char::is_control, " ")
}

/// Returns a value as the string and bytes literals of Rust, JSON and Python spell it, without their delimiters.
fn escaped_forms(value: &[u8]) -> Vec<String> {
    let mut forms = Vec::new();
    for escaped in [String::from_utf8_lossy(value).escape_debug().to_string(), value.escape_ascii().to_string()] {
        // A literal escapes only the kind of quote that delimits it.
        forms.push(escaped.replace("\\'", "'"));
        forms.push(escaped.replace("\\\"", "\""));
    }
    forms
}

/// Limits the rate at which failures are logged.
#[derive(Default)]
pub(super) struct FailureLog {
    quiet_until: Option<Instant>,
    unlogged: u64,
    pending: Option<FailureReport>,
    has_explained_cut: bool,
}

/// Failures to publish once the delivery lock is released.
#[derive(Default)]
pub(super) struct FailureReport {
    last_error: String,
    lines: Vec<String>,
}

impl FailureLog {
    /// Notes that the `caller`, a handler or failure callback, has failed.
    pub(super) fn failed(&mut self, caller: &str, item: &Item, cause: &str, now: Instant) {
        let report = self.pending.get_or_insert_default();
        report.last_error = format!("{caller} failed {}: {cause}", place(item));
        if self.quiet_until.is_some_and(|until| now < until) {
            self.unlogged += 1;
            return;
        }
        self.quiet_until = Some(now + LOG_INTERVAL);
        report.lines.push(match std::mem::take(&mut self.unlogged) {
            0 => report.last_error.clone(),
            count => format!("{} (failures since the last message: {count})", report.last_error),
        });
    }

    /// Notes why a run ends. `is_logged` is for reasons that the run's error does not give in every language.
    pub(super) fn ended(&mut self, reason: &str, is_logged: bool) {
        let report = self.pending.get_or_insert_default();
        reason.clone_into(&mut report.last_error);
        if is_logged {
            report.lines.push(reason.to_owned());
        }
    }

    /// Explains, once, why batches are smaller than the application has asked for.
    pub(super) fn batch_cut(&mut self, partition: &TopicPartition, settings: &Settings) {
        if std::mem::replace(&mut self.has_explained_cut, true) {
            return;
        }
        let [records, pending, bytes] =
            ["max_records", "max_pending", "max_buffered_bytes"].map(|it| settings.spelled(it));
        tracing::info!(
            target: "cursus_consumer::reading",
            "a batch of {partition} has fewer than {records} records, because the partition has reached {pending} or its share \
             of {bytes} ({}): raise them for larger batches",
            settings.max_buffered_bytes()
        );
    }

    pub(super) fn take(&mut self) -> Option<FailureReport> {
        self.pending.take()
    }
}

impl FailureReport {
    pub(super) fn publish(self, health: &Health) {
        for line in self.lines {
            tracing::warn!(target: "cursus_consumer::handlers", "{line}");
        }
        health.status().last_error = Some(self.last_error);
    }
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

#[cfg(test)]
mod tests {
    use cursus_wire::Topic;

    use super::*;
    use crate::{batch::Record, types::TopicPartition};

    fn item(value: &[u8]) -> Item {
        let record = Record::new(TopicPartition::new(Topic::new("t").unwrap(), 0), 7, b"", value).unwrap();
        Item::new(0, [record.to_slice()].into())
    }

    #[test]
    fn a_cause_is_one_bounded_line_without_the_value() {
        assert_eq!(printable("not a number:\n'card 4111'", &item(b"card 4111\n")), "not a number: '<value>'");
        assert_eq!(printable("not a number", &item(b"n")), "not a number");
        assert_eq!(printable(&"ž".repeat(MAX_CAUSE), &item(b"\xff")).len(), MAX_CAUSE);
    }

    #[test]
    fn an_escaped_value_is_removed_too() {
        let item = item("{\"card\":\n\"é4111\"}".as_bytes());
        for quoted in [r#""{\"card\":\n\"é4111\"}""#, r#"'{"card":\n"é4111"}'"#, r#"b'{"card":\n"\xc3\xa94111"}'"#] {
            let cause = printable(&format!("rejected {quoted}"), &item);
            assert!(cause.contains("<value>") && !cause.contains("4111"), "{cause}");
        }
    }

    #[test]
    fn failures_are_logged_once_per_interval_with_a_count_of_the_others() {
        let (mut log, start) = (FailureLog::default(), Instant::now());
        let mut fail = |cause, after| {
            log.failed("the handler", &item(b""), cause, start + after);
            log.take().unwrap()
        };
        assert_eq!(fail("a", Duration::ZERO).lines, ["the handler failed at offset 7 of t-0, on attempt 1: a"]);
        let quiet = fail("b", LOG_INTERVAL / 2);
        assert!(quiet.lines.is_empty() && quiet.last_error.ends_with(": b"));
        assert!(fail("c", LOG_INTERVAL).lines[0].ends_with(": c (failures since the last message: 1)"));
    }
}
