//! The components of one topic, and the routing of events between them.

use std::collections::BTreeSet;
use std::sync::Arc;

use cursus_wire::{Meaning, Topic};
use tokio::time::Instant;

use crate::context::{Context, Spawner};
use crate::error::{Error, Result};
use crate::fetch::{self, FetchManager};
use crate::group::revocation::{self, Revocations};
use crate::group::{Input, MembershipFailure, TopicMember, member};
use crate::health::Operation;
use crate::log_identity::LogIdentity;
use crate::metadata::{self, MetadataError, MetadataSnapshot, TopicMetadata, monitor, monitor::LogMonitor};
use crate::offsets::{MemberGeneration, Peers, committer, committer::Committer, observe_commits};
use crate::types::{OffsetMap, State, TopicPartition};

pub(super) enum Response {
    Member(member::Response),
    Metadata(metadata::Response),
    Monitor(monitor::Response),
    Fetch(fetch::Response),
    /// The result of the periodic lookup of the logs' identity, unless it has failed or the brokers report none.
    Identity(Option<LogIdentity>),
    Commit(committer::Response),
    Revocation(revocation::Response),
}

/// The engine's components for one topic.
pub(super) struct Session {
    cx: Arc<Context>,
    identity_spawner: Spawner<Option<LogIdentity>>,
    is_looking_up_identity: bool,
    pub(super) member: TopicMember,
    pub(super) metadata: TopicMetadata,
    pub(super) fetches: FetchManager,
    pub(super) committer: Committer,
    monitor: LogMonitor,
    revocations: Revocations,
    /// When an unsubscribed topic stops waiting for its final commits.
    leave_deadline: Option<Instant>,
    has_rebalanced: bool,
    fatal: Option<Error>,
}

impl Session {
    pub(super) fn new(
        cx: Arc<Context>,
        topic: &Topic,
        identity: member::Identity,
        spawner: &Spawner<Response>,
    ) -> Self {
        let member = TopicMember::new(cx.clone(), topic.clone(), identity, spawner.child(Response::Member));
        let logs = member.queries().logs;
        let short_logs = spawner
            .child(|(partition, broker, end)| Response::Monitor(monitor::Response::ShortLog(partition, broker, end)));
        Self {
            metadata: TopicMetadata::new(cx.clone(), logs.clone(), spawner.child(Response::Metadata)),
            fetches: FetchManager::new(cx.clone(), logs.clone(), spawner.child(Response::Fetch), short_logs),
            monitor: LogMonitor::new(
                cx.clone(),
                logs.clone(),
                member.group().clone(),
                spawner.child(Response::Monitor),
            ),
            identity_spawner: spawner.child(Response::Identity),
            is_looking_up_identity: false,
            committer: Committer::new(cx.clone(), logs, spawner.child(Response::Commit)),
            revocations: Revocations::new(cx.delivery.clone(), spawner.child(Response::Revocation)),
            member,
            cx,
            leave_deadline: None,
            has_rebalanced: false,
            fatal: None,
        }
    }

    /// Passes the group member's pending events to the other components, then sends the commits and starts the fetchers
    /// that are due. [`Sessions`](super::sessions::Sessions) calls this after it has lent out the session.
    pub(super) fn route(&mut self) {
        while let Some(event) = self.member.poll_event() {
            self.on_member_event(event);
        }
        for (partition, epoch) in self.member.check_expiry() {
            self.fetches.restart(&partition, epoch);
        }

        let member = &self.member;
        self.committer.flush(|| if member.state().may_commit() { member.offsets() } else { None });
        if let Some((id, generation)) = member.state().identity() {
            let sender =
                fetch::FetchIdentity { group: member.group(), member: id, generation, fencing: member.fencing() };
            self.fetches.start_due(&mut self.metadata, sender, || member.resolver());
        }
    }

