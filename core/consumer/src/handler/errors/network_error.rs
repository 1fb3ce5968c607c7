//! Recognises the errors with which the standard library, tokio and reqwest report an outage.

use std::error::Error;
use std::io::{self, ErrorKind};

use super::error_chain::chain;

/// `UnexpectedEof` is absent, because decoding a truncated record causes it too.
const NETWORK_KINDS: [ErrorKind; 10] = [
    ErrorKind::AddrNotAvailable,
    ErrorKind::BrokenPipe,
    ErrorKind::ConnectionAborted,
    ErrorKind::ConnectionRefused,
    ErrorKind::ConnectionReset,
    ErrorKind::HostUnreachable,
    ErrorKind::NetworkDown,
    ErrorKind::NetworkUnreachable,
    ErrorKind::NotConnected,
    ErrorKind::TimedOut,
];

/// The start of the standard library's message for a failed DNS lookup on Unix, which has no kind or code.
const FAILED_LOOKUP: &str = "failed to lookup address information";

/// `WSAHOST_NOT_FOUND`, `WSATRY_AGAIN`, `WSANO_RECOVERY` and `WSANO_DATA`: the failed DNS lookups of Windows.
const WINDOWS_LOOKUP_CODES: std::ops::RangeInclusive<i32> = 11_001..=11_004;

/// The whole messages of timeouts and closed connections whose types are private, or are not those of a dependency.
const OUTAGE_MESSAGES: [&str; 8] = [
    // The timeouts of tokio and reqwest.
    "deadline has elapsed",
    "operation timed out",
    // hyper, on which reqwest is built: before a request, before the end of the headers, and within the body.
    "connection closed",
    "connection was not ready",
    "connection closed before message completed",
    "end of file before message length reached",
    "unexpected EOF during chunk size line",
    // tokio-rustls.
    "tls handshake eof",
];

/// The start of the message of rustls for a server that has ended without closing its connections.
const CLOSED_TLS: &str = "peer closed connection without sending TLS close_notify";

/// The starts of the messages of reqwest's `error_for_status`, which the status follows.
const STATUS_PREFIXES: [&str; 2] = ["HTTP status client error (", "HTTP status server error ("];

const BUSY_STATUSES: [&str; 5] = ["429", "502", "503", "504", "529"];

