//! The watcher, which wakes a topic's partitions that have neither a stream nor a long poll.
//!
//! It asks each leader for the ends of all the topic's logs in one request, a *check*, and wakes only the partitions whose
//! logs do not end at their positions. [`Pace`] decides how often. A check may also be the first sign that a broker has lost
//! records, which must stop the partition's commits.

use std::collections::BTreeMap;
use std::future::ready;
use std::sync::Arc;

use cursus_nonpoison::Mutex;
use cursus_wire::{command::ListOffsets, reply::Bounds};
use tokio::sync::{Notify, oneshot};
use tokio::time::{Duration, Instant, timeout, timeout_at};

use crate::logging;
use crate::metadata::LogClient;
use crate::transport::{Conditions, Purpose, RequestError};
use crate::{address::Address, context::Spawner, types::TopicPartition};

/// The interval between the checks of a topic with traffic, if no other topic or member needs any.
const MIN_INTERVAL: Duration = Duration::from_millis(20);

/// A topic's interval grows to this fraction of the time since its last records.
const SILENCE_PER_INTERVAL: u32 = 50;

/// A check that lists this many partitions costs a broker about twice as much as one that lists few.
const PARTITIONS_PER_CHECK: usize = 128;

/// Listing more partitions than this for each one that waits costs a broker more than fetching those that wait.
const MAX_LISTED_PER_WAITER: usize = 32;

/// The shortest interval under a quota, even with a lower `fetch_wait_ms`.
const THROTTLED_INTERVAL: Duration = Duration::from_millis(500);

const CHECK_TIMEOUT: Duration = Duration::from_secs(1);

/// How long a leader's partitions are fetched one by one after a check has failed.
const RETRY_DELAY: Duration = Duration::from_secs(5);

/// A broker has reported that its log of a partition ends at this offset, which is lower than before.
pub(super) type ShortLog = (TopicPartition, Address, u64);

pub(super) struct IdleWatch {
    logs: LogClient,
    short_logs: Spawner<ShortLog>,
    /// `fetch_wait_ms`.
    max_interval: Duration,
    state: Mutex<State>,
    /// Notified when records end a lull in which the checks have slowed down.
    resumed: Notify,
}

struct State {
    /// How many of the topic's partitions this member reads, or all of them without a group.
    assigned: usize,
    total: usize,
    /// When records last arrived in a partition that had caught up, or else when watching began.
    active_at: Instant,
    leaders: BTreeMap<Address, Leader>,
}

#[derive(Default)]
struct Leader {
    waiters: BTreeMap<u32, Waiter>,
    /// The interval of the task that checks this leader, while one runs.
    interval: Option<Duration>,
    failed_at: Option<Instant>,
    /// Where each log ended at the last check.
    log_ends: BTreeMap<u32, u64>,
}

struct Waiter {
    /// The first offset that may hold a record.
    offset: u64,
    since: Instant,
    wake: oneshot::Sender<u64>,
}

impl IdleWatch {
    pub(super) fn new(logs: LogClient, fetch_wait: Duration, short_logs: Spawner<ShortLog>) -> Self {
        let state = State { assigned: 0, total: 0, active_at: Instant::now(), leaders: BTreeMap::new() };
        Self {
            logs,
            short_logs,
            max_interval: fetch_wait.max(MIN_INTERVAL),
            state: Mutex::new(state),
            resumed: Notify::new(),
        }
    }

    pub(super) fn set_partition_counts(&self, assigned: usize, total: usize) {
        let mut state = self.state.lock();
        state.assigned = assigned;
        state.total = total;
    }

    pub(super) fn on_records(&self) {
        let before = std::mem::replace(&mut self.state.lock().active_at, Instant::now());
        if before.elapsed() > MIN_INTERVAL * SILENCE_PER_INTERVAL {
            self.resumed.notify_waiters();
        }
    }

    /// The current interval between the checks of a leader.
    pub(super) fn interval(&self, leader: &Address) -> Duration {
        self.state.lock().leaders.get(leader).and_then(|leader| leader.interval).unwrap_or(self.max_interval)
    }

