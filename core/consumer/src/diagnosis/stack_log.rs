//! Logs the whole stack of a stuck call or a hung poll loop, once for each place.

use std::collections::BTreeSet;

use super::sample::Sample;
use crate::logging;
use crate::place::Place;

/// No further place is logged after this many.
const MAX_PLACES: usize = 100;

#[derive(Default)]
pub(super) struct StackLog {
    locations: BTreeSet<String>,
    /// A stuck call that computes is seen at many places, of which only the first is logged.
    has_logged_current: bool,
}

impl StackLog {
    pub(super) fn update(&mut self, sample: &Sample) {
        let work = sample.stuck_work();
        let has_hung_loop = sample.poll_loop.has_timed_out;
        if work.is_none() && !has_hung_loop {
            self.has_logged_current = false;
        }

        if let Some(work) = work
            && let Some(place) = &work.place
        {
            let seconds = work.age.as_secs();
            self.log(
                &format!("the call for offset {} of {} has run for {seconds} s", work.offset, work.partition),
                place,
            );
        } else if has_hung_loop && let Some(place) = &sample.profile.loop_place {
            let seconds = sample.poll_loop.absence.as_secs();
            self.log(&format!("the poll loop has not asked for records for {seconds} s"), place);
        }
    }

    pub(super) fn has_logged_current(&self) -> bool {
        self.has_logged_current
    }

    fn log(&mut self, condition: &str, place: &Place) {
        if self.has_logged_current || self.locations.len() >= MAX_PLACES {
            return;
        }
        self.has_logged_current = self.locations.insert(place.location.clone());
        if self.has_logged_current {
            let stack = place.indented_stack();
            logging::warn!(target: "cursus_consumer::stalled", "{condition}, and is at {}{stack}", place.location);
        }
    }
}
