//! What is known of a partition that is this consumer's.

use std::collections::VecDeque;
use std::ops::Range;

use super::acks::Acks;
use crate::batch::{Fence, Slice};

/// A partition that is this consumer's.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Owned {
    pub(crate) fence: Fence,
    /// Grows whenever reading has to begin anew. What is fetched under an old turn is void.
    pub(crate) turn: u64,
    /// Grows whenever the position is moved by other than reading.
    pub(crate) placed: u64,
    /// The next offset that poll returns.
    pub(crate) position: u64,
    /// The next offset to fetch: behind what is queued.
    pub(crate) fetched: u64,
    /// How far the group is, as far as is known.
    pub(crate) committed: Option<u64>,
    /// How far this consumer has committed it, or found it committed when its assignment began.
    pub(crate) own: Option<u64>,
    /// The application has moved it.
    pub(crate) sought: bool,
    /// The offset up to which records are proven processed.
    pub(crate) processed: Option<u64>,
    /// The offset behind what was returned since the position was last moved.
    pub(crate) returned: Option<u64>,
    pub(crate) buffered: u64,
    /// The application wants nothing of it for now.
    pub(crate) paused: bool,
    /// Its handler has enough for now.
    pub(crate) throttled: bool,
    /// It is on its way out, since the application has dropped its topic or the group takes it away. Whoever listens was told. What was
    /// read of it may still be committed, until it is given up.
    pub(crate) revoking: bool,
}

/// The same with what nobody outside needs to see.
#[derive(Debug)]
pub(super) struct Kept {
    pub(super) owned: Owned,
    /// What was fetched of it and not delivered.
    pub(super) queue: VecDeque<Slice>,
    /// Some of that was let go while it was kept back, since others needed the room.
    pub(super) dropped: bool,
    pub(super) acks: Acks,
    /// How many handlers are at a record of it: one, or none.
    pub(super) handling: u32,
    /// Where it was last moved to: what is returned of it comes behind that.
    pub(super) begun: u64,
    /// The highest offset that anybody was about to commit, or that was committed.
    pub(super) claimed: u64,
    /// The same when it was last moved: a commit up to there says nothing of what was returned since.
    pub(super) passed: u64,
    /// The value of `placed` after each recent `nack`, and the offset that it rewound to. Both increase.
    pub(super) nacked: Vec<(u64, u64)>,
    /// The unacknowledged offset that the last warning named.
    pub(super) reported_stall: Option<u64>,
}

impl Kept {
    pub(super) fn note_nack(&mut self, offset: u64) {
        const REMEMBERED: usize = 256;
        self.nacked.retain(|(_, earlier)| *earlier < offset);
        self.nacked.drain(..self.nacked.len().saturating_sub(REMEMBERED));
        self.nacked.push((self.owned.placed, offset));
    }

    /// The offset from which a later `nack` has made the records of this slice void. They are delivered again, and only the
    /// new copies can be acknowledged or committed.
    pub(super) fn void_from(&self, slice: &Slice) -> u64 {
        let later = self.nacked.partition_point(|(placed, _)| *placed <= slice.placed);
        self.nacked.get(later).map_or(u64::MAX, |(_, offset)| *offset)
    }

    /// Everything below is committed, by this consumer or by others.
    pub(super) fn commit(&mut self, offset: u64) {
        self.owned.committed = self.owned.committed.max(Some(offset));
        self.claimed = self.claimed.max(offset);
        if offset > self.passed {
            self.acks.advance(offset);
        }
    }

    /// Those of a slice's records that no commit has come to since it was last moved.
    pub(super) fn unfinished(&self, slice: &Slice) -> Range<usize> {
        let finished = self.committed.filter(|committed| *committed > self.passed).unwrap_or(0);
        slice.records.start.max(slice.frame.batch.position_of(finished))..slice.records.end
    }
}

impl std::ops::Deref for Kept {
    type Target = Owned;
    fn deref(&self) -> &Owned {
        &self.owned
    }
}

impl std::ops::DerefMut for Kept {
    fn deref_mut(&mut self) -> &mut Owned {
        &mut self.owned
    }
}

/// Where a partition of a new assignment is read on, and what is committed of it, if anything is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Start {
    pub(crate) position: u64,
    pub(crate) committed: Option<u64>,
}

impl Owned {
    /// Whether nothing of it is delivered for now.
    pub(super) fn is_held(&self) -> bool {
        self.paused || self.throttled
    }

    /// Below this a commit is the application's own step back. What others have committed meanwhile is nothing that it did.
    pub(crate) fn own_floor(&self) -> Option<u64> {
        if self.sought { self.committed } else { self.own }
    }

    pub(super) fn uncommitted(&self) -> Option<u64> {
        self.processed.filter(|processed| self.committed.unwrap_or(0) < *processed)
    }
}
