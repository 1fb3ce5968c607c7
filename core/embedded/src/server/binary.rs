//! The request loop of a Wire v2 connection. Any protocol violation closes the connection without a reply.
//!
//! Not implemented: the broker-wide limit of 256 MiB for requests in progress.

use std::io;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use cursus_wire::RecordBatch;
use cursus_wire::binary::frame::{self, Envelope, Header, Kind};
use cursus_wire::binary::request::Arguments;
use cursus_wire::binary::{CommandId, batch, negotiation};
use cursus_wire::compression::Compression;
use tokio::io::AsyncReadExt;

use super::connection::{Connection, Next, READ, Reader};
use super::framing::{Framing, Message};
use super::{stream, wrong_version};
use crate::commands::incoming::Incoming;
use crate::commands::{Answer, Session, v2};
use crate::state::faults::ReplyFault;

struct Input {
    reader: Reader,
    buffer: BytesMut,
}

impl Input {
    /// Reads more bytes; `None` at the end of the input.
    async fn fill(&mut self) -> Option<()> {
        self.buffer.reserve(READ);
        let count = self.reader.read_buf(&mut self.buffer).await.ok()?;
        (count > 0).then_some(())
    }

    /// Reads the next frame. Returns `None` if the frame is invalid, `timeout` passes, the input ends or the broker
    /// stops.
    async fn next(&mut self, connection: &Connection, timeout: Duration) -> Option<(Envelope, Bytes)> {
        let read = async {
            loop {
                if let Some(frame) = frame::take(&mut self.buffer).ok()? {
                    return Some(frame);
                }
                self.fill().await?;
            }
        };
        let clock = &connection.shared.clock;
        tokio::select! {
            biased;
            () = connection.running.drain.cancelled() => None,
            frame = read => frame,
            () = clock.sleep_until(clock.now() + timeout) => None,
        }
    }

    /// Detects a broken connection while a request executes. Reads the next frame's header, and completes only if the
    /// input ends first or the header is invalid.
    async fn broken(&mut self) {
        while self.buffer.len() < frame::HEADER {
            if self.fill().await.is_none() {
                break;
            }
        }
        if self.buffer.first_chunk().is_some_and(|header| Header::parse(header).is_ok()) {
            std::future::pending::<()>().await;
        }
    }
}

/// A decoded request frame.
struct Request {
    envelope: Envelope,
    /// A record batch, or the request's binary arguments converted to a text command line.
    body: Bytes,
}

impl Request {
    fn decode((envelope, payload): (Envelope, Bytes), compression: Compression) -> Option<Self> {
        if envelope.kind != Kind::Request || envelope.compression != compression {
            return None;
        }
        let is_batch = envelope.command == CommandId::PUBLISH && payload.starts_with(&batch::MAGIC);
        let body = if is_batch { payload } else { Arguments::decode(&payload).ok()?.to_line(envelope.command).into() };
        Some(Self { envelope, body })
    }

    fn incoming(&self) -> Incoming<'_> {
        if self.body.starts_with(&batch::MAGIC) {
            Incoming::Batch
        } else {
            Incoming::named(self.envelope.command.name(), &self.body)
        }
    }

    /// Whether this request publishes records without asking for an acknowledgement, and so gets no reply even if it
    /// fails.
    fn is_unacknowledged(&self) -> bool {
        match self.incoming() {
            Incoming::Batch => RecordBatch::parse_published(self.body.clone()).is_ok_and(|batch| batch.acks() == b"0"),
            Incoming::Command("PUBLISH", arguments) => v2::is_unacknowledged(arguments),
            _ => false,
        }
    }
}

/// Negotiates, then answers requests one at a time until either side closes the connection.
pub(super) async fn serve(connection: &Connection, reader: Reader) -> io::Result<()> {
    let mut input = Input { reader, buffer: BytesMut::new() };
    let Some(compression) = negotiate(connection, &mut input).await else {
        wrong_version::report(&connection.shared, &input.buffer);
        return Ok(());
    };

    let mut session = Session::default();
    loop {
        let frame = input.next(connection, connection.shared.options.idle_timeout).await;
        let Some(request) = frame.and_then(|frame| Request::decode(frame, compression)) else { return Ok(()) };
        let framing = Framing::Binary(request.envelope);
        let is_unacknowledged = request.is_unacknowledged();

        let permit = connection.running.requests.acquire().await;
        let handled = async {
            match execute(connection, &mut session, &request).await {
                (Answer::Text(_), _) if is_unacknowledged => Ok(Next::Request),
                (answer, reply_fault) => connection.reply(framing, answer, reply_fault).await,
            }
        };
        let can_cancel = !is_unacknowledged && request.envelope.command != CommandId::STREAM;
        let next = tokio::select! {
            biased;
            next = handled => next?,
            () = input.broken(), if can_cancel => Next::Close,
        };

        // Release the permit first, so that a stream does not count against the broker's limit on concurrent requests.
        drop(permit);
        match next {
            Next::Request => {}
            Next::Close => return Ok(()),
            Next::Stream(request, reply_fault) => {
                return stream::run(connection, input.reader, framing, request, reply_fault).await;
            }
        }
    }
}

/// Handles the negotiation that opens a connection, and returns the client's preferred compression. Faults injected for
/// NEGOTIATE apply; an injected error closes the connection.
async fn negotiate(connection: &Connection, input: &mut Input) -> Option<Compression> {
    let options = &connection.shared.options;
    let frame = input.next(connection, options.request_timeout.min(options.idle_timeout)).await;
    let (envelope, payload) = frame.filter(|(envelope, _)| envelope.kind == Kind::NegotiationRequest)?;
    let compression = *negotiation::decode_request(&payload).ok()?.first()?;

    let line = format!("NEGOTIATE version=2 compression={}", compression.name());
    let fault = connection.admit("NEGOTIATE", line.as_bytes()).await?;
    if fault.lose || fault.error.is_some() || fault.error_after.is_some() {
        return None;
    }
    let response = Message::Raw(negotiation::encode_response(compression));
    connection.send(Framing::Binary(envelope), response, fault.reply).await.ok()?;
    Some(compression)
}

/// Executes a request within the request timeout.
async fn execute(connection: &Connection, session: &mut Session, request: &Request) -> (Answer, ReplyFault) {
    let clock = &connection.shared.clock;
    let incoming = request.incoming();
    let deadline = clock.now() + connection.shared.options.request_timeout;
    let timed_out =
        |outcome| (Answer::Text(format!("ERROR: request_timeout outcome={outcome}")), ReplyFault::default());
    let line = if incoming == Incoming::Batch { &[][..] } else { &request.body };

    let fault = tokio::select! {
        biased;
        fault = connection.admit(incoming.name(), line) => fault,
        () = clock.sleep_until(deadline) => return timed_out("not_accepted"),
    };
    let Some(fault) = fault else { return (Answer::Hangup, ReplyFault::default()) };
    tokio::select! {
        biased;
        answer = connection.execute(session, incoming, &request.body, &fault) => (answer, fault.reply),
        // CONSUME is exempt from this timeout: it limits its own wait, and then replies with an empty batch.
        () = clock.sleep_until(deadline), if incoming.name() != "CONSUME" => timed_out("unknown"),
    }
}
