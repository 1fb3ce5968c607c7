//! Detects overlapping polls. With manual commits, a commit of one poll's records also covers those of the other,
//! which may be unprocessed, or lost if the application has abandoned that poll.

use crate::logging::{self, DeferredLog};
use crate::settings::Spelling;

#[derive(Default)]
pub(crate) struct Overlap {
    polls: u32,
    has_occurred: bool,
    is_reported: bool,
}

impl Overlap {
    pub(crate) fn on_poll_begun(&mut self) {
        self.has_occurred |= self.polls > 0;
        self.polls += 1;
    }

    pub(crate) fn on_poll_ended(&mut self) {
        self.polls -= 1;
    }

    /// Warns, once, if polls have overlapped.
    pub(crate) fn report(&mut self, spelling: Spelling, log: &mut DeferredLog) {
        if self.has_occurred && !self.is_reported {
            self.is_reported = true;
            log.defer(move || warn(spelling));
        }
    }
}

fn warn(spelling: Spelling) {
    logging::warn!(
        target: "cursus_consumer::stalled",
        "a poll began while another was in progress, so a manual commit can cover records that were never processed. {}",
        remedy(spelling)
    );
}

pub(super) fn remedy(spelling: Spelling) -> &'static str {
    match spelling {
        Spelling::Snake => {
            "Poll from one thread or task, and pass a timeout instead of abandoning a poll. For concurrent polls, set \
             commit_mode to ack"
        }
        Spelling::Camel => {
            "Await each poll, and limit it with timeoutMs or signal: a poll that loses a Promise.race still takes \
             records. For concurrent polls, set commitMode to ack"
        }
    }
}
