//! Tracks the progress of handlers, which replace polls while `run` is active.

use std::sync::Arc;

use super::flow::Refetch;
use super::state::{Acks, Monitor};
use crate::batch::{AssignmentEpoch, Record, Slice};
use crate::settings::CommitMode;
use crate::{error::Result, types::TopicPartition};

pub(crate) struct Handlers(pub(super) Arc<Monitor>);

impl Handlers {
    /// Reserves the records for handlers. From now on only completed handlers store offsets.
    pub(crate) fn attach(&self) -> Result<()> {
        let inner = &mut *self.0.lock();
        inner.check_pollable()?;
        inner.polls.check_not_polling(self.0.config.spelling)?;
        inner.offsets.requeue_item(&mut inner.buffer);
        inner.polls.set_handlers(true);
        for (_, state) in inner.buffer.iter_mut(None) {
            // In `ack` mode the handlers start at the first unacknowledged record, since their commits would cover it.
            let unacknowledged = state.acks.oldest().filter(|_| self.0.config.commit_mode == CommitMode::Ack);
            state.acks = Acks::at(unacknowledged.map_or(state.position, |(offset, _)| offset.min(state.position)));
        }
        inner.offsets.forget(|_| true);
        inner.offsets.is_auto = false;
        Ok(())
    }

    pub(crate) fn detach(&self) {
        self.0.update(|inner| {
            inner.polls.set_handlers(false);
            inner.offsets.is_auto = self.0.config.commit_mode == CommitMode::Auto;
        });
    }

    pub(crate) fn are_attached(&self) -> bool {
        self.0.lock().polls.has_handlers()
    }

    /// Records the start of a handler call. Returns false if a revocation or a seek has made the slice stale.
    pub(crate) fn begin_call(&self, slice: &Slice) -> bool {
        let mut inner = self.0.lock();
        let state = inner.buffer.current(&slice.partition, slice.epoch);
        let Some(state) = state.filter(|state| state.is_source_of(slice) && !state.revoking) else { return false };
        state.handling += 1;
        inner.polls.begin_handler();
        true
    }

    pub(crate) fn end_call(&self, partition: &TopicPartition, epoch: AssignmentEpoch) {
        let mut inner = self.0.lock();
        inner.polls.end_handler();
        let Some(state) = inner.buffer.current(partition, epoch) else { return };
        state.handling -= 1;
        self.0.notify_if(state.revoking, inner);
    }

    /// Marks a record and all earlier ones as processed, unless a seek came in between. Returns false if the worker must stop.
    pub(crate) fn complete(&self, record: &Record) -> bool {
        let mut inner = self.0.lock();
        if !inner.polls.has_handlers() || inner.check_open().is_err() {
            return false;
        }
        let Some(state) = inner.buffer.current(record.partition(), record.slice.epoch) else { return false };
        if state.is_source_of(&record.slice) {
            state.acks.advance(record.offset() + 1);
            state.processed = state.processed.max(Some(state.acks.first_open()));
        }
        true
    }

    /// Applies backpressure for a handler with a full queue, independently of `pause`.
    pub(crate) fn throttle(&self, partition: &TopicPartition, epoch: AssignmentEpoch) {
        let buffer = &mut self.0.lock().buffer;
        if buffer.current(partition, epoch).is_some() {
            buffer.set_flag(partition, |state| state.throttled = true);
            buffer.grant();
        }
    }

    /// Returns true if the partition's fetcher must restart.
    pub(crate) fn unthrottle(&self, partition: &TopicPartition, epoch: AssignmentEpoch) -> bool {
        self.0.update(|inner| {
            inner.buffer.current(partition, epoch).is_some()
                && inner.buffer.set_flag(partition, |state| state.throttled = false).is_some()
        })
    }

    /// Unthrottles every partition and moves it back to its first unhandled record.
    pub(crate) fn rewind(&self) -> Refetch {
        self.0.update(|inner| {
            let mut moved: Refetch = inner.buffer.iter().map(|(name, state)| (name.clone(), state.epoch)).collect();
            moved.retain(|(name, _)| {
                let was_evicted = inner.buffer.set_flag(name, |state| state.throttled = false).is_some();
                let (first, position) = (inner.buffer[name].acks.first_open(), inner.buffer[name].position);
                first < position && inner.buffer.reposition(name, first, inner.polls.has_handlers()).is_some()
                    || was_evicted
            });
            moved
        })
    }
}
