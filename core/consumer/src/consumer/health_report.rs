//! Liveness, readiness, and the failures that affect neither.

use std::time::Duration;

use super::Consumer;
use crate::delivery::{LostCall, OldestWait, OutputWait};
use crate::handler::thread_wait_message;
use crate::health::{Operation, Wording};
use crate::metadata::{missing_topic_message, open_transaction_message};
use crate::types::State;

/// How long an operation must have been failing before the consumer is not ready. This ignores brief failures, such as
/// a leader change.
const FAILURE_GRACE: Duration = Duration::from_secs(1);

/// The same for a warning, which is less urgent.
const WARNING_GRACE: Duration = Duration::from_secs(5);

/// The result of [`Consumer::health`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct HealthReport {
    /// False after a fatal error or close, while the application exceeds `max_poll_interval_ms`, and once a cancelled
    /// call has held its key or partition for that long. A broker outage does not affect it.
    pub live: bool,
    /// True if the consumer is live, has had its first assignment, is not stopping, can use its brokers, and has no
    /// record that has waited for its handler or acknowledgement, and no rebalance callback that has run, for longer
    /// than `max_poll_interval_ms`. After a
    /// run has failed, it is false until the application consumes again. It is also false once a run's records have
    /// waited for 3 s in which no call succeeded, or outputs have waited that long for their topic.
    pub ready: bool,
    /// Why the consumer is not ready; `None` if it is.
    pub reason: Option<String>,
}

impl Consumer {
    /// Returns the consumer's liveness and readiness. It sends no request and does not start the consumer.
    ///
    /// | Situation | Live | Ready |
    /// | --- | --- | --- |
    /// | Running, even if paused, rebalancing or without partitions | yes | yes |
    /// | Not started, joining for the first time, or closing | yes | no |
    /// | The coordinator or a leader is unreachable, or joins, fetches, automatic commits or dead letters keep failing | yes | no |
    /// | A position is past the end of the log | yes | no |
    /// | Some records wait, other calls succeed, and there is no backoff | yes | yes |
    /// | Records have waited for 3 s in which no call succeeded, even if the service had nothing else to do | yes | no |
    /// | The run backs off, and no waiting record has succeeded for 3 s | yes | no |
    /// | A Python run's worker processes are starting, or none has been usable for 3 s | yes | no |
    /// | Outputs have waited for their topic for 3 s | yes | no |
    /// | A run has failed, until the next poll or run | yes | no |
    /// | A record stays unfinished, or a rebalance callback runs beside working handlers, for `max_poll_interval_ms` | yes | no |
    /// | The poll interval is exceeded, until a poll starts or a handler returns | no | no |
    /// | A cancelled call has held its record, key or partition for `max_poll_interval_ms` | no | no |
    /// | Fatal error, or closed | no | no |
    ///
    /// Most failures make the consumer unready after about a second. If a broker stops answering without closing its
    /// connections, that takes `request_timeout_ms`.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # async fn example(consumer: cursus_consumer::Consumer) -> cursus_consumer::Result<()> {
    /// if let Some(reason) = consumer.health().reason {
    ///     println!("not ready: {reason}");
    /// }
    /// # Ok(()) }
    /// ```
    pub fn health(&self) -> HealthReport {
        self.health_report(Wording::Full)
    }

    pub(crate) fn health_report(&self, wording: Wording) -> HealthReport {
        let failure = self.liveness_failure();
        let live = failure.is_none();
        let reason = failure.or_else(|| self.readiness_failure(wording));
        HealthReport { live, ready: reason.is_none(), reason }
    }

    fn liveness_failure(&self) -> Option<String> {
        match (self.state(), self.fatal_error()) {
            (_, Some(error)) => Some(error.to_string()),
            (State::Closed, _) => Some("the consumer is closed".to_owned()),
            (State::New | State::Closing, _) => None,
            _ => self.stuck_application().or_else(|| self.held_partition()),
        }
    }

    /// Describes the problem if the application has exceeded `max_poll_interval_ms`.
    fn stuck_application(&self) -> Option<String> {
        let settings = self.settings();
        if !self.shared().delivery.statistics.is_stuck(settings.max_poll_interval()) {
            return None;
        }

        let name = settings.spelled("max_poll_interval_ms");
        let limit = settings.max_poll_interval_ms();
        let mut reason =
            format!("the application has neither polled nor finished a handler call within {name}={limit}");
        if self.driver().is_out_of_threads() {
            reason += ", because every thread is in an abandoned call: make the handler return when it is cancelled";
        }
        if let Some(callback) = self.overdue_callback() {
            reason += &format!(", and {callback}");
        }
        Some(reason)
    }

    /// Describes a cancelled call that has held up its partition for `max_poll_interval_ms`. Only a restart ends it.
    fn held_partition(&self) -> Option<String> {
        let settings = self.settings();
        let LostCall { partition, offset, since } = self.shared().delivery.statistics.activity().holding_call?;
        if since.elapsed() < settings.max_poll_interval() {
            return None;
        }
        let name = settings.spelled("max_poll_interval_ms");
        let limit = settings.max_poll_interval_ms();
        Some(format!(
            "the call for offset {offset} of {partition} has held up that partition for more than {name}={limit}, although \
             a rebalance has cancelled it: restart the program, and give the handler's requests timeouts"
        ))
    }

    fn overdue_callback(&self) -> Option<String> {
        self.shared().delivery.notifications.overdue_callback(self.settings().max_poll_interval())
    }

