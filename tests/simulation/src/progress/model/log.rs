//! One partition as the whole group sees it: its records, its committed offset, and the records that may be committed.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use crate::progress::violation::Fault;

#[derive(Default)]
pub(super) struct Log {
    /// The offsets that hold a record.
    pub(super) records: BTreeSet<u64>,
    pub(super) committed: u64,
    /// The records that nobody has finished or skipped on purpose, each with the fault that its commit would be.
    owed: BTreeMap<u64, Fault>,
    /// By ticket, the owed records that a commit of the application may still store.
    claims: BTreeMap<u64, BTreeSet<u64>>,
}

impl Log {
    pub(super) fn append(&mut self, offsets: Range<u64>) {
        self.records.extend(offsets.clone());
        self.owed.extend(offsets.map(|offset| (offset, Fault::Unfinished)));
    }

    /// Allows the commit of a record, because it was finished or skipped on purpose.
    pub(super) fn settle(&mut self, offset: u64) {
        self.owed.remove(&offset);
    }

    pub(super) fn claim(&mut self, ticket: u64, offsets: impl Iterator<Item = u64>) {
        let owed = offsets.filter(|offset| self.owed.contains_key(offset)).collect();
        self.claims.insert(ticket, owed);
    }

    pub(super) fn withdraw(&mut self, ticket: u64) {
        self.claims.remove(&ticket);
    }

    /// Notes the likely cause, in case this record is committed too early.
    pub(super) fn suspect(&mut self, offset: u64, fault: Fault) {
        if let Some(suspected) = self.owed.get_mut(&offset) {
            *suspected = fault;
        }
    }

    pub(super) fn first_owed(&self) -> Option<u64> {
        self.owed.keys().next().copied()
    }

    /// Moves the committed offset. Returns the records that it should not have passed.
    pub(super) fn commit(&mut self, offset: u64) -> BTreeMap<u64, Fault> {
        self.committed = offset;
        let later = self.owed.split_off(&offset);
        let mut passed = std::mem::replace(&mut self.owed, later);
        passed.retain(|offset, _| !self.claims.values().any(|claim| claim.contains(offset)));
        passed
    }
}
