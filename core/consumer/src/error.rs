//! The error type and the error table, from which the bindings' classes and codes are generated.

use std::fmt;
use std::ops::Deref;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use cursus_wire::{BrokerError, InvalidName};

use crate::types::TopicPartition;

/// A result with this crate's error.
pub type Result<T, E = Error> = std::result::Result<T, E>;

impl From<InvalidName> for Error {
    fn from(problem: InvalidName) -> Self {
        Self::new(ErrorKind::InvalidArgument, problem.to_string())
    }
}

/// The definition of one error kind.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub struct ErrorRow {
    /// The `ErrorKind` variant that this row defines.
    pub kind: ErrorKind,
    /// The stable numeric code. Codes are never reused.
    pub number: u32,
    /// The stable name of the error kind, such as `ERR_REBALANCING`.
    pub name: &'static str,
    /// The name of the exception class in languages that have exceptions, such as `RebalancingError`.
    pub class: &'static str,
    /// Whether the same call may work later.
    pub retryable: bool,
    /// Whether the error closes the consumer.
    pub fatal: bool,
    /// A description of when the error occurs.
    pub doc: &'static str,
}

macro_rules! errors {
    ($($(#[doc = $doc:literal])+ $number:literal $kind:ident $name:literal $class:literal retryable=$retryable:literal fatal=$fatal:literal;)*) => {
        /// The category of an [`Error`].
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
        #[non_exhaustive]
        pub enum ErrorKind { $($(#[doc = $doc])+ $kind,)* }

        /// The definitions of all error kinds, ordered by their numeric codes.
        pub const ERRORS: &[ErrorRow] = &[$(ErrorRow {
            kind: ErrorKind::$kind,
            number: $number,
            name: $name,
            class: $class,
            retryable: $retryable,
            fatal: $fatal,
            doc: concat!($($doc, "\n"),+),
        },)*];
    };
}

// Never reuse the number 16: C programs that were compiled with an older header have a name for it.
errors! {
    /// A setting is unknown, invalid, missing or in conflict with another, or names a file that cannot be used.
    1 InvalidSetting "ERR_INVALID_SETTING" "InvalidSettingError" retryable=false fatal=false;
    /// An argument is invalid, such as a negative timeout, another consumer's batch or an offset past the
    /// position.
    2 InvalidArgument "ERR_INVALID_ARGUMENT" "InvalidArgumentError" retryable=false fatal=false;
    /// The call is not allowed in the consumer's current state.
    3 InvalidState "ERR_INVALID_STATE" "InvalidStateError" retryable=false fatal=false;
    /// The consumer is closed, or was closed while the call waited.
    4 Closed "ERR_CLOSED" "ClosedError" retryable=false fatal=false;
    /// The partitions were revoked, or a rebalance is in progress. Poll again.
    5 Rebalancing "ERR_REBALANCING" "RebalancingError" retryable=true fatal=false;
    /// The call timed out. If it was a commit, the commit was not sent. If it was `start`, the consumer keeps starting
    /// in the background.
    6 TimedOut "ERR_TIMED_OUT" "TimedOutError" retryable=true fatal=false;
    /// This commit, or an earlier one of the same offsets, was sent but not confirmed. The broker may have stored all,
    /// some or none of the offsets.
    7 CommitOutcomeUnknown "ERR_COMMIT_OUTCOME_UNKNOWN" "CommitOutcomeUnknownError" retryable=true fatal=false;
    /// An offset is below the committed offset. The commit was rejected.
    8 OffsetRegression "ERR_OFFSET_REGRESSION" "OffsetRegressionError" retryable=false fatal=false;
    /// The brokers, or one that the call needs (such as the coordinator), could not be reached.
    9 Unreachable "ERR_UNREACHABLE" "UnreachableError" retryable=true fatal=false;
    /// Every reachable broker reports that the topic does not exist.
    10 UnknownTopic "ERR_UNKNOWN_TOPIC" "UnknownTopicError" retryable=false fatal=true;
    /// The group does not fit the subscription or the settings. For example, it reads other topics, uses another
    /// group protocol, or does not exist although `require_existing_group` is set.
    11 GroupTopicMismatch "ERR_GROUP_TOPIC_MISMATCH" "GroupTopicMismatchError" retryable=false fatal=true;
    /// The broker requires credentials or rejected the configured ones, or the client refused to send its token to
    /// a remote broker without TLS.
    12 Authentication "ERR_AUTHENTICATION" "AuthenticationError" retryable=false fatal=true;
    /// The principal lacks permission for the operation.
    13 Authorization "ERR_AUTHORIZATION" "AuthorizationError" retryable=false fatal=true;
    /// A record exceeds the protocol's frame limit and cannot be fetched.
    14 RecordTooLarge "ERR_RECORD_TOO_LARGE" "RecordTooLargeError" retryable=false fatal=true;
    /// The broker returned an error that has no more specific kind.
    15 Broker "ERR_BROKER" "BrokerResponseError" retryable=false fatal=false;
    /// The object was created before a fork and belongs to the parent process.
    17 Forked "ERR_FORKED" "ForkedError" retryable=false fatal=false;
    /// A bug in this library (please report it), or the consumer's runtime was shut down before the consumer was
    /// closed.
    18 Internal "ERR_INTERNAL" "InternalError" retryable=false fatal=false;
    /// The application did not poll within `max_poll_interval_ms`, so the consumer left its group. Raised once;
    /// poll again to rejoin.
    19 MaxPollInterval "ERR_MAX_POLL_INTERVAL" "MaxPollIntervalError" retryable=true fatal=false;
    /// With `auto_offset_reset=error`: a partition has no committed offset, or its position is not in the log.
    /// Retention may have deleted the next record, the position may be past the end, or the topic may have been
    /// truncated or recreated. In a run with checkpoints, with any setting: the log does not match a stored checkpoint.
    20 OffsetGap "ERR_OFFSET_GAP" "OffsetGapError" retryable=false fatal=true;
    /// The TLS handshake failed, for example because a certificate is expired, untrusted or issued for another
    /// name, or the two sides share no TLS version. The message gives the cause.
    21 Tls "ERR_TLS" "TlsError" retryable=false fatal=true;
    /// The brokers lack a feature or compression that the settings require, reject the fetch limits, or send a
    /// record format that this client cannot read. Also used if the group needs another group protocol.
    22 Unsupported "ERR_UNSUPPORTED" "UnsupportedError" retryable=false fatal=true;
    /// A handler failed on its last attempt, or the failure callback failed. The record was not committed, and the consumer
    /// is still open.
    23 HandlerFailed "ERR_HANDLER_FAILED" "HandlerFailedError" retryable=false fatal=false;
}

impl ErrorKind {
    /// Returns this kind's definition in `ERRORS`: its code, names and properties.
    pub fn row(self) -> &'static ErrorRow {
        ERRORS.iter().find(|row| row.kind == self).expect("every kind has its row")
    }
}

/// An error with a kind, a message and, if a broker caused it, the broker's response. It is cheap to clone.
#[derive(Clone)]
pub struct Error(Arc<Inner>);

/// Points to an error of the application.
type ApplicationError = Box<dyn Deref<Target = dyn std::error::Error + Send + Sync> + Send + Sync>;

#[derive(Clone)]
struct Inner {
    kind: ErrorKind,
    message: String,
    broker: Option<BrokerError>,
    /// This crate only reads it, so `Error` stays unwind safe.
    cause: Option<Arc<AssertUnwindSafe<ApplicationError>>>,
    stale: Vec<TopicPartition>,
    owned: Vec<TopicPartition>,
    is_fatal: bool,
}

impl Inner {
    fn new(kind: ErrorKind, message: String) -> Self {
        Self {
            kind,
            message,
            broker: None,
            cause: None,
            stale: Vec::new(),
            owned: Vec::new(),
            is_fatal: kind.row().fatal,
        }
    }
}

impl Error {
    /// Creates an error.
    pub fn new(kind: ErrorKind, message: impl Into<String>) -> Self {
        Self(Arc::new(Inner::new(kind, message.into())))
    }

    /// Creates an error caused by a broker's error response.
    pub(crate) fn from_broker(kind: ErrorKind, message: impl Into<String>, broker: BrokerError) -> Self {
        Self(Arc::new(Inner { broker: Some(broker), ..Inner::new(kind, message.into()) }))
    }

    /// Creates an error whose source is an error of the application.
    pub(crate) fn from_application(kind: ErrorKind, message: String, cause: ApplicationError) -> Self {
        let cause = Some(Arc::new(AssertUnwindSafe(cause)));
        Self(Arc::new(Inner { cause, ..Inner::new(kind, message) }))
    }

    /// Creates a rebalancing error that lists the revoked partitions and those still assigned.
    pub(crate) fn rebalancing(
        message: impl Into<String>,
        stale: Vec<TopicPartition>,
        owned: Vec<TopicPartition>,
    ) -> Self {
        Self(Arc::new(Inner { stale, owned, ..Inner::new(ErrorKind::Rebalancing, message.into()) }))
    }

    /// Creates the error for an exceeded `max_poll_interval_ms`.
    pub(crate) fn poll_timeout(message: impl Into<String>, stale: Vec<TopicPartition>) -> Self {
        Self(Arc::new(Inner { stale, ..Inner::new(ErrorKind::MaxPollInterval, message.into()) }))
    }

    /// Returns a copy whose message is prefixed with a broker's address.
    pub(crate) fn at(&self, address: &impl fmt::Display) -> Self {
        Self(Arc::new(Inner { message: format!("{address}: {}", self.0.message), ..Inner::clone(&self.0) }))
    }

    /// Marks the error as the one that closes the consumer, whatever its kind.
    pub(crate) fn into_fatal(mut self) -> Self {
        Arc::make_mut(&mut self.0).is_fatal = true;
        self
    }

    pub(crate) fn closed() -> Self {
        Self::new(ErrorKind::Closed, "the consumer is closed: create a new one")
    }

    /// Returns the error's category.
    pub fn kind(&self) -> ErrorKind {
        self.0.kind
    }

    /// The message alone, without the kind's name.
    pub fn message(&self) -> &str {
        &self.0.message
    }

    /// Whether the same call may work later.
    pub fn is_retryable(&self) -> bool {
        self.kind().row().retryable
    }

    /// Whether this error closes the consumer.
    pub fn is_fatal(&self) -> bool {
        self.0.is_fatal
    }

    /// Returns the broker's error response, if one caused this error.
    pub fn broker(&self) -> Option<&BrokerError> {
        self.0.broker.as_ref()
    }

    /// For [`ErrorKind::Rebalancing`] and [`ErrorKind::MaxPollInterval`], returns the affected partitions that were
    /// revoked.
    pub fn stale(&self) -> &[TopicPartition] {
        &self.0.stale
    }

    /// For [`ErrorKind::Rebalancing`], returns the partitions that are still assigned and can be committed.
    pub fn still_owned(&self) -> &[TopicPartition] {
        &self.0.owned
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.message)
    }
}

impl fmt::Debug for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}({:?})", self.kind().row().name, self.0.message)
    }
}

