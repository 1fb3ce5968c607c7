//! Delivers records again: after a `nack`, and in `ack` mode after the application has left a loop early.

use std::sync::Arc;

use super::flow::Refetch;
use super::state::{Inner, IteratorState, Monitor, Span};
use crate::{batch::Slice, error::Result, settings::CommitMode, types::TopicPartition};

pub(crate) struct Redelivery(pub(super) Arc<Monitor>);

impl Redelivery {
    /// Moves the positions back, so that these records and all that follow them in their batches are delivered again.
    pub(crate) fn nack(&self, slices: &[Slice]) -> Result<Refetch> {
        let mut inner = self.0.lock();
        inner.check_pollable()?;
        let spans = inner.batches.with_successors(slices, &inner.buffer);
        let rewound = rewind(&mut inner, spans);
        self.0.notify_if(inner.stop_deadline.is_some(), inner);
        Ok(rewound)
    }

    /// In `ack` mode, requeues the records that ended loops left unacknowledged. Call it before each poll, with `None`,
    /// and before an iterator takes its next record or batch.
    #[inline]
    pub(crate) fn restart_after_loop(&self, iterator: Option<&IteratorState>) -> Refetch {
        if self.0.config.commit_mode != CommitMode::Ack {
            return Refetch::new();
        }
        let mut inner = self.0.lock();
        if let Some(iterator) = iterator {
            if inner.offsets.register(iterator) {
                inner.ack_loops.begin(iterator.id());
            }
            inner.ack_loops.delivered(iterator.id(), &[]);
        }
        if !inner.ack_loops.needs_rewind || !inner.requeue_ended_loops() {
            return Refetch::new();
        }
        inner.ack_loops.needs_rewind = false;
        let abandoned = inner.buffer.values().filter_map(|state| inner.ack_loops.abandoned(state)).collect();
        let rewound = rewind(&mut inner, abandoned);
        self.0.notify_if(true, inner);
        rewound
    }
}

fn rewind(inner: &mut Inner, mut spans: Vec<Span>) -> Refetch {
    spans.sort_by_key(|span| (span.epoch, span.offsets.start));
    spans.dedup_by_key(|span| span.epoch);
    let mut targets = Vec::new();
    // A span of a revoked partition matches no entry here, and is ignored. The partition's next owner starts at the
    // committed offset, and so reads those records anyway.
    for (partition, state) in inner.buffer.iter() {
        let Ok(index) = spans.binary_search_by_key(&state.epoch, |span| span.epoch) else { continue };
        let (offset, has_moved) = (spans[index].offsets.start, spans[index].seek_epoch != state.seek_epoch);
        if offset < state.position || !has_moved {
            targets.push((partition.clone(), state.epoch, offset.min(state.position)));
        }
    }
    targets.iter().for_each(|(partition, _, offset)| rewind_to(inner, partition, *offset));
    inner.buffer.grant();
    targets.into_iter().map(|(partition, epoch, _)| (partition, epoch)).collect()
}

/// Like a seek backwards, except that the records before `offset` still count as delivered.
fn rewind_to(inner: &mut Inner, partition: &TopicPartition, offset: u64) {
    let start = inner.buffer[partition].start;
    let Some(state) = inner.buffer.reposition(partition, offset, false) else { return };
    state.start = start.min(offset);
    state.returned = (offset > start).then_some(offset);
    state.processed = state.processed.map(|processed| processed.min(offset));
    state.has_seeked |= offset < state.submitted;
    state.note_nack(offset);
    inner.offsets.truncate(partition, offset, state.seek_epoch);
}
