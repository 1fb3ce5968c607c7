//! The queue of commits that are waiting or in flight. The cost per commit does not grow with the length of the queue.

use std::collections::{BTreeMap, BTreeSet};

use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::batch::{AssignmentEpoch, FencedOffset, FencedOffsets};
use crate::error::{Error, ErrorKind, Result};
use crate::types::{TopicPartition, listed};

/// The partitions of a commit in which an offset below the committed one is no regression, but counts as committed.
#[derive(Debug, Clone)]
pub(crate) enum MayLag {
    /// The commit named no offsets or records.
    All,
    /// Those whose records were replayed.
    Only(BTreeSet<TopicPartition>),
}

impl MayLag {
    pub(super) fn includes(&self, partition: &TopicPartition) -> bool {
        match self {
            Self::All => true,
            Self::Only(partitions) => partitions.contains(partition),
        }
    }
}

/// Receives the result of a commit, on the engine's task. It is dropped without a call if the engine ends first.
pub(crate) type CommitResponder = Box<dyn FnOnce(Result<()>) + Send>;

/// Returns a responder that sends the result to a channel.
pub(crate) fn commit_channel() -> (CommitResponder, oneshot::Receiver<Result<()>>) {
    let (sender, receiver) = oneshot::channel();
    (Box::new(|result| drop(sender.send(result))), receiver)
}

/// One partition's offset in a commit.
struct PendingOffset {
    partition: TopicPartition,
    epoch: AssignmentEpoch,
    offset: u64,
}

impl PendingOffset {
    fn fenced(&self) -> FencedOffset {
        FencedOffset { epoch: self.epoch, offset: self.offset }
    }

    /// Whether `offsets` has an equal or higher offset for this partition under the same assignment epoch.
    fn is_covered_by(&self, offsets: &FencedOffsets) -> bool {
        offsets.get(&self.partition).is_some_and(|highest| highest.epoch == self.epoch && highest.offset >= self.offset)
    }

    /// Whether `ceilings` has a lower offset for this partition under the same assignment epoch.
    fn exceeds(&self, ceilings: &FencedOffsets) -> bool {
        ceilings.get(&self.partition).is_some_and(|ceiling| ceiling.epoch == self.epoch && self.offset > ceiling.offset)
    }
}

/// A commit that has not completed.
pub(crate) struct Pending {
    offsets: Vec<PendingOffset>,
    deadline: Option<Instant>,
    /// Sends the result to the application. `None` for automatic commits, and after a timeout has been reported.
    responder: Option<CommitResponder>,
    automatic: bool,
    may_lag: MayLag,
    /// The broker may have stored some of this commit's offsets, so the commit must not be reported as having had no
    /// effect.
    unknown: bool,
}

impl Pending {
    pub(super) fn is_automatic(&self) -> bool {
        self.automatic
    }

    pub(super) fn new(offsets: FencedOffsets, deadline: Option<Instant>, responder: Option<CommitResponder>) -> Self {
        let offsets = offsets
            .into_iter()
            .map(|(partition, FencedOffset { epoch, offset })| PendingOffset { partition, epoch, offset })
            .collect();
        let automatic = responder.is_none();
        Self { offsets, deadline, responder, automatic, may_lag: MayLag::All, unknown: false }
    }

    pub(super) fn with_may_lag(self, may_lag: MayLag) -> Self {
        Self { may_lag, ..self }
    }

    pub(super) fn offsets(&self) -> FencedOffsets {
        self.offsets.iter().map(|entry| (entry.partition.clone(), entry.fenced())).collect()
    }

    fn partitions(&self) -> String {
        listed(self.offsets.iter().map(|entry| &entry.partition))
    }

    fn has_offset_covered_by(&self, offsets: &FencedOffsets) -> bool {
        self.offsets.iter().any(|entry| entry.is_covered_by(offsets))
    }

    /// Fails a commit whose assignment has ended.
    pub(super) fn end_stale(self, error: Error) {
        if !self.unknown {
            return self.end(Err(error));
        }
        let message = format!(
            "the commit of {} was sent, but the group rebalanced before it was confirmed: it may or may not have been applied",
            self.partitions()
        );
        self.end(Err(Error::new(ErrorKind::CommitOutcomeUnknown, message)));
    }

    /// Fails a commit that the broker rejected.
    pub(super) fn end_rejected(self, error: Error) {
        if !self.unknown || error.kind() == ErrorKind::OffsetRegression {
            return self.end(Err(error));
        }
        let message = format!("{error}. An earlier attempt was not confirmed: it may or may not have been applied");
        self.end(Err(Error::new(ErrorKind::CommitOutcomeUnknown, message)));
    }