    fn on_member_event(&mut self, event: member::Event) {
        use member::Event;
        self.has_rebalanced |= matches!(event, Event::Assigned(_) | Event::Revoke(..) | Event::Lost);
        match event {
            Event::Locate(ticket) => self.metadata.locate(ticket),
            Event::TopicDenied => self.metadata.refresh(),
            Event::Assigned(_) if self.cx.delivery.lifecycle.state() == State::Closing => {}
            Event::Assigned(unresolved) => {
                self.fetches.add_assigned(&unresolved);
                self.check_logs();
            }
            Event::Revoke(partitions, deadline) => {
                let stopped = self.fetches.stop(Some(&partitions));
                self.revocations.begin(partitions, deadline, stopped);
            }
            Event::Lost => {
                self.end_commits();
                self.member.await_fetchers(self.fetches.stop(None));
            }
            Event::Evicted => self.revocations.clear(),
            Event::Resumed => self.refresh_committed(),
            Event::Uncommitted(offsets) => self.on_uncommitted(offsets),
            Event::Failed(error) => _ = self.fatal.get_or_insert(error),
        }
    }

    /// Reports offsets that the member has given up. If a commit of their partition is pending, it may still succeed,
    /// so the report is left to the end of the close.
    fn on_uncommitted(&mut self, offsets: OffsetMap) {
        if self.cx.delivery.lifecycle.state() != State::Closing {
            return;
        }
        let (pending, lost) = offsets.into_iter().partition(|(partition, _)| self.committer.is_pending(partition));
        self.member.handover.discard(pending);
        self.report_abandoned(lost, committer::REBALANCE_CAME_FIRST);
    }

    pub(super) fn on_response(&mut self, response: Response) {
        if let Err(error) = self.dispatch(response) {
            self.fatal.get_or_insert(error);
        }
    }

    fn dispatch(&mut self, response: Response) -> Result<()> {
        let member = &mut self.member;
        match response {
            Response::Member(response) => member.on_response(response),
            Response::Metadata(response) => self.on_metadata(response)?,
            Response::Monitor(monitor::Response::ShortLog(partition, broker, end)) => {
                self.fetches.on_short_log(&partition, broker, end, member.queries().logs);
            }
            Response::Monitor(response) => self.on_monitor(response)?,
            Response::Identity(identity) => {
                self.is_looking_up_identity = false;
                if let Some(identity) = identity {
                    self.fetches.on_identity(identity, &mut self.metadata)?;
                }
            }
            Response::Commit(response) => self.on_commit(response),
            Response::Revocation(response) => {
                if self.revocations.on_response(response) {
                    self.auto_commit();
                }
            }
            Response::Fetch(step) => {
                if let Some(event) = self.fetches.on_response(step, &mut self.metadata, member.resolver())? {
                    self.on_fetch_event(event);
                }
            }
        }
        Ok(())
    }

    fn on_fetch_event(&mut self, event: fetch::Event) {
        use fetch::Event;
        match event {
            Event::Fenced(sender, error) => self.member.on_result(sender, Err(error)),
            Event::OwnershipUnclear => self.member.revalidate(),
            Event::Committed(partition, offset) => self.member.handover.note_committed(&partition, offset),
            Event::Reset(partition) => {
                self.monitor.report_uncommittable(&partition);
                self.committer.withdraw_truncated();
                self.auto_commit();
            }
        }
    }

    fn on_commit(&mut self, response: committer::Response) {
        use committer::Event;
        let is_incremental = !self.member.rules().rebalances_eagerly();
        match self.committer.on_response(response, &mut self.member.handover, is_incremental) {
            Some(Event::Accepted(sender)) => self.member.on_result(sender, Ok(())),
            Some(Event::Failed(sender, error)) => self.member.on_result(sender, Err(error)),
            Some(Event::NotOwner(MemberGeneration { member, generation })) => {
                // Report this as a generation mismatch that names the commit's own generation, so that the
                // `TopicMember` checks its real assignment with the coordinator.
                let failure = MembershipFailure::GenerationMismatch { current: generation };
                self.member.handle(Input::RequestFailed { member, generation, failure });
            }
            Some(Event::OwnershipUnclear) => self.member.revalidate(),
            Some(Event::Outdated) => self.refresh_committed(),
            Some(Event::Skipped(moved)) => {
                for (partition, epoch) in moved {
                    self.fetches.restart(&partition, epoch);
                }
            }
            None => {}
        }
    }

