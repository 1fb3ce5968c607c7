//! A partition's progress: which records the application has, which it has finished, and since when.
//!
//! A record that has left the buffer is *queued* (waiting for a handler, or put back), *open* (delivered to the
//! application) or finished. Only the first two are stored, so offsets without a record never block a commit. The
//! position, the offset to commit and the work that a stop or revocation waits for are all derived from them.
//!
//! A record that the application passes to a commit stays open until the coordinator confirms that commit, so no automatic
//! commit can send it after a failure. Meanwhile it is marked as *committing*, and no longer *outstanding*: the
//! application owes nothing more for it. A commit or an acknowledgement of a later record covers it.

mod ranges;

use std::ops::Range;

use tokio::time::{Duration, Instant};

use ranges::Ranges;

/// The most open ranges to track. Every control record adds one, so they would grow without limit if the application
/// never finished a record.
const MAX_RANGES: usize = 65_536;

/// Deliveries share one timestamp if they are closer in time than this, or than 1/64 of the first open record's age.
/// Adjacent ranges then merge, so their number grows only with the logarithm of that age.
const RESOLUTION: Duration = Duration::from_millis(10);

/// How many entries of `Progress::voided` are kept.
const MAX_VOIDED: usize = 256;

#[derive(Debug, Default)]
pub(crate) struct Progress {
    /// The start offset, or the target of the last seek.
    start: u64,
    /// The offset after the records that have left the buffer.
    next: u64,
    queued: Ranges,
    /// The open records, with the time of their delivery.
    open: Ranges<Instant>,
    /// `open` exceeded `MAX_RANGES` and was merged into one range, which includes offsets that nothing will finish.
    has_overflowed: bool,
    /// The offsets that the application has passed to a commit. Only those of open records matter.
    committing: Ranges,
    /// The offset after the highest finished record.
    finished_end: u64,
    /// The offset after the highest record delivered since the last seek or rewind, even if it was put back.
    reached: u64,
    /// The value of `reached` before a seek that interrupted concurrent handlers, until the next delivery.
    reached_before_seek: u64,
    /// The end of the finished prefix, as of the last time that finishing a record extended it.
    processed: Option<u64>,
    seek_epoch: u64,
    /// In ascending order of both seek epoch and offset.
    voided: Vec<Voided>,
    /// The records on which the last run failed, which the application may skip, with the seek epoch of the failed copies.
    failed: Ranges<u64>,
    /// The records that the application has skipped. Unlike other finished records, a rewind does not repeat them.
    skipped: Ranges,
    /// The first record that a stopping run has left to the next owner on purpose.
    left: Option<LeftRecord>,
    /// How many of the open records were in no call, when a stop or revocation last looked.
    waiting: u64,
}

/// Copies of records that were fetched before `seek_epoch` no longer count from `offset` on.
#[derive(Debug)]
struct Voided {
    seek_epoch: u64,
    offset: u64,
}

#[derive(Debug, Clone, Copy)]
struct LeftRecord {
    offset: u64,
    reason: &'static str,
}

impl Progress {
    pub(super) fn new(start: u64) -> Self {
        Self { start, next: start, ..Self::default() }
    }

    pub(crate) fn start(&self) -> u64 {
        self.start
    }

    pub(crate) fn seek_epoch(&self) -> u64 {
        self.seek_epoch
    }

    /// The first offset that the application has not received.
    pub(crate) fn position(&self) -> u64 {
        self.queued.first().map_or(self.next, |(queued, ())| queued.start)
    }

    /// The offset after the records that have left the buffer.
    pub(crate) fn dequeued_end(&self) -> u64 {
        self.next
    }

    /// The offset after the highest record that is open or finished.
    pub(crate) fn delivered_end(&self) -> u64 {
        self.open.last().map_or(0, |(open, _)| open.end).max(self.finished_end)
    }

    /// Whether a seek to `offset` passes every record that the application may have seen. Only such a seek shows the
    /// intent to skip records.
    pub(in crate::delivery::state) fn is_forward(&self, offset: u64) -> bool {
        offset > self.reached.max(self.reached_before_seek).max(self.position())
    }

