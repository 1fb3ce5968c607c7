//! Reading one partition from its leader. A reader belongs to one fence, one turn, one leader and one connection; whatever
//! goes wrong ends it, and the engine decides where to go on.
//!
//! It either polls (`polling`) or has the broker stream (`streaming`); what it does with what comes is the same.

mod polling;
mod sizing;
mod streaming;

use std::sync::Arc;
use std::time::Duration;

use cursus_wire::command::Isolation;
use cursus_wire::reply::StreamClose;
use cursus_wire::{BrokerError, Group, Meaning, Member, RecordBatch, Topic};
use tokio::time::Instant;

use crate::batch::Fence;
use crate::brokers::{Seat, StreamAt};
use crate::delivery::{Delivery, Room, Stale};
use crate::types::TopicPartition;

pub(super) use sizing::Sizing;

/// Why a reader ended.
#[derive(Debug)]
pub(crate) enum End {
    /// Its fence or its turn did.
    Stale,
    /// The connection is no longer for it, and nothing is wrong: go on from another.
    Moved,
    /// Nothing is left to ask for. The next reader may need the place, if it can't have a stream.
    CaughtUp(Kept),
    /// No stream is to be had. Where it was asked before, it can go on asking.
    Unstreamed {
        kept: Option<Kept>,
        why: String,
    },
    /// More comes than is sent as fast as it could be asked for.
    Behind,
    /// The connection ended, or can't be trusted any more.
    Lost(String),
    Refused(BrokerError),
    /// The reply would have been over the frame limit.
    TooLarge {
        records: u32,
        reason: String,
    },
    /// The broker ended the stream, and said why.
    Closed {
        close: StreamClose,
        records: u32,
    },
}

/// A seat that a reader leaves to the next one. Its connection goes on where it was, whatever it is asked: it is of use only as long as the
/// turn is the same.
#[derive(Debug)]
pub(crate) struct Kept {
    pub(crate) seat: Seat,
    pub(crate) turn: u64,
}

pub(crate) enum Source {
    /// By requests, on a connection that others may share.
    Polling(Seat),
    /// By a stream, on a connection of its own.
    Streaming(StreamAt),
}

pub(crate) struct Reader {
    pub(crate) delivery: Arc<Delivery>,
    pub(crate) partition: TopicPartition,
    pub(crate) fence: Fence,
    pub(crate) turn: u64,
    pub(crate) position: u64,
    /// The group to name in requests, chosen so that the broker starts at `position`.
    pub(crate) group: Group,
    /// The group to name in a hedged request, which starts in the middle of the log.
    pub(crate) scratch_group: Group,
    pub(crate) max_long_polls: usize,
    pub(crate) member: Member,
    pub(crate) generation: u64,
    pub(crate) isolation: Isolation,
    pub(crate) wait: Duration,
    /// How long the broker may be silent about a request beyond that.
    pub(crate) patience: Duration,
    /// How long the connection may be silent before another is tried beside it.
    pub(crate) soon: Duration,
    pub(crate) sizing: Sizing,
    /// Whether to end as [`End::Moved`] after the first successful fetch.
    pub(crate) once: bool,
    /// From when on to end where the other way of reading is better: as [`End::CaughtUp`], or [`End::Behind`].
    pub(crate) changes: Option<Instant>,
    /// Where it was asked until now, until the stream speaks.
    pub(crate) kept: Option<Kept>,
    /// Called when the first reply has come.
    pub(crate) on_answer: Option<Box<dyn FnOnce() + Send>>,
}

impl Reader {
    /// Reads until something ends it. Returns what it learned about sizes, for the next reader.
    pub(crate) async fn run(mut self, source: Source) -> (End, Sizing) {
        let end = match source {
            Source::Polling(seat) => self.poll(seat).await,
            Source::Streaming(at) => match self.stream(&at).await {
                // Nobody ended it, and there is nothing to find out first.
                End::Lost(_) if at.is_forgotten() => End::Moved,
                End::Refused(error) if error.meaning() == Meaning::NoStreamLeft => self.unstreamed(error.to_string()),
                end => end,
            },
        };
        (end, self.sizing)
    }

    fn unstreamed(&mut self, why: String) -> End {
        End::Unstreamed { kept: self.kept.take(), why }
    }

    fn may_change(&self) -> bool {
        self.changes.is_some_and(|from| from <= Instant::now())
    }

    /// The first sign that this partition can be read from there.
    pub(super) fn answered(&mut self) {
        self.kept = None;
        if let Some(on_answer) = self.on_answer.take() {
            on_answer();
        }
    }

    pub(super) fn push(&mut self, batch: RecordBatch, room: Room) -> Result<(), Stale> {
        self.sizing.seen(&batch);
        self.position = self.delivery.push(&self.partition, self.fence, self.turn, batch, room)?;
        Ok(())
    }

    pub(super) fn topic(&self) -> Topic {
        self.partition.topic.clone()
    }
}

/// What is wrong with records that weren't asked for.
fn foreign(asked: &TopicPartition, batch: &RecordBatch) -> Option<String> {
    let is_asked = batch.topic() == asked.topic.as_str() && batch.partition() == asked.partition;
    (!is_asked).then(|| format!("asked for {asked}, got records of {:?}-{}", batch.topic(), batch.partition()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_of_another_partition_or_topic_are_named() {
        let batch = RecordBatch::parse(cursus_wire::batch::encode("t", 1, "1", false, &[])).unwrap();
        let asked = |topic, partition| foreign(&TopicPartition::new(Topic::new(topic).unwrap(), partition), &batch);
        assert_eq!(asked("t", 1), None);
        assert_eq!(asked("t", 2).unwrap(), "asked for t-2, got records of \"t\"-1");
        assert_eq!(asked("u", 1).unwrap(), "asked for u-1, got records of \"t\"-1");
    }
}
