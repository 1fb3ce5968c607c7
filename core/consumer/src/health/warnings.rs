//! The warnings about work that a close, stop or revocation left undone, and about a lack of file descriptors.

use std::collections::VecDeque;

use tokio::time::{Duration, Instant};

/// How many entries `Warnings::repeats` keeps. A long-lived consumer can go through any number of revocations.
const MAX_REPEATS: usize = 1_000;

const DESCRIPTOR_WARNING_INTERVAL: Duration = Duration::from_secs(60);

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
    last_descriptor_warning: Option<Instant>,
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
        if self.last_descriptor_warning.is_none_or(|last| last.elapsed() >= DESCRIPTOR_WARNING_INTERVAL) {
            self.last_descriptor_warning = Some(Instant::now());
            tracing::warn!(target: "cursus_consumer::stalled", "cannot connect: {reason}; the consumer keeps retrying");
        }
    }
}