    /// The offset after the highest finished record.
    pub(crate) fn finished_end(&self) -> u64 {
        self.finished_end
    }

    /// The offset after the records that the application has received without a hole, if it has received any since
    /// the last seek.
    pub(crate) fn returned(&self) -> Option<u64> {
        let end = self.delivered_end().min(self.position());
        (end > self.start).then_some(end)
    }

    /// The first offset that is not finished. It is the position if no record is open.
    pub(crate) fn first_unfinished(&self) -> u64 {
        self.first_open().map_or(self.position(), |open| open.min(self.position()))
    }

    /// The first offset from `offset` on that is not finished.
    pub(crate) fn next_unfinished(&self, offset: u64) -> u64 {
        let open = self.open.within(offset..u64::MAX).next();
        let queued = self.queued.within(offset..u64::MAX).next();
        match (open, queued) {
            (Some(open), Some(queued)) => open.start.min(queued.start),
            (Some(only), None) | (None, Some(only)) => only.start,
            (None, None) => self.next.max(offset),
        }
    }

    /// The offset for an automatic commit. `None` until the first record is finished.
    pub(crate) fn processed(&self) -> Option<u64> {
        self.processed
    }

    /// Like [`processed`](Self::processed), but also covers the records whose commit is pending or has failed.
    pub(crate) fn finished_prefix(&self) -> Option<u64> {
        let Some(committing_end) = self.committing_end() else { return self.processed };
        let first_unfinished = self.first_outstanding().unwrap_or(u64::MAX).min(self.position());
        let end = committing_end.max(self.finished_end).min(first_unfinished);
        let covers_records = self.first_open().is_some_and(|first| first < end);
        self.processed.max(covers_records.then_some(end))
    }

    pub(crate) fn has_open(&self) -> bool {
        !self.open.is_empty()
    }

    pub(crate) fn first_open(&self) -> Option<u64> {
        self.open.first().map(|(open, _)| open.start)
    }

    /// The first open record that the application has not passed to a commit, except those that a seek has passed.
    pub(crate) fn first_outstanding(&self) -> Option<u64> {
        self.first_not_committing(&self.open)
    }

    /// The first unfinished record that was put back into the buffer.
    pub(crate) fn first_requeued(&self) -> Option<u64> {
        self.first_not_committing(&self.queued)
    }

    fn first_not_committing<V: Copy + PartialEq>(&self, records: &Ranges<V>) -> Option<u64> {
        let mut from = self.start;
        loop {
            let first = records.within(from..u64::MAX).next()?.start;
            match self.committing.get(first) {
                Some((committing, ())) => from = committing.end,
                None => return Some(first),
            }
        }
    }

    /// The offset after the last record whose commit is pending or has failed, if there is one.
    pub(crate) fn committing_end(&self) -> Option<u64> {
        let open = self.committing.iter().flat_map(|(committing, ())| self.open.within(committing));
        open.last().map(|last| last.end)
    }

    /// The offset and delivery time of the record that has been open for the longest time.
    pub(crate) fn oldest_open(&self) -> Option<(u64, Instant)> {
        self.open.iter().map(|(open, since)| (open.start, since)).min_by_key(|(_, since)| *since)
    }

    pub(crate) fn is_open(&self, offset: u64) -> bool {
        self.open.get(offset).is_some()
    }

    pub(crate) fn is_queued(&self, offset: u64) -> bool {
        self.queued.get(offset).is_some()
    }

    pub(crate) fn open_count(&self) -> u64 {
        self.open.iter().map(|(open, _)| open.end - open.start).sum()
    }

    /// Notes that handlers are working on only this many of the open records. The others have failed, and wait.
    pub(crate) fn set_running(&mut self, records: u64) {
        self.waiting = self.open_count().saturating_sub(records);
    }

    pub(crate) fn waiting_count(&self) -> u64 {
        self.waiting.min(self.open_count())
    }

