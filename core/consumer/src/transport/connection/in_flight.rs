//! The task that drives one connection: it connects, writes queued requests, and matches responses to requests in
//! flight.

use std::collections::VecDeque;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use cursus_net::BoxFuture;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::DropGuard;

use super::request::{Admit, QueuedRequest, Responder};
use crate::address::Address;
use crate::channel::close_and_drain;
use crate::transport::dial::{TransportContext, connect};
use crate::transport::error::{RequestError, describe};
use crate::transport::socket::{Correlation, FramedSocket, Liveness, Response};

/// The size up to which the response to a cancelled request is still read, because it may be an error that the group
/// membership needs to see. A larger one is discarded unread, because no buffer memory is reserved for it.
const LARGEST_ERROR: usize = 16 << 10;

/// How many cancelled requests in a row may be in flight on a connection before further requests are held back.
const MAX_CANCELLED: usize = 3;

pub(super) const POISONED: &str = "closed after a malformed response";

pub(super) async fn drive(
    address: Address,
    context: Arc<TransportContext>,
    calls: mpsc::UnboundedReceiver<QueuedRequest>,
    dead: Arc<AtomicBool>,
    liveness: Arc<Liveness>,
    ready: DropGuard,
) {
    let mut queue = RequestQueue { calls, open: true, waiting: VecDeque::new(), pending: VecDeque::new() };
    // Signals the loss on return, when the connection is marked as dead and the pool no longer hands it out.
    let _lost;
    let end = match queue.connect(&address, &context).await {
        Ok(mut connection) => {
            connection.report_to(&liveness);
            _lost = liveness.lost.clone().drop_guard();
            drop(ready);
            let end = queue.exchange(&mut connection, &address, &context, &dead).await;
            if matches!(end, End::Failed(_)) {
                context.health.sightings.on_disconnect();
            }
            end
        }
        Err(end) => end,
    };

    let (in_flight, unsent) = match &end {
        // No handle is left to send a request.
        End::Unused => return,
        End::Backpressure => {
            let error = RequestError::Withdrawn(format!(
                "{address}: the broker closed the connection after this consumer had paused reading from it (backpressure)"
            ));
            (error.clone(), error)
        }
        End::Failed(reason) => {
            let reason = format!("{address}: {reason}");
            (RequestError::Lost(reason.clone()), RequestError::Unsent(reason))
        }
    };
    let _ = liveness.failure.set(unsent.clone());
    let is_poisoned = dead.swap(true, Ordering::AcqRel);
    queue.waiting.extend(close_and_drain(queue.calls).await);

    // Count the failure only if requests were affected: an idle connection that the broker closed has lost nothing.
    let has_requests = !queue.pending.is_empty() || !queue.waiting.is_empty();
    if matches!(end, End::Failed(_)) && has_requests && !is_poisoned {
        context.health.reconnect();
    }

    for responder in queue.pending.into_iter().filter_map(|pending| pending.responder) {
        let _ = responder.send(Err(in_flight.clone()));
    }
    for call in queue.waiting {
        call.fail(unsent.clone());
    }
}

struct RequestQueue {
    calls: mpsc::UnboundedReceiver<QueuedRequest>,
    /// A handle to the connection still exists.
    open: bool,
    /// The requests that have not been written yet.
    waiting: VecDeque<QueuedRequest>,
    /// The requests that have been written and await their response.
    pending: VecDeque<InFlight>,
}

struct InFlight {
    request_id: u64,
    written: Instant,
    timeout: Duration,
    admission: MemoryGrant,
    responder: Option<Responder>,
}

impl InFlight {
    /// Whether the caller has stopped waiting. A fire-and-forget request is never cancelled.
    fn is_cancelled(&self) -> bool {
        self.responder.as_ref().is_some_and(Responder::is_closed)
    }
}

