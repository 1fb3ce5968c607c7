//! Selects the wire version: the configured one, or the one that the brokers turn out to speak.
//!
//! A broker closes the connection without a response if the first frame has the other version. A restart or a TLS mismatch
//! looks the same, so only a successful handshake proves a version.

use std::borrow::Cow;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use cursus_net::BoxFuture;
use cursus_wire::WireVersion;
use tokio::sync::Notify;

use super::binary::BinaryProtocol;
use super::interface::Protocol;
use super::text::TextProtocol;
use crate::health::Health;
use crate::logging;
use crate::settings::Settings;
use crate::transport::{Connector, Dialer, FramedSocket, HandshakeError};

/// Detection starts with v1, because early v1 brokers read a v2 header as a length, allocate 1 GiB and wait for it.
const FIRST_GUESS: WireVersion = WireVersion::V1;

pub(crate) struct Negotiator {
    text: Arc<dyn Protocol>,
    binary: Arc<dyn Protocol>,
    pinned: Option<WireVersion>,
    /// The name of the `wire_version` setting in the application's language.
    setting: Cow<'static, str>,
    /// The detected wire version is stored in the health status, because the statistics report it too.
    health: Arc<Health>,
    /// Whether the last handshake timed out, as a v2 handshake with an early v1 broker does. If so, detection starts
    /// again with v1.
    has_timed_out: AtomicBool,
    changed: Notify,
}

impl Negotiator {
    pub(crate) fn new(settings: &Settings, health: Arc<Health>) -> Self {
        Self {
            text: Arc::new(TextProtocol::new(settings)),
            binary: Arc::new(BinaryProtocol::new(settings)),
            pinned: settings.wire_version().parse().ok(),
            setting: settings.spelled("wire_version"),
            health,
            has_timed_out: AtomicBool::new(false),
            changed: Notify::new(),
        }
    }

    /// The adapter for the brokers' wire version. Unless `wire_version` is set, it is a guess until a broker responds.
    pub(crate) fn protocol(&self) -> Arc<dyn Protocol> {
        Arc::clone(self.adapter(self.version()))
    }

    /// Completes when a handshake succeeds with another version than the previous one. Cancel safe.
    pub(crate) async fn version_changed(&self) {
        self.changed.notified().await;
    }

    pub(crate) fn version(&self) -> WireVersion {
        self.pinned.or_else(|| self.health.status().wire_version).unwrap_or(FIRST_GUESS)
    }

    fn adapter(&self, version: WireVersion) -> &Arc<dyn Protocol> {
        match version {
            WireVersion::V1 => &self.text,
            WireVersion::V2 => &self.binary,
        }
    }

    async fn attempt(&self, version: WireVersion, dialer: &Dialer<'_>) -> Result<FramedSocket, HandshakeError> {
        let result = self.adapter(version).connect(dialer).await;
        let has_timed_out = matches!(result, Err(HandshakeError::TimedOut(_)));
        self.has_timed_out.store(has_timed_out, Ordering::Relaxed);
        let connection = result?;

        let previous = self.health.status().wire_version.replace(version);
        if previous == Some(other(version)) {
            logging::warn!(target: "cursus_consumer::brokers", "the cluster was replaced and now speaks Wire v{version}; discarding all positions");
            self.changed.notify_one();
        }
        Ok(connection)
    }

    async fn detect(&self, dialer: &Dialer<'_>) -> Result<FramedSocket, HandshakeError> {
        let first = if self.has_timed_out.load(Ordering::Relaxed) { FIRST_GUESS } else { self.version() };
        match self.attempt(first, dialer).await {
            Err(HandshakeError::ClosedSilently(_)) => self.attempt(other(first), dialer).await,
            result => result,
        }
    }

    async fn connect_pinned(&self, version: WireVersion, dialer: &Dialer<'_>) -> Result<FramedSocket, HandshakeError> {
        let setting = &self.setting;
        let other = other(version);
        self.attempt(version, dialer).await.map_err(|refusal| match refusal {
            HandshakeError::ClosedSilently(reason) | HandshakeError::TimedOut(reason) => {
                HandshakeError::Retryable(format!(
                    "{setting} is {version}, but the broker may speak Wire v{other}: set {setting} to auto ({reason})"
                ))
            }
            refusal => refusal,
        })
    }
}

impl Connector for Negotiator {
    fn connect<'a>(&'a self, dialer: &'a Dialer<'a>) -> BoxFuture<'a, Result<FramedSocket, HandshakeError>> {
        match self.pinned {
            Some(version) => Box::pin(self.connect_pinned(version, dialer)),
            None => Box::pin(self.detect(dialer)),
        }
    }
}

fn other(version: WireVersion) -> WireVersion {
    match version {
        WireVersion::V1 => WireVersion::V2,
        WireVersion::V2 => WireVersion::V1,
    }
}
