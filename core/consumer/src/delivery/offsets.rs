//! Decides which offsets a commit may contain, and records acknowledgements and completed commits.
//!
//! A record is committed only once the application has finished it. Where a commit is what finishes records, it finishes
//! those that it names even if it fails, and is refused if it would pass any other.

use std::collections::BTreeSet;
use std::sync::Arc;

use cursus_wire::Topic;

use super::flow::Refetch;
use super::gaps;
use super::state::{FinishRule, Inner, Monitor, PartitionState};
use crate::batch::{AssignmentEpoch, FencedOffset, FencedOffsets, Slice};
use crate::end_outcome;
use crate::error::{Error, ErrorKind, Result};
use crate::logging;
use crate::types::{OffsetMap, State, TopicPartition, listed};

pub(crate) struct Offsets(pub(super) Arc<Monitor>);

impl Offsets {
    /// Records that these offsets are about to be committed. Fails with the rebalancing error if any is from an
    /// assignment that has ended. Returns whether they are in order: none is below an offset that was submitted before.
    pub(crate) fn check_and_mark_submitted(&self, offsets: &FencedOffsets) -> Result<bool> {
        let inner = &mut *self.0.lock_settling_leases();
        check_epochs(inner, offsets)?;
        let mut are_in_order = true;
        for (partition, FencedOffset { epoch, offset }) in offsets {
            if let Some(state) = inner.buffer.current(partition, *epoch) {
                are_in_order &= state.commits.submitted() <= *offset;
                state.commits.submit(*offset);
            }
        }
        Ok(are_in_order)
    }

    /// Whether all these offsets are from current assignments, and none exceeds its ceiling. If so, records that they are
    /// about to be committed.
    ///
    /// A large commit asks this before each of its requests, so it normally looks each partition up only once.
    pub(crate) fn mark_submitted_if_valid(&self, offsets: &FencedOffsets) -> bool {
        let buffer = &mut self.0.lock_settling_leases().buffer;
        let mut unmarked = Vec::new();
        for (partition, &FencedOffset { epoch, offset }) in offsets {
            let Some(state) = buffer.current(partition, epoch) else { return false };
            if state.commit_ceiling().is_some_and(|ceiling| ceiling < offset) {
                return false;
            }
            if state.commits.submitted() < offset {
                unmarked.push((partition, offset));
            }
        }
        for (partition, offset) in unmarked {
            if let Some(state) = buffer.get_mut(partition) {
                state.commits.submit(offset);
            }
        }
        true
    }

    /// Validates the offsets that the application passed to a commit, and adds each partition's current assignment
    /// epoch. Each offset stands for all records before it.
    pub(crate) fn of_explicit(&self, offsets: &OffsetMap) -> Result<FencedOffsets> {
        let inner = &mut *self.0.lock_settling_leases();
        inner.check_open()?;
        if let Some(other) = offsets.keys().find(|partition| !inner.topics.was_ever_subscribed(&partition.topic)) {
            return Err(never_subscribed(inner, other));
        }

        let mut fenced = FencedOffsets::new();
        let mut stale = Vec::new();
        for (partition, offset) in offsets {
            let past_gap = |state, offset| gaps::past_gap(inner, partition, state, offset);
            let state = inner.buffer.get(partition);
            let Some(state) = state.filter(|state| !is_stale(inner, partition, state, past_gap(state, *offset))) else {
                stale.push(partition.clone());
                continue;
            };
            let read = past_gap(state, state.progress.dequeued_end());
            if read < *offset && *offset <= state.commits.read_before_reset() {
                // The application has not noticed yet that the log has lost these records.
                continue;
            }
            if *offset > read {
                let message = format!(
                    "{partition} can't be committed at {offset}: it was read only up to {read}. Commit that offset or a lower one"
                );
                return Err(Error::new(ErrorKind::InvalidArgument, message));
            }
            if let Some(offset) = capped(state, *offset, commit_cap(inner, state)) {
                fenced.insert(partition.clone(), FencedOffset { epoch: state.epoch, offset });
            }
        }

        begin_commit(inner, &fenced);
        gaps::pass(inner, &mut fenced);
        if stale.is_empty() { Ok(fenced) } else { Err(stale_offsets(inner, offsets, stale)) }
    }

