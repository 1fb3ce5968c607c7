//! The fetch loop that uses CONSUME requests.

use std::time::Duration;

use cursus_wire::command::ListOffsets;
use tokio::time::{Instant, sleep};

use super::fetcher::{End, Fallback, Fetcher};
use super::request::{fetch, lost_while_paused};
use super::waiting::{SHORT_POLL_INTERVAL, Waiting};
use crate::transport::{Connection, ConnectionCheckout};
use crate::{delivery::Reservation, types::TopicPartition};

/// A waiting fetcher's connection is idle for at most three times as long. By default, brokers close it after a minute.
const KEEP_ALIVE: Duration = Duration::from_secs(15);

pub(super) async fn run(fetcher: &mut Fetcher, checkout: ConnectionCheckout) -> End {
    match fetch_until_caught_up(fetcher, checkout).await {
        Ok(checkout) => End::CaughtUp(Fallback { checkout, fetch_epoch: fetcher.fetch_epoch }),
        Err(end) => end,
    }
}

/// Returns the connection once a stream may take over.
async fn fetch_until_caught_up(
    fetcher: &mut Fetcher,
    mut checkout: ConnectionCheckout,
) -> Result<ConnectionCheckout, End> {
    if !checkout.connection.is_ready().await {
        return Err(no_connection(&checkout));
    }
    fetcher.on_connected().await?;

    let mut waiting = Waiting::new(fetcher.verifier.cx.pool.load(&fetcher.verifier.leader));
    // The read offset that the broker keeps for this connection. It starts below the fetch position if the broker has
    // not seen the last commit. A response that advances it is therefore progress, even if all its records are discarded.
    let mut cursor = 0;
    waiting.review_permit(fetcher, &mut checkout).await?;
    loop {
        let control = fetcher.control_connection();
        let before = fetcher.position;
        let reservation;
        (checkout, reservation) = reserve(fetcher, checkout, &control).await?;
        let wait = if waiting.may_long_poll(fetcher, &checkout) { fetcher.wait } else { Duration::ZERO };
        let Fetched { next, took } = fetch_and_push(fetcher, &mut checkout, &control, wait, reservation).await?;

        let is_empty = next == 0;
        if fetcher.once && (is_empty || fetcher.position > before) {
            // This fetch stood in for a failed stream. Sleep, so that a stream that always fails is not reopened in a
            // tight loop.
            if is_empty {
                sleep(SHORT_POLL_INTERVAL).await;
            }
            return Err(End::Restart);
        }

        let has_progress = next > cursor;
        cursor = cursor.max(next);
        let mut is_drained = is_empty;
        if has_progress {
            is_drained = waiting.on_records(fetcher);
        }
        if is_drained {
            if fetcher.may_switch() {
                return Ok(checkout);
            }
            waiting.on_caught_up();
        }
        let was_held = !wait.is_zero() && took >= wait / 2;
        if is_empty && was_held {
            waiting.on_expired(took.saturating_sub(wait));
        }

        waiting.review_permit(fetcher, &mut checkout).await?;
        if has_progress && !is_drained {
            continue;
        }
        if !waiting.may_long_poll(fetcher, &checkout) {
            checkout.until_evicted(waiting.watch(fetcher, &checkout.connection)).await;
        } else if !has_progress && !wait.is_zero() && !was_held {
            checkout.until_evicted(sleep(waiting.next_delay(wait.min(SHORT_POLL_INTERVAL)))).await;
        }
    }
}

/// Waits for buffer memory. Returns the connection if it is still usable afterwards.
async fn reserve(
    fetcher: &mut Fetcher,
    checkout: ConnectionCheckout,
    control: &Connection,
) -> Result<(ConnectionCheckout, Reservation), End> {
    fetcher.sizer.learn_from_topic();
    let waiting_since = Instant::now();
    let reserved = fetcher.reserve(fetcher.demand(), lost(&checkout.connection, control, &fetcher.partition));
    let Some(reserved) = checkout.until_evicted(reserved).await else {
        // Let the connection close, but keep waiting: a restart downloads records to verify the position.
        drop(checkout);
        fetcher.reserve(fetcher.demand(), control.lost()).await?;
        return Err(End::Restart);
    };
    let reservation = reserved?;
    fetcher.on_reserved(waiting_since);

    // A closed connection is a failure only if this fetcher has had no response yet. Later, the broker may just have
    // closed an idle connection while the buffer was full.
    if checkout.connection.is_dead() && !fetcher.has_succeeded {
        return Err(no_connection(&checkout));
    }
    if checkout.is_usable() { Ok((checkout, reservation)) } else { Err(End::Restart) }
}

struct Fetched {
    /// The offset after the response's last record, or 0.
    next: u64,
    took: Duration,
}

/// Sends one fetch, with a long poll of `wait` unless that is zero, and buffers its records.
async fn fetch_and_push(
    fetcher: &mut Fetcher,
    checkout: &mut ConnectionCheckout,
    control: &Connection,
    wait: Duration,
    reservation: Reservation,
) -> Result<Fetched, End> {
    let sent = Instant::now();
    let batch = fetch(fetcher, checkout, control, wait, &reservation).await?;
    let took = sent.elapsed();
    fetcher.verify().await?;
    fetcher.on_response();
    fetcher.health.status().fetch_seconds.observe(sent.elapsed());
    if batch.is_empty() {
        fetcher.on_caught_up(sent);
    } else {
        fetcher.delivery.statistics.on_fetched(&fetcher.partition, sent.elapsed());
        // A long poll's time may be its wait for these records, unless they have filled the response.
        if wait.is_zero() || batch.len() >= reservation.records() as usize {
            fetcher.sizer.overheads().on_records(&fetcher.verifier.leader, &batch, took);
        }
        fetcher.verify_records(&batch).await?;
    }
    fetcher.find_gap_after(&batch, reservation.records(), Some(sent)).await;

    let next = batch.bounds().map_or(0, |(_, last)| last.saturating_add(1));
    fetcher.push(batch, reservation).map_err(|_| End::Stale)?;
    Ok(Fetched { next, took })
}

fn no_connection(checkout: &ConnectionCheckout) -> End {
    End::Lost(checkout.connection.failure().to_string())
}

/// Keeps a connection open, and waits until it has ended, or may have ended unnoticed.
async fn lost(connection: &Connection, control: &Connection, partition: &TopicPartition) {
    tokio::select! {
        biased;
        () = connection.lost() => {}
        () = lost_while_paused(connection, control) => {}
        () = keep_alive(connection, partition) => {}
    }
}

/// Sends a small request whenever the connection is idle. If the broker closed it, each of its fetchers would download
/// records again to verify its position.
async fn keep_alive(connection: &Connection, partition: &TopicPartition) {
    // The fetchers of a connection look at different times, so that only the first sends a request.
    let interval = KEEP_ALIVE + KEEP_ALIVE * (partition.partition % 100) / 100;
    loop {
        sleep(interval).await;
        if !connection.is_active_since(Instant::now() - KEEP_ALIVE) && !connection.is_paused() {
            let request = ListOffsets { topic: partition.topic.clone(), partition: Some(partition.partition) };
            // A rejection serves as well, and any other failure ends the connection.
            let _ = connection.call(&request, Duration::ZERO).await;
        }
    }
}
