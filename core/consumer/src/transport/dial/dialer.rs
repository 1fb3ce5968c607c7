//! Opens connections: DNS, TCP and TLS here, then the protocol handshake through a [`Connector`].

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use cursus_net::{BoxFuture, Network};
use cursus_wire::{BrokerError, ReplyError};
use tokio::sync::mpsc;
use tokio::time::{Duration, Instant, timeout};

use super::resolver::Resolver;
use super::routes::Routes;
use crate::address::Address;
use crate::error::{Error, ErrorKind};
use crate::health::Health;
use crate::transport::error::{RequestError, describe};
use crate::transport::handshake::{Handshake, HandshakeError};
use crate::transport::quota::Quota;
use crate::transport::socket::{BufferPool, Codec, FramedSocket, Response};

/// How long an address may be silent before it loses the first place. This does not wait for the connect timeout, so that
/// a hedged request can try another address.
const SILENT_AFTER: Duration = Duration::from_secs(2);

/// The configuration and services that all connections of a consumer share.
pub(crate) struct TransportContext {
    pub(crate) network: Arc<dyn Network>,
    pub(crate) resolver: Arc<Resolver>,
    pub(crate) routes: Routes,
    pub(crate) connect_timeout: Duration,
    pub(crate) request_timeout: Duration,
    /// How long a connection may be silent before a request is repeated on another one.
    pub(crate) hedge_delay: Duration,
    pub(crate) health: Arc<Health>,
    pub(crate) quota: Quota,
    pub(crate) buffers: Arc<BufferPool>,
    pub(crate) handshake: Arc<Handshake>,
    pub(crate) connector: Arc<dyn Connector>,
    /// Receives error responses to requests that were cancelled, for example because a duplicate on a second connection
    /// was answered first. Such an error can still matter to the group membership.
    pub(crate) late_errors: mpsc::UnboundedSender<BrokerError>,
}

impl TransportContext {
    /// Describes a failure to resolve or connect, and warns if the cause is a lack of descriptors.
    fn dial_failed(&self, error: &io::Error) -> String {
        let reason = describe(error);
        if cursus_net::is_out_of_descriptors(error) {
            self.health.out_of_descriptors(&reason);
        }
        reason
    }

    /// Redacts an error response, and records it if it is an authentication failure.
    pub(in crate::transport) fn on_error(&self, address: &Address, error: BrokerError) -> RequestError {
        self.handshake.on_error(address, &error);
        RequestError::Broker(self.handshake.without_token(error))
    }

    /// Converts a malformed response into an error. A batch in a newer format is also reported as fatal.
    pub(in crate::transport) fn corrupt(&self, address: &Address, invalid: ReplyError) -> RequestError {
        if let ReplyError::Corrupt(batch) = &invalid
            && batch.has_unknown_format
        {
            let message = format!(
                "the broker sent records in a format that this client cannot read ({}): upgrade cursus-consumer",
                batch.problem
            );
            self.handshake.on_failure(address, &HandshakeError::Fatal(Error::new(ErrorKind::Unsupported, message)));
        }
        RequestError::Corrupt(format!("{address}: {}", self.handshake.describe_reply(invalid)))
    }

    pub(in crate::transport) fn report_late_error(&self, response: Response) {
        if let Err(error) = response {
            // The receiver is gone only after the engine has stopped.
            let _ = self.late_errors.send(self.handshake.without_token(error));
        }
    }
}

/// Selects a wire version and performs its handshake.
pub(crate) trait Connector: Send + Sync {
    /// Returns a connection that is ready for requests. May dial more than once.
    fn connect<'a>(&'a self, dialer: &'a Dialer<'a>) -> BoxFuture<'a, Result<FramedSocket, HandshakeError>>;
}

/// Opens sockets to one resolved address.
pub(crate) struct Dialer<'a> {
    host: &'a str,
    address: SocketAddr,
    timeout: Duration,
    context: &'a TransportContext,
}