    /// Fails a commit after a fatal error.
    pub(super) fn end_failed(mut self, error: Error) {
        if self.unknown { self.expire() } else { self.end(Err(error)) }
    }

    pub(super) fn end(self, result: Result<()>) {
        if let Some(responder) = self.responder {
            responder(result);
        }
    }

    /// Reports a timeout. A request that is in flight can still succeed.
    pub(super) fn expire(&mut self) {
        let Some(responder) = self.responder.take() else { return };
        let partitions = self.partitions();
        let error = if self.unknown {
            let message = format!(
                "the commit of {partitions} was sent but not confirmed in time: it may or may not have been applied"
            );
            Error::new(ErrorKind::CommitOutcomeUnknown, message)
        } else {
            let message = format!(
                "the commit of {partitions} could not be sent in time: it was withdrawn, and nothing was committed"
            );
            Error::new(ErrorKind::TimedOut, message)
        };
        responder(Err(error));
    }
}

/// One commit request to the coordinator, which merges any number of queued commits.
#[derive(Default)]
pub(crate) struct Sent {
    /// The offsets in the request: per partition, the highest one of the merged commits.
    pub(super) offsets: FencedOffsets,
    commits: Vec<CommitId>,
}

type CommitId = u64;

/// A commit's offset in the index of one partition. The order of the fields is the sort order.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct IndexEntry {
    epoch: AssignmentEpoch,
    offset: u64,
    id: CommitId,
}

/// When a commit times out. The earliest sorts first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Deadline {
    at: Instant,
    id: CommitId,
}

/// Whether a request in flight covers any of the commit's offsets, even on behalf of another commit.
fn is_in_flight(sent: &BTreeMap<u64, Sent>, pending: &Pending) -> bool {
    sent.values().any(|sent| pending.has_offset_covered_by(&sent.offsets))
}

#[derive(Default)]
pub(super) struct CommitQueue {
    all: BTreeMap<CommitId, Pending>,
    last: CommitId,
    waiting: BTreeSet<CommitId>,
    /// The requests in flight, by request number.
    sent: BTreeMap<u64, Sent>,
    requests: u64,
    /// The key in `sent` of the request that must finish before the next one is sent.
    blocking: Option<u64>,
    deadlines: BTreeSet<Deadline>,
    /// Per partition, the commits that are waiting or in flight.
    index: BTreeMap<TopicPartition, BTreeSet<IndexEntry>>,
    /// Per partition, the highest offset of the requests whose outcome is unknown. A later commit of the same offsets
    /// must not be reported as having had no effect either.
    uncertain: FencedOffsets,
    /// The latest automatic commit.
    automatic: Option<CommitId>,
}

impl CommitQueue {
    pub(crate) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// Whether commits are waiting and no request blocks them.
    pub(super) fn is_ready(&self) -> bool {
        self.blocking.is_none() && !self.waiting.is_empty()
    }

    pub(super) fn add(&mut self, pending: Pending) {
        self.last += 1;
        self.waiting.insert(self.last);
        self.put(self.last, pending);
    }

    fn put(&mut self, id: CommitId, mut pending: Pending) {
        pending.unknown |= pending.has_offset_covered_by(&self.uncertain);
        for &PendingOffset { ref partition, epoch, offset } in &pending.offsets {
            self.index.entry(partition.clone()).or_default().insert(IndexEntry { epoch, offset, id });
        }
        if let Some(at) = pending.deadline {
            self.deadlines.insert(Deadline { at, id });
        }
        self.all.insert(id, pending);
    }

    /// Adds an automatic commit, replacing one that is still waiting.
    pub(super) fn add_automatic(&mut self, offsets: FencedOffsets) {
        self.withdraw_automatic();
        self.add(Pending::new(offsets, None, None));
        self.automatic = Some(self.last);
    }

    pub(super) fn withdraw_automatic(&mut self) {
        let Some(automatic) = self.automatic.take() else { return };
        if self.waiting.contains(&automatic) {
            self.remove(automatic);
        }
    }

