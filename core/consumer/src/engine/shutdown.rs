//! The schedule of a close: flush the commits, linger briefly, then leave the group, all by the deadline.

use tokio::time::{Duration, Instant};

/// How long a closing member waits between its last commit and leaving a group that has other members. The members of a
/// service close at about the same time, and the first one to leave causes a rebalance that fences the final commits of
/// the others.
const LINGER: Duration = Duration::from_millis(100);

pub(super) struct Shutdown {
    deadline: Instant,
    /// When to stop waiting for commits. The last quarter of the close timeout is reserved for leaving the group.
    flush_until: Instant,
    linger: Duration,
    linger_until: Option<Instant>,
    is_lingering: bool,
    is_leaving: bool,
}

impl Shutdown {
    pub(super) fn new(deadline: Instant, has_peers: bool) -> Self {
        let (now, time) = (Instant::now(), deadline.saturating_duration_since(Instant::now()));
        let linger = if has_peers { LINGER.min(time / 10) } else { Duration::ZERO };
        let flush_until = now + time.mul_f64(0.75);
        Self { deadline, flush_until, linger, linger_until: None, is_lingering: false, is_leaving: false }
    }

    /// Applies the deadline of a second close if it is earlier.
    pub(super) fn shorten(&mut self, deadline: Instant) {
        self.deadline = self.deadline.min(deadline);
        self.flush_until = self.flush_until.min(Self::new(deadline, false).flush_until);
    }

    pub(super) fn next_deadline(&self) -> Instant {
        match self.linger_until {
            _ if self.is_leaving => self.deadline,
            Some(until) if self.is_lingering => until.min(self.flush_until),
            _ => self.flush_until,
        }
    }

    /// Returns true exactly once, when it is time to leave the group: after the commits and the linger time, or at
    /// `flush_until`.
    pub(super) fn should_leave(&mut self, is_flushed: bool) -> bool {
        let now = Instant::now();
        self.is_lingering = is_flushed && now < *self.linger_until.get_or_insert(now + self.linger);
        (is_flushed && !self.is_lingering || now >= self.flush_until) && !std::mem::replace(&mut self.is_leaving, true)
    }

    pub(super) fn is_complete(&self, has_left: bool) -> bool {
        self.is_leaving && (has_left || Instant::now() >= self.deadline)
    }
}
