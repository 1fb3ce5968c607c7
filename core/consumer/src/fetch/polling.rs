//! The fetch loop that uses CONSUME requests.

use std::pin::pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use cursus_net::BoxFuture;
use cursus_wire::{Meaning, Request};
use cursus_wire::{command::Consume, command::ListOffsets, extended::Fenced};
use futures_util::TryFutureExt;
use tokio::time::{Instant, sleep};

use super::fetcher::{End, Fallback, Fetcher};
use super::{download::Download, mismatch::wrong_partition};
use crate::transport::{Conditions, Connection, ConnectionLease, Head, RequestError, first_response};
use crate::{delivery::Reservation, health::Health, types::TopicPartition};

/// The first delay after an empty response to a fetch without a long poll.
const FIRST_DELAY: Duration = Duration::from_millis(20);

/// The longest pause between empty fetches when a long poll was wanted, but the broker returned early or too many long
/// polls were already in flight.
const SHORT_POLL_INTERVAL: Duration = Duration::from_millis(200);

/// A waiting fetcher's connection is idle for at most three times as long. By default, brokers close it after a minute.
const KEEP_ALIVE: Duration = Duration::from_secs(15);

pub(super) async fn run(fetcher: &mut Fetcher, mut lease: ConnectionLease) -> End {
    let mut delay = FIRST_DELAY;
    // `cursor` tracks the read offset that the broker keeps for this connection. That offset starts below the fetch
    // position if the broker has not seen the last commit. A response that advances `cursor` is therefore progress and
    // needs no backoff, even if all its records are discarded.
    let mut cursor = 0;
    if !lease.connection.is_ready().await {
        return no_connection(&lease);
    }
    if let Err(end) = fetcher.on_connected().await {
        return end;
    }
    loop {
        fetcher.sizer.sync_with_topic();
        let control = fetcher.control_connection();
        let waiting_since = Instant::now();
        let reserved = fetcher.reserve(fetcher.demand(), lost(&lease.connection, &control, &fetcher.partition));
        let Some(reserved) = lease.until_evicted(reserved).await else {
            // Let the connection close, but keep waiting: a restart downloads records to verify the position.
            drop(lease);
            return fetcher.reserve(fetcher.demand(), control.lost()).await.err().unwrap_or(End::Restart);
        };
        let reservation = match reserved {
            Ok(reservation) => reservation,
            Err(end) => return end,
        };
        fetcher.stream_delay.on_wait(waiting_since.elapsed(), Instant::now());
        // A closed connection is a failure only if this fetcher has had no response yet (`on_success` is still set).
        // Later, the broker may just have closed an idle connection while the buffer was full.
        if lease.connection.is_dead() && fetcher.on_success.is_some() {
            return no_connection(&lease);
        }
        if !lease.is_usable() {
            return End::Restart;
        }
        let records = reservation.records();
        // Do not long-poll while another partition waits for buffer memory, because the reservation is held during the
        // wait.
        let may_wait = lease.is_exclusive() && !fetcher.may_switch() && !fetcher.delivery.intake.is_contended();
        let permit = may_wait.then(|| lease.long_poll_permit(fetcher.max_long_polls)).flatten();
        let wait = if permit.is_some() { fetcher.wait } else { Duration::ZERO };
        let request = Consume {
            topic: fetcher.partition.topic.clone(),
            partition: fetcher.partition.partition,
            offset: fetcher.position,
            member: fetcher.member.clone(),
            group: Some(fetcher.group()),
            generation: Some(fetcher.generation),
            isolation: Some(fetcher.isolation),
            batch: Some(records),
            wait_ms: (!wait.is_zero()).then_some(wait.as_millis() as u64),
        };
        let sent = Instant::now();
        let batch = match hedged_fetch(fetcher, &mut lease, &control, request, wait, &reservation).await {
            Ok(reply) => reply.0,
            Err(error) if error.means(&Meaning::ReplyTooLarge) => {
                fetcher.sizer.too_large(records);
                return End::TooLarge { records, reason: error.to_string() };
            }
            Err(RequestError::Broker(error)) => return End::Rejected(error),
            Err(RequestError::Withdrawn(_)) => return End::Restart,
            Err(RequestError::Unsent(reason)) => return End::Lost(reason),
            Err(RequestError::Lost(reason) | RequestError::Corrupt(reason)) => {
                fetcher.sizer.on_lost();
                return End::Lost(reason);
            }
        };
        if let Some(problem) = wrong_partition(&fetcher.partition, &batch) {
            lease.connection.poison();
            return End::Lost(format!("{}: {problem}", lease.connection.address()));
        }
        if let Err(end) = fetcher.verify().await {
            return end;
        }
        fetcher.on_response();
        fetcher.health.status().fetch_seconds.observe(sent.elapsed());
        let is_empty = batch.is_empty();
        if is_empty {
            fetcher.on_caught_up(sent);
        }
        let (before, next) = (fetcher.position, batch.bounds().map_or(0, |(_, last)| last.saturating_add(1)));
        if fetcher.push(batch, reservation).is_err() {
            return End::Stale;
        }
        if fetcher.once && fetcher.position > before {
            return End::Restart;
        }
        drop(permit);
        if fetcher.once && is_empty {
            // This fetch stood in for a failed stream. Sleep, so that a stream that always fails is not reopened in a
            // tight loop.
            sleep(SHORT_POLL_INTERVAL).await;
            return End::Restart;
        }
        if is_empty && fetcher.may_switch() {
            return End::CaughtUp(Fallback { lease, fetch_epoch: fetcher.fetch_epoch });
        }
        if next > cursor {
            (cursor, delay) = (next, FIRST_DELAY);
        } else if wait.is_zero() || sent.elapsed() < wait / 2 {
            // The fetch was no long poll, or the broker returned early. Back off to avoid a busy loop.
            let longest = if may_wait { fetcher.wait.min(SHORT_POLL_INTERVAL) } else { fetcher.wait }.max(FIRST_DELAY);
            if delay == longest && !may_wait {
                let idle = fetcher.idle.wait(&lease.connection, fetcher.partition.partition, fetcher.position, delay);
                lease.until_evicted(idle).await;
            } else {
                lease.until_evicted(sleep(delay)).await;
            }
            delay = (delay * 2).min(longest);
        }
    }
}

