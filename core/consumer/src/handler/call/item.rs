//! The record or batch of one handler call, and what must be done with it next.

use std::ops::Range;
use std::sync::Arc;

use cursus_wire::Record;
use tokio::time::Duration;

use super::failed::Failed;
use super::failure_state::{FailureState, Phase};
use super::wait::Wait;
use crate::batch::{AssignmentEpoch, Slice};
use crate::handler::errors::Retry;
use crate::health::Wording;
use crate::{delivery::HandlerView, types::TopicPartition};

/// The next action for the thread or task that executes a [`Worker`](crate::handler::Worker).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action {
    /// The caller must call the handler with the worker's record or batch.
    Handle,
    /// The caller must load the checkpoint of the worker's partition. Only a run with checkpoints has this action.
    Load,
    /// The last attempt failed, so the caller must call the failure callback.
    Report,
    /// The record or batch ends the run, because it has no destination, its failure callback failed, or
    /// `max_consecutive_failures` was reached. The caller must keep the records and the cause of the failure, to
    /// report them in the run's error.
    Fail,
    /// The worker has ended.
    Exit,
}

/// The place of an item in the failed batch that it was split from.
#[derive(Debug, Clone, Default)]
struct Part {
    /// How many records of the batch have succeeded directly before this part.
    handled_before: usize,
    /// The remaining parts, last first. The lane stays occupied until they are finished too.
    later: Vec<Arc<[Slice]>>,
    /// `None` unless the batch was halved while it waited, and none of its parts has been given up.
    halving: Option<Halving>,
}

/// The sizes of a batch that was halved while it waited.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Halving {
    pub(crate) records: usize,
    /// The largest part that has succeeded.
    pub(crate) largest_success: usize,
}

#[derive(Debug, Clone)]
struct Failures {
    state: FailureState,
    part: Option<Part>,
}

/// The record or batch of one call. Every call moves one, so the state of failures is boxed.
#[derive(Debug, Clone)]
pub(crate) struct Item {
    pub(crate) lane: u64,
    pub(crate) slices: Arc<[Slice]>,
    /// The item's current or last call loads its partition's checkpoint.
    pub(crate) is_load: bool,
    /// The item exists only for such a load. Its one record is made up, and the application never sees it.
    pub(crate) is_placeholder: bool,
    failures: Option<Box<Failures>>,
}

impl Item {
    pub(crate) fn new(lane: u64, slices: Arc<[Slice]>) -> Self {
        Self { lane, slices, is_load: false, is_placeholder: false, failures: None }
    }

    /// Never `Load`: the scheduler treats a load as a call of the handler.
    #[inline]
    pub(crate) fn action(&self) -> Action {
        match self.failures.as_ref().map(|failures| failures.state.phase()) {
            Some(Phase::GivenUp { .. }) => Action::Report,
            Some(Phase::Ending(..)) => Action::Fail,
            _ => Action::Handle,
        }
    }

    #[inline]
    pub(crate) fn failures(&self) -> &FailureState {
        static NONE: FailureState = FailureState::NONE;
        self.failures.as_ref().map_or(&NONE, |failures| &failures.state)
    }

    pub(crate) fn failures_mut(&mut self) -> &mut FailureState {
        let none = || Box::new(Failures { state: FailureState::NONE, part: None });
        &mut self.failures.get_or_insert_with(none).state
    }

    /// The last failure, until the handler is called again.
    #[inline]
    pub(crate) fn failed(&self) -> Option<&Arc<Failed>> {
        self.failures.as_ref()?.state.failed()
    }

    pub(crate) fn describe_cause(&self, wording: Wording) -> String {
        self.failed().map(|failed| failed.describe(wording)).unwrap_or_default()
    }

    /// Whether and when the failed call should be repeated.
    pub(crate) fn retry(&self) -> Retry {
        self.failed().map_or(Retry::WithBackoff, |failed| failed.retry)
    }

    pub(crate) fn is_permanent(&self) -> bool {
        self.retry() == Retry::Never
    }

    pub(crate) fn has_timed_out(&self) -> bool {
        self.failed().is_some_and(|failed| failed.is_timeout)
    }

    pub(crate) fn is_unavailable(&self) -> bool {
        self.retry().is_outage()
    }

    /// Whether the failure asks for a delay of every call of the item's topic.
    pub(crate) fn holds_topic(&self) -> bool {
        matches!(self.retry(), Retry::WhenAvailable(Some(_)))
    }

    /// Whether the item's last failure made it wait.
    #[inline]
    pub(crate) fn is_waiting(&self) -> bool {
        self.failures().is_waiting()
    }

