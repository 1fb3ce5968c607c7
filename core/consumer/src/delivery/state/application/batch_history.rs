//! Remembers which records were delivered in the same batch, for `nack`.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use crate::batch::{AssignmentEpoch, Slice};
use crate::delivery::state::buffer::Buffer;
use crate::delivery::state::partition::PartitionState;

/// How many spans (consecutive records of one partition) of earlier batches are remembered: about a million records
/// with the default settings.
const MAX_SPANS: usize = 4_096;

/// Consecutive records of one partition within a batch.
#[derive(Clone)]
pub(crate) struct Span {
    pub(crate) epoch: AssignmentEpoch,
    pub(crate) seek_epoch: u64,
    pub(crate) offsets: Range<u64>,
    starts_batch: bool,
}

impl Span {
    pub(crate) fn rest_of(state: &PartitionState, start: u64) -> Self {
        let seek_epoch = state.progress.seek_epoch();
        Self { epoch: state.epoch, seek_epoch, offsets: start..state.fetched, starts_batch: false }
    }

    fn unfinished(state: &PartitionState) -> Option<Self> {
        let start = state.progress.first_unfinished().max(state.progress.start());
        (start < state.progress.position()).then(|| Self::rest_of(state, start))
    }

    fn of(slice: &Slice) -> Self {
        Self { epoch: slice.epoch, seek_epoch: slice.seek_epoch, offsets: slice.offsets(), starts_batch: false }
    }
}

/// Which records were delivered together in each recent batch. This is kept here because a record cannot refer to its
/// batch: bindings copy and pickle records.
#[derive(Default)]
pub(crate) struct BatchHistory {
    spans: VecDeque<Span>,
    is_incomplete: bool,
}

impl BatchHistory {
    pub(crate) fn record(&mut self, slices: &[Slice]) {
        while self.spans.len() > MAX_SPANS {
            self.spans.pop_front();
            self.is_incomplete = true;
        }
        let span = |(i, slice)| Span { starts_batch: i == 0, ..Span::of(slice) };
        self.spans.extend(slices.iter().enumerate().map(span));
    }

    /// Returns the offset ranges of these records and of all records that follow them in their batches.
    pub(crate) fn with_successors(&mut self, slices: &[Slice], buffer: &Buffer) -> Vec<Span> {
        let key = |span: &Span| (span.epoch, span.seek_epoch, span.offsets.start);
        let mut spans = BTreeMap::new();
        let mut is_unknown = false;
        for own in slices.iter().map(Span::of) {
            if spans.contains_key(&key(&own)) {
                continue;
            }
            match self.after(&own) {
                Some(later) => spans.extend(later.map(|span| (key(&span), span))),
                None => is_unknown = true,
            }
            spans.insert(key(&own), own);
        }

        let mut spans: Vec<_> = spans.into_values().collect();
        if is_unknown && std::mem::take(&mut self.is_incomplete) {
            // A record's batch was not found and may have been dropped from the history. Any unprocessed record may
            // have been in that batch, so include them all. That covers every forgotten batch, until another one is dropped.
            spans.extend(buffer.values().filter_map(Span::unfinished));
        }
        spans
    }

    /// Returns the spans (ranges of consecutive records) that were delivered in the same batch as `record`, after the
    /// span that contains it. Returns `None` if no remembered batch contains the record.
    fn after(&self, record: &Span) -> Option<impl Iterator<Item = Span>> {
        let contains = |span: &Span| {
            (span.epoch, span.seek_epoch) == (record.epoch, record.seek_epoch)
                && span.offsets.contains(&record.offsets.start)
        };
        let index = self.spans.iter().rposition(contains)?;
        Some(self.spans.range(index + 1..).take_while(|span| !span.starts_batch).cloned())
    }
}
