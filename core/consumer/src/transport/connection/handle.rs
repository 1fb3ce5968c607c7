//! The handle to one broker connection. A connection that has failed is never reused.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use cursus_wire::command::ProtocolInfo;
use cursus_wire::{Meaning, ReplyError, Request};
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::erased::{ErasedReply, ErasedRequest};
use super::in_flight::{POISONED, drive};
use super::request::{Conditions, QueuedRequest};
use crate::address::Address;
use crate::transport::dial::TransportContext;
use crate::transport::error::RequestError;
use crate::transport::socket::Liveness;

/// Requests that only describe brokers, topics and groups. Their success does not end an outage, because they can
/// succeed while every join and fetch fails.
const DISCOVERY: [&str; 7] =
    ["METADATA", "FIND_COORDINATOR", "GROUP_STATUS", "LIST", "LIST_CLUSTER", "PROTOCOL_INFO", "HELP"];

/// How old a connection must be to count as misrouted. A broker that cannot find the coordinator or leader may also name
/// itself, and a new connection does not help then.
const MIN_MISROUTED_AGE: Duration = Duration::from_secs(3);

/// A handle to a connection; cheap to clone. The connection closes when the last handle is gone.
#[derive(Clone)]
pub(crate) struct Connection {
    address: Address,
    calls: mpsc::UnboundedSender<QueuedRequest>,
    dead: Arc<AtomicBool>,
    liveness: Arc<Liveness>,
    /// Signals, by being cancelled, that the handshake has finished, whether it succeeded or failed.
    ready: CancellationToken,
    context: Arc<TransportContext>,
}

/// Observes an established connection without keeping it open.
#[derive(Clone)]
pub(crate) struct ConnectionWatch {
    address: Address,
    lost: CancellationToken,
}

impl ConnectionWatch {
    /// Whether the connection leads to this broker and is still open, which shows that the broker has not restarted.
    pub(crate) fn still_reaches(&self, broker: &Address) -> bool {
        self.address == *broker && !self.lost.is_cancelled()
    }
}

impl Connection {
    /// Returns the handle and the task to spawn. Requests are queued until the task has connected.
    pub(crate) fn open(
        address: Address,
        context: Arc<TransportContext>,
    ) -> (Self, impl Future<Output = ()> + Send + 'static) {
        let (calls, incoming) = mpsc::unbounded_channel();
        let connection = Self {
            address: address.clone(),
            calls,
            dead: Arc::default(),
            liveness: Arc::default(),
            ready: CancellationToken::new(),
            context: Arc::clone(&context),
        };

        let dead = Arc::clone(&connection.dead);
        let liveness = Arc::clone(&connection.liveness);
        let ready = connection.ready.clone().drop_guard();
        (connection, drive(address, context, incoming, dead, liveness, ready))
    }

    pub(crate) fn address(&self) -> &Address {
        &self.address
    }

    pub(crate) fn watch(&self) -> ConnectionWatch {
        ConnectionWatch { address: self.address.clone(), lost: self.liveness.lost.clone() }
    }

    pub(crate) fn is_dead(&self) -> bool {
        self.dead.load(Ordering::Acquire)
    }

    /// Returns the error of a request on this dead connection, which says why it ended.
    pub(crate) fn failure(&self) -> RequestError {
        match self.liveness.failure.get() {
            Some(error) => error.clone(),
            None => RequestError::Unsent(format!("the connection to {} is closed", self.address)),
        }
    }

    /// Waits for the handshake. Returns false if it failed.
    pub(crate) async fn is_ready(&self) -> bool {
        self.ready.cancelled().await;
        !self.is_dead()
    }

    /// Waits until the established connection has ended. That goes unnoticed while it [is paused](Self::is_paused).
    pub(crate) async fn lost(&self) {
        self.liveness.lost.cancelled().await;
    }

    /// Whether a response stays in the socket until there is memory for it.
    pub(crate) fn is_paused(&self) -> bool {
        self.liveness.is_paused()
    }

    /// Waits until nothing has arrived for `duration`, counted from `since` at the earliest, then marks the connection
    /// as suspect, so that new requests use another one.
    pub(crate) async fn silence(&self, since: Instant, duration: Duration) {
        self.liveness.silence(since, duration).await;
        self.mark_suspect();
    }

    pub(crate) fn mark_suspect(&self) {
        self.liveness.mark_suspect();
    }

    /// Whether the connection has been silent for so long that new requests should use another one.
    pub(crate) fn is_suspect(&self) -> bool {
        self.liveness.is_suspect()
    }

    /// Whether the broker has redirected a request to this connection's own address, after [`MIN_MISROUTED_AGE`]. The
    /// address may have led to another broker when the connection was opened, as after an IP address is reused. Only a
    /// new connection can help then.
    pub(in crate::transport) fn is_misrouted(&self) -> bool {
        self.liveness.misrouted.is_cancelled()
    }

    /// Cuts a wait short if the connection turns out to be [misrouted](Self::is_misrouted).
    pub(in crate::transport) async fn until_misrouted(&self, wait: impl Future<Output = ()>) {
        self.liveness.misrouted.run_until_cancelled(wait).await;
    }