    /// The wait that the item's last failure has caused, if it caused one.
    pub(crate) fn current_wait(&self) -> Option<&Arc<Wait>> {
        self.last_wait().filter(|_| self.is_waiting())
    }

    #[inline]
    pub(crate) fn last_wait(&self) -> Option<&Arc<Wait>> {
        self.failures().last_wait()
    }

    pub(crate) fn waited(&self) -> Duration {
        self.last_wait().map_or(Duration::ZERO, |wait| wait.since.elapsed())
    }

    /// Whether the item is a part of a failed batch that was split.
    #[inline]
    pub(crate) fn is_part(&self) -> bool {
        self.part().is_some()
    }

    /// How many records of a split batch have succeeded directly before this part.
    pub(crate) fn handled_before(&self) -> usize {
        self.part().map_or(0, |part| part.handled_before)
    }

    #[inline]
    fn part(&self) -> Option<&Part> {
        self.failures.as_ref()?.part.as_ref()
    }

    pub(crate) fn len(&self) -> usize {
        self.slices.iter().map(|slice| slice.records.len()).sum()
    }

    pub(crate) fn records(&self) -> impl Iterator<Item = Record<'_>> {
        self.slices.iter().flat_map(|slice| slice.records.clone().map(|index| slice.frame.batch.record(index)))
    }

    /// Returns the first half of a batch that has failed or waits. The second half will follow it.
    pub(crate) fn split(self) -> Self {
        let mut first = Vec::new();
        let mut second = Vec::new();
        let mut left = self.len() / 2;
        for slice in self.slices.iter() {
            let middle = slice.records.end.min(slice.records.start + left);
            left -= middle - slice.records.start;
            if slice.records.start < middle {
                first.push(slice.with_records(slice.records.start..middle));
            }
            if middle < slice.records.end {
                second.push(slice.with_records(middle..slice.records.end));
            }
        }

        let state = self.failures().of_first_half();
        let mut part = self.part().cloned().unwrap_or_default();
        part.later.push(second.into());
        if state.is_waiting() {
            part.halving.get_or_insert(Halving { records: self.len(), largest_success: 0 });
        }
        self.new_part(first.into(), state, part)
    }

    /// Notes the success of a part. Returns the sizes once every part of a batch that was halved has succeeded.
    #[inline]
    pub(crate) fn finish_halving(&mut self) -> Option<Halving> {
        self.part()?;
        let records = self.len();
        let part = self.failures.as_mut()?.part.as_mut()?;
        let halving = part.halving.as_mut()?;
        halving.largest_success = halving.largest_success.max(records);
        part.later.is_empty().then_some(*halving)
    }

    /// Removes and returns the part of a split batch that follows this one, if there is one.
    #[inline]
    pub(crate) fn next_part(&mut self) -> Option<Self> {
        let mut part = self.failures.as_mut()?.part.take()?;
        let slices = part.later.pop()?;
        if self.failures().is_given_up() {
            part.handled_before = 0;
            part.halving = None;
        } else {
            part.handled_before += self.len();
        }
        Some(self.new_part(slices, self.failures().of_next_part(), part))
    }

    fn new_part(&self, slices: Arc<[Slice]>, state: FailureState, part: Part) -> Self {
        let failures = Failures { state, part: Some(part) };
        Self { failures: Some(Box::new(failures)), ..Self::new(self.lane, slices) }
    }

    pub(crate) fn offset(&self) -> u64 {
        self.slices[0].first_offset()
    }

    pub(super) fn last_offset(&self) -> u64 {
        self.last_record().offset
    }

    pub(crate) fn last_record(&self) -> Record<'_> {
        let slice = &self.slices[self.slices.len() - 1];
        slice.frame.batch.record(slice.records.end - 1)
    }

    pub(crate) fn offsets(&self) -> Range<u64> {
        self.offset()..self.last_offset() + 1
    }

    pub(crate) fn partition(&self) -> &TopicPartition {
        &self.slices[0].partition
    }

    pub(crate) fn epoch(&self) -> AssignmentEpoch {
        self.slices[0].epoch
    }

    /// Whether the handler has not been called with these records yet.
    #[inline]
    pub(crate) fn is_first_call(&self) -> bool {
        self.action() == Action::Handle && !self.failures().is_retry() && !self.is_part()
    }

    /// Removes the records that a seek has discarded. Returns false, and changes nothing, if that is all of them.
    pub(crate) fn retain_valid(&mut self, view: &HandlerView<'_>) -> bool {
        let valid: Arc<[Slice]> = self.slices.iter().filter_map(|slice| view.valid_part(slice)).collect();
        if valid.is_empty() {
            return false;
        }
        self.slices = valid;
        true
    }
}
