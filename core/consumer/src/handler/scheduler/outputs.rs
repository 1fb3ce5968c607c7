//! Queues the outputs of successful calls, hands them to the writers, and finishes their records once they are durable.

use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::sync::Arc;

use cursus_wire::publish::NewEvent;

use super::Scheduler;
use crate::delivery::HandlerView;
use crate::error::Error;
use crate::handler::call::{BRIEF, CheckedOutput, Item};
use crate::handler::dispatch::{Burst, TimerKind};
use crate::handler::queue::{OutputWrite, Target, Ticket};

impl Scheduler {
    /// Frees the lane of a call that has returned outputs. Its records stay unfinished.
    pub(super) fn await_outputs(
        &mut self,
        item: Item,
        outputs: Vec<CheckedOutput>,
        burst: Burst,
        view: &mut HandlerView<'_>,
    ) {
        let Some(queue) = self.queues.get_mut(item.epoch()) else { return };
        queue.on_success(burst, item.len(), self.now);
        let ticket = queue.awaited.push(item.slices.clone(), outputs.len(), self.now);
        queue.continue_after(item, view, self.now);

        let Some(ticket) = ticket else { return };
        let needs_writer = self.outbox.push(ticket, outputs, self.now);
        if needs_writer {
            self.timers.set(TimerKind::Outputs, self.now + BRIEF);
            view.request_wake_up();
        }
        self.follow_outbox(view);
    }

    pub(in crate::handler) fn take_output_writes(&mut self) -> Vec<OutputWrite> {
        self.outbox.take_writes()
    }

    pub(in crate::handler) fn on_output_topic_grown(&mut self, topic: usize, count: u32, view: &mut HandlerView<'_>) {
        self.outbox.on_growth(topic, count);
        self.follow_outbox(view);
    }

    /// Returns a target's next request. The outputs of a suspended partition wait, because its next owner may already
    /// have written later ones for the same keys.
    pub(in crate::handler) fn next_outputs(
        &mut self,
        target: Target,
        limit: usize,
        view: &mut HandlerView<'_>,
    ) -> Arc<[NewEvent]> {
        let is_awaited = |ticket| self.queues.awaits(ticket);
        let is_held = |ticket: Ticket| self.queues.get(ticket.epoch).is_some_and(|queue| queue.is_suspended);
        let request = self.outbox.next_request(target, limit, is_awaited, is_held, self.now);
        self.follow_outbox(view);
        if view.activity().output_wait.is_some() {
            self.review_outputs(view);
        }
        request
    }

    /// Applies the acknowledgement of a target's last request. Breaks if the target has no further output.
    pub(in crate::handler) fn on_outputs_written(
        &mut self,
        target: Target,
        view: &mut HandlerView<'_>,
    ) -> ControlFlow<()> {
        let (tickets, next) = self.outbox.on_written(target, self.now);
        view.activity().outputs += tickets.len() as u64;

        let mut epochs = BTreeSet::new();
        for adjacent in tickets.chunk_by(|first, second| first.epoch == second.epoch) {
            let Some(queue) = self.queues.get_mut(adjacent[0].epoch) else { continue };
            for ticket in adjacent {
                queue.awaited.on_acknowledged(*ticket);
            }
            epochs.insert(adjacent[0].epoch);
        }
        for epoch in epochs {
            if let Some(queue) = self.queues.get_mut(epoch) {
                queue.awaited.finish_acknowledged(view);
            }
            self.advance(epoch, view);
        }

        self.follow_outbox(view);
        if view.activity().output_wait.is_some() {
            self.review_outputs(view);
        }
        next
    }

    /// Ends the run, because an output topic cannot be written to.
    pub(in crate::handler) fn on_outputs_failed(&mut self, error: Error, view: &mut HandlerView<'_>) {
        self.queues.abandon_outputs();
        self.drop_unawaited_outputs(view);
        self.fail(error, view);
    }

    /// Drops the outputs of the partitions that the run has lost, or whose time for writes has ended.
    #[cold]
    pub(super) fn drop_unawaited_outputs(&mut self, view: &mut HandlerView<'_>) {
        if self.outbox.bytes() > 0 {
            self.outbox.retain(|ticket| self.queues.awaits(ticket));
            self.follow_outbox(view);
            self.review_outputs(view);
        }
    }

    fn follow_outbox(&mut self, view: &mut HandlerView<'_>) {
        self.workers.gate.awaits_outputs = self.outbox.holds_calls();
        view.activity().pending_output_bytes = self.outbox.bytes() as u64;
    }

    /// Shows a lasting wait for an output topic in readiness and the metrics.
    pub(super) fn review_outputs(&mut self, view: &mut HandlerView<'_>) {
        view.activity().output_wait = None;
        let Some(wait) = self.outbox.longest_wait() else { return };
        if self.now < wait.since + BRIEF {
            self.timers.schedule(TimerKind::Outputs, Some(wait.since + BRIEF), view);
        } else {
            view.activity().output_wait = Some(wait);
        }
    }
}
