//! Reading by requests: ask, push, ask again.

use std::pin::pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use cursus_net::BoxFuture;
use cursus_wire::command::Consume;
use cursus_wire::{Meaning, Request};
use futures_util::TryFutureExt;
use tokio::time::{Instant, sleep};

use crate::brokers::{CallError, Conditions, Link, Seat, first_answer};
use crate::delivery::Room;

use super::{End, Kept, Reader, foreign};

/// The first pause of a reader that shares its connection and found nothing.
const FIRST_PAUSE: Duration = Duration::from_millis(20);

/// The longest pause in place of a long poll that had no permit or returned early.
const SHORT_POLL_INTERVAL: Duration = Duration::from_millis(200);

impl Reader {
    pub(super) async fn poll(&mut self, mut seat: Seat) -> End {
        let mut pause = FIRST_PAUSE;
        // How far the broker has got on this connection. Where it learns late of a commit it begins below the position.
        let mut reached = 0;
        loop {
            self.sizing.heed_topic();
            let room = self.delivery.reserve(&self.partition, self.fence, self.turn, self.sizing.estimate()).await;
            let Ok(room) = room else { return End::Stale };
            // A link that has to make way, or that the broker closed while the buffer was full, is no fault. One that never
            // brought an answer is.
            if seat.link.is_dead() && self.on_answer.is_some() {
                return End::Lost(format!("{}: no connection", seat.link.address()));
            }
            if seat.is_retired() || seat.link.is_dead() || seat.link.is_doubted() {
                return End::Moved;
            }
            let records = self.sizing.records();
            // Nor may it wait there with room that another partition's records could have.
            let may_wait = seat.is_alone() && !self.may_change() && !self.delivery.is_room_short();
            let permit = may_wait.then(|| seat.long_poll_permit(self.max_long_polls)).flatten();
            let wait = if permit.is_some() { self.wait } else { Duration::ZERO };
            let request = Consume {
                topic: self.topic(),
                partition: self.partition.partition,
                offset: self.position,
                member: self.member.clone(),
                group: Some(self.group.clone()),
                generation: Some(self.generation),
                isolation: Some(self.isolation),
                batch: Some(records),
                wait_ms: (!wait.is_zero()).then_some(wait.as_millis() as u64),
            };
            let asked = Instant::now();
            let batch = match self.ask(&mut seat, request, wait, &room).await {
                Ok(reply) => reply.0,
                Err(CallError::Refused(error)) => {
                    return match error.meaning() {
                        Meaning::ReplyTooLarge => {
                            self.sizing.too_large(records);
                            End::TooLarge { records, reason: error.to_string() }
                        }
                        _ => End::Refused(error),
                    };
                }
                Err(CallError::Withdrawn(_)) => return End::Moved,
                Err(CallError::Unsent(why)) => return End::Lost(why),
                Err(CallError::Lost(why) | CallError::Corrupt(why)) => {
                    self.sizing.lost();
                    return End::Lost(why);
                }
            };
            if let Some(problem) = foreign(&self.partition, &batch) {
                seat.link.condemn();
                return End::Lost(format!("{}: {problem}", seat.link.address()));
            }
            self.answered();
            let is_empty = batch.is_empty();
            let (before, next) = (self.position, batch.bounds().map_or(0, |(_, last)| last.saturating_add(1)));
            if self.push(batch, room).is_err() {
                return End::Stale;
            }
            if self.once && self.position > before {
                return End::Moved;
            }
            drop(permit);
            if self.once && is_empty {
                // The pause keeps a stream that always fails from being reopened in a tight loop.
                sleep(SHORT_POLL_INTERVAL).await;
                return End::Moved;
            }
            if is_empty && self.may_change() {
                return End::CaughtUp(Kept { seat, turn: self.turn });
            }
            if next > reached {
                (reached, pause) = (next, FIRST_PAUSE);
            } else if wait.is_zero() || asked.elapsed() < wait / 2 {
                // Waiting at the broker would hold up every partition behind us on this connection; and a broker that doesn't
                // wait, whatever it was asked, isn't asked without end.
                sleep(pause).await;
                let longest = if may_wait { self.wait.min(SHORT_POLL_INTERVAL) } else { self.wait };
                pause = (pause * 2).min(longest.max(FIRST_PAUSE));
            }
        }
    }

    /// Asks, and where the connection falls silent, asks on another one too: nobody tells where one is dead, and one that is only
    /// slow isn't given up for that. The first answer counts, and reading goes on where it came from.
    async fn ask(
        &mut self,
        seat: &mut Seat,
        request: Consume,
        wait: Duration,
        room: &Room,
    ) -> Result<<Consume as Request>::Reply, CallError> {
        let (asked, time) = (Instant::now(), self.patience + wait);
        // When the reply began to come through: before that it may have waited for us, or behind others.
        let begun = Arc::new(Mutex::new(asked));
        let link = seat.link.clone();
        let mut first = pin!(ask_on(&link, &request, time, room, &begun));
        let beside = tokio::select! {
            biased;
            result = &mut first => {
                if let Ok(reply) = &result {
                    let begun = *begun.lock().unwrap_or_else(PoisonError::into_inner);
                    self.sizing.took(reply.0.frame().len() as u64, begun.elapsed());
                }
                return result;
            }
            // Who came before us on this connection may wait at the broker, too.
            beside = seat.beside(&self.partition, asked, self.soon + self.wait) => beside,
        };
        let group = self.scratch_group.clone();
        let (other, again) = (beside.link.clone(), Consume { group: Some(group.clone()), ..request.clone() });
        let first = first.map_ok(|reply| (reply, false));
        let second = pin!(ask_on(&other, &again, time, room, &begun).map_ok(|reply| (reply, true)));
        let (reply, moved) = first_answer(first, second).await?;
        if moved {
            (*seat, self.group) = (beside, group);
        } else {
            // It was only slow, and may be again.
            self.soon *= 2;
        }
        Ok(reply)
    }
}

/// Asks on one connection, and tells when the reply has begun to come through.
async fn ask_on(
    link: &Link,
    request: &Consume,
    time: Duration,
    room: &Room,
    begun: &Arc<Mutex<Instant>>,
) -> Result<<Consume as Request>::Reply, CallError> {
    let (arrival, begun) = (Arc::new(room.arrival()), Arc::clone(begun));
    let arriving = Arc::clone(&arrival);
    let admit = move |length| -> BoxFuture<'static, ()> {
        let (arrival, begun) = (Arc::clone(&arriving), Arc::clone(&begun));
        Box::pin(async move {
            arrival.admit(length as u64).await;
            *begun.lock().unwrap_or_else(PoisonError::into_inner) = Instant::now();
        })
    };
    let conditions = Conditions { admit: Some(Box::new(admit)), ..Conditions::default() };
    let result = link.call_within(request, time, conditions).await;
    if result.is_err() {
        arrival.lost();
    }
    result
}
