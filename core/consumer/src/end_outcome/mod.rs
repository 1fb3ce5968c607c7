//! The phases of a consumer with `stop_at_end`, and its verdict. Other components only report [`Event`]s.
//!
//! The verdict is reached once. Afterwards only the application can withdraw a success, by showing that it still had
//! records to write: with a commit or `nack` after its loop, or with a callback that fails after it has closed the consumer.
//!
//! A job's end offsets come from confirmed leaders, and include the records above a lagging high watermark. After a
//! lost connection, the job checks the log before its last commit.
//!
//! If another member has unfinished partitions, two of its heartbeats prove that it is alive. If the coordinator does
//! not describe the group, the job instead waits for `expected_session_timeout_ms` plus 5 s, or for
//! `revocation_timeout_ms` if that is longer, and then for two heartbeat intervals.

mod reason;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

pub(crate) use reason::{Obstacle, Reason, interrupted_replay, sink_remedy};

use crate::logging::DeferredLog;
use crate::settings::Spelling;
use crate::types::{OffsetMap, TopicPartition};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// Records below the end offsets are unfinished.
    Reading,
    /// The application writes its last records, in a revocation callback or a pipeline.
    Flushing,
    /// The coordinator has yet to confirm the last commits.
    Committing,
    Done,
}

#[derive(Debug, Clone)]
pub(crate) enum Event {
    /// Records below the end offsets stay unread.
    Skipped(Reason),
    /// Every assigned partition is finished, and the stop begins.
    EndReached,
    Flushed,
    FlushTimedOut,
    CallbackFailed,
    /// The application has asked for records again, which is too late once the end is reached.
    Rewound,
    /// A rebalance has taken a partition away.
    Revoked(Remainder),
    /// The group is known to have committed this offset.
    Committed(TopicPartition, u64),
    /// The close begins, with these partitions still assigned.
    Closing(Vec<Remainder>),
    Closed,
    /// An error closes the consumer.
    Failed(String),
    /// The commit mode has refused a call that was meant to finish records, with this message.
    Refused(String),
    /// The application has tried to commit or acknowledge records after the close began.
    LateCommit,
}

/// The unfinished work of a partition that a group member gives up.
#[derive(Debug, Clone)]
pub(crate) struct Remainder {
    pub(crate) partition: TopicPartition,
    /// The offset that is due to be committed, or was requested, and has not been confirmed.
    pub(crate) unconfirmed: Option<u64>,
    /// The application has records that it has neither acknowledged nor tried to commit.
    pub(crate) has_open_records: bool,
    /// The application may be about to acknowledge or commit records.
    pub(crate) is_flushing: bool,
}

/// A job's phase, and the evidence for its verdict.
pub(crate) struct EndOutcome {
    phase: Phase,
    reasons: BTreeSet<Reason>,
    /// The reasons that the current event has added.
    new_reasons: Vec<Reason>,
    /// The commits that the verdict waits for.
    unconfirmed: OffsetMap,
    /// Delivered records were left uncommitted, which is fine if the application stores its offsets elsewhere.
    has_open_records: bool,
    /// The first refused call. It shows that the application wanted the group to store its offsets.
    refusal: Option<String>,
    spelling: Spelling,
}

impl EndOutcome {
    pub(crate) fn new(spelling: Spelling) -> Self {
        Self {
            phase: Phase::Reading,
            reasons: BTreeSet::new(),
            new_reasons: Vec::new(),
            unconfirmed: OffsetMap::new(),
            has_open_records: false,
            refusal: None,
            spelling,
        }
    }

    /// Whether the job has read everything that it can, and has no verdict yet.
    pub(crate) fn is_finishing(&self) -> bool {
        matches!(self.phase, Phase::Flushing | Phase::Committing)
    }

    /// Returns the verdict or, while the job is finishing, whether all is well so far. Applications read that to tell
    /// their last flush from a rebalance or a signal.
    pub(crate) fn reached_end(&self) -> bool {
        self.phase != Phase::Reading && self.reasons.is_empty() && self.unconfirmed.is_empty()
    }

