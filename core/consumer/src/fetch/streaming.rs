//! The fetch loop that reads a stream.

use std::sync::atomic::Ordering;

use cursus_wire::{Meaning, command::Stream as Request, extended::Fenced, reply::StreamFrame};
use tokio::time::{Duration, Instant, timeout};

use super::fetcher::{End, Fetcher, wrong_partition};
use crate::transport::{RequestError, StreamPermit};

/// This many consecutive full frames of at least [`MIN_BACKLOG_RECORDS`] indicate a backlog. Brokers stream small
/// records half as fast as they serve fetches; for large records there is no difference.
const BACKLOG_FRAMES: u32 = 8;
const MIN_BACKLOG_RECORDS: usize = 1_000;

/// A stream's records per frame are fixed when it opens. After a frame of more than this many bytes, the stream is
/// reopened with fewer.
const OVERSIZED_FRAME: usize = 16 << 20;

pub(super) async fn run(fetcher: &mut Fetcher, permit: &StreamPermit) -> End {
    match read(fetcher, permit).await {
        Ok(end) => end,
        Err(error) if error.means(&Meaning::NoStreamLeft) => fetcher.no_stream(error.to_string()),
        Err(RequestError::Broker(error)) => End::Rejected(error),
        Err(error) if permit.is_blackholed() || matches!(error, RequestError::Withdrawn(_)) => End::Restart,
        Err(error) => End::Lost(error.to_string()),
    }
}

async fn read(fetcher: &mut Fetcher, permit: &StreamPermit) -> Result<End, RequestError> {
    let records = fetcher.sizer.records();
    let request = Request {
        topic: fetcher.partition.topic.clone(),
        partition: fetcher.partition.partition,
        member: fetcher.member.clone(),
        group: fetcher.group.clone(),
        generation: Some(fetcher.generation),
        isolation: Some(fetcher.isolation),
        batch: Some(records),
        offset: Some(fetcher.position),
    };
    // A broker at its connection limit leaves new connections unanswered. So if the connection for fetch requests was
    // kept (`fallback`), wait only briefly for the stream before going back to it.
    let time = if fetcher.fallback.is_some() { fetcher.hedge_delay } else { Duration::MAX };
    let mut stream = match timeout(time, permit.open(&Fenced(request, fetcher.tokens.clone()))).await {
        Ok(stream) => stream?,
        Err(_) => return Ok(fetcher.no_stream(format!("no connection for a stream within {time:?}"))),
    };
    let mut full = 0;
    Ok(loop {
        let waiting_since = Instant::now();
        let head = stream.next_head().await?;
        if head.is_empty() {
            permit.idle.fetch_add(1, Ordering::Relaxed);
        } else {
            permit.idle.store(0, Ordering::Relaxed);
        }
        if fetcher.sizer.rejects_first_frame(head.memory() as u64) {
            break End::Restart;
        }
        // The payload stays in the socket until memory is available, which applies backpressure.
        let Ok(reservation) = fetcher.reserve(head.memory() as u64).await else { break End::Stale };
        match stream.next().await? {
            StreamFrame::KeepAlive => {
                fetcher.on_response();
                fetcher.on_caught_up(waiting_since);
            }
            StreamFrame::Records(batch) => {
                if let Some(problem) = wrong_partition(&fetcher.partition, &batch) {
                    break End::Lost(format!("{}: {problem}", stream.poison()));
                }
                fetcher.on_response();
                full = if batch.len() >= MIN_BACKLOG_RECORDS.max(records as usize) { full + 1 } else { 0 };
                if fetcher.push(batch, reservation).is_err() {
                    break End::Stale;
                }
                if full == BACKLOG_FRAMES && fetcher.may_switch() {
                    break End::Backlog;
                }
                if fetcher.sizer.outgrew(records)
                    || head.memory() > OVERSIZED_FRAME && fetcher.sizer.records() < records
                {
                    break End::Restart;
                }
            }
            StreamFrame::Close(close) => break End::Closed { close, records },
        }
    })
}
