//! Detects resource growth by comparing a metric after warm-up with its value at the end.

use std::fmt;

/// Samples of a metric: seconds since the start, and the value.
pub(crate) type Series = Vec<(f64, u64)>;

/// Summary statistics of a time window.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Window {
    pub(crate) least: u64,
    pub(crate) median: u64,
    pub(crate) most: u64,
}

impl Window {
    /// Summarises the samples between two times, if there are any.
    fn of(series: &[(f64, u64)], from: f64, to: f64) -> Option<Self> {
        let within = series.iter().filter(|(at, _)| (from..=to).contains(at));
        let mut values: Vec<u64> = within.map(|(_, value)| *value).collect();
        values.sort_unstable();
        Some(Self { least: *values.first()?, median: values[values.len() / 2], most: *values.last()? })
    }
}

impl fmt::Display for Window {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}/{}", self.least, self.median, self.most)
    }
}

/// The allowed growth of a metric.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Bound {
    /// Relative growth.
    pub(crate) percent: u64,
    /// Additional absolute growth.
    pub(crate) plus: u64,
}

impl fmt::Display for Bound {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.percent {
            0 => write!(f, "+{}", self.plus),
            percent => write!(f, "+{percent} % +{}", self.plus),
        }
    }
}

/// Compares the second fifth of the run with the last. The first fifth is warm-up.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Growth {
    pub(crate) early: Window,
    pub(crate) late: Window,
}

impl Growth {
    /// Returns `None` if either window has no samples.
    pub(crate) fn of(series: &[(f64, u64)], seconds: f64) -> Option<Self> {
        let fifth = seconds / 5.0;
        let early = Window::of(series, fifth, 2.0 * fifth)?;
        let late = Window::of(series, 4.0 * fifth, seconds)?;
        Some(Self { early, late })
    }

    /// Compares medians, because a fault raises only the maximum, whereas a leak raises every sample.
    pub(crate) fn is_within(&self, bound: Bound) -> bool {
        self.late.median <= self.early.median + self.early.median * bound.percent / 100 + bound.plus
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BOUND: Bound = Bound { percent: 10, plus: 2 };

    fn growth(value: impl Fn(u64) -> u64) -> Growth {
        let series: Series = (0..=100).map(|second| (second as f64, value(second))).collect();
        Growth::of(&series, 100.0).unwrap()
    }

    #[test]
    fn steady_growth_is_detected() {
        assert!(!growth(|second| 100 + second).is_within(BOUND));
        assert!(growth(|second| 100 + second / 10).is_within(BOUND));
    }

    #[test]
    fn warm_up_and_spikes_are_not_growth() {
        assert!(growth(|second| second.min(20) * 50).is_within(BOUND));
        let rising = growth(|second| if second % 20 < 5 { 400 } else { 100 });
        assert!(rising.is_within(BOUND));
        assert_eq!((rising.late.median, rising.late.most), (100, 400));
    }

    #[test]
    fn the_bound_is_inclusive() {
        let late = |late| growth(|second| if second < 50 { 100 } else { late });
        assert!(late(112).is_within(BOUND));
        assert!(!late(113).is_within(BOUND));
        assert!(!growth(|second| second / 50 * 3).is_within(BOUND), "growth from zero is detected too");
    }

    #[test]
    fn an_empty_series_has_no_result() {
        assert!(Growth::of(&[(1.0, 5), (99.0, 5)], 100.0).is_none());
        assert!(Growth::of(&[], 100.0).is_none());
    }
}