    /// The number of offsets that are finished, but that no commit can cover because an earlier one is not.
    pub(crate) fn uncommittable_count(&self) -> u64 {
        let end = self.finished_end;
        let queued = self.queued.iter().map(|(queued, ())| queued);
        let open = self.open.iter().map(|(open, _)| open);
        let holes: u64 = queued.chain(open).map(|range| range.end.min(end).saturating_sub(range.start)).sum();
        end.saturating_sub(self.first_unfinished() + holes)
    }

    /// Whether too many separate ranges were open to track them. Tracking resumes once no record is open.
    pub(crate) fn has_overflowed(&self) -> bool {
        self.has_overflowed && !self.open.is_empty()
    }

    /// The offset from which the copies of records that were fetched in `seek_epoch` no longer count, or `u64::MAX`.
    pub(crate) fn void_from(&self, seek_epoch: u64) -> u64 {
        let later = self.voided.partition_point(|voided| voided.seek_epoch <= seek_epoch);
        self.voided.get(later).map_or(u64::MAX, |voided| voided.offset)
    }

    /// Whether the last run failed on the copy of this record that was fetched in `seek_epoch`.
    pub(crate) fn has_failed(&self, offset: u64, seek_epoch: u64) -> bool {
        self.failed.get(offset).is_some_and(|(_, epoch)| epoch == seek_epoch)
    }

    /// The parts of `offsets` that the application has not skipped.
    pub(in crate::delivery::state) fn unskipped(&self, offsets: &Range<u64>) -> Vec<Range<u64>> {
        self.skipped.gaps(offsets.clone())
    }

    /// Records that consecutive records have left the buffer to wait for a handler.
    pub(in crate::delivery::state) fn enqueue(&mut self, offsets: Range<u64>) {
        if let Some(new) = self.dequeue(&offsets) {
            self.queued.insert(new, ());
        }
    }

    /// Records that the application has received consecutive records, from the buffer or after they were queued.
    pub(crate) fn deliver(&mut self, offsets: Range<u64>, now: Instant) {
        self.has_overflowed = self.has_overflowed();
        self.reached = self.reached.max(offsets.end);
        self.reached_before_seek = 0;

        let since = self.timestamp(now);
        for queued in self.queued.within(offsets.clone()) {
            self.open.insert(queued, since);
        }
        self.queued.remove(offsets.clone());

        if let Some(new) = self.dequeue(&offsets) {
            self.open.insert(new, since);
        }
    }

    /// Bounds the memory for the open records of an application that may hold any number of them.
    pub(in crate::delivery::state) fn limit_open(&mut self) {
        if self.open.len() > MAX_RANGES {
            self.merge_open();
        }
    }

    /// Advances `next` past these records, and returns those that have not left the buffer before.
    fn dequeue(&mut self, offsets: &Range<u64>) -> Option<Range<u64>> {
        let new = offsets.start.max(self.next)..offsets.end;
        self.next = self.next.max(offsets.end);
        self.pass_skipped();
        (!new.is_empty()).then_some(new)
    }

    fn timestamp(&self, now: Instant) -> Instant {
        let Some((_, last)) = self.open.last() else { return now };
        let age = now - last;
        let is_close = age < RESOLUTION || self.open.first().is_some_and(|(_, first)| age < (now - first) / 64);
        if is_close { last } else { now }
    }

    #[cold]
    fn merge_open(&mut self) {
        let Some(first) = self.first_open() else { return };
        let Some((_, since)) = self.oldest_open() else { return };
        self.open.insert(first..self.next, since);
        self.has_overflowed = true;
    }

    /// Queues the outstanding ones of these records again, because the application did not get to process them.
    pub(crate) fn put_back(&mut self, offsets: Range<u64>) {
        for outstanding in self.committing.gaps(offsets) {
            for open in self.open.within(outstanding.clone()) {
                self.queued.insert(open, ());
            }
            self.open.remove(outstanding);
        }
    }

