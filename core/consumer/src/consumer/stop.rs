//! The graceful stop.

use std::time::Duration;

use tokio::time::{Instant, timeout_at};

use super::{CLOSE_TIMEOUT, Consumer, close_deadline, last_commits::await_last_commits};
use crate::delivery::stop_work_at;
use crate::end_outcome::{Event, sink_remedy};
use crate::error::{Error, ErrorKind};
use crate::logging;
use crate::settings::CommitMode;

/// A deadline that is further away than this stands for no timeout.
const UNLIMITED: Duration = Duration::from_secs(300 * 24 * 3600);

/// The work that must finish before a graceful close begins.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum WaitFor {
    /// Only the revocation callback.
    Callback,
    /// The records being processed, the revocation callback and the acknowledgements.
    RecordsAndCallback,
}

impl Consumer {
    /// Starts a graceful stop and returns immediately. It can be called from a handler or from the body of a loop.
    ///
    /// The consumer delivers no more records, except the batches that wait only for their `max_wait`. It waits for
    /// running handlers, for a poll loop to ask for its next records and for outstanding acknowledgements. Then it
    /// [closes](Self::close): `run` and iterators end normally, and a poll fails with [`ErrorKind::Closed`].
    ///
    /// A timeout of `None` means 10 seconds. Work that is unfinished after three quarters of the timeout is cancelled
    /// and not committed. A later call can only shorten the timeout.
    ///
    /// The consumer calls [`on_revoked`](Self::on_revoked) after the handlers or the loop, and before it waits for
    /// acknowledgements. Once it has closed without the unfinished work, `ack` does nothing, while `nack` and `commit`
    /// fail with [`ErrorKind::Closed`].
    ///
    /// # Stopping a run
    ///
    /// A finished record cannot be committed until the earlier ones are finished too. A stop therefore still starts the
    /// calls, and due retries, for records below the highest started one, during about the first two thirds of its
    /// timeout. It does not retry a call that has exceeded `handler_timeout`, or a record that has waited for more than
    /// 3 s. A graceful revocation does the same during the first 90 % of `revocation_timeout_ms`.
    ///
    /// If a call or the failure callback fails after the stop, its record is redelivered, and the run does not fail. In
    /// two cases, the run treats the failure as usual instead:
    ///
    /// - The record had failed with exactly the same message before the stop.
    /// - The call began before the stop, and either its error is permanent or the run has neither a dead-letter topic
    ///   nor a failure callback.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # async fn example(consumer: cursus_consumer::Consumer) -> std::io::Result<()> {
    /// tokio::signal::ctrl_c().await?;
    /// consumer.stop(None);
    /// # Ok(()) }
    /// ```
    pub fn stop(&self, timeout: Option<Duration>) {
        close_gracefully(self, timeout, WaitFor::RecordsAndCallback);
    }
}

/// Lets the handlers of a stopping run finish before a close, unless the caller is a handler. It does not wait for
/// rebalance events, which the caller may be the one to handle.
pub(super) async fn finish_handlers(consumer: &Consumer, timeout: Option<Duration>) {
    let stop = &consumer.shared().delivery.stop;
    if stop.is_run_stopping() && super::HandlerContext::current().is_none() {
        limit(consumer, timeout);
        stop.handlers_finished().await;
    }
}

/// Limits a stop in progress to the timeout of a close that will wait for it. If neither has a timeout, the default
/// applies, because a handler may be waiting for that close through another thread or task.
pub(super) fn limit(consumer: &Consumer, timeout: Option<Duration>) {
    consumer.stop(timeout);
    let deadline = consumer.shared().delivery.stop.deadline();
    let is_unlimited = deadline.is_some_and(|deadline| deadline > Instant::now() + UNLIMITED);
    if is_unlimited {
        consumer.stop(None);
    }
}

