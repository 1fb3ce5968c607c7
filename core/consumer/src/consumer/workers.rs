//! The tasks that call record handlers, one per partition.

use std::any::Any;
use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, resume_unwind};
use std::pin::Pin;
use std::sync::Arc;

use futures_util::FutureExt;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::Consumer;
use crate::batch::{AssignmentEpoch, Record, Slice};
use crate::shared::Shared;
use crate::types::{State, TopicPartition};

/// The task that handles one partition. [`Consumer::run_on`] passes it to the application's executor.
pub type Worker = Pin<Box<dyn Future<Output = ()> + Send>>;

pub(super) enum WorkerEvent<E> {
    Handled(TopicPartition, AssignmentEpoch),
    Failed {
        partition: TopicPartition,
        offset: u64,
        error: E,
    },
    Panicked(Box<dyn Any + Send>),
    /// The executor dropped the worker before it completed.
    Dropped,
}

pub(super) struct Workers<S, H, E> {
    shared: Arc<Shared>,
    spawn: S,
    handler: Arc<H>,
    by_partition: BTreeMap<TopicPartition, WorkerHandle>,
    tasks: TaskTracker,
    /// Stops all workers after their current record.
    stop: CancellationToken,
    /// Cancels all workers at their next await.
    cancel: CancellationToken,
    event_sender: mpsc::UnboundedSender<WorkerEvent<E>>,
    pub(super) events: mpsc::UnboundedReceiver<WorkerEvent<E>>,
}

/// The dispatcher's handle to one partition's worker.
struct WorkerHandle {
    epoch: AssignmentEpoch,
    records: mpsc::UnboundedSender<(u64, Slice)>,
    /// The number of records dispatched but not yet handled.
    pending: usize,
    paused: bool,
    /// Cancels this worker at its next await.
    cancel: CancellationToken,
    /// Tracks the worker's completion.
    task: TaskTracker,
}

impl<S, H, F, E> Workers<S, H, E>
where
    S: Fn(Worker),
    H: Fn(Record) -> F + Send + Sync + 'static,
    F: Future<Output = Result<(), E>> + Send + 'static,
    E: Send + 'static,
{
    pub(super) fn new(shared: Arc<Shared>, spawn: S, handler: H) -> Self {
        let (event_sender, events) = mpsc::unbounded_channel();
        let (tasks, stop, cancel) = (TaskTracker::new(), CancellationToken::new(), CancellationToken::new());
        tasks.close();
        Self {
            shared,
            spawn,
            handler: Arc::new(handler),
            by_partition: BTreeMap::new(),
            tasks,
            stop,
            cancel,
            event_sender,
            events,
        }
    }

    /// Queues records for their partition's worker. Returns true if the partition must now be throttled.
    pub(super) fn dispatch(&mut self, consumer: u64, slice: &Slice) -> bool {
        let fresh = |worker: &WorkerHandle| worker.epoch == slice.epoch;
        if !self.by_partition.get(&slice.partition).is_some_and(fresh) {
            let worker = self.spawn_worker(slice.epoch);
            self.by_partition.insert(slice.partition.clone(), worker);
        }
        let Some(worker) = self.by_partition.get_mut(&slice.partition) else { return false };
        worker.pending += slice.records.len();
        // If the worker has exited, it has already reported the reason.
        let _ = worker.records.send((consumer, slice.clone()));
        let throttle = !worker.paused && worker.pending >= self.shared.settings.max_poll_records() as usize;
        worker.paused |= throttle;
        throttle
    }

    fn spawn_worker(&mut self, epoch: AssignmentEpoch) -> WorkerHandle {
        let (records, incoming) = mpsc::unbounded_channel();
        let (shared, handler) = (Arc::clone(&self.shared), Arc::clone(&self.handler));
        let work = work(shared, handler, incoming, self.stop.clone(), self.event_sender.clone());
        let (cancel, task) = (self.cancel.child_token(), TaskTracker::new());
        task.close();
        let cancelled = cancel.clone().cancelled_owned();
        let mut reporter = DropReporter(Some(self.event_sender.clone()));
        let worker = async move {
            let ended = tokio::select! {
                biased;
                () = cancelled => Ok(()),
                ended = AssertUnwindSafe(work).catch_unwind() => ended,
            };
            let event_sender = reporter.0.take();
            if let (Err(panic), Some(event_sender)) = (ended, event_sender) {
                let _ = event_sender.send(WorkerEvent::Panicked(panic));
            }
        };
        (self.spawn)(Box::pin(self.tasks.track_future(task.track_future(worker))));
        WorkerHandle { epoch, records, pending: 0, paused: false, cancel, task }
    }

    /// Counts a handled record. Returns true if the partition no longer needs to be throttled.
    pub(super) fn handled(&mut self, partition: &TopicPartition, epoch: AssignmentEpoch) -> bool {
        let Some(worker) = self.by_partition.get_mut(partition).filter(|worker| worker.epoch == epoch) else {
            return false;
        };
        worker.pending -= 1;
        let unthrottle = worker.paused && worker.pending < self.shared.settings.max_poll_records().div_ceil(2) as usize;
        worker.paused &= !unthrottle;
        unthrottle
    }

    /// Lets each worker finish its current record, unless the consumer closes or the partition is revoked first.
    pub(super) async fn finish(&mut self, consumer: &Consumer) {
        self.stop.cancel();
        // Close the channels so that idle workers exit.
        self.by_partition.values_mut().for_each(|worker| worker.records = mpsc::unbounded_channel().0);
        while !self.tasks.is_empty() {
            let changed = self.shared.delivery.lifecycle.changed();
            if matches!(consumer.state(), State::Closing | State::Closed) {
                break;
            }
            let ended = |(partition, worker): (&TopicPartition, &WorkerHandle)| {
                (!self.shared.delivery.offsets.is_current(partition, worker.epoch)).then(|| partition.clone())
            };
            let ended: Vec<_> = self.by_partition.iter().filter_map(ended).collect();
            self.cancel_partitions(&ended).await;
            tokio::select! {
                biased;
                () = self.tasks.wait() => {}
                () = changed => {}
            }
        }
        self.cancel().await;
    }

    /// Cancels the workers of these partitions and waits for them to exit.
    pub(super) async fn cancel_partitions(&mut self, partitions: &[TopicPartition]) {
        let cancelled: Vec<_> = partitions.iter().filter_map(|partition| self.by_partition.remove(partition)).collect();
        cancelled.iter().for_each(|worker| worker.cancel.cancel());
        for worker in cancelled {
            worker.task.wait().await;
        }
    }

    /// Cancels all workers and waits for them to exit. Propagates any handler panic.
    pub(super) async fn cancel(&mut self) {
        self.by_partition.clear();
        std::mem::take(&mut self.cancel).cancel();
        self.tasks.wait().await;
        while let Ok(event) = self.events.try_recv() {
            if let WorkerEvent::Panicked(panic) = event {
                resume_unwind(panic);
            }
        }
    }
}