    /// Records that the application has passed these records to a commit.
    pub(crate) fn begin_commit(&mut self, offsets: Range<u64>) {
        self.committing.insert(offsets.start..offsets.end.min(self.next), ());
    }

    /// Finishes the records below the group's committed offset that the application has passed to a commit.
    pub(crate) fn confirm_committing(&mut self, offset: u64) {
        let before = self.first_unfinished();
        self.remove_committing(offset);
        self.on_commit_confirmed(offset, before);
    }

    fn remove_committing(&mut self, end: u64) {
        while let Some((committing, ())) = self.committing.first()
            && committing.start < end
        {
            let covered = committing.start..committing.end.min(end);
            self.committing.remove(covered.clone());
            self.remove(covered);
        }
    }

    /// Like [`finish`](Self::finish), and also finishes the earlier records whose commit is pending or has failed. An
    /// application that has rolled those back calls `nack` before it continues.
    pub(crate) fn acknowledge(&mut self, offsets: Range<u64>) {
        if offsets.is_empty() {
            return;
        }
        let before = self.first_unfinished();
        self.remove_committing(offsets.start);
        self.remove(offsets);
        self.update_processed(before);
    }

    /// Marks records as finished. Offsets that have not left the buffer are ignored.
    pub(crate) fn finish(&mut self, offsets: Range<u64>) {
        let before = self.first_unfinished();
        self.remove(offsets);
        self.update_processed(before);
    }

    /// Marks all open records as finished.
    pub(crate) fn finish_open(&mut self) {
        if self.open.is_empty() {
            return;
        }
        let before = self.first_unfinished();
        self.finished_end = self.delivered_end();
        self.open.clear();
        self.update_processed(before);
    }

    /// Marks the records below an offset as finished, because a commit covers them.
    pub(crate) fn finish_committed(&mut self, offset: u64) {
        let before = self.first_unfinished();
        self.remove(0..offset);
        self.on_commit_confirmed(offset, before);
    }

    fn on_commit_confirmed(&mut self, offset: u64, first_unfinished_before: u64) {
        // A manual commit causes no automatic one, unless it unblocks records that were finished after it.
        if self.finished_end > offset {
            self.update_processed(first_unfinished_before);
        }
    }

    fn remove(&mut self, offsets: Range<u64>) {
        let offsets = offsets.start..offsets.end.min(self.next);
        if !offsets.is_empty() {
            self.finished_end = self.finished_end.max(offsets.end);
            self.open.remove(offsets.clone());
            if self.position() < offsets.end {
                self.queued.remove(offsets);
            }
        }
    }

    fn update_processed(&mut self, first_unfinished_before: u64) {
        let first_unfinished = self.first_unfinished();
        if first_unfinished > first_unfinished_before {
            // Offsets that a seek or reset has passed count only once a later record has left the buffer.
            let end = if first_unfinished == self.next { self.finished_end } else { first_unfinished };
            self.processed = self.processed.max(Some(end));
        }
    }

    /// Lets an automatic commit cover the offsets that the last seek has passed, because the destination has their records.
    pub(crate) fn finish_before_start(&mut self) {
        self.processed = self.processed.max(Some(self.start));
    }

    /// Leaves nothing for an automatic commit, until another record is finished.
    pub(crate) fn forget_processed(&mut self) {
        self.processed = None;
    }

    /// Forgets the open records below `offset`, so that they no longer block commits.
    pub(crate) fn write_off(&mut self, offset: u64) {
        self.open.remove(0..offset);
    }

    /// Forgets queued records that were to be fetched again, because the log no longer has them.
    pub(crate) fn forget_deleted(&mut self, offsets: Range<u64>) {
        self.queued.remove(offsets);
    }

    /// Moves forward to `offset`, because the log or the group has no unprocessed record before it.
    pub(crate) fn advance_to(&mut self, offset: u64) {
        self.next = self.next.max(offset);
    }

