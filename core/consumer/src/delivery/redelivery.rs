//! Delivers records again: after a `nack`, and in `ack` mode after the application has left a loop early.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;

use super::taking::handled_by_handlers;
use super::{Delivery, Inner, Iterating, Kept};
use crate::batch::{Fence, Slice};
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
    fn rest_of(state: &Kept, start: u64) -> Self {
        Self { fence: state.fence, placed: state.placed, offsets: start..state.fetched, starts_batch: false }
    }

    fn unprocessed(state: &Kept) -> Option<Self> {
        let start = state.processed.max(state.committed.filter(|_| !state.sought)).unwrap_or(0).max(state.begun);
        (start < state.position).then(|| Self::rest_of(state, start))
    }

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
    /// The current record or batch of each running loop, by iterator id. Empty while the loop waits for the next one.
    running: BTreeMap<u64, Vec<Slice>>,
    /// The current items of loops that have ended, until they are requeued.
    ended: Vec<Slice>,
    /// A loop may have abandoned earlier records too, which are no longer in memory.
    needs_rewind: bool,
}

impl AckLoops {
    pub(super) fn delivered(&mut self, iterator: u64, slices: &[Slice]) {
        if let Some(current) = self.running.get_mut(&iterator) {
            slices.clone_into(current);
        }
    }

    fn is_any_waiting(&self) -> bool {
        self.running.values().any(Vec::is_empty)
    }
}

impl Delivery {
    /// Rewinds to each of these records and to every record after it in its batch.
    pub(crate) fn nack(&self, slices: &[Slice]) -> Result<Rewound> {
        let mut inner = self.lock();
        inner.usable()?;
        if inner.takers.handlers {
            return Err(handled_by_handlers());
        }
        let (mut spans, mut is_unknown) = (BTreeMap::new(), false);
        let key = |span: &Span| (span.fence, span.placed, span.offsets.start);
        for own in slices.iter().map(Span::of) {
            if !spans.contains_key(&key(&own)) {
                let later = inner.batches.after(&own);
                is_unknown |= later.is_none();
                spans.extend(later.into_iter().flatten().chain([own.clone()]).map(|span| (key(&span), span)));
            }
        }
        let mut spans: Vec<_> = spans.into_values().collect();
        if is_unknown && inner.batches.is_incomplete {
            // The batch may have been forgotten, so any unprocessed record may belong to it.
            spans.extend(inner.partitions.values().filter_map(Span::unprocessed));
        }
        Ok(self.rewind_spans(&mut inner, spans))
    }

    /// In `ack` mode, requeues the records that ended loops left unacknowledged. Call it before each poll, with `None`, and
    /// before each step of an iterator.
    #[inline]
    pub(crate) fn restart_after_loop(&self, iterator: Option<&Iterating>) -> Rewound {
        if self.commit_mode != CommitMode::Ack {
            return Rewound::new();
        }
        let mut inner = self.lock();
        if let Some(iterator) = iterator {
            if inner.proofs.register(iterator) {
                // A failed stream pipeline cannot end its loop while that waits for a record.
                inner.ack_loops.needs_rewind |= inner.ack_loops.is_any_waiting();
                inner.ack_loops.running.insert(iterator.id(), Vec::new());
            }
            inner.ack_loops.delivered(iterator.id(), &[]);
        }
        if !inner.ack_loops.needs_rewind || !inner.requeue_ended() {
            return Rewound::new();
        }
        inner.ack_loops.needs_rewind = false;
        let earlier = inner.abandoned_spans();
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
    /// Ends a loop. Returns true if its current item was requeued for another loop, which must be woken. Otherwise the
    /// application can still acknowledge the item before its next loop or poll.
    pub(super) fn end_ack_loop(&mut self, iterator: u64) -> bool {
        let Some(current) = self.ack_loops.running.remove(&iterator) else { return false };
        self.ack_loops.ended.extend(current);
        self.ack_loops.needs_rewind = true;
        self.ack_loops.is_any_waiting() && self.requeue_ended()
    }

    /// Returns false if loops and polls can no longer receive records.
    fn requeue_ended(&mut self) -> bool {
        let ended = std::mem::take(&mut self.ack_loops.ended);
        let is_open = self.usable().is_ok() && !self.takers.handlers;
        if is_open {
            ended.iter().rev().for_each(|slice| self.requeue_unacknowledged(slice));
        }
        is_open
    }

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

    /// Finds the partitions with an unacknowledged record that is neither queued nor the current item of a running loop. Each
    /// span starts at the first unacknowledged record, unless a seek has skipped that one.
    fn abandoned_spans(&self) -> Vec<Span> {
        let abandoned = |state: &Kept| {
            let (oldest, _) = state.acks.oldest().filter(|(oldest, _)| *oldest >= state.begun)?;
            let current = self
                .ack_loops
                .running
                .values()
                .flatten()
                .filter(|slice| (slice.fence, slice.placed) == (state.fence, state.placed));
            let offsets = current.chain(&state.queue).flat_map(|slice| {
                slice
                    .records
                    .clone()
                    .map(|i| slice.frame.batch.offset(i))
                    .take_while(|offset| state.acks.is_delivered(*offset))
            });
            let accounted_for: BTreeSet<_> = offsets.filter(|offset| !state.acks.contains(*offset)).collect();
            (state.acks.open_count() > accounted_for.len() as u64).then(|| Span::rest_of(state, oldest))
        };
        self.partitions.values().filter_map(abandoned).collect()
    }
}
