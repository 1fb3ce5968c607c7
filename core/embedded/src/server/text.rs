//! The request loop of a Wire v1 connection.

use std::io;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use cursus_wire::compression::Compression;
use cursus_wire::frame;
use tokio::io::AsyncReadExt;
use tokio::time::Instant;

use super::connection::{Connection, Next, READ, Reader};
use super::framing::Framing;
use super::{stream, wrong_version};
use crate::clock::Clock;
use crate::commands::Session;
use crate::commands::incoming::{self, Incoming};

/// If a frame stays incomplete for this long, the broker discards it and treats the next bytes as a new frame.
const SPLIT_FRAME: Duration = Duration::from_secs(5);

/// Answers requests until either side closes the connection.
pub(super) async fn serve(connection: &Connection, mut reader: Reader) -> io::Result<()> {
    let mut session = Session::default();
    let mut buffer = BytesMut::new();
    let mut last_seen = connection.shared.clock.now();
    loop {
        // The idle timer starts when a request arrives and keeps running while it executes. A slow request can
        // therefore close the connection before pipelined requests are answered.
        let idle = last_seen + connection.shared.options.idle_timeout;
        if connection.shared.clock.now() >= idle {
            return Ok(());
        }

        let drain = connection.running.drain.clone();
        let body = tokio::select! {
            biased;
            () = drain.cancelled() => return Ok(()),
            body = next_frame(&connection.shared.clock, &mut reader, &mut buffer, idle) => body?,
        };
        let Some(body) = body else {
            wrong_version::report(&connection.shared, &buffer);
            return Ok(());
        };
        // A request with the wrong compression closes the connection.
        let body = match connection.shared.read(|state| state.access.compression) {
            Compression::None => body,
            compression => compression.decompress(&body)?.into(),
        };
        last_seen = connection.shared.clock.now();

        let request = Incoming::of(&body);
        let line = if request == Incoming::Batch { &[][..] } else { incoming::text(&body) };
        let Some(fault) = connection.admit(request.name(), line).await else { return Ok(()) };
        let answer = connection.execute(&mut session, request, &body, &fault).await;
        let framing = Framing::Text { structured: session.structured };
        match connection.reply(framing, answer, fault.reply).await? {
            Next::Request => {}
            Next::Close => return Ok(()),
            Next::Stream(request, reply_fault) => {
                return stream::run(connection, reader, framing, request, reply_fault).await;
            }
        }
    }
}

/// Reads the next frame's body. Returns `None` on EOF, on the idle timeout or for an oversized frame.
async fn next_frame(
    clock: &Clock,
    socket: &mut Reader,
    buffer: &mut BytesMut,
    idle: Instant,
) -> io::Result<Option<Bytes>> {
    let mut begun: Option<Instant> = None;
    loop {
        match frame::take(buffer) {
            Ok(Some(body)) => return Ok(Some(body)),
            Ok(None) => {}
            Err(_) => return Ok(None),
        }

        if buffer.is_empty() {
            begun = None;
        } else {
            begun.get_or_insert_with(|| clock.now());
        }
        let split = begun.map(|begun| begun + SPLIT_FRAME);
        let until = split.map_or(idle, |split| split.min(idle));
        buffer.reserve(READ);
        tokio::select! {
            biased;
            read = socket.read_buf(buffer) => {
                if read? == 0 {
                    return Ok(None);
                }
            }
            () = clock.sleep_until(until) => {
                if until >= idle {
                    return Ok(None);
                }
                buffer.clear();
            }
        }
    }
}
