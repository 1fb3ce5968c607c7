//! Commits the offsets of one topic. One request per assignment is in flight at a time, and it merges all queued commits.
//!
//! # The bounds of an offset
//!
//! Brokers cannot lower a committed offset. A commit must therefore not go backwards, and must not cover records that a
//! truncated log has lost, because the group would skip the records that replace them. Each partition has these bounds:
//!
//! - The *floor* is the lowest offset that the application may commit. It starts at the group's committed offset, and
//!   rises with this consumer's commits, including those that are waiting or in flight. Other members' commits raise it
//!   only after a seek. An offset below the floor fails its whole commit with the regression error. If the floor is
//!   that high only because it covers lost records, the offset is left out of the commit instead.
//! - [`MayLag`] names the partitions in which a low offset is not the application's mistake: all of them if the commit
//!   named no offsets or records, and otherwise those whose named records were replayed. There, an offset below the
//!   floor is raised to it. So is any offset of a commit that was in order when the application made it.
//! - An offset below the floor is also raised to it if the leader proves that no record lies between them. An earlier
//!   commit of the same offset, perhaps by another process, has then passed a gap.
//! - The *limit* exists only while the log may be truncated, and is the end of its verified part. Automatic commits
//!   stop at the limit.
//! - The *ceiling* is the highest offset that covers no record that is lost or may be lost. It is the limit, if there
//!   is one. After a truncation it is also no higher than the application has read since, until the application has
//!   read as far as before. An offset above the ceiling is left out of its commit, which does not fail for that.
//!
//! # Offsets that are not committed as requested
//!
//! - An offset is *withheld* if it is left out while its partition has a limit. The partition remembers it, and a later
//!   automatic commit makes up for it, as far as the log turns out to be unchanged.
//! - Queued work is *withdrawn* if it is taken back before it is written. When a ceiling appears or falls, the offsets
//!   above it are withdrawn from the pending commits. A request that still waits for a connection is then withdrawn
//!   too, as it is when its assignment ends. Its commits are queued again, and those of an ended assignment fail. A
//!   waiting commit is also withdrawn at its deadline or, if it is automatic, when the next automatic one is due.
//! - An offset is *superseded* if the coordinator rejects its request because the group has committed a higher one.
//!   The offset counts as committed, and the request's other offsets are sent again. After a seek, its commit fails
//!   with the regression error instead, unless the offset may lag or the group's offset covers lost records.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use cursus_wire::command::{BatchCommit, Commits};
use cursus_wire::{BrokerError, Meaning, Topic, reply::BatchCommitted};
use tokio::time::{Instant, timeout_at};

use super::client::{GroupOffsets, MemberGeneration};
use super::commit_queue::{CommitQueue, CommitResponder, MayLag, Pending, Sent};
use super::committed::Zeros;
use super::handover::Handover;
use super::refusals::{Refusal, Refusals};
use crate::batch::{AssignmentEpoch, FencedOffset, FencedOffsets};
use crate::context::{Context, Spawner};
use crate::error::{Error, ErrorKind, Result};
use crate::health::{Health, Operation};
use crate::logging;
use crate::metadata::LogClient;
use crate::settings::CommitMode;
use crate::transport::{Precondition, RequestError, is_retryable};
use crate::types::{OffsetMap, State, TopicPartition, listed};
use crate::{backoff::Backoff, delivery::Refetch, protocol::CommitOutcome};

/// Why a close has not committed the offsets of a partition that the member has lost.
pub(crate) const REBALANCE_CAME_FIRST: &str = "a rebalance came first";

/// How many consecutive responses may confirm fewer offsets than were sent before the commits fail.
const MAX_PARTIAL_RESPONSES: u32 = 5;

pub(crate) enum Response {
    Committed {
        request: u64,
        sender: MemberGeneration,
        outcome: CommitOutcome,
    },
    Refreshed(FencedOffsets),
    /// The leaders have been asked about a commit's offsets that are below their floors.
    Searched {
        commit: LowCommit,
        has_only_gaps: bool,
    },
    RetryDue,
}