    /// Returns the offsets to commit for these records. Fails if any record was read under an earlier assignment, or comes
    /// after an unfinished one.
    pub(crate) fn of_records(&self, slices: &[Slice]) -> Result<FencedOffsets> {
        let inner = &mut *self.0.lock_settling_leases();
        inner.check_open()?;
        let finishes_named = inner.rule().commit_finishes_named();
        if finishes_named {
            for slice in slices {
                if let Some(state) = inner.buffer.current(&slice.partition, slice.epoch) {
                    let end = slice.next_offset().min(state.progress.void_from(slice.seek_epoch));
                    state.begin_commit(slice.first_offset()..end);
                }
            }
        }
        check_slices(inner, slices)?;

        let mut fenced = FencedOffsets::new();
        for slice in slices {
            let state = &inner.buffer[&slice.partition];
            let mut limit = commit_cap(inner, state).min(state.progress.void_from(slice.seek_epoch));
            // The application will receive that record again, so stopping before it is no mistake.
            if finishes_named && let Some(unfinished) = state.progress.first_requeued() {
                limit = limit.min(unfinished);
            }
            if let Some(offset) = capped(state, slice.next_offset(), limit) {
                let own = FencedOffset { epoch: slice.epoch, offset };
                let highest = fenced.entry(slice.partition.clone()).or_insert(own);
                highest.offset = highest.offset.max(offset);
            }
        }

        if finishes_named {
            check_finished(inner, &fenced)?;
        } else if inner.rule() == FinishRule::Ack && !slices.is_empty() {
            let mode = self.0.config.spelling.spell("commit_mode");
            warn_of_empty_commit(inner, &format!("with {mode}=ack, only ack finishes a record. Pass each one to ack"));
        }
        begin_commit(inner, &fenced);
        gaps::pass(inner, &mut fenced);
        Ok(fenced)
    }

    /// The partitions in which these records may lie below the committed offset because a seek or `nack` has replayed them.
    pub(crate) fn replayed(&self, slices: &[Slice]) -> BTreeSet<TopicPartition> {
        if slices.iter().all(|slice| slice.seek_epoch == 0) {
            return BTreeSet::new();
        }
        let inner = self.0.lock_keeping_leases();
        let is_replayed = |slice: &&Slice| {
            slice.seek_epoch > 0 && inner.buffer.get(&slice.partition).is_some_and(|it| it.commits.is_replaying())
        };
        slices.iter().filter(is_replayed).map(|slice| slice.partition.clone()).collect()
    }

    /// Returns the offsets for a commit without arguments, which finishes no record.
    pub(crate) fn of_finished(&self) -> Result<FencedOffsets> {
        let inner = &mut *self.0.lock_settling_leases();
        // A run leaves records that its handlers have finished.
        if inner.rule() == FinishRule::Commit && !inner.polls.has_run {
            let message = format!(
                "a commit without arguments finishes no record, so with {} it would never commit any: pass the records \
                 or the batch that you have processed",
                self.describe_mode(inner.mode_rule)
            );
            return Err(report_refusal(inner, Error::new(ErrorKind::InvalidArgument, message)));
        }
        check_assignment(inner)?;
        match inner.rule() {
            FinishRule::AckOrCommit => warn_of_empty_commit(inner, WITHOUT_ARGUMENTS),
            // The next poll finishes the records, so only the close can tell whether the commit was a mistake.
            FinishRule::NextPoll if inner.buffer.values().all(|state| state.progress.finished_prefix().is_none()) => {
                inner.is_last_commit_empty = has_open_records(inner);
            }
            _ => {}
        }

        let mut fenced = FencedOffsets::new();
        for (partition, state) in inner.buffer.iter() {
            let finished = state.progress.finished_prefix();
            let uncommitted = finished.filter(|offset| state.commits.committed().unwrap_or(0) < *offset);
            if let Some(offset) = uncommitted.or_else(|| gaps::reached(state)) {
                fenced.insert(partition.clone(), FencedOffset { epoch: state.epoch, offset });
            }
        }
        gaps::pass(inner, &mut fenced);
        Ok(fenced)
    }

