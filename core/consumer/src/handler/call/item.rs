//! The record or batch of one handler call, and what must be done with it next.

use std::ops::Range;
use std::sync::Arc;

use cursus_wire::Record;
use tokio::time::{Duration, Instant};

use super::failed::{Failed, FailingSince};
use super::failure_state::{FailureState, Fate, Halving, Part, Waiting};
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

/// The record or batch of one call. Every call moves one, so the state of failures is boxed.
#[derive(Debug, Clone)]
pub(crate) struct Item {
    pub(crate) lane: u64,
    pub(crate) slices: Arc<[Slice]>,
    /// Never `Load`: the scheduler treats a load as a call of the handler.
    pub(crate) action: Action,
    /// The item's current or last call loads its partition's checkpoint.
    pub(crate) is_load: bool,
    /// The item exists only for such a load. Its one record is made up, and the application never sees it.
    pub(crate) is_placeholder: bool,
    failures: Option<Box<FailureState>>,
}

impl Item {
    pub(crate) fn new(lane: u64, slices: Arc<[Slice]>) -> Self {
        Self { lane, slices, action: Action::Handle, is_load: false, is_placeholder: false, failures: None }
    }

    #[inline]
    pub(crate) fn failures(&self) -> &FailureState {
        static NONE: FailureState = FailureState::NONE;
        self.failures.as_deref().unwrap_or(&NONE)
    }

    pub(crate) fn failures_mut(&mut self) -> &mut FailureState {
        self.failures.get_or_insert_with(|| Box::new(FailureState::NONE))
    }

    /// The last failure, until the handler is called again.
    pub(crate) fn failed(&self) -> Option<&Arc<Failed>> {
        self.failures().failed.as_ref()
    }

    /// Records a failure, and returns the previous one unless the handler was called since.
    pub(crate) fn set_failed(&mut self, failed: Arc<Failed>, now: Instant) -> Option<Arc<Failed>> {
        let kind = failed.kind();
        let failures = self.failures_mut();
        if failures.failing_since.as_ref().is_none_or(|since| since.kind != kind) {
            failures.failing_since = Some(FailingSince { kind, time: now });
        }
        failures.failed.replace(failed)
    }

    pub(crate) fn is_given_up(&self) -> bool {
        matches!(self.failures().fate, Fate::GivenUp)
    }

    pub(crate) fn ends_run(&self) -> bool {
        matches!(self.failures().fate, Fate::EndsRun(_))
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
        matches!(self.failures().waiting, Waiting::Beginning | Waiting::Now(_))
    }

    pub(crate) fn set_waiting(&mut self, is_waiting: bool) {
        self.failures_mut().waiting = match self.last_wait().cloned() {
            None if is_waiting => Waiting::Beginning,
            None => Waiting::Never,
            Some(wait) if is_waiting => Waiting::Now(wait),
            Some(wait) => Waiting::Earlier(wait),
        };
    }

    /// The wait that the item's last failure has caused, if it caused one.
    pub(crate) fn current_wait(&self) -> Option<&Arc<Wait>> {
        self.last_wait().filter(|_| self.is_waiting())
    }

    #[inline]
    pub(crate) fn last_wait(&self) -> Option<&Arc<Wait>> {
        match &self.failures().waiting {
            Waiting::Never | Waiting::Beginning => None,
            Waiting::Now(wait) | Waiting::Earlier(wait) => Some(wait),
        }
    }

    pub(crate) fn waited(&self) -> Duration {
        self.last_wait().map_or(Duration::ZERO, |wait| wait.since.elapsed())
    }

    /// Prepares a failed item for another call of the handler.
    pub(crate) fn again(mut self) -> Self {
        let follows_timeout = self.has_timed_out();
        self.action = Action::Handle;
        let failures = self.failures_mut();
        failures.is_retry = true;
        failures.follows_timeout = follows_timeout;
        failures.has_expired = false;
        failures.failed = None;
        self
    }

    /// Whether the item is a part of a failed batch that was split.
    pub(crate) fn is_part(&self) -> bool {
        self.failures().part.is_some()
    }

    pub(crate) fn len(&self) -> usize {
        self.slices.iter().map(|slice| slice.records.len()).sum()
    }

    pub(crate) fn records(&self) -> impl Iterator<Item = Record<'_>> {
        self.slices.iter().flat_map(|slice| slice.records.clone().map(|index| slice.frame.batch.record(index)))
    }

    /// Returns the first half of a batch, which the second half will follow.
    pub(crate) fn split(mut self) -> Self {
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

        let mut part = self.failures_mut().part.take().unwrap_or_default();
        part.later.push(second.into());
        let mut item = self.new_part(first.into(), part);
        item.failures_mut().follows_timeout = self.has_timed_out();
        item
    }

    /// Like [`split`](Self::split), for a batch that waits. Its first half keeps waiting.
    pub(crate) fn halve(self) -> Self {
        let halving = Halving { records: self.len(), largest_success: 0 };
        let mut item = self.split();
        item.set_waiting(true);
        let failures = item.failures_mut();
        failures.is_retry = true;
        if let Some(part) = &mut failures.part {
            part.halving.get_or_insert(halving);
        }
        item
    }

    /// Notes the success of a part. Returns the sizes once every part of a batch that was halved has succeeded.
    #[inline]
    pub(crate) fn finish_halving(&mut self) -> Option<Halving> {
        self.failures().part.as_ref()?;
        let records = self.len();
        let part = self.failures_mut().part.as_mut()?;
        let halving = part.halving.as_mut()?;
        halving.largest_success = halving.largest_success.max(records);
        part.later.is_empty().then_some(*halving)
    }

    /// Removes and returns the part of a split batch that follows this one, if there is one.
    #[inline]
    pub(crate) fn next_part(&mut self) -> Option<Self> {
        let mut part = self.failures.as_mut()?.part.take()?;
        let slices = part.later.pop()?;
        if self.is_given_up() {
            part.handled_before = 0;
            part.halving = None;
        } else {
            part.handled_before += self.len();
        }
        Some(self.new_part(slices, part))
    }

    /// A part starts at its first attempt, but keeps the time that its batch has waited. After a guess has expired, the
    /// next part starts afresh.
    fn new_part(&self, slices: Arc<[Slice]>, part: Part) -> Self {
        let wait = self.last_wait().filter(|_| !self.failures().has_expired);
        let waiting = wait.cloned().map_or(Waiting::Never, Waiting::Earlier);
        let failures = FailureState { waiting, part: Some(part), ..FailureState::NONE };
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
    pub(crate) fn is_first_call(&self) -> bool {
        self.action == Action::Handle && !self.failures().is_retry && !self.is_part()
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
