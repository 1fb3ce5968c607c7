//! The warnings about work that a close, stop or revocation left undone, and the limit on those that repeat.

use std::collections::VecDeque;

use tokio::time::{Duration, Instant};

/// How many entries `Warnings::repeats` keeps. A long-lived consumer can go through any number of revocations.
const MAX_REPEATS: usize = 1_000;

const REPEAT_INTERVAL: Duration = Duration::from_secs(60);

/// When a warning that may repeat was last logged.
#[derive(Default, Clone)]
pub(super) struct LastWarning(Option<Instant>);

impl LastWarning {
    /// Returns true if the warning may be logged now, which starts its next interval.
    pub(super) fn restart_if_due(&mut self) -> bool {
        let is_due = self.0.is_none_or(|last| last.elapsed() >= REPEAT_INTERVAL);
        if is_due {
            self.0 = Some(Instant::now());
        }
        is_due
    }
}

/// The work on a partition that its next owner will repeat.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Repeats {
    pub(crate) extent: String,
    /// Why the work was left, if the advice about handlers and timeouts does not fit.
    pub(crate) reason: Option<&'static str>,
}

#[derive(Default, Clone)]
pub(crate) struct Warnings {
    /// The commits and group leave requests that `close` could not complete.
    pub(crate) abandoned: Vec<String>,
    /// The first abandoned commit that the coordinator refused.
    pub(crate) first_refused: Option<String>,
    /// The first commit that was abandoned while the coordinator was reachable.
    pub(crate) first_lost: Option<String>,
    /// The most recent work that a stop or revocation left to be repeated, oldest first.
    pub(crate) repeats: VecDeque<String>,
    pub(super) descriptors: LastWarning,
    pub(super) refused_commits: LastWarning,
}

impl Warnings {
    pub(super) fn add_repeats(&mut self, note: String) {
        self.repeats.push_back(note);
        if self.repeats.len() > MAX_REPEATS {
            self.repeats.pop_front();
        }
    }
}
