//! The schedule of a close: flush the commits, linger briefly, then leave the group, all by the deadline.

use tokio::time::{Duration, Instant};

/// How long a closing member waits between its last commit and leaving a group that has other members. The members of a
/// service close at about the same time, and the first one to leave causes a rebalance that fences the final commits of
/// the others.
pub(super) const LINGER: Duration = Duration::from_millis(100);

/// An application that gives a close less time than this accepts that the last commit may be lost.
const TIME_TO_COMMIT: Duration = Duration::from_millis(750);

pub(super) struct Shutdown {
    start: Instant,
    deadline: Instant,
    /// When to stop waiting for commits. The last quarter of the close timeout is reserved for leaving the group.
    flush_until: Instant,
    linger: Duration,
    linger_until: Option<Instant>,
    is_lingering: bool,
    is_leaving: bool,
}

impl Shutdown {
    /// `max_linger` is [`LINGER`] if the member must wait for others, and zero otherwise.
    pub(super) fn new(deadline: Instant, max_linger: Duration) -> Self {
        let now = Instant::now();
        let time_left = deadline.saturating_duration_since(Instant::now());
        Self {
            start: now,
            deadline,
            flush_until: now + time_left.mul_f64(0.75),
            linger: max_linger.min(time_left / 10),
            linger_until: None,
            is_lingering: false,
            is_leaving: false,
        }
    }

    /// Applies the deadline of a second close if it is earlier.
    pub(super) fn shorten(&mut self, deadline: Instant) {
        let second = Self::new(deadline, self.linger);
        self.deadline = self.deadline.min(second.deadline);
        self.flush_until = self.flush_until.min(second.flush_until);
    }

    pub(super) fn has_time_to_commit(&self) -> bool {
        self.deadline >= self.start + TIME_TO_COMMIT
    }

    pub(super) fn next_deadline(&self) -> Instant {
        if self.is_leaving {
            return self.deadline;
        }
        match self.linger_until {
            Some(until) if self.is_lingering => until.min(self.flush_until),
            _ => self.flush_until,
        }
    }

    /// Returns true exactly once, when it is time to leave the group: after the commits and the linger time, or at
    /// `flush_until`.
    pub(super) fn should_leave(&mut self, is_flushed: bool) -> bool {
        let now = Instant::now();
        self.is_lingering = false;
        if is_flushed {
            let linger_until = *self.linger_until.get_or_insert(now + self.linger);
            self.is_lingering = now < linger_until;
        }

        let has_lingered = is_flushed && !self.is_lingering;
        let is_due = has_lingered || now >= self.flush_until;
        if !is_due || self.is_leaving {
            return false;
        }
        self.is_leaving = true;
        true
    }

    pub(super) fn is_complete(&self, has_left: bool) -> bool {
        self.is_leaving && (has_left || Instant::now() >= self.deadline)
    }
}
