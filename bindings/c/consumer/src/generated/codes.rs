//! Error codes. Generated from the core's tables by `make generate`. Do not edit.

use cursus_consumer::ErrorKind;

/// An error code. Values are never reused, and later versions may add more.
#[repr(C)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum cursus_code_t {
    /// Success: the code of a NULL error.
    CURSUS_OK = 0,
    /// A setting is unknown, invalid, missing or in conflict with another, or names a file that cannot be used.
    CURSUS_ERR_INVALID_SETTING = 1,
    /// An argument is invalid, such as a negative timeout, another consumer's batch or an offset past the
    /// position.
    CURSUS_ERR_INVALID_ARGUMENT = 2,
    /// The call is not allowed in the consumer's current state.
    CURSUS_ERR_INVALID_STATE = 3,
    /// The consumer is closed, or was closed while the call waited.
    CURSUS_ERR_CLOSED = 4,
    /// The partitions were revoked, or a rebalance is in progress. Poll again.
    CURSUS_ERR_REBALANCING = 5,
    /// The call timed out. If it was a commit, the commit was not sent. If it was `start`, the consumer keeps starting
    /// in the background.
    CURSUS_ERR_TIMED_OUT = 6,
    /// This commit, or an earlier one of the same offsets, was sent but not confirmed. The broker may have stored all,
    /// some or none of the offsets.
    CURSUS_ERR_COMMIT_OUTCOME_UNKNOWN = 7,
    /// An offset is below the committed offset. The commit was rejected.
    CURSUS_ERR_OFFSET_REGRESSION = 8,
    /// The brokers, or one that the call needs (such as the coordinator), could not be reached.
    CURSUS_ERR_UNREACHABLE = 9,
    /// Every reachable broker reports that the topic does not exist.
    CURSUS_ERR_UNKNOWN_TOPIC = 10,
    /// The group does not fit the subscription or the settings. For example, it reads other topics, uses another
    /// group protocol, or does not exist although `require_existing_group` is set.
    CURSUS_ERR_GROUP_TOPIC_MISMATCH = 11,
    /// The broker requires credentials or rejected the configured ones, or the client refused to send its token to
    /// a remote broker without TLS.
    CURSUS_ERR_AUTHENTICATION = 12,
    /// The principal lacks permission for the operation.
    CURSUS_ERR_AUTHORIZATION = 13,
    /// A record exceeds the protocol's frame limit and cannot be fetched.
    CURSUS_ERR_RECORD_TOO_LARGE = 14,
    /// The broker returned an error that has no more specific kind.
    CURSUS_ERR_BROKER = 15,
    /// The object was created before a fork and belongs to the parent process.
    CURSUS_ERR_FORKED = 17,
    /// A bug in this library (please report it), or the consumer's runtime was shut down before the consumer was
    /// closed.
    CURSUS_ERR_INTERNAL = 18,
    /// The application did not poll within `max_poll_interval_ms`, so the consumer left its group. Raised once;
    /// poll again to rejoin.
    CURSUS_ERR_MAX_POLL_INTERVAL = 19,
    /// With `auto_offset_reset=error`: a partition has no committed offset, or its position is not in the log.
    /// Retention may have deleted the next record, the position may be past the end, or the topic may have been
    /// truncated or recreated. In a run with checkpoints, with any setting: the log does not match a stored checkpoint.
    CURSUS_ERR_OFFSET_GAP = 20,
    /// The TLS handshake failed, for example because a certificate is expired, untrusted or issued for another
    /// name, or the two sides share no TLS version. The message gives the cause.
    CURSUS_ERR_TLS = 21,
    /// The brokers lack a feature or compression that the settings require, reject the fetch limits, or send a
    /// record format that this client cannot read. Also used if the group needs another group protocol.
    CURSUS_ERR_UNSUPPORTED = 22,
    /// A handler failed on its last attempt, or the failure callback failed. The record was not committed, and the consumer
    /// is still open.
    CURSUS_ERR_HANDLER_FAILED = 23,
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
            ErrorKind::Forked => Self::CURSUS_ERR_FORKED,
            ErrorKind::Internal => Self::CURSUS_ERR_INTERNAL,
            ErrorKind::MaxPollInterval => Self::CURSUS_ERR_MAX_POLL_INTERVAL,
            ErrorKind::OffsetGap => Self::CURSUS_ERR_OFFSET_GAP,
            ErrorKind::Tls => Self::CURSUS_ERR_TLS,
            ErrorKind::Unsupported => Self::CURSUS_ERR_UNSUPPORTED,
            ErrorKind::HandlerFailed => Self::CURSUS_ERR_HANDLER_FAILED,
            other => unreachable!("{other:?} has no C error code"),
        }
    }
}
