//! The parts of the delivery state, and the rules that involve several of them.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;
use std::ops::{Range, RangeInclusive};

use cursus_wire::Topic;
use tokio::time::{Duration, Instant};

use super::activity::Activity;
use super::application::{ActiveLease, BatchHistory, BatchLimit, Holder, Loops, OpenAckCursor, PollState, Wakers};
use super::assignment::{CutOffs, PendingAssignment, PendingEvents, Topics};
use super::buffer::Buffer;
use super::effects::Effects;
use super::end_offsets::Ends;
use super::finish_rule::FinishRule;
use super::partition::{Deliveries, PartitionState};
use crate::batch::{AssignmentEpoch, Slice};
use crate::end_outcome::{self, Remainder};
use crate::error::{Error, ErrorKind, Result};
use crate::health::Repeats;
use crate::settings::{CommitMode, Spelling};
use crate::types::{Rebalance, State, TopicPartition};
use crate::writer::Destination;

/// Why a stop or revocation in `ack` mode leaves a record to the partition's next owner.
const MISSING_ACK: &str = "That record has had no ack. Pass every record to ack, even one that you skip, or allow more time \
                           if it was still being processed";

/// The order in which the handlers of a run finish a partition's records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RunOrder {
    ByOffset,
    /// By offset, from the positions that the destination's checkpoints give.
    FromCheckpoints,
    Any,
}

/// The settings that delivery needs.
pub(crate) struct Config {
    pub(crate) consumer_id: u64,
    pub(crate) max_buffered: u64,
    pub(crate) max_poll_records: usize,
    pub(crate) max_poll_bytes: usize,
    pub(crate) max_poll_interval: Duration,
    pub(crate) commit_mode: CommitMode,
    pub(crate) has_group: bool,
    pub(crate) spelling: Spelling,
}

pub(crate) struct Inner {
    pub(crate) state: State,
    pub(crate) fatal: Option<Error>,
    /// The deadline of the graceful stop, if one has begun. Once it is set, only a batch that was filling is delivered.
    pub(crate) stop_deadline: Option<Instant>,
    /// The active leases: records that one iterator, or the handlers, may take without this lock.
    pub(crate) leases: Vec<ActiveLease>,
    ack_cursor: Option<OpenAckCursor>,
    pub(crate) topics: Topics,
    pub(crate) pending_assignment: PendingAssignment,
    pub(crate) buffer: Buffer,
    pub(crate) polls: PollState,
    /// The commit mode's rule, which applies outside a run.
    pub(crate) mode_rule: FinishRule,
    pub(crate) has_group: bool,
    /// Follows advice to call `ack` or `nack`. Empty if the application's language has calls with those names.
    pub(crate) call_names: &'static str,
    /// Set while handlers consume the records.
    pub(crate) run: Option<RunOrder>,
    /// The topics that the current run writes to.
    pub(crate) destinations: Vec<Destination>,
    /// The application has finished no record, and no warning has said so.
    pub(crate) warns_of_nothing_finished: bool,
    /// With auto-commit, a commit has covered none of the polled records, and nothing has been committed since.
    pub(crate) is_last_commit_empty: bool,
    pub(crate) batches: BatchHistory,
    pub(crate) batch_limit: BatchLimit,
    /// The offsets that the application could have committed when a partition's earlier assignments ended.
    pub(crate) stale_offsets: BTreeMap<TopicPartition, RangeInclusive<u64>>,
    /// The last gap that a commit of each partition has passed, in any assignment.
    pub(crate) passed_gaps: BTreeMap<TopicPartition, Range<u64>>,
    /// The error of an interrupted replay, with which the engine must close the consumer.
    pub(crate) replay_error: Option<Error>,
    /// The partitions whose replay a rebalance has interrupted, and in which the assignment callback has yet to seek.
    pub(crate) interrupted_replays: BTreeSet<TopicPartition>,
    pub(crate) ends: Ends,
    pub(crate) loops: Loops,
    pub(crate) events: PendingEvents,
    pub(crate) wakers: Wakers,
    pub(crate) activity: Activity,
    pub(crate) cut_offs: CutOffs,
    pub(crate) effects: Effects,
}