/// Whether buffer memory has been reserved for a response, so that it may be read from the socket.
enum MemoryGrant {
    /// The response's header has not arrived, so the amount of memory to reserve is not known yet.
    NotRequested(Admit),
    Waiting(BoxFuture<'static, ()>),
    Granted,
}

enum End {
    /// All handles to the connection were dropped.
    Unused,
    /// The broker closed the connection while a fetch response waited for memory.
    Backpressure,
    Failed(String),
}

impl End {
    fn from_error(connection: &FramedSocket, error: &io::Error) -> Self {
        if connection.is_dropped_for_backpressure(error) { Self::Backpressure } else { Self::Failed(describe(error)) }
    }
}

enum Received {
    /// No response is complete, but memory was reserved for one or one was discarded, so the timeouts must be
    /// recomputed.
    Nothing,
    /// The response to the request at this index of those in flight.
    Response(usize, Response),
    Unsolicited,
}

impl RequestQueue {
    /// Connects, queueing the requests that arrive meanwhile.
    async fn connect(&mut self, address: &Address, context: &TransportContext) -> Result<FramedSocket, End> {
        let mut connecting = pin!(connect(address, context));
        loop {
            let expires = self.waiting.iter().map(|call| call.since + call.timeout).min();
            tokio::select! {
                biased;
                connected = &mut connecting => return connected.map_err(End::Failed),
                call = self.calls.recv(), if self.open => match call {
                    Some(call) => self.waiting.push_back(call),
                    None => self.open = false,
                },
                () = sleep_until(expires.unwrap_or_else(Instant::now)), if expires.is_some() => self.expire(address),
            }
            if !self.open && !self.waiting.iter().any(QueuedRequest::is_wanted) {
                return Err(End::Unused);
            }
        }
    }

    /// Fails the queued requests that have timed out.
    fn expire(&mut self, address: &Address) {
        let now = Instant::now();
        for call in std::mem::take(&mut self.waiting) {
            if call.since + call.timeout > now {
                self.waiting.push_back(call);
            } else {
                call.fail(RequestError::Unsent(format!("{address}: timed out waiting for a connection")));
            }
        }
    }

    async fn exchange(
        &mut self,
        connection: &mut FramedSocket,
        address: &Address,
        context: &TransportContext,
        dead: &AtomicBool,
    ) -> End {
        loop {
            if dead.load(Ordering::Acquire) {
                return End::Failed(POISONED.to_owned());
            }
            if !self.is_stalled()
                && let Some(call) = self.waiting.pop_front()
            {
                match self.write(connection, call).await {
                    Ok(()) => continue,
                    Err(end) => return end,
                }
            }
            if !self.open && self.pending.iter().all(InFlight::is_cancelled) {
                // The last handle is gone and no caller awaits a response, so close the connection. Fire-and-forget
                // requests, such as a dropped consumer's LEAVE_GROUP, have been answered by now; closing earlier could
                // make the broker cancel them.
                connection.shut_down().await;
                return End::Unused;
            }

            let late = self.deadline(connection);
            tokio::select! {
                biased;
                received = receive(connection, &mut self.pending) => match received {
                    Ok(Received::Nothing) => {}
                    // Drop this response: an earlier one turned out to be corrupt, so the connection is about to close.
                    Ok(_) if dead.load(Ordering::Acquire) => {}
                    Ok(Received::Response(index, response)) => self.respond(index, response, context),
                    Ok(Received::Unsolicited) => {
                        let reason = "the broker sent a reply to no request";
                        context.health.unsolicited(&format!("{address}: {reason}"));
                        return End::Failed(reason.to_owned());
                    }
                    Err(error) => return End::from_error(connection, &error),
                },
                call = self.calls.recv(), if self.open => match call {
                    Some(call) => self.waiting.push_back(call),
                    None => self.open = false,
                },
                () = sleep_until(late.unwrap_or_else(Instant::now)), if late.is_some() => {
                    // Check the oldest request's deadline again, because arriving bytes or backpressure may have
                    // postponed it since this timer was set.
                    if self.deadline(connection).is_some_and(|late| late <= Instant::now()) {
                        return End::Failed("timed out waiting for a response".to_owned());
                    }
                }
            }
        }
    }

