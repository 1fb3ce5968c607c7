//! A reader has ended: where to go on, and when.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use cursus_wire::reply::StreamClose;
use cursus_wire::{BrokerError, Meaning, Member};
use tokio::time::sleep;

use crate::batch::Fence;
use crate::brokers::{Address, CallError};
use crate::engine::reader::End;
use crate::engine::starts::{Unplaced, is_fencing};
use crate::engine::{Outcome, ReaderEnd};
use crate::error::{Error, ErrorKind};
use crate::health::Part;
use crate::membership::Event;
use crate::protocol::StreamEnd;
use crate::types::TopicPartition;

use super::Session;

/// How many redirects in a row are followed at once. More are a cluster that doesn't know itself.
const REDIRECTS: u32 = 3;

/// How many times in a row a broker may say that the position is beyond its end before the reset policy acts: one that has
/// just become leader may be behind for a moment.
const BEYOND_THE_END: u32 = 5;

/// How long reading waits to hear what is committed. Without that it goes on all the same.
const COMMITTED_PATIENCE: Duration = Duration::from_secs(1);

impl Session {
    /// A reader has ended: decide where to go on, and when.
    pub(crate) fn on_reader_end(&mut self, ended: ReaderEnd) {
        let ReaderEnd { partition, fence, run, end, sizing, .. } = ended;
        let Some(reading) = self.readings.of(&partition, fence).filter(|reading| reading.run == run) else { return };
        reading.task = None;
        reading.sizing = sizing;
        let catches_up = self.common.shared.settings.is_catching_up();
        let failures = match end {
            // Nothing has failed.
            End::Stale | End::Moved | End::CaughtUp(_) | End::Unstreamed { .. } | End::Behind => None,
            _ => Some(reading.failures.fetch_add(1, Ordering::Relaxed)),
        };
        if failures == Some(0) {
            // The reader before this one had got somewhere: pauses start short again.
            self.leaders.backoff.reset();
        }
        let failures = failures.unwrap_or(0);
        let elsewhere = matches!(&end, End::Refused(error) if matches!(error.meaning(), Meaning::NotLeader(_)));
        if reading.streams && failures >= REDIRECTS && !elsewhere {
            // Whatever it is that streams fail at: requests may not.
            reading.ask();
        }
        match end {
            // Where its fence still holds it was its turn that ended, and the next one has come.
            End::Stale | End::Moved => self.read(&partition, fence),
            End::CaughtUp(kept) => {
                (reading.caught_up, reading.kept) = (true, Some(kept));
                self.read(&partition, fence);
            }
            End::Unstreamed { kept, why } => {
                tracing::info!(target: "cursus_consumer::reading", %partition, why, "no stream is to be had: asking for the records");
                reading.kept = kept;
                reading.ask();
                self.read(&partition, fence);
            }
            End::Behind => {
                reading.caught_up = false;
                self.read(&partition, fence);
            }
            End::Lost(why) => {
                let streams = reading.streams;
                reading.lost += u32::from(streams);
                // Where streams can't be had, requests do.
                reading.caught_up &= !(streams && catches_up);
                self.trouble_reading(&partition, &why);
                if streams { self.resume_stream(partition, fence) } else { self.read_after_metadata(partition) }
            }
            End::TooLarge { records: 1, reason } => self.fail(Error::new(
                ErrorKind::RecordTooLarge,
                format!("{partition} can't be read on: its next record is too large for a reply by itself ({reason})"),
            )),
            // The records of that reply are lost to its connection, and only to it: a fresh one asks for fewer.
            End::TooLarge { .. } => self.read(&partition, fence),
            End::Refused(error) => self.refused(partition, fence, error, failures),
            End::Closed { close, records } => self.stream_closed(partition, fence, &close, records, failures),
        }
    }

    fn trouble_reading(&self, partition: &TopicPartition, why: &str) {
        self.common.shared.health.trouble(Part::Partition(partition.clone()), why);
    }

    fn refused(&mut self, partition: TopicPartition, fence: Fence, error: BrokerError, failures: u32) {
        match error.meaning() {
            Meaning::NotLeader(hint) => {
                self.trouble_reading(&partition, &error.to_string());
                let leader = self.readings.of(&partition, fence).and_then(|reading| reading.leader.clone());
                let speaker = leader.clone().unwrap_or_else(|| Address::new("", 0));
                let hint = hint.and_then(|hint| hint.parse::<Address>().ok()).map(|hint| hint.seen_from(&speaker));
                match hint {
                    // To be sent to where we already are, or around in circles, is not progress.
                    Some(hint) if Some(&hint) != leader.as_ref() && failures < REDIRECTS => {
                        self.leaders.set(partition.partition, hint);
                        self.read(&partition, fence);
                    }
                    _ => self.read_after_metadata(partition),
                }
            }
            Meaning::OutOfRange { earliest, .. } => {
                self.out_of_range(partition, fence, Some(earliest), &error.to_string(), failures);
            }
            _ if error.is_invalid_request() => {
                let [size, wait] =
                    ["fetch_batch_size", "fetch_wait_ms"].map(|name| self.common.shared.settings.spelled(name));
                let message = format!(
                    "the broker rejects the fetch request for {partition} ({error}): lower {size} or {wait} to its limit"
                );
                self.fail(Error::from_broker(ErrorKind::Unsupported, message, error));
            }
            Meaning::Unauthorized => {
                let message = format!("{partition} can't be read: {error}");
                self.fail(Error::from_broker(ErrorKind::Authorization, message, error));
            }
            _ => {
                self.trouble_reading(&partition, &error.to_string());
                self.read_after_metadata(partition);
            }
        }
    }