    /// Keeps the next seek from lowering the limit of [`is_forward`](Self::is_forward) while calls are open. They may
    /// seek too, to offsets that they chose before it.
    pub(in crate::delivery::state) fn keep_reached(&mut self) {
        if !self.open.is_empty() {
            self.reached_before_seek = self.reached_before_seek.max(self.reached);
        }
    }

    /// Continues at `offset`. Open records below it stay open, and all others that are unfinished are skipped.
    pub(in crate::delivery::state) fn seek(&mut self, offset: u64) {
        self.start = offset;
        self.restart_at(offset);
    }

    /// Goes back to `offset`, which must not exceed the position, so that the records from there on are delivered again.
    pub(in crate::delivery::state) fn rewind(&mut self, offset: u64) {
        self.start = self.start.min(offset);
        self.reached_before_seek = 0;
        self.restart_at(offset);
    }

    fn restart_at(&mut self, offset: u64) {
        self.seek_epoch += 1;
        self.next = offset;
        self.reached = self.reached.min(offset);
        self.queued.clear();
        self.waiting = 0;
        self.open.remove(offset..u64::MAX);
        self.committing.remove(offset..u64::MAX);
        self.finished_end = self.finished_end.min(offset);
        self.processed = self.processed.map(|processed| processed.min(offset));
        self.resume_after_skipped();
    }

    /// Invalidates the application's copies of the records from `offset` on. Call it after a seek or rewind.
    pub(crate) fn void(&mut self, offset: u64) {
        self.voided.retain(|earlier| earlier.offset < offset);
        self.voided.drain(..self.voided.len().saturating_sub(MAX_VOIDED));
        self.voided.push(Voided { seek_epoch: self.seek_epoch, offset });
    }

    /// Like [`void`](Self::void), for the rewind at the start or the end of a run. If the run has failed on the records at
    /// `offset`, their copies stay valid, so that the application can skip them by a commit.
    pub(crate) fn void_after_failed(&mut self, offset: u64) {
        let failed = self.failed.get(offset).filter(|(_, seek_epoch)| seek_epoch + 1 == self.seek_epoch);
        self.void(failed.map_or(offset, |(failed, _)| failed.end));
    }

    /// Records that a run has failed on these records.
    pub(crate) fn fail(&mut self, offsets: Range<u64>, seek_epoch: u64) {
        self.failed.insert(offsets, seek_epoch);
    }

    /// Notes why a stopping run will not finish this record.
    pub(crate) fn leave(&mut self, offset: u64, reason: &'static str) {
        if self.left.is_none_or(|first| offset < first.offset) {
            self.left = Some(LeftRecord { offset, reason });
        }
    }

    /// Why the first unfinished record was left, if that was on purpose.
    pub(crate) fn reason_left(&self) -> Option<&'static str> {
        let left = self.left?;
        (left.offset == self.first_unfinished()).then_some(left.reason)
    }

    pub(crate) fn forget_failures(&mut self) {
        self.failed.clear();
    }

    /// Finishes a record whether or not it has left the buffer, and keeps it finished through rewinds.
    pub(in crate::delivery::state) fn skip(&mut self, offset: u64) {
        self.skipped.insert(offset..offset + 1, ());
        self.finish(offset..offset + 1);
        self.resume_after_skipped();
    }

    /// Forgets that these records were skipped, because they are committed or a seek asks for them again.
    pub(in crate::delivery::state) fn forget_skipped(&mut self, offsets: Range<u64>) {
        self.skipped.remove(offsets);
    }

    /// Forgets the skips and failures from `offset` on, because other records have those offsets now.
    pub(in crate::delivery) fn forget_from(&mut self, offset: u64) {
        self.skipped.remove(offset..u64::MAX);
        self.failed.remove(offset..u64::MAX);
    }

    fn resume_after_skipped(&mut self) {
        let before = self.first_unfinished();
        self.pass_skipped();
        self.update_processed(before);
    }

    fn pass_skipped(&mut self) {
        if let Some((skipped, ())) = self.skipped.get(self.next) {
            self.next = skipped.end;
            self.finished_end = skipped.end;
        }
    }
}

#[cfg(test)]
mod tests;