    fn remove(&mut self, id: CommitId) -> Option<Pending> {
        let mut pending = self.all.remove(&id)?;
        pending.unknown |= is_in_flight(&self.sent, &pending);

        self.waiting.remove(&id);
        if let Some(at) = pending.deadline {
            self.deadlines.remove(&Deadline { at, id });
        }
        for &PendingOffset { ref partition, epoch, offset } in &pending.offsets {
            let Some(entries) = self.index.get_mut(partition) else { continue };
            entries.remove(&IndexEntry { epoch, offset, id });
            if entries.is_empty() {
                self.index.remove(partition);
            }
        }
        Some(pending)
    }

    /// The highest offset that a waiting or in-flight commit has for this partition and assignment epoch.
    pub(super) fn floor(&self, partition: &TopicPartition, epoch: AssignmentEpoch) -> Option<u64> {
        let highest = self.index.get(partition)?.last()?;
        (highest.epoch == epoch).then_some(highest.offset)
    }

    /// Like [`floor`](Self::floor), but only for automatic commits, which never time out.
    pub(super) fn automatic_floor(&self, partition: &TopicPartition, epoch: AssignmentEpoch) -> Option<u64> {
        let highest = self.index.get(partition)?.iter().rfind(|entry| self.all[&entry.id].automatic)?;
        (highest.epoch == epoch).then_some(highest.offset)
    }

    /// Per partition, the highest offset that is waiting or in flight.
    pub(super) fn highest(&self) -> FencedOffsets {
        let mut highest = FencedOffsets::new();
        for (partition, entries) in &self.index {
            if let Some(last) = entries.last() {
                highest.insert(partition.clone(), FencedOffset { epoch: last.epoch, offset: last.offset });
            }
        }
        highest
    }

    /// Removes the offsets above these ceilings from all commits. A commit that has no others succeeds.
    pub(super) fn withdraw_above(&mut self, ceilings: &FencedOffsets) {
        let is_affected = |pending: &Pending| pending.offsets.iter().any(|entry| entry.exceeds(ceilings));
        let affected: Vec<_> = self.all.iter().filter(|(_, pending)| is_affected(pending)).map(|(id, _)| *id).collect();
        for id in affected {
            let waits = self.waiting.contains(&id);
            let Some(mut pending) = self.remove(id) else { continue };
            pending.offsets.retain(|entry| !entry.exceeds(ceilings));
            if pending.offsets.is_empty() {
                pending.end(Ok(()));
                continue;
            }
            self.put(id, pending);
            if waits {
                self.waiting.insert(id);
            }
        }
    }

    pub(super) fn is_pending(&self, partition: &TopicPartition) -> bool {
        self.index.contains_key(partition)
    }

    /// Merges all waiting commits into one request.
    pub(super) fn next(&mut self) -> Option<(u64, FencedOffsets)> {
        let mut next = Sent::default();
        for id in std::mem::take(&mut self.waiting) {
            let Some(pending) = self.all.get(&id) else { continue };
            for entry in &pending.offsets {
                let highest = next.offsets.entry(entry.partition.clone()).or_insert(entry.fenced());
                highest.offset = highest.offset.max(entry.offset);
            }
            next.commits.push(id);
        }
        if next.offsets.is_empty() {
            return None;
        }

        self.requests += 1;
        let offsets = next.offsets.clone();
        self.sent.insert(self.requests, next);
        self.blocking = Some(self.requests);
        Some((self.requests, offsets))
    }

    /// Lets the next request be sent without waiting for the one in flight. Returns false if there was no request to
    /// wait for.
    pub(super) fn unblock(&mut self) -> bool {
        self.blocking.take().is_some()
    }

    /// Removes a finished request. The caller must complete or retry its commits.
    pub(super) fn finish(&mut self, request: u64) -> Sent {
        if self.blocking == Some(request) {
            self.blocking = None;
        }
        self.sent.remove(&request).unwrap_or_default()
    }

    /// Records that a request may have been applied.
    pub(super) fn mark_uncertain(&mut self, sent: &Sent) {
        for (partition, &fenced) in &sent.offsets {
            let uncertain = self.uncertain.entry(partition.clone()).or_insert(fenced);
            *uncertain = fenced.max(*uncertain);
        }
        for id in self.covered_by(&sent.offsets) {
            if let Some(pending) = self.all.get_mut(&id) {
                pending.unknown = true;
            }
        }
    }

    /// Removes from the queue, and returns, the commits that were merged into the request `sent`.
    pub(super) fn take(&mut self, sent: &Sent) -> Vec<Pending> {
        self.remove_all(&sent.commits)
    }