/// Returns true if the error or one of its causes is a failed connection or a timeout. A run with a dead-letter topic or
/// a failure callback waits out such errors by default. For another run, pass this to
/// [`Handler::unavailable_on`](crate::Handler::unavailable_on).
///
/// It recognises the [`io::Error`] of a refused, reset or broken connection, an unreachable host, a failed DNS lookup
/// or a timeout, the error of [`tokio::time::timeout`], and reqwest's timeouts and closed connections. A missing file,
/// invalid data and an unexpected end of input are not network errors, because a record can cause them.
///
/// Most clients also have errors of their own for an outage, which would otherwise cause dead letters. Add a
/// predicate for those. With sqlx, that is `PoolTimedOut`. With reqwest, `is_request()` also covers an invalid
/// certificate and the errors of HTTP/2.
///
/// It cannot see an error that `#[error(transparent)]` wraps, or eyre's outermost error. Make it a `#[source]`, or add
/// context with `wrap_err`. An `Arc`, and a `Box` that is converted to anyhow's error, can hide an error too, so
/// [classify](crate::classify::Classify) such an error before you wrap it.
///
/// ```
/// use std::io::{Error, ErrorKind};
///
/// use cursus_consumer::is_network_error;
///
/// let refused = anyhow::Error::from(Error::from(ErrorKind::ConnectionRefused)).context("cannot save the order");
/// assert!(is_network_error(refused.as_ref()));
/// assert!(!is_network_error(&Error::from(ErrorKind::NotFound)));
/// ```
pub fn is_network_error(error: &(dyn Error + 'static)) -> bool {
    chain(error).any(|error| error.downcast_ref().is_some_and(is_outage) || is_outage_message(&error.to_string()))
}

/// Returns true for a [network error](is_network_error), and if the error or one of its causes is a full disk or quota,
/// or reqwest's error for the status of a busy server.
pub fn is_likely_outage(error: &(dyn Error + 'static)) -> bool {
    is_network_error(error) || chain(error).any(|error| is_storage_full(error) || is_busy_server(error))
}

fn is_busy_server(error: &dyn Error) -> bool {
    let message = error.to_string();
    let status = STATUS_PREFIXES.iter().find_map(|prefix| message.strip_prefix(prefix)?.get(..3));
    status.is_some_and(|status| BUSY_STATUSES.contains(&status))
}

fn is_storage_full(error: &(dyn Error + 'static)) -> bool {
    let kind = error.downcast_ref().map(io::Error::kind);
    let kind = kind.or_else(|| os_error(&error.to_string()).map(|error| error.kind()));
    matches!(kind, Some(ErrorKind::StorageFull | ErrorKind::QuotaExceeded))
}

fn is_outage(error: &io::Error) -> bool {
    NETWORK_KINDS.contains(&error.kind()) || error.raw_os_error().is_some_and(|it| WINDOWS_LOOKUP_CODES.contains(&it))
}

/// `#[error(transparent)]` and eyre hide the type of the error that they wrap, and keep only its message. A message
/// that merely quotes such an error does not count, because the quotation may come from a record.
fn is_outage_message(message: &str) -> bool {
    OUTAGE_MESSAGES.contains(&message)
        || message.starts_with(FAILED_LOOKUP)
        || message.starts_with(CLOSED_TLS)
        || os_error(message).is_some_and(|it| is_outage(&it))
}

/// Returns the operating system's error that has exactly this message.
fn os_error(message: &str) -> Option<io::Error> {
    let (_, code) = message.strip_suffix(')')?.rsplit_once("(os error ")?;
    let error = io::Error::from_raw_os_error(code.parse().ok()?);
    (error.to_string() == message).then_some(error)
}

#[cfg(test)]
mod tests {
    use std::io::Read;
    use std::time::Duration;

    use super::*;

    #[derive(Debug, thiserror::Error)]
    enum Wrapper {
        #[error("cannot save")]
        Source(#[source] io::Error),
        #[error(transparent)]
        Transparent(io::Error),
    }

    fn refused() -> io::Error {
        (1..20_000).map(io::Error::from_raw_os_error).find(|it| it.kind() == ErrorKind::ConnectionRefused).unwrap()
    }

    #[tokio::test(start_paused = true)]
    async fn failed_connections_and_timeouts_are_found_in_every_wrapper() {
        let elapsed = tokio::time::timeout(Duration::from_secs(1), std::future::pending::<()>()).await.unwrap_err();
        let outages: [&(dyn Error + 'static); 7] = [
            &refused(),
            &elapsed,
            &Wrapper::Source(ErrorKind::TimedOut.into()),
            &Wrapper::Transparent(refused()),
            &io::Error::other(io::Error::new(ErrorKind::ConnectionReset, "the peer is gone")),
            &io::Error::other("failed to lookup address information: Name or service not known"),
            &io::Error::from_raw_os_error(11_001),
        ];
        for error in outages {
            assert!(is_network_error(error), "{error:?}");
        }
    }

    #[test]
    fn a_full_disk_or_quota_is_a_likely_outage_but_no_network_error() {
        let full = (1..20_000).map(io::Error::from_raw_os_error).find(|it| it.kind() == ErrorKind::StorageFull);
        let errors: [&(dyn Error + 'static); 2] =
            [&Wrapper::Source(ErrorKind::QuotaExceeded.into()), &Wrapper::Transparent(full.unwrap())];
        for error in errors {
            assert!(is_likely_outage(error) && !is_network_error(error), "{error:?}");
        }
        assert!(is_likely_outage(&refused()));
        assert!(!is_likely_outage(&io::Error::from(ErrorKind::FileTooLarge)));
    }

    /// `tests/install/rust` checks these messages against reqwest itself.
    #[test]
    fn a_busy_server_is_a_likely_outage_but_no_network_error() {
        let busy = io::Error::other("HTTP status server error (503 Service Unavailable) for url (http://shop/)");
        assert!(is_likely_outage(&busy) && !is_network_error(&busy));
        assert!(!is_likely_outage(&io::Error::other(format!("the order has an invalid note: {busy}"))));
        assert!(!is_likely_outage(&io::Error::other("HTTP status client error (404 Not Found)")));
    }

    #[test]
    fn errors_that_a_record_can_cause_are_not_network_errors() {
        let truncated = (&b"ab"[..]).read_exact(&mut [0; 4]).unwrap_err();
        let missing = || std::fs::read("no such file").unwrap_err();
        let others: [&(dyn Error + 'static); 7] = [
            &truncated,
            &missing(),
            &Wrapper::Transparent(missing()),
            &serde_json::from_str::<u32>("").unwrap_err(),
            &io::Error::other(format!("the order has an invalid note: {}", refused())),
            &io::Error::other("the order's deadline has elapsed"),
            &io::Error::other("(os error none)"),
        ];
        for error in others {
            assert!(!is_network_error(error), "{error:?}");
        }
    }
}