    fn readiness_failure(&self, wording: Wording) -> Option<String> {
        let delivery = &self.shared().delivery;
        let state = self.state();
        if matches!(state, State::Closing | State::Closed) || delivery.stop.deadline().is_some() {
            return Some("the consumer is stopping".to_owned());
        }
        if let Some(reason) = delivery.statistics.failed_run() {
            return Some(format!("the last run failed: {}", reason.text(wording)));
        }
        // The state is also new while a run checks the topics that it writes to, which may fail for the reasons below.
        if state == State::New && !delivery.handlers.are_attached() {
            return Some("the consumer has not started".to_owned());
        }

        if let Some(callback) = self.overdue_callback() {
            return Some(callback);
        }

        if delivery.notifications.outage().is_some_and(|outage| outage.since.elapsed() >= FAILURE_GRACE) {
            return Some(
                "the assignment callback is waiting for an unavailable dependency, whose error is in the log"
                    .to_owned(),
            );
        }

        if let Some(suspension) = delivery.flow.suspension() {
            let cause = match wording {
                Wording::Full => self.shared().health.status().last_error.clone(),
                // The last error may be a handler's.
                Wording::Public => self.shared().health.coordinator_failure(),
            };
            return Some(suspension + &cause.map(|cause| format!(" (last error: {cause})")).unwrap_or_default());
        }
        if let Some(cause) = self.shared().health.broker_outage.unreachable() {
            return Some(format!("no broker is reachable: {cause}"));
        }

        let activity = delivery.statistics.activity();
        if let Some(wait) = activity.output_wait {
            return Some(self.describe_output_wait(&wait));
        }
        if let Some(reason) = activity.worker_wait {
            return Some(reason);
        }
        if activity.is_failing
            && let Some(OldestWait { reason, .. }) = activity.backoff
        {
            return Some(reason.text(wording).to_owned());
        }
        if let Some(timeout) = activity.thread_wait {
            return Some(thread_wait_message(timeout));
        }
        if let Some(stall) = delivery.statistics.stall(self.settings().max_poll_interval()) {
            return Some(stall);
        }

        if let Some(LostCall { partition, offset, since }) = activity.lost_call
            && since.elapsed() > self.settings().max_poll_interval()
        {
            let seconds = since.elapsed().as_secs();
            return Some(format!(
                "the call for offset {offset} of {partition} has run for {seconds} s, although a rebalance has cancelled \
                 it, and later records may be waiting for it: give the handler's requests timeouts"
            ));
        }

        let has_run = activity.has_run;
        let failures = self.shared().health.status().failures.clone();
        let mut lasting = failures.iter().filter(|(_, failure)| failure.since.elapsed() >= FAILURE_GRACE);
        match lasting.find(|(operation, _)| !has_run || self.depends_on(operation)) {
            Some((operation, failure)) => Some(format!("{operation} failed: {}", failure.reason)),
            None => (!has_run).then(|| "the consumer is waiting for its first assignment".to_owned()),
        }
    }

    fn describe_output_wait(&self, OutputWait { partition, since }: &OutputWait) -> String {
        let operation = Operation::Outputs(partition.topic.clone(), Some(partition.partition));
        let failure = self.shared().health.status().failures.get(&operation).cloned();
        let cause = failure.as_ref().map_or("its leader has not acknowledged them", |failure| &failure.reason);
        format!("outputs have waited {} s for {partition}: {cause}", since.elapsed().as_secs())
    }

    /// Describes the lasting failures that leave the consumer ready.
    pub(crate) fn warnings(&self) -> Vec<String> {
        if matches!(self.state(), State::Closing | State::Closed) {
            return Vec::new();
        }
        let failures = self.shared().health.status().failures.clone();
        let subscription = &self.shared().delivery.subscription;

        let mut warnings = Vec::new();
        for (operation, failure) in failures.iter() {
            if failure.since.elapsed() < WARNING_GRACE || self.depends_on(operation) {
                continue;
            }
            match operation {
                // The query's caller gets its error.
                Operation::Query => {}
                // A pattern's topics may be deleted without any fault.
                Operation::Topic(topic) if subscription.is_missing(topic) && subscription.pattern().is_some() => {}
                Operation::Topic(topic) if subscription.is_missing(topic) => {
                    warnings.push(missing_topic_message(topic));
                }
                Operation::Topic(topic) => warnings.push(format!("{operation} for {topic} failed: {}", failure.reason)),
                Operation::UnassignedPartitions(_) => warnings.push(failure.reason.clone()),
                _ => warnings.push(format!("{operation} failed: {}", failure.reason)),
            }
        }
        for (partition, open) in self.shared().delivery.statistics.open_transactions() {
            warnings.push(open_transaction_message(&partition, &open));
        }
        warnings
    }

    /// Whether a failure of this operation keeps the consumer from delivering or committing its partitions.
    fn depends_on(&self, operation: &Operation) -> bool {
        use Operation as Op;
        match operation {
            Op::Coordinator(_) | Op::Membership(_) | Op::StartOffsets(_) | Op::Commits(_) | Op::Position(_) => true,
            Op::DeadLetters(..) | Op::Outputs(..) => true,
            // A partition that is paused or has buffered records does not need its leader yet.
            Op::Partition(partition) => {
                let state = self.shared().delivery.assignment.get(partition);
                state.is_some_and(|state| !state.is_parked && state.buffered == 0)
            }
            Op::Topic(_) | Op::Topics | Op::Query | Op::UnassignedPartitions(_) => false,
        }
    }
}
