//! Limits the calls to a dependency that is down, without delaying the partitions that do not need it.
//!
//! The run *backs off* while many items wait. It then paces the calls of every partition that is not healthy, so that about
//! ten fail each second. The retries of waiting items have a pace of their own, also outside a backoff.
//!
//! A backoff depends on the number of waiting items, because a share of failed calls misses an outage when the handler
//! ignores most records. Paused partitions do not count, but failed records behind one that waits for the budget do. It
//! paces failures rather than refusing new records, because one tenant with many keys would otherwise stop all others.
//!
//! - The pace leaves room for the running calls that may fail too. For an untried partition, it counts only those of
//!   partitions that have no waiting item yet.
//! - Unused failures are saved, up to two for each slot.
//! - A healthy partition's failure counts only if it reports an outage, and is taken back if its retry succeeds. Its
//!   failed retries do not count. Otherwise each key that is down would be charged twice, which halves the throughput
//!   if such keys are spread over many partitions.
//! - A wait is *minor* if it follows the item's first report of an outage, an unclassified error, or a timeout that
//!   began the wait. A wait after the last attempt is never minor.

use tokio::time::{Duration, Instant};

use crate::handler::call::{Wait, WaitReason};

/// The run backs off while this many items wait for each slot.
const WAITING_PER_SLOT: usize = 4;

/// The time between the failed calls of a run that backs off.
const FAILURE_INTERVAL: Duration = Duration::from_millis(100);

/// The longest pause with which a backoff makes up for the failures of calls that it has not paced.
const MAX_DEBT: Duration = Duration::from_secs(2);

/// The further failures that a backoff allows after each recovery, so that the end of an outage gathers speed.
const FAILURES_PER_RECOVERY: u32 = 4;

/// The most items that may wait in a healthy partition. Each more adds unpaced calls to a total outage.
const MAX_HEALTHY_WAITS: usize = 3;

/// A partition's health, judged by its calls. A backoff paces all partitions but the healthy ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PartitionHealth {
    /// It has no waiting item. During a backoff it may have a few [minor](is_minor) waits, but a call that started since then
    /// must have succeeded.
    Healthy,
    /// It has no waiting item, and has started no call during the backoff. One call may show that it is healthy.
    Untried,
    /// Any other partition.
    Troubled,
}

/// The times of a partition's latest calls.
#[derive(Debug, Default)]
pub(crate) struct RecentCalls {
    last_start: Option<Instant>,
    /// The value of `last_start` before that, which is restored if the worker does not make its call.
    previous_start: Option<Instant>,
    /// When the latest call started that has succeeded while items of the run were waiting.
    last_successful_start: Option<Instant>,
    /// When a waiting item was last released for a retry, unless one has succeeded since.
    last_retry: Option<Instant>,
}

impl RecentCalls {
    #[inline]
    pub(crate) fn on_start(&mut self, now: Instant) {
        self.previous_start = self.last_start.replace(now);
    }

    pub(crate) fn on_not_started(&mut self) {
        self.last_start = self.previous_start;
    }

    pub(crate) fn on_success(&mut self, start: Instant) {
        self.last_successful_start = self.last_successful_start.max(Some(start));
    }

    pub(crate) fn on_retry(&mut self, now: Instant) {
        self.last_retry = Some(now);
    }

    pub(crate) fn on_recovery(&mut self) {
        self.last_retry = None;
    }

    /// The partition's place among those whose retries the pace delays; the lowest goes first. Those that are down thus go
    /// in turn, and one reset does not queue behind them.
    pub(crate) fn retry_rank(&self) -> Option<Instant> {
        self.last_retry
    }
}

/// Whether a wait may be an ordinary day's: a reset, or a bad record that another partition's outage has made a suspect.
/// Such a record can be suspected several times.
fn is_minor(wait: &Wait) -> bool {
    match wait.reason {
        WaitReason::Unavailable => wait.unavailable_calls == 1,
        WaitReason::Suspected => wait.failed_retries == 0 || !wait.has_timed_out,
        WaitReason::OverBudget | WaitReason::AssumedOutage { .. } => false,
    }
}

