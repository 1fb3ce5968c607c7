//! TLS and authentication for new connections. Also decides when handshake failures become fatal: a wrong certificate,
//! token or feature needs a configuration change, so the application must be notified.

mod credentials;
mod error;
mod reloader;
mod tls;
mod tls_errors;

use std::collections::BTreeSet;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use cursus_net::Socket;
use cursus_nonpoison::Mutex;
use cursus_wire::command::Auth;
use cursus_wire::{BrokerError, Meaning, ReplyError, Text};
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::error::describe;
use crate::address::Address;
use crate::error::{Error, ErrorKind};
use crate::settings::Settings;
pub(crate) use credentials::Credentials;
pub(crate) use error::HandshakeError;
use tls::Tls;

/// How long brokers may reject credentials that worked before. After that the rejection is fatal. The grace period
/// exists because a rotated token does not reach clients and brokers at the same time.
const ROTATION_GRACE: Duration = Duration::from_secs(30);

/// The fields of a broker error that the client acts on, such as a redirect address. If removing the auth token from an
/// error would change the error's meaning, these fields are left as they are.
const ROUTING_FIELDS: [&str; 7] = ["host", "port", "leader", "current", "earliest", "latest", "expected"];

pub(crate) struct Handshake {
    settings: Settings,
    tls: Option<Arc<Tls>>,
    credentials: Option<Arc<Credentials>>,
    state: Mutex<HandshakeState>,
    /// True initially and after a failed handshake. For a consumer without credentials, the next successful request
    /// then clears this flag and the failures recorded in `state`. While the flag is false, requests need not lock
    /// `state`.
    has_failed: AtomicBool,
    /// Reports the fatal error to the engine.
    fatal: mpsc::UnboundedSender<Error>,
}

/// The results of the handshakes so far.
#[derive(Default)]
struct HandshakeState {
    /// A broker has accepted this consumer at least once.
    was_accepted: bool,
    /// The bootstrap brokers that have failed since the last success.
    failed: BTreeSet<Address>,
    /// Since when all bootstrap brokers have rejected the credentials.
    rejected_since: Option<Instant>,
}

impl Handshake {
    pub(crate) fn new(
        settings: &Settings,
        credentials: Option<Arc<Credentials>>,
        fatal: mpsc::UnboundedSender<Error>,
    ) -> Self {
        Self {
            settings: settings.clone(),
            tls: Tls::new(settings).map(Arc::new),
            credentials,
            state: Mutex::default(),
            has_failed: AtomicBool::new(true),
            fatal,
        }
    }

    /// Starts TLS if it is configured. Without TLS, checks that the token may be sent to this address.
    pub(super) async fn secure(
        &self,
        socket: Box<dyn Socket>,
        host: &str,
        address: SocketAddr,
    ) -> Result<Box<dyn Socket>, HandshakeError> {
        match &self.tls {
            Some(tls) => tls.secure(socket, host).await,
            None if self.credentials.is_none() || address.ip().to_canonical().is_loopback() => Ok(socket),
            None if self.settings.send_token_unencrypted() => Ok(socket),
            None => Err(HandshakeError::Fatal(self.settings.exposed_token(ErrorKind::Authentication, &address))),
        }
    }

    /// Builds the AUTH request, if credentials are configured.
    pub(super) async fn auth_request(&self) -> Option<Result<Auth, HandshakeError>> {
        Some(self.credentials.as_ref()?.command().await)
    }

    /// Fails unless the broker has every feature in `required_features`.
    pub(crate) fn check_features(&self, is_available: impl Fn(&str) -> bool) -> Result<(), HandshakeError> {
        let required = self.settings.required().iter().map(Text::as_str);
        let lacking: Vec<_> = required.filter(|feature| !is_available(feature)).collect();
        if lacking.is_empty() {
            return Ok(());
        }

        let name = self.settings.spelled("required_features");
        let lacking = lacking.join(", ");
        let message = format!(
            "the broker does not support {lacking}, which is listed in {name}: use brokers that support it, or remove it from that setting"
        );
        Err(HandshakeError::Settings(Error::new(ErrorKind::Unsupported, message)))
    }

    pub(super) fn unauthenticated(&self, error: BrokerError) -> Error {
        let error = self.without_token(error);
        let principal = self.settings.spelled("principal");
        let token = self.settings.spelled("auth_token");
        let message = match self.settings.principal() {
            Some(name) => format!(
                "authentication failed for {principal}={name:?}: check the token, and that the broker has authentication enabled ({error})"
            ),
            None => format!("authentication required: set {principal} and {token} ({error})"),
        };
        Error::from_broker(ErrorKind::Authentication, message, error)
    }

    /// Removes the token from a broker's message.
    pub(super) fn redact(&self, text: &str) -> String {
        self.credentials.as_ref().map_or_else(|| text.to_owned(), |credentials| credentials.redact(text))
    }

