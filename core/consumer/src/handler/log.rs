//! Decides which of a run's failures are logged, and summarises the others.

use std::collections::BTreeSet;

use cursus_wire::Topic;
use tokio::time::{Duration, Instant};
use tracing::field::Empty;

use super::call::{BRIEF, Ending, Halving, Item, Kind, Policy, messages, timeout_name};
use super::queue::{BatchCut, WindowLimit};
use super::{Ordering, RunOptions, errors::redaction, retry::MINUTE};
use crate::health::{Health, Wording};
use crate::logging::{self, DeferredLog};
use crate::settings::Settings;
use crate::types::TopicPartition;

/// The time that a summary covers. Other repeated messages are at least this far apart too.
pub(super) const INTERVAL: Duration = Duration::from_secs(10);

/// The most kinds of failure that are logged between two summaries. An error's text may make each failure a new kind.
const MAX_NEW_KINDS: usize = 10;

/// This many error types get one message even beyond that limit, so that one type's many kinds cannot hide the others.
const MAX_TYPES: usize = 10;

/// After this time, each kind of failure is logged in full again.
const KIND_MEMORY: Duration = Duration::from_secs(3_600);

/// Without a failure budget, a summary recommends one if this many records were given up.
const MANY_GIVEN_UP: usize = 10;

/// A period that starts with the first event after the previous period has ended.
#[derive(Default)]
struct Period(Option<Instant>);

impl Period {
    /// Returns true if an event at `now` starts a new period.
    fn restart_if_over(&mut self, length: Duration, now: Instant) -> bool {
        let is_over = self.0.is_none_or(|end| end <= now);
        if is_over {
            self.0 = Some(now + length);
        }
        is_over
    }
}

/// The events since the last summary.
#[derive(Default)]
struct Summary {
    new_kinds: usize,
    logged_types: BTreeSet<String>,
    unlogged: u64,
    last_unlogged: String,
    given_up: usize,
}

impl Summary {
    fn has_room_for(&self, kind: &Kind) -> bool {
        let is_new_type = !self.logged_types.contains(&kind.error_type);
        self.new_kinds < MAX_NEW_KINDS || (is_new_type && self.logged_types.len() < MAX_TYPES)
    }
}

#[derive(Default)]
pub(super) struct FailureLog {
    pending: Option<Box<FailureReport>>,
    summary: Summary,
    kinds: BTreeSet<Kind>,
    kinds_period: Period,
    has_logged_waiting: bool,
    waiting_period: Period,
    hold_period: Period,
    blocked_loop_period: Period,
    thread_wait_period: Period,
    repeats_period: Period,
    has_explained_cut: bool,
    has_explained_halving: bool,
}

/// Failures to publish once the delivery lock is released.
#[derive(Default)]
pub(super) struct FailureReport {
    last_error: Option<String>,
    lines: Vec<Line>,
}

/// A warning to log.
struct Line {
    message: String,
    /// Whether the message reports one failed call, unlike a summary, for example.
    is_failed_call: bool,
    /// The item whose traceback follows the message.
    item: Option<Item>,
}

impl FailureLog {
    /// Notes that the handler or the failure callback has failed on this item.
    pub(super) fn failed(&mut self, item: &Item, now: Instant) {
        let message = messages::failure_message(item, Wording::Full);
        let report = self.pending.get_or_insert_default();
        report.last_error = Some(message.clone());
        if self.kinds_period.restart_if_over(KIND_MEMORY, now) {
            self.kinds.clear();
        }

        let is_brief = item.is_unavailable() && item.waited() < BRIEF;
        if !is_brief && let Some(failed) = item.failed() {
            let kind = failed.kind();
            if self.summary.has_room_for(&kind) && !self.kinds.contains(&kind) {
                self.summary.logged_types.insert(kind.error_type.clone());
                self.kinds.insert(kind);
                self.summary.new_kinds += 1;
                report.lines.push(Line { message, is_failed_call: true, item: Some(item.clone()) });
                return;
            }
        }
        self.summary.unlogged += 1;
        self.summary.last_unlogged = message;
    }

    /// Counts records that the dead-letter topic or the failure callback has finished.
    pub(super) fn given_up(&mut self, records: usize) {
        self.summary.given_up += records;
    }

