//! Limits how many records of a partition the handler scheduler holds, counted from the first unfinished one. Finished
//! records count until all earlier ones are finished too.

use std::collections::VecDeque;

use crate::batch::Slice;

/// The most records that are taken from the delivery buffer at a time.
const MAX_STEP: usize = 250;

#[derive(Default)]
pub(super) struct Window {
    /// For each group of records taken from the buffer, oldest first: the offset after it, its number of records and
    /// its size in bytes.
    steps: VecDeque<(u64, usize, usize)>,
    records: usize,
    bytes: usize,
    pub(super) max_records: usize,
    pub(super) max_bytes: usize,
}

impl Window {
    /// The most records and bytes to take from the buffer next, or `None` if too many records or bytes are pending. The
    /// amounts are constant, because taking exactly the free space would produce ever smaller slices.
    pub(super) fn next_step(&self) -> Option<(usize, usize)> {
        let records = (self.max_records / 8).clamp(1, MAX_STEP);
        (self.records + records <= self.max_records && self.bytes <= self.max_bytes)
            .then_some((records, self.max_bytes / 8))
    }

    pub(super) fn add(&mut self, slice: &Slice) {
        let (records, bytes) = (slice.records.len(), slice.frame.batch.encoded_length(slice.records.clone()));
        self.steps.push_back((slice.next_offset(), records, bytes));
        self.records += records;
        self.bytes += bytes;
    }

    /// Stops counting the slices whose records all lie below `unfinished`, the partition's first unfinished offset.
    pub(super) fn advance(&mut self, unfinished: u64) {
        while let Some(&(_, records, bytes)) = self.steps.front().filter(|(next, ..)| *next <= unfinished) {
            self.steps.pop_front();
            self.records -= records;
            self.bytes -= bytes;
        }
    }
}
