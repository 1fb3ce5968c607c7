//! Serves STREAM: pushes batches as records arrive, and sends keep-alives.

use std::io;
use std::time::Duration;

use crate::watch;

use super::connection::{Connection, Reader, closed_before};
use super::framing::{Framing, Message};
use crate::commands::{StreamEnd, StreamRequest, read_stream, v2};
use crate::state::OpenStream;
use crate::state::faults::ReplyFault;

/// The interval between empty keep-alive frames, which are sent even while records flow.
const KEEPALIVE: Duration = Duration::from_secs(5);

/// The interval at which a real broker polls a stream's partition. A Wire v1 stream sends its first keep-alive after
/// this time, and an idle Wire v2 stream looks up the committed offset at this interval.
const TICK: Duration = Duration::from_millis(100);

/// Runs a stream until it ends. If this broker already has a stream of the same topic, partition and group, that older
/// stream is closed with the reason `replaced`.
pub(super) async fn run(
    connection: &Connection,
    reader: Reader,
    framing: Framing,
    request: StreamRequest,
    mut reply_fault: ReplyFault,
) -> io::Result<()> {
    let (close_sender, mut ended) = watch::channel(None);
    let key = (connection.broker, format!("{}:{}:{}", request.topic, request.partition, request.group));
    let stream = OpenStream { connection: connection.id, close: close_sender };
    let replaced = connection.shared.change(|state| state.streams.insert(key.clone(), stream));
    if let Some(OpenStream { close, .. }) = replaced {
        close.send_replace(Some("replaced".to_owned()));
    }

    let done = flow(connection, reader, framing, &request, &mut ended, &mut reply_fault).await;
    connection.shared.change(|state| {
        if state.streams.get(&key).is_some_and(|stream| stream.connection == connection.id) {
            state.streams.remove(&key);
        }
    });
    done
}

async fn flow(
    connection: &Connection,
    mut reader: Reader,
    framing: Framing,
    request: &StreamRequest,
    ended: &mut watch::Receiver<Option<String>>,
    reply_fault: &mut ReplyFault,
) -> io::Result<()> {
    let StreamRequest { topic, partition, log_handle, .. } = request;
    let mut position = request.start;
    let mut end = log_handle.watch_end();
    let context = connection.context();
    let is_v2 = connection.shared.options.is_v2();
    let first_keepalive = if is_v2 { KEEPALIVE } else { TICK };
    let poll = if is_v2 { TICK } else { KEEPALIVE };
    let close = |reason: String| {
        let text = format!("STREAM_CONTROL type=CLOSE reason={reason}");
        connection.send(framing, Message::StreamEnd(text), ReplyFault::default())
    };
    let mut keepalive = connection.shared.clock.now() + first_keepalive;
    let mut next_frame = connection.shared.clock.now();
    let drain = connection.running.drain.clone();

    loop {
        let reason = ended.borrow_and_update().clone();
        if let Some(reason) = reason {
            return close(format!("{reason} offset={position}")).await;
        }
        // A broker that shuts down ends its streams without a close frame.
        if drain.is_cancelled() {
            return Ok(());
        }

        let now = connection.shared.clock.now();
        if now >= keepalive {
            // Skip the keep-alives that were missed during a pause or a clock advance.
            let missed = now >= keepalive + KEEPALIVE;
            keepalive = if missed { now } else { keepalive } + KEEPALIVE;
            connection.send(framing, Message::Raw(Vec::new()), ReplyFault::default()).await?;
        }
        if now < next_frame {
            if closed_before(&connection.shared.clock, &mut reader, keepalive.min(next_frame)).await {
                return Ok(());
            }
            continue;
        }

        drop(end.borrow_and_update());
        let read =
            if is_v2 { v2::read_stream(&context, request, position).await } else { read_stream(request, position) };
        let slices = match read {
            Ok(slices) => slices,
            Err(StreamEnd::Error) => return close(format!("error offset={position}")).await,
            Err(StreamEnd::OutOfRange { requested, earliest, latest }) => {
                let bounds = format!("requested={requested} earliest={earliest} latest={latest}");
                return close(format!("offset_out_of_range offset={position} {bounds}")).await;
            }
        };

        position = slices.next;
        if slices.count > 0 {
            let Ok(head) = context.layout().batch_head(topic, *partition, &slices) else {
                // The batch exceeds the frame limit, so the stream can make no progress.
                return close(format!("error offset={position}")).await;
            };
            connection.send(framing, Message::Batch(head, slices.bytes), std::mem::take(reply_fault)).await?;
            next_frame = now + connection.shared.read(|state| state.stream_pace);
            continue;
        }
        tokio::select! {
            biased;
            Ok(()) = ended.changed() => {}
            () = drain.cancelled() => {}
            // This cannot fail, because the partition log owns the sender.
            _ = end.changed() => {}
            closed = closed_before(&connection.shared.clock, &mut reader, keepalive.min(now + poll)) => {
                if closed {
                    return Ok(());
                }
            }
        }
    }
}