    /// The leader can't serve the position. Below what it keeps, the policy acts at once; beyond its end it may only be
    /// behind, and is asked again some times before.
    fn out_of_range(
        &mut self,
        partition: TopicPartition,
        fence: Fence,
        earliest: Option<u64>,
        why: &str,
        failures: u32,
    ) {
        self.trouble_reading(&partition, why);
        let Some(owned) = self.common.shared.delivery.partition(&partition) else { return };
        let below = earliest.is_some_and(|earliest| owned.fetched < earliest);
        if !below && failures < BEYOND_THE_END {
            return self.read_later(partition, fence);
        }
        // Retention that outruns us again and again isn't chased without a pause.
        let pause = if failures > REDIRECTS { self.leaders.backoff.next() } else { Duration::ZERO };
        let Some(policy) = self.policy() else { return };
        self.run(async move {
            sleep(pause).await;
            let result = policy.replace(partition.partition, owned.fetched).await;
            Outcome::Replaced { whose: policy.whose(), partition, fence, turn: owned.turn, result }
        });
    }

    /// The policy has decided where to go on.
    pub(super) fn on_replaced(
        &mut self,
        whose: Option<(Member, u64)>,
        partition: TopicPartition,
        fence: Fence,
        turn: u64,
        result: Result<u64, Unplaced>,
    ) {
        let delivery = Arc::clone(&self.common.shared.delivery);
        let Some(owned) = delivery.partition(&partition).filter(|owned| owned.fence == fence) else { return };
        match result {
            // The application has moved it meanwhile.
            Ok(_) if owned.turn != turn => self.read(&partition, fence),
            Ok(offset) if offset == owned.fetched => self.read_later(partition, fence),
            Ok(offset) => {
                let from = owned.fetched;
                tracing::warn!(target: "cursus_consumer::reading", %partition, from, to = offset, "the broker can't serve the position: the reset policy goes on elsewhere");
                delivery.reset_position(&partition, fence, turn, offset);
                self.note_reset(&partition, fence);
                self.read(&partition, fence);
            }
            Err(Unplaced::Fatal(error)) => self.fail(error),
            Err(Unplaced::Call(error)) => {
                self.trouble_reading(&partition, &error.to_string());
                self.read_later(partition, fence);
                // Where a start has to be committed, the group may say that it has moved on.
                let is_over = matches!(&error, CallError::Refused(refused) if is_fencing(refused));
                if let Some((member, generation)) = whose.filter(|_| is_over) {
                    self.fenced(member, generation, error);
                }
            }
        }
    }

    /// The broker ended a stream. That is no fault; its reason says how to go on.
    fn stream_closed(
        &mut self,
        partition: TopicPartition,
        fence: Fence,
        close: &StreamClose,
        records: u32,
        failures: u32,
    ) {
        let why = format!("the broker closed the stream of {partition}: {}", close.reason);
        let Some(reading) = self.readings.of(&partition, fence) else { return };
        match self.common.negotiator.protocol().stream_end(close) {
            StreamEnd::Replaced => {
                // Another reader streams under the group's name. If it is the new owner, a heartbeat tells us; if it is
                // somebody else, both can have what they want under different names.
                reading.replaced = true;
                tracing::info!(target: "cursus_consumer::reading", %partition, "another reader has taken the group's stream: going on under a name of our own");
                self.feed(Event::HeartbeatDue);
                self.share.doubted = true;
                self.read_later(partition, fence);
            }
            StreamEnd::OutOfRange => self.out_of_range(partition, fence, close.earliest, &why, failures),
            StreamEnd::ReadFailed { is_oversized } => {
                // Unless a smaller batch can help, send one fetch request: its error names the cause.
                if records == 1 || !is_oversized {
                    reading.stuck = true;
                } else {
                    reading.sizing.too_large(records);
                }
                self.trouble_reading(&partition, &why);
                if failures < REDIRECTS { self.read(&partition, fence) } else { self.read_later(partition, fence) }
            }
            // Nothing came for half an hour, and nobody is to blame.
            StreamEnd::Idle => self.read(&partition, fence),
            StreamEnd::Stopped => {
                self.trouble_reading(&partition, &why);
                self.read_after_metadata(partition);
            }
        }
    }

    /// A stream ended without a word. What is committed is asked anew before it goes on: that decides under which name to
    /// ask for the position. The position itself never falls.
    fn resume_stream(&mut self, partition: TopicPartition, fence: Fence) {
        let Some(offsets) = self.policy().and_then(|policy| policy.offsets) else {
            return self.read_after_metadata(partition);
        };
        let pause = self.leaders.backoff.next();
        self.run(async move {
            sleep(pause).await;
            let committed = match tokio::time::timeout(COMMITTED_PATIENCE, offsets.fetch(partition.partition)).await {
                Ok(result) => result,
                Err(_) => Err(CallError::Lost("no answer in time".to_owned())),
            };
            Outcome::Recommitted { partition, fence, committed: committed.ok().flatten() }
        });
    }

    pub(super) fn on_recommitted(&mut self, partition: TopicPartition, fence: Fence, committed: Option<u64>) {
        if self.readings.of(&partition, fence).is_none() {
            return;
        }
        if let Some(committed) = committed {
            self.common.shared.delivery.learn_committed(&partition, fence, committed);
            self.handover.note_committed(&partition, committed);
        }
        self.read_after_metadata(partition);
    }

    fn read_later(&mut self, partition: TopicPartition, fence: Fence) {
        let pause = self.leaders.backoff.next();
        self.run(async move {
            sleep(pause).await;
            Outcome::ReaderDue { partition, fence }
        });
    }
}
