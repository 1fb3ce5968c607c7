//! The engine's periodic timers: heartbeats, automatic commits, metadata refreshes and the poll-interval check.

use std::time::Duration;

use tokio::time::Instant;

use crate::settings::Settings;

/// How long the timers run faster after a rebalance. A rolling restart causes several rebalances in a row.
const BOOST_DURATION: Duration = Duration::from_secs(30);

/// How many times more often heartbeats are sent for a while after a rebalance, to notice the next one sooner.
const HEARTBEAT_SPEEDUP: u32 = 6;

/// How many times more often automatic commits are sent for a while after a rebalance, so that fewer records are
/// redelivered after the next one.
const COMMIT_SPEEDUP: u32 = 50;

/// Lower bounds for a timer period that is shortened after a rebalance. `MIN_PERIOD_PER_MEMBER` is multiplied by the
/// estimated group size, which limits the whole group to 100 requests per second for each timer.
const MIN_PERIOD: Duration = Duration::from_millis(50);
const MIN_PERIOD_PER_MEMBER: Duration = Duration::from_millis(10);

/// A tick visits every topic, and may send a request for each. A timer speeds up to at most 1,000 of those a second.
const MIN_PERIOD_PER_TOPIC: Duration = Duration::from_millis(1);

/// The delay of a commit that is brought forward. It limits their rate while a run gives up on many records.
const EARLY_COMMIT_DELAY: Duration = Duration::from_millis(100);

/// How often a waiting poll is woken within `max_poll_interval_ms`, to check that the application still resumes it.
const WAITER_CHECKS_PER_INTERVAL: u64 = 10;

struct Timer {
    interval: Duration,
    speedup: u32,
    due: Instant,
}

impl Timer {
    fn new(interval: u64, speedup: u32) -> Self {
        let interval = Duration::from_millis(interval);
        Self { interval, speedup, due: Instant::now() + interval }
    }

    /// The time between ticks. `boost` is `None` unless the timers run faster after a rebalance.
    fn period(&self, boost: Option<Boost>) -> Duration {
        let Some(boost) = boost else { return self.interval };
        (self.interval / self.speedup).max(boost.shortest_period).min(self.interval)
    }

    /// Returns true, and restarts the timer, if it is due.
    fn tick(&mut self, now: Instant, boost: Option<Boost>) -> bool {
        let due = self.due <= now;
        if due {
            self.due = now + self.period(boost);
        }
        due
    }
}

/// The time after a rebalance in which the timers run faster.
#[derive(Clone, Copy)]
struct Boost {
    until: Instant,
    shortest_period: Duration,
}

pub(super) struct Timers {
    heartbeats: Timer,
    commits: Timer,
    refreshes: Timer,
    /// It does not wake the engine, but waits for one of the others.
    waiter_checks: Timer,
    boost: Option<Boost>,
    /// The earliest time at which `max_poll_interval_ms` can be exceeded.
    pub(super) poll_check: Instant,
}

#[derive(Debug, Default, Clone, Copy)]
pub(super) struct Due {
    pub(super) heartbeat: bool,
    pub(super) commit: bool,
    pub(super) refresh: bool,
    pub(super) waiter_check: bool,
    pub(super) poll_check: bool,
}

impl Timers {
    pub(super) fn new(settings: &Settings) -> Self {
        Self {
            heartbeats: Timer::new(settings.heartbeat_interval_ms(), HEARTBEAT_SPEEDUP),
            commits: Timer::new(settings.auto_commit_interval_ms(), COMMIT_SPEEDUP),
            refreshes: Timer::new(settings.metadata_refresh_ms(), 1),
            waiter_checks: Timer::new(settings.max_poll_interval_ms() / WAITER_CHECKS_PER_INTERVAL, 1),
            boost: None,
            poll_check: Instant::now(),
        }
    }

    /// Shortens the heartbeat and auto-commit intervals for `BOOST_DURATION` after a rebalance. `members` is the estimated
    /// size of the group.
    pub(super) fn boost(&mut self, members: u32, topics: u32) {
        let now = Instant::now();
        let shortest_period = MIN_PERIOD.max(MIN_PERIOD_PER_MEMBER * members).max(MIN_PERIOD_PER_TOPIC * topics);
        self.boost = Some(Boost { until: now + BOOST_DURATION, shortest_period });
        for timer in [&mut self.heartbeats, &mut self.commits] {
            timer.due = timer.due.min(now + timer.period(self.boost));
        }
    }

    pub(super) fn commit_soon(&mut self) {
        self.commits.due = self.commits.due.min(Instant::now() + EARLY_COMMIT_DELAY);
    }

    pub(super) fn next(&self) -> Instant {
        self.heartbeats.due.min(self.commits.due).min(self.refreshes.due).min(self.poll_check)
    }

    pub(super) fn take_due(&mut self) -> Due {
        let now = Instant::now();
        let boost = self.boost.filter(|boost| boost.until > now);
        Due {
            heartbeat: self.heartbeats.tick(now, boost),
            commit: self.commits.tick(now, boost),
            refresh: self.refreshes.tick(now, boost),
            waiter_check: self.waiter_checks.tick(now, boost),
            poll_check: self.poll_check <= now,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs the timers for `duration`, and counts the heartbeats.
    async fn count_heartbeats(timers: &mut Timers, duration: Duration) -> u32 {
        let end = Instant::now() + duration;
        let mut count = 0;
        while timers.heartbeats.due <= end {
            tokio::time::sleep_until(timers.heartbeats.due).await;
            count += u32::from(timers.take_due().heartbeat);
        }
        count
    }

    #[tokio::test(start_paused = true)]
    async fn heartbeats_are_faster_for_30_s_after_a_rebalance() {
        let values = [("brokers", "127.0.0.1:1".into()), ("topic", "t".into()), ("group_id", "g".into())];
        let settings = Settings::from_values(values).unwrap();
        let period = Duration::from_secs(30);
        // A whole group sends at most 100 heartbeats a second, unless its usual rate is higher.
        // Nor does a consumer send more than 1,000 for its topics.
        for (members, topics, expected) in [(2, 500, 60), (100, 1, 30), (1_000, 1, 10), (2, 1_000, 30), (2, 3_000, 10)]
        {
            let mut timers = Timers::new(&settings);
            assert_eq!(count_heartbeats(&mut timers, period).await, 10, "before, with {members} members");
            timers.boost(members, topics);
            assert_eq!(count_heartbeats(&mut timers, period).await, expected, "{members} members, {topics} topics");
            assert_eq!(count_heartbeats(&mut timers, period).await, 10, "afterwards, with {members} members");
        }
    }
}