    fn on_metadata(&mut self, metadata::Response { ticket, result }: metadata::Response) -> Result<()> {
        match &result {
            Ok(snapshot) => {
                self.metadata.end_refresh();
                self.apply_metadata(snapshot);
                self.fetches.on_metadata();
                self.probe_logs();
            }
            Err(error) => self.on_metadata_error(error)?,
        }

        if let Some(ticket) = ticket {
            let result = result.map(drop).map_err(Into::into);
            self.member.on_located(ticket, result, self.metadata.extra_delay());
        } else if result.is_err() {
            let is_unfetched = self.may_miss_deletion() || !self.member.state().is_assigned();
            self.metadata.retry(self.fetches.awaits_metadata(), is_unfetched);
        }
        Ok(())
    }

    /// Whether no fetch may fail if the topic is deleted. A stream stays open, and a job stops fetching at its end.
    fn may_miss_deletion(&self) -> bool {
        self.fetches.has_streams() || self.cx.settings.stop_at_end()
    }

    fn apply_metadata(&mut self, snapshot: &MetadataSnapshot) {
        let changes = self.metadata.update(snapshot);
        self.member.on_partition_count(self.metadata.leaders.count());
        self.fetches.restart_streams(|_, _| changes.has_reappeared);
    }

    fn on_metadata_error(&mut self, error: &MetadataError) -> Result<()> {
        let is_optional = self.cx.settings.group_template().is_some() || self.member.rules().allows_missing_topics();
        self.metadata.on_error(error, is_optional)
    }

    /// Handles the result of the periodic log check. Unlike a fetch request, a stream does not fail when the leader
    /// changes, the topic is deleted or a permission is withdrawn, so the check decides which streams to reopen.
    fn on_monitor(&mut self, response: monitor::Response) -> Result<()> {
        if response.is_denied() {
            self.fetches.restart_streams(|_, _| true);
        }
        match response.metadata() {
            Some(Ok(snapshot)) => {
                self.apply_metadata(snapshot);
                let leaders = &self.metadata.leaders;
                self.fetches.restart_streams(|number, source| match leaders.of(number) {
                    Some(leader) => leader != source,
                    None => number as usize >= leaders.count(),
                });
            }
            Some(Err(failure)) if failure.error.means(&Meaning::TopicNotFound) && self.may_miss_deletion() => {
                self.on_metadata_error(failure)?;
                self.metadata.refresh();
            }
            _ => {}
        }

        let group_size = response.group_size();
        let reopen = |partition: &_, epoch| self.fetches.restart_if_idle(partition, epoch);
        for (partition, epoch) in self.monitor.on_response(response, reopen) {
            self.fetches.restart(&partition, epoch);
        }
        if let Some(size) = group_size {
            self.member.on_group_size(size);
        }
        self.probe_logs();
        Ok(())
    }

    fn monitors_logs(&self) -> bool {
        self.member.state().is_assigned() && !self.metadata.is_searching()
    }

    fn probe_logs(&mut self) {
        if self.monitors_logs() {
            self.monitor.probe();
        }
    }

    /// Like `probe_logs`, but also starts the full periodic check.
    pub(super) fn check_logs(&mut self) {
        if !self.monitors_logs() {
            return;
        }
        self.monitor.probe();

        let group = self.checks_group_partitions().then(|| self.member.group_partitions().clone());
        let commits = observe_commits(self.cx.clone(), self.member.offsets());
        self.monitor.check(group, commits);

        // Brokers do not replace the logs of a group that has members.
        if self.member.state().is_manually_assigned() && !self.is_looking_up_identity {
            self.is_looking_up_identity = true;
            self.identity_spawner.spawn(self.fetches.look_up_identity());
        }
    }

    /// Whether to look for partitions that the group does not assign. The description of a multi-topic group lists all
    /// topics, so each topic requests it only until its own count matches.
    fn checks_group_partitions(&self) -> bool {
        if self.member.rules().describes_all_topics() {
            !self.monitor.group_assigns(self.metadata.leaders.count())
        } else {
            self.member.state().is_classic()
        }
    }

