//! The task behind a link: it connects, writes requests as they come, and hands each reply to whoever waits for it.

use std::collections::VecDeque;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use cursus_net::BoxFuture;
use tokio::io::AsyncWriteExt;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until, timeout};
use tokio_util::sync::DropGuard;

use super::address::Address;
use super::call::{Admit, Answer, Call, CallError, LinkContext};
use super::codec::{Correlation, Response};
use super::connection::{Connection, describe};
use super::dialer::connect;
use super::liveness::Liveness;

/// A larger response to a cancelled request is discarded unread, because no memory is reserved for it. A smaller one may be
/// an error that the membership needs to see.
const LARGEST_ERROR: usize = 16 << 10;

/// How many cancelled requests in a row may be in flight on a connection.
const MAX_CANCELLED: usize = 3;

impl Call {
    /// Whether anybody would care if it were written.
    fn matters(&self) -> bool {
        self.answer.as_ref().is_none_or(|answer| !answer.is_closed())
    }

    fn refuse(self, error: CallError) {
        if let Some(answer) = self.answer {
            let _ = answer.send(Err(error));
        }
    }
}

pub(super) async fn drive(
    address: Address,
    context: Arc<LinkContext>,
    calls: mpsc::UnboundedReceiver<Call>,
    dead: Arc<AtomicBool>,
    liveness: Arc<Liveness>,
    ready: DropGuard,
) {
    let mut driven = Driven { calls, open: true, waiting: VecDeque::new(), pending: VecDeque::new() };
    let end = match driven.connect(&address, &context).await {
        Ok(mut connection) => {
            connection.tell(&liveness);
            drop(ready);
            let end = driven.exchange(&mut connection, &address, &context, &dead).await;
            if matches!(end, End::Failed(_)) {
                context.health.connection_lost();
            }
            end
        }
        Err(end) => end,
    };
    let condemned = dead.swap(true, Ordering::AcqRel);
    driven.calls.close();
    driven.waiting.extend(std::iter::from_fn(|| driven.calls.try_recv().ok()));
    let (in_flight, unsent) = match end {
        End::Unused => return,
        End::Backpressure => {
            let error =
                CallError::Withdrawn(format!("{address}: the broker closed the connection during backpressure"));
            (error.clone(), error)
        }
        End::Failed(why) => {
            // An idle connection that the broker closed has lost nothing.
            if driven.pending.len() + driven.waiting.len() > 0 && !condemned {
                context.health.reconnect();
            }
            let why = format!("{address}: {why}");
            (CallError::Lost(why.clone()), CallError::Unsent(why))
        }
    };
    for answer in driven.pending.into_iter().filter_map(|pending| pending.answer) {
        let _ = answer.send(Err(in_flight.clone()));
    }
    for call in driven.waiting {
        call.refuse(unsent.clone());
    }
}

/// What the task of a link has to do.
struct Driven {
    calls: mpsc::UnboundedReceiver<Call>,
    /// Somebody holds the link, and may ask more.
    open: bool,
    /// Not written yet.
    waiting: VecDeque<Call>,
    /// Written and not answered.
    pending: VecDeque<Pending>,
}

struct Pending {
    request_id: u64,
    written: Instant,
    time: Duration,
    room: Room,
    answer: Option<Answer>,
}

/// Where a reply stands with what it has to be admitted by.
enum Room {
    /// Its length isn't known yet.
    Unasked(Admit),
    Waiting(BoxFuture<'static, ()>),
    Free,
}

enum End {
    /// Nobody holds the link any more.
    Unused,
    /// The broker closed the connection while a fetch response waited for memory.
    Backpressure,
    Failed(String),
}

impl End {
    fn from_error(connection: &Connection, error: &io::Error) -> Self {
        if connection.is_dropped_for_backpressure(error) { Self::Backpressure } else { Self::Failed(describe(error)) }
    }
}

enum Received {
    /// A response was admitted or discarded, so the timeouts have changed.
    Nothing,
    /// The response to the request at this index of those in flight.
    Response(usize, Response),
    Unsolicited,
}

impl Driven {
    /// Connects. Requests that come meanwhile wait, each for as long as it may.
    async fn connect(&mut self, address: &Address, context: &LinkContext) -> Result<Connection, End> {
        let mut connecting = pin!(connect(address, context));
        loop {
            let expires = self.waiting.iter().map(|call| call.since + call.time).min();
            tokio::select! {
                biased;
                connected = &mut connecting => return connected.map_err(End::Failed),
                call = self.calls.recv(), if self.open => match call {
                    Some(call) => self.waiting.push_back(call),
                    None => self.open = false,
                },
                () = sleep_until(expires.unwrap_or_else(Instant::now)), if expires.is_some() => self.expire(address),
            }
            if !self.open && !self.waiting.iter().any(Call::matters) {
                return Err(End::Unused);
            }
        }
    }

    /// Ends what has waited for too long to be written: it never will be.
    fn expire(&mut self, address: &Address) {
        let now = Instant::now();
        for call in std::mem::take(&mut self.waiting) {
            if call.since + call.time > now {
                self.waiting.push_back(call);
            } else {
                call.refuse(CallError::Unsent(format!("{address}: nobody answers there in time")));
            }
        }
    }