    /// Returns a channel that receives the end of a partition's log once that is not `offset`. The channel closes if the
    /// partition must be fetched to find out. Returns `None` if the leader's last check has failed.
    pub(super) fn watch(
        self: &Arc<Self>,
        address: &Address,
        partition: u32,
        offset: u64,
    ) -> Option<oneshot::Receiver<u64>> {
        let mut state = self.state.lock();
        let leader = state.leaders.entry(address.clone()).or_default();
        if leader.failed_at.is_some_and(|time| time.elapsed() < RETRY_DELAY) {
            return None;
        }

        let (wake, woken) = oneshot::channel();
        leader.waiters.insert(partition, Waiter { offset, since: Instant::now(), wake });
        let needs_task = leader.interval.is_none();
        leader.interval.get_or_insert(MIN_INTERVAL);
        drop(state);
        if needs_task {
            self.logs.pool.spawn(Arc::clone(self).check_while_needed(address.clone()));
        }
        Some(woken)
    }

    async fn check_while_needed(self: Arc<Self>, address: Address) {
        let load = self.logs.pool.load(&address);
        let _watched = load.watched_topics.token();
        let mut _active = None;
        let mut sent = Instant::now();
        loop {
            let resumed = self.resumed.notified();
            let pace = self.pace();
            let is_quiet = pace.is_quiet();
            _active = (!is_quiet).then(|| load.active_topics.token());
            let topics = if is_quiet { load.watched_topics.count() } else { load.active_topics.count() };
            let interval = pace.interval(topics);
            self.with_leader(&address, |leader| leader.interval = Some(interval));
            if timeout_at(sent + interval, resumed).await.is_ok() {
                continue;
            }
            self.logs.pool.quota().wait_to_check().await;

            sent = Instant::now();
            let Some(waiting) = self.with_leader(&address, Leader::waiting_or_stop) else { return };
            if let [partition] = waiting[..] {
                self.check(&address, Some(partition), sent).await;
            } else if pace.total <= MAX_LISTED_PER_WAITER * waiting.len() {
                self.check(&address, None, sent).await;
            } else {
                let is_due = |waiter: &Waiter| waiter.since.elapsed() + interval > self.max_interval;
                self.with_leader(&address, |leader| leader.waiters.retain(|_, waiter| !is_due(waiter)));
            }
        }
    }

    fn with_leader<T>(&self, address: &Address, action: impl FnOnce(&mut Leader) -> T) -> T {
        action(self.state.lock().leaders.entry(address.clone()).or_default())
    }

    fn pace(&self) -> Pace {
        let is_throttled = self.logs.pool.quota().limits_rate();
        let State { assigned, total, active_at, .. } = *self.state.lock();
        Pace { max_interval: self.max_interval, silence: active_at.elapsed(), assigned, total, is_throttled }
    }

    /// Asks a leader for the end of one partition's log, or of all, and wakes the partitions that it concerns.
    async fn check(&self, address: &Address, partition: Option<u32>, sent: Instant) {
        let LogClient { pool, topic, .. } = &self.logs;
        let connection = pool.control(address, Purpose::LogEnds);
        let request = ListOffsets { topic: topic.clone(), partition };
        let call = connection.call_within(&request, pool.request_timeout(), Conditions::default());
        let problem = match timeout(CHECK_TIMEOUT, call).await {
            Ok(Ok(reply)) => return self.wake(address, &reply.partitions, sent),
            // Fetching each partition instead would need even more of the quota.
            Ok(Err(RequestError::Broker(error))) if error.is_throttled() => return pool.quota().on_refusal(&error),
            // The quota has probably refused the connection's handshake.
            Ok(Err(RequestError::Unsent(_))) if pool.quota().limits_rate() => return,
            Ok(Err(error)) => error.to_string(),
            Err(_) => {
                connection.mark_suspect();
                format!("no response within {CHECK_TIMEOUT:?}")
            }
        };

        // The fetches continue, and report to `health` if they fail too.
        let is_first = self.with_leader(address, |leader| {
            leader.waiters.clear();
            leader.failed_at.replace(Instant::now()).is_none()
        });
        if is_first {
            logging::info!(
                target: "cursus_consumer::reading",
                %topic, broker = %address,
                "the log ends are unavailable, so idle partitions are fetched one by one: {problem}"
            );
        }
    }

