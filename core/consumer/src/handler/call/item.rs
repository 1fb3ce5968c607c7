//! The record or batch of one handler call, and what must be done with it next.

use std::sync::{Arc, mpsc::Sender};

use cursus_wire::Record;
use tokio::time::{Duration, Instant};

use super::kind::{FailingSince, Kind};
use super::wait::Wait;
use crate::batch::{AssignmentEpoch, Slice};
use crate::handler::errors::{ErrorType, Failure, Retry, redaction};
use crate::health::{Reason, Wording};
use crate::{delivery::HandlerView, types::TopicPartition};

/// The next action for the thread or task that executes a [`Worker`](crate::handler::Worker).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action {
    /// The caller must call the handler with the worker's record or batch.
    Handle,
    /// The last attempt failed, so the caller must call the failure callback.
    Report,
    /// The record or batch ends the run, because it has no destination, its failure callback failed, or
    /// `max_consecutive_failures` was reached. The caller must keep the records and the cause of the failure, to
    /// report them in the run's error.
    Fail,
    /// The worker has ended.
    Exit,
}

/// Why an item ends the run, if its action is `Fail`.
#[derive(Debug, Clone)]
pub(crate) enum Ending {
    NoRetryLeft,
    CallbackFailed {
        handler_cause: Reason,
    },
    /// The partition has reached this limit of consecutive failures.
    Limit(u32),
}

/// The failure of a call, with its cause and location in printable form.
#[derive(Debug)]
pub(crate) struct Failed {
    pub(crate) cause: Arc<str>,
    pub(crate) location: Option<Arc<str>>,
    pub(crate) error_type: Option<Arc<ErrorType>>,
    /// Not redacted yet, because few tracebacks are logged.
    pub(crate) traceback: Option<Arc<str>>,
    pub(crate) retry: Retry,
    pub(crate) is_timeout: bool,
    pub(crate) kept: Option<KeptError>,
}

/// Refers to the application's error in a [`KeptErrors`](crate::handler::KeptErrors), and releases it when dropped.
#[derive(Debug)]
pub(crate) struct KeptError {
    pub(crate) id: u64,
    pub(crate) unused: Sender<u64>,
}

impl Drop for KeptError {
    fn drop(&mut self) {
        let _ = self.unused.send(self.id);
    }
}

impl Failed {
    /// `values` are those of the call's records.
    pub(crate) fn new<'a>(failure: &Failure, values: impl Iterator<Item = &'a [u8]>) -> Self {
        Self {
            cause: redaction::cause(&failure.cause, values).into(),
            location: (!failure.location.is_empty()).then(|| redaction::one_line(&failure.location).into()),
            error_type: failure.error_type.clone(),
            traceback: failure.traceback.clone(),
            retry: failure.retry,
            is_timeout: false,
            kept: None,
        }
    }

    pub(crate) fn describe(&self, wording: Wording) -> String {
        // The consumer has written the cause of a timeout itself.
        if wording == Wording::Full || self.is_timeout {
            return self.cause.to_string();
        }
        self.error_type.clone().unwrap_or_default().describe(self.location.as_deref())
    }

    /// Names the cause without the application's message, which may quote a record.
    pub(crate) fn identify(&self) -> String {
        if self.is_timeout {
            return "a timeout".to_owned();
        }
        self.error_type.clone().unwrap_or_default().identify(self.location.as_deref())
    }
}

/// The record or batch of one call. Every call moves one, so the state of failures is boxed.
#[derive(Debug, Clone)]
pub(crate) struct Item {
    pub(crate) lane: u64,
    pub(crate) slices: Arc<[Slice]>,
    pub(crate) action: Action,
    pub(crate) attempt: u32,
    /// The handler has failed on this item before, even if that spent no attempt.
    pub(crate) is_retry: bool,
    pub(crate) failing_since: Option<Arc<FailingSince>>,
    /// One of those failures has counted towards an assumed outage.
    pub(crate) is_counted_as_failed: bool,
    /// The item's last failure made it wait.
    pub(crate) is_waiting: bool,
    /// The item's last wait. It outlasts `is_waiting`, because the handler's context reports when the wait began.
    pub(crate) wait: Option<Arc<Wait>>,
    /// The limits have counted the item. If the failure callback reports an outage, the handler is called again, which
    /// gives the callback a new error.
    pub(crate) is_given_up: bool,
    /// How often the item was called again after its last attempt, because a waiting item had succeeded.
    pub(crate) extra_calls: u8,
    /// This is the retry of a call that timed out. It may hang again, so a stop or revocation does not start it.
    pub(crate) follows_timeout: bool,
    /// The last handler call started after a stop, or may have failed because of one.
    pub(crate) follows_stop: bool,
    /// How many records of a split batch have succeeded directly before this part, up to 255.
    pub(crate) handled_before: u8,
    pub(crate) failed: Option<Arc<Failed>>,
    pub(crate) ending: Option<Box<Ending>>,
    /// The remaining parts of a split batch, last first. The lane stays occupied until they are finished too.
    pub(crate) later_parts: Option<Vec<Arc<[Slice]>>>,
}

