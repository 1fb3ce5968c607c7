//! Sends one fetch request, hedges it if its connection stays silent, and accounts for the memory of its response.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use cursus_net::BoxFuture;
use cursus_nonpoison::Mutex;
use cursus_wire::{
    Meaning, RecordBatch, Request,
    command::{Consume, Fenced},
};
use futures_util::TryFutureExt;
use tokio::time::{Instant, sleep};

use super::fetcher::{End, Fetcher};
use super::{download::Download, mismatch::wrong_partition};
use crate::transport::{Conditions, Connection, ConnectionCheckout, Head, RequestError, first_response};
use crate::{delivery::Reservation, health::Health};

/// Fetches as many records as are reserved, with a long poll of `wait` unless that is zero.
pub(super) async fn fetch(
    fetcher: &mut Fetcher,
    checkout: &mut ConnectionCheckout,
    control: &Connection,
    wait: Duration,
    reservation: &Reservation,
) -> Result<RecordBatch, End> {
    let records = reservation.records();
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

    // A throttled fetch is repeated on its connection. A new fetcher would look up the leader and verify its position
    // first, and those requests would use up the quota again.
    let mut backoff = None;
    let mut priority = None;
    let (sent, result) = loop {
        fetcher.verifier.cx.pool.quota().wait_to_fetch().await;
        let sent = Instant::now();
        match hedged_fetch(fetcher, checkout, control, request.clone(), wait, reservation).await {
            Err(RequestError::Broker(error)) if error.is_throttled() => fetcher.on_throttled(&error),
            result => break (sent, result),
        }
        priority.get_or_insert_with(|| fetcher.verifier.cx.pool.quota().on_fetch_refused());
        sleep(backoff.get_or_insert_with(|| fetcher.verifier.cx.backoff()).next()).await;
    };
    drop(priority);
    let batch = match result {
        Ok(reply) => reply.0,
        Err(error) if error.means(&Meaning::ReplyTooLarge) => {
            fetcher.sizer.too_large(records);
            return Err(End::TooLarge { records, reason: error.to_string() });
        }
        Err(RequestError::Broker(error)) => return Err(End::Rejected(error)),
        Err(RequestError::Withdrawn(_)) => return Err(End::Restart),
        Err(RequestError::Unsent(reason)) => return Err(End::Lost(reason)),
        Err(RequestError::Lost(reason) | RequestError::Corrupt(reason)) => {
            fetcher.sizer.on_lost();
            if sent.elapsed() >= fetcher.request_timeout {
                fetcher.sizer.on_silence(records);
            }
            return Err(End::Lost(reason));
        }
    };

    if let Some(problem) = wrong_partition(&fetcher.partition, &batch) {
        checkout.connection.poison();
        return Err(End::Lost(format!("{}: {problem}", checkout.connection.address())));
    }
    Ok(batch)
}

/// Completes if the broker's `control` connection ends while `connection` is not being read.
pub(super) async fn lost_while_paused(connection: &Connection, control: &Connection) {
    control.lost().await;
    if !connection.is_paused() {
        std::future::pending::<()>().await;
    }
}

/// Which copy of a hedged fetch was answered first.
enum Winner {
    Original,
    Hedge,
}

/// Sends a fetch, and another for its first record on a second connection if the first stays silent. `checkout`, the
/// fetcher's share of a connection, moves to the connection that responds first.
async fn hedged_fetch(
    fetcher: &mut Fetcher,
    checkout: &mut ConnectionCheckout,
    control: &Connection,
    request: Consume,
    wait: Duration,
    reservation: &Reservation,
) -> Result<<Consume as Request>::Reply, RequestError> {
    let sent = Instant::now();
    let time = fetcher.request_timeout + wait;
    // When the response began to be read. Measuring from then excludes the wait for memory and for earlier responses.
    let admitted = Arc::new(Mutex::new(sent));
    let connection = checkout.connection.clone();
    let request = Fenced(request, fetcher.tokens.clone());
    let health = Arc::clone(&fetcher.health);

    let mut first = pin!(fetch_on(&connection, &request, time, reservation, &admitted, &health));
    let hedge = tokio::select! {
        biased;
        result = &mut first => {
            if let Ok(reply) = &result {
                let admitted = *admitted.lock();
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
        hedge = checkout.hedge(&fetcher.partition, sent, fetcher.hedge_delay + fetcher.wait) => hedge,
    };

    let other = hedge.connection.clone();
    // The broker may be silent because it is building a huge response, so do not ask for that again.
    let again = Consume { group: Some(fetcher.scratch_group.clone()), batch: Some(1), ..request.0.clone() };
    let again = Fenced(again, Vec::new());
    let first = first.map_ok(|reply| (reply, Winner::Original));
    let second = pin!(fetch_on(&other, &again, time, reservation, &admitted, &health));
    let second = second.map_ok(|reply| (reply, Winner::Hedge));
    let (reply, winner) = first_response(first, second).await?;

    match winner {
        // The first connection was only slow, so wait longer before duplicating the next fetch.
        Winner::Original => fetcher.hedge_delay *= 2,
        Winner::Hedge => {
            *checkout = hedge;
            fetcher.group = None;
            fetcher.tokens = Vec::new();
            fetcher.is_verified = false;
            fetcher.sizer.on_silence(reservation.records());
        }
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
    let arrival = Arc::new(reservation.arrival());
    let admitted = Arc::clone(admitted);
    let download = Arc::new(Download::new(Arc::clone(health)));
    let arriving = Arc::clone(&arrival);
    let downloading = Arc::clone(&download);
    let admit = move |head: Head| -> BoxFuture<'static, ()> {
        downloading.on_head(head);
        let arrival = Arc::clone(&arriving);
        let admitted = Arc::clone(&admitted);
        Box::pin(async move {
            arrival.admit(head.memory() as u64).await;
            *admitted.lock() = Instant::now();
        })
    };

    let conditions = Conditions { admit: Some(Box::new(admit)), ..Conditions::default() };
    let result = connection.call_within(request, time, conditions).await;

    let has_no_records = match &result {
        Ok(reply) => reply.0.is_empty(),
        Err(error) => matches!(error, RequestError::Broker(_)),
    };
    if has_no_records {
        download.on_no_records();
    }
    if result.is_err() {
        arrival.lost();
    }
    result
}
