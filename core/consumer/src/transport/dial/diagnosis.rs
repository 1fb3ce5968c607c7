//! Connects to one broker a layer at a time, to find the layer that fails.

use std::{net::SocketAddr, sync::Arc};

use cursus_wire::command::FindCoordinator;
use cursus_wire::{Group, Meaning, ReplyError};
use futures_util::future::join_all;
use rustls::{ClientConfig, RootCertStore};
use tokio::time::{Duration, timeout};
use tokio_rustls::TlsConnector;

use super::dialer::{TransportContext, try_addresses, try_candidate};
use crate::transport::error::describe;
use crate::transport::handshake::HandshakeError;
use crate::{ErrorKind, Settings, address::Address, settings::server_name};

/// The layers of a connection, in order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Layer {
    Dns,
    Tcp,
    Tls,
    WireVersion,
    Authentication,
}

impl Layer {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Dns => "DNS",
            Self::Tcp => "TCP",
            Self::Tls => "TLS",
            Self::WireVersion => "wire version",
            Self::Authentication => "authentication",
        }
    }
}

/// A connection layer, such as TCP or TLS, and a description of how its check succeeded or failed.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Finding {
    pub(crate) layer: Layer,
    pub(crate) text: String,
}

impl Finding {
    fn new(layer: Layer, text: String) -> Self {
        Self { layer, text }
    }
}

/// The layers that work, and the first one that does not.
#[derive(Clone)]
pub(crate) struct Diagnosis {
    pub(crate) passed: Vec<Finding>,
    pub(crate) failed: Option<Finding>,
    /// A clause that names the host's silent addresses, to follow the description of a success. It is usually empty.
    pub(crate) caveat: String,
}

impl Diagnosis {
    /// Checks each layer in order until one fails. `anonymous` has no credentials, so that a failure of the wire
    /// version's handshake can be told apart from an authentication failure.
    pub(crate) async fn run(
        address: &Address,
        settings: &Settings,
        anonymous: &TransportContext,
        authenticated: &TransportContext,
    ) -> Self {
        let mut passed = Vec::new();
        let mut caveat = String::new();
        let layers = async {
            let mut candidates =
                resolve(address, anonymous).await.map_err(|reason| Finding::new(Layer::Dns, reason))?;
            let shown: Vec<_> = candidates.iter().map(|candidate| candidate.ip().to_string()).collect();
            passed.push(Finding::new(Layer::Dns, shown.join(", ")));

            let silent = find_silent(address, &candidates, anonymous).await;
            if !silent.is_empty() && silent.len() < candidates.len() {
                candidates.sort_by_key(|candidate| silent.contains(candidate));
                caveat = describe_silent(&silent);
            }
            let tls = if settings.tls() { "certificate verified" } else { "off" };
            passed.push(Finding::new(Layer::Tcp, format!("connected{caveat}")));
            passed.push(Finding::new(Layer::Tls, tls.to_owned()));
            open_any(address, &candidates, anonymous).await?;

            if let Err(error) = try_addresses(address, anonymous).await {
                if !settings.tls() && offers_tls(&address.host, &candidates, anonymous).await {
                    let reason = format!("the server uses TLS: set {}=true", settings.spelled("tls"));
                    return Err(Finding::new(Layer::Tls, reason));
                }
                return Err(attribute(&error, Layer::WireVersion));
            }
            let version = anonymous.health.status().wire_version;
            if let Some(version) = version {
                passed.push(Finding::new(Layer::WireVersion, format!("v{version}")));
            }

            authenticate(address, authenticated).await.map_err(|error| attribute(&error, Layer::Authentication))?;
            let login =
                settings.principal().map_or_else(|| "not required".to_owned(), |name| format!("accepted {name}"));
            passed.push(Finding::new(Layer::Authentication, login));
            Ok::<_, Finding>(())
        };

        let failed = layers.await.err();
        if let Some(failed) = &failed {
            passed.retain(|finding| finding.layer < failed.layer);
        }
        Self { passed, failed, caveat }
    }
}

/// Returns the layer to blame for an error, which may be an earlier one than `current`. For example, TLS 1.3 rejects a
/// client certificate only at the first read.
fn attribute(error: &HandshakeError, current: Layer) -> Finding {
    let layer = match error {
        HandshakeError::Settings(error) if error.kind() == ErrorKind::Tls => Layer::Tls,
        HandshakeError::Settings(error) if error.kind() == ErrorKind::Unsupported => Layer::WireVersion,
        _ => current,
    };
    Finding::new(layer, error.to_string())
}