    /// Describes an error reply or a malformed reply without revealing the auth token. With credentials, a malformed
    /// reply is not quoted, because the quote is truncated and a partial token would escape redaction.
    pub(crate) fn describe_reply(&self, error: ReplyError) -> String {
        match error {
            ReplyError::Broker(error) => self.without_token(error).to_string(),
            ReplyError::Malformed { expected, .. } if self.credentials.is_some() => {
                format!("malformed reply to {expected}")
            }
            other => other.to_string(),
        }
    }

    /// Removes the token from a broker error. An address or offset that happens to equal the token is kept if the
    /// error's meaning depends on it.
    pub(super) fn without_token(&self, error: BrokerError) -> BrokerError {
        if self.credentials.is_none() {
            return error;
        }

        let mut redacted = error.clone();
        redacted.code = self.redact(&error.code);
        for word in &mut redacted.words {
            *word = self.redact(word);
        }
        for (key, value) in &mut redacted.fields {
            *key = self.redact(key);
            *value = self.redact(value);
        }

        if redacted.meaning() != error.meaning() {
            for (field, (key, value)) in redacted.fields.iter_mut().zip(error.fields) {
                if ROUTING_FIELDS.contains(&key.as_str()) {
                    *field = (key, value);
                }
            }
            redacted.words = error.words;
        }
        redacted
    }

    /// Records an error response if it is an authentication failure.
    pub(super) fn on_error(&self, address: &Address, error: &BrokerError) {
        if error.meaning() == Meaning::Unauthenticated {
            self.on_failure(address, &HandshakeError::Settings(self.unauthenticated(error.clone())));
        }
    }

    /// Records a successful handshake. With credentials, this shows that the broker accepts the consumer.
    pub(super) fn connected(&self, address: &Address) {
        if self.credentials.is_some() {
            *self.state.lock() = HandshakeState { was_accepted: true, ..HandshakeState::default() };
        } else {
            self.state.lock().failed.remove(address);
        }
    }

    /// Records a successful request. A handshake without credentials succeeds even if the broker requires
    /// authentication, so only a successful request shows that the broker accepts such a consumer.
    pub(super) fn served(&self) {
        if self.credentials.is_some() {
            return;
        }
        let had_failed = self.has_failed.swap(false, Ordering::Relaxed);
        if had_failed {
            *self.state.lock() = HandshakeState { was_accepted: true, ..HandshakeState::default() };
        }
    }

    /// Records a failed handshake. A configuration error is fatal once every bootstrap broker has failed. After an
    /// earlier success, only an authentication error is fatal, and only after [`ROTATION_GRACE`].
    pub(super) fn on_failure(&self, address: &Address, failure: &HandshakeError) {
        let mut state = self.state.lock();
        self.has_failed.store(true, Ordering::Relaxed);
        let known = self.settings.bootstrap();
        if known.contains(address) {
            state.failed.insert(address.clone());
        }

        let error = match failure {
            HandshakeError::Retryable(_) | HandshakeError::ClosedSilently(_) | HandshakeError::TimedOut(_) => return,
            HandshakeError::Fatal(error) => error,
            HandshakeError::Settings(_) if !known.iter().all(|broker| state.failed.contains(broker)) => return,
            HandshakeError::Settings(error) if !state.was_accepted => error,
            HandshakeError::Settings(error) => {
                if error.kind() != ErrorKind::Authentication {
                    return;
                }
                let rejected_since = state.rejected_since.get_or_insert_with(Instant::now);
                if rejected_since.elapsed() < ROTATION_GRACE {
                    return;
                }
                error
            }
        };
        let _ = self.fatal.send(error.at(address));
    }

    /// Suggests a cause for an I/O error during the handshake. Brokers do not report which TLS or compression they
    /// expect.
    pub(super) fn diagnose(&self, error: &io::Error) -> HandshakeError {
        // With TLS 1.3, the rejection of a client certificate arrives only at the first read after the TLS handshake,
        // so check for TLS errors here too.
        if let Some(failure) = tls_errors::classify(error, &self.settings) {
            return failure;
        }

        let compression = self.settings.spelled("compression");
        let tls = self.settings.spelled("tls");
        let tls = if self.tls.is_none() { format!("{tls}, or ") } else { String::new() };
        let was_accepted = self.state.lock().was_accepted;
        HandshakeError::Retryable(match error.kind() {
            io::ErrorKind::InvalidData => {
                format!("the server is not a Cursus broker, or expects {tls}another {compression}: {error}")
            }
            io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset if !was_accepted => {
                format!(
                    "{} instead of answering. If this persists, it may expect {tls}another {compression}",
                    describe(error)
                )
            }
            _ => describe(error),
        })
    }
}