impl Dialer<'_> {
    /// Connects, and starts TLS if it is configured.
    pub(crate) async fn dial(&self, codec: impl Codec + 'static) -> Result<FramedSocket, HandshakeError> {
        let secured = async {
            let connected = self.context.network.connect(self.address).await;
            let socket = connected.map_err(|error| self.context.dial_failed(&error))?;
            self.handshake().secure(socket, self.host, self.address).await
        };
        let socket = timeout(self.timeout, secured).await.map_err(|_| "timed out connecting".to_owned())??;
        let TransportContext { request_timeout, buffers, handshake, health, .. } = self.context;
        Ok(FramedSocket::new(
            socket,
            Box::new(codec),
            *request_timeout,
            buffers.clone(),
            handshake.clone(),
            health.clone(),
        ))
    }

    pub(crate) fn handshake(&self) -> &Handshake {
        &self.context.handshake
    }
}

/// Tries the host's addresses in order until a handshake succeeds.
pub(in crate::transport) async fn connect(
    address: &Address,
    context: &TransportContext,
) -> Result<FramedSocket, String> {
    match try_addresses(address, context).await {
        Ok(connection) => {
            context.handshake.connected(address);
            Ok(connection)
        }
        Err(error) => {
            context.handshake.on_failure(address, &error);
            let target = context.routes.target(address);
            Err(if target == address { error.to_string() } else { format!("{error} (mapped to {target})") })
        }
    }
}

pub(super) async fn try_addresses(
    address: &Address,
    context: &TransportContext,
) -> Result<FramedSocket, HandshakeError> {
    let deadline = Instant::now() + context.connect_timeout;
    let target = context.routes.target(address);
    let addresses = match context.resolver.resolve(target, context.connect_timeout).await {
        None => return Err("the host name was not resolved in time".to_owned().into()),
        Some(Err(error)) => {
            return Err(format!("the host name can't be resolved: {}", context.dial_failed(&error)).into());
        }
        Some(Ok(addresses)) if addresses.is_empty() => return Err("the host name has no address".to_owned().into()),
        Some(Ok(addresses)) => addresses,
    };

    // During a slow lookup these are the previous addresses, which the broker may have left.
    let moved = tokio::select! {
        biased;
        result = try_in_order(address, &addresses, deadline, context) => return result,
        moved = context.resolver.moved(target, &addresses) => moved,
    };
    try_in_order(address, &moved, deadline, context).await
}

async fn try_in_order(
    address: &Address,
    candidates: &[SocketAddr],
    deadline: Instant,
    context: &TransportContext,
) -> Result<FramedSocket, HandshakeError> {
    let mut problem = HandshakeError::Retryable(String::new());
    for (i, candidate) in candidates.iter().enumerate() {
        // The addresses share the connect timeout, so that a dead or silent one cannot use all of it.
        let others = candidates.len() - i - 1;
        let share = deadline.saturating_duration_since(Instant::now()) / (others + 1) as u32;
        let limit = if others == 0 { Duration::MAX } else { share };
        match timeout(limit, try_candidate(address, *candidate, share, context)).await {
            Ok(Ok(connection)) => return Ok(connection),
            Ok(Err(reason)) => problem = problem.or(reason),
            Err(_) => problem = problem.or("timed out waiting for a response".to_owned().into()),
        }
    }
    Err(problem)
}

/// Connects to one of the host's addresses. `dial_timeout` covers TCP and TLS, but not the protocol's handshake.
pub(super) async fn try_candidate(
    address: &Address,
    candidate: SocketAddr,
    dial_timeout: Duration,
    context: &TransportContext,
) -> Result<FramedSocket, HandshakeError> {
    let target = context.routes.target(address);
    let dialer = Dialer { host: &address.host, address: candidate, timeout: dial_timeout, context };
    let mut connecting = context.connector.connect(&dialer);
    let connection = match timeout(SILENT_AFTER, &mut connecting).await {
        Ok(result) => result?,
        Err(_) => {
            context.resolver.on_silent(target, candidate);
            connecting.await?
        }
    };
    context.resolver.on_connected(target, candidate);
    Ok(connection)
}