/// A commit that fails with `regression`, unless only gaps lie between its offsets and their floors.
pub(crate) struct LowCommit {
    offsets: FencedOffsets,
    deadline: Option<Instant>,
    responder: CommitResponder,
    regression: Error,
}

/// An outcome of a commit that the topic's `Session` must pass to another component. The `MemberGeneration` is the
/// commit's sender.
pub(crate) enum Event {
    Accepted(MemberGeneration),
    Failed(MemberGeneration, RequestError),
    /// The coordinator rejected the commit because this member does not own one of its partitions.
    NotOwner(MemberGeneration),
    /// The coordinator reported that this member does not own one of the commit's partitions, in a group that
    /// rebalances incrementally. The commit is retried, and a heartbeat must show which partition was lost.
    OwnershipUnclear,
    /// The committed offsets that this consumer knows are outdated: call [`Committer::refresh`].
    Outdated,
    /// These partitions have skipped ahead to the group's committed offset.
    Skipped(Refetch),
}

pub(crate) struct Committer {
    cx: Arc<Context>,
    spawner: Spawner<Response>,
    topic: Topic,
    logs: LogClient,
    queue: CommitQueue,
    /// How many [`LowCommit`]s wait for the leaders.
    searches: usize,
    /// Commits that the coordinator rejected because the membership or assignment is outdated. They are failed only
    /// after the assignment has been removed, so that the caller cannot poll another record of that assignment after
    /// seeing the error.
    rejected_as_stale: Vec<Pending>,
    /// Shared with the requests made since the last withdrawal, which are not written once it is set.
    is_withdrawn: Arc<AtomicBool>,
    backoff: Backoff,
    is_backing_off: bool,
    is_failing: bool,
    partial_responses: u32,
    /// The number of consecutive rejections of automatic commits, whose errors no caller sees. From the second on, the
    /// health status keeps reporting commits as failing even while none is queued.
    rejections: u32,
    refusals: Refusals,
}

impl Committer {
    pub(crate) fn new(cx: Arc<Context>, logs: LogClient, spawner: Spawner<Response>) -> Self {
        Self {
            backoff: cx.backoff(),
            cx,
            spawner,
            topic: logs.topic.clone(),
            logs,
            queue: CommitQueue::default(),
            searches: 0,
            rejected_as_stale: Vec::new(),
            is_withdrawn: Arc::default(),
            is_backing_off: false,
            is_failing: false,
            partial_responses: 0,
            rejections: 0,
            refusals: Refusals::default(),
        }
    }

    /// Queues a commit that the application requested. `Session::route` then sends it through [`flush`](Self::flush).
    pub(crate) fn commit(
        &mut self,
        offsets: FencedOffsets,
        may_lag: MayLag,
        was_in_order: bool,
        deadline: Option<Instant>,
        responder: CommitResponder,
    ) {
        // An automatic commit of later acknowledged records may have raised the floor between the application's call
        // and now.
        let excused = if was_in_order { &MayLag::All } else { &may_lag };
        let result = self.validate(offsets.clone(), excused);
        if let Err(error) = &result
            && error.kind() == ErrorKind::OffsetRegression
        {
            let commit = LowCommit { offsets, deadline, responder, regression: error.clone() };
            return self.search_gaps(commit, excused);
        }
        self.add(result, may_lag, deadline, responder);
    }

    /// Asks the leaders whether any record lies between a commit's offsets and their floors.
    fn search_gaps(&mut self, commit: LowCommit, may_lag: &MayLag) {
        let mut ranges = BTreeMap::new();
        for (partition, FencedOffset { epoch, offset }) in &commit.offsets {
            if let Some(floor) = self.floor(partition, *epoch)
                && *offset < floor
                && !may_lag.includes(partition)
            {
                ranges.insert(partition.partition, *offset..floor);
            }
        }

        let latest = Instant::now() + self.cx.settings.hedge_delay();
        let deadline = commit.deadline.map_or(latest, |deadline| deadline.min(latest));
        let logs = self.logs.clone();
        self.searches += 1;
        self.spawner.spawn(async move {
            let has_only_gaps = timeout_at(deadline, logs.are_gaps(&ranges)).await == Ok(Ok(true));
            Response::Searched { commit, has_only_gaps }
        });
    }