impl Inner {
    pub(crate) fn new(config: &Config, topic: Option<Topic>) -> Self {
        Self {
            state: State::New,
            fatal: None,
            stop_deadline: None,
            leases: Vec::new(),
            ack_cursor: None,
            topics: Topics::new(topic),
            pending_assignment: Default::default(),
            buffer: Buffer::new(config.max_buffered, config.max_poll_records),
            polls: PollState::new(),
            mode_rule: FinishRule::of(config.commit_mode),
            has_group: config.has_group,
            call_names: "",
            run: None,
            destinations: Vec::new(),
            warns_of_nothing_finished: true,
            is_last_commit_empty: false,
            batches: Default::default(),
            batch_limit: BatchLimit::new(config.max_poll_interval),
            stale_offsets: BTreeMap::new(),
            passed_gaps: BTreeMap::new(),
            replay_error: None,
            interrupted_replays: BTreeSet::new(),
            ends: Default::default(),
            loops: Default::default(),
            events: Default::default(),
            wakers: Default::default(),
            activity: Activity::default(),
            cut_offs: Default::default(),
            effects: Effects::default(),
        }
    }

    pub(crate) fn has_checkpoints(&self) -> bool {
        self.run == Some(RunOrder::FromCheckpoints)
    }

    /// Wakes the waiters once the lock is released. That happens by itself when records arrive, a poll that something
    /// awaits begins, or a poll's error is taken or becomes urgent.
    pub(crate) fn request_wake_up(&mut self) {
        self.effects.wakes_waiters = true;
    }

    /// Notes a change of a partition's progress, for which a stop or revocation may be waiting.
    pub(crate) fn on_progress(&mut self, partition: &TopicPartition) {
        self.effects.wakes_waiters |= self.is_draining(&self.buffer[partition]);
    }

    /// Ends a critical section. Returns what its changes require after the unlock, if anything.
    #[inline]
    pub(super) fn take_effects(&mut self) -> Option<Effects> {
        self.buffer.distribute_memory();
        self.effects.wakes_waiters |= take(&mut self.buffer.wakes_waiters);
        self.effects.wakes_waiters |= take(&mut self.polls.wakes_waiters);
        self.effects.wakes_waiters |= take(&mut self.events.wakes_waiters);
        if self.effects.is_empty() {
            return None;
        }
        if self.effects.wakes_waiters && self.wakers.is_any_armed() {
            self.fire_wakers();
        }
        Some(take(&mut self.effects))
    }

    fn fire_wakers(&mut self) {
        self.revoke_all_leases();
        for callback in self.wakers.fire(self.state, self.is_ready()) {
            self.polls.end_wait();
            self.effects.callbacks.push(callback);
        }
    }

    /// Arms a `WakeUp`, or fires it if there is something to report already.
    pub(crate) fn arm(&mut self, key: u64) {
        let is_ready = self.is_ready();
        let Some(waker) = self.wakers.get(key).filter(|waker| !waker.is_armed) else { return };
        if let Some(callback) = waker.fire(self.state, is_ready) {
            self.effects.callbacks.push(callback);
        } else {
            waker.is_armed = true;
            self.polls.begin_wait();
        }
    }

    pub(crate) fn rule(&self) -> FinishRule {
        if self.run.is_some() { FinishRule::Handler } else { self.mode_rule }
    }

    /// Whether an acknowledgement finishes a record. Without a group it always does, although that only keeps the record
    /// from coming again after a left loop.
    pub(crate) fn allows_acks(&self) -> bool {
        self.run.is_none() && (self.mode_rule.allows_acks() || !self.has_group)
    }