    pub(super) fn summarise(&mut self, options: &RunOptions, settings: &Settings) {
        let Summary { unlogged, last_unlogged, given_up, .. } = std::mem::take(&mut self.summary);
        if unlogged > 0 {
            self.warn(format!(
                "unlogged failed calls in the last {INTERVAL:?}: {unlogged}. Most recently, {last_unlogged}"
            ));
        }
        if given_up > 0 {
            let target = match &options.dead_letter_topic {
                Some(topic) => format!("the dead-letter topic {topic:?}"),
                None => "the failure callback".to_owned(),
            };
            let mut message = format!("records that went to {target} in the last {INTERVAL:?}: {given_up}");
            if given_up >= MANY_GIVEN_UP && options.max_failures_per_minute.is_none() {
                let option = settings.spelled("max_failure_ratio");
                message += &format!(". If an outage or a bug is the cause, set {option} to make records wait instead");
            }
            self.warn(message);
        }
    }

    /// Logs once a minute why records keep waiting, and then that they no longer do.
    pub(super) fn waiting(&mut self, message: Option<&str>, now: Instant) {
        if let Some(message) = message {
            if self.waiting_period.restart_if_over(MINUTE, now) {
                self.has_logged_waiting = true;
                self.warn(message.to_owned());
            }
        } else if self.has_logged_waiting {
            self.has_logged_waiting = false;
            self.waiting_period.0 = self.waiting_period.0.min(Some(now + INTERVAL));
            self.warn("records are no longer waiting".to_owned());
        }
    }

    /// Says that a waiting item now counts as bad.
    pub(super) fn guess_expired(&mut self, item: &Item, settings: &Settings) {
        self.warn(format!(
            "{}. That looks like an outage, but other records of the topic have succeeded, and the failures have lasted \
             for {} since then, so the run takes the record for bad. If its own dependency is down, redrive it, and \
             name the error in {} to keep such records waiting",
            messages::failure_message(item, Wording::Full),
            settings.spelled("max_poll_interval_ms"),
            settings.spelled("unavailable_on")
        ));
    }

    /// Warns, once, that a batch has succeeded only in parts. An outage that has just ended looks the same.
    #[cold]
    pub(super) fn halved_batch_succeeded(&mut self, partition: &TopicPartition, halving: Halving, settings: &Settings) {
        if self.has_explained_halving {
            return;
        }
        self.has_explained_halving = true;

        let Halving { records, largest_success } = halving;
        self.warn(format!(
            "a batch of {records} records of {partition} kept failing with the error of an outage, and has succeeded in \
             parts of up to {largest_success}. If there was no outage, the dependency refuses large batches: set \
             {}={largest_success}",
            settings.spelled("max_records")
        ));
    }

    /// Says that batches become smaller, because this one keeps outlasting the poll interval.
    pub(super) fn batches_halved(&mut self, item: &Item, settings: &Settings) {
        self.warn(format!(
            "a batch of {} records of {} has outlasted {} again, so batches are halved until they are quick: lower {}, or \
             raise that setting",
            item.len(),
            item.partition(),
            settings.spelled("max_poll_interval_ms"),
            settings.spelled("max_records")
        ));
    }

    pub(super) fn held(&mut self, topic: &Topic, delay: Duration, failure: &str, now: Instant) {
        if delay < INTERVAL {
            return;
        }
        if self.hold_period.restart_if_over(INTERVAL, now) {
            self.warn(format!(
                "no handler call starts for {delay:.0?} in the topic {topic}, because an error asks for that delay: {failure}"
            ));
        }
    }

    pub(super) fn loop_blocked(&mut self, time: Duration, settings: &Settings, now: Instant) {
        if self.blocked_loop_period.restart_if_over(INTERVAL, now) {
            self.warn(format!(
                "the event loop was blocked for a total of {time:.1?}, summed over one or more stalls in a row, which \
                 delays every handler call and does not count towards {}: move blocking code to a thread, or lower \
                 the concurrency",
                timeout_name(settings)
            ));
        }
    }

    /// Warns, at most once a minute, that calls which wait for threads have made the run not ready.
    pub(super) fn thread_wait(&mut self, timeout: Duration, now: Instant) {
        if self.thread_wait_period.restart_if_over(MINUTE, now) {
            self.warn(super::thread_wait_message(timeout));
        }
    }

    /// Notes why a run ends.
    pub(super) fn ended(&mut self, reason: &str) {
        self.pending.get_or_insert_default().last_error = Some(reason.to_owned());
    }

