//! The ways in which a handshake can fail.

use std::fmt;

use crate::error::Error;

#[derive(Debug)]
pub(crate) enum HandshakeError {
    Retryable(String),
    /// The broker closed the connection without sending a byte, as it does if it speaks another wire version.
    ClosedSilently(String),
    /// The broker accepted the connection but did not answer the handshake.
    TimedOut(String),
    /// The failure will repeat until the configuration of the client or of this broker changes.
    Settings(Error),
    /// The failure would repeat with every broker, so it closes the consumer without trying the others.
    Fatal(Error),
}

impl HandshakeError {
    /// Chooses the error to report for a host with several addresses: a permanent one, or else the last.
    pub(in crate::transport) fn or(self, later: Self) -> Self {
        let is_permanent = |error: &Self| matches!(error, Self::Settings(_) | Self::Fatal(_));
        if is_permanent(&self) && !is_permanent(&later) { self } else { later }
    }
}

impl fmt::Display for HandshakeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Retryable(reason) | Self::ClosedSilently(reason) | Self::TimedOut(reason) => f.write_str(reason),
            Self::Settings(error) | Self::Fatal(error) => write!(f, "{error}"),
        }
    }
}

impl From<String> for HandshakeError {
    fn from(reason: String) -> Self {
        Self::Retryable(reason)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::ErrorKind;

    #[test]
    fn an_unreachable_address_does_not_hide_a_permanent_error_at_another() {
        let wrong = || HandshakeError::Settings(Error::new(ErrorKind::Tls, "it expired"));
        let dead = || HandshakeError::Retryable("connection refused".to_owned());
        for error in [dead().or(wrong()), wrong().or(dead()), dead().or(wrong()).or(dead())] {
            assert!(matches!(error, HandshakeError::Settings(_)), "{error}");
        }
        assert!(matches!(dead().or(dead()), HandshakeError::Retryable(_)));
    }
}
