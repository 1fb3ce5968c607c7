//! The rules of one run: its validated options, with the defaults applied.

use std::time::Duration;

use cursus_net::Randomness;
use cursus_wire::Topic;

use super::item::Item;
use crate::backoff;
use crate::batch::{Batching, MAX_DURATION};
use crate::error::{Error, ErrorKind, Result};
use crate::handler::errors::{Failure, Retry};
use crate::logging;
use crate::settings::run_options::{MAX_PENDING, Ordering, RunOptions};
use crate::settings::{Settings, Spelling};
use crate::writer::{Destination, Role};

/// How long a call has to return after a timeout or close has cancelled it. After that it is abandoned: the scheduler
/// continues without waiting for it.
pub(crate) const CANCEL_GRACE: Duration = Duration::from_secs(1);

/// How late the timers of a busy machine may fire.
const TIMER_SLACK: Duration = Duration::from_millis(100);

const DEFAULT_MAX_BACKOFF: Duration = Duration::from_secs(10);

/// The default of `max_retries` with a destination. One retry does not outlast a blip of 0.3 s.
const DEFAULT_RETRIES: u32 = 3;

/// The default of `max_failure_ratio` with a destination. It lets a fifth of the records be bad, and still limits the
/// good records that are given up while a larger share of the keys is down.
const DEFAULT_FAILURE_RATIO: f64 = 0.25;

/// The default of `max_failures_per_minute` with `max_failure_ratio`.
const DEFAULT_FAILURES_PER_MINUTE: u32 = 10;

/// The shortest backoff of a waiting record, whose retries have no limit.
const MIN_WAIT: Duration = Duration::from_millis(10);

/// The longest delay that the error of a guessed outage can ask for. The application has not vouched for that server.
const MAX_LEAST_DELAY: Duration = Duration::from_secs(60);

/// Validated options, with the defaults applied.
pub(crate) struct Policy {
    pub(crate) options: RunOptions,
    pub(crate) batching: Option<Batching>,
    pub(crate) has_failure_callback: bool,
    pub(crate) has_checkpoints: bool,
    pub(crate) dead_letter_topic: Option<Topic>,
    /// The default comes first.
    pub(crate) output_topics: Vec<Topic>,
    /// The output topics in their order, and then the dead-letter topic.
    pub(crate) destinations: Vec<Destination>,
    /// `max_poll_interval_ms`.
    pub(crate) poll_interval: Duration,
    pub(crate) max_pending: usize,
    /// The records that a partition's window needs to keep as many calls busy as the ordering allows.
    pub(crate) needed_records: usize,
}

impl Policy {
    pub(crate) fn new(
        settings: &Settings,
        options: &RunOptions,
        batching: Option<Batching>,
        has_failure_callback: bool,
    ) -> Result<Self> {
        let options = options.resolve(settings)?;
        check_timeout(&options, settings)?;
        let dead_letter_topic = options.dead_letter_topic.as_deref();
        let dead_letter_topic = dead_letter_topic.map(|name| topic(name, Role::DeadLetters, settings)).transpose()?;
        let output_topics = output_topics(&options, settings)?;
        check_exactly_once(&options, batching, settings)?;
        if let Some(topic) = dead_letter_topic.as_ref().filter(|topic| output_topics.contains(topic)) {
            let [letters, outputs] = [Role::DeadLetters, Role::Outputs].map(|role| role.option(settings));
            let message = format!(
                "{letters} and {outputs} both name {:?}, whose readers would take dead letters for outputs: give the \
                 dead letters a topic of their own",
                topic.as_str()
            );
            return Err(Error::new(ErrorKind::InvalidArgument, message));
        }
        let mut destinations = Vec::new();
        for topic in output_topics.iter().cloned() {
            destinations.push(Destination { topic, role: Role::Outputs, is_deduplicated: options.exactly_once });
        }
        if let Some(topic) = dead_letter_topic.clone() {
            destinations.push(Destination { topic, role: Role::DeadLetters, is_deduplicated: false });
        }

        let is_sequential = options.ordering == Ordering::Partition;
        let lanes = if is_sequential { 1 } else { options.concurrency };
        let batch_size = batching.map_or(1, |batching| batching.max_records);
        let max_in_calls = batch_size.saturating_mul(lanes);
        // Records that wait for their outputs are pending too.
        let least_pending = if is_sequential && output_topics.is_empty() { 1_000 } else { 10_000 };
        let default_pending = max_in_calls.saturating_mul(4).clamp(least_pending, MAX_PENDING);
        let max_pending = options.max_pending.unwrap_or(default_pending);
        // If calls end out of order, finished records take up a part of the window.
        let needed_records = if lanes == 1 { max_in_calls } else { max_in_calls.saturating_mul(2) };

        let poll_interval = settings.max_poll_interval();
        let mut policy = Self {
            options,
            batching,
            has_failure_callback,
            has_checkpoints: false,
            dead_letter_topic,
            output_topics,
            destinations,
            poll_interval,
            max_pending,
            needed_records,
        };
        if policy.can_give_up() {
            policy.apply_destination_defaults();
        }
        policy.resolve_failure_limits();
        Ok(policy)
    }