    pub(in crate::transport) fn is_redirect_to_self(&self, result: &Result<ErasedReply, RequestError>) -> bool {
        let Err(RequestError::Broker(error)) = result else { return false };
        let target = match error.meaning() {
            Meaning::NotCoordinator(Some((host, port))) => Some(Address::new(host, port)),
            Meaning::NotLeader(Some(leader)) => leader.parse().ok(),
            _ => None,
        };
        target.is_some_and(|target| self.context.routes.locate(target, &self.address) == self.address)
    }

    /// Whether the connection was opened or received data after `then`.
    pub(crate) fn is_active_since(&self, then: Instant) -> bool {
        self.liveness.is_active_since(then)
    }

    /// Sends a request and waits for the reply, and briefly for the principal's quota. `extra` is added to the request
    /// timeout.
    pub(crate) async fn call<R: Request>(&self, request: &R, extra: Duration) -> Result<R::Reply, RequestError> {
        let request = ErasedRequest::new(request);
        let send = || self.call_erased(&request, self.context.request_timeout + extra, Conditions::default());
        self.context.quota.look_up(send).await.map(ErasedReply::typed::<R>)
    }

    /// Sends a request that a dead letter or an output needs. It goes before the fetches if the principal's quota is used up.
    pub(crate) async fn call_for_writes<R: Request>(&self, request: &R) -> Result<R::Reply, RequestError> {
        let time = self.context.request_timeout;
        let request = ErasedRequest::new(request);
        let send = || self.call_erased(&request, time, Conditions::default());
        self.context.quota.call_for_writes(time, send).await.map(ErasedReply::typed::<R>)
    }

    /// Sends a request once, with an explicit timeout. A timeout closes the connection, because a late response
    /// could be matched to the wrong request.
    pub(crate) async fn call_within<R: Request>(
        &self,
        request: &R,
        timeout: Duration,
        conditions: Conditions,
    ) -> Result<R::Reply, RequestError> {
        self.call_erased(&ErasedRequest::new(request), timeout, conditions).await.map(ErasedReply::typed::<R>)
    }

    pub(in crate::transport) async fn call_erased(
        &self,
        request: &ErasedRequest,
        timeout: Duration,
        conditions: Conditions,
    ) -> Result<ErasedReply, RequestError> {
        let started = Instant::now();
        let result = self.round_trip(request, timeout, conditions).await;
        if self.is_redirect_to_self(&result) && self.liveness.opened.elapsed() >= MIN_MISROUTED_AGE {
            self.liveness.misrouted.cancel();
        }

        let outage = &self.context.health.broker_outage;
        match &result {
            Ok(_) if !DISCOVERY.contains(&request.name) => outage.record_progress(),
            Err(RequestError::Withdrawn(_)) => {}
            Err(RequestError::Broker(error)) if error.meaning() == Meaning::Transient => {
                outage.record_failure(started, format!("{}: {error}", self.address));
            }
            Ok(_) | Err(RequestError::Broker(_)) => outage.record_response(),
            Err(error) => outage.record_failure(started, error.to_string()),
        }
        result
    }

    async fn round_trip(
        &self,
        request: &ErasedRequest,
        timeout: Duration,
        conditions: Conditions,
    ) -> Result<ErasedReply, RequestError> {
        let command = request.command.clone();
        let (responder, response) = oneshot::channel();
        let precondition = conditions.precondition.clone();
        let call = QueuedRequest { command, timeout, since: Instant::now(), conditions, responder: Some(responder) };
        self.calls.send(call).map_err(|_| self.failure())?;

        let response = response.await.unwrap_or_else(|_| Err(RequestError::Lost(self.failure().to_string())))?;
        if let Some(precondition) = precondition {
            precondition.on_response();
        }

        let reply = (request.parse)(response);
        // PROTOCOL_INFO needs no authentication, so its success does not show that the broker accepts this client's
        // credentials.
        if reply.is_ok() && request.name != ProtocolInfo::NAME {
            self.context.handshake.served();
        }
        reply.map_err(|error| match error {
            ReplyError::Broker(error) => self.context.on_error(&self.address, error),
            invalid => {
                self.poison();
                self.context.corrupt(&self.address, invalid)
            }
        })
    }

    /// Counts a malformed response and closes the connection.
    pub(crate) fn poison(&self) {
        let _ = self.liveness.failure.set(RequestError::Unsent(format!("{}: {POISONED}", self.address)));
        let was_dead = self.dead.swap(true, Ordering::AcqRel);
        if !was_dead {
            self.context.health.corrupt_frame();
        }
    }

    /// Sends a request without waiting for the response.
    pub(crate) fn send<R: Request>(&self, request: &R) {
        let call = QueuedRequest {
            command: request.clone().into(),
            timeout: Duration::from_millis(500),
            since: Instant::now(),
            conditions: Conditions::default(),
            responder: None,
        };
        let _ = self.calls.send(call);
    }
}