    pub(super) fn auto_commit(&mut self) {
        if !self.member.state().is_manually_assigned() {
            self.committer.auto_commit();
        }
    }

    fn refresh_committed(&self) {
        if let Some(offsets) = self.member.offsets() {
            self.committer.refresh(offsets);
        }
    }

    fn end_commits(&mut self) {
        let has_request_in_flight = self.committer.end_assignment();
        if has_request_in_flight {
            self.member.coordinator().bypass_requests_in_flight();
        }
    }

    /// Whether nothing is left to commit, including the offsets that wait for the end of a rebalance.
    pub(super) fn is_flushed(&self) -> bool {
        let awaits_rebalance = self.member.handover.is_carrying() && self.member.state().is_rebalancing();
        self.committer.is_idle() && !self.member.has_final_commits() && !awaits_rebalance
    }

    /// Revokes all partitions gracefully, then leaves the topic's group.
    pub(super) fn unsubscribe(&mut self, deadline: Instant) {
        if self.member.is_unsubscribed {
            return;
        }
        self.member.is_unsubscribed = true;
        self.leave_deadline = Some(deadline);

        let partitions = self.cx.delivery.assignment.of_topic(&self.member.topic).into_keys().collect();
        let stopped = self.fetches.stop(None);
        self.revocations.begin(partitions, deadline, stopped);
    }

    /// Completes revocations, and leaves the group of an unsubscribed topic, once their commits are done or their
    /// deadline has passed.
    pub(super) fn release_finished(&mut self, now: Instant) {
        while let Some(partitions) = self.revocations.pop_finished(now, |name| self.committer.is_pending(name)) {
            let timeout = self.cx.settings.spelled("revocation_timeout_ms");
            let repeats = self.cx.delivery.assignment.repeats(&partitions);
            self.cx.health.report_repeats("a revocation", &timeout, repeats);

            let uncommitted = self.cx.delivery.assignment.release(&partitions);
            self.member.on_released(uncommitted);
            self.committer.on_released();
        }

        let Some(deadline) = self.leave_deadline else { return };
        let is_done = self.revocations.next_deadline().is_none() && self.is_flushed();
        if is_done || now >= deadline {
            self.leave_deadline = None;
            self.end_commits();
            self.cx.delivery.subscription.remove_dropped(&self.member.topic);
            self.member.handle(Input::Close);
        }
    }

    /// Reports, at the start of a close, the partitions that cannot be committed because their logs were truncated.
    pub(super) fn report_unreached_commits(&self) {
        let partitions = self.cx.delivery.assignment.of_topic(&self.member.topic);
        self.cx.health.abandon(partitions.iter().filter_map(|(name, state)| {
            if let Some(limit) = state.commit_limit {
                return Some(format!(
                    "committing {name} past offset {limit}: its log may have been truncated. If the group's committed offset is \
                     higher, the next owner may skip the records in between; replay them with another group"
                ));
            }
            let committed = state.unreached_commit()?;
            Some(format!(
                "committing {name}: offset {committed} was committed before its log was truncated. The next owner may \
                 skip the records from {} up to that offset; replay them with another group",
                state.position
            ))
        }));
    }

    /// Abandons the remaining commits and leaves the group.
    pub(super) fn close(&mut self) {
        let mut pending = self.committer.abandon();
        let mut carried = self.member.take_uncommitted();
        carried.retain(|partition, _| !pending.contains_key(partition));

        let coordinator_failure = self.member.coordinator().last_failure();
        for (partition, refusal) in self.committer.take_refused() {
            let retried = pending.remove(&partition);
            let offset = refusal.fenced.offset.max(retried.unwrap_or(0));
            // A retry may have found the coordinator down since.
            let reason = retried.and(coordinator_failure.as_deref()).unwrap_or(&refusal.reason);
            if reason == &*refusal.reason {
                let note = commit_note(&partition, offset, reason);
                self.cx.health.status().warnings.first_refused.get_or_insert(note);
            }
            self.report_abandoned(OffsetMap::from([(partition, offset)]), reason);
        }
        self.report_abandoned(pending, coordinator_failure.as_deref().unwrap_or("timed out waiting for a response"));
        self.report_abandoned(carried, committer::REBALANCE_CAME_FIRST);
        self.member.handle(Input::Close);
    }