impl std::error::Error for Error {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        match &self.0.cause {
            Some(cause) => Some(&**cause.0),
            None => self.0.broker.as_ref().map(|broker| broker as _),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn numbers_and_names_are_each_used_once() {
        assert_eq!(ERRORS.iter().map(|row| row.number).collect::<BTreeSet<_>>().len(), ERRORS.len());
        assert_eq!(ERRORS.iter().map(|row| row.name).collect::<BTreeSet<_>>().len(), ERRORS.len());
        assert_eq!(ERRORS.iter().map(|row| row.class).collect::<BTreeSet<_>>().len(), ERRORS.len());
        for row in ERRORS {
            assert_eq!(row.kind.row().number, row.number);
            assert!(row.name.starts_with("ERR_") && row.class.ends_with("Error"), "{row:?}");
        }
    }

    #[test]
    fn released_error_codes_are_stable() {
        // Applications store these codes. Append new errors, and never change an existing entry.
        let known = [
            (1, "ERR_INVALID_SETTING"),
            (2, "ERR_INVALID_ARGUMENT"),
            (3, "ERR_INVALID_STATE"),
            (4, "ERR_CLOSED"),
            (5, "ERR_REBALANCING"),
            (6, "ERR_TIMED_OUT"),
            (7, "ERR_COMMIT_OUTCOME_UNKNOWN"),
            (8, "ERR_OFFSET_REGRESSION"),
            (9, "ERR_UNREACHABLE"),
            (10, "ERR_UNKNOWN_TOPIC"),
            (11, "ERR_GROUP_TOPIC_MISMATCH"),
            (12, "ERR_AUTHENTICATION"),
            (13, "ERR_AUTHORIZATION"),
            (14, "ERR_RECORD_TOO_LARGE"),
            (15, "ERR_BROKER"),
            (17, "ERR_FORKED"),
            (18, "ERR_INTERNAL"),
            (19, "ERR_MAX_POLL_INTERVAL"),
            (20, "ERR_OFFSET_GAP"),
            (21, "ERR_TLS"),
            (22, "ERR_UNSUPPORTED"),
        ];
        for (number, name) in known {
            assert!(ERRORS.iter().any(|row| row.number == number && row.name == name), "{number} {name}");
        }
    }

    #[test]
    fn retryable_and_fatal_exclude_each_other() {
        assert!(ERRORS.iter().all(|row| !(row.retryable && row.fatal)));
    }
}
