//! Makes loops and handlers yield to their executor, which may have no other thread for the engine's heartbeats.
//!
//! With a backlog, taking a record never has to wait. Tokio's budget does not suffice, because it counts 128
//! operations however long the application works between them.

use std::pin::Pin;

use cursus_nonpoison::{Mutex, MutexGuard};
use futures_util::stream::{FuturesUnordered, StreamExt};
use tokio::time::{Duration, Instant};

use crate::environment::Environment;

/// How long a task may consume before it yields.
const LENGTH: Duration = Duration::from_millis(10);

/// A [`Stride`] reads the clock less often while its readings are closer together than this.
const FAST: Duration = Duration::from_micros(50);

/// The most records between two readings of the clock, which bounds the delay when fast records turn slow.
const MAX_STRIDE: u32 = 16;

/// The time in which a task has consumed without yielding. It begins with the first check after a yield or a wait.
#[derive(Default)]
pub(super) struct TimeSlice(Mutex<Option<Instant>>);

impl TimeSlice {
    /// Returns true if the caller should [yield](Self::yield_now). The next check then returns false, so a caller that
    /// is always cancelled while it yields still makes progress.
    pub(super) fn is_over(&self, now: Instant) -> bool {
        let mut start = self.start();
        let began = *start.get_or_insert(now);
        let is_over = now >= began + LENGTH;
        if is_over {
            *start = None;
        }
        is_over
    }

    pub(super) async fn yield_now(&self, environment: &Environment) {
        // The first yield lets tokio poll its sockets and timers, and the second lets it run the tasks that they woke.
        let yields = async {
            environment.yield_now().await;
            environment.yield_now().await;
        };
        // A combinator such as `buffer_unordered` polls again without returning to the executor. This collection ignores
        // such polls until the executor has woken it.
        FuturesUnordered::from_iter([yields]).next().await;
        *self.start() = Some(Instant::now());
    }

    /// Awaits a future. If that has to wait, the task has yielded, which ends the slice.
    #[inline]
    pub(super) fn watch<F: Future>(&self, mut future: Pin<&mut F>) -> impl Future<Output = F::Output> {
        std::future::poll_fn(move |context| {
            let poll = future.as_mut().poll(context);
            if poll.is_pending() {
                *self.start() = None;
            }
            poll
        })
    }

    fn start(&self) -> MutexGuard<'_, Option<Instant>> {
        self.0.lock()
    }
}

/// Spaces out the checks of a fast loop, for which reading the clock would be a large part of each record's cost.
///
/// A loop that collects records pauses to write them. Its checks follow those pauses, because a yield between two of them
/// makes a combinator such as `ready_chunks` pass on an incomplete chunk.
#[derive(Debug, Default)]
pub(super) struct Stride {
    length: u32,
    to_skip: u32,
    last_reading: Option<Instant>,
    /// Until this time, only a record that directly follows a pause gets a check.
    awaits_pause_until: Option<Instant>,
}

impl Stride {
    /// Counts a record, and returns the time if a check is due.
    #[inline]
    pub(super) fn step(&mut self) -> Option<Instant> {
        if self.to_skip > 0 {
            self.to_skip -= 1;
            return None;
        }
        let now = Instant::now();
        self.read_clock(now).then_some(now)
    }

    /// Chooses the next reading of the clock. Returns true if this one is a check.
    fn read_clock(&mut self, now: Instant) -> bool {
        let Some(last) = self.last_reading.replace(now) else {
            self.length = 1;
            return true;
        };

        let elapsed = now - last;
        if elapsed >= FAST {
            let follows_pause = self.length == 1;
            self.length = 1;
            // The limit keeps the cost of these readings in proportion to the pause.
            self.awaits_pause_until = self.awaits_pause_until.max(Some(now + elapsed.min(LENGTH)));
            return follows_pause;
        }
        if self.awaits_pause_until > Some(now) {
            return false;
        }

        self.length = (self.length * 2).min(MAX_STRIDE);
        self.to_skip = self.length - 1;
        true
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_slice_is_over_once_and_ends_with_a_wait() {
        let (slice, start) = (TimeSlice::default(), Instant::now());
        let checks = [0, 9, 10, 100, 200].map(|time| slice.is_over(start + Duration::from_millis(time)));
        assert_eq!(checks, [false, false, true, false, true]);

        slice.yield_now(&Environment::current()).await;
        slice.watch(pin!(async {})).await;
        assert!(slice.is_over(Instant::now() + LENGTH));
        slice.yield_now(&Environment::current()).await;
        slice.watch(pin!(tokio::time::sleep(LENGTH))).await;
        assert!(!slice.is_over(Instant::now()));
    }

    #[tokio::test(start_paused = true)]
    async fn fast_records_share_a_check_and_slow_ones_do_not() {
        let mut stride = Stride::default();
        assert!((0..1_600).filter_map(|_| stride.step()).count() < 110);
        for record in 0..2 * MAX_STRIDE {
            tokio::time::advance(FAST).await;
            assert!(stride.step().is_some() || record < MAX_STRIDE);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_loop_that_writes_chunks_is_checked_between_them_until_it_turns_fast() {
        let mut stride = Stride::default();
        let mut checks_in_chunk = || (0..500).filter(|_| stride.step().is_some()).collect::<Vec<_>>();
        for chunk in 0..5 {
            let checks = checks_in_chunk();
            assert!(chunk < 2 || checks == [0], "{checks:?}");
            tokio::time::advance(2 * LENGTH).await;
        }
        checks_in_chunk();
        let later = Instant::now() + LENGTH;
        stride.last_reading = Some(later);
        assert!(stride.read_clock(later));
    }
}