/// Ends delivery, and closes the consumer in the background once the work in `wait_for` has finished.
pub(super) fn close_gracefully(consumer: &Consumer, timeout: Option<Duration>, wait_for: WaitFor) {
    let stop = &consumer.shared().delivery.stop;
    let deadline = close_deadline(timeout);
    let is_first = match wait_for {
        WaitFor::Callback => stop.begin_with_revocation(deadline),
        WaitFor::RecordsAndCallback => stop.begin(deadline),
    };
    if is_first {
        close_when_settled(consumer, deadline, timeout, wait_for);
    }
}

/// Returns the error of a commit that comes after a stop has closed the consumer.
pub(super) fn late_commit_error(consumer: &Consumer) -> Error {
    let settings = consumer.settings();
    let (cause, remedy) = match consumer.0.expired_stop.get() {
        Some(timeout) => {
            let for_job = format!(" or, at the end of a job, raise {}", settings.spelled("max_poll_interval_ms"));
            let for_job = if settings.stop_at_end() { for_job.as_str() } else { "" };
            let mut remedy = format!("Pass a longer timeout to stop or close{for_job}");
            // A stop also waits for acknowledgements, so no timeout helps a program that sends them after its loop.
            if settings.effective_commit_mode() == CommitMode::Ack {
                remedy += &format!(". Acknowledge records before the loop ends. {}", sink_remedy(settings.spelling()));
            }
            let cause =
                format!("the application did not finish within three quarters of the stop's timeout of {timeout:?}");
            (cause, remedy)
        }
        None => ("a stop closes it before its loop ends".to_owned(), sink_remedy(settings.spelling()).to_owned()),
    };
    let message =
        format!("the consumer is closed, because {cause}, so uncommitted records will be delivered again. {remedy}");
    Error::new(ErrorKind::Closed, message)
}

/// Completes, in the background, a stop that has begun. `timeout` is the one that gave its deadline.
pub(super) fn close_when_settled(consumer: &Consumer, deadline: Instant, timeout: Option<Duration>, wait_for: WaitFor) {
    let runtime = &consumer.shared().environment.runtime;
    let consumer = consumer.clone();
    let close_at = stop_work_at(deadline, Instant::now());
    runtime.spawn(async move {
        let is_flushed = timeout_at(close_at, application_finished(&consumer, wait_for)).await.is_ok();
        if !is_flushed {
            consumer.0.expired_stop.get_or_init(|| timeout.unwrap_or(CLOSE_TIMEOUT));
        }

        let end = &consumer.shared().delivery.end;
        if end.is_finishing() {
            end.report(if is_flushed { Event::Flushed } else { Event::FlushTimedOut });
            let _ = timeout_at(close_at, await_last_commits(&consumer)).await;
            // A job's long timeout is for its last records, and not for leaving the group.
            consumer.begin_close(deadline.min(close_deadline(None)));
            return;
        }

        if !is_flushed {
            warn_of_unfinished_work(&consumer);
        }
        consumer.begin_close(deadline);
    });
}

async fn application_finished(consumer: &Consumer, wait_for: WaitFor) {
    let stop = &consumer.shared().delivery.stop;
    let awaits_records = wait_for == WaitFor::RecordsAndCallback;
    if awaits_records {
        stop.idle().await;
        stop.report_revocation();
    }

    // Without a group, no commit depends on an acknowledgement.
    let awaits_acks = awaits_records && consumer.settings().group_id().is_some();
    stop.settled(awaits_acks).await;
}

fn warn_of_unfinished_work(consumer: &Consumer) {
    let advice = match consumer.shared().health.coordinator_failure() {
        Some(reason) => format!("check the coordinator, for which a commit may be waiting: {reason}"),
        None if consumer.shared().delivery.stop.awaits_acks() => {
            "pass every record to ack, and give a longer timeout only if some were still being processed".to_owned()
        }
        None => "pass a longer timeout to avoid that".to_owned(),
    };
    logging::warn!(
        target: "cursus_consumer::stalled",
        "closing before the application has finished its records or callbacks, because the stop or close \
         timeout is nearly over. Uncommitted records will be redelivered; {advice}"
    );
}
