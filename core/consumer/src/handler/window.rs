//! Bounds a partition's records from the first unfinished one on. Finished records count until all earlier ones are finished.

use std::collections::VecDeque;

use crate::batch::Slice;

/// The most records that enter the window in one step.
const MAX_STEP: usize = 250;

#[derive(Default)]
pub(super) struct Window {
    /// The next offset, record count and size of each dequeued slice.
    steps: VecDeque<(u64, usize, usize)>,
    records: usize,
    bytes: usize,
    pub(super) max_records: usize,
    pub(super) max_bytes: usize,
}

impl Window {
    /// The record and byte limits of the next slice, or `None` if the window is full. They are constant, because filling
    /// exactly the free space would split the slices further on every pass.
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

    /// Frees the slices below the first unfinished offset.
    pub(super) fn advance(&mut self, unfinished: u64) {
        while let Some(&(_, records, bytes)) = self.steps.front().filter(|(next, ..)| *next <= unfinished) {
            self.steps.pop_front();
            self.records -= records;
            self.bytes -= bytes;
        }
    }
}