    /// Marks the records of a slice as finished, except for copies that a seek or `nack` has voided.
    pub(crate) fn finish(&mut self, slice: &Slice) {
        self.warns_of_nothing_finished = false;
        if let Some(state) = self.buffer.current(&slice.partition, slice.epoch) {
            let end = slice.next_offset().min(state.progress.void_from(slice.seek_epoch));
            let offsets = slice.first_offset()..end;
            match self.run {
                Some(_) => state.progress.finish(offsets),
                None => state.progress.acknowledge(offsets),
            }
        }
    }

    /// With auto-commit, finishes the records of the last poll.
    pub(crate) fn finish_polled(&mut self) {
        for partition in self.polls.take_polled() {
            if let Some(state) = self.buffer.get_mut(&partition) {
                state.progress.finish_open();
            }
        }
    }

    /// Ends a loop's current step, which with auto-commit finishes its records. Returns false if the loop is not running.
    pub(crate) fn end_step(&mut self, id: u64) -> bool {
        let Some(current) = self.loops.current(id) else { return false };
        for slice in current.drain(..) {
            if self.mode_rule == FinishRule::NextPoll
                && let Some(state) = self.buffer.get_mut(&slice.partition)
            {
                state.progress.finish_open();
            }
        }
        true
    }

    /// Puts the unfinished records that ended loops last returned back into the buffer.
    pub(crate) fn requeue_ended_loops(&mut self) {
        for slice in self.loops.take_ended().iter().rev() {
            self.buffer.requeue(slice);
        }
    }

    #[inline]
    pub(crate) fn revoke_all_leases(&mut self) {
        if !self.leases.is_empty() {
            self.revoke_leases(|_| true);
        }
        // This comes second, because the acknowledged records may have been taken through a lease.
        if let Some(cursor) = self.ack_cursor.take()
            && let Some(acknowledged) = cursor.close()
        {
            self.finish(&acknowledged);
        }
    }

    /// Ends the selected leases, and reports the records that were taken through them without the lock.
    pub(crate) fn revoke_leases(&mut self, which: impl Fn(&Slice) -> bool) {
        while let Some(index) = self.leases.iter().rposition(|lease| which(&lease.slice)) {
            let lease = self.leases.swap_remove(index);
            let holder = lease.holder;
            if let Some(claimed) = lease.revoke() {
                self.on_claimed(holder, &claimed);
            }
        }
    }

    /// Reports the records claimed from a lease as if each had been taken under the lock.
    fn on_claimed(&mut self, holder: Holder, claimed: &Slice) {
        let rule = self.rule();
        let now = self.polls.restart_timer();
        let last = claimed.with_records(claimed.records.end - 1..claimed.records.end);
        if let Holder::Loop(id) = holder {
            self.end_step(id);
            self.buffer.pop(claimed.records.len(), rule, now);
            self.loops.set_current(id, std::slice::from_ref(&last));
            self.polls.on_records();
            self.buffer.distribute_memory();
        } else if let Holder::Polls = holder {
            self.buffer.pop(claimed.records.len(), rule, now);
            // One entry serves all these polls, because it says only that no other records followed in the same batch.
            self.batches.record(std::slice::from_ref(claimed));
            self.polls.batches += claimed.records.len() as u64;
            self.buffer.distribute_memory();
        }

        // Under these rules, claiming a record reports that the previous one is finished.
        if matches!(rule, FinishRule::NextPoll | FinishRule::Handler)
            && let Some(state) = self.buffer.get_mut(&claimed.partition)
        {
            if rule == FinishRule::Handler {
                state.progress.deliver(last.offsets(), now);
            }
            let first = if let Holder::Worker { first } = holder { first } else { 0 };
            state.progress.finish(first..last.first_offset());
        }
    }

