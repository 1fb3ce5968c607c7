//! The errors' codes. Generated from the core's tables by `make generate`: change those instead.

use cursus_consumer::ErrorKind;

/// What went wrong. Numbers are never used again; a later version may have more.
#[repr(C)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum cursus_code_t {
    /// Nothing: the code of an error that is NULL.
    CURSUS_OK = 0,
    /// A setting's name or value is wrong. The message lists the right ones.
    CURSUS_ERR_INVALID_SETTING = 1,
    /// An argument of a call is wrong: a negative timeout, a batch of another consumer, an offset beyond the position.
    CURSUS_ERR_INVALID_ARGUMENT = 2,
    /// The call isn't possible in the consumer's present state.
    CURSUS_ERR_INVALID_STATE = 3,
    /// The consumer is closed, or was closed while the call waited.
    CURSUS_ERR_CLOSED = 4,
    /// The partitions of what was asked are no longer this consumer's, or are being handed out anew. Poll again.
    CURSUS_ERR_REBALANCING = 5,
    /// The time given to a call was over before it was done. A commit was not sent; a start goes on trying.
    CURSUS_ERR_TIMED_OUT = 6,
    /// A commit was sent and not confirmed, or an earlier one of the same offsets: all or part of it may count.
    CURSUS_ERR_COMMIT_OUTCOME_UNKNOWN = 7,
    /// A commit is below what is committed. Nothing was changed, here or there.
    CURSUS_ERR_OFFSET_REGRESSION = 8,
    /// No broker could be reached.
    CURSUS_ERR_UNREACHABLE = 9,
    /// Every reachable broker says that there is no such topic.
    CURSUS_ERR_UNKNOWN_TOPIC = 10,
    /// The group reads another topic, or can't read what was subscribed to: with today's brokers, more than one.
    CURSUS_ERR_GROUP_TOPIC_MISMATCH = 11,
    /// The broker asks for credentials, or refuses these.
    CURSUS_ERR_AUTHENTICATION = 12,
    /// These credentials may not do this.
    CURSUS_ERR_AUTHORIZATION = 13,
    /// A record is too large for any reply: at the protocol's frame limit it can't be read at all.
    CURSUS_ERR_RECORD_TOO_LARGE = 14,
    /// The broker answered with an error that has no kind of its own here.
    CURSUS_ERR_BROKER = 15,
    /// The broker answered a question of the application with something that the protocol doesn't allow.
    CURSUS_ERR_PROTOCOL = 16,
    /// This object was made before a fork and belongs to the parent process.
    CURSUS_ERR_FORKED = 17,
    /// A defect of this library. Please report it.
    CURSUS_ERR_INTERNAL = 18,
    /// Nobody polled for `max_poll_interval_ms`, so the member left its group. Raised once; poll again to join anew.
    CURSUS_ERR_MAX_POLL_INTERVAL = 19,
    /// With `auto_offset_reset=error`: nothing is committed for a partition, or its next record is no longer kept.
    CURSUS_ERR_OFFSET_GAP = 20,
    /// No secure connection can be made: a certificate, here or at the broker, has expired, is for another name or isn't trusted. The message
    /// says which.
    CURSUS_ERR_TLS = 21,
    /// The brokers lack a feature that the settings require, or use a record version, group protocol or limit that this client does not support.
    CURSUS_ERR_UNSUPPORTED = 22,
}

impl From<ErrorKind> for cursus_code_t {
    fn from(kind: ErrorKind) -> Self {
        match kind {
            ErrorKind::InvalidSetting => Self::CURSUS_ERR_INVALID_SETTING,
            ErrorKind::InvalidArgument => Self::CURSUS_ERR_INVALID_ARGUMENT,
            ErrorKind::InvalidState => Self::CURSUS_ERR_INVALID_STATE,
            ErrorKind::Closed => Self::CURSUS_ERR_CLOSED,
            ErrorKind::Rebalancing => Self::CURSUS_ERR_REBALANCING,
            ErrorKind::TimedOut => Self::CURSUS_ERR_TIMED_OUT,
            ErrorKind::CommitOutcomeUnknown => Self::CURSUS_ERR_COMMIT_OUTCOME_UNKNOWN,
            ErrorKind::OffsetRegression => Self::CURSUS_ERR_OFFSET_REGRESSION,
            ErrorKind::Unreachable => Self::CURSUS_ERR_UNREACHABLE,
            ErrorKind::UnknownTopic => Self::CURSUS_ERR_UNKNOWN_TOPIC,
            ErrorKind::GroupTopicMismatch => Self::CURSUS_ERR_GROUP_TOPIC_MISMATCH,
            ErrorKind::Authentication => Self::CURSUS_ERR_AUTHENTICATION,
            ErrorKind::Authorization => Self::CURSUS_ERR_AUTHORIZATION,
            ErrorKind::RecordTooLarge => Self::CURSUS_ERR_RECORD_TOO_LARGE,
            ErrorKind::Broker => Self::CURSUS_ERR_BROKER,
            ErrorKind::Protocol => Self::CURSUS_ERR_PROTOCOL,
            ErrorKind::Forked => Self::CURSUS_ERR_FORKED,
            ErrorKind::Internal => Self::CURSUS_ERR_INTERNAL,
            ErrorKind::MaxPollInterval => Self::CURSUS_ERR_MAX_POLL_INTERVAL,
            ErrorKind::OffsetGap => Self::CURSUS_ERR_OFFSET_GAP,
            ErrorKind::Tls => Self::CURSUS_ERR_TLS,
            ErrorKind::Unsupported => Self::CURSUS_ERR_UNSUPPORTED,
            other => unreachable!("{other:?} has a row and no code"),
        }
    }
}