impl<S, H, E> Drop for Workers<S, H, E> {
    fn drop(&mut self) {
        self.cancel.cancel();
    }
}

/// Reports a worker that is dropped before it completes.
struct DropReporter<E>(Option<mpsc::UnboundedSender<WorkerEvent<E>>>);

impl<E> Drop for DropReporter<E> {
    fn drop(&mut self) {
        if let Some(event_sender) = self.0.take() {
            let _ = event_sender.send(WorkerEvent::Dropped);
        }
    }
}

/// Handles one partition's records for the duration of one assignment.
async fn work<H, F, E>(
    shared: Arc<Shared>,
    handler: Arc<H>,
    mut incoming: mpsc::UnboundedReceiver<(u64, Slice)>,
    stop: CancellationToken,
    event_sender: mpsc::UnboundedSender<WorkerEvent<E>>,
) where
    H: Fn(Record) -> F,
    F: Future<Output = Result<(), E>>,
{
    while let Some((consumer, slice)) = incoming.recv().await {
        for index in slice.records.clone() {
            let record = Record { consumer, slice: slice.clone(), index };
            let (partition, offset) = (record.partition().clone(), record.offset());
            if stop.is_cancelled() {
                return;
            }
            let Some(handling) = HandlerCall::begin(&shared, &slice) else {
                // A seek has made this record obsolete.
                let _ = event_sender.send(WorkerEvent::Handled(partition, slice.epoch));
                continue;
            };
            if let Err(error) = handler(record.clone()).await {
                let _ = event_sender.send(WorkerEvent::Failed { partition, offset, error });
                return;
            }
            let still_assigned = shared.delivery.handlers.complete(&record);
            // Drop the guard only after storing the offset: a revocation waits for the guard and then commits.
            drop(handling);
            if !still_assigned {
                // The partition was revoked. The dispatcher learns that on its next dequeue.
                return;
            }
            let _ = event_sender.send(WorkerEvent::Handled(partition, slice.epoch));
        }
    }
}

/// Marks a handler call as in progress until it is dropped.
struct HandlerCall<'a> {
    shared: &'a Shared,
    slice: &'a Slice,
}

impl<'a> HandlerCall<'a> {
    /// Returns `None` if the records are obsolete and must be skipped.
    fn begin(shared: &'a Shared, slice: &'a Slice) -> Option<Self> {
        shared.delivery.handlers.begin_call(slice).then(|| Self { shared, slice })
    }
}

impl Drop for HandlerCall<'_> {
    fn drop(&mut self) {
        self.shared.delivery.handlers.end_call(&self.slice.partition, self.slice.epoch);
    }
}
