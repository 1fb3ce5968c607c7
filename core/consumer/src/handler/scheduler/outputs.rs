//! Queues the outputs of successful calls, hands them to the writers, and finishes their records once they are durable.

use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::sync::Arc;

use cursus_wire::publish::NewEvent;

use super::Scheduler;
use crate::address::Address;
use crate::batch::AssignmentEpoch;
use crate::delivery::HandlerView;
use crate::error::Error;
use crate::handler::call::{BRIEF, Item, Policy, Returned};
use crate::handler::dispatch::{Burst, TimerKind};
use crate::handler::queue::{OutputWrite, PositionSearch, Target, Ticket, Written};
use crate::settings::Settings;
use crate::writer::Position;

/// If this many calls succeed before any returns an output, the handler may lack a `return`.
const SUSPICIOUS_CALLS: u32 = 100;

/// The limit of the outbox. With `exactly_once` it shares the outputs' memory with the held calls, which get as much.
pub(super) fn memory_share(policy: &Policy, settings: &Settings) -> usize {
    settings.max_buffered_bytes().div_ceil(if policy.options.exactly_once { 4 } else { 2 }) as usize
}

impl Scheduler {
    pub(super) fn on_call_without_outputs(&mut self) {
        let Some(calls) = &mut self.calls_without_outputs else { return };
        *calls += 1;
        if *calls == SUSPICIOUS_CALLS {
            self.calls_without_outputs = None;
            self.log.no_outputs(SUSPICIOUS_CALLS, &self.shared.settings);
        }
    }

    /// Frees the lane of a call that has returned outputs. Its records stay unfinished.
    pub(super) fn await_outputs(
        &mut self,
        item: Item,
        mut returned: Returned,
        burst: Burst,
        view: &mut HandlerView<'_>,
    ) {
        self.calls_without_outputs = None;
        let Some(queue) = self.queues.get_mut(item.epoch()) else { return };
        let slices = item.slices.clone();
        queue.on_success(burst, item.len(), self.now);
        queue.continue_after(item, view, self.now);

        if let Some(held) = &mut queue.held {
            // The next `advance` releases it. A record of a lost tail has no place in the order.
            if view.valid_part(&slices[0]).is_some() {
                self.held_bytes += returned.cost();
                held.push(slices, returned);
            }
            return;
        }
        let offset = slices[0].first_offset();
        if let Some(ticket) = queue.awaited.push(slices, &mut returned, self.now) {
            self.outbox.push(ticket, offset, returned, None, &queue.awaited, self.now);
            self.follow_outbox(view);
        }
    }

    /// Lets the outputs of a run with `exactly_once` leave in offset order, as far as the earlier records allow.
    pub(super) fn release_held_calls(&mut self, epoch: AssignmentEpoch, view: &mut HandlerView<'_>) {
        let max_bytes = memory_share(&self.policy, &self.shared.settings).div_ceil(self.queues.len().max(1));
        let Some(queue) = self.queues.get_mut(epoch) else { return };
        let Some(held) = &mut queue.held else { return };
        let progress = view.progress(&queue.name);

        self.held_bytes -= held.bytes();
        while let Some((slices, mut returned)) = held.release(progress) {
            let offset = slices[0].first_offset();
            if let Some(ticket) = queue.awaited.push(slices, &mut returned, self.now) {
                self.outbox.push(ticket, offset, returned, Some(&held.producer), &queue.awaited, self.now);
            }
        }
        self.held_bytes += held.bytes();
        // The record that the others wait for must be able to start, or their memory would never be freed.
        queue.held_limit = (held.bytes() >= max_bytes).then(|| held.first_missing(progress) + 1);

        let skipped = self.outbox.take_skipped();
        if !skipped.is_empty() {
            view.activity().skipped_outputs += skipped.len() as u64;
            for ticket in skipped {
                queue.awaited.on_acknowledged(ticket);
            }
            queue.awaited.finish_acknowledged(view);
        }
        self.follow_outbox(view);
    }

    pub(in crate::handler) fn take_position_searches(&mut self) -> Vec<PositionSearch> {
        self.outbox.take_searches(self.now)
    }

    pub(in crate::handler) fn on_output_position(
        &mut self,
        target: Target,
        epoch: AssignmentEpoch,
        position: Position,
        view: &mut HandlerView<'_>,
    ) {
        let Some(queue) = self.queues.get(epoch) else { return };
        self.outbox.on_position(target, epoch, position, &queue.awaited, self.now);
        // This also finishes the records whose outputs were skipped.
        self.advance(epoch, view);
        if view.activity().output_wait.is_some() {
            self.review_outputs(view);
        }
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
        leader: &Address,
        view: &mut HandlerView<'_>,
    ) -> Arc<[NewEvent]> {
        let is_awaited = |ticket| self.queues.awaits(ticket);
        let is_held = |ticket: Ticket| self.queues.get(ticket.epoch).is_some_and(|queue| queue.is_suspended);
        let request = self.outbox.next_request(target, limit, leader, is_awaited, is_held, self.now);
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
        let Written { tickets, repeated, next } = self.outbox.on_written(target, self.now);
        if repeated > 0 {
            view.activity().repeated_outputs += repeated as u64;
            self.log.repeated_outputs(&self.outbox.partition(target), &self.shared.settings, self.now);
        }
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
        if !self.policy.output_topics.is_empty() {
            self.held_bytes = self.queues.held_bytes();
            self.outbox.retain(|ticket| self.queues.awaits(ticket));
            self.follow_outbox(view);
            self.review_outputs(view);
        }
    }

    fn follow_outbox(&mut self, view: &mut HandlerView<'_>) {
        if self.outbox.has_new_requests() {
            self.timers.set(TimerKind::Outputs, self.now + BRIEF);
            view.request_wake_up();
        }
        self.workers.gate.awaits_outputs = self.outbox.holds_calls();
        view.activity().pending_output_bytes = (self.outbox.bytes() + self.held_bytes) as u64;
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