    /// Like [`ended`](Self::ended), if a failed item ends the run. Logs the reasons that the run's error does not give
    /// in every language.
    pub(super) fn ended_at_item(&mut self, reason: &str, ending: &Ending) {
        self.ended(reason);
        let is_failed_call = match ending {
            Ending::NoRetryLeft | Ending::DespiteCheckpoint => return,
            Ending::Limit(_) => true,
            // The message covers two calls, the handler's and the failure callback's.
            Ending::CallbackFailed { .. } => false,
        };
        let line = Line { message: reason.to_owned(), is_failed_call, item: None };
        self.pending.get_or_insert_default().lines.push(line);
    }

    /// Warns, once, that batches are smaller than the application has asked for, and gives the value to set.
    pub(super) fn batch_cut(&mut self, cut: &BatchCut, policy: &Policy, settings: &Settings, log: &mut DeferredLog) {
        if self.has_explained_cut {
            return;
        }
        self.has_explained_cut = true;

        let BatchCut { partition, limit } = cut;
        let (name, value, needed) = match *limit {
            WindowLimit::Records { needed } => ("max_pending", policy.max_pending as u64, needed),
            WindowLimit::Bytes { needed } => ("max_buffered_bytes", settings.max_buffered_bytes(), needed),
        };
        let name = settings.spelled(name);
        let records = settings.spelled("max_records");
        let alternative = match policy.options.ordering {
            Ordering::Key => ", or use partition ordering, which keeps each key in order too and fills its batches",
            Ordering::Partition | Ordering::None => "",
        };
        let message = format!(
            "a batch of {partition} has fewer than {records} records, because the partition has reached its limit from \
             {name}={value}: set {name}={needed} for full batches, or lower {records}{alternative}"
        );
        log.defer(move || logging::warn!(target: "cursus_consumer::stalled", "{message}"));
    }

    #[cold]
    pub(super) fn no_outputs(&mut self, calls: u32, settings: &Settings) {
        self.warn(format!(
            "the handler's first {calls} calls have returned nothing for {}, and their records count as processed. \
             Unless the handler is a filter, make it return its result",
            settings.spelled("output_topic")
        ));
    }

    pub(super) fn repeated_outputs(&mut self, partition: &TopicPartition, settings: &Settings, now: Instant) {
        if self.repeats_period.restart_if_over(MINUTE, now) {
            self.warn(format!(
                "despite {}, outputs were written to {partition} without deduplication, and may be duplicates. Their inputs \
                 were handled before, but the log does not have those outputs. Make sure that the same input always gives \
                 the same topics and keys, in the same order. The other causes are a new version of the handler, a record \
                 that had failed and now succeeds, a partly stored record whose values have changed, an output topic that \
                 has grown, an input that has lost its tail, and outputs that are compacted, expired or too far from the end \
                 of their partition",
                settings.spelled("exactly_once")
            ));
        }
    }

    fn warn(&mut self, message: String) {
        let line = Line { message, is_failed_call: false, item: None };
        self.pending.get_or_insert_default().lines.push(line);
    }

    pub(super) fn take(&mut self) -> Option<Box<FailureReport>> {
        self.pending.take()
    }
}

impl FailureReport {
    pub(super) fn publish(self, health: &Health) {
        for Line { message, is_failed_call, item } in self.lines {
            let traceback = item.as_ref().and_then(traceback_of).unwrap_or_default();
            if is_failed_call {
                // The Python binding attaches the call's exception to events that declare this field. It has no value,
                // so subscribers do not print it.
                logging::warn!(target: "cursus_consumer::handlers", failed_call = Empty, "{message}{traceback}");
            } else {
                logging::warn!(target: "cursus_consumer::handlers", "{message}{traceback}");
            }
        }
        if self.last_error.is_some() {
            health.status().last_error = self.last_error;
        }
    }
}