impl Item {
    pub(crate) fn new(lane: u64, slices: Arc<[Slice]>) -> Self {
        Self {
            lane,
            slices,
            action: Action::Handle,
            attempt: 1,
            is_retry: false,
            failing_since: None,
            is_counted_as_failed: false,
            is_waiting: false,
            wait: None,
            is_given_up: false,
            extra_calls: 0,
            follows_timeout: false,
            follows_stop: false,
            handled_before: 0,
            failed: None,
            ending: None,
            later_parts: None,
        }
    }

    /// Records a failure, and returns the previous one unless the handler was called since.
    pub(crate) fn set_failed(&mut self, failed: Arc<Failed>, now: Instant) -> Option<Arc<Failed>> {
        let kind = Kind::new(&failed.cause, failed.location.clone());
        if self.failing_since.as_ref().is_none_or(|since| since.kind != kind) {
            self.failing_since = Some(Arc::new(FailingSince { kind, time: now }));
        }
        self.failed.replace(failed)
    }

    pub(crate) fn cause(&self) -> &str {
        self.failed.as_ref().map_or("", |failed| &failed.cause)
    }

    pub(crate) fn describe_cause(&self, wording: Wording) -> String {
        self.failed.as_ref().map(|failed| failed.describe(wording)).unwrap_or_default()
    }

    /// Whether and when the failed call should be repeated.
    pub(crate) fn retry(&self) -> Retry {
        self.failed.as_ref().map_or(Retry::WithBackoff, |failed| failed.retry)
    }

    pub(crate) fn is_permanent(&self) -> bool {
        self.retry() == Retry::Never
    }

    pub(crate) fn has_timed_out(&self) -> bool {
        self.failed.as_ref().is_some_and(|failed| failed.is_timeout)
    }

    pub(crate) fn is_unavailable(&self) -> bool {
        matches!(self.retry(), Retry::WhenAvailable(_))
    }

    /// Whether the failure asks for a delay of every call of the item's topic.
    pub(crate) fn holds_topic(&self) -> bool {
        matches!(self.retry(), Retry::WhenAvailable(Some(_)))
    }

    /// The wait that the item's last failure has caused, if it caused one.
    pub(crate) fn current_wait(&self) -> Option<&Wait> {
        if self.is_waiting { self.wait.as_deref() } else { None }
    }

    pub(crate) fn waited(&self) -> Duration {
        self.wait.as_ref().map_or(Duration::ZERO, |wait| wait.since.elapsed())
    }

    /// Prepares a failed item for another call of the handler.
    pub(crate) fn again(self) -> Self {
        Self { action: Action::Handle, is_retry: true, follows_timeout: self.has_timed_out(), failed: None, ..self }
    }

    /// Whether the item is a part of a failed batch that was split.
    pub(super) fn is_part(&self) -> bool {
        self.later_parts.is_some()
    }

    pub(crate) fn len(&self) -> usize {
        self.slices.iter().map(|slice| slice.records.len()).sum()
    }

    pub(crate) fn records(&self) -> impl Iterator<Item = Record<'_>> {
        self.slices.iter().flat_map(|slice| slice.records.clone().map(|index| slice.frame.batch.record(index)))
    }

    /// Returns the first half of a batch, which the second half will follow.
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

        let follows_timeout = self.has_timed_out();
        let mut later_parts = self.later_parts.unwrap_or_default();
        later_parts.push(second.into());
        let part = Self::new(self.lane, first.into());
        Self {
            later_parts: Some(later_parts),
            follows_timeout,
            handled_before: self.handled_before,
            wait: self.wait,
            ..part
        }
    }

    /// Removes and returns the part of a split batch that follows this one, if there is one.
    pub(crate) fn next_part(&mut self) -> Option<Self> {
        let slices = self.later_parts.as_mut()?.pop()?;
        let handled = if self.is_given_up { 0 } else { usize::from(self.handled_before) + self.len() };
        let handled_before = u8::try_from(handled).unwrap_or(u8::MAX);
        Some(Self {
            later_parts: self.later_parts.take(),
            handled_before,
            wait: self.wait.clone(),
            ..Self::new(self.lane, slices)
        })
    }

    pub(crate) fn offset(&self) -> u64 {
        self.slices[0].first_offset()
    }

    pub(super) fn last_offset(&self) -> u64 {
        let slice = &self.slices[self.slices.len() - 1];
        slice.frame.batch.record(slice.records.end - 1).offset
    }

    pub(crate) fn partition(&self) -> &TopicPartition {
        &self.slices[0].partition
    }

    pub(crate) fn epoch(&self) -> AssignmentEpoch {
        self.slices[0].epoch
    }

    /// Whether the handler has not been called with these records yet.
    pub(crate) fn is_first_call(&self) -> bool {
        self.action == Action::Handle && !self.is_retry && !self.is_part()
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
