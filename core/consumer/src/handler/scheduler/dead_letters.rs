//! Passes the records that were given up to the dead-letter topic, and finishes them once they are written.

use super::Scheduler;
use crate::batch::AssignmentEpoch;
use crate::delivery::HandlerView;
use crate::error::Result;
use crate::handler::{call::Item, dispatch::TimerKind, log, queue::Write};

impl Scheduler {
    /// Queues a failed item for the dead-letter topic. Without one, the failure callback has finished the item.
    pub(super) fn dead_letter(&mut self, mut item: Item, view: &mut HandlerView<'_>) {
        let (has_topic, now) = (self.policy.dead_letter_topic.is_some(), self.now);
        let Some(queue) = self.queue_for_rest(&mut item, view) else { return };
        if has_topic {
            queue.letters.push(&item);
            queue.continue_after(item, view, now);
        } else {
            let records = item.len();
            queue.complete(item, view, now);
            self.on_given_up(records, view);
        }
    }

    /// Asks the background task to write a partition's letters, if some are ready and no write is in flight.
    pub(super) fn write_letters(&mut self, epoch: AssignmentEpoch, view: &mut HandlerView<'_>) {
        if let Some(write) = self.queues.get_mut(&epoch).and_then(|queue| queue.letters.next_write()) {
            self.writes.push(write);
            view.notify();
        }
    }

    fn on_given_up(&mut self, records: usize, view: &mut HandlerView<'_>) {
        view.activity().dead_letters += records as u64;
        view.commit_soon();
        self.log.given_up(records);
        self.set_timer(TimerKind::Log, Some(self.now + log::INTERVAL), view);
    }

    pub(in crate::handler) fn take_writes(&mut self) -> Vec<Write> {
        std::mem::take(&mut self.writes)
    }

    pub(in crate::handler) fn on_topic_checked(&mut self, result: Result<()>, view: &mut HandlerView<'_>) {
        match result {
            Ok(()) => self.gate.on_topic_checked(),
            Err(_) if self.is_detached => {}
            Err(error) => self.fail(error, view),
        }
    }

    /// Applies the result of a partition's request to the dead-letter topic.
    pub(in crate::handler) fn on_written(
        &mut self,
        epoch: AssignmentEpoch,
        result: Result<()>,
        view: &mut HandlerView<'_>,
    ) {
        let Some(queue) = self.queues.get_mut(&epoch) else { return };
        if let Err(error) = result {
            queue.letters.abandon();
            return self.fail(error, view);
        }
        let written = queue.letters.on_written();
        written.iter().for_each(|slice| view.finish(slice));
        self.on_given_up(written.iter().map(|slice| slice.records.len()).sum(), view);
        self.advance(epoch, view);
    }
}
