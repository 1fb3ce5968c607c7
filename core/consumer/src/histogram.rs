//! A histogram of durations with fixed buckets.

use std::fmt;
use std::time::Duration;

/// The inclusive upper bound of each bucket, in seconds.
const BOUNDS: [f64; 17] =
    [0.0001, 0.0005, 0.001, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 30.0, 60.0, 300.0];

/// The distribution of a duration since the consumer was created.
#[derive(Clone, Default, PartialEq)]
pub struct Histogram {
    /// The number of durations in each bucket. The last entry counts those above the highest bound.
    counts: [u64; BOUNDS.len() + 1],
    sum: f64,
}

impl Histogram {
    /// Returns the number of observations.
    pub fn count(&self) -> u64 {
        self.counts.iter().sum()
    }

    /// Returns the sum of all observations, in seconds.
    pub fn sum(&self) -> f64 {
        self.sum
    }

    /// Returns each finite upper bound in seconds, with the number of observations at or below it.
    pub fn buckets(&self) -> impl Iterator<Item = (f64, u64)> {
        BOUNDS.into_iter().zip(self.counts).scan(0, |total, (bound, count)| {
            *total += count;
            Some((bound, *total))
        })
    }

    /// The mean of the observations, if there are any.
    pub(crate) fn mean(&self) -> Option<Duration> {
        let count = self.count();
        (count > 0).then(|| Duration::from_secs_f64(self.sum / count as f64))
    }

    /// The observations that are not in `part`, all of whose observations must be in this histogram too.
    pub(crate) fn without(&self, part: &Self) -> Self {
        let counts = std::array::from_fn(|bucket| self.counts[bucket].saturating_sub(part.counts[bucket]));
        Self { counts, sum: (self.sum - part.sum).max(0.0) }
    }

    pub(crate) fn observe(&mut self, duration: Duration) {
        self.observe_many(1, duration);
    }

    /// Records operations that were timed together. Each is recorded as having taken the mean, `total / count`.
    pub(crate) fn observe_many(&mut self, count: u64, total: Duration) {
        if count > 0 {
            let total = total.as_secs_f64();
            let bucket = BOUNDS.iter().take_while(|bound| **bound * (count as f64) < total).count();
            self.counts[bucket] += count;
            self.sum += total;
        }
    }
}

impl fmt::Debug for Histogram {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Histogram").field("count", &self.count()).field("sum", &self.sum).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn buckets_are_cumulative_and_include_their_bound() {
        let mut histogram = Histogram::default();
        for (count, seconds) in [(1, 1), (4, 8), (0, 7), (1, 301)] {
            histogram.observe_many(count, Duration::from_secs(seconds));
        }
        let buckets: Vec<_> = histogram.buckets().collect();
        assert_eq!(buckets[9..12], [(0.5, 0), (1.0, 1), (2.5, 5)]);
        assert_eq!((buckets.last(), histogram.count(), histogram.sum()), (Some(&(300.0, 5)), 6, 310.0));
    }
}