    /// Lets the application acknowledge the records of a delivered slice's frame without the lock, in order from
    /// `index` on. Does nothing if an acknowledgement could fail, or must wake a stop or revocation.
    pub(crate) fn open_ack_cursor(&mut self, slice: &Slice, index: usize) {
        let is_usable = |state: &PartitionState| {
            state.is_source_of(slice) && !state.progress.has_overflowed() && !self.is_draining(state)
        };
        if self.allows_acks() && self.buffer.get(&slice.partition).is_some_and(is_usable) {
            self.ack_cursor = Some(OpenAckCursor::open(slice, index));
        }
    }

    /// Whether the application has acknowledged a record that its partition's progress still shows as open.
    pub(crate) fn is_acknowledged_by_cursor(&self, epoch: AssignmentEpoch, offset: u64) -> bool {
        let acknowledged = self.ack_cursor.as_ref().and_then(OpenAckCursor::acknowledged);
        acknowledged.is_some_and(|slice| slice.epoch == epoch && slice.offsets().contains(&offset))
    }

    /// A partition's position, including the records that a loop has claimed from its lease. Returns `None` if the
    /// leases must be revoked to find it, because handlers or requeued records may hold the position back.
    pub(crate) fn position_with_lease(&self, partition: &TopicPartition) -> Option<u64> {
        let progress = &self.buffer.get(partition)?.progress;
        if self.run.is_some() || progress.position() < progress.dequeued_end() {
            return None;
        }
        let lease = self.leases.iter().find(|lease| lease.slice.partition == *partition);
        Some(lease.and_then(ActiveLease::claimed).map_or(progress.position(), |claimed| claimed.next_offset()))
    }

    /// Makes a stop wait for the next poll, if the application is processing the result of the last one.
    pub(crate) fn delay_stop_until_next_poll(&mut self) {
        for partition in self.buffer.keys() {
            self.polls.await_next_poll(partition);
        }
    }

    /// Whether a stop or revocation may be waiting for this partition's progress.
    fn is_draining(&self, state: &PartitionState) -> bool {
        state.revoking || self.stop_deadline.is_some()
    }

    /// Whether handlers, or the body of a poll loop or iterator, may still be working on this partition's records.
    pub(crate) fn is_busy(&self, partition: &TopicPartition, state: &PartitionState) -> bool {
        state.is_held || (self.polls.is_awaited_for(partition) && self.is_in_progress(state))
    }

    /// Whether the body of a poll loop or iterator has records of this partition to finish or to commit.
    fn is_in_progress(&self, state: &PartitionState) -> bool {
        let may_commit_after_ack = self.rule() == FinishRule::AckOrCommit && state.uncommitted().is_some();
        state.progress.has_open() || may_commit_after_ack
    }

    /// Whether the application still has to acknowledge records of this partition.
    pub(crate) fn awaits_acks(&self, state: &PartitionState) -> bool {
        self.run.is_none() && self.mode_rule.works_in_background() && state.progress.has_open()
    }

    /// Whether a stopping application may still acknowledge records of this partition, or commit them in a callback.
    fn is_flushing(&self, state: &PartitionState) -> bool {
        self.awaits_acks(state) || (self.events.has_callback() && state.progress.has_open())
    }

    /// Describes the work on a partition that its next owner will repeat, if there is any.
    pub(crate) fn describe_repeats(&self, partition: &TopicPartition, state: &PartitionState) -> Option<Repeats> {
        let progress = &state.progress;
        let open = progress.open_count();
        let finished = progress.uncommittable_count();
        if !self.rule().works_in_background() || open + finished == 0 {
            return None;
        }

        let waiting = progress.waiting_count();
        let counts = [
            ("in progress:", open - waiting),
            ("waiting after a failure:", waiting),
            ("already finished: at most", finished),
        ];
        let nonzero = counts.iter().filter(|(_, count)| *count > 0);
        let counts = Vec::from_iter(nonzero.map(|(label, count)| format!("{label} {count}"))).join(", ");
        let first = progress.first_unfinished();
        let extent = format!("{partition} will be redelivered from offset {first} ({counts})");
        let reason = if self.run.is_some() { progress.reason_left() } else { Some(MISSING_ACK) };
        Some(Repeats { extent, reason })
    }