    /// Passes a response to the caller of the request at this index of those in flight.
    fn respond(&mut self, index: usize, response: Response, context: &TransportContext) {
        let Some(InFlight { responder: Some(responder), .. }) = self.pending.remove(index) else { return };
        let sent = responder.send(Ok(response));
        if let Err(Ok(unwanted)) = sent {
            context.report_late_error(unwanted);
        }
    }

    fn deadline(&self, connection: &FramedSocket) -> Option<Instant> {
        self.pending.front().and_then(|oldest| connection.deadline(oldest.written, oldest.timeout))
    }

    /// Whether the last `MAX_CANCELLED` requests in flight were all cancelled before the broker answered. Further
    /// requests then stay in the `waiting` queue, because they could no longer be cancelled once written to the socket.
    fn is_stalled(&self) -> bool {
        let mut cancelled = self.pending.iter().rev().take_while(|pending| pending.is_cancelled());
        self.open && cancelled.nth(MAX_CANCELLED - 1).is_some()
    }

    async fn write(&mut self, connection: &mut FramedSocket, call: QueuedRequest) -> Result<(), End> {
        if !call.is_wanted() {
            return Ok(());
        }
        if call.since.elapsed() >= call.timeout {
            call.fail(RequestError::Unsent("the request timed out before it was sent".to_owned()));
            return Ok(());
        }
        if let Some(precondition) = &call.conditions.precondition
            && !precondition.may_be_written()
        {
            call.fail(RequestError::Withdrawn("the request became stale before it was sent".to_owned()));
            return Ok(());
        }

        let (request_id, frame) = match connection.encode(&call.command) {
            Ok(encoded) => encoded,
            Err(error) => {
                call.fail(RequestError::Broker(error));
                return Ok(());
            }
        };
        let admission = call.conditions.admit.map_or(MemoryGrant::Granted, MemoryGrant::NotRequested);
        self.pending.push_back(InFlight {
            request_id,
            written: Instant::now(),
            timeout: call.timeout,
            admission,
            responder: call.responder,
        });
        connection.enqueue(frame).await.map_err(|error| End::from_error(connection, &error))
    }
}

/// Performs the next step of receiving a response: reserves memory for it, discards it or reads it. Cancel safe.
async fn receive(connection: &mut FramedSocket, in_flight: &mut VecDeque<InFlight>) -> io::Result<Received> {
    let head = connection.next_head().await?;
    let is_answered = |pending: &InFlight| {
        [Correlation::InOrder, Correlation::Request(pending.request_id)].contains(&head.correlation)
    };
    let Some(index) = in_flight.iter().position(is_answered) else { return Ok(Received::Unsolicited) };

    let InFlight { admission, responder, .. } = &mut in_flight[index];
    if let MemoryGrant::NotRequested(admit) = admission {
        *admission = MemoryGrant::Waiting(admit(head));
    }
    if let MemoryGrant::Waiting(admitted) = admission {
        connection.pause();
        tokio::select! {
            biased;
            () = admitted => {}
            // The request was cancelled, so its response needs no memory.
            () = closed(responder) => {}
        }
        connection.resume();
        *admission = MemoryGrant::Granted;
        return Ok(Received::Nothing);
    }

    if in_flight[index].is_cancelled() && head.memory() > LARGEST_ERROR {
        connection.discard_frame();
        in_flight.remove(index);
        return Ok(Received::Nothing);
    }
    Ok(Received::Response(index, connection.read_frame().await?))
}

async fn closed(responder: &mut Option<Responder>) {
    if let Some(responder) = responder {
        responder.closed().await;
    }
}
