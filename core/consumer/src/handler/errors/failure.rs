//! A handler's classification of a failed call: the cause, and whether to retry.

use std::error::Error;
use std::panic::{AssertUnwindSafe, Location};
use std::{fmt, sync::Arc, time::Duration};

use super::any_error::AnyError;
use super::error_chain::{chain, message};
use super::error_type::ErrorType;
use super::network_error::is_likely_outage;
use crate::batch::MAX_DURATION;

/// Whether and when a failed call is repeated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Retry {
    WithBackoff,
    /// The record is too early. Without a delay, the backoff applies.
    After(Option<Duration>),
    Never,
    /// The record waits. A given delay holds every call of its topic.
    WhenAvailable(Option<Duration>),
    /// The run, not the application, takes the error for an outage. The record waits, and no other is held.
    GuessedOutage {
        least_delay: Duration,
    },
}

impl Retry {
    /// Whether the failure says that a dependency is down.
    pub(crate) fn is_outage(self) -> bool {
        matches!(self, Self::WhenAvailable(_) | Self::GuessedOutage { .. })
    }

    /// The delay that the handler has asked for.
    pub(crate) fn delay(self) -> Option<Duration> {
        match self {
            Self::After(Some(delay)) | Self::WhenAvailable(Some(delay)) => Some(delay.min(MAX_DURATION)),
            _ => None,
        }
    }
}

/// The cause of a failed call, and whether to retry it. A handler can return it as its error, or anywhere among that
/// error's sources. [`Handler::unavailable_on`](crate::Handler::unavailable_on) classifies the errors of libraries.
///
/// To classify the error of a `Result`, use [`Classify`](crate::classify::Classify). The constructors here keep only a
/// message, without its causes.
///
/// The cause appears in the log, in `last_error` and in the dead letter's metadata. Comparisons ignore the location and
/// the traceback.
///
/// ```
/// use cursus_consumer::classify::Classify;
/// use cursus_consumer::{Failure, Record};
///
/// # async fn post(_: &str) -> anyhow::Result<u16> { Ok(200) }
/// async fn deliver(record: Record) -> anyhow::Result<()> {
///     let order = str::from_utf8(record.value()).permanent()?;
///     if post(order).await? == 503 {
///         anyhow::bail!(Failure::unavailable("the warehouse is down"));
///     }
///     Ok(())
/// }
/// ```
///
/// `.context(Failure::…)` works only with anyhow's `Context`, and only if the handler returns that `anyhow::Error`
/// itself. With eyre, or inside a thiserror enum or a boxed error, the run sees an unclassified error.
///
/// # Which class an error has
///
/// The rest of this page holds in every language. This library's own error classes take precedence. `unavailable_on` is
/// checked next, then `permanent_on`, and last the *default outages*. All of them also apply to the errors of
/// `on_failure`.
///
/// The default outages are a network error, a full disk or quota, and an HTTP client's error with the status 429, 502,
/// 503, 504 or 529. They count in a run with a dead-letter topic or a failure callback.
///
/// - In Python and Node, an HTTP error must have the response or its headers, so a bare `code = 429` does not count.
///   Its record waits at least as long as the `Retry-After` header says, up to 60 s, and gets at least 30 retries.
/// - In Rust, an HTTP error must come from reqwest's `error_for_status`.
/// - Python and Node also know the errors of SQLite and PostgreSQL for a full disk.
/// - An otherwise unclassified error is unavailable if an unavailable failure is among its causes, and keeps that
///   delay. The search stops at a permanent cause.
/// - A predicate that throws ends the run, and the record is delivered again. A throw on a nested cause counts as no
///   match.
///
/// The log and the dead letter name the application's innermost frame in Python and Node, and the place that created
/// this library's error in C++ and Rust. To name another place, use [`with_location`](Self::with_location) in Rust,
/// `cursus_call_set_location` in C, or `call.set_location()` in C++.
///
/// If only a restart can help, a handler can end the run, and its record is then delivered again. In Python, raise
/// `SystemExit`. In the other languages, call `stop`, and then fail the call as unavailable. The run returns normally.
///
/// # Retries
///
/// A record keeps its attempt number, its delay and the time that it has waited through a rebalance that returns the
/// partition within ten minutes. They start afresh with another member, a new run or a seek.
///
/// An outage can also cause timeouts, a [`retry_after`](Self::retry_after) from an open circuit breaker, and
/// unclassified errors. While other calls report the outage, the run may let those records wait too. If other records
/// succeed meanwhile, a run with `max_failure_ratio` counts these errors as ordinary failures. Report an open circuit
/// breaker as unavailable, so that its records always wait.
///
/// A run with a failure budget, but neither a dead-letter topic nor a failure callback, retries a record indefinitely,
/// unless its failure is permanent.
///
/// # Waiting
///
/// Once 4 × `concurrency` records are waiting, the run backs off. It slows their partitions until only about ten calls
/// fail per second. A retry can then be delayed by more than 10 s.
///
/// - If every partition has waiting records, the whole run can slow down. Slow calls can also occupy all of their
///   topic's slots, because no call is interrupted for another.
/// - A bad record behind a waiting one blocks its own key until the outage ends, because the run gives up records in
///   offset order.
///
/// Two kinds of bad record can wait forever. One crashes the dependency on every call. The other has reported an outage
/// once, and then times out on every call while another record waits. To limit their wait, check
/// [`waited`](crate::HandlerContext::waited) at the start of the handler.
///
/// # A record that causes a default outage
///
/// The wait after a default outage is limited by `max_poll_interval_ms`:
///
/// - A batch that has waited that long is halved at each further failure, unless `split_on_failure` is off. If its
///   parts succeed, later batches start at their size and double. If one of those fails, it is halved without waiting
///   first.
/// - A record counts as bad if another of its topic succeeds while it waits, and it then keeps failing for that long.
///   The run gives up at most one such record in each interval.
/// - That time restarts whenever another record of the topic has been failing for 3 s, and when such a record recovers.
///
/// If the handler ignores some records, their calls succeed even in a total outage. The run then takes it for a partial
/// one, and gives up one record in each interval.
///
/// # Assumed outages
///
/// With `assume_outage_for`, the six failures count however slowly they arrive. Each member can give up five records of
/// a topic, or five unsplit batches, before the sixth fails. Without a dead-letter topic or a failure callback, the
/// first of them ends the run. A partial outage can cost the whole failure budget, because ten successes in a row can
/// occur in it. The budget also applies once the assumption has expired.
///
/// # Logging
///
/// The run logs each new kind of failure once, with its traceback and the record's position. Two failures are of one
/// kind if the same line of your code raised the same type of error. If an error means an outage, the run does not log
/// it until the record has waited for 3 s. Every 10 s, the run summarises the further failures and the dead letters.
/// Every minute, it reports a record that has waited for more than 3 s.
pub struct Failure {
    pub(crate) cause: String,
    pub(crate) retry: Retry,
    /// The error looks like an outage. That matters only if nothing has classified it.
    pub(crate) may_be_outage: bool,
    /// The delay that such an error asks for, or zero.
    pub(crate) least_delay: Duration,
    pub(crate) location: String,
    pub(crate) traceback: Option<Arc<str>>,
    pub(crate) error_type: Option<Arc<ErrorType>>,
    /// The `source`: a copy that has no root itself. `#[error(transparent)]` and the boxed errors of anyhow and eyre
    /// hide the error that they wrap from `downcast_ref`, but pass on its source.
    root: Option<Box<Self>>,
    /// The error that `Classify` has wrapped, which is the root's `source`. The wrapper keeps `Failure` unwind safe.
    original: Option<Arc<AssertUnwindSafe<AnyError>>>,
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