    /// Makes the run take its positions from checkpoints. One can cover only records that the destination has in full.
    pub(crate) fn with_checkpoints(self, settings: &Settings) -> Result<Self> {
        let refuse = |problem: String| {
            let message = format!("{} {problem}", settings.spelled("load_checkpoint"));
            Err(Error::new(ErrorKind::InvalidArgument, message))
        };
        if self.batching.is_none() {
            return refuse(format!("needs a batch handler: use {}", settings.spelled("run_batches")));
        }
        if self.options.ordering != Ordering::Partition {
            return refuse(
                "needs partition ordering, because a checkpoint covers all earlier records of its partition: set ordering \
                 to partition"
                    .to_owned(),
            );
        }
        if self.can_give_up() {
            let option = settings.spelled(if self.has_failure_callback { "on_failure" } else { "dead_letter_topic" });
            return refuse(format!(
                "cannot be combined with {option}, because no checkpoint would be stored for a record that is given up: \
                 remove {option}, and let the handler store rejected rows in the same transaction as the checkpoint"
            ));
        }
        if !self.output_topics.is_empty() {
            let option = settings.spelled("output_topic");
            return refuse(format!(
                "cannot be combined with {option}, because a checkpoint would pass records whose outputs are not written \
                 yet: remove one of them"
            ));
        }
        Ok(Self { has_checkpoints: true, ..self })
    }

    /// Applies the defaults that keep good records from the destination. A run without one ends at a failure instead,
    /// which loses nothing.
    fn apply_destination_defaults(&mut self) {
        let options = &mut self.options;
        if !options.is_given("max_retries") {
            options.max_retries = DEFAULT_RETRIES;
        }
        if !options.is_given("split_on_failure") {
            options.split_on_failure = true;
        }
        if options.max_failures_per_minute.is_none() && options.max_consecutive_failures.is_none() {
            options.max_failure_ratio.get_or_insert(DEFAULT_FAILURE_RATIO);
        }
    }

    /// Completes the failure budget, and removes the limits that do not apply.
    fn resolve_failure_limits(&mut self) {
        let can_give_up = self.can_give_up();
        let options = &mut self.options;
        if options.max_failure_ratio.is_some() {
            options.max_failures_per_minute.get_or_insert(DEFAULT_FAILURES_PER_MINUTE);
        }

        let has_budget = options.max_failures_per_minute.is_some();
        if has_budget && !can_give_up {
            options.max_failures_per_minute = Some(0);
            options.max_failure_ratio = None;
        }

        if options.max_consecutive_failures == Some(0) {
            options.max_consecutive_failures = None;
        }
    }

    /// The most records of one call.
    pub(crate) fn max_records(&self) -> usize {
        self.batching.map_or(1, |batching| batching.max_records)
    }

    /// Whether a failed record has somewhere to go.
    pub(crate) fn can_give_up(&self) -> bool {
        self.has_failure_callback || self.dead_letter_topic.is_some()
    }

    /// Whether and when to repeat a failed call. A suspected outage waits only if the record could be given up otherwise.
    /// Without a destination the run ends, which reports a wrong address at once.
    pub(crate) fn retry_of(&self, failure: &Failure) -> Retry {
        let waits = failure.retry == Retry::WithBackoff && failure.may_be_outage && self.can_give_up();
        if waits { Retry::GuessedOutage { least_delay: failure.least_delay } } else { failure.retry }
    }

    /// Whether giving up on this item counts towards the failure budget.
    pub(crate) fn is_budgeted(&self, item: &Item) -> bool {
        !item.is_permanent() || self.options.max_failure_ratio.is_some()
    }

    /// Returns the delay before the next attempt of a failed item.
    pub(crate) fn retry_delay(&self, item: &Item, random: &dyn Randomness) -> Duration {
        let doublings = item.failures().attempt() - 1;
        item.retry().delay().unwrap_or_else(|| self.backoff(self.options.retry_backoff, doublings, random))
    }