    fn on_searched(&mut self, commit: LowCommit, has_only_gaps: bool) {
        self.searches -= 1;
        let LowCommit { offsets, deadline, responder, regression } = commit;
        // Later commits may have overtaken this one meanwhile.
        let result = if has_only_gaps { self.validate(offsets, &MayLag::All) } else { Err(regression) };
        self.add(result, MayLag::Only(BTreeSet::new()), deadline, responder);
    }

    /// Queues a commit, unless its validation has failed or has left no offset.
    fn add(
        &mut self,
        validated: Result<FencedOffsets>,
        may_lag: MayLag,
        deadline: Option<Instant>,
        responder: CommitResponder,
    ) {
        match validated {
            Ok(offsets) if !offsets.is_empty() => {
                self.queue.add(Pending::new(offsets, deadline, Some(responder)).with_may_lag(may_lag));
            }
            Ok(_) => responder(Ok(())),
            Err(error) => responder(Err(error)),
        }
    }

    /// Queues a commit of the processed offsets, replacing an automatic commit that is still waiting. It omits offsets
    /// that a pending commit already covers. During a revocation or close it omits only those that an automatic commit
    /// covers, because an explicit commit may time out without being sent.
    pub(crate) fn auto_commit(&mut self) {
        self.queue.withdraw_automatic();
        let mut offsets = self.cx.delivery.offsets.uncommitted(&self.topic);
        offsets.retain(|name, fenced| self.needs_automatic_commit(name, fenced.epoch, fenced.offset));
        if !offsets.is_empty() {
            self.queue.add_automatic(offsets);
        }
    }

    fn needs_automatic_commit(&self, partition: &TopicPartition, epoch: AssignmentEpoch, offset: u64) -> bool {
        let is_covered = self.queue.floor(partition, epoch) >= Some(offset);
        if !is_covered {
            return true;
        }
        self.is_ending(partition) && self.queue.automatic_floor(partition, epoch) < Some(offset)
    }

    /// Whether the partition is being revoked, or the consumer is closing.
    fn is_ending(&self, partition: &TopicPartition) -> bool {
        let delivery = &self.cx.delivery;
        delivery.lifecycle.state() == State::Closing || delivery.assignment.get(partition).is_some_and(|it| it.revoking)
    }

    /// Applies each partition's ceiling and floor, rejects stale offsets, and drops those that are already committed.
    fn validate(&self, mut offsets: FencedOffsets, may_lag: &MayLag) -> Result<FencedOffsets> {
        let assignment = &self.cx.delivery.assignment;
        let lost = self.cx.delivery.offsets.withhold_truncated(&offsets);
        offsets.retain(|name, fenced| {
            !lost.contains_key(name) && !self.is_below_lost_commit(name, fenced.epoch, fenced.offset)
        });
        self.cx.delivery.offsets.check_and_mark_submitted(&offsets)?;

        for (partition, FencedOffset { epoch, offset }) in &mut offsets {
            let Some(floor) = self.floor(partition, *epoch).filter(|floor| *offset < *floor) else { continue };
            if !may_lag.includes(partition) {
                let message = format!(
                    "{partition} is committed up to {floor}: cannot commit the lower offset {offset}, because brokers cannot rewind a group. Nothing was changed"
                );
                return Err(Error::new(ErrorKind::OffsetRegression, message));
            }
            *offset = floor;
        }

        offsets.retain(|name, fenced| assignment.get(name).and_then(|state| state.committed) < Some(fenced.offset));
        Ok(offsets)
    }

    fn floor(&self, partition: &TopicPartition, epoch: AssignmentEpoch) -> Option<u64> {
        let committed = self.cx.delivery.assignment.get(partition).and_then(|state| state.commit_floor);
        committed.max(self.queue.floor(partition, epoch))
    }

