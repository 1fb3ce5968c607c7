//! Counts how often polls and loops go back to the same record, to warn of a program that never gets past it.

use std::ops::Range;

/// The delivery of a record at which the consumer warns. It is no error, because a retry loop in an outage looks the same.
pub(crate) const WARN_AT_DELIVERY: u32 = 10;

#[derive(Debug, Default)]
pub(crate) struct Deliveries {
    /// The offset after the records that were delivered last.
    end: u64,
    /// The record that delivery last went back to.
    offset: u64,
    /// How often that record was delivered.
    count: u32,
}

impl Deliveries {
    /// Counts a delivery. Returns true if it is the one to warn of.
    pub(crate) fn count(&mut self, offsets: Range<u64>) -> bool {
        let has_gone_back = offsets.start < self.end;
        self.end = offsets.end;
        if !has_gone_back {
            return false;
        }

        let earlier = if offsets.start == self.offset { self.count.max(1) } else { 1 };
        self.offset = offsets.start;
        self.count = earlier.saturating_add(1);
        self.count == WARN_AT_DELIVERY
    }

    /// The record that delivery last went back to, if it has done that often enough for a warning.
    pub(crate) fn repeated(&self) -> Option<u64> {
        (self.count >= WARN_AT_DELIVERY).then_some(self.offset)
    }
}
