//! Delivers records again: after a `nack`, and in `ack` mode after the application has left a loop early.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use super::taking::handled_by_handlers;
use super::{Delivery, Inner, Iterating};
use crate::batch::{Batch, Fence, Record, Slice};
use crate::error::Result;
use crate::settings::CommitMode;
use crate::types::TopicPartition;

/// The partitions whose fetchers must restart at a new position.
pub(crate) type Rewound = Vec<(TopicPartition, Fence)>;

/// How many spans of earlier batches are remembered: about a million records with the default settings.
const MAX_SPANS: usize = 4_096;

/// Consecutive records of one partition within a batch.
#[derive(Clone)]
struct Span {
    fence: Fence,
    placed: u64,
    offsets: Range<u64>,
    starts_batch: bool,
}

impl Span {
    fn of(slice: &Slice) -> Self {
        Self {
            fence: slice.fence,
            placed: slice.placed,
            offsets: slice.first_offset()..slice.next_offset(),
            starts_batch: false,
        }
    }
}

/// The composition of recent batches. A record does not refer to its batch, because bindings copy and pickle records.
#[derive(Default)]
pub(super) struct BatchHistory {
    spans: VecDeque<Span>,
    is_incomplete: bool,
}

impl BatchHistory {
    pub(super) fn record(&mut self, slices: &[Slice]) {
        while self.spans.len() > MAX_SPANS {
            self.spans.pop_front();
            self.is_incomplete = true;
        }
        self.spans.extend(slices.iter().enumerate().map(|(i, slice)| Span { starts_batch: i == 0, ..Span::of(slice) }));
    }

    /// Returns the spans that follow a record in its batch, or `None` if no remembered batch contains the record.
    fn after(&self, record: &Span) -> Option<impl Iterator<Item = Span>> {
        let contains = |span: &Span| {
            (span.fence, span.placed) == (record.fence, record.placed) && span.offsets.contains(&record.offsets.start)
        };
        let index = self.spans.iter().rposition(contains)?;
        Some(self.spans.range(index + 1..).take_while(|span| !span.starts_batch).cloned())
    }
}

/// The loops over a consumer in `ack` mode, of which several may run at once.
#[derive(Default)]
pub(super) struct AckLoops {
    /// The last record or batch of each running loop, by iterator id.
    running: BTreeMap<u64, Vec<Slice>>,
    /// The same for loops that have ended since the last loop or poll began.
    ended: Vec<Slice>,
}

impl AckLoops {
    pub(super) fn delivered(&mut self, iterator: u64, slices: &[Slice]) {
        slices.clone_into(self.running.entry(iterator).or_default());
    }

    pub(super) fn end(&mut self, iterator: u64) {
        self.ended.extend(self.running.remove(&iterator).into_iter().flatten());
    }
}

impl Delivery {
    /// Rewinds to a record and to every record after it in its batch.
    pub(crate) fn nack_record(&self, record: &Record) -> Result<Rewound> {
        let own = Span { offsets: record.offset()..record.offset() + 1, ..Span::of(&record.slice) };
        self.nack(|inner| {
            let mut spans: Vec<_> = match inner.batches.after(&own) {
                Some(later) => later.collect(),
                // The batch may have been forgotten, so any unprocessed record may belong to it.
                None if inner.batches.is_incomplete => inner.unprocessed_spans().collect(),
                None => Vec::new(),
            };
            spans.push(own);
            spans
        })
    }

    /// Rewinds each partition of a batch to its first record in the batch.
    pub(crate) fn nack_batch(&self, batch: &Batch) -> Result<Rewound> {
        self.nack(|_| batch.slices().iter().map(Span::of).collect())
    }

    fn nack(&self, spans: impl FnOnce(&Inner) -> Vec<Span>) -> Result<Rewound> {
        let mut inner = self.lock();
        inner.usable()?;
        if inner.takers.handlers {
            return Err(handled_by_handlers());
        }
        let spans = spans(&inner);
        Ok(self.rewind_spans(&mut inner, spans))
    }