    /// Withdraws the pending offsets that are above their ceilings.
    pub(crate) fn withdraw_truncated(&mut self) {
        let ceilings = self.cx.delivery.offsets.withhold_truncated(&self.queue.highest());
        if !ceilings.is_empty() {
            self.is_withdrawn.store(true, Ordering::Relaxed);
            self.is_withdrawn = Arc::default();
            self.queue.withdraw_above(&ceilings);
        }
    }

    /// Whether an offset is below one that is committed or pending only because it covers lost records.
    fn is_below_lost_commit(&self, partition: &TopicPartition, epoch: AssignmentEpoch, offset: u64) -> bool {
        let Some(state) = self.cx.delivery.assignment.get(partition).filter(|state| state.epoch == epoch) else {
            return false;
        };
        let floor = state.commit_floor.max(self.queue.floor(partition, epoch));
        floor.is_some_and(|floor| offset < floor && floor <= state.lost_commit)
    }

    /// Fails the commits that were rejected as stale, and sends the next commit request. Call it after
    /// the `TopicMember` has handled the `Event`s from `on_response`. `member` returns `None` while the member cannot
    /// commit.
    pub(crate) fn flush(&mut self, member: impl FnOnce() -> Option<GroupOffsets>) {
        self.fail_rejected_as_stale();

        if self.queue.is_empty() && self.rejections < 2 {
            self.clear_failure(Health::cancelled);
            return;
        }
        if !self.queue.is_ready() || self.is_backing_off {
            return;
        }
        let Some(client) = member() else { return };
        let Some((request, offsets)) = self.queue.next() else { return };
        self.send(client, request, offsets);
    }

    fn fail_rejected_as_stale(&mut self) {
        for pending in self.rejected_as_stale.drain(..) {
            let stale: Vec<_> = pending.offsets().into_keys().collect();
            let message = format!(
                "nothing was committed: a rebalance ended the assignment of {}. Poll to continue",
                listed(&stale)
            );
            pending.end_stale(Error::rebalancing(message, stale, Vec::new()));
        }
    }

    /// Sends the queue's request with the number `request`.
    fn send(&self, client: GroupOffsets, request: u64, offsets: FencedOffsets) {
        let GroupOffsets { protocol, coordinator, topic, group, member, generation, fencing, .. } = client;
        let commits = Commits(offsets.iter().map(|(name, fenced)| (name.partition, fenced.offset)).collect());
        let batch = BatchCommit { topic, group, member: member.clone(), generation: Some(generation), commits };
        let sender = MemberGeneration { member, generation };

        let delivery = Arc::clone(&self.cx.delivery);
        let is_withdrawn = Arc::clone(&self.is_withdrawn);
        // While the request waits for a connection, the assignment may end or the log may lose its records.
        let precondition = Arc::new(Precondition::new(move || {
            !is_withdrawn.load(Ordering::Relaxed) && delivery.offsets.mark_submitted_if_valid(&offsets)
        }));

        let health = Arc::clone(&self.cx.health);
        let started = Instant::now();
        self.spawner.spawn(async move {
            let mut outcome = protocol.commit(&coordinator, batch, &fencing, &precondition).await;
            outcome.may_be_stored |= precondition.is_in_flight();
            if !matches!(outcome.result, Err(RequestError::Withdrawn(_))) {
                health.status().commit_seconds.observe(started.elapsed());
            }
            Response::Committed { request, sender, outcome }
        });
    }

    /// Fetches the committed offsets again. Failures are ignored, because heartbeats detect a lost coordinator.
    pub(crate) fn refresh(&self, client: GroupOffsets) {
        let partitions = self.cx.delivery.assignment.of_topic(&self.topic);
        self.spawner.spawn(async move {
            let numbers = partitions.keys().map(|name| name.partition).collect();
            let answers = client.fetch_all(numbers, Zeros::Exact).await.unwrap_or_default();
            let mut committed = FencedOffsets::new();
            for (name, state) in partitions {
                if let Some(&Ok(Some(offset))) = answers.get(&name.partition) {
                    committed.insert(name, FencedOffset { epoch: state.epoch, offset });
                }
            }
            Response::Refreshed(committed)
        });
    }