    /// Whether the next rebalance callback may start. A revocation callback waits until the handlers have finished with
    /// its partitions. An assignment callback waits until a poll has returned the rebalancing error, because the
    /// application's cleanup after that error would otherwise discard the state of the new assignment.
    pub(crate) fn has_runnable_callback(&self) -> bool {
        let Some(event) = self.events.peek() else { return false };
        if self.events.is_in_callback() {
            return false;
        }
        let is_draining = |name| self.buffer.get(name).is_some_and(|state| state.revoking && state.is_held);
        match event {
            Rebalance::Revoked(partitions) => !partitions.iter().any(is_draining),
            Rebalance::Assigned(_) => {
                !self.events.is_next_delayed() && !self.has_poll_error() && self.check_open().is_ok()
            }
        }
    }

    pub(crate) fn is_closing(&self) -> bool {
        matches!(self.state, State::Closing | State::Closed)
    }

    /// Records the first fatal error.
    pub(crate) fn fail(&mut self, error: Error) {
        self.report_to_job(end_outcome::Event::Failed(error.to_string()));
        self.fatal.get_or_insert(error.into_fatal());
    }

    /// Fails with the fatal error, or because the consumer is closing.
    pub(crate) fn check_open(&self) -> Result<()> {
        match &self.fatal {
            Some(fatal) => Err(fatal.clone()),
            None if self.is_closing() => Err(Error::closed()),
            None => Ok(()),
        }
    }

    /// Like `check_open`, but also fails while handlers consume the records.
    pub(crate) fn check_pollable(&self) -> Result<()> {
        self.check_open()?;
        if self.run.is_some() {
            let message = "handlers are consuming this consumer's records: wait for run to return before you poll, iterate, nack or run again. To retry a record, let its handler fail";
            return Err(Error::new(ErrorKind::InvalidState, message));
        }
        Ok(())
    }

    pub(crate) fn set_state(&mut self, state: State) {
        let begins_close = matches!(state, State::Closing | State::Closed) && !self.is_closing();
        if begins_close {
            self.report_rewinds();
            let remainders = self.buffer.iter().filter_map(|(name, state)| self.remainder(name, state)).collect();
            self.report_to_job(end_outcome::Event::Closing(remainders));
        }
        self.effects.reports_state |= self.state != state;
        self.state = state;
        self.activity.on_state(state);
    }

    /// Switches between `Running` and `Rebalancing` according to the topics' assignments.
    pub(crate) fn update_state(&mut self) {
        if matches!(self.state, State::Running | State::Rebalancing) {
            let state = if self.topics.is_stable() { State::Running } else { State::Rebalancing };
            self.set_state(state);
        }
    }

    /// Sets a partition's position. Records from `offset` on no longer count as finished, and neither do the
    /// application's copies of them, whichever call names those later.
    pub(crate) fn seek(&mut self, partition: &TopicPartition, offset: u64) {
        let Some(PartitionState { progress, deliveries, .. }) = self.buffer.get_mut(partition) else { return };
        // A program may replay or look up the same records as often as it likes. Only a retry counts as a repeat.
        let is_retry = self.has_group && offset >= progress.first_unfinished();
        if !is_retry {
            *deliveries = Deliveries::default();
        }
        let is_forward = progress.is_forward(offset);
        let dequeued_end = progress.dequeued_end();
        progress.forget_skipped(offset..u64::MAX);

        // In a run, earlier records may still be queued or, out of order, running. Only a forward seek skips them.
        let offset = match self.run {
            Some(RunOrder::ByOffset | RunOrder::FromCheckpoints) if !is_forward => offset.min(progress.position()),
            Some(RunOrder::Any) if !is_forward => {
                progress.keep_reached();
                offset.min(progress.first_unfinished())
            }
            _ => offset,
        };

        let rule = self.rule();
        let Some(PartitionState { progress, .. }) = self.buffer.seek(partition, offset) else { return };
        if offset < dequeued_end {
            progress.void(offset);
        }
        match rule {
            FinishRule::NextPoll | FinishRule::Commit => progress.write_off(offset),
            FinishRule::Handler if is_forward => {
                progress.write_off(offset);
                progress.void(0);
            }
            // The application can still finish the earlier records. By default, its next poll writes off the rest of them.
            FinishRule::AckOrCommit | FinishRule::Ack | FinishRule::Handler => {}
        }
    }

