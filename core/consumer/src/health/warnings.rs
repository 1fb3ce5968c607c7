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
    /// Why the work was left, if more time would not have helped.
    pub(crate) reason: Option<&'static str>,
}

#[derive(Default, Clone)]
pub(crate) struct Warnings {
    /// The commits and group leave requests that `close` could not complete.
    pub(crate) abandoned: Vec<String>,
    /// The most recent work that a stop or revocation left to be repeated, oldest first.
    pub(crate) repeats: VecDeque<String>,
    descriptors: LastWarning,
    pub(super) refused_commits: LastWarning,
}

impl Warnings {
    /// The work is logged too, because applications rarely read statistics after closing.
    pub(super) fn abandon(&mut self, note: String) {
        tracing::warn!(target: "cursus_consumer::group", "close abandoned {note}");
        self.abandoned.push(note);
    }

    pub(super) fn report_repeats(&mut self, cause: &str, timeout: &str, Repeats { extent, reason }: Repeats) {
        let advice = format!("That is expected if handlers were failing or backing off. Otherwise raise {timeout}");
        let note = format!("{cause} ended before all work was finished: {extent}. {}", reason.unwrap_or(&advice));
        tracing::warn!(target: "cursus_consumer::stalled", "{note}");
        self.repeats.push_back(note);
        if self.repeats.len() > MAX_REPEATS {
            self.repeats.pop_front();
        }
    }

    pub(super) fn out_of_descriptors(&mut self, reason: &str) {
        if self.descriptors.restart_if_due() {
            tracing::warn!(target: "cursus_consumer::stalled", "cannot connect: {reason}; the consumer keeps retrying");
        }
    }
}