    pub(crate) fn on_response(
        &mut self,
        response: Response,
        handover: &mut Handover,
        is_incremental: bool,
    ) -> Option<Event> {
        match response {
            Response::Committed { request, sender, outcome } => {
                let sent = self.queue.finish(request);
                self.on_outcome(&sent, sender, outcome, handover, is_incremental)
            }
            Response::Refreshed(offsets) => Some(self.learn(offsets, handover)),
            Response::Searched { commit, has_only_gaps } => {
                self.on_searched(commit, has_only_gaps);
                None
            }
            Response::RetryDue => {
                self.is_backing_off = false;
                None
            }
        }
    }

    /// Completes or retries the commits of a request that has finished.
    fn on_outcome(
        &mut self,
        sent: &Sent,
        sender: MemberGeneration,
        outcome: CommitOutcome,
        handover: &mut Handover,
        is_incremental: bool,
    ) -> Option<Event> {
        self.cx.health.status().commit_failures += u64::from(has_failed(&outcome.result, sent));
        if outcome.may_be_stored || is_uncertain(&outcome.result, sent) {
            self.queue.mark_uncertain(sent);
        }

        match outcome.result {
            Ok(reply) if reply.count < sent.offsets.len() => {
                self.on_partial(sent, reply.count);
                None
            }
            Ok(_) => {
                self.on_accepted(sent, handover);
                Some(Event::Accepted(sender))
            }
            Err(RequestError::Withdrawn(_)) => {
                self.withdraw_truncated();
                self.requeue(sent);
                None
            }
            Err(RequestError::Broker(error)) if error.meaning() == Meaning::OffsetRegression => {
                Some(self.on_regression(sent, &error, handover))
            }
            Err(RequestError::Broker(error)) if error.meaning() != Meaning::GroupNotFound => {
                self.on_rejection(sent, sender, error, is_incremental)
            }
            // The coordinator is unreachable or does not know the group. Retry, and report the error to the group
            // member, which decides whether the membership has ended.
            Err(error) => {
                self.retry_later(sent);
                Some(Event::Failed(sender, error))
            }
        }
    }

    fn on_accepted(&mut self, sent: &Sent, handover: &mut Handover) {
        self.cx.health.sightings.on_write();
        self.cx.health.status().commits += 1;
        self.rejections = 0;
        self.refusals.on_accepted();
        self.clear_failure(Health::recovered);
        self.backoff.reset();
        self.partial_responses = 0;

        for (partition, FencedOffset { epoch, offset }) in &sent.offsets {
            self.cx.delivery.offsets.set_committed(partition, *epoch, *offset);
            handover.note_committed(partition, *offset);
        }
        self.queue.confirm(&sent.offsets);

        // Records that were acknowledged after those of this commit had to wait for it. No timer follows an ending.
        let mixes_acks_and_commits = self.cx.settings.effective_commit_mode() == CommitMode::Default;
        if mixes_acks_and_commits && sent.offsets.keys().any(|partition| self.is_ending(partition)) {
            self.auto_commit();
        }
    }

    fn on_rejection(
        &mut self,
        sent: &Sent,
        sender: MemberGeneration,
        error: BrokerError,
        is_incremental: bool,
    ) -> Option<Event> {
        let meaning = error.meaning();
        let is_not_owner = meaning == Meaning::NotOwner;
        // With an incremental assignment, retry after `NotOwner`: the next heartbeat shows which partition was lost,
        // and the others can still be committed. During a revocation or close no heartbeat will show that, so the
        // rejection is final.
        let is_final = !is_incremental || sent.offsets.keys().any(|partition| self.is_ending(partition));
        if is_not_owner && is_final {
            // No later assignment will commit these offsets, so the close must report them.
            if is_incremental && self.cx.delivery.lifecycle.state() == State::Closing {
                self.refusals.record(&self.cx, &sent.offsets, REBALANCE_CAME_FIRST);
            }
            self.rejected_as_stale.extend(self.queue.take(sent));
            return Some(Event::NotOwner(sender));
        }
        if matches!(meaning, Meaning::GenerationMismatch { .. } | Meaning::MemberNotFound) {
            self.rejected_as_stale.extend(self.queue.take(sent));
            return Some(Event::Failed(sender, RequestError::Broker(error)));
        }

        let reason = error.to_string();
        self.report_failure(&reason);
        if !is_not_owner {
            self.refusals.record(&self.cx, &sent.offsets, &reason);
        }
        match meaning {
            _ if is_not_owner || is_retryable(&meaning) => self.retry_later(sent),
            Meaning::Unauthenticated => self.reject(sent, ErrorKind::Authentication, &error),
            Meaning::Unauthorized => self.reject(sent, ErrorKind::Authorization, &error),
            _ => self.reject(sent, ErrorKind::Broker, &error),
        }
        is_not_owner.then_some(Event::OwnershipUnclear)
    }