    /// Returns a topic's processed but uncommitted offsets for an automatic commit, and records that they are about to
    /// be committed.
    pub(crate) fn uncommitted(&self, topic: &Topic) -> FencedOffsets {
        let inner = &mut *self.0.lock_settling_leases();
        let commits_gaps = gaps::are_committed_automatically(inner);
        let mut fenced = FencedOffsets::new();
        for (partition, state) in inner.buffer.range(TopicPartition::all_of(topic)) {
            let gap = if commits_gaps { gaps::reached(state) } else { None };
            if let Some(offset) = state.uncommitted().or(gap) {
                fenced.insert(partition.clone(), FencedOffset { epoch: state.epoch, offset });
            }
        }

        gaps::pass(inner, &mut fenced);
        for (partition, FencedOffset { offset, .. }) in &fenced {
            if let Some(state) = inner.buffer.get_mut(partition) {
                state.commits.submit(*offset);
            }
        }
        fenced
    }

    /// Keeps commits from passing `limit` while a log may be truncated, or ends that with `None`. A commit
    /// cannot be lowered, so it would skip the records that replace the missing ones.
    pub(crate) fn limit_commits(&self, partition: &TopicPartition, epoch: AssignmentEpoch, limit: Option<u64>) {
        if let Some(state) = self.0.lock_keeping_leases().buffer.current(partition, epoch) {
            state.commits.limit = limit;
        }
    }

    /// Returns, for those of these offsets that may cover lost records, the highest offset that does not.
    pub(crate) fn exceeded_ceilings(&self, offsets: &FencedOffsets) -> FencedOffsets {
        let buffer = &mut self.0.lock_settling_leases().buffer;
        let exceeded = offsets.iter().filter_map(|(partition, FencedOffset { epoch, offset })| {
            let ceiling = buffer.current(partition, *epoch)?.commit_ceiling()?;
            (ceiling < *offset).then(|| (partition.clone(), FencedOffset { epoch: *epoch, offset: ceiling }))
        });
        exceeded.collect()
    }

    /// Like [`exceeded_ceilings`](Self::exceeded_ceilings), for a caller that will not send the offsets that exceed them.
    /// Those of a log that is still being checked are committed later, as far as it turns out to be unchanged.
    pub(crate) fn withhold_truncated(&self, offsets: &FencedOffsets) -> FencedOffsets {
        let ceilings = self.exceeded_ceilings(offsets);
        for (partition, ceiling) in &ceilings {
            if let Some(state) = self.0.lock_settling_leases().buffer.current(partition, ceiling.epoch)
                && state.commits.limit.is_some()
            {
                state.commits.withhold(offsets[partition].offset);
            }
        }
        ceilings
    }

    /// Records a successful commit by this consumer.
    pub(crate) fn set_committed(&self, partition: &TopicPartition, epoch: AssignmentEpoch, offset: u64) {
        let mut inner = self.0.lock_settling_leases();
        inner.is_last_commit_empty = false;
        inner.batch_limit.on_commit();
        inner.report_to_job(end_outcome::Event::Committed(partition.clone(), offset));
        let Some(state) = inner.buffer.current(partition, epoch) else { return };
        state.confirm_commit(offset);
        inner.on_progress(partition);
    }

    /// Records the group's committed offset, and skips the records below it unless the application has seeked. Returns true
    /// if the fetcher must restart.
    pub(crate) fn learn_committed(&self, partition: &TopicPartition, epoch: AssignmentEpoch, offset: u64) -> bool {
        let mut inner = self.0.lock_settling_leases();
        inner.report_to_job(end_outcome::Event::Committed(partition.clone(), offset));
        let Some(state) = inner.buffer.current(partition, epoch) else { return false };
        state.learn_commit(offset);
        if state.commits.has_seeked() { false } else { inner.buffer.skip_to(partition, offset) }
    }

