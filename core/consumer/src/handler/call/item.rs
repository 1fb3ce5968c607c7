//! One piece of work, which is a handler call or a load of a checkpoint, and what must be done with it next.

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

/// The application's function that an item calls, or has last called.
#[derive(Debug, Clone)]
pub(crate) enum Task {
    /// The handler, with the item's records.
    Call,
    /// `load_checkpoint`. The item has no records, or those whose call waits for the result.
    Load(Box<Load>),
}

/// The partition whose checkpoint is loaded, and its position at that time.
#[derive(Debug, Clone)]
pub(crate) struct Load {
    pub(crate) partition: TopicPartition,
    pub(crate) epoch: AssignmentEpoch,
    pub(crate) seek_epoch: u64,
    pub(crate) offset: u64,
}

/// A call or a load. Both take a slot, and have the same timeout, retries and waits. Every call moves an item, so the state
/// of failures is boxed.
#[derive(Debug, Clone)]
pub(crate) struct Item {
    pub(crate) lane: u64,
    pub(crate) slices: Arc<[Slice]>,
    task: Task,
    failures: Option<Box<Failures>>,
}

impl Item {
    pub(crate) fn new(lane: u64, slices: Arc<[Slice]>) -> Self {
        Self { lane, slices, task: Task::Call, failures: None }
    }

    /// A load without records. It takes the only lane of its partition.
    pub(crate) fn load(load: Load) -> Self {
        Self { lane: 0, slices: Arc::new([]), task: Task::Load(Box::new(load)), failures: None }
    }

    #[inline]
    pub(crate) fn task(&self) -> &Task {
        &self.task
    }

    /// Makes the item load its partition's checkpoint before the handler gets its records.
    pub(crate) fn load_first(&mut self) {
        let partition = self.partition().clone();
        let load = Load { partition, epoch: self.epoch(), seek_epoch: self.seek_epoch(), offset: self.offset() };
        self.task = Task::Load(Box::new(load));
    }

    /// Turns a load that has records into their call.
    pub(crate) fn resume_call(&mut self) {
        self.task = Task::Call;
    }

    #[inline]
    pub(crate) fn action(&self) -> Action {
        let phase = self.failures.as_ref().map(|failures| failures.state.phase());
        match (phase, &self.task) {
            (Some(Phase::GivenUp { .. }), _) => Action::Report,
            (Some(Phase::Ending(..)), _) => Action::Fail,
            (_, Task::Call) => Action::Handle,
            (_, Task::Load(_)) => Action::Load,
        }
    }

    /// Whether the next action is an attempt at the task, and not the report of its failure.
    #[inline]
    pub(crate) fn is_attempt(&self) -> bool {
        matches!(self.action(), Action::Handle | Action::Load)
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

    #[inline]
    pub(crate) fn offset(&self) -> u64 {
        match &self.task {
            Task::Call => self.slices[0].first_offset(),
            Task::Load(load) => load.offset,
        }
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

    /// The offsets under which the partition's history keeps the item's failures.
    pub(crate) fn ranges(&self) -> impl Iterator<Item = Range<u64>> {
        let position = self.slices.is_empty().then(|| self.offset()..self.offset() + 1);
        self.slices.iter().map(Slice::offsets).chain(position)
    }

    #[inline]
    pub(crate) fn partition(&self) -> &TopicPartition {
        match &self.task {
            Task::Call => &self.slices[0].partition,
            Task::Load(load) => &load.partition,
        }
    }

    #[inline]
    pub(crate) fn epoch(&self) -> AssignmentEpoch {
        match &self.task {
            Task::Call => self.slices[0].epoch,
            Task::Load(load) => load.epoch,
        }
    }

    #[inline]
    pub(crate) fn seek_epoch(&self) -> u64 {
        match &self.task {
            Task::Call => self.slices[0].seek_epoch,
            Task::Load(load) => load.seek_epoch,
        }
    }

    /// Whether the handler has not been called with these records yet.
    #[inline]
    pub(crate) fn is_first_call(&self) -> bool {
        self.is_attempt() && !self.failures().is_retry() && !self.is_part()
    }

    /// A copy with other records.
    pub(crate) fn with_slices(&self, slices: Arc<[Slice]>) -> Self {
        Self { slices, ..self.clone() }
    }

    /// Removes the records that a seek has discarded. Returns false, and changes nothing, if that is all of them.
    pub(crate) fn retain_valid(&mut self, view: &HandlerView<'_>) -> bool {
        if self.slices.is_empty() {
            return self.offset() < view.void_from(self.partition(), self.epoch(), self.seek_epoch());
        }
        let valid: Arc<[Slice]> = self.slices.iter().filter_map(|slice| view.valid_part(slice)).collect();
        if valid.is_empty() {
            return false;
        }
        self.slices = valid;
        true
    }
}
