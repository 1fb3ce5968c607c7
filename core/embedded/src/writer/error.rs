//! The error type of the transactional writer.

use std::time::Duration;

use cursus_wire::{BrokerError, Meaning};
use thiserror::Error;

/// The error for a failed writer call.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum WriterError {
    /// A name, value or address is invalid. Nothing was sent.
    #[error("{0}")]
    InvalidArgument(String),
    /// The call is not allowed in the transaction's current state. Nothing was sent.
    #[error("{0}")]
    InvalidState(String),
    /// Another writer has started with this transactional id. This writer is unusable, and its open transaction is
    /// aborted.
    #[error("another writer has taken over the transactional id {transactional_id:?}: this one is permanently fenced")]
    Fenced {
        /// The transactional id.
        transactional_id: String,
    },
    /// The broker returned an error that is not retryable.
    #[error("{command} was rejected: {error}")]
    Refused {
        /// The name of the command that the broker rejected.
        command: &'static str,
        /// The broker's error.
        error: BrokerError,
    },
    /// The request did not succeed within the timeout. A later call may succeed.
    #[error("{command} did not succeed within {} s: {last}", .within.as_secs_f64())]
    Unavailable {
        /// The name of the command that timed out.
        command: &'static str,
        /// The timeout.
        within: Duration,
        /// The last attempt's error.
        last: String,
    },
    /// A commit was sent but not confirmed, so it may or may not have taken effect. The caller should call `commit`
    /// again.
    #[error("the commit of {transactional_id:?} has an unknown outcome: {last}")]
    OutcomeUnknown {
        /// The transactional id.
        transactional_id: String,
        /// The last attempt's error.
        last: String,
    },
}

impl WriterError {
    /// Classifies the broker's error for `Refused` and `Fenced`, and returns `None` for the other variants. For
    /// example, [`Meaning::GenerationMismatch`] means that the group rebalanced before its offsets were committed.
    pub fn meaning(&self) -> Option<Meaning> {
        match self {
            Self::Refused { error, .. } => Some(error.meaning()),
            Self::Fenced { .. } => Some(Meaning::ProducerFenced),
            _ => None,
        }
    }
}