fn traceback_of(item: &Item) -> Option<String> {
    let failed = item.failed()?;
    let text = failed.traceback.as_ref().or(failed.location.as_ref())?;
    Some(redaction::traceback(text, item.records().map(|record| record.value)))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::handler::call::Failed;
    use crate::{Failure, TopicPartition, batch::Record};

    fn failed(cause: &str, location: &str) -> Item {
        let record = Record::new(TopicPartition::new(Topic::new("t").unwrap(), 0), 7, b"", b"").unwrap();
        let mut item = Item::new(0, [record.to_slice()].into());
        let failed = Failed::new(&Failure::new(cause).with_location(location), std::iter::empty());
        item.failures_mut().fail(Arc::new(failed), Instant::now());
        item
    }

    fn lines(log: &mut FailureLog) -> Vec<String> {
        log.take().unwrap_or_default().lines.into_iter().map(|line| line.message).collect()
    }

    #[test]
    fn each_new_kind_is_logged_and_the_rest_is_summarised() {
        let (mut log, now) = (FailureLog::default(), Instant::now());
        for (cause, location) in [("OSError", "a"), ("KeyError: x", "a"), ("KeyError: y", "a"), ("KeyError: z", "b")] {
            log.failed(&failed(cause, location), now);
        }
        let message = |cause| format!("the handler failed at offset 7 of t-0, on attempt 1: {cause}");
        assert_eq!(lines(&mut log), ["OSError", "KeyError: x", "KeyError: z"].map(message));
        log.given_up(10);
        let settings = Settings::builder().brokers("127.0.0.1:9000").topic("t").build().unwrap();
        log.summarise(&RunOptions::default().dead_letter_topic("dead"), &settings);
        let failures = format!("unlogged failed calls in the last 10s: 1. Most recently, {}", message("KeyError: y"));
        let letters = "records that went to the dead-letter topic \"dead\" in the last 10s: 10. If an outage or a bug is \
                       the cause, set max_failure_ratio to make records wait instead";
        assert_eq!(lines(&mut log), [&failures, letters]);
        log.summarise(&RunOptions::default(), &settings);
        assert!(lines(&mut log).is_empty());
    }

    #[test]
    fn without_a_location_the_start_of_the_message_distinguishes_errors_of_one_type() {
        let (mut log, now) = (FailureLog::default(), Instant::now());
        let causes = [
            ("std::runtime_error: no price for order 17", true),
            ("std::runtime_error: no price for order 4096", false),
            ("std::runtime_error: no price for order 2245bd5f-bb68", false),
            ("std::runtime_error: unknown customer: ada", true),
            ("std::runtime_error: unknown customer: grace", false),
            ("std::out_of_range: no price for order 17", true),
            ("std::bad_alloc", true),
            ("std::bad_cast", true),
            ("order_error: no price", true),
            ("order_error: no address", true),
            ("OrderError: no price", true),
            ("OrderError: no address", true),
            ("invalid: ada", true),
            ("invalid: grace", false),
            ("(anonymous namespace)::order_error: no price", true),
            ("(anonymous namespace)::order_error: no address", true),
            ("unknown customer: ada", true),
            ("unknown customer: grace", false),
        ];
        for (cause, is_new) in causes {
            log.summary = Summary::default();
            log.failed(&failed(cause, ""), now);
            assert_eq!(lines(&mut log).len(), usize::from(is_new), "{cause}");
        }
    }

    #[test]
    fn the_many_kinds_of_one_type_do_not_hide_another_type() {
        let (mut log, now) = (FailureLog::default(), Instant::now());
        for (error_type, logged) in [("std::runtime_error", MAX_NEW_KINDS), ("std::out_of_range", 1)] {
            for name in 'a'..='s' {
                log.failed(&failed(&format!("{error_type}: unknown customer {name}"), ""), now);
            }
            assert_eq!(lines(&mut log).len(), logged, "{error_type}");
        }
    }

    #[test]
    fn ever_new_kinds_do_not_flood_the_log() {
        let (mut log, now) = (FailureLog::default(), Instant::now());
        for length in 1..100 {
            log.failed(&failed(&"x".repeat(length), ""), now);
        }
        assert_eq!(lines(&mut log).len(), MAX_NEW_KINDS);
    }

    #[test]
    fn waiting_records_are_logged_once_a_minute_and_at_their_end() {
        let (mut log, now) = (FailureLog::default(), Instant::now());
        for review in 0..7 {
            log.waiting(Some("down"), now + INTERVAL * review);
        }
        for _ in 0..2 {
            log.waiting(None, now + MINUTE);
        }
        log.waiting(Some("again"), now + MINUTE + INTERVAL);
        assert_eq!(lines(&mut log), ["down", "down", "records are no longer waiting", "again"]);
    }
}