    fn remove_all(&mut self, ids: &[CommitId]) -> Vec<Pending> {
        let mut removed = Vec::new();
        for id in ids {
            if let Some(pending) = self.remove(*id) {
                removed.push(pending);
            }
        }
        removed
    }

    /// The commits with at least one offset that is at or below the one in `offsets` for the same partition and
    /// assignment epoch.
    fn covered_by(&self, offsets: &FencedOffsets) -> BTreeSet<CommitId> {
        let covered = offsets.iter().filter_map(|(partition, &FencedOffset { epoch, offset })| {
            let first = IndexEntry { epoch, offset: 0, id: 0 };
            let last = IndexEntry { epoch, offset, id: CommitId::MAX };
            Some(self.index.get(partition)?.range(first..=last))
        });
        covered.flatten().map(|entry| entry.id).collect()
    }

    /// Completes every commit covered by `offsets`, which the broker has confirmed. That includes commits that are
    /// still waiting, because sending one could fail although its offsets are stored.
    pub(super) fn confirm(&mut self, offsets: &FencedOffsets) {
        self.uncertain.retain(|partition, uncertain| offsets.get(partition).is_none_or(|confirm| confirm < uncertain));
        for id in self.covered_by(offsets) {
            let waits = self.waiting.contains(&id);
            let Some(mut pending) = self.remove(id) else { continue };
            pending.offsets.retain(|entry| !entry.is_covered_by(offsets));
            if pending.offsets.is_empty() {
                pending.end(Ok(()));
                continue;
            }
            pending.unknown = true;
            self.put(id, pending);
            if waits {
                self.waiting.insert(id);
            }
        }
    }

    /// Handles an offset regression error: the group has already committed `offset`. The request's lower offsets for
    /// this partition count as committed. With `reject`, the commits that contain such an offset are removed and
    /// returned instead, unless it [may lag](MayLag).
    pub(super) fn supersede(
        &mut self,
        sent: &Sent,
        partition: &TopicPartition,
        offset: u64,
        reject: bool,
    ) -> Vec<Pending> {
        let superseded = |entry: &PendingOffset| entry.partition == *partition && entry.offset < offset;
        let mut rejected = Vec::new();
        for id in &sent.commits {
            let is_affected = self.all.get(id).is_some_and(|pending| pending.offsets.iter().any(superseded));
            if !is_affected {
                continue;
            }
            let Some(mut pending) = self.remove(*id) else { continue };
            if reject && !pending.may_lag.includes(partition) {
                rejected.push(pending);
                continue;
            }

            pending.offsets.retain(|entry| !superseded(entry));
            if pending.offsets.is_empty() {
                pending.end(Ok(()));
            } else {
                self.put(*id, pending);
            }
        }
        rejected
    }

    /// Queues a request's commits again, except those that have timed out.
    pub(super) fn requeue(&mut self, sent: &Sent) {
        for id in &sent.commits {
            let Some(pending) = self.all.get(id) else { continue };
            let has_timed_out = pending.responder.is_none() && !pending.automatic;
            if has_timed_out {
                self.remove(*id);
            } else {
                self.waiting.insert(*id);
            }
        }
    }

    pub(super) fn next_deadline(&self) -> Option<Instant> {
        self.deadlines.first().map(|deadline| deadline.at)
    }

    pub(super) fn expire(&mut self, now: Instant) {
        while let Some(&Deadline { at, id }) = self.deadlines.first()
            && at <= now
        {
            self.deadlines.pop_first();
            if self.waiting.contains(&id) {
                if let Some(mut pending) = self.remove(id) {
                    pending.expire();
                }
            } else if let Some(pending) = self.all.get_mut(&id) {
                pending.unknown = true;
                pending.expire();
            }
        }
    }

    /// Removes the waiting commits that contain an offset from an assignment that has ended.
    pub(super) fn take_stale(&mut self, is_current: impl Fn(&TopicPartition, AssignmentEpoch) -> bool) -> Vec<Pending> {
        let is_stale =
            |id: &CommitId| self.all[id].offsets.iter().any(|entry| !is_current(&entry.partition, entry.epoch));
        let stale: Vec<_> = self.waiting.iter().copied().filter(is_stale).collect();
        self.remove_all(&stale)
    }

    pub(super) fn take_all(&mut self) -> Vec<Pending> {
        for pending in self.all.values_mut() {
            pending.unknown |= is_in_flight(&self.sent, pending);
        }
        let all = std::mem::take(&mut self.all).into_values().collect();
        *self = Self { last: self.last, requests: self.requests, ..Self::default() };
        all
    }
}