    fn reject(&mut self, sent: &Sent, kind: ErrorKind, error: &BrokerError) {
        for pending in self.queue.take(sent) {
            if pending.is_automatic() {
                self.rejections = self.rejections.saturating_add(1);
            }
            let message = format!("the broker rejected the commit of {}: {error}", listed(pending.offsets().keys()));
            pending.end_rejected(Error::from_broker(kind, message, error.clone()));
        }
    }

    /// Handles a request that stored nothing because one of its offsets is superseded.
    fn on_regression(&mut self, sent: &Sent, error: &BrokerError, handover: &mut Handover) -> Event {
        let cause = error.regression().and_then(|(number, current)| {
            let (partition, FencedOffset { epoch, offset }) =
                sent.offsets.iter().find(|(name, _)| name.partition == number)?;
            (*offset < current).then_some((partition, *epoch, current))
        });
        let Some((partition, epoch, current)) = cause else {
            self.cx.health.status().commit_failures += 1;
            self.reject(sent, ErrorKind::OffsetRegression, error);
            return Event::Outdated;
        };

        let state = self.cx.delivery.assignment.get(partition);
        let has_seeked = state.is_some_and(|state| state.has_seeked && current > state.lost_commit);
        let committed = FencedOffsets::from([(partition.clone(), FencedOffset { epoch, offset: current })]);
        let event = self.learn(committed, handover);
        let rejected = self.queue.supersede(sent, partition, current, has_seeked);
        if rejected.is_empty() {
            self.cx.health.status().overtaken_commits += 1;
        } else {
            self.cx.health.status().commit_failures += 1;
        }

        for pending in rejected {
            let message = format!(
                "{partition} is committed up to {current}: cannot commit a lower offset, because brokers cannot rewind a group. {error}"
            );
            pending.end(Err(Error::from_broker(ErrorKind::OffsetRegression, message, error.clone())));
        }
        self.requeue(sent);
        event
    }

    fn learn(&self, committed: FencedOffsets, handover: &mut Handover) -> Event {
        let mut skipped = Refetch::new();
        for (partition, FencedOffset { epoch, offset }) in committed {
            handover.note_committed(&partition, offset);
            if self.cx.delivery.offsets.learn_committed(&partition, epoch, offset) {
                logging::info!(target: "cursus_consumer::group", %partition, offset, "skipping ahead to the group's committed offset");
                skipped.push((partition, epoch));
            }
        }
        Event::Skipped(skipped)
    }

    /// Handles a response in which the coordinator stored only `count` of the offsets, without saying which.
    fn on_partial(&mut self, sent: &Sent, count: usize) {
        let reason = format!("the coordinator stored only {count} of {} offsets", sent.offsets.len());
        self.report_failure(&reason);
        self.refusals.record(&self.cx, &sent.offsets, &reason);
        self.partial_responses += 1;
        if self.partial_responses < MAX_PARTIAL_RESPONSES {
            self.retry_later(sent);
            return;
        }

        self.partial_responses = 0;
        for pending in self.queue.take(sent) {
            let message =
                format!("{reason} on every attempt: the outcome for {} is unknown", listed(pending.offsets().keys()));
            pending.end(Err(Error::new(ErrorKind::CommitOutcomeUnknown, message)));
        }
    }