/// A call that has just failed.
#[derive(Debug, Clone, Copy)]
pub(crate) struct PacedFailure {
    /// That of its partition, before this failure.
    pub(crate) health: PartitionHealth,
    pub(crate) is_unavailable: bool,
    pub(crate) took: Duration,
    /// If it was the retry of a waiting item, the time that the item's previous call took.
    pub(crate) expected: Option<Duration>,
}

#[derive(Clone, Copy)]
struct RunBackoff {
    start: Instant,
    /// The time from which a further call may fail. Only failures are paced, so that any number of waiting records cannot
    /// stop the others.
    next_failure: Instant,
    last_paced_call: Instant,
}

pub(crate) struct Pacer {
    concurrency: usize,
    /// The time between calls that `max_calls_per_second` requires.
    call_interval: Duration,
    backoff: Option<RunBackoff>,
    /// No paced retry starts before this time.
    next_retry: Option<Instant>,
}

impl Pacer {
    pub(crate) fn new(concurrency: usize, call_interval: Duration) -> Self {
        Self { concurrency, call_interval, backoff: None, next_retry: None }
    }

    /// Begins or ends the backoff, for this number of waiting items. Returns true if it did either.
    pub(super) fn set_waiting(&mut self, items: usize, now: Instant) -> bool {
        if items == 0 {
            self.next_retry = None;
        }
        let backs_off = items / WAITING_PER_SLOT >= self.concurrency;
        if backs_off == self.is_backing_off() {
            return false;
        }
        self.backoff = backs_off.then_some(RunBackoff { start: now, next_failure: now, last_paced_call: now });
        true
    }

    pub(crate) fn is_backing_off(&self) -> bool {
        self.backoff.is_some()
    }

