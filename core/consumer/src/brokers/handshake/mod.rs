//! What comes before the first request on a connection: TLS, AUTH, NEGOTIATE. And when there is no use in trying any more: a wrong certificate,
//! a wrong token or a missing feature stays so until somebody changes a setting, and whoever polls wants to hear of it.

mod credentials;
mod explaining;
mod files;
mod refusal;
mod tls;
mod verifier;

use std::collections::BTreeSet;
use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use cursus_net::Socket;
use cursus_wire::{BrokerError, Meaning, ReplyError, Text};
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::address::Address;
use super::connection::{Connection, describe};
use crate::error::{Error, ErrorKind};
use crate::settings::Settings;
pub(crate) use credentials::{Credentials, incomplete};
pub(crate) use refusal::Refusal;
pub(crate) use tls::Tls;

/// For how long brokers may refuse credentials that were good before: they are changed there and here, and not in the same moment.
const EXCHANGED: Duration = Duration::from_secs(30);

/// The fields by which an error says where to go on.
const DECIDING: [&str; 7] = ["host", "port", "leader", "current", "earliest", "latest", "expected"];

pub(crate) struct Handshake {
    settings: Settings,
    tls: Option<Arc<Tls>>,
    credentials: Option<Arc<Credentials>>,
    standing: Mutex<Standing>,
    /// Whether a good answer would be news.
    doubted: AtomicBool,
    /// Takes the error where no broker will let this consumer in.
    barred: mpsc::UnboundedSender<Error>,
}

/// What came of all connections so far.
#[derive(Default)]
struct Standing {
    /// A broker has let us in: the settings can't be all wrong.
    entered: bool,
    /// Which of the brokers that the settings name haven't since then, whatever the reason.
    failed: BTreeSet<Address>,
    /// Since when all of them refuse credentials.
    refused_since: Option<Instant>,
}

impl Handshake {
    pub(crate) fn new(
        settings: &Settings,
        credentials: Option<Arc<Credentials>>,
        barred: mpsc::UnboundedSender<Error>,
    ) -> Self {
        let (tls, standing) = (Tls::new(settings).map(Arc::new), Mutex::default());
        Self { settings: settings.clone(), tls, credentials, standing, doubted: AtomicBool::new(true), barred }
    }

    /// Begins TLS where that is wanted.
    pub(super) async fn secure(
        &self,
        socket: Box<dyn Socket>,
        host: &str,
        address: SocketAddr,
    ) -> Result<Box<dyn Socket>, Refusal> {
        match &self.tls {
            Some(tls) => tls.secure(socket, host).await,
            None if self.credentials.is_none() || address.ip().to_canonical().is_loopback() => Ok(socket),
            None if self.settings.send_token_unencrypted() => Ok(socket),
            None => Err(Refusal::Final(self.settings.exposed_token(ErrorKind::Authentication, &address))),
        }
    }

    /// Sends AUTH if credentials are configured. `diagnose` may blame a rejection on something other than the credentials.
    pub(crate) async fn authenticate(
        &self,
        connection: &mut Connection,
        diagnose: impl Fn(&BrokerError) -> Option<Refusal>,
    ) -> Result<(), Refusal> {
        let Some(credentials) = &self.credentials else { return Ok(()) };
        match connection.request(credentials.command().await?).await? {
            Ok(_) => Ok(()),
            Err(ReplyError::Broker(error)) if error.meaning() != Meaning::Transient => {
                Err(diagnose(&error).unwrap_or_else(|| Refusal::Settings(self.unauthenticated(error))))
            }
            Err(error) => Err(Refusal::Passing(self.nonsense(error))),
        }
    }

    /// Fails unless the broker has every feature in `required_features`.
    pub(crate) fn check_features(&self, is_available: impl Fn(&str) -> bool) -> Result<(), Refusal> {
        let required = self.settings.required().iter().map(Text::as_str);
        let lacking: Vec<_> = required.filter(|feature| !is_available(feature)).collect();
        if lacking.is_empty() {
            return Ok(());
        }
        let (name, lacking) = (self.settings.spelled("required_features"), lacking.join(", "));
        let message = format!("the broker has no {lacking}, which {name} asks for");
        Err(Refusal::Settings(Error::new(ErrorKind::Unsupported, message)))
    }

    /// What it means that a broker refuses who we are.
    fn unauthenticated(&self, error: BrokerError) -> Error {
        let error = self.without_token(error);
        let (principal, token) = (self.settings.spelled("principal"), self.settings.spelled("auth_token"));
        let message = match self.settings.principal() {
            Some(name) => format!(
                "the broker refuses {principal}={name:?} with this token, or has authentication off, where none is good: {error}"
            ),
            None => format!("the broker asks who this is: set {principal} and {token} ({error})"),
        };
        Error::from_broker(ErrorKind::Authentication, message, error)
    }

