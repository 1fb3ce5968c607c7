//! What the failures of a record or batch have left behind.

use std::sync::Arc;

use super::failed::{Failed, FailingSince};
use super::wait::Wait;
use crate::batch::Slice;
use crate::health::Reason;

/// The state of an [`Item`](super::Item) that has failed, or whose call started after a stop.
#[derive(Debug, Clone)]
pub(crate) struct FailureState {
    pub(crate) attempt: u32,
    /// The handler has failed on this item before, even if that spent no attempt.
    pub(crate) is_retry: bool,
    /// The last failure, until the handler is called again.
    pub(crate) failed: Option<Arc<Failed>>,
    pub(crate) failing_since: Option<FailingSince>,
    /// One of those failures has counted towards an assumed outage.
    pub(crate) is_counted_as_failed: bool,
    pub(crate) waiting: Waiting,
    /// The item's guessed outage has expired at its last failure, so it counts as bad.
    pub(crate) has_expired: bool,
    pub(crate) fate: Fate,
    /// How often the item was called again after its last attempt, because a waiting item had succeeded.
    pub(crate) extra_calls: u8,
    /// This is the retry of a call that timed out. It may hang again, so a stop or revocation does not start it.
    pub(crate) follows_timeout: bool,
    /// The last handler call started after a stop, or may have failed because of one.
    pub(crate) follows_stop: bool,
    /// The handler's last error before any stop. If it recurs exactly, the stop is not its cause. A part does not
    /// take over its batch's, which may have been about another record.
    pub(crate) cause_before_stop: Option<Arc<str>>,
    pub(crate) part: Option<Part>,
}

impl FailureState {
    /// The state of an item that has not failed.
    pub(super) const NONE: Self = Self {
        attempt: 1,
        is_retry: false,
        failed: None,
        failing_since: None,
        is_counted_as_failed: false,
        waiting: Waiting::Never,
        has_expired: false,
        fate: Fate::Open,
        extra_calls: 0,
        follows_timeout: false,
        follows_stop: false,
        cause_before_stop: None,
        part: None,
    };
}

/// Whether an item's last failure made it wait.
#[derive(Debug, Clone)]
pub(crate) enum Waiting {
    Never,
    /// It did, for the first time, and the wait has yet to be scheduled.
    Beginning,
    Now(Arc<Wait>),
    /// It did not. The last wait is kept, because the handler's context reports when that began.
    Earlier(Arc<Wait>),
}

#[derive(Debug, Clone)]
pub(crate) enum Fate {
    Open,
    /// The limits have counted the item. If the failure callback reports an outage, the handler is called again, which
    /// gives the callback a new error.
    GivenUp,
    /// The item's action is `Fail`, or will be unless a load shows that its partition's checkpoint has moved.
    EndsRun(Ending),
}

/// The place of an item in the failed batch that it was split from.
#[derive(Debug, Clone, Default)]
pub(crate) struct Part {
    /// How many records of the batch have succeeded directly before this part.
    pub(crate) handled_before: usize,
    /// The remaining parts, last first. The lane stays occupied until they are finished too.
    pub(super) later: Vec<Arc<[Slice]>>,
    /// `None` unless the batch was halved while it waited, and none of its parts has been given up.
    pub(super) halving: Option<Halving>,
}

/// The sizes of a batch that was halved while it waited.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Halving {
    pub(crate) records: usize,
    /// The largest part that has succeeded.
    pub(crate) largest_success: usize,
}

/// Why an item ends the run.
#[derive(Debug, Clone)]
pub(crate) enum Ending {
    NoRetryLeft,
    /// Like `NoRetryLeft`, in a run with checkpoints. No load has shown that the checkpoint has moved.
    DespiteCheckpoint,
    CallbackFailed {
        handler_cause: Reason,
    },
    /// The partition has reached this limit of consecutive failures.
    Limit(u32),
}
