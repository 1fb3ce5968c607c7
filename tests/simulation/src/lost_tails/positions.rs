//! Follows the members' fetch positions, as their requests show them, to find where each one went back.

use std::collections::BTreeMap;

/// A member's move to an earlier offset.
#[derive(Clone, Copy)]
pub(super) struct Rewind {
    pub(super) from: u64,
    pub(super) to: u64,
    /// The real end of the log at that time.
    pub(super) log_end: u64,
    /// How many commits had been sent for the partition by then.
    pub(super) commits: usize,
    /// How many rewinds of the member came before it in the partition.
    pub(super) index: usize,
}

/// The oracle's state for one member and partition.
#[derive(Default)]
pub(super) struct Position {
    /// The committed offset that the member first learned, or its own last stored commit. Reading below it is a replay.
    floor: Option<u64>,
    next: u64,
    pub(super) rewinds: Vec<Rewind>,
}

/// The positions by member and partition.
pub(super) type Positions = BTreeMap<(usize, u32), Position>;

impl Position {
    /// Records a committed offset that the coordinator has returned. A later one may overtake a fetch, so only the first
    /// one is binding.
    pub(super) fn on_committed_offset(&mut self, offset: u64) {
        self.floor.get_or_insert(offset);
        self.advance(offset);
    }

    pub(super) fn on_own_commit(&mut self, offset: u64) {
        self.floor = self.floor.max(Some(offset));
    }

    pub(super) fn advance(&mut self, next: u64) {
        self.next = self.next.max(next);
    }

    /// Records a request for records from `offset` on. Returns the committed offset if the request goes back below it.
    pub(super) fn on_fetch(&mut self, offset: u64, log_end: u64, commits: usize) -> Option<u64> {
        let from = std::mem::replace(&mut self.next, offset);
        if offset >= from {
            return None;
        }
        self.rewinds.push(Rewind { from, to: offset, log_end, commits, index: self.rewinds.len() });
        self.floor.filter(|floor| offset < *floor)
    }
}
