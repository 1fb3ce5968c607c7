//! The steps of leaving a group that all group protocols share: the poll timeout, the final commits, and the report of
//! a failed leave.

use cursus_wire::{Group, Meaning, Member, Topic};
use futures_util::future::join_all;
use tokio::time::{Duration, sleep, timeout};

use crate::logging;
use crate::offsets::{GroupOffsets, is_fencing};
use crate::types::{OffsetMap, listed};
use crate::{context::Context, error::Error, health::Operation};

/// How long a leaving member waits for its final commits.
const FINAL_COMMIT_TIMEOUT: Duration = Duration::from_secs(2);

/// Tries to commit a leaving member's offsets, for at most `FINAL_COMMIT_TIMEOUT`.
pub(super) async fn commit_final(cx: &Context, client: &GroupOffsets, offsets: &OffsetMap) {
    let offsets: Vec<_> = offsets.iter().map(|(name, offset)| (name.partition, *offset)).collect();
    let _ = timeout(FINAL_COMMIT_TIMEOUT, commit_all(cx, client, &offsets)).await;
}

/// Commits offsets together if possible, and otherwise one by one, so that one failure does not affect the others.
async fn commit_all(cx: &Context, client: &GroupOffsets, offsets: &[(u32, u64)]) {
    let mut backoff = cx.backoff();
    loop {
        match client.commit_together(offsets).await {
            Ok(true) => return,
            Err(error) if error.means(&Meaning::Transient) => sleep(backoff.next()).await,
            Err(error) if is_fencing(&error) => return,
            Ok(false) | Err(_) => break,
        }
    }
    join_all(offsets.iter().map(|(partition, offset)| commit_with_retries(cx, client, *partition, *offset))).await;
}

/// Commits an offset, and retries for as long as the coordinator reports a temporary error.
async fn commit_with_retries(cx: &Context, client: &GroupOffsets, partition: u32, offset: u64) {
    let mut backoff = cx.backoff();
    loop {
        match client.commit(partition, offset).await {
            Err(error) if error.means(&Meaning::Transient) => sleep(backoff.next()).await,
            Ok(()) | Err(_) => return,
        }
    }
}

/// Ends the assignment of one topic, or of all, after a poll timeout. Returns the uncommitted offsets.
pub(super) fn time_out(cx: &Context, group: &Group, topic: Option<&Topic>) -> OffsetMap {
    let setting = cx.settings.spelled("max_poll_interval_ms");
    let records = cx.settings.spelled("max_poll_records");
    let limit = format!("{setting}={}", cx.settings.max_poll_interval_ms());
    logging::warn!(target: "cursus_consumer::group", %group, limit, "poll interval exceeded; leaving the group");

    let reason =
        format!("the application did not poll for more than {limit}, so this member left group {:?}", group.as_str());
    let uncommitted = cx.delivery.assignment.time_out(topic, |stale| {
        let message = format!(
            "{reason}: records polled from {} can no longer be committed. Poll to join again; poll more often, lower {records}, \
             or raise the limit",
            listed(&stale)
        );
        Error::poll_timeout(message, stale)
    });

    cx.health.status().rebalances += 1;
    cx.health.failed(Operation::Membership(group.clone()), &reason);
    uncommitted
}

pub(super) fn report_failed_leave(cx: &Context, group: &Group, member: &Member, reason: Option<&str>) {
    let reason = reason.unwrap_or("timed out waiting for a response");
    cx.health.abandon([format!("leaving group {group}: {reason}; member {member} stays until its session expires")]);
}