    /// A failure that no retry can fix, so the remaining retries are skipped.
    #[track_caller]
    pub fn permanent(cause: impl fmt::Display) -> Self {
        Self::new(cause).with_retry(Retry::Never)
    }

    /// A failure that is retried after `delay` instead of the backoff. The retry counts towards `max_retries`.
    #[track_caller]
    pub fn retry_after(delay: Duration, cause: impl fmt::Display) -> Self {
        Self::new(cause).with_retry(Retry::After(Some(delay)))
    }

    /// For the bindings: [`retry_after`](Self::retry_after) with the usual backoff, if the given delay is unusable.
    #[doc(hidden)]
    #[track_caller]
    pub fn retry_after_backoff(cause: impl fmt::Display) -> Self {
        Self::new(cause).with_retry(Retry::After(None))
    }

    /// A dependency is down, and the record is fine. The record is retried with backoff, and holds up only its key or
    /// partition. It spends no attempt and is not given up, however long that takes.
    #[track_caller]
    pub fn unavailable(cause: impl fmt::Display) -> Self {
        Self::new(cause).with_retry(Retry::WhenAvailable(None))
    }

    /// Like [`unavailable`](Self::unavailable), and no call for the record's topic starts for this time. Zero means
    /// the usual backoff.
    #[track_caller]
    pub fn unavailable_for(delay: Duration, cause: impl fmt::Display) -> Self {
        Self::new(cause).with_retry(Retry::WhenAvailable((!delay.is_zero()).then_some(delay)))
    }

    /// Says where the handler failed, for the log and the dead letter. The default is the line that created this value.
    /// An empty text means that the place is unknown.
    #[must_use]
    pub fn with_location(self, location: impl Into<String>) -> Self {
        Self { location: location.into(), ..self }.with_root()
    }

    /// Adds a stack trace, whose first 4,000 bytes are logged with the first failure of each kind.
    #[must_use]
    pub fn with_traceback(self, traceback: &str) -> Self {
        let traceback = (!traceback.is_empty()).then(|| traceback.into());
        Self { traceback, ..self }.with_root()
    }

    /// For the bindings: the error's type and code, which the monitoring server shows instead of the cause. Either may be
    /// empty.
    #[doc(hidden)]
    #[must_use]
    pub fn with_error_type(self, name: &str, code: &str) -> Self {
        self.with_type(ErrorType::new(name, code))
    }

