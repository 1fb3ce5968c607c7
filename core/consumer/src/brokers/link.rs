//! One connection to one broker, for those who ask there: whoever waits gets a reply, or the reason why there will be none. What
//! drives it is in `driving`. A link that failed once is dead: what else its connection holds can't be trusted.

use std::any::TypeId;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use cursus_wire::reply::ProtocolInfo;
use cursus_wire::{Meaning, ReplyError, Request};
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::address::Address;
use super::call::{Call, CallError, Conditions, LinkContext};
use super::codec::parse;
use super::driving::drive;
use super::liveness::Liveness;

/// Requests that only locate brokers and topics. They succeed even if no advertised address is reachable.
const DISCOVERY: [&str; 6] = ["METADATA", "FIND_COORDINATOR", "LIST", "LIST_CLUSTER", "PROTOCOL_INFO", "HELP"];

/// A handle to a connection; cheap to clone. The connection closes when the last handle is gone.
#[derive(Clone)]
pub(crate) struct Link {
    address: Address,
    calls: mpsc::UnboundedSender<Call>,
    dead: Arc<AtomicBool>,
    liveness: Arc<Liveness>,
    /// Ends once the broker has answered here for the first time, or never will.
    ready: CancellationToken,
    context: Arc<LinkContext>,
}

impl Link {
    /// A link and the task that drives it. It connects at once; requests made before that wait.
    pub(crate) fn open(
        address: Address,
        context: Arc<LinkContext>,
    ) -> (Self, impl Future<Output = ()> + Send + 'static) {
        let (calls, incoming) = mpsc::unbounded_channel();
        let (dead, liveness, ready) = (Arc::default(), Arc::default(), CancellationToken::new());
        let link = Self { address: address.clone(), calls, dead, liveness, ready, context: Arc::clone(&context) };
        let (dead, liveness, ready) =
            (Arc::clone(&link.dead), Arc::clone(&link.liveness), link.ready.clone().drop_guard());
        (link, drive(address, context, incoming, dead, liveness, ready))
    }

    pub(crate) fn address(&self) -> &Address {
        &self.address
    }

    pub(crate) fn is_dead(&self) -> bool {
        self.dead.load(Ordering::Acquire)
    }

    /// Waits until the broker has answered here for the first time. False where it never will.
    pub(crate) async fn is_ready(&self) -> bool {
        self.ready.cancelled().await;
        !self.is_dead()
    }

    /// Ends once the connection has been silent for so long to somebody who has waited since then. From then on it is doubted.
    pub(crate) async fn silence(&self, since: Instant, long: Duration) {
        self.liveness.silence(since, long).await;
        self.doubt();
    }

    pub(crate) fn doubt(&self) {
        self.liveness.doubt();
    }

    /// Whether it was silent for too long, and still is: another is better. What waits here goes on waiting.
    pub(crate) fn is_doubted(&self) -> bool {
        self.liveness.is_doubted()
    }

    /// Whether something has come since then, or the connection was begun.
    pub(crate) fn is_heard_since(&self, then: Instant) -> bool {
        self.liveness.is_heard_since(then)
    }

    /// Sends a request and waits for its reply, for as long as the broker may be silent about any request, and as long more as it
    /// was itself asked to wait.
    pub(crate) async fn call<R: Request>(&self, request: &R, extra: Duration) -> Result<R::Reply, CallError> {
        self.call_within(request, self.context.request_timeout + extra, Conditions::default()).await
    }

    /// The same for another time, and under conditions. Where the broker is silent for longer, the link is dead: its reply could
    /// be taken for another's.
    pub(crate) async fn call_within<R: Request>(
        &self,
        request: &R,
        time: Duration,
        conditions: Conditions,
    ) -> Result<R::Reply, CallError> {
        let started = Instant::now();
        let result = self.round_trip(request, time, conditions).await;
        let outage = &self.context.health.outage;
        match &result {
            Ok(_) if !DISCOVERY.contains(&R::NAME) => outage.record_progress(),
            Err(CallError::Withdrawn(_)) => {}
            Err(CallError::Refused(error)) if error.meaning() == Meaning::Transient => {
                outage.record_failure(started, format!("{}: {error}", self.address));
            }
            Ok(_) | Err(CallError::Refused(_)) => outage.record_response(),
            Err(error) => outage.record_failure(started, error.to_string()),
        }
        result
    }

    async fn round_trip<R: Request>(
        &self,
        request: &R,
        time: Duration,
        conditions: Conditions,
    ) -> Result<R::Reply, CallError> {
        let command = request.clone().into();
        let (answer, answered) = oneshot::channel();
        let closed = || format!("the connection to {} is closed", self.address);
        let still = conditions.still.clone();
        let call = Call { command, time, since: Instant::now(), conditions, answer: Some(answer) };
        self.calls.send(call).map_err(|_| CallError::Unsent(closed()))?;
        let response = answered.await.unwrap_or_else(|_| Err(CallError::Lost(closed())))?;
        if let Some(still) = still {
            still.answered();
        }
        let reply = parse::<R::Reply>(response);
        // Anybody is told what the protocol is.
        if reply.is_ok() && TypeId::of::<R::Reply>() != TypeId::of::<ProtocolInfo>() {
            self.context.handshake.served();
        }
        reply.map_err(|error| match error {
            ReplyError::Broker(error) => self.context.refused(&self.address, error),
            nonsense => {
                self.condemn();
                self.context.corrupt(&self.address, nonsense)
            }
        })
    }

    /// Counts a reply that makes no sense, and gives the link up: what else it holds can't be trusted.
    pub(crate) fn condemn(&self) {
        if !self.dead.swap(true, Ordering::AcqRel) {
            self.context.health.corrupt_frame();
        }
    }

    /// Sends a request without waiting for anything. For the LEAVE of a consumer that is dropped.
    pub(crate) fn send<R: Request>(&self, request: &R) {
        let (command, time) = (request.clone().into(), Duration::from_millis(500));
        let call = Call { command, time, since: Instant::now(), conditions: Conditions::default(), answer: None };
        let _ = self.calls.send(call);
    }
}
