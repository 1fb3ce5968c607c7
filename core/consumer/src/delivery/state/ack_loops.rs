//! Tracks loops in `ack` mode, so that the records of a loop that ends early are redelivered.

use std::collections::{BTreeMap, BTreeSet};

use super::{batch_history::Span, partition::PartitionState};
use crate::batch::Slice;

/// The application's iterator loops over a consumer in `ack` mode, of which several may run at once.
#[derive(Default)]
pub(crate) struct AckLoops {
    /// The current record or batch of each running loop, by iterator id. Empty while the loop waits for the next one.
    running: BTreeMap<u64, Vec<Slice>>,
    /// The last record or batch of each loop that has ended, kept until it is requeued.
    ended: Vec<Slice>,
    /// A loop has ended or may be abandoned, so the next poll or iterator call must look for records that it left
    /// unacknowledged. Only the loop's last record or batch is kept in memory, so earlier ones must be fetched again.
    pub(crate) needs_rewind: bool,
}

impl AckLoops {
    pub(crate) fn begin(&mut self, iterator: u64) {
        // Another loop that is waiting for a record may already be abandoned: a binding's stream adapter that fails
        // during that wait cannot end its iterator. So check for unacknowledged records as if that loop had ended.
        self.needs_rewind |= self.is_any_waiting();
        self.running.insert(iterator, Vec::new());
    }

    /// Records the end of a loop. Returns true if another loop is waiting for records, and should get the ended loop's
    /// last record or batch now. Otherwise the application can still acknowledge that record or batch before its next
    /// loop or poll.
    pub(crate) fn end(&mut self, iterator: u64) -> bool {
        let Some(current) = self.running.remove(&iterator) else { return false };
        self.ended.extend(current);
        self.needs_rewind = true;
        self.is_any_waiting()
    }

    pub(super) fn take_ended(&mut self) -> Vec<Slice> {
        std::mem::take(&mut self.ended)
    }

    pub(crate) fn delivered(&mut self, iterator: u64, slices: &[Slice]) {
        if let Some(current) = self.running.get_mut(&iterator) {
            slices.clone_into(current);
        }
    }

    fn is_any_waiting(&self) -> bool {
        self.running.values().any(Vec::is_empty)
    }

    /// Returns the offsets to deliver again, from the partition's first unacknowledged record on, if some
    /// unacknowledged record is neither buffered nor being processed by a running loop. Returns `None` otherwise, or if
    /// a seek has skipped that first record.
    pub(crate) fn abandoned(&self, state: &PartitionState) -> Option<Span> {
        let (oldest, _) = state.acks.oldest().filter(|(oldest, _)| *oldest >= state.start)?;
        let current = self.running.values().flatten().filter(|slice| state.is_source_of(slice));
        let offsets = current
            .chain(&state.queue)
            .flat_map(|slice| slice.record_offsets().take_while(|offset| state.acks.is_delivered(*offset)));
        let accounted_for: BTreeSet<_> = offsets.filter(|offset| !state.acks.contains(*offset)).collect();
        (state.acks.open_count() > accounted_for.len() as u64).then(|| Span::rest_of(state, oldest))
    }
}