    /// For the bindings: the error looks like an outage. If it is unclassified and the run has a destination for failed
    /// records, its record waits.
    #[doc(hidden)]
    #[must_use]
    pub fn suspecting_outage(self) -> Self {
        Self { may_be_outage: true, ..self }.with_root()
    }

    /// For the bindings: like [`suspecting_outage`](Self::suspecting_outage), for an error with a `Retry-After` header.
    /// Its record is not retried before this delay, or a minute if that is shorter.
    #[doc(hidden)]
    #[must_use]
    pub fn suspecting_outage_for(self, delay: Duration) -> Self {
        Self { least_delay: delay, ..self }.suspecting_outage()
    }

    /// Classifies an error, and keeps it as a source.
    #[track_caller]
    pub(super) fn wrapping(error: AnyError, retry: Retry) -> Self {
        let failure = Self::new(&error);
        let original = Some(Arc::new(AssertUnwindSafe(error)));
        Self { retry, original, ..failure }.with_root()
    }

    pub(super) fn with_retry(self, retry: Retry) -> Self {
        Self { retry, ..self }.with_root()
    }

    fn with_type(self, error_type: ErrorType) -> Self {
        Self { error_type: Some(Arc::new(error_type)), ..self }.with_root()
    }

    /// Names the error's type, and keeps its code.
    pub(super) fn with_type_name(self, name: &str) -> Self {
        let error_type = self.error_type.as_deref().cloned().unwrap_or_default();
        self.with_type(error_type.with_name(name))
    }

    pub(crate) fn unlocated(cause: impl fmt::Display) -> Self {
        let failure = Self {
            cause: cause.to_string(),
            retry: Retry::WithBackoff,
            may_be_outage: false,
            least_delay: Duration::ZERO,
            location: String::new(),
            traceback: None,
            error_type: None,
            root: None,
            original: None,
        };
        failure.with_root()
    }

    /// Makes the root agree with the other fields. Call it after changing one.
    fn with_root(mut self) -> Self {
        self.root = Some(Box::new(self.copy_with_cause(self.cause.clone())));
        self
    }

    /// Returns a copy without a root.
    fn copy_with_cause(&self, cause: String) -> Self {
        Self {
            cause,
            retry: self.retry,
            may_be_outage: self.may_be_outage,
            least_delay: self.least_delay,
            location: self.location.clone(),
            traceback: self.traceback.clone(),
            error_type: self.error_type.clone(),
            root: None,
            original: self.original.clone(),
        }
    }

    /// Describes an error by its message and causes. A `Failure` among them gives the classification and the location.
    pub(super) fn of_chain(error: &(dyn Error + 'static)) -> Self {
        let failure = match chain(error).find_map(|cause| cause.downcast_ref::<Self>()) {
            Some(failure) => failure.copy_with_cause(message(error)),
            None => Self::unlocated(message(error)),
        };
        let error_type = ErrorType::of_chain(error).map(Arc::new);
        let may_be_outage = failure.may_be_outage || is_likely_outage(error);
        Self { error_type, may_be_outage, ..failure }.with_root()
    }

    /// Like [`of_chain`](Self::of_chain). It also finds a `Failure` that was attached as context, which is no source.
    pub(super) fn of_anyhow(error: &anyhow::Error) -> Self {
        let from_sources = Self::of_chain(error.as_ref());
        let is_outage = matches!(from_sources.retry, Retry::WhenAvailable(_));
        match error.downcast_ref::<Self>() {
            Some(context) if context.retry == Retry::WithBackoff && is_outage => from_sources,
            Some(failure) => {
                let failure = failure.copy_with_cause(from_sources.cause);
                let Self { error_type, may_be_outage, .. } = from_sources;
                Self { error_type, may_be_outage, ..failure }.with_root()
            }
            None => from_sources,
        }
    }
}

/// The clone of a root gets a root too, because the application may wrap it again.
impl Clone for Failure {
    fn clone(&self) -> Self {
        self.copy_with_cause(self.cause.clone()).with_root()
    }
}

impl PartialEq for Failure {
    fn eq(&self, other: &Self) -> bool {
        (&self.cause, self.retry) == (&other.cause, other.retry)
    }
}

impl Eq for Failure {}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.cause)
    }
}

impl fmt::Debug for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { cause, retry, location, traceback, .. } = self;
        let mut f = f.debug_struct("Failure");
        f.field("cause", cause).field("retry", retry).field("location", location).field("traceback", traceback).finish()
    }
}

impl Error for Failure {
    fn source(&self) -> Option<&(dyn Error + 'static)> {
        match (&self.root, &self.original) {
            (Some(root), _) => Some(&**root),
            (None, Some(original)) => Some(&*original.0),
            (None, None) => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_location_is_in_the_application_or_unknown() {
        assert_eq!(Failure::unavailable("down").location, format!("{}:{}", file!(), line!()));
        assert_eq!(["bad"].map(Failure::permanent)[0].location, "");
    }
}