    fn wake(&self, address: &Address, logs: &[Bounds], sent: Instant) {
        let mut state = self.state.lock();
        let leader = state.leaders.entry(address.clone()).or_default();
        leader.failed_at = None;
        for log in logs {
            let waiter = leader.waiters.get(&log.partition);
            // A partition that began to wait after the request may have been fetched since the broker read this end.
            let reached = waiter.filter(|waiter| waiter.since <= sent).map_or(0, |waiter| waiter.offset);
            let earlier_end = leader.log_ends.insert(log.partition, log.log_end).unwrap_or(0);
            // A recovering partition reports 0.
            if (1..reached.max(earlier_end)).contains(&log.log_end) {
                let partition = TopicPartition::new(self.logs.topic.clone(), log.partition);
                self.short_logs.spawn(ready((partition, address.clone(), log.log_end)));
            }

            let end = self.logs.end(log);
            let has_changed = waiter.is_some_and(|waiter| end > waiter.offset || end < reached);
            if has_changed && let Some(waiter) = leader.waiters.remove(&log.partition) {
                let _ = waiter.wake.send(end);
            }
        }
    }
}

impl Leader {
    /// Returns the partitions that still wait. If none does, it records that the leader's task ends.
    fn waiting_or_stop(&mut self) -> Option<Vec<u32>> {
        self.waiters.retain(|_, waiter| !waiter.wake.is_closed());
        if self.waiters.is_empty() {
            self.interval = None;
            return None;
        }
        Some(self.waiters.keys().copied().collect())
    }
}

/// The figures from which the watcher computes the interval between a topic's checks.
#[derive(Debug, Clone, Copy)]
struct Pace {
    max_interval: Duration,
    /// The time since the topic's last records.
    silence: Duration,
    assigned: usize,
    total: usize,
    is_throttled: bool,
}

impl Pace {
    /// The interval of a topic that has long had no records, unless it shares the broker with many others.
    fn quiet_interval(&self) -> Duration {
        self.max_interval / 2
    }

    fn is_quiet(&self) -> bool {
        self.silence / SILENCE_PER_INTERVAL >= self.quiet_interval()
    }

    /// Returns the interval if this many topics share a broker. Together, the topics of a consumer and the members of its
    /// group cost the broker one small check in `MIN_INTERVAL`. At the longest interval they cost it more, but no more than
    /// an empty fetch for each partition would.
    fn interval(&self, topics: usize) -> Duration {
        if self.is_throttled {
            return self.max_interval.max(THROTTLED_INTERVAL);
        }
        let members = self.total as f64 / self.assigned.max(1) as f64;
        let size = self.total as f64 / PARTITIONS_PER_CHECK as f64;
        let share = MIN_INTERVAL.mul_f64(topics as f64 * members.max(1.0) * size.max(1.0));
        let wanted = (self.silence / SILENCE_PER_INTERVAL).min(self.quiet_interval());
        share.max(wanted).min(self.max_interval)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_rule_sets_the_interval() {
        let max_interval = Duration::from_millis(500);
        let busy = Pace { max_interval, silence: Duration::ZERO, assigned: 120, total: 120, is_throttled: false };
        let silent = |seconds| Pace { silence: Duration::from_secs(seconds), ..busy };
        let table = [
            ("a topic with traffic", busy, 1, 20),
            ("a short lull", silent(1), 1, 20),
            ("a longer one", silent(5), 1, 100),
            ("a quiet topic", silent(3_600), 1, 250),
            ("three topics", busy, 3, 60),
            ("300 topics", silent(3_600), 300, 500),
            ("two members", Pace { assigned: 60, ..busy }, 1, 40),
            ("40 members", Pace { assigned: 3, ..busy }, 1, 500),
            ("a large topic", Pace { assigned: 1_280, total: 1_280, ..busy }, 1, 200),
            ("a quota", Pace { is_throttled: true, max_interval: MIN_INTERVAL, ..busy }, 1, 500),
        ];
        for (rule, pace, topics, milliseconds) in table {
            assert_eq!(pace.interval(topics).as_millis(), milliseconds, "{rule}");
        }
    }
}
