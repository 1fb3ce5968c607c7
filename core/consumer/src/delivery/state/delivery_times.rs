//! Approximate delivery times of a partition's unacknowledged records, in bounded memory.

use std::collections::VecDeque;

use tokio::time::{Duration, Instant};

/// Deliveries share one timestamp if they are closer in time than this, or than 1/64 of the oldest timestamp's age. The
/// number of timestamps thus grows only with the logarithm of that age.
const RESOLUTION: Duration = Duration::from_millis(10);

/// The first offset and the time of each group of deliveries, oldest first.
#[derive(Debug, Clone, Default)]
pub(super) struct DeliveryTimes(VecDeque<(u64, Instant)>);

impl DeliveryTimes {
    /// Records the time of a delivery that starts at `offset`, and forgets the times of the records below
    /// `acknowledged`.
    pub(super) fn record(&mut self, offset: u64, acknowledged: u64, now: Instant) {
        if acknowledged >= offset {
            self.0.clear();
        }
        while self.0.back().is_some_and(|(first, _)| *first >= offset) {
            self.0.pop_back();
        }
        while self.0.get(1).is_some_and(|(first, _)| *first <= acknowledged) {
            self.0.pop_front();
        }
        let ends = self.0.front().zip(self.0.back());
        if ends.is_none_or(|((_, oldest), (_, newest))| now - *newest >= RESOLUTION.max((now - *oldest) / 64)) {
            self.0.push_back((offset, now));
        }
    }

    pub(super) fn of(&self, offset: u64) -> Option<Instant> {
        let index = self.0.partition_point(|(first, _)| *first <= offset).saturating_sub(1);
        self.0.get(index).map(|(_, time)| *time)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_day_of_deliveries_after_a_stuck_record_needs_few_entries() {
        let (mut times, start) = (DeliveryTimes::default(), Instant::now());
        (0..86_400).for_each(|second| times.record(second, 0, start + Duration::from_secs(second)));
        assert!(times.0.len() < 1_000);
        assert_eq!(times.of(0), Some(start));
        assert!((6_300..=6_400).contains(&(times.of(6_400).unwrap() - start).as_secs()));
    }
}
