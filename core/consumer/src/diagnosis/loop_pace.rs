//! Estimates how long a poll loop takes for each record, from samples alone.

use tokio::time::{Duration, Instant};

use crate::delivery::PollObservation;

/// The pace is measured between two polls that are at least this far apart.
const MIN_SPAN: Duration = Duration::from_secs(3);

#[derive(Clone, Copy)]
struct Poll {
    time: Instant,
    /// The number of records that the loop had received before it, as of the previous sample.
    records: u64,
}

#[derive(Default)]
pub(super) struct LoopPace {
    /// A poll since which the loop has not run out of records.
    earlier: Option<Poll>,
    /// The time for each record, while the loop always has records.
    pub(super) per_record: Option<Duration>,
    /// The time in which the loop had records to work on.
    busy: Duration,
    records: u64,
}

impl LoopPace {
    pub(super) fn update(&mut self, polls: &PollObservation, interval: Duration, now: Instant) {
        let records_before = std::mem::replace(&mut self.records, polls.records);
        if polls.found_nothing || polls.records == 0 {
            self.earlier = None;
            self.per_record = None;
            return;
        }
        self.busy += interval;
        if polls.records == records_before {
            return;
        }

        let time = now.checked_sub(polls.absence.unwrap_or_default()).unwrap_or(now);
        let latest = Poll { time, records: records_before };
        let earlier = *self.earlier.get_or_insert(latest);
        let span = latest.time - earlier.time;
        if span >= MIN_SPAN && latest.records > earlier.records {
            self.per_record = Some(span.div_f64((latest.records - earlier.records) as f64));
            self.earlier = Some(latest);
        }
    }

    /// The mean time for each record since the consumer started.
    pub(super) fn usual(&self) -> Duration {
        self.busy.div_f64(self.records.max(1) as f64)
    }
}