fn no_connection(lease: &ConnectionLease) -> End {
    End::Lost(lease.connection.failure().to_string())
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

/// Completes if the broker's `control` connection ends while `connection` is not being read.
async fn lost_while_paused(connection: &Connection, control: &Connection) {
    control.lost().await;
    if !connection.is_paused() {
        std::future::pending::<()>().await;
    }
}

/// Sends a fetch, and a duplicate on a second connection if the first stays silent. `lease`, the fetcher's share of a
/// connection, moves to the connection that responds first.
async fn hedged_fetch(
    fetcher: &mut Fetcher,
    lease: &mut ConnectionLease,
    control: &Connection,
    request: Consume,
    wait: Duration,
    reservation: &Reservation,
) -> Result<<Consume as Request>::Reply, RequestError> {
    let (sent, time) = (Instant::now(), fetcher.request_timeout + wait);
    // When the response began to be read. Measuring from then excludes the wait for memory and for earlier responses.
    let admitted = Arc::new(Mutex::new(sent));
    let (connection, request) = (lease.connection.clone(), Fenced(request, fetcher.tokens.clone()));
    let health = Arc::clone(&fetcher.health);
    let mut first = pin!(fetch_on(&connection, &request, time, reservation, &admitted, &health));
    let hedge = tokio::select! {
        biased;
        result = &mut first => {
            if let Ok(reply) = &result {
                let admitted = *admitted.lock().unwrap_or_else(PoisonError::into_inner);
                fetcher.sizer.on_transfer(reply.0.frame().len() as u64, admitted.elapsed());
            }
            return result;
        }
        () = lost_while_paused(&connection, control) => {
            connection.mark_suspect();
            return Err(RequestError::Withdrawn(format!("{} may have restarted", connection.address())));
        }
        // Before duplicating the fetch, also wait for the long-poll time, because an earlier request on this connection
        // may be a long poll.
        hedge = lease.hedge(&fetcher.partition, sent, fetcher.hedge_delay + fetcher.wait) => hedge,
    };
    let other = hedge.connection.clone();
    let again = Fenced(Consume { group: Some(fetcher.scratch_group.clone()), ..request.0.clone() }, Vec::new());
    let first = first.map_ok(|reply| (reply, false));
    let second = pin!(fetch_on(&other, &again, time, reservation, &admitted, &health).map_ok(|reply| (reply, true)));
    let (reply, moved) = first_response(first, second).await?;
    if moved {
        (*lease, fetcher.group, fetcher.tokens) = (hedge, None, Vec::new());
        fetcher.is_verified = false;
    } else {
        // The first connection was only slow, so wait longer before duplicating the next fetch.
        fetcher.hedge_delay *= 2;
    }
    Ok(reply)
}

/// Sends a fetch on one connection, and records in `admitted` when the transfer of the response starts.
async fn fetch_on(
    connection: &Connection,
    request: &Fenced<Consume>,
    time: Duration,
    reservation: &Reservation,
    admitted: &Arc<Mutex<Instant>>,
    health: &Arc<Health>,
) -> Result<<Consume as Request>::Reply, RequestError> {
    let (arrival, admitted) = (Arc::new(reservation.arrival()), Arc::clone(admitted));
    let download = Arc::new(Download::new(Arc::clone(health)));
    let (arriving, downloading) = (Arc::clone(&arrival), Arc::clone(&download));
    let admit = move |head: Head| -> BoxFuture<'static, ()> {
        downloading.on_head(head);
        let (arrival, admitted) = (Arc::clone(&arriving), Arc::clone(&admitted));
        Box::pin(async move {
            arrival.admit(head.memory() as u64).await;
            *admitted.lock().unwrap_or_else(PoisonError::into_inner) = Instant::now();
        })
    };
    let conditions = Conditions { admit: Some(Box::new(admit)), ..Conditions::default() };
    let result = connection.call_within(request, time, conditions).await;
    if matches!(&result, Ok(reply) if reply.0.is_empty()) || matches!(result, Err(RequestError::Broker(_))) {
        download.on_no_records();
    }
    if result.is_err() {
        arrival.lost();
    }
    result
}