    /// The health of a partition with these calls and waiting items.
    #[inline]
    pub(crate) fn health<'a>(
        &self,
        calls: &RecentCalls,
        mut waits: impl ExactSizeIterator<Item = &'a Wait>,
    ) -> PartitionHealth {
        let count = waits.len();
        let Some(RunBackoff { start, .. }) = self.backoff else {
            return if count == 0 { PartitionHealth::Healthy } else { PartitionHealth::Troubled };
        };
        let has_succeeded = calls.last_successful_start >= Some(start);
        if has_succeeded && count <= MAX_HEALTHY_WAITS && waits.all(is_minor) {
            PartitionHealth::Healthy
        } else if count == 0 && calls.last_start < Some(start) {
            PartitionHealth::Untried
        } else {
            PartitionHealth::Troubled
        }
    }

    /// Whether the backoff paces the calls of a partition of this health.
    #[inline]
    pub(crate) fn paces(&self, health: PartitionHealth) -> bool {
        health != PartitionHealth::Healthy && self.is_backing_off()
    }

    /// If the backoff paces a partition of this health, the time from which it may start a call. That leaves room for
    /// `running` calls that may fail too.
    #[inline]
    pub(crate) fn next_call(&self, health: PartitionHealth, running: impl FnOnce() -> usize) -> Option<Instant> {
        let backoff = self.backoff?;
        if health == PartitionHealth::Healthy {
            return None;
        }
        // The failures of healthy partitions can renew the debt forever, and must not end the retries of the others.
        let next_failure = backoff.next_failure.min(backoff.last_paced_call + MAX_DEBT);
        Some(next_failure + FAILURE_INTERVAL * running() as u32)
    }

    /// Notes that a partition of this health starts a call.
    #[inline]
    pub(crate) fn on_call(&mut self, health: PartitionHealth, now: Instant) {
        if health != PartitionHealth::Healthy
            && let Some(backoff) = &mut self.backoff
        {
            backoff.last_paced_call = now;
        }
    }

    pub(crate) fn on_failure(&mut self, failure: PacedFailure, now: Instant) {
        let is_first_report = failure.is_unavailable && failure.expected.is_none();
        if failure.health == PartitionHealth::Healthy && !is_first_report {
            // A healthy partition's bad records and unpaced retries could otherwise use up the pace.
            return;
        }
        if let Some(expected) = failure.expected {
            // The next retry was scheduled as if this call took as long as the item's previous one.
            let overestimate = self.retry_interval(expected).saturating_sub(self.retry_interval(failure.took));
            self.retry_sooner(overestimate);
        }

        let Some(RunBackoff { start, next_failure, .. }) = &mut self.backoff else { return };
        // A run saves up enough failures to keep all its slots busy.
        let saved = (now - *next_failure).min(FAILURE_INTERVAL * 2 * self.concurrency as u32);
        // A partition that seemed healthy, because the handler ignored a record, can fail many calls at once. Calls from
        // before the backoff leave no debt, which would only prolong a brief outage.
        let debt = if now - failure.took > *start { (*next_failure - now).min(MAX_DEBT) } else { Duration::ZERO };
        *next_failure = now - saved + debt + FAILURE_INTERVAL;
    }

    /// Notes that a waiting item has succeeded, in a partition that had this health.
    pub(crate) fn on_recovery(&mut self, health: PartitionHealth, wait: &Wait) {
        let failures = if health == PartitionHealth::Healthy {
            // That says nothing about the dependency that is down, so it only takes back the item's own failure.
            u32::from(wait.reason == WaitReason::Unavailable)
        } else {
            // Two further retries may start at once.
            self.retry_sooner(2 * self.retry_interval(wait.call_time));
            FAILURES_PER_RECOVERY
        };
        if let Some(RunBackoff { next_failure, .. }) = &mut self.backoff {
            *next_failure = next_failure.checked_sub(failures * FAILURE_INTERVAL).unwrap_or(*next_failure);
        }
    }

    /// When a waiting item may be retried, if its own delay ends at `due`.
    pub(crate) fn retry_start(&self, health: PartitionHealth, due: Instant) -> Instant {
        match self.next_retry {
            Some(next) if health != PartitionHealth::Healthy => next.max(due),
            _ => due,
        }
    }

    /// Notes a retry from `start` on, of an item whose last call took `call_time`.
    pub(crate) fn on_retry(&mut self, health: PartitionHealth, start: Instant, call_time: Duration) {
        if health != PartitionHealth::Healthy {
            self.next_retry = Some(start + self.retry_interval(call_time));
        }
    }

    /// The time from one waiting item's retry to the next. Retries thus get half of the slots, the rate and the failures.
    fn retry_interval(&self, call_time: Duration) -> Duration {
        let failure_interval = if self.is_backing_off() { FAILURE_INTERVAL } else { Duration::ZERO };
        let slot_interval = call_time.div_f64(self.concurrency as f64);
        2 * slot_interval.max(self.call_interval).max(failure_interval)
    }

    fn retry_sooner(&mut self, time: Duration) {
        self.next_retry = self.next_retry.and_then(|next| next.checked_sub(time));
    }
}

#[cfg(test)]
mod tests {
    use super::PartitionHealth::{Healthy, Troubled, Untried};
    use super::*;
    use crate::handler::call::WaitReason::{OverBudget, Suspected, Unavailable};

    const MS: Duration = Duration::from_millis(1);
    const SLOTS: usize = 8;

    fn backing_off(start: Instant) -> Pacer {
        let mut pacer = Pacer::new(SLOTS, Duration::ZERO);
        assert!(pacer.set_waiting(WAITING_PER_SLOT * SLOTS, start));
        pacer
    }

    fn wait(reason: WaitReason, failed_retries: u32) -> Wait {
        let now = Instant::now();
        let unavailable_calls = if reason == Unavailable { failed_retries + 1 } else { 0 };
        Wait {
            reason,
            unavailable_calls,
            since: now,
            first_failure: now,
            guess: None,
            due: now,
            failed_retries,
            call_time: MS,
            has_timed_out: false,
            message: Default::default(),
        }
    }

    fn failure(health: PartitionHealth) -> PacedFailure {
        PacedFailure { health, is_unavailable: true, took: Duration::ZERO, expected: None }
    }

    #[test]
    fn the_run_backs_off_while_four_items_wait_for_each_slot() {
        let (mut pacer, now) = (Pacer::new(SLOTS, Duration::ZERO), Instant::now());
        for (items, has_changed, backs_off) in
            [(31, false, false), (32, true, true), (99, false, true), (31, true, false)]
        {
            assert_eq!((pacer.set_waiting(items, now), pacer.is_backing_off()), (has_changed, backs_off), "{items}");
            for health in [Healthy, Untried, Troubled] {
                let is_paced = backs_off && health != Healthy;
                assert_eq!((pacer.paces(health), pacer.next_call(health, || 0).is_some()), (is_paced, is_paced));
            }
        }
    }