    /// Acknowledges records, except those of revoked partitions. Does nothing once the consumer is closing. Records on
    /// which the last run failed are skipped, in any commit mode. Returns the partitions whose fetchers must
    /// restart for that.
    pub(crate) fn acknowledge(&self, slices: &[Slice]) -> Result<Refetch> {
        let mut inner = self.0.lock_settling_leases();
        if inner.check_open().is_err() {
            if !slices.is_empty() {
                inner.report_to_job(end_outcome::Event::LateCommit);
            }
            return Ok(Refetch::new());
        }
        if are_failed(&inner, slices) {
            let mut refetch = Refetch::new();
            for slice in slices {
                if is_current(&inner, slice) {
                    inner.buffer.skip(slice);
                    refetch.push((slice.partition.clone(), slice.epoch));
                }
            }
            inner.request_wake_up();
            return Ok(refetch);
        }

        if inner.run.is_some() {
            // In a run, only the handler's outcome counts.
            return Ok(Refetch::new());
        }
        if let Err(error) = self.check_acknowledgeable(&inner, slices) {
            return Err(report_refusal(&mut inner, error));
        }

        for slice in slices {
            if is_current(&inner, slice) {
                inner.finish(slice);
                inner.on_progress(&slice.partition);
            }
        }
        if let Some(last) = slices.last() {
            inner.open_ack_cursor(last, last.records.end);
        }
        Ok(Refetch::new())
    }

    fn check_acknowledgeable(&self, inner: &Inner, slices: &[Slice]) -> Result<()> {
        if !inner.allows_acks() {
            let current = self.describe_mode(inner.mode_rule);
            let mode = self.0.config.spelling.spell("commit_mode");
            let message = format!(
                "records can't be acknowledged with {current}: remove that setting, or replace it with {mode}=ack to \
                 hold records while you ask for more"
            );
            return Err(Error::new(ErrorKind::InvalidState, message));
        }

        for Slice { partition, .. } in slices.iter().filter(|slice| is_current(inner, slice)) {
            let progress = &inner.buffer[partition].progress;
            if progress.has_overflowed() {
                let offset = progress.first_unfinished();
                let message = format!(
                    "the records of {partition} can't be acknowledged one by one any more: too many since offset {offset} are unacknowledged. \
                     Seek back to that offset, and acknowledge each record"
                );
                return Err(Error::new(ErrorKind::InvalidState, message));
            }
        }
        Ok(())
    }

    /// Names both settings that select the `auto` or the `manual` mode.
    fn describe_mode(&self, rule: FinishRule) -> String {
        let mode = self.0.config.spelling.spell("commit_mode");
        let auto = self.0.config.spelling.spell("enable_auto_commit");
        if rule == FinishRule::NextPoll {
            format!("{mode}=auto or {auto}=true")
        } else {
            format!("{mode}=manual or {auto}=false")
        }
    }

    /// The error for a commit of these offsets, if any is from an assignment that has ended.
    pub(crate) fn rebalancing_error(&self, offsets: &FencedOffsets) -> Option<Error> {
        check_epochs(&self.0.lock_settling_leases(), offsets).err()
    }

    pub(crate) fn is_current(&self, partition: &TopicPartition, epoch: AssignmentEpoch) -> bool {
        self.0.lock_settling_leases().buffer.current(partition, epoch).is_some()
    }
}

/// Tells a job of an error that its application may never see, as when a thread pool keeps it in a future.
fn report_refusal(inner: &mut Inner, error: Error) -> Error {
    inner.report_to_job(end_outcome::Event::Refused(error.message().to_owned()));
    error
}

/// The error for a commit of a partition whose topic this consumer has never subscribed to.
fn never_subscribed(inner: &Inner, partition: &TopicPartition) -> Error {
    let topics: Vec<_> = inner.topics.subscribed().iter().map(Topic::to_string).collect();
    let reads = match topics.join(", ").as_str() {
        "" => "currently reads no topic".to_owned(),
        topics => format!("reads topic {topics}"),
    };
    let message = format!("{partition} can't be committed: this consumer {reads}. Commit only assigned partitions");
    Error::new(ErrorKind::InvalidArgument, message)
}

