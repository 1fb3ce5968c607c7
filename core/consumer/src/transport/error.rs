//! The ways in which a request can fail.

use std::{fmt, io};

use cursus_wire::{BrokerError, Meaning};

/// Why a request failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum RequestError {
    /// The request was never written, so it had no effect.
    Unsent(String),
    /// The request had no effect, and this does not count as a failure. Either it became obsolete before it was
    /// written, or it is a fetch whose connection the broker closed while the consumer's full buffer kept it from
    /// reading.
    Withdrawn(String),
    /// The connection was lost after the request was written. The outcome is unknown.
    Lost(String),
    /// The broker returned an error.
    Broker(BrokerError),
    /// The response was malformed, and the connection has been closed.
    Corrupt(String),
}

impl RequestError {
    /// Whether this is an error response with the given meaning.
    pub(crate) fn means(&self, meaning: &Meaning) -> bool {
        matches!(self, Self::Broker(error) if error.meaning() == *meaning)
    }
}

impl fmt::Display for RequestError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unsent(reason) | Self::Withdrawn(reason) | Self::Lost(reason) | Self::Corrupt(reason) => {
                f.write_str(reason)
            }
            Self::Broker(error) => write!(f, "{error}"),
        }
    }
}

pub(crate) fn is_retryable(meaning: &Meaning) -> bool {
    matches!(meaning, Meaning::Transient | Meaning::NotCoordinator(_) | Meaning::NotLeader(_))
}

pub(super) fn describe(error: &io::Error) -> String {
    match error.kind() {
        io::ErrorKind::UnexpectedEof => "the broker closed the connection".to_owned(),
        io::ErrorKind::ConnectionRefused => "connection refused".to_owned(),
        _ if cursus_net::is_out_of_descriptors(error) => {
            format!("the process has run out of file descriptors: {error}. Raise its limit with `ulimit -n`")
        }
        _ => error.to_string(),
    }
}
