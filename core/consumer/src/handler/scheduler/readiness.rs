//! Shows lasting waits in the log, the backoff gauge and the readiness check.

use tokio::time::Instant;

use crate::delivery::{HandlerView, OldestWait};
use crate::handler::call::{Policy, messages};
use crate::handler::{log::FailureLog, queue::Queues, retry::RetryController};
use crate::health::Wording;
use crate::settings::Settings;

/// Publishes the oldest lasting wait. The run is not ready if there is one and no call has succeeded recently.
pub(super) fn publish_waits(
    queues: &Queues,
    retries: &RetryController,
    policy: &Policy,
    settings: &Settings,
    log: &mut FailureLog,
    view: &mut HandlerView<'_>,
    now: Instant,
) {
    let lasting = queues.first_waits().filter(|wait| retries.outage().is_lasting(wait, now));
    let oldest = lasting.min_by_key(|wait| wait.since);
    let count = retries.waiting().count();
    let is_backing_off = retries.pacer().is_backing_off();
    let message = oldest.map(|wait| messages::waiting_message(wait, count, is_backing_off, policy, settings));

    // Without a message, the log says that the wait is over. During a backoff or a rebalance, it may not be.
    let may_still_wait = is_backing_off || !view.is_settled();
    if message.is_some() || !may_still_wait {
        log.waiting(message.as_ref().map(|reason| reason.text(Wording::Full)), now);
    }

    let activity = view.activity();
    activity.waiting = count;
    activity.is_failing = oldest.is_some() && !retries.outage().has_recent_success(now);
    activity.backoff = oldest.zip(message).map(|(wait, reason)| OldestWait { since: wait.since, reason });
}
