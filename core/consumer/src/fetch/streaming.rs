//! The fetch loop that reads a stream.
//!
//! Brokers stream a backlog at one frame per 100 ms, and never wait for the application. A frame therefore has room for
//! a producer's whole batch, which by default is 1 to 2 MiB while memory is plentiful. A larger batch takes 100 ms for
//! each further frame.
//!
//! A keep-alive shows that the stream has caught up only after a frame that was not full, and never with an ownership
//! token.

use std::sync::atomic::Ordering;

use cursus_wire::{
    Meaning,
    command::{Fenced, Stream as Request},
    reply::StreamFrame,
};
use tokio::time::{Duration, Instant, timeout};

use super::fetcher::{End, Fetcher};
use super::{download::Download, mismatch::wrong_partition, sizing::MIN_FRAME_RECORDS};
use crate::delivery::Demand;
use crate::transport::{MAX_STREAM_SILENCE, RequestError, StreamPermit};

/// This many full frames in a row indicate a backlog, which fetch requests drain faster: a broker streams at most half as
/// fast, and once no more records are appended, only one frame per 100 ms.
const BACKLOG_FRAMES: u32 = 3;

/// A frame that takes longer than this to begin was not part of a backlog, but waited for its records to be written.
const MAX_BACKLOG_PAUSE: Duration = Duration::from_millis(250);

/// Frames count as a backlog only if the broker pauses this long between them.
const MIN_PACED_PAUSE: Duration = Duration::from_millis(20);

/// A stream's records per frame are fixed when it opens. After a frame of more than this many bytes, the stream is
/// reopened with fewer.
const OVERSIZED_FRAME: usize = 16 << 20;

pub(super) async fn run(fetcher: &mut Fetcher, permit: &StreamPermit) -> End {
    match read(fetcher, permit).await {
        Ok(end) => end,
        Err(error) if error.means(&Meaning::NoStreamLeft) => fetcher.no_stream(error.to_string()),
        Err(RequestError::Broker(error)) => End::Rejected(error),
        Err(_) if permit.is_blackholed() && fetcher.has_succeeded => End::Restart,
        // The broker's streams may be slow to start, so the next one would fail too.
        Err(error) if permit.is_blackholed() => End::NoStream { fallback: None, reason: error.to_string() },
        // The broker has given up on a full socket. A new stream would fill one again.
        Err(RequestError::Withdrawn(_)) => End::Backlog,
        Err(error) => End::Lost(error.to_string()),
    }
}

