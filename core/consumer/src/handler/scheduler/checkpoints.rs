//! Runs with checkpoints, in which the destination decides where each partition continues.
//!
//! 1. A partition's checkpoint is *due* at its assignment, after a failed call, after its log has changed, after
//!    another partition's has gone back, and at a job's end. The partition's next item then makes a *load* instead of a
//!    handler call. An empty queue gets a load without records. A load has a call's slot, timeout, retries and waits.
//! 2. If the load finds the checkpoint that the run expected, the item continues. Otherwise the partition moves there,
//!    which discards its items together with their failures.
//! 3. After a move, the fetcher compares the log with the checkpoint before it buffers a record
//!    (`fetch/truncation/checkpoint.rs`). Its usual checks of the log take over from there.
//!
//! An idle partition has no call that would notice a restore of the destination, so it makes a *routine* load
//! once in each poll interval.
//!
//! Each partition's state is in `delivery/state/partition/checkpoint.rs`.

use tokio::time::Duration;

use super::Scheduler;
use crate::batch::AssignmentEpoch;
use crate::checkpoint::Checkpoint;
use crate::delivery::{CheckpointStage, HandlerView};
use crate::error::{Error, ErrorKind, Result};
use crate::handler::call::{Ending, Failed, Item};
use crate::handler::dispatch::TimerKind;
use crate::health::Wording;
use crate::logging;
use crate::types::TopicPartition;

/// The run ends when a destination goes back to the same checkpoint this often. A handler that does not store its
/// checkpoints would otherwise repeat those records for ever.
const MAX_SETBACKS: u32 = 3;

/// How often in a poll interval the run looks for idle partitions.
const IDLE_CHECKS: u32 = 10;

/// The checkpoints around a call's batch.
#[derive(Debug, Clone, Copy)]
pub(crate) struct CallCheckpoints {
    pub(crate) previous: Option<Checkpoint>,
    pub(crate) next: Checkpoint,
}

impl Scheduler {
    /// Gives a queue a load if its checkpoint is due and it has no item that could load it.
    pub(super) fn prepare_load(&mut self, epoch: AssignmentEpoch, view: &mut HandlerView<'_>) {
        let Some(queue) = self.queues.get_mut(epoch) else { return };
        if view.checkpoint(&queue.name).is_due() {
            queue.add_load(epoch, view.progress(&queue.name));
        }
    }

    /// Starts the routine loads that would be overdue at the next check.
    #[cold]
    pub(super) fn load_idle_checkpoints(&mut self, view: &mut HandlerView<'_>) {
        let interval = self.shared.settings.max_poll_interval();
        let period = interval / IDLE_CHECKS;
        self.timers.set(TimerKind::Checkpoints, self.now + period);

        let Some(time) = self.now.checked_sub(interval - period) else { return };
        self.idle_checkpoints = view.idle_checkpoints(time);
        self.start_routine_load(view);
    }

    /// Starts only the next routine load, so that a new record does not wait for those of all partitions.
    fn start_routine_load(&mut self, view: &mut HandlerView<'_>) {
        // The partitions take turns in ascending order, so in this order every other one has its turn between two loads.
        while let Some(epoch) = self.idle_checkpoints.pop() {
            if self.queues.is_paused(epoch) {
                continue;
            }
            let Some(queue) = self.queues.get_mut(epoch) else { continue };
            let is_added = queue.add_load(epoch, view.progress(&queue.name));
            if is_added {
                return self.advance(epoch, view);
            }
        }
    }

    /// Leaves a routine load that has failed to the next interval. No record needs it, so a destination that is down
    /// while the topic is idle must not end the run.
    pub(super) fn postpone_routine_load(&mut self, item: &Item, failed: &Failed, view: &mut HandlerView<'_>) {
        view.checkpoint(item.partition()).last_access = Some(self.now);
        view.activity().handler_failures += 1;
        let message = format!(
            "cannot check whether the checkpoint of the idle partition {} has gone back: {}. The run tries again after {}",
            item.partition(),
            failed.describe(Wording::Full),
            self.shared.settings.spelled("max_poll_interval_ms")
        );
        view.log().defer(move || logging::warn!(target: "cursus_consumer::handlers", "{message}"));
        if let Some(queue) = self.queues.get_mut(item.epoch()) {
            queue.finish_load(item, self.now);
        }
        self.start_routine_load(view);
    }

    /// Decides whether an item that is about to start makes a load. Otherwise returns the checkpoints for its handler call.
    pub(super) fn begin_checkpointed_call(item: &mut Item, view: &mut HandlerView<'_>) -> Option<CallCheckpoints> {
        let state = view.checkpoint(item.partition());
        if state.is_due() || item.slices.is_empty() {
            item.load_first();
            return None;
        }
        item.resume_call();
        let previous = state.stored;
        let log = state.log;
        let gap_end = view.gap_end_after(&item.slices[item.slices.len() - 1]);
        Some(CallCheckpoints { previous, next: Checkpoint::after(&item.last_record(), log, gap_end) })
    }

