//! A queued request, and the conditions for sending it.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use cursus_net::BoxFuture;
use cursus_wire::Command;
use tokio::sync::oneshot;
use tokio::time::{Duration, Instant};

use crate::transport::error::RequestError;
use crate::transport::socket::{Head, Response};

pub(super) type Responder = oneshot::Sender<Result<Response, RequestError>>;

pub(super) struct QueuedRequest {
    pub(super) command: Command,
    /// The time limit for waiting in the queue, and separately for the broker's silence after the request is written.
    pub(super) timeout: Duration,
    pub(super) since: Instant,
    pub(super) conditions: Conditions,
    /// Sends the response to the caller. `None` for a fire-and-forget request.
    pub(super) responder: Option<Responder>,
}

impl QueuedRequest {
    /// False once the caller has cancelled the request.
    pub(super) fn is_wanted(&self) -> bool {
        self.responder.as_ref().is_none_or(|responder| !responder.is_closed())
    }

    pub(super) fn fail(self, error: RequestError) {
        if let Some(responder) = self.responder {
            let _ = responder.send(Err(error));
        }
    }
}

/// Conditions for writing a request and for reading its response.
#[derive(Default)]
pub(crate) struct Conditions {
    pub(crate) precondition: Option<Arc<Precondition>>,
    pub(crate) admit: Option<Admit>,
}

/// A check that runs just before a request is written, which can be long after it was queued. If the request is
/// repeated on a second connection, both copies share the check.
pub(crate) struct Precondition {
    holds: Box<dyn Fn() -> bool + Send + Sync>,
    /// How many copies of the request have been written and have no response yet.
    in_flight: AtomicUsize,
}

impl Precondition {
    pub(crate) fn new(holds: impl Fn() -> bool + Send + Sync + 'static) -> Self {
        Self { holds: Box::new(holds), in_flight: AtomicUsize::new(0) }
    }

    pub(super) fn may_be_written(&self) -> bool {
        let holds = (self.holds)();
        if holds {
            self.in_flight.fetch_add(1, Ordering::Relaxed);
        }
        holds
    }

    pub(in crate::transport) fn on_response(&self) {
        self.in_flight.fetch_sub(1, Ordering::Relaxed);
    }

    /// Whether any written copy of the request is unanswered. Such a copy may still take effect, whatever the responses
    /// to the other copies were.
    pub(crate) fn is_in_flight(&self) -> bool {
        self.in_flight.load(Ordering::Relaxed) > 0
    }
}

/// A function that waits until a response of the given size fits in the consumer's buffer. Until then the response
/// stays in the socket, which applies backpressure.
pub(crate) type Admit = Box<dyn Fn(Head) -> BoxFuture<'static, ()> + Send + Sync>;
