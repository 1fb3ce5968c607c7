//! A broker's connection: the steps of a request that both wire versions share, including injected faults.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use cursus_net::Socket;
use tokio::io::{AsyncReadExt, ReadHalf};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::framing::{Framing, Message};
use super::outbox::Outbox;
use crate::clock::Clock;
use crate::commands::incoming::Incoming;
use crate::commands::{self, Answer, Context, Session, StreamRequest};
use crate::shared::Shared;
use crate::state::Running;
use crate::state::faults::{Fault, ReplyFault};
use crate::watch;

/// How many bytes to reserve in the input buffer before each read.
pub(super) const READ: usize = 64 << 10;

pub(super) type Reader = ReadHalf<Box<dyn Socket>>;

pub(super) struct Connection {
    pub(super) shared: Arc<Shared>,
    pub(super) broker: usize,
    pub(super) id: u64,
    pub(super) running: Running,
    outgoing: Outbox,
}

/// How a connection continues after a reply.
pub(super) enum Next {
    Request,
    Close,
    /// The connection switches to streaming. The injected reply fault applies to the stream's first batch.
    Stream(StreamRequest, ReplyFault),
}

impl Connection {
    /// Creates a connection that writes to `socket`. Returns it with the socket's read half.
    pub(super) fn new(
        shared: Arc<Shared>,
        broker: usize,
        id: u64,
        running: Running,
        delay: watch::Receiver<Duration>,
        cut: CancellationToken,
        socket: Box<dyn Socket>,
    ) -> (Self, Reader) {
        let (reader, half) = tokio::io::split(socket);
        let outgoing = Outbox::new(shared.clone(), delay, cut, half);
        (Self { shared, broker, id, running, outgoing }, reader)
    }

    /// Runs a request loop while writing delayed replies, and flushes them when the loop ends.
    pub(super) async fn run(&self, requests: impl Future<Output = io::Result<()>>) -> io::Result<()> {
        let served = async {
            requests.await?;
            self.outgoing.delivered().await;
            Ok(())
        };
        tokio::select! {
            biased;
            ended = served => ended,
            Err(error) = self.outgoing.deliver() => Err(error),
        }
    }

    pub(super) fn context(&self) -> Context<'_> {
        Context { shared: &self.shared, broker: self.broker, drain: &self.running.drain }
    }

    /// Adds a request to the request log, waits while a test blocks it with a hold, and returns the faults injected for
    /// it. Returns `None` if the broker stops first.
    pub(super) async fn admit(&self, name: &str, line: &[u8]) -> Option<Fault> {
        let fault = self.shared.change(|state| {
            state.journal.note(self.broker, self.id, name, line);
            state.faults.next(name)
        });
        if let Some(gate) = &fault.hold {
            self.shared.change(|_| gate.reach());
            tokio::select! {
                biased;
                () = self.running.drain.cancelled() => return None,
                () = gate.pass() => {}
            }
        }
        Some(fault)
    }

    /// Executes a request, unless an injected error replaces it. An injected fault may also drop or replace the reply.
    pub(super) async fn execute(
        &self,
        session: &mut Session,
        request: Incoming<'_>,
        body: &Bytes,
        fault: &Fault,
    ) -> Answer {
        let error = |text: &String| Answer::Text(format!("ERROR: {text}"));
        if let Some(text) = &fault.error {
            return error(text);
        }
        let answer = commands::execute(&self.context(), session, request, body).await;
        if fault.lose {
            return Answer::Hangup;
        }
        fault.error_after.as_ref().map_or(answer, error)
    }

    pub(super) async fn reply(&self, framing: Framing, answer: Answer, reply_fault: ReplyFault) -> io::Result<Next> {
        let mut answers = VecDeque::from([answer]);
        while let Some(answer) = answers.pop_front() {
            match answer {
                Answer::Text(text) => self.send(framing, Message::Text(text), reply_fault).await?,
                Answer::Records(head, slices) => {
                    self.send(framing, Message::Batch(head, slices.bytes), reply_fault).await?;
                }
                Answer::Several(several) => answers.extend(several),
                Answer::Last(text) => {
                    self.send(framing, Message::Text(text), reply_fault).await?;
                    return Ok(Next::Close);
                }
                Answer::Hangup => return Ok(Next::Close),
                Answer::Stream(request) => return Ok(Next::Stream(request, reply_fault)),
            }
        }
        Ok(Next::Request)
    }

    pub(super) async fn send(&self, framing: Framing, message: Message, reply_fault: ReplyFault) -> io::Result<()> {
        let frame = framing.encode(message, reply_fault.corrupt)?;
        if reply_fault.repeat {
            self.outgoing.write(frame.clone()).await?;
        }
        self.outgoing.write(frame).await
    }
}

/// Discards input until the deadline or EOF. Returns true if the peer closed the connection.
pub(crate) async fn closed_before(clock: &Clock, socket: &mut Reader, until: Instant) -> bool {
    let mut ignored = [0; 1024];
    let closed = async { while matches!(socket.read(&mut ignored).await, Ok(read) if read > 0) {} };
    tokio::select! {
        biased;
        () = closed => true,
        () = clock.sleep_until(until) => false,
    }
}
