//! The items and events that the scheduler hands to workers, and the outcomes that workers report.

use std::sync::{Arc, OnceLock};

use cursus_wire::GroupMetadata;
use tokio::time::{Duration, Instant};

use super::checkpoints::CallCheckpoints;
use crate::batch::Slice;
use crate::checkpoint::Checkpoint;
use crate::delivery::Lease;
use crate::error::{Error, Result};
use crate::handler::call::{Action, Failed, Item, Returned, Task, Wait};
use crate::handler::dispatch::{CancelReason, Cancellation, SlotKey};
use crate::health::Reason;
use crate::place::Place;
use crate::types::TopicPartition;

/// The record or batch that a worker is working on.
#[derive(Debug)]
pub(crate) struct Work {
    pub(crate) slot: SlotKey,
    pub(crate) item: WorkItem,
    /// Boxed, so that the calls of other runs move less.
    pub(crate) checkpoints: Option<Box<CallCheckpoints>>,
    pub(crate) member: Option<Arc<GroupMetadata>>,
    pub(crate) lease: Option<Arc<Lease>>,
    /// How many records the worker has taken from `lease` after `item`. The success or failure that the worker reports
    /// applies to the last of those records.
    pub(crate) claimed: usize,
    /// When the worker yielded to its executor while taking records from `lease`. The wait that follows does not count as
    /// handler time.
    pub(crate) suspended_at: OnceLock<Instant>,
}

/// The fields of an [`Item`] that its worker reads. The item itself stays in the worker's slot.
#[derive(Debug)]
pub(crate) struct WorkItem {
    pub(crate) slices: Arc<[Slice]>,
    pub(crate) action: Action,
    pub(crate) task: Task,
    pub(crate) attempt: u32,
    pub(crate) is_retry: bool,
    pub(crate) failed: Option<Arc<Failed>>,
    wait: Option<Arc<Wait>>,
}

impl WorkItem {
    #[inline]
    pub(super) fn of(item: &Item) -> Self {
        Self {
            slices: item.slices.clone(),
            action: item.action(),
            task: item.task().clone(),
            attempt: item.failures().attempt(),
            is_retry: item.failures().is_retry(),
            failed: item.failed().cloned(),
            wait: item.last_wait().cloned(),
        }
    }

    pub(crate) fn partition(&self) -> &TopicPartition {
        match &self.task {
            Task::Call => &self.slices[0].partition,
            Task::Load(load) => &load.partition,
        }
    }

    pub(crate) fn waited(&self) -> Duration {
        self.wait.as_ref().map_or(Duration::ZERO, |wait| wait.since.elapsed())
    }
}

pub(crate) enum Outcome {
    Succeeded,
    /// The call has succeeded, and has returned at least one output.
    Returned(Box<Returned>),
    /// The call has returned something that shows a mistake in the program. The reason ends the run.
    Mistaken(Box<Error>),
    /// A load has returned this, or text that is no checkpoint.
    Loaded(Box<Result<Option<Checkpoint>>>),
    Failed(Arc<Failed>),
    /// The call's result does not count. Its binding may have said where the call was.
    Cancelled(CancelReason, Option<Arc<Place>>),
    NotStarted,
    /// The worker ended early. The text describes the panic that ended it, if one did.
    Dropped(Option<Box<Reason>>),
}

impl Outcome {
    pub(super) fn reports_outage(&self) -> bool {
        matches!(self, Self::Failed(failed) if failed.retry.is_outage())
    }
}

pub(crate) enum Event {
    Start(Cancellation, Work),
    Cancel(u64),
    End(Result<()>),
}