    /// Applies an event, and warns of each new reason why the job is incomplete.
    pub(crate) fn on(&mut self, event: Event, log: &mut DeferredLog) {
        self.apply(event);
        let spelling = self.spelling;
        for reason in self.new_reasons.drain(..) {
            log.defer(move || reason.log(spelling));
        }
    }

    fn apply(&mut self, event: Event) {
        use Phase::{Committing, Done, Flushing, Reading};
        match (self.phase, event) {
            (Reading | Flushing | Committing, Event::Skipped(reason)) => self.add(reason),
            (Reading | Flushing | Committing, Event::Failed(error)) => {
                self.add(Reason::Failed(error));
                self.decide();
            }
            (Reading | Flushing | Committing, Event::Refused(error)) => {
                self.refusal.get_or_insert(error);
            }
            (Reading, Event::EndReached) => self.phase = Flushing,
            (Reading, Event::Closing(_)) => {
                self.add(Reason::Stopped);
                self.decide();
            }
            (Flushing, Event::Flushed) => self.phase = Committing,
            (Flushing, Event::FlushTimedOut) => self.add(Reason::FlushTimedOut),
            (Flushing | Committing | Done, Event::CallbackFailed) => self.add(Reason::FlushFailed),
            (Flushing | Committing | Done, Event::Rewound) if self.reasons.is_empty() => self.add(Reason::Rewound),
            (Flushing | Committing, Event::Revoked(remainder)) => self.give_up(remainder, Reason::FlushRebalanced),
            (Flushing | Committing, Event::Committed(partition, offset)) => self.on_committed(&partition, offset),
            (Flushing | Committing, Event::Closing(remainders)) => self.on_closing(remainders),
            (Committing, Event::Closed) => self.decide(),
            // The timeout explains this commit, and has another remedy.
            (_, Event::LateCommit) if self.reasons.contains(&Reason::FlushTimedOut) => {}
            (Committing | Done, Event::LateCommit) if self.has_open_records => self.add(Reason::LateCommit),
            // For example, a rebalance while the job is reading only makes it read some records again.
            _ => {}
        }
    }

    fn on_committed(&mut self, partition: &TopicPartition, offset: u64) {
        if self.unconfirmed.get(partition).is_some_and(|awaited| *awaited <= offset) {
            self.unconfirmed.remove(partition);
        }
    }

    fn on_closing(&mut self, remainders: Vec<Remainder>) {
        let has_timed_out = self.reasons.contains(&Reason::FlushTimedOut);
        let interruption = if has_timed_out { Reason::FlushTimedOut } else { Reason::FlushClosed };
        for remainder in remainders {
            self.give_up(remainder, interruption.clone());
        }

        self.phase = Phase::Committing;
        if self.unconfirmed.is_empty() {
            self.decide();
        }
    }

    /// Takes over a partition's unfinished work. `interruption` applies if the application was flushing its records.
    fn give_up(&mut self, remainder: Remainder, interruption: Reason) {
        if remainder.is_flushing {
            self.add(interruption);
        }
        self.has_open_records |= remainder.has_open_records;
        if let Some(offset) = remainder.unconfirmed {
            self.unconfirmed.insert(remainder.partition, offset);
        }
    }

    fn decide(&mut self) {
        if !self.unconfirmed.is_empty() {
            self.add(Reason::CommitFailed(self.unconfirmed.keys().cloned().collect()));
        }
        if self.has_open_records
            && let Some(error) = self.refusal.take()
        {
            self.add(Reason::Refused(error));
        }
        self.phase = Phase::Done;
    }

    fn add(&mut self, reason: Reason) {
        if !self.reasons.contains(&reason) {
            self.new_reasons.push(reason.clone());
            self.reasons.insert(reason);
        }
    }
}