    /// Reports offsets that could not be committed, but only during a close. At other times, redelivering their records
    /// is a normal result of a rebalance.
    fn report_abandoned(&self, offsets: OffsetMap, reason: &str) {
        if self.cx.delivery.lifecycle.state() != State::Closing {
            return;
        }
        let offsets = offsets.into_iter().filter(|(partition, _)| !self.committer.is_pending(partition));
        let notes: Vec<_> = offsets.map(|(name, offset)| commit_note(&name, offset, reason)).collect();
        let is_reachable = self.member.coordinator().last_failure().is_none();
        if is_reachable && let Some(first) = notes.first() {
            self.cx.health.status().warnings.first_lost.get_or_insert_with(|| first.clone());
        }
        self.cx.health.abandon(notes);
    }

    /// Fails the commits and clears the health entries of an unsubscribed topic.
    pub(super) fn dispose(mut self) {
        self.committer.abandon();

        let health = &self.cx.health;
        if self.member.state().is_classic() {
            health.forget_group(self.member.group());
        }
        let topic = &self.member.topic;
        health.cancelled(&Operation::Topic(topic.clone()));
        health.cancelled(&Operation::UnassignedPartitions(topic.clone()));
        health.cancelled(&Operation::Commits(topic.clone()));
        health.cancelled(&Operation::StartOffsets(topic.clone()));
    }

    pub(super) fn next_deadline(&self) -> Option<Instant> {
        [
            self.committer.next_deadline(),
            self.revocations.next_deadline(),
            self.leave_deadline,
            self.member.next_expiry(),
        ]
        .into_iter()
        .flatten()
        .min()
    }

    /// The error that must close the consumer, if any. A failure of an unsubscribed topic does not count.
    pub(super) fn fatal(&self) -> Option<Error> {
        if self.member.is_unsubscribed { None } else { self.fatal.clone() }
    }

    /// Returns the group's estimated size if the assignment has changed since the last call.
    pub(super) fn take_rebalanced(&mut self) -> Option<u32> {
        let has_rebalanced = std::mem::take(&mut self.has_rebalanced);
        has_rebalanced.then(|| self.group_size())
    }

    /// Whether the group rebalances eagerly and seems to have other members, whose commits would fail in the rebalance
    /// that this member causes by leaving.
    pub(super) fn has_eager_peers(&self) -> bool {
        let is_in_group = self.member.state().identity().is_some() && !self.member.state().is_manually_assigned();
        is_in_group && self.member.rules().rebalances_eagerly() && self.group_size() > 1
    }

    /// Returns a query for the state of the topic's other partitions, if the member does not have all of them.
    pub(super) fn check_peers(&self) -> Option<impl Future<Output = Result<Peers>> + use<>> {
        let partitions = self.cx.delivery.assignment.of_topic(&self.member.topic);
        let assigned: BTreeSet<_> = partitions.keys().map(|name| name.partition).collect();
        let count = self.metadata.leaders.count() as u32;
        let others: Vec<_> = (0..count).filter(|number| !assigned.contains(number)).collect();
        if others.is_empty() || self.member.state().is_manually_assigned() || self.metadata.is_skipped() {
            return None;
        }

        let client = self.member.queries();
        let (member, _) = self.member.state().identity()?;
        let member = member.clone();
        let share = self.member.rules().lists_pending_handovers().then_some(assigned.len());
        Some(async move { client.retry("the group's members", || client.peers(&member, &others, share)).await })
    }

    /// Estimates the number of consumers in the group from this consumer's share of the topic's partitions.
    fn group_size(&self) -> u32 {
        let share = self.cx.delivery.assignment.of_topic(&self.member.topic).len().max(1);
        u32::try_from(self.metadata.leaders.count().div_ceil(share)).unwrap_or(u32::MAX)
    }
}

fn commit_note(partition: &TopicPartition, offset: u64, reason: &str) -> String {
    format!("committing {partition} at {offset}: {reason}")
}
