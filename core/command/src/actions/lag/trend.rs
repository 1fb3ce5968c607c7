//! The trend of a group's lag. A service commits less often than the command samples, so its lag is a sawtooth even if it
//! keeps up. The trend is therefore a least-squares line through many samples.

use std::collections::VecDeque;

use tokio::time::{Duration, Instant};

const WINDOW: Duration = Duration::from_secs(60);
/// Several times the default interval of automatic commits.
const SETTLING_TIME: Duration = Duration::from_secs(15);
/// Twice the default interval of automatic commits. A service that has not lowered its lag for longer may have stopped.
const STALL_TIME: Duration = Duration::from_secs(10);

#[derive(Debug, Clone, Copy)]
pub(super) struct Trend {
    pub(super) per_second: f64,
    /// `None` unless the lag falls by more than it fluctuates, and has fallen recently.
    pub(super) time_to_catch_up: Option<Duration>,
}

struct Sample {
    time: Instant,
    lag: f64,
}

#[derive(Default)]
pub(super) struct History(VecDeque<Sample>);

impl History {
    pub(super) fn add(&mut self, time: Instant, lag: f64) {
        self.0.push_back(Sample { time, lag });
        // One sample beyond the window stays, so that a long interval also has a trend.
        while self.0.get(1).is_some_and(|second| time - second.time >= WINDOW) {
            self.0.pop_front();
        }
    }

    /// Whether the samples cover enough commits for the trend of a running service.
    pub(super) fn is_settled(&self) -> bool {
        self.0.back().is_some_and(|last| last.time - self.0[0].time >= SETTLING_TIME)
    }

    pub(super) fn trend(&self) -> Option<Trend> {
        let first = self.0.front()?;
        let last = self.0.back().filter(|last| last.time > first.time)?;
        let seconds = |sample: &Sample| (sample.time - first.time).as_secs_f64();
        let mean_seconds = self.mean(seconds);
        let mean_lag = self.mean(|sample| sample.lag);
        let x = |sample: &Sample| seconds(sample) - mean_seconds;
        let y = |sample: &Sample| sample.lag - mean_lag;
        let per_second = self.mean(|sample| x(sample) * y(sample)) / self.mean(|sample| x(sample).powi(2));

        let fluctuation = self.mean(|sample| (y(sample) - per_second * x(sample)).powi(2)).sqrt();
        let fall = -per_second * seconds(last);
        let is_catching_up = last.lag > 0.0 && fall > 3.0 * fluctuation && self.has_fallen_recently(last.time);
        let time_to_catch_up =
            if is_catching_up { Duration::try_from_secs_f64(last.lag / -per_second).ok() } else { None };
        Some(Trend { per_second, time_to_catch_up })
    }

    /// The change between the last two samples, without an estimate.
    pub(super) fn last_change(&self) -> Option<Trend> {
        let mut newest_first = self.0.iter().rev();
        let last = newest_first.next()?;
        let previous = newest_first.next().filter(|previous| previous.time < last.time)?;
        let per_second = (last.lag - previous.lag) / (last.time - previous.time).as_secs_f64();
        Some(Trend { per_second, time_to_catch_up: None })
    }

    fn has_fallen_recently(&self, now: Instant) -> bool {
        let mut pairs = self.0.iter().zip(self.0.iter().skip(1));
        pairs.any(|(earlier, later)| later.lag < earlier.lag && now - later.time < STALL_TIME)
    }

    fn mean(&self, value: impl Fn(&Sample) -> f64) -> f64 {
        self.0.iter().map(value).sum::<f64>() / self.0.len() as f64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the settled trends of two minutes of samples.
    fn trends(interval: usize, lag_at: impl Fn(u32) -> u32) -> Vec<Trend> {
        let start = Instant::now();
        let mut history = History::default();
        let mut trends = Vec::new();
        for second in (0..=120).step_by(interval) {
            history.add(start + Duration::from_secs(second.into()), lag_at(second).into());
            if history.is_settled() {
                trends.push(history.trend().unwrap());
            }
        }
        trends
    }

    #[test]
    fn a_service_that_keeps_up_with_200_records_a_second_has_a_trend_near_zero() {
        for phase in 0..5 {
            let trends = trends(2, |second| 200 * ((second + phase) % 5));
            assert!(trends.iter().all(|it| it.per_second.abs() < 25.0 && it.time_to_catch_up.is_none()), "{trends:?}");
            assert!(trends.last().unwrap().per_second.abs() < 3.0);
        }
    }

    #[test]
    fn the_time_to_catch_up_disappears_soon_after_the_service_stops() {
        for (stop, has_estimate) in [(116, true), (110, false), (96, false)] {
            let last = trends(2, |second| 42_000 - 100 * second.min(stop)).pop().unwrap();
            assert_eq!(last.time_to_catch_up.is_some(), has_estimate, "{stop}: {last:?}");
        }
    }

    #[test]
    fn only_a_falling_lag_has_a_time_to_catch_up() {
        for interval in [2, 120] {
            let falling = trends(interval, |second| 42_000 - 100 * second + 300 * (second % 5)).pop().unwrap();
            assert!((285..315).contains(&falling.time_to_catch_up.unwrap().as_secs()), "{falling:?}");
        }
        let rising = trends(2, |second| 100 * second).pop().unwrap();
        assert_eq!((rising.per_second.round(), rising.time_to_catch_up), (100.0, None));
    }
}
