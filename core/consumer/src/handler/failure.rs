//! A handler's classification of a failed call: the cause, and whether to retry.

use std::any::{Any, type_name};
use std::{fmt, panic::Location, sync::Arc, time::Duration};

use crate::batch::MAX_DURATION;

/// Whether and when a failed call is repeated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Retry {
    WithBackoff,
    /// The record is too early. Without a delay, the backoff applies.
    After(Option<Duration>),
    Never,
    /// The record waits. A given delay holds every call of the run.
    WhenAvailable(Option<Duration>),
}

impl Retry {
    /// The delay that the handler has asked for.
    pub(super) fn delay(self) -> Option<Duration> {
        match self {
            Self::After(Some(delay)) | Self::WhenAvailable(Some(delay)) => Some(delay.min(MAX_DURATION)),
            _ => None,
        }
    }
}

/// The cause of a failed call, and whether to retry it. A handler can return it as its error, or derive it from its own
/// error type with [`Handler::classify`](crate::Handler::classify).
///
/// The cause appears in the log, in `last_error` and in the dead letter's metadata. Comparisons ignore the location and
/// the traceback.
#[derive(Debug, Clone, Eq)]
pub struct Failure {
    pub(super) cause: String,
    pub(super) retry: Retry,
    pub(super) location: String,
    pub(super) traceback: Option<Arc<str>>,
}

impl Failure {
    /// A failure that is retried with the usual backoff.
    #[track_caller]
    pub fn new(cause: impl fmt::Display) -> Self {
        let caller = Location::caller();
        // In `map_err(Failure::new)`, the caller is the standard library.
        if caller.file().ends_with("function.rs") && caller.file().contains("library") {
            return Self::unlocated(cause);
        }
        Self::unlocated(cause).with_location(format!("{}:{}", caller.file(), caller.line()))
    }

    /// A failure that no retry can fix, so the remaining retries are skipped. It counts towards the failure budget only
    /// with `max_failure_ratio`.
    #[track_caller]
    pub fn permanent(cause: impl fmt::Display) -> Self {
        Self { retry: Retry::Never, ..Self::new(cause) }
    }

    /// A failure that is retried after `delay` instead of the backoff. The retry counts towards `max_retries`.
    #[track_caller]
    pub fn retry_after(delay: Duration, cause: impl fmt::Display) -> Self {
        Self { retry: Retry::After(Some(delay)), ..Self::new(cause) }
    }

    /// For the bindings: [`retry_after`](Self::retry_after) with the usual backoff, if the given delay is unusable.
    #[doc(hidden)]
    #[track_caller]
    pub fn retry_after_backoff(cause: impl fmt::Display) -> Self {
        Self { retry: Retry::After(None), ..Self::new(cause) }
    }

    /// A dependency is down, and the record is fine. The record is retried with backoff, and holds up only its key or
    /// partition. It spends no attempt and is not given up, however long that takes.
    #[track_caller]
    pub fn unavailable(cause: impl fmt::Display) -> Self {
        Self { retry: Retry::WhenAvailable(None), ..Self::new(cause) }
    }

    /// Like [`unavailable`](Self::unavailable), and no call of the run starts for this time. Zero means the usual
    /// backoff.
    #[track_caller]
    pub fn unavailable_for(delay: Duration, cause: impl fmt::Display) -> Self {
        Self { retry: Retry::WhenAvailable((!delay.is_zero()).then_some(delay)), ..Self::new(cause) }
    }

    /// Says where the handler failed, for the log and the dead letter. The default is the line that created this value.
    /// An empty text means that the place is unknown.
    #[must_use]
    pub fn with_location(self, location: impl Into<String>) -> Self {
        Self { location: location.into(), ..self }
    }

    /// Adds a stack trace, whose first 4,000 bytes are logged with the first failure of each kind.
    #[must_use]
    pub fn with_traceback(self, traceback: &str) -> Self {
        Self { traceback: (!traceback.is_empty()).then(|| traceback.into()), ..self }
    }

    /// Does nothing. It remains for programs that were written for 0.6.0.
    #[doc(hidden)]
    #[must_use]
    pub fn with_signature(self, _signature: &str) -> Self {
        self
    }

    pub(super) fn unlocated(cause: impl fmt::Display) -> Self {
        Self { cause: cause.to_string(), retry: Retry::WithBackoff, location: String::new(), traceback: None }
    }

    /// Describes an error of any type: by its message if the type is a common one, and otherwise by the type's name.
    pub(crate) fn of<E: 'static>(error: &E) -> Self {
        type Boxed = Box<dyn std::error::Error + Send + Sync>;
        fn shown<T: fmt::Display + 'static>(error: &dyn Any) -> Option<Failure> {
            error.downcast_ref::<T>().map(Failure::unlocated)
        }
        let error: &dyn Any = error;
        let boxed = error.downcast_ref::<Boxed>().and_then(|boxed| boxed.downcast_ref::<Self>());
        if let Some(failure) = error.downcast_ref::<Self>().or(boxed) {
            return failure.clone();
        }
        let common = [shown::<Boxed>, shown::<std::io::Error>, shown::<crate::Error>, shown::<String>, shown::<&str>];
        let described = common.iter().find_map(|describe| describe(error));
        described.unwrap_or_else(|| Self::unlocated(format_args!("an error of type {}", type_name::<E>())))
    }
}

impl PartialEq for Failure {
    fn eq(&self, other: &Self) -> bool {
        (&self.cause, self.retry) == (&other.cause, other.retry)
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.cause)
    }
}

impl std::error::Error for Failure {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_location_is_in_the_application_or_unknown() {
        assert_eq!(Failure::unavailable("down").location, format!("{}:{}", file!(), line!()));
        assert_eq!(["bad"].map(Failure::permanent)[0].location, "");
    }

    #[test]
    fn errors_of_common_types_keep_their_message_and_classification() {
        let boxed: Box<dyn std::error::Error + Send + Sync> = Failure::permanent("bad").into();
        assert_eq!(Failure::of(&boxed), Failure::permanent("bad"));
        assert_eq!(Failure::of(&std::io::Error::other("full")), Failure::new("full"));
        assert_eq!(Failure::of(&7_u8), Failure::new("an error of type u8"));
    }
}