/// Whether an offset is one that only an earlier assignment of the partition could have committed.
fn is_stale(inner: &Inner, partition: &TopicPartition, state: &PartitionState, offset: u64) -> bool {
    let read = gaps::past_gap(inner, partition, state, state.progress.dequeued_end());
    let is_unread = offset > read.max(state.commits.read_before_reset());
    let is_overtaken = !state.commits.has_seeked() && offset < state.progress.start().min(state.commits.submitted());
    (is_unread || is_overtaken) && inner.stale_offsets.get(partition).is_some_and(|stale| stale.contains(&offset))
}

/// The error for a commit of `offsets`, of which those of the `stale` partitions belong to no current assignment.
fn stale_offsets(inner: &Inner, offsets: &OffsetMap, stale: Vec<TopicPartition>) -> Error {
    let names = listed(&stale);
    let message = if stale.iter().any(|name| inner.buffer.contains_key(name)) {
        format!(
            "nothing was committed: a rebalance ended the assignment of {names} since these offsets were read. Discard \
             them, and poll to continue"
        )
    } else {
        format!(
            "{names} can't be committed: not assigned to this consumer now, which owns {}",
            listed(inner.buffer.keys())
        )
    };
    let owned = offsets.keys().filter(|name| !stale.contains(name)).cloned().collect();
    Error::rebalancing(message, stale, owned)
}

/// Fails if a commit without arguments could mean records of an assignment that has ended.
fn check_assignment(inner: &mut Inner) -> Result<()> {
    inner.check_open()?;

    let stale: Vec<_> = inner.events.stale().iter().cloned().collect();
    let has_lost_all = inner.topics.local_generation() > 0 && inner.buffer.is_empty();
    let awaits_assignment = inner.state == State::Rebalancing && has_lost_all;
    if stale.is_empty() && !awaits_assignment {
        return Ok(());
    }
    let cause = if stale.is_empty() {
        "a rebalance is in progress, and nothing is assigned".to_owned()
    } else {
        format!("a rebalance ended the assignment of {}", listed(&stale))
    };
    inner.events.mark_urgent();
    let message = format!("nothing was committed: {cause}. Poll to continue");
    Err(Error::rebalancing(message, stale, Vec::new()))
}

/// Marks all records before these offsets as passed to a commit, if that finishes them.
fn begin_commit(inner: &mut Inner, offsets: &FencedOffsets) {
    if !inner.rule().commit_finishes_named() {
        return;
    }
    for (partition, FencedOffset { epoch, offset }) in offsets {
        if let Some(state) = inner.buffer.current(partition, *epoch) {
            state.begin_commit(0..*offset);
            inner.warns_of_nothing_finished = false;
        }
    }
}

/// Warns, once, if the application commits although it has records and has never finished one. The commit succeeds, so
/// nothing else may show that mistake.
fn warn_of_empty_commit(inner: &mut Inner, explanation: &str) {
    if inner.warns_of_nothing_finished && has_open_records(inner) {
        inner.warns_of_nothing_finished = false;
        log_empty_commit(inner, explanation);
    }
}

/// Warns if the consumer closes with auto-commit, and has committed nothing since a commit that covered no record.
pub(super) fn warn_of_last_commit(inner: &mut Inner) {
    if std::mem::take(&mut inner.is_last_commit_empty) {
        log_empty_commit(inner, WITHOUT_ARGUMENTS);
    }
}

/// Warns if the consumer closes in the default mode, and has finished none of the records that it has delivered. Only a
/// further poll would have failed, so a job that takes one batch repeats it on every run.
pub(super) fn warn_of_nothing_finished(inner: &mut Inner) {
    let is_default_mode = inner.mode_rule == FinishRule::AckOrCommit;
    if !is_default_mode || !inner.polls.has_delivered || inner.fatal.is_some() {
        return;
    }
    if std::mem::take(&mut inner.warns_of_nothing_finished) {
        let message = format!(
            "the consumer has closed without finishing any of the records that it delivered, so its group will receive \
             them again. Pass each record to ack or commit once you have processed it{}",
            inner.call_names
        );
        inner.effects.log.defer(move || logging::warn!(target: "cursus_consumer::stalled", "{message}"));
    }
}