    /// Goes back because the log's records from `offset` on are not those that were fetched. Nothing that the
    /// application does with its copies of those, or has committed for them, applies to their replacements.
    pub(crate) fn reset_back(&mut self, partition: &TopicPartition, offset: u64) {
        let Some(PartitionState { progress, commits, gap, .. }) = self.buffer.get_mut(partition) else { return };
        *gap = 0..0;
        self.passed_gaps.remove(partition);
        progress.forget_from(offset);
        commits.on_reset(offset, progress.delivered_end());
        if self.run.is_some() {
            // Go back at least to the first unfinished record, because the seek discards the records queued for
            // handlers.
            let offset = offset.min(progress.first_unfinished());
            return self.seek(partition, offset);
        }
        let offset = offset.min(progress.position());
        if let Some(state) = self.buffer.rewind(partition, offset) {
            state.progress.void(offset);
        }
    }

    /// Stops delivery and queues the revocation callback. Returns the partitions that were not being revoked yet.
    pub(crate) fn begin_revocation(&mut self, which: impl Fn(&TopicPartition) -> bool) -> Vec<TopicPartition> {
        let revoked = self.buffer.stop(which);
        if self.run.is_none() {
            for partition in &revoked {
                if self.is_in_progress(&self.buffer[partition]) {
                    self.polls.await_next_poll(partition);
                }
            }
        }

        let mut unreported = Vec::new();
        for partition in &revoked {
            if let Some(state) = self.buffer.get_mut(partition)
                && !state.is_reported
            {
                state.is_reported = true;
                unreported.push(partition.clone());
            }
        }
        if !unreported.is_empty() {
            self.events.push(Rebalance::Revoked(unreported));
        }
        revoked
    }

    /// Removes and returns the partitions that `which` selects. Queues the revocation callback for those that have not
    /// had one.
    pub(crate) fn remove(
        &mut self,
        which: impl Fn(&TopicPartition, &PartitionState) -> bool,
    ) -> BTreeMap<TopicPartition, PartitionState> {
        self.report_rewinds();
        let removed = self.buffer.remove(which);
        self.polls.forget(|partition| removed.contains_key(partition));

        let unreported = removed.iter().filter(|(_, state)| !state.is_reported);
        let lost: Vec<_> = unreported.map(|(name, _)| name.clone()).collect();
        if !lost.is_empty() {
            self.events.push(Rebalance::Revoked(lost));
        }

        for (partition, state) in &removed {
            self.note_stale_offsets(partition, state);
            if let Some(remainder) = self.remainder(partition, state) {
                self.report_to_job(end_outcome::Event::Revoked(remainder));
            }
        }
        removed
    }

    fn note_stale_offsets(&mut self, partition: &TopicPartition, state: &PartitionState) {
        let Some(returned) = state.progress.returned() else { return };
        let committed = state.commits.committed().unwrap_or(0);
        let offsets = match self.stale_offsets.get(partition) {
            Some(earlier) => committed.min(*earlier.start())..=returned.max(*earlier.end()),
            None => committed..=returned,
        };
        self.stale_offsets.insert(partition.clone(), offsets);
    }