async fn resolve(address: &Address, context: &TransportContext) -> Result<Vec<SocketAddr>, String> {
    let target = context.routes.target(address);
    let limit = context.connect_timeout;
    let cause = match context.resolver.resolve(target, limit).await {
        Some(Ok(candidates)) if !candidates.is_empty() => return Ok(candidates),
        Some(Ok(_)) => "no address".to_owned(),
        Some(Err(error)) => error.to_string(),
        None => return Err(format!("cannot resolve the host name within {limit:?}: check the name servers")),
    };
    Err(format!("cannot resolve the host name: check its spelling ({cause})"))
}

/// Tries all addresses of a host that has several, and returns those that do not respond. A refusal delays nothing, and is
/// normal for the IPv6 address of `localhost`.
async fn find_silent(address: &Address, candidates: &[SocketAddr], context: &TransportContext) -> Vec<SocketAddr> {
    if candidates.len() < 2 {
        return Vec::new();
    }
    let attempts = candidates.iter().map(|&candidate| async move {
        let result = timeout(context.connect_timeout, try_candidate(address, candidate, Duration::MAX, context)).await;
        matches!(result, Err(_) | Ok(Err(HandshakeError::TimedOut(_)))).then_some(candidate)
    });
    join_all(attempts).await.into_iter().flatten().collect()
}

fn describe_silent(silent: &[SocketAddr]) -> String {
    let silent = Vec::from_iter(silent.iter().map(SocketAddr::to_string)).join(", ");
    format!(", but {silent} did not respond, which can delay connections: check the DNS records and any firewall")
}

/// Succeeds if TCP and TLS work at any address. Otherwise returns the failure of the attempt that got furthest (TLS
/// rather than TCP).
async fn open_any(address: &Address, candidates: &[SocketAddr], context: &TransportContext) -> Result<(), Finding> {
    let mut highest = None;
    for candidate in candidates {
        let Err(failure) = open(&address.host, *candidate, context).await else { return Ok(()) };
        highest = highest.max(Some(failure));
    }
    match highest {
        Some(failure) => Err(failure),
        None => Ok(()),
    }
}

async fn open(host: &str, candidate: SocketAddr, context: &TransportContext) -> Result<(), Finding> {
    let limit = context.connect_timeout;
    let socket = match timeout(limit, context.network.connect(candidate)).await {
        Ok(Ok(socket)) => socket,
        Ok(Err(error)) => {
            let reason = format!("{}: check the address, and that the broker is running", describe(&error));
            return Err(Finding::new(Layer::Tcp, reason));
        }
        Err(_) => {
            let reason = format!("no connection within {limit:?}: check the address and any firewall");
            return Err(Finding::new(Layer::Tcp, reason));
        }
    };

    match timeout(limit, context.handshake.secure(socket, host, candidate)).await {
        Ok(Ok(_)) => Ok(()),
        Ok(Err(error)) => Err(attribute(&error, Layer::Tls)),
        Err(_) => {
            let reason = format!("no handshake within {limit:?}: check that the broker uses TLS on this port");
            Err(Finding::new(Layer::Tls, reason))
        }
    }
}

/// Whether the server answers a TLS handshake with a certificate. This check trusts no certificate, so the handshake
/// never completes.
async fn offers_tls(host: &str, candidates: &[SocketAddr], context: &TransportContext) -> bool {
    let builder = ClientConfig::builder_with_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()));
    let Ok(builder) = builder.with_safe_default_protocol_versions() else { return false };
    let Ok(name) = server_name(host) else { return false };
    let config = builder.with_root_certificates(RootCertStore::empty()).with_no_client_auth();
    let connector = TlsConnector::from(Arc::new(config));

    for candidate in candidates {
        let handshake = async {
            let socket = context.network.connect(*candidate).await?;
            connector.connect(name.clone(), socket).await
        };
        if let Ok(Err(error)) = timeout(context.connect_timeout, handshake).await
            && let Ok(rustls::Error::InvalidCertificate(_)) = error.downcast()
        {
            return true;
        }
    }
    false
}

/// Checks authentication by sending one request. The handshake alone is not enough, because it succeeds without
/// credentials even if the broker requires them.
async fn authenticate(address: &Address, context: &TransportContext) -> Result<(), HandshakeError> {
    let request = FindCoordinator { group: Group::new("connection-check").expect("a valid group name") };
    match try_addresses(address, context).await?.request(request).await? {
        Err(ReplyError::Broker(error)) if error.meaning() == Meaning::Unauthenticated => {
            Err(HandshakeError::Settings(context.handshake.unauthenticated(error)))
        }
        Ok(_) | Err(ReplyError::Broker(_)) => Ok(()),
        Err(error) => Err(context.handshake.describe_reply(error).into()),
    }
}