    async fn exchange(
        &mut self,
        connection: &mut Connection,
        address: &Address,
        context: &LinkContext,
        dead: &AtomicBool,
    ) -> End {
        loop {
            if dead.load(Ordering::Acquire) {
                return End::Failed("closed after a reply that made no sense".to_owned());
            }
            if !self.is_stalled()
                && let Some(call) = self.waiting.pop_front()
            {
                match self.write(connection, call).await {
                    Ok(()) => continue,
                    Err(end) => return end,
                }
            }
            if !self.open && !self.pending.iter().any(|pending| pending.answer.as_ref().is_none_or(|a| !a.is_closed()))
            {
                // The last handle is gone, and every caller was cancelled. A dropped consumer's LEAVE_GROUP has been
                // answered by now: closing earlier could make the broker cancel it.
                let _ = connection.socket.shutdown().await;
                return End::Unused;
            }
            let late = self.pending.front().and_then(|oldest| connection.deadline(oldest.written, oldest.time));
            tokio::select! {
                biased;
                received = receive(connection, &mut self.pending) => match received {
                    Ok(Received::Nothing) => {}
                    // An earlier response has turned out to be corrupt.
                    Ok(_) if dead.load(Ordering::Acquire) => {}
                    Ok(Received::Response(index, response)) => {
                        let answer = self.pending.remove(index).and_then(|pending| pending.answer);
                        if let Some(Err(Ok(unheard))) = answer.map(|answer| answer.send(Ok(response))) {
                            context.unheard(unheard);
                        }
                    }
                    Ok(Received::Unsolicited) => {
                        let why = "the broker sent a reply to no request";
                        context.health.unasked(&format!("{address}: {why}"));
                        return End::Failed(why.to_owned());
                    }
                    Err(error) => return End::from_error(connection, &error),
                },
                call = self.calls.recv(), if self.open => match call {
                    Some(call) => self.waiting.push_back(call),
                    None => self.open = false,
                },
                () = sleep_until(late.unwrap_or_else(Instant::now)), if late.is_some() => {
                    let oldest = self.pending.front().and_then(|oldest| connection.deadline(oldest.written, oldest.time));
                    // It is arriving, or waits for us.
                    if oldest.is_some_and(|late| late <= Instant::now()) {
                        return End::Failed("no answer in time".to_owned());
                    }
                }
            }
        }
    }

    /// Whether the last requests in flight were all cancelled before the broker answered. Further requests then wait here
    /// instead of in the socket, where they could no longer be cancelled.
    fn is_stalled(&self) -> bool {
        let is_cancelled = |pending: &&Pending| pending.answer.as_ref().is_some_and(Answer::is_closed);
        self.open && self.pending.iter().rev().take_while(is_cancelled).nth(MAX_CANCELLED - 1).is_some()
    }

    async fn write(&mut self, connection: &mut Connection, call: Call) -> Result<(), End> {
        if !call.matters() {
            return Ok(());
        }
        if call.since.elapsed() >= call.time {
            call.refuse(CallError::Unsent("it waited too long to be sent".to_owned()));
            return Ok(());
        }
        if call.conditions.still.as_ref().is_some_and(|still| !still.may_be_written()) {
            call.refuse(CallError::Withdrawn("it was no longer right when it could be sent".to_owned()));
            return Ok(());
        }
        let (request_id, frame) = match connection.encode(&call.command) {
            Ok(encoded) => encoded,
            Err(error) => {
                call.refuse(CallError::Refused(error));
                return Ok(());
            }
        };
        let room = call.conditions.admit.map_or(Room::Free, Room::Unasked);
        self.pending.push_back(Pending {
            request_id,
            written: Instant::now(),
            time: call.time,
            room,
            answer: call.answer,
        });
        match timeout(call.time, connection.write(&frame)).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => return Err(End::from_error(connection, &error)),
            Err(_) => return Err(End::Failed("the broker takes no more requests".to_owned())),
        }
        if let Some(pending) = self.pending.back_mut() {
            pending.written = Instant::now();
        }
        Ok(())
    }
}

/// Advances the next response by one step. Cancel safe.
async fn receive(connection: &mut Connection, in_flight: &mut VecDeque<Pending>) -> io::Result<Received> {
    let head = connection.next_head().await?;
    let is_answered = |pending: &Pending| {
        [Correlation::InOrder, Correlation::Request(pending.request_id)].contains(&head.correlation)
    };
    let Some(index) = in_flight.iter().position(is_answered) else { return Ok(Received::Unsolicited) };
    let Pending { room, answer, .. } = &mut in_flight[index];
    if let Room::Unasked(admit) = room {
        *room = Room::Waiting(admit(head.memory()));
    }
    if let Room::Waiting(admitted) = room {
        connection.pause();
        tokio::select! {
            biased;
            () = admitted => {}
            // Nobody keeps it.
            () = closed(answer) => {}
        }
        connection.resume();
        *room = Room::Free;
        return Ok(Received::Nothing);
    }
    if answer.as_ref().is_some_and(Answer::is_closed) && head.memory() > LARGEST_ERROR {
        connection.discard_frame();
        in_flight.remove(index);
        return Ok(Received::Nothing);
    }
    Ok(Received::Response(index, connection.read_frame().await?))
}

async fn closed(answer: &mut Option<Answer>) {
    if let Some(answer) = answer {
        answer.closed().await;
    }
}