    /// Returns the delay before the next call of a waiting item or assignment callback.
    pub(crate) fn wait_delay(&self, retry: Retry, failed_retries: u32, random: &dyn Randomness) -> Duration {
        let first = self.options.retry_backoff.max(MIN_WAIT);
        let delay = retry.delay().unwrap_or_else(|| self.backoff(first, failed_retries, random));
        match retry {
            Retry::GuessedOutage { least_delay } => delay.max(least_delay.clamp(MIN_WAIT, MAX_LEAST_DELAY)),
            _ => delay.max(MIN_WAIT),
        }
    }

    fn backoff(&self, first: Duration, doublings: u32, random: &dyn Randomness) -> Duration {
        let longest = self.options.max_retry_backoff.unwrap_or(DEFAULT_MAX_BACKOFF.max(first));
        backoff::delay(first, longest, doublings, random)
    }

    /// Whether the scheduler must end a lease whose call is slow, because other records of the partition need not wait for
    /// that call, or because it has a timeout.
    pub(crate) fn watches_leases(&self) -> bool {
        self.options.ordering != Ordering::Partition || self.options.handler_timeout.is_some()
    }
}

/// The name of the handler timeout option, for messages. In JavaScript it includes the unit.
pub(crate) fn timeout_name(settings: &Settings) -> &'static str {
    if settings.spelling() == Spelling::Camel { "handlerTimeoutMs" } else { "handler_timeout" }
}

/// Rejects a handler timeout that would not expire within the poll interval. Warns of one that expires too late for a
/// call that ignores its cancellation: the consumer then leaves its group before that call has counted as failed.
fn check_timeout(options: &RunOptions, settings: &Settings) -> Result<()> {
    let Some(timeout) = options.handler_timeout.filter(|timeout| *timeout < MAX_DURATION) else { return Ok(()) };
    let interval = settings.max_poll_interval();
    if timeout + CANCEL_GRACE + TIMER_SLACK <= interval {
        return Ok(());
    }

    let name = timeout_name(settings);
    let setting = settings.spelled("max_poll_interval_ms");
    let remedy = timeout_remedy(timeout, settings);
    if timeout >= interval {
        let message = format!("a {name} of {timeout:?} would not expire before {setting} ({interval:?}): {remedy}");
        return Err(Error::new(ErrorKind::InvalidArgument, message));
    }
    logging::warn!(
        target: "cursus_consumer::stalled",
        "a {name} of {timeout:?} is too close to {setting} ({interval:?}). A call that ignores its cancellation is \
         abandoned {CANCEL_GRACE:?} later, so it would be repeated without ever spending an attempt: {remedy}"
    );
    Ok(())
}

/// Names values of the handler timeout and of the poll interval that leave time to abandon a call.
fn timeout_remedy(timeout: Duration, settings: &Settings) -> String {
    let margin = 2 * CANCEL_GRACE;
    let raise = format!("raise that setting to {}", (timeout + margin).as_millis());
    let longest = settings.max_poll_interval().saturating_sub(margin);
    if longest.is_zero() {
        return raise;
    }
    if settings.spelling() == Spelling::Camel {
        return format!("lower it to {}, or {raise}", longest.as_millis());
    }
    format!("lower it to {longest:?}, or {raise}")
}

fn check_exactly_once(options: &RunOptions, batching: Option<Batching>, settings: &Settings) -> Result<()> {
    let problem = if !options.exactly_once {
        return Ok(());
    } else if options.output_topic.is_none() {
        format!(
            "applies only to outputs: set {}, or use {} for a database",
            settings.spelled("output_topic"),
            settings.spelled("load_checkpoint")
        )
    } else if settings.group_id().is_none() {
        format!("needs a group, whose name identifies the outputs: set {}", settings.spelled("group_id"))
    } else if batching.is_some() {
        format!(
            "cannot be used with {}, because a batch can have other records after a restart: use run, which batches the \
             outputs itself",
            settings.spelled("run_batches")
        )
    } else {
        return Ok(());
    };
    Err(Error::new(ErrorKind::InvalidArgument, format!("{} {problem}", settings.spelled("exactly_once"))))
}

fn output_topics(options: &RunOptions, settings: &Settings) -> Result<Vec<Topic>> {
    let mut topics = Vec::new();
    for name in options.output_topic.iter().flat_map(|names| names.split(',')) {
        let topic = topic(name.trim(), Role::Outputs, settings)?;
        if !topics.contains(&topic) {
            topics.push(topic);
        }
    }
    Ok(topics)
}

fn topic(name: &str, role: Role, settings: &Settings) -> Result<Topic> {
    let problem = match Topic::new(name) {
        Ok(topic) if topic.is_pattern() => format!("{name:?} contains a wildcard, but must name one topic"),
        Ok(topic) => return Ok(topic),
        Err(problem) => problem.to_string(),
    };
    let message = format!("{} is not accepted: {problem}", role.option(settings));
    Err(Error::new(ErrorKind::InvalidArgument, message))
}