const WITHOUT_ARGUMENTS: &str = "without arguments, it finishes none. Pass the processed records to it";

fn has_open_records(inner: &Inner) -> bool {
    inner.buffer.values().any(|state| state.progress.has_open())
}

fn log_empty_commit(inner: &mut Inner, explanation: &str) {
    let message = format!("a commit has covered no record, because none is finished: {explanation}");
    inner.effects.log.defer(move || logging::warn!(target: "cursus_consumer::stalled", "{message}"));
}

/// Fails if a commit of these offsets would pass an outstanding record.
fn check_finished(inner: &Inner, offsets: &FencedOffsets) -> Result<()> {
    for (partition, FencedOffset { offset, .. }) in offsets {
        let progress = &inner.buffer[partition].progress;
        let Some(unfinished) = progress.first_outstanding().filter(|first| first < offset) else { continue };
        let message = if progress.has_overflowed() {
            format!(
                "nothing was committed: {partition} has too many uncommitted records to tell whether those from offset \
                 {unfinished} on are finished. Commit more often, or commit the offset {offset} instead of records"
            )
        } else {
            format!(
                "nothing was committed: offset {unfinished} of {partition} is unfinished, and a commit of later records \
                 would skip it. Pass every record that you have processed or skip on purpose, and nack one that has \
                 failed. To commit everything before an offset, pass that offset instead of records"
            )
        };
        return Err(Error::new(ErrorKind::InvalidState, message));
    }
    Ok(())
}

/// Whether these are all copies that the last run, which has ended, failed on. Those of revoked partitions may have been.
fn are_failed(inner: &Inner, slices: &[Slice]) -> bool {
    let has_failed = |slice: &Slice| {
        let has_failed_at = |offset| inner.buffer[&slice.partition].progress.has_failed(offset, slice.seek_epoch);
        !is_current(inner, slice) || slice.record_offsets().all(has_failed_at)
    };
    !slices.is_empty() && inner.check_pollable().is_ok() && slices.iter().all(has_failed)
}

/// The highest offset that may be committed.
fn commit_cap(inner: &Inner, state: &PartitionState) -> u64 {
    if inner.rule().works_in_background() { state.progress.first_unfinished() } else { u64::MAX }
}

/// Caps an offset at `limit`. Returns `None`, so that the partition is left out of the commit, if the cap lowers it to
/// 0, or below an offset already submitted for a commit.
fn capped(state: &PartitionState, offset: u64, limit: u64) -> Option<u64> {
    if offset <= limit {
        return Some(offset);
    }
    (limit >= state.commits.submitted() && limit > 0).then_some(limit)
}

fn is_current(inner: &Inner, slice: &Slice) -> bool {
    inner.buffer.get(&slice.partition).is_some_and(|state| state.epoch == slice.epoch)
}

fn check_slices(inner: &Inner, slices: &[Slice]) -> Result<()> {
    if slices.iter().all(|slice| is_current(inner, slice)) {
        return Ok(());
    }
    check_epochs(inner, &Slice::fenced_offsets(slices))
}

fn check_epochs(inner: &Inner, offsets: &FencedOffsets) -> Result<()> {
    let is_current = |name: &TopicPartition| {
        let epoch = offsets[name].epoch;
        inner.buffer.get(name).is_some_and(|state| state.epoch == epoch)
    };
    if offsets.keys().all(is_current) {
        return Ok(());
    }
    let (owned, stale): (Vec<_>, Vec<_>) = offsets.keys().cloned().partition(is_current);
    let message = format!(
        "nothing was committed: a rebalance ended the assignment of {} since these records were read. Still assigned: {}",
        listed(&stale),
        listed(&owned)
    );
    Err(Error::rebalancing(message, stale, owned))
}
