//! A handler's classification of a failed call: the cause, and whether to retry.

use std::any::{Any, type_name};
use std::{fmt, time::Duration};

use crate::batch::MAX_DURATION;

/// Whether and when a failed call is repeated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Retry {
    WithBackoff,
    After(Duration),
    Never,
}

/// The cause of a failed call, and whether to retry it. A handler can return it as its error, or derive it from its own
/// error type with [`Handler::classify`](crate::Handler::classify).
///
/// The cause appears in the log, in `last_error` and in the dead letter's metadata.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failure {
    pub(super) cause: String,
    pub(super) retry: Retry,
}

impl Failure {
    /// A failure that is retried with the usual backoff.
    pub fn new(cause: impl fmt::Display) -> Self {
        Self { cause: cause.to_string(), retry: Retry::WithBackoff }
    }

    /// A failure that no retry can fix, so the remaining retries are skipped.
    pub fn permanent(cause: impl fmt::Display) -> Self {
        Self { cause: cause.to_string(), retry: Retry::Never }
    }

    /// A failure that is retried after `delay` instead of the backoff. The retry counts towards `max_retries`.
    pub fn retry_after(delay: Duration, cause: impl fmt::Display) -> Self {
        Self { cause: cause.to_string(), retry: Retry::After(delay.min(MAX_DURATION)) }
    }

    /// Describes an error of any type: by its message if the type is a common one, and otherwise by the type's name.
    pub(crate) fn of<E: 'static>(error: &E) -> Self {
        type Boxed = Box<dyn std::error::Error + Send + Sync>;
        fn shown<T: fmt::Display + 'static>(error: &dyn Any) -> Option<Failure> {
            error.downcast_ref::<T>().map(Failure::new)
        }
        let error: &dyn Any = error;
        let boxed = error.downcast_ref::<Boxed>().and_then(|boxed| boxed.downcast_ref::<Self>());
        if let Some(failure) = error.downcast_ref::<Self>().or(boxed) {
            return failure.clone();
        }
        let common = [shown::<Boxed>, shown::<std::io::Error>, shown::<crate::Error>, shown::<String>, shown::<&str>];
        let described = common.iter().find_map(|describe| describe(error));
        described.unwrap_or_else(|| Self::new(format_args!("an error of type {}", type_name::<E>())))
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
    fn errors_of_common_types_keep_their_message_and_classification() {
        let boxed: Box<dyn std::error::Error + Send + Sync> = Failure::permanent("bad").into();
        assert_eq!(Failure::of(&boxed), Failure::permanent("bad"));
        assert_eq!(Failure::of(&std::io::Error::other("full")), Failure::new("full"));
        assert_eq!(Failure::of(&7_u8), Failure::new("an error of type u8"));
    }
}
