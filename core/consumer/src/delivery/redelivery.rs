//! Deals with the records that the application has not finished. They are delivered again after a `nack`, and after a loop
//! was left early. In the default mode, asking for more records is otherwise a fatal error: [`apply_finish_rule`] has that
//! rule and its exceptions.

use std::collections::BTreeSet;
use std::mem::{replace, take};
use std::sync::Arc;

use super::flow::Refetch;
use super::state::{FinishRule, Inner, IteratorState, Monitor, Nacks, Span, WARN_AT_DELIVERY, taken_over};
use crate::batch::{AssignmentEpoch, Slice};
use crate::end_outcome;
use crate::error::{Error, ErrorKind, Result};
use crate::logging;
use crate::settings::{CommitMode, Spelling};
use crate::types::{State, TopicPartition};

/// The message that the consumer's handle must send to the engine before a poll or a loop's step continues.
pub(crate) enum Resumption {
    /// Restart the fetchers of these partitions, if there are any.
    Refetch(Refetch),
    /// Tell the engine to close, because the consumer has just failed.
    Close,
}

pub(crate) struct Redelivery(pub(super) Arc<Monitor>);

impl Redelivery {
    /// Moves the positions back, so that these records and all that follow them in their batches are delivered again.
    pub(crate) fn nack(&self, slices: &[Slice]) -> Result<Refetch> {
        let inner = &mut *self.0.lock_settling_leases();
        if inner.is_closing() && !slices.is_empty() {
            inner.report_to_job(end_outcome::Event::Rewound);
        }
        inner.check_pollable()?;

        count_nacks(inner, slices);
        let spans = inner.batches.with_successors(slices, &inner.buffer);
        Ok(rewind(inner, spans))
    }

    /// Sets the sentences that the messages about unfinished records append to `ack` and `nack`, for a language whose calls
    /// have other names.
    pub(crate) fn name_calls(&self, calls: &'static str) {
        self.0.lock_keeping_leases().call_names = calls;
    }

    /// Call this before each poll, with `None`, and before an iterator takes its next record or batch.
    #[inline]
    pub(crate) fn resume(&self, iterator: Option<&IteratorState>) -> Result<Resumption> {
        match self.0.config.commit_mode {
            CommitMode::Default => self.require_finished(iterator),
            CommitMode::Ack => Ok(Resumption::Refetch(self.restart_after_loop(iterator))),
            CommitMode::Auto | CommitMode::Manual => Ok(Resumption::Refetch(Refetch::new())),
        }
    }

    /// Ends the last poll or loop step, and applies the default mode's rule to its records.
    fn require_finished(&self, iterator: Option<&IteratorState>) -> Result<Resumption> {
        let inner = &mut *self.0.lock_settling_leases();
        // The poll or step reports these errors itself.
        if inner.check_pollable().is_err() || inner.polls.is_exclusive {
            return Ok(Resumption::Refetch(Refetch::new()));
        }

        // An earlier loop may have been left although its iterator still exists, so a poll or a new loop replaces it.
        if iterator.is_none_or(|iterator| iterator.id() == 0) {
            inner.loops.end_all();
            if let Some(iterator) = iterator {
                inner.loops.begin(iterator);
            }
        }
        if let Some(iterator) = iterator {
            let step = inner.loops.current(iterator.id()).ok_or_else(|| taken_over(self.0.config.spelling))?;
            inner.polls.set_polled(step);
            step.clear();
        }
        Ok(apply_finish_rule(inner, self.0.config.spelling))
    }

    /// Returns the error that a poll must report instead of this fatal one. That of an unfinished record is reported once,
    /// and then as the close, which ends a poll program that continues after every other error.
    #[cold]
    pub(crate) fn poll_error(&self, fatal: Error) -> Error {
        let polls = &mut self.0.lock_keeping_leases().polls;
        let is_repeated = polls.has_skipped_record && replace(&mut polls.is_skip_reported, true);
        if is_repeated { Error::new(ErrorKind::Closed, format!("the consumer is closed: {fatal}")) } else { fatal }
    }

    /// In `ack` mode, requeues the records that ended loops left unacknowledged.
    fn restart_after_loop(&self, iterator: Option<&IteratorState>) -> Refetch {
        let mut inner = self.0.lock_settling_leases();
        if let Some(iterator) = iterator {
            if iterator.id() == 0 {
                inner.loops.begin(iterator);
            }
            inner.end_step(iterator.id());
        }
        if !inner.loops.has_leftovers() || inner.check_pollable().is_err() {
            return Refetch::new();
        }

        inner.requeue_ended_loops();
        inner.loops.clear_leftovers();
        // Only a loop's last step is kept in memory, so earlier records must be fetched again.
        let abandoned = |state| Some(Span::rest_of(state, inner.loops.first_abandoned(state)?));
        let abandoned = inner.buffer.values().filter_map(abandoned).collect();
        inner.request_wake_up();
        rewind(&mut inner, abandoned)
    }
}