async fn read(fetcher: &mut Fetcher, permit: &StreamPermit) -> Result<End, RequestError> {
    let frame_bytes = fetcher.delivery.intake.frame_bytes(&fetcher.partition);
    let records = fetcher.sizer.frame_records(frame_bytes);
    let is_guess = !fetcher.sizer.knows_record_size();
    let request = Request {
        topic: fetcher.partition.topic.clone(),
        partition: fetcher.partition.partition,
        member: fetcher.member.clone(),
        group: fetcher.group(),
        generation: Some(fetcher.generation),
        isolation: Some(fetcher.isolation),
        batch: Some(records),
        offset: Some(fetcher.position),
    };

    // A broker at its connection limit leaves new connections unanswered. So if the connection for fetch requests was
    // kept (`fallback`), wait only briefly for the stream before going back to it.
    let time = if fetcher.fallback.is_some() { fetcher.hedge_delay } else { Duration::MAX };
    let request = Fenced(request, fetcher.tokens.clone());
    let control = fetcher.control_connection();
    let open = async {
        let stream = permit.open(&request).await?;
        let verified = fetcher.on_connected().await;
        Ok::<_, RequestError>((stream, verified))
    };
    let mut stream = match timeout(time, open).await {
        Ok(opened) => match opened? {
            (stream, Ok(())) => stream,
            (_, Err(end)) => return Ok(end),
        },
        Err(_) => return Ok(fetcher.no_stream(format!("no connection for a stream within {time:?}"))),
    };

    let mut full = 0;
    Ok(loop {
        let waiting_since = Instant::now();
        let head = stream.next_head().await;
        let pause = waiting_since.elapsed();
        if head.is_err() && pause >= MAX_STREAM_SILENCE {
            fetcher.sizer.on_silence(records);
        }
        let head = head?;
        if head.is_empty() {
            permit.idle.fetch_add(1, Ordering::Relaxed);
        } else {
            let was_idle = permit.idle.swap(0, Ordering::Relaxed) > 0;
            if was_idle {
                fetcher.delivery.statistics.on_records_announced(&fetcher.partition);
            }
        }

        let download = Download::new(fetcher.health.clone());
        let bytes = head.memory() as u64;
        download.on_head(head);
        if fetcher.sizer.rejects_first_frame(records, bytes) {
            break End::Restart;
        }
        let mut demand = Demand::Frame(bytes);
        if !head.is_empty() && fetcher.delivery.intake.is_too_far_ahead(&fetcher.partition, bytes) {
            // The application has fallen behind. Leave now, before the broker fills the socket with further frames.
            if records > MIN_FRAME_RECORDS {
                break End::Backlog;
            }
            // With records this large, verifying a new connection costs as much as a frame. Wait as a fetch would.
            demand = Demand::Fetch { records: 1, record_bytes: bytes };
        }

        // The payload stays in the socket until memory is available, which applies backpressure.
        let reservation = match fetcher.reserve(demand, control.lost()).await {
            Ok(reservation) => reservation,
            Err(end) => break end,
        };
        // Responses that exceed their reservations may have taken the memory meanwhile.
        let arrival = reservation.arrival();
        tokio::select! {
            biased;
            () = arrival.admit(bytes) => {}
            () = control.lost() => break End::Restart,
        }

        let frame = stream.next().await;
        if matches!(frame, Ok(StreamFrame::Close(_)) | Err(RequestError::Broker(_))) {
            download.on_no_records();
        }
        drop(download);

        match frame? {
            StreamFrame::KeepAlive => {
                fetcher.on_response();
                // Keep-alives have a timer of their own, so they also arrive between the frames of a backlog. A stream
                // with an ownership token also sends them while a transaction holds back its records.
                if full == 0 && fetcher.tokens.is_empty() {
                    fetcher.on_caught_up(waiting_since);
                } else if full == 0 {
                    fetcher.delivery.statistics.on_keep_alive(&fetcher.partition, fetcher.position);
                }
                if full == 0 {
                    fetcher.find_missing_offsets(fetcher.position, waiting_since).await;
                }
            }
            StreamFrame::Records(batch) => {
                if let Some(problem) = wrong_partition(&fetcher.partition, &batch) {
                    break End::Lost(format!("{}: {problem}", stream.poison()));
                }
                if let Err(end) = fetcher.verify_records(&batch).await {
                    break end;
                }
                fetcher.on_response();
                if !(MIN_PACED_PAUSE..=MAX_BACKLOG_PAUSE).contains(&pause) {
                    full = 0;
                }
                full = if batch.len() >= records as usize { full + 1 } else { 0 };
                // The frame may have waited in the socket for any time.
                fetcher.find_gap_after(&batch, records, None).await;
                if fetcher.push(batch, reservation).is_err() {
                    break End::Stale;
                }

                // Another frame follows a full one. In a flood, leaving before the broker sends it saves its download.
                let is_flood = || fetcher.delivery.intake.is_flood(&fetcher.partition, bytes);
                let may_leave_early = full > 0 && records > MIN_FRAME_RECORDS;
                if full == BACKLOG_FRAMES || (may_leave_early && is_flood()) {
                    break End::Backlog;
                }

                let frame_bytes = fetcher.delivery.intake.frame_bytes(&fetcher.partition);
                let is_oversized = head.memory() > OVERSIZED_FRAME && fetcher.sizer.records() < records;
                if fetcher.sizer.outgrew(records, is_guess, frame_bytes) || is_oversized {
                    break End::Restart;
                }
            }
            StreamFrame::Close(close) => break End::Closed { close, records },
        }
    })
}