    /// Sends a request's commits again after a backoff. Commits are idempotent, so this is safe even if the request was
    /// applied.
    fn retry_later(&mut self, sent: &Sent) {
        self.requeue(sent);
        if !self.is_backing_off {
            self.is_backing_off = true;
            self.spawner.after(self.backoff.next(), Response::RetryDue);
        }
    }

    fn requeue(&mut self, sent: &Sent) {
        self.queue.requeue(sent);
        self.fail_stale();
    }

    /// Fails the waiting commits whose assignment has ended.
    fn fail_stale(&mut self) {
        let offsets = &self.cx.delivery.offsets;
        for pending in self.queue.take_stale(|partition, epoch| offsets.is_current(partition, epoch)) {
            if let Some(error) = offsets.rebalancing_error(&pending.offsets()) {
                pending.end_stale(error);
            }
        }
    }

    /// Fails the waiting commits of revoked partitions. Call it after those partitions were removed. It also resets the
    /// count of rejected automatic commits if no offset is left to commit.
    pub(crate) fn on_released(&mut self) {
        if self.rejections > 0 && self.cx.delivery.offsets.uncommitted(&self.topic).is_empty() {
            self.rejections = 0;
        }
        self.fail_stale();
    }

    /// Fails the waiting commits of an assignment that has ended. Returns true if a commit request of that assignment
    /// is still in flight; new commits do not wait for that request.
    pub(crate) fn end_assignment(&mut self) -> bool {
        self.rejections = 0;
        self.fail_stale();
        self.queue.unblock()
    }

    fn report_failure(&mut self, reason: &str) {
        self.is_failing = true;
        self.cx.health.failed(Operation::Commits(self.topic.clone()), reason);
    }

    fn clear_failure(&mut self, report: fn(&Health, &Operation)) {
        if self.is_failing {
            self.is_failing = false;
            report(&self.cx.health, &Operation::Commits(self.topic.clone()));
        }
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.queue.is_empty() && self.searches == 0
    }

    pub(crate) fn is_pending(&self, partition: &TopicPartition) -> bool {
        self.queue.is_pending(partition)
    }

    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        self.queue.next_deadline()
    }

    pub(crate) fn expire(&mut self, now: Instant) {
        self.queue.expire(now);
    }

    /// Removes and returns the offsets that the coordinator has refused, and that are still uncommitted.
    pub(crate) fn take_refused(&mut self) -> BTreeMap<TopicPartition, Refusal> {
        self.refusals.take(&self.cx)
    }

    /// Fails all pending commits. Returns, per partition, the highest offset that they would have committed.
    pub(crate) fn abandon(&mut self) -> OffsetMap {
        let mut highest = OffsetMap::new();
        for mut pending in self.queue.take_all() {
            for (partition, FencedOffset { offset, .. }) in pending.offsets() {
                let known = highest.entry(partition).or_insert(offset);
                *known = (*known).max(offset);
            }
            match self.cx.delivery.lifecycle.fatal() {
                Some(error) => pending.end_failed(error),
                None => pending.expire(),
            }
        }
        highest
    }
}

/// Whether a result counts towards the `commit_failures` statistic. An offset regression is left to `on_regression`,
/// which may treat it as a success.
fn has_failed(result: &Result<BatchCommitted, RequestError>, sent: &Sent) -> bool {
    match result {
        Ok(reply) => reply.count < sent.offsets.len(),
        Err(RequestError::Withdrawn(_)) => false,
        Err(error) => !error.means(&Meaning::OffsetRegression),
    }
}

/// Whether a request that did not fully succeed may still have stored offsets.
fn is_uncertain(result: &Result<BatchCommitted, RequestError>, sent: &Sent) -> bool {
    match result {
        Ok(reply) => reply.count < sent.offsets.len(),
        Err(RequestError::Withdrawn(_) | RequestError::Unsent(_)) => false,
        Err(RequestError::Broker(error)) => error.is_undecided(),
        Err(_) => true,
    }
}