/// The default mode's rule: the application finishes every record that it has received before it asks for more, or the
/// consumer closes. The rule has four exceptions, and none of them finishes a record.
fn apply_finish_rule(inner: &mut Inner, spelling: Spelling) -> Resumption {
    let mut unfinished = None;
    for partition in inner.polls.take_polled() {
        let Some(state) = inner.buffer.get_mut(&partition).filter(|state| state.progress.has_open()) else { continue };
        // 1. A seek has passed the record, so the application skips it on purpose.
        state.progress.write_off(state.progress.start());
        let first = state.progress.first_outstanding();
        unfinished = unfinished.or(first.map(|offset| (partition, offset)));
    }

    // 2. The consumer is stopping, and leaves the record to the partition's next owner.
    if inner.stop_deadline.is_some() {
        return Resumption::Refetch(Refetch::new());
    }

    // 3. The application has left a loop, perhaps because it failed on the record, which therefore comes again.
    let has_left_loop = inner.loops.has_leftovers();
    // 4. So it does if an error or a cancellation of a call has interrupted the application's work.
    if has_left_loop || take(&mut inner.polls.was_interrupted) {
        return Resumption::Refetch(redeliver_outstanding(inner));
    }

    let Some((partition, offset)) = unfinished else { return Resumption::Refetch(Refetch::new()) };
    inner.fail(unfinished_record(inner, &partition, offset, spelling));
    inner.polls.has_skipped_record = true;
    inner.set_state(State::Closing);
    inner.request_wake_up();
    Resumption::Close
}

fn redeliver_outstanding(inner: &mut Inner) -> Refetch {
    inner.requeue_ended_loops();
    inner.loops.clear_leftovers();

    // Only the last step of an ended loop is kept in memory, so other records must be fetched again.
    let mut spans = Vec::new();
    for (_, state) in inner.buffer.iter_mut(None) {
        state.progress.write_off(state.progress.start());
        if let Some(first) = state.progress.first_outstanding() {
            spans.push(Span::rest_of(state, first));
        }
    }
    inner.request_wake_up();
    rewind(inner, spans)
}

#[cold]
fn unfinished_record(inner: &Inner, partition: &TopicPartition, offset: u64, spelling: Spelling) -> Error {
    let calls = inner.call_names;
    let mode = spelling.spell("commit_mode");
    let mut message = format!(
        "more records were requested while offset {offset} of {partition} was unfinished, so the consumer has closed \
         without committing that record. Before you ask for more, pass each record to ack or commit once its result is \
         stored, or to nack if it has failed{calls}. To hold records meanwhile, as a buffer or a thread pool does, set \
         {mode} to ack and still ack each one. To let each request finish all earlier records, processed or not, set \
         {mode} to auto"
    );
    if inner.ends.outcome.is_some() {
        message +=
            ". A job cannot finish records after its loop, so write and ack them in chunks, as batches returns them";
    }
    Error::new(ErrorKind::InvalidState, message)
}

/// Warns of a record that polls or loops keep delivering, if one has just been delivered often enough.
#[inline]
pub(super) fn warn_of_repeats(inner: &mut Inner) {
    if !inner.buffer.newly_stuck.is_empty() {
        log_repeats(inner);
    }
}

#[cold]
fn log_repeats(inner: &mut Inner) {
    let newly_stuck = take(&mut inner.buffer.newly_stuck);
    // One failure usually holds up all partitions, and gets one warning.
    let has_warned = inner.buffer.iter().any(|(name, state)| state.stuck_at().is_some() && !newly_stuck.contains(name));
    if has_warned {
        return;
    }
    let first = newly_stuck.into_iter().find_map(|name| Some((inner.buffer.get(&name)?.stuck_at()?, name)));
    let Some((offset, partition)) = first else { return };

    let remedy = match inner.mode_rule {
        _ if inner.allows_acks() => "ack it before you leave its loop",
        FinishRule::NextPoll => "ask the same loop for more instead of starting a new one",
        _ => "commit it",
    };
    let message = format!(
        "offset {offset} of {partition} has been delivered {WARN_AT_DELIVERY} times without progress. That is expected \
         while you retry it in an outage. Otherwise {remedy}, and nack it only if it has failed{}",
        inner.call_names
    );
    inner.effects.log.defer(move || logging::warn!(target: "cursus_consumer::stalled", "{message}"));
}

/// Counts the first of these records in each partition, unless an earlier `nack` has already sent it back.
fn count_nacks(inner: &mut Inner, slices: &[Slice]) {
    let mut counted = BTreeSet::new();
    for slice in slices {
        if let Some(state) = inner.buffer.get_mut(&slice.partition)
            && state.is_source_of(slice)
            && counted.insert(slice.epoch)
        {
            state.nacks = Some(Nacks::after(state.nacks, slice.first_offset()));
        }
    }
}

/// A partition, and the offset that it goes back to.
struct Target {
    partition: TopicPartition,
    epoch: AssignmentEpoch,
    offset: u64,
}

fn rewind(inner: &mut Inner, mut spans: Vec<Span>) -> Refetch {
    spans.sort_by_key(|span| (span.epoch, span.offsets.start));
    spans.dedup_by_key(|span| span.epoch);

    let mut targets = Vec::new();
    for span in &spans {
        // A span of a revoked partition is ignored. The partition's next owner starts at the committed offset, and so reads
        // those records anyway.
        let Some((partition, state)) = inner.buffer.of_epoch(span.epoch) else { continue };
        let progress = &state.progress;
        let has_moved = span.seek_epoch != progress.seek_epoch();
        if span.offsets.start < progress.dequeued_end() || !has_moved {
            let offset = span.offsets.start.min(progress.position());
            targets.push(Target { partition: partition.clone(), epoch: state.epoch, offset });
        }
    }

    targets.sort_by(|first, second| first.partition.cmp(&second.partition));
    for target in &targets {
        if let Some(state) = inner.buffer.rewind(&target.partition, target.offset) {
            state.progress.void(target.offset);
        }
        inner.on_progress(&target.partition);
    }
    targets.into_iter().map(|target| (target.partition, target.epoch)).collect()
}
