//! The results of control port requests.

use serde_json::Value;
use thiserror::Error;

use crate::error::ControlError;

/// The error for a failed control request.
#[derive(Debug, Error)]
pub enum Failure {
    /// The cluster rejected the operation.
    #[error(transparent)]
    Refused(#[from] ControlError),
    /// Any other failure, such as an invalid request, an unknown hold id or a timeout.
    #[error("{message}")]
    Failed {
        /// The error code, such as `bad_argument`.
        kind: &'static str,
        /// A description of the problem.
        message: String,
    },
}

impl Failure {
    pub(super) fn new(kind: &'static str, message: impl Into<String>) -> Self {
        Self::Failed { kind, message: message.into() }
    }

    /// Returns the error code that the control port reports.
    pub fn kind(&self) -> &'static str {
        match self {
            Self::Refused(error) => error.kind(),
            Self::Failed { kind, .. } => kind,
        }
    }
}

/// The result of a control command.
pub(super) type Outcome = Result<Value, Failure>;
