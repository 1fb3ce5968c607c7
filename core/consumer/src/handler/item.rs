//! The record or batch of one handler call, and what must be done with it next.

use std::sync::Arc;

use crate::batch::{AssignmentEpoch, Slice};
use crate::{delivery::HandlerView, types::TopicPartition};

/// The next action for the thread or task that executes a [`Job`](super::Job).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action {
    /// The caller must call the handler with the job's record or batch.
    Handle,
    /// The last attempt failed, so the caller must call the failure callback.
    Report,
    /// The record or batch has failed permanently, which ends the run. The caller must keep the records and the cause
    /// of the failure, to report them in the run's error.
    Fail,
    /// The job has ended.
    Exit,
}

/// The record or batch of one call.
#[derive(Debug, Clone)]
pub(super) struct Item {
    pub(super) lane: u64,
    pub(super) slices: Arc<[Slice]>,
    pub(super) action: Action,
    pub(super) attempt: u32,
    pub(super) timed_out: bool,
    /// This is the retry of a call that timed out. It may hang again, so a stop or revocation does not start it.
    pub(super) follows_timeout: bool,
}

impl Item {
    pub(super) fn new(lane: u64, slices: Arc<[Slice]>) -> Self {
        Self { lane, slices, action: Action::Handle, attempt: 1, timed_out: false, follows_timeout: false }
    }

    pub(super) fn offset(&self) -> u64 {
        self.slices[0].first_offset()
    }

    pub(super) fn partition(&self) -> &TopicPartition {
        &self.slices[0].partition
    }

    pub(super) fn epoch(&self) -> AssignmentEpoch {
        self.slices[0].epoch
    }

    /// Whether the handler has not been called with these records yet.
    pub(super) fn is_first_call(&self) -> bool {
        self.action == Action::Handle && self.attempt == 1
    }

    /// Removes the records that a seek has discarded. Returns false, and changes nothing, if that is all of them.
    pub(super) fn retain_valid(&mut self, view: &HandlerView<'_>) -> bool {
        let valid: Arc<[Slice]> = self.slices.iter().filter_map(|slice| view.valid_part(slice)).collect();
        if valid.is_empty() {
            return false;
        }
        self.slices = valid;
        true
    }
}
