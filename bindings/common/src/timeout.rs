//! Validated timeout arguments and deadlines.

use std::time::{Duration, Instant};

use cursus_consumer::{Error, ErrorKind, Result};

/// Stands in for an infinite timeout without overflowing an `Instant`.
const FOREVER: Duration = Duration::from_secs(50 * 365 * 24 * 3600);

/// The time limit of a call. Zero means that the call does not block.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Timeout(Option<Duration>);

impl Timeout {
    /// No limit.
    pub const NEVER: Self = Self(None);

    /// The default timeout of `close`.
    pub const CLOSE: Self = Self(Some(Duration::from_secs(10)));

    /// Converts a duration. Fifty years or more means no limit.
    pub const fn from_duration(time: Duration) -> Self {
        Self(if time.as_secs() < FOREVER.as_secs() { Some(time) } else { None })
    }

    /// Converts seconds. Rejects negative values and NaN.
    pub fn from_seconds(seconds: f64) -> Result<Self> {
        Self::from_number(seconds, "seconds", 1.0)
    }

    /// Converts milliseconds. Rejects negative values and NaN.
    pub fn from_milliseconds(milliseconds: f64) -> Result<Self> {
        Self::from_number(milliseconds, "milliseconds", 1000.0)
    }

    fn from_number(number: f64, unit: &str, per_second: f64) -> Result<Self> {
        if number.is_nan() || number < 0.0 {
            let message =
                format!("invalid timeout of {number} {unit}: use 0 or more, or no timeout to wait indefinitely");
            return Err(Error::new(ErrorKind::InvalidArgument, message));
        }
        Ok(Duration::try_from_secs_f64(number / per_second).map_or(Self::NEVER, Self::from_duration))
    }

    /// Returns the duration, or `None` if there is no limit.
    pub fn limit(self) -> Option<Duration> {
        self.0
    }

    /// Returns the duration, or fifty years if there is no limit, for calls that require a finite one.
    pub fn or_forever(self) -> Duration {
        self.0.unwrap_or(FOREVER)
    }

    /// Returns the deadline of a call that starts now.
    pub fn deadline(self) -> Deadline {
        Deadline(self.0.and_then(|time| Instant::now().checked_add(time)))
    }
}

/// The instant at which a call times out, if it has a time limit.
#[derive(Debug, Clone, Copy)]
pub struct Deadline(Option<Instant>);

impl Deadline {
    /// Returns the shorter of two durations: `slice`, and the time that remains until the deadline.
    pub fn slice(self, slice: Duration) -> Duration {
        self.remaining().map_or(slice, |remaining| remaining.min(slice))
    }

    /// Returns the remaining time, or `None` if there is no limit.
    pub fn remaining(self) -> Option<Duration> {
        self.0.map(|deadline| deadline.saturating_duration_since(Instant::now()))
    }

    /// Returns true if the deadline has passed.
    pub fn has_passed(self) -> bool {
        self.0.is_some_and(|deadline| deadline <= Instant::now())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_timeouts_are_rejected_and_huge_ones_are_unlimited() {
        for wrong in [f64::NAN, -0.001, f64::NEG_INFINITY] {
            let error = Timeout::from_seconds(wrong).unwrap_err();
            assert_eq!(error.kind(), ErrorKind::InvalidArgument);
            assert!(error.to_string().contains("0 or more"), "{error}");
        }
        for ever in [f64::INFINITY, f64::MAX, 1e12] {
            assert_eq!(Timeout::from_seconds(ever).unwrap(), Timeout::NEVER);
        }
        assert_eq!(Timeout::from_duration(Duration::MAX), Timeout::NEVER);
        assert_eq!(Timeout::from_seconds(-0.0).unwrap().limit(), Some(Duration::ZERO));
        assert_eq!(Timeout::from_seconds(0.25).unwrap().limit(), Some(Duration::from_millis(250)));
        assert_eq!(Timeout::from_milliseconds(250.0).unwrap(), Timeout::from_seconds(0.25).unwrap());
        let error = Timeout::from_milliseconds(-1.0).unwrap_err();
        assert!(error.to_string().contains("-1 milliseconds"), "{error}");
        assert!(Instant::now().checked_add(Timeout::NEVER.or_forever()).is_some());
    }

    #[test]
    fn slice_never_exceeds_the_remaining_time() {
        let slice = Duration::from_millis(50);
        assert_eq!(Timeout::NEVER.deadline().slice(slice), slice);
        assert!(!Timeout::NEVER.deadline().has_passed());
        let over = Timeout::from_seconds(0.0).unwrap().deadline();
        assert!(over.has_passed() && over.slice(slice).is_zero());
        let soon = Timeout::from_seconds(0.01).unwrap().deadline();
        assert!(soon.slice(slice) <= Duration::from_millis(10));
    }
}