    /// A partition's latest call.
    #[derive(Debug, Clone, Copy, PartialEq)]
    enum Call {
        /// It started before the backoff.
        EarlierSuccess,
        NotStarted,
        Running,
        Success,
    }

    /// The latest call, each waiting item's reason and failed retries, and the health during a backoff.
    type HealthCase = (Call, &'static [(WaitReason, u32)], PartitionHealth);

    #[test]
    fn a_partitions_health_follows_from_its_calls_and_waiting_items() {
        let table: &[HealthCase] = &[
            (Call::EarlierSuccess, &[], Untried),
            (Call::NotStarted, &[], Untried),
            (Call::Running, &[], Troubled),
            (Call::Success, &[], Healthy),
            (Call::EarlierSuccess, &[(Unavailable, 0)], Troubled),
            (Call::Success, &[(Unavailable, 0)], Healthy),
            (Call::Success, &[(Unavailable, 0), (Suspected, 0), (Suspected, 0)], Healthy),
            (Call::Success, &[(Unavailable, 0); 4], Troubled),
            (Call::Success, &[(Suspected, 0), (Unavailable, 1)], Troubled),
            (Call::Success, &[(Suspected, 5)], Healthy),
            (Call::Success, &[(OverBudget, 0)], Troubled),
        ];
        let before = Instant::now();
        for &(call, waits, expected) in table {
            let mut calls = RecentCalls::default();
            let start = if call == Call::EarlierSuccess { before } else { before + 2 * MS };
            calls.on_start(start);
            match call {
                Call::EarlierSuccess | Call::Success => calls.on_success(start),
                Call::NotStarted => calls.on_not_started(),
                Call::Running => {}
            }
            let waits: Vec<_> = waits.iter().map(|(reason, retries)| wait(*reason, *retries)).collect();
            assert_eq!(backing_off(before + MS).health(&calls, waits.iter()), expected, "{call:?} {waits:?}");
            let otherwise = if waits.is_empty() { Healthy } else { Troubled };
            assert_eq!(Pacer::new(SLOTS, Duration::ZERO).health(&calls, waits.iter()), otherwise);
        }
    }

    #[derive(Debug, Clone, Copy)]
    enum Event {
        /// This many milliseconds pass.
        Pause(u32),
        Start(PartitionHealth),
        /// This many calls fail as unavailable.
        Down(PartitionHealth, u32),
        Bad(PartitionHealth),
        /// A waiting item's retry fails as unavailable.
        StillDown(PartitionHealth),
        /// This many calls fail that began before the backoff.
        Earlier(u32),
        Recovery(PartitionHealth, WaitReason),
    }

    #[test]
    fn failures_delay_the_next_paced_call_and_recoveries_bring_it_forward() {
        use Event::*;
        // The last column is the delay of the next call, in milliseconds.
        let table: &[(&str, &[Event], u32)] = &[
            ("the first call is free", &[], 0),
            ("ten failures a second", &[Down(Troubled, 3)], 300),
            ("of any kind", &[Bad(Troubled), Bad(Untried)], 200),
            ("a healthy partition's outage counts", &[Down(Healthy, 2)], 200),
            ("its bad records do not", &[Bad(Healthy)], 0),
            ("nor do its retries", &[StillDown(Healthy), StillDown(Troubled)], 100),
            ("savings", &[Pause(1_000), Down(Troubled, 12)], 200),
            ("for two rounds of the slots", &[Pause(60_000), Start(Troubled), Down(Troubled, 17)], 100),
            ("earlier calls leave no debt", &[Earlier(50)], 100),
            ("the debt is limited", &[Down(Healthy, 500), Pause(1_500), Start(Troubled)], 600),
            ("and cannot be renewed", &[Down(Healthy, 50), Pause(1_900), Start(Healthy), Down(Healthy, 50)], 100),
            ("a recovery allows four more", &[Down(Troubled, 5), Recovery(Troubled, Unavailable)], 100),
            ("a reset takes back its own", &[Down(Healthy, 5), Recovery(Healthy, Unavailable)], 400),
            ("a stray error had none", &[Down(Healthy, 5), Recovery(Healthy, Suspected)], 500),
        ];
        for &(rule, events, expected) in table {
            let start = Instant::now() + 1_000 * MS;
            let (mut pacer, mut now) = (backing_off(start), start + MS);
            pacer.on_call(Troubled, now);
            pacer.backoff.as_mut().unwrap().next_failure = now;
            for &event in events {
                let (failure, count) = match event {
                    Down(health, count) => (failure(health), count),
                    Bad(health) => (PacedFailure { is_unavailable: false, ..failure(health) }, 1),
                    StillDown(health) => (PacedFailure { expected: Some(MS), ..failure(health) }, 1),
                    Earlier(count) => (PacedFailure { took: 2 * MS, ..failure(Troubled) }, count),
                    _ => (failure(Troubled), 0),
                };
                (0..count).for_each(|_| pacer.on_failure(failure, now));
                match event {
                    Pause(time) => now += time * MS,
                    Start(health) => pacer.on_call(health, now),
                    Recovery(health, reason) => pacer.on_recovery(health, &wait(reason, 1)),
                    _ => {}
                }
            }
            assert_eq!(pacer.next_call(Troubled, || 0).unwrap() - now, expected * MS, "{rule}");
        }
    }

    #[test]
    fn only_the_first_timeout_of_a_suspect_is_minor() {
        let timed_out = |failed_retries| Wait { has_timed_out: true, ..wait(Suspected, failed_retries) };
        assert!(is_minor(&timed_out(0)) && !is_minor(&timed_out(1)));
    }

    #[test]
    fn the_pace_leaves_room_for_running_calls() {
        let start = Instant::now();
        assert_eq!(backing_off(start).next_call(Troubled, || 5), Some(start + 500 * MS));
    }

    #[test]
    fn retries_get_half_of_the_slots_the_rate_and_the_failures() {
        // Whether the run backs off, the rate limit's interval, the call's time and the time to the next retry.
        let table = [(false, 0, 80, 20), (false, 50, 80, 100), (true, 50, 80, 200), (true, 50, 8_000, 2_000)];
        for (backs_off, call_interval, call_time, expected) in table {
            let (mut pacer, now) = (Pacer::new(SLOTS, call_interval * MS), Instant::now());
            pacer.set_waiting(if backs_off { 99 } else { 1 }, now);
            pacer.on_retry(Healthy, now, call_time * MS);
            assert_eq!(pacer.retry_start(Troubled, now), now);
            pacer.on_retry(Troubled, now, call_time * MS);
            assert_eq!((pacer.retry_start(Troubled, now), pacer.retry_start(Healthy, now)), (now + expected * MS, now));
            pacer.set_waiting(0, now);
            assert_eq!(pacer.retry_start(Troubled, now), now);
        }
    }

    #[test]
    fn a_quick_failure_or_a_recovery_brings_the_next_retry_forward() {
        let now = Instant::now();
        let mut pacer = backing_off(now);
        pacer.on_retry(Troubled, now, 8_000 * MS);
        pacer.on_failure(PacedFailure { took: 4_000 * MS, expected: Some(8_000 * MS), ..failure(Troubled) }, now);
        assert_eq!(pacer.retry_start(Troubled, now), now + 1_000 * MS);
        pacer.on_recovery(Healthy, &wait(Unavailable, 0));
        pacer.on_recovery(Troubled, &wait(Unavailable, 1));
        assert_eq!(pacer.retry_start(Troubled, now), now + 600 * MS);
    }

    #[test]
    fn partitions_are_retried_in_turn_unless_their_last_retry_has_succeeded() {
        let now = Instant::now();
        let mut partitions = [(); 3].map(|()| RecentCalls::default());
        partitions[0].on_retry(now + 2 * MS);
        partitions[0].on_recovery();
        partitions[1].on_retry(now);
        partitions[2].on_retry(now + MS);
        assert!(partitions.windows(2).all(|pair| pair[0].retry_rank() < pair[1].retry_rank()));
    }
}