    /// A broker's text without the token, which it may quote.
    pub(super) fn hide(&self, text: &str) -> String {
        self.credentials.as_ref().map_or_else(|| text.to_owned(), |credentials| credentials.hide(text))
    }

    /// What is wrong with an answer. Where that may quote the token, none of it is shown: it is cut already, and no longer to be recognised.
    pub(crate) fn nonsense(&self, error: ReplyError) -> String {
        match error {
            ReplyError::Broker(error) => self.without_token(error).to_string(),
            ReplyError::Malformed { expected, .. } if self.credentials.is_some() => {
                format!("the reply to {expected} makes no sense")
            }
            other => other.to_string(),
        }
    }

    /// A broker's error without the token. What it means stays: an address or a number that happens to be the token is none.
    pub(super) fn without_token(&self, error: BrokerError) -> BrokerError {
        if self.credentials.is_none() {
            return error;
        }
        let mut hidden = error.clone();
        hidden.code = self.hide(&error.code);
        hidden.words.iter_mut().for_each(|word| *word = self.hide(word));
        hidden.fields.iter_mut().for_each(|(key, value)| (*key, *value) = (self.hide(key), self.hide(value)));
        if hidden.meaning() != error.meaning() {
            let decide = |key: &str| DECIDING.contains(&key);
            let fields = hidden.fields.into_iter().zip(error.fields);
            hidden.fields = fields.map(|(hidden, told)| if decide(&told.0) { told } else { hidden }).collect();
            hidden.words = error.words;
        }
        hidden
    }

    /// A broker refuses a request over who we are, or for want of that: nobody in this consumer can do anything about it.
    pub(super) fn refused(&self, address: &Address, error: &BrokerError) {
        if error.meaning() == Meaning::Unauthenticated {
            self.note(address, &Refusal::Settings(self.unauthenticated(error.clone())));
        }
    }

    fn standing(&self) -> MutexGuard<'_, Standing> {
        self.standing.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A connection can be used. Where we had to say who we are, a broker has let us in with that.
    pub(super) fn connected(&self, address: &Address) {
        if self.credentials.is_some() {
            *self.standing() = Standing { entered: true, ..Standing::default() };
        } else {
            self.standing().failed.remove(address);
        }
    }

    /// A broker has done what it was asked. Where we never say who we are, only that tells whether it wants to know.
    pub(super) fn served(&self) {
        if self.credentials.is_none() && self.doubted.swap(false, Ordering::Relaxed) {
            *self.standing() = Standing { entered: true, ..Standing::default() };
        }
    }

    /// One hasn't. Where none of those that we know of from the start will, the consumer ends with the reason. Once one has, credentials may be
    /// being exchanged, there and here: that is given its time.
    pub(super) fn note(&self, address: &Address, refusal: &Refusal) {
        let mut standing = self.standing();
        self.doubted.store(true, Ordering::Relaxed);
        let known = self.settings.bootstrap();
        if known.contains(address) {
            standing.failed.insert(address.clone());
        }
        let error = match refusal {
            Refusal::Passing(_) | Refusal::ClosedSilently(_) | Refusal::TimedOut(_) => return,
            Refusal::Final(error) => error,
            Refusal::Settings(_) if !known.iter().all(|broker| standing.failed.contains(broker)) => return,
            Refusal::Settings(error) if !standing.entered => error,
            Refusal::Settings(error) => {
                if error.kind() != ErrorKind::Authentication {
                    return;
                }
                if standing.refused_since.get_or_insert_with(Instant::now).elapsed() < EXCHANGED {
                    return;
                }
                error
            }
        };
        let _ = self.barred.send(error.at(address));
    }

    /// What is wrong where a connection fails before anything was answered on it. Brokers don't say what they expect.
    pub(super) fn failed_first(&self, error: &io::Error) -> Refusal {
        // Where a broker doesn't like our certificate, this is when it says so.
        if let Some(refusal) = explaining::explained(error, &self.settings) {
            return refusal;
        }
        let (tls, compression) = (self.settings.spelled("tls"), self.settings.spelled("compression"));
        let tls = if self.tls.is_none() { format!("{tls}, or ") } else { String::new() };
        let entered = self.standing().entered;
        Refusal::Passing(match error.kind() {
            io::ErrorKind::InvalidData => {
                format!("what answers there is no Cursus broker, or expects {tls}another {compression}: {error}")
            }
            io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset if !entered => {
                format!(
                    "{} instead of answering. If this persists, it may expect {tls}another {compression}",
                    describe(error)
                )
            }
            _ => describe(error),
        })
    }
}