    /// In `ack` mode, requeues the records that ended loops left unacknowledged. Call it before each poll, with `None`, and
    /// before each step of an iterator.
    #[inline]
    pub(crate) fn restart_after_loop(&self, iterator: Option<&Iterating>) -> Rewound {
        if self.commit_mode != CommitMode::Ack || iterator.is_some_and(Iterating::has_begun) {
            return Rewound::new();
        }
        let mut inner = self.lock();
        let ended = std::mem::take(&mut inner.ack_loops.ended);
        if ended.is_empty() || inner.usable().is_err() || inner.takers.handlers {
            return Rewound::new();
        }
        ended.iter().rev().for_each(|slice| inner.requeue_unacknowledged(slice));
        // Earlier records are no longer in memory. While another loop runs, they may still be in progress there.
        let earlier =
            if inner.ack_loops.running.is_empty() { inner.unacknowledged_spans().collect() } else { Vec::new() };
        let rewound = self.rewind_spans(&mut inner, earlier);
        drop(inner);
        self.announce();
        rewound
    }

    fn rewind_spans(&self, inner: &mut Inner, mut spans: Vec<Span>) -> Rewound {
        spans.sort_by_key(|span| (span.fence, span.offsets.start));
        spans.dedup_by_key(|span| span.fence);
        let mut targets = Vec::new();
        // A revoked partition is not found here. Its next owner starts at the committed offset anyway.
        for (partition, state) in &inner.partitions {
            let Ok(index) = spans.binary_search_by_key(&state.fence, |span| span.fence) else { continue };
            let (offset, has_moved) = (spans[index].offsets.start, spans[index].placed != state.placed);
            if offset < state.position || !has_moved {
                targets.push((partition.clone(), state.fence, offset.min(state.position)));
            }
        }
        targets.iter().for_each(|(partition, _, offset)| inner.rewind_to(partition, *offset));
        inner.grant_room(self.max_buffered);
        targets.into_iter().map(|(partition, fence, _)| (partition, fence)).collect()
    }
}

impl Inner {
    /// Like a seek backwards, except that the records before `offset` still count as delivered.
    fn rewind_to(&mut self, partition: &TopicPartition, offset: u64) {
        let Some(begun) = self.partitions.get(partition).map(|state| state.begun) else { return };
        self.place(partition, offset);
        let Some(state) = self.partitions.get_mut(partition) else { return };
        state.begun = begun.min(offset);
        state.returned = (offset > begun).then_some(offset);
        state.processed = state.processed.map(|processed| processed.min(offset));
        state.sought |= offset < state.claimed;
        state.note_nack(offset);
        self.proofs.truncate(partition, offset, state.placed);
    }

    fn requeue_unacknowledged(&mut self, slice: &Slice) {
        let Some(state) = self.partitions.get(&slice.partition) else { return };
        let open: Vec<_> =
            slice.records.clone().filter(|i| !state.acks.contains(slice.frame.batch.offset(*i))).collect();
        for run in open.chunk_by(|a, b| a + 1 == *b).rev() {
            self.put_slice(&Slice { records: run[0]..run[0] + run.len(), ..slice.clone() });
        }
    }

    /// Per partition, the delivered records from the first unacknowledged one on, unless a seek has skipped that one.
    fn unacknowledged_spans(&self) -> impl Iterator<Item = Span> {
        self.spans_from(|state| state.acks.oldest().map(|(offset, _)| offset).filter(|offset| *offset >= state.begun))
    }

    fn unprocessed_spans(&self) -> impl Iterator<Item = Span> {
        self.spans_from(|state| state.processed.max(state.committed.filter(|_| !state.sought)).max(Some(state.begun)))
    }

    fn spans_from(&self, start: fn(&super::Kept) -> Option<u64>) -> impl Iterator<Item = Span> {
        self.partitions.values().filter_map(move |state| {
            let offsets = start(state).filter(|start| *start < state.position)?..state.position;
            Some(Span { fence: state.fence, placed: state.placed, offsets, starts_batch: false })
        })
    }
}
