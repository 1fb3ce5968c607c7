//! Decides how long a fetcher waits between fetch requests that find nothing new, so that it never runs in a busy loop.

use std::time::Duration;

/// The first delay after an empty response to a fetch without a long poll.
const FIRST_DELAY: Duration = Duration::from_millis(20);

/// The longest pause between empty fetches when a long poll was wanted, but the broker returned early or too many long
/// polls were already in flight.
pub(super) const SHORT_POLL_INTERVAL: Duration = Duration::from_millis(200);

/// A fetcher's pause before its next request.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Pause {
    None,
    Sleep(Duration),
    /// The partition is idle, and may share a check of the log ends at this interval.
    Idle(Duration),
}

/// A fetch request and its response.
pub(super) struct Fetched {
    /// The offset after the response's last record, or 0.
    pub(super) next: u64,
    /// Whether the connection allowed a long poll.
    pub(super) may_wait: bool,
    /// Whether the broker has held the request as a long poll.
    pub(super) has_waited: bool,
}

pub(super) struct PollDelay {
    /// `fetch_wait_ms`.
    wait: Duration,
    delay: Duration,
    /// The read offset that the broker keeps for this connection. It starts below the fetch position if the broker has
    /// not seen the last commit. A response that advances it is therefore progress and needs no backoff, even if all its
    /// records are discarded.
    cursor: u64,
}

impl PollDelay {
    pub(super) fn new(wait: Duration) -> Self {
        Self { wait, delay: FIRST_DELAY, cursor: 0 }
    }

    pub(super) fn after(&mut self, Fetched { next, may_wait, has_waited }: Fetched) -> Pause {
        if next > self.cursor {
            self.cursor = next;
            self.delay = FIRST_DELAY;
            return Pause::None;
        }
        if has_waited {
            return Pause::None;
        }

        let interval = if may_wait { self.wait.min(SHORT_POLL_INTERVAL) } else { self.wait };
        let longest = interval.max(FIRST_DELAY);
        let delay = self.delay;
        self.delay = (delay * 2).min(longest);
        if delay == longest && !may_wait { Pause::Idle(delay) } else { Pause::Sleep(delay) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    fn pauses<const N: usize>(may_wait: bool, responses: [(u64, bool); N]) -> [Pause; N] {
        let mut delay = PollDelay::new(500 * MS);
        responses.map(|(next, has_waited)| delay.after(Fetched { next, may_wait, has_waited }))
    }

    #[test]
    fn empty_fetches_on_a_shared_connection_back_off_until_the_partition_is_idle() {
        let [.., before, last] = pauses(false, [(0, false); 6]);
        assert_eq!((before, last), (Pause::Sleep(320 * MS), Pause::Idle(500 * MS)));
    }

    #[test]
    fn long_polls_that_return_early_back_off_only_briefly() {
        assert_eq!(pauses(true, [(0, false); 6])[5], Pause::Sleep(SHORT_POLL_INTERVAL));
    }

    #[test]
    fn new_records_and_long_polls_need_no_pause_but_repeated_records_do() {
        let first = || Pause::Sleep(FIRST_DELAY);
        let responses = [(0, false), (7, false), (0, true), (7, false)];
        assert_eq!(pauses(true, responses), [first(), Pause::None, Pause::None, first()]);
    }
}