    /// Notes the checkpoint that a successful call has stored.
    pub(super) fn on_stored(&self, item: &Item, checkpoint: Checkpoint, view: &mut HandlerView<'_>) {
        if self.queues.get(item.epoch()).is_some() {
            let state = view.checkpoint(item.partition());
            state.stored = Some(checkpoint);
            state.last_access = Some(self.now);
        }
    }

    /// Makes the checkpoint due, because a failed call may have stored its own, or have found another.
    pub(super) fn doubt_checkpoint(&self, item: &Item, view: &mut HandlerView<'_>) {
        if self.queues.get(item.epoch()).is_some() {
            view.checkpoint(item.partition()).is_in_doubt = true;
        }
    }

    /// Postpones the end of the run until a load has shown that the handler's failure counts.
    pub(super) fn load_before_ending(&mut self, mut item: Item, view: &mut HandlerView<'_>) {
        self.doubt_checkpoint(&item, view);
        item.failures_mut().confirm_by_load();
        self.queues.put_back(item, None, view, self.now);
    }

    /// Ends the run with the handler's failure, after the load that it was postponed for.
    pub(super) fn end_run_after_load(&mut self, mut item: Item, view: &mut HandlerView<'_>) {
        item.resume_call();
        self.end_run(item, Ending::DespiteCheckpoint, view);
    }

    /// Applies the result of a load.
    #[cold]
    pub(super) fn on_loaded(
        &mut self,
        item: Item,
        loaded: Result<Option<Checkpoint>>,
        took: Duration,
        view: &mut HandlerView<'_>,
    ) {
        if !self.queues.is_current(&item) {
            return self.queues.put_back(item, None, view, self.now);
        }
        let partition = item.partition().clone();
        view.checkpoint(&partition).last_access = Some(self.now);
        let has_moved = match loaded.and_then(|loaded| Self::follow_checkpoint(&item, loaded, view)) {
            Ok(has_moved) => has_moved,
            Err(error) => {
                let name = self.shared.settings.spelled("load_checkpoint");
                let message = format!("cannot use what {name} has returned for {partition}: {error}");
                self.fail(Error::new(error.kind(), message), view);
                return self.queues.put_back(item, None, view, self.now);
            }
        };

        if !has_moved && !item.slices.is_empty() {
            if item.failures().is_confirming() {
                return self.end_run_after_load(item, view);
            }
            return self.queues.put_back(item, None, view, self.now);
        }

        if self.retries.waiting().total() > 0 {
            self.on_success_while_waiting(&item, took, view);
        }
        if let Some(queue) = self.queues.get_mut(item.epoch()) {
            queue.finish_load(&item, self.now);
        }
        // The queue must drop its records before any of them can start.
        self.reconcile(view);
        self.start_routine_load(view);
    }

    /// Moves the item's partition to the loaded checkpoint, unless it is there already. Returns whether it has moved.
    fn follow_checkpoint(item: &Item, loaded: Option<Checkpoint>, view: &mut HandlerView<'_>) -> Result<bool> {
        let partition = item.partition();
        let may_be_first_to_notice = item.failures().is_retry() || is_routine_load(item, view);
        let state = view.checkpoint(partition);
        state.is_in_doubt = false;
        let is_expected = loaded == state.stored;
        let is_unloaded = state.stage == CheckpointStage::Unloaded;
        if is_expected && !is_unloaded {
            return Ok(false);
        }

        let from = state.stored.map_or(0, |stored| stored.offset());
        let to = loaded.map_or(0, |loaded| loaded.offset());
        if to < from && state.setbacks.add(to) >= MAX_SETBACKS {
            let message = format!(
                "the checkpoint has gone back to offset {to} {MAX_SETBACKS} times, although later calls had succeeded. \
                 Store the checkpoint in every call, even one that writes nothing else, and load it from the same place"
            );
            return Err(Error::new(ErrorKind::InvalidState, message));
        }
        if to < from || !is_unloaded {
            report_move(partition, from, to, view);
        }
        if to < from && may_be_first_to_notice {
            // A restore affects the idle partitions too, in which no call would fail. Their loads do not repeat this.
            view.doubt_other_checkpoints(item.epoch());
        }
        view.move_to_checkpoint(partition, loaded);
        Ok(true)
    }
}

/// Whether an item loads its checkpoint only because its partition has been idle.
pub(super) fn is_routine_load(item: &Item, view: &mut HandlerView<'_>) -> bool {
    item.slices.is_empty() && !view.checkpoint(item.partition()).is_due()
}

fn report_move(partition: &TopicPartition, from: u64, to: u64, view: &mut HandlerView<'_>) {
    let partition = partition.clone();
    view.log().defer(move || {
        if to < from {
            logging::warn!(
                target: "cursus_consumer::handlers",
                "the checkpoint of {partition} has gone back from offset {from} to {to}, as after a failover or a restore \
                 of the destination. The run handles those records again"
            );
        } else {
            logging::info!(
                target: "cursus_consumer::handlers",
                "the checkpoint of {partition} has moved from offset {from} to {to}, so the run continues there"
            );
        }
    });
}