    /// Describes a partition's unfinished work, if a job can still commit it.
    fn remainder(&self, partition: &TopicPartition, state: &PartitionState) -> Option<Remainder> {
        let has_left_pattern = self.topics.pattern.is_some() && self.topics.is_missing(&partition.topic);
        if !self.has_group || self.is_closing() || has_left_pattern {
            return None;
        }

        let PartitionState { progress, commits, .. } = state;
        let is_open = progress.has_open();
        // A commit that is rejected at once submits nothing.
        let highest = commits.submitted().max(progress.committing_end().unwrap_or(0));
        let has_unconfirmed_commit = highest > commits.committed().unwrap_or(0);
        let requested = (is_open && has_unconfirmed_commit).then_some(highest);
        Some(Remainder {
            partition: partition.clone(),
            unconfirmed: state.uncommitted().max(requested),
            has_open_records: is_open && (requested.is_none() || requested < progress.returned()),
            is_flushing: self.is_flushing(state),
        })
    }

    /// Reports an event to the job, if the consumer is one.
    pub(crate) fn report_to_job(&mut self, event: end_outcome::Event) {
        if let Some(outcome) = &mut self.ends.outcome {
            outcome.on(event, &mut self.effects.log);
        }
    }

    /// Tells a job of the interrupted replays among these partitions, whose assignment callback has returned without a seek.
    pub(crate) fn report_abandoned_replays(&mut self, assigned: BTreeSet<TopicPartition>) {
        for partition in assigned {
            if self.interrupted_replays.remove(&partition) {
                self.report_to_job(end_outcome::Event::Skipped(end_outcome::Reason::InterruptedReplay(partition)));
            }
        }
    }

    /// Tells a job that is finishing if a `nack`, a seek or an abandoned loop has put records back.
    pub(crate) fn report_rewinds(&mut self) {
        let is_rewound = |state: &PartitionState| {
            let final_position = state.end.and_then(|end| end.final_position);
            final_position.is_some_and(|reached| state.progress.position() < reached)
        };
        if self.ends.is_finishing() && self.buffer.values().any(is_rewound) {
            self.report_to_job(end_outcome::Event::Rewound);
        }
    }

    /// Whether polls report the close in progress only after its commits. A job's verdict depends on those, and an
    /// application that has skipped a record is likely to exit on that error.
    pub(crate) fn awaits_last_commits(&self) -> bool {
        self.state == State::Closing && (self.ends.is_finishing() || self.polls.has_skipped_record)
    }

    /// Whether the next poll returns a rebalancing or poll-timeout error. A rebalancing error is delayed while other
    /// partitions are still being revoked, so that one error names them all. It is not delayed if a removed partition
    /// has been assigned again, or if a failed call has told the application to poll.
    pub(crate) fn has_poll_error(&self) -> bool {
        if self.events.has_timeout() {
            return true;
        }
        let stale = self.events.stale();
        if stale.is_empty() {
            return false;
        }

        let is_reassigned = |partition| self.buffer.get(partition).is_some_and(|state| !state.revoking);
        if self.events.is_urgent() || stale.iter().any(is_reassigned) {
            return true;
        }
        let is_revoking_more =
            self.buffer.iter().any(|(name, state)| state.revoking && self.topics.is_active(&name.topic));
        !is_revoking_more
    }

    /// Whether a poll would return records or an error, or a rebalance event is queued. It is false during a rebalance
    /// callback. It is also false during a close without a fatal error, so that the application is not woken again
    /// until the lifecycle state changes.
    pub(crate) fn is_ready(&self) -> bool {
        let is_closing_normally = self.state == State::Closing && self.fatal.is_none();
        if is_closing_normally || self.events.is_in_callback() {
            return false;
        }
        let is_delivering = self.stop_deadline.is_none() || self.polls.is_batch_filling;
        let has_deliverable_records = self.buffer.has_records() && is_delivering;
        self.check_open().is_err() || self.events.peek().is_some() || self.has_poll_error() || has_deliverable_records
    }
}
