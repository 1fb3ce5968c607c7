//! Lets many idle partitions of a topic share one request. Fetchers that share a connection cannot use long polls, so each
//! would send an empty fetch every `fetch_wait_ms`. Instead they ask their leader for all log ends at once.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use cursus_wire::{Topic, command::ListOffsets, reply::Bounds};
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared, WeakShared};
use tokio::time::{Duration, Instant, sleep, timeout};

use crate::logging;
use crate::{address::Address, transport::Connection};

/// The response lists the whole topic, so it costs less than the fetches only if this many partitions are assigned, and
/// they are at least one in `MAX_SHARE` of the topic's.
const MIN_PARTITIONS: usize = 100;
const MAX_SHARE: usize = 8;

/// A partition still fetches after this many checks, or up to three times as many so that not all do at once. Only a fetch
/// shows that a leader has changed or a permission was withdrawn.
const MIN_CHECKS: u32 = 5;

const CHECK_TIMEOUT: Duration = Duration::from_secs(1);

/// How long to use only fetches after a check has failed, for example because the consumer may not describe the topic.
const RETRY_DELAY: Duration = Duration::from_secs(30);

/// Waits for the interval, and returns the bounds of the logs, or `None` if the request fails.
type Check = BoxFuture<'static, Option<Arc<Vec<Bounds>>>>;

#[derive(Default)]
struct Leader {
    /// The check is cancelled when no fetcher waits for it any more.
    check: Option<WeakShared<Check>>,
    failed_at: Option<Instant>,
}

pub(super) struct IdleWatch {
    topic: Topic,
    is_worthwhile: AtomicBool,
    leaders: Mutex<BTreeMap<Address, Leader>>,
}

impl IdleWatch {
    pub(super) fn new(topic: Topic) -> Self {
        Self { topic, is_worthwhile: AtomicBool::new(false), leaders: Mutex::default() }
    }

    pub(super) fn set_partition_counts(&self, assigned: usize, total: usize) {
        self.is_worthwhile.store(assigned >= MIN_PARTITIONS && assigned * MAX_SHARE >= total, Relaxed);
    }

    /// Waits until a partition that has no record at `position` should be fetched again. That is after one check, unless
    /// the broker of `connection` confirms that the log ends there. It does not if the log ends with a control record.
    pub(super) async fn wait(&self, connection: &Connection, partition: u32, position: u64, interval: Duration) {
        for _ in 0..MIN_CHECKS + partition % (2 * MIN_CHECKS) {
            let Some(check) = self.next_check(connection, interval) else { return sleep(interval).await };
            let Some(logs) = check.await else {
                let failed_at = Instant::now();
                let mut leaders = self.leaders();
                leaders.entry(connection.address().clone()).or_default().failed_at = Some(failed_at);
                return;
            };
            let is_unchanged = |log: &Bounds| log.partition == partition && log.log_end == position;
            if !logs.get(partition as usize).is_some_and(is_unchanged) || connection.is_dead() {
                return;
            }
        }
    }

    /// Joins the broker's pending check, or starts one. Returns `None` if the fetchers should not use checks.
    fn next_check(&self, connection: &Connection, interval: Duration) -> Option<Shared<Check>> {
        if !self.is_worthwhile.load(Relaxed) {
            return None;
        }

        let mut leaders = self.leaders();
        let leader = leaders.entry(connection.address().clone()).or_default();
        if leader.failed_at.is_some_and(|time| time.elapsed() < RETRY_DELAY) {
            return None;
        }

        let pending = leader.check.as_ref().and_then(WeakShared::upgrade).filter(|check| check.peek().is_none());
        let check = pending.unwrap_or_else(|| log_ends(connection.clone(), self.topic.clone(), interval).shared());
        leader.check = check.downgrade();
        Some(check)
    }

    fn leaders(&self) -> MutexGuard<'_, BTreeMap<Address, Leader>> {
        self.leaders.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn log_ends(connection: Connection, topic: Topic, interval: Duration) -> Check {
    Box::pin(async move {
        sleep(interval).await;
        let request = ListOffsets { topic, partition: None };
        let problem = match timeout(CHECK_TIMEOUT, connection.call(&request, Duration::ZERO)).await {
            Ok(Ok(reply)) => return Some(Arc::new(reply.partitions)),
            Ok(Err(error)) => error.to_string(),
            Err(_) => format!("no response within {CHECK_TIMEOUT:?}"),
        };
        // The fetches continue, and report to `health` if they fail too.
        logging::info!(
            target: "cursus_consumer::reading",
            topic = %request.topic, broker = %connection.address(),
            "the log ends are unavailable, so idle partitions are fetched one by one for {RETRY_DELAY:?}: {problem}"
        );
        None
    })
}
