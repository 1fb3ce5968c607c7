//! The consumer's group membership for one topic. Feeds events to the membership state machine, and performs the
//! actions that it returns, such as sending requests.
//!
//! `identity` has the member's group and id, `rules` the differences between the group protocols, `requests` what a
//! classic member sends, and `messages` the responses and events.

mod identity;
mod messages;
mod requests;
mod rules;
mod tenure;

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use cursus_wire::{BrokerError, Group, GroupMetadata, Meaning, Topic};
use futures_util::{FutureExt, future::BoxFuture};
use tokio::time::{Duration, Instant};
use tokio_util::sync::{CancellationToken, DropGuard};

use super::added_partitions;
use super::departure::{commit_final, report_failed_leave, time_out};
use super::errors::{GROUP_MISSING_GRACE, MissingGroup, SHORT_GROUP_MISSING_GRACE};
use super::errors::{classify, is_superseded, multi_topic};
use super::extension::Extension;
use super::lookup::{JoinError, Kind};
use super::membership::{Action, Input, Membership, MembershipFailure};
use crate::context::{Context, Spawner};
use crate::delivery::{LossCause, Refetch};
use crate::health::{JoinedMember, Operation};
use crate::logging;
use crate::metadata::{GroupPartitions, GroupSize};
use crate::offsets::{GroupFate, GroupOffsets, GroupOrigin, Handover, MemberGeneration};
use crate::offsets::{OffsetResolver, QueryClient, StartOffsets};
use crate::replay_command::ReplayCommand;
use crate::transport::{Coordinator, RequestError};
use crate::types::{OffsetMap, TopicPartition};
use crate::{backoff::Backoff, protocol::Fencing};
pub(crate) use identity::Identity;
pub(crate) use messages::{Event, Response};
use {requests::ClassicRequest, rules::ProtocolRules, tenure::Tenure};

/// The state of a `TopicMember` that the cooperative, multi-topic and subscription protocols read to decide their next
/// step.
#[derive(Default)]
pub(super) struct PendingWork {
    /// Partitions whose start offsets are being looked up.
    pub(super) installing: BTreeSet<u32>,
    /// Partitions have been added to the assignment or released since the protocol last checked.
    pub(super) has_changed: bool,
    pub(super) needs_heartbeat: bool,
    /// Set if a classic join has found that the group is cooperative or multi-topic. With `group_protocol=auto`, the
    /// consumer then switches to that protocol.
    pub(super) actual_kind: Option<Kind>,
    /// Set if a broker has rejected the member as unknown or outdated. Holds the uncommitted offsets of the partitions
    /// that were lost as a result.
    pub(super) fenced: Option<OffsetMap>,
}

pub(crate) struct TopicMember {
    cx: Arc<Context>,
    spawner: Spawner<Response>,
    pub(crate) topic: Topic,
    pub(super) identity: Identity,
    pub(crate) handover: Handover,
    origin: Arc<GroupOrigin>,
    extension: Extension,
    pub(super) pending: PendingWork,
    pub(crate) is_unsubscribed: bool,
    /// The session may have expired, so none of the topic's records are delivered.
    is_suspended: bool,
    /// Offsets to commit just before leaving.
    pub(super) final_offsets: OffsetMap,
    /// The number of unfinished `commit_final_offsets` calls that `on_released` has started, which it does in a
    /// cooperative group after the topic was unsubscribed.
    final_commits_in_flight: usize,
    /// The backoff of the last cooperative session, so that the delay keeps growing if the member switches back and
    /// forth between the classic and the cooperative protocol.
    pub(super) session_backoff: Option<Backoff>,
    /// Cancels the running check for added partitions when it is dropped.
    pub(super) partition_check: Option<DropGuard>,
    events: VecDeque<Event>,
    /// The start offsets that were looked up, kept until the assignment takes effect.
    prepared: StartOffsets,
    tenure: Tenure,
    backoff: Backoff,
    locate_delay: Duration,
    missing_group: MissingGroup,
    last_error: Option<String>,
}

impl TopicMember {
    pub(crate) fn new(cx: Arc<Context>, topic: Topic, identity: Identity, spawner: Spawner<Response>) -> Self {
        Self {
            backoff: cx.backoff(),
            cx,
            spawner,
            topic,
            identity,
            handover: Handover::default(),
            origin: Arc::new(GroupOrigin::new()),
            extension: Extension::default(),
            pending: PendingWork::default(),
            is_unsubscribed: false,
            is_suspended: false,
            final_offsets: OffsetMap::new(),
            final_commits_in_flight: 0,
            session_backoff: None,
            partition_check: None,
            events: VecDeque::new(),
            prepared: StartOffsets::default(),
            tenure: Tenure::default(),
            locate_delay: Duration::ZERO,
            missing_group: MissingGroup::default(),
            last_error: None,
        }
    }

    pub(crate) fn state(&self) -> &Membership {
        &self.identity.machine
    }

    pub(crate) fn group(&self) -> &Group {
        &self.identity.group
    }

    pub(crate) fn coordinator(&self) -> &Arc<Coordinator> {
        &self.identity.coordinator
    }

    pub(crate) fn group_partitions(&self) -> &Arc<GroupPartitions> {
        &self.identity.group_partitions
    }

    pub(crate) fn queries(&self) -> QueryClient {
        self.identity.queries(&self.cx, &self.topic)
    }

    /// Returns a client that fetches and commits offsets as this member, or `None` if the consumer is not currently in
    /// a group.
    pub(crate) fn offsets(&self) -> Option<GroupOffsets> {
        if self.state().is_manually_assigned() {
            return None;
        }
        let (member, generation) = self.state().identity()?;
        Some(GroupOffsets {
            protocol: self.cx.negotiator.protocol(),
            coordinator: self.coordinator().clone(),
            topic: self.topic.clone(),
            group: self.group().clone(),
            member: member.clone(),
            generation,
            ended: self.tenure.token(),
            fencing: self.identity.fencing.clone(),
        })
    }

    pub(crate) fn resolver(&self) -> OffsetResolver {
        OffsetResolver {
            reset: self.cx.settings.reset(),
            spelling: self.cx.settings.spelling(),
            is_new_topic: self.cx.delivery.subscription.was_found_later(&self.topic),
            health: Arc::clone(&self.cx.health),
            logs: self.queries().logs,
            offsets: self.offsets(),
            origin: Arc::clone(&self.origin),
        }
    }

    /// Notes the topic's partition count in a metadata response.
    pub(crate) fn on_partition_count(&mut self, count: usize) {
        self.origin.on_partition_count(count);
        self.extension.count = count;
    }

    /// Compares the group with its topic. If the group lacks partitions, the member steps aside for an extension, or
    /// else reports them.
    pub(crate) fn on_group_size(&mut self, size: GroupSize) {
        if !(1..self.extension.count).contains(&size.partitions) {
            return self.cx.health.recovered(&Operation::UnassignedPartitions(self.topic.clone()));
        }

        let can_extend = self.state().is_classic() && self.cx.negotiator.protocol().extends_groups();
        // A job extends its group only before it joins, because a rebalance could interrupt its last commit.
        if !can_extend || self.cx.settings.stop_at_end() || !self.extension.is_due(size) {
            return self.report_unassigned(size.partitions, can_extend);
        }
        // During a rebalance, the next assignment brings another check.
        let is_staying = !self.is_unsubscribed && self.cx.delivery.stop.deadline().is_none();
        if !is_staying || !self.state().is_assigned() {
            return;
        }
        let Some((_, generation)) = self.state().identity() else { return };
        if self.extension.postpone(size, generation) {
            self.revalidate();
        } else {
            self.extension.begin(&self.cx, size);
            self.handle(Input::StepAside);
        }
    }

    fn report_unassigned(&self, assigned: usize, can_extend: bool) {
        let Self { cx, topic, .. } = self;
        let count = self.extension.count;
        let group = self.group();
        let cure = ReplayCommand::new(&cx.settings, topic).cure(&cx.settings, can_extend, cx.is_multi_topic());
        let reason = format!(
            "topic {topic} has {count} partitions, but group {group} assigns only the {assigned} that it had before. \
             To consume the others, {cure}"
        );
        let operation = Operation::UnassignedPartitions(topic.clone());
        let is_known = cx.health.status().failures.contains(&operation);
        // A job names the unread partitions when it ends.
        if !is_known && !cx.settings.stop_at_end() {
            logging::warn!(target: "cursus_consumer::stalled", "{reason}");
        }
        cx.health.failed(operation, &reason);
    }

    pub(crate) fn fencing(&self) -> &Fencing {
        &self.identity.fencing
    }

    pub(crate) fn rules(&self) -> ProtocolRules<'_> {
        ProtocolRules(self.fencing())
    }

    fn info(&self) -> Option<GroupMetadata> {
        let GroupOffsets { group, topic, member, generation, fencing, .. } = self.offsets()?;
        Some(GroupMetadata {
            group: group.to_string(),
            topic: topic.to_string(),
            member: member.to_string(),
            generation,
            ownership: fencing.ownership(),
        })
    }

    /// Updates the member id, generation and ownership tokens that are attached to the batches that polls return.
    pub(super) fn publish_metadata(&self) {
        if let Some(info) = self.info() {
            self.cx.delivery.assignment.update_member(&self.topic, info);
        }
    }

    /// Restarts this `TopicMember` with another kind of membership (classic or cooperative). It must have no
    /// partitions.
    pub(super) fn switch(&mut self, fencing: Fencing) {
        self.cx.delivery.assignment.clear(&self.topic);
        self.identity = self.identity.clone().with(fencing);
        self.pending = PendingWork::default();
        self.handle(Input::Start);
    }

    /// Adds partitions that the group protocol has assigned, and starts to look up their start offsets. The current
    /// partitions keep running.
    pub(super) fn assign(&mut self, partitions: Vec<u32>) {
        self.pending.installing.extend(partitions);
        self.restart_offset_lookup();
    }

    /// Looks up the start offsets of the partitions that wait for them, in place of any lookup in progress.
    fn restart_offset_lookup(&mut self) {
        self.handle(Input::Assigned(self.pending.installing.iter().copied().collect()));
    }

    /// Gives up this topic's `unwanted` partitions. Those that still wait for their start offsets are dropped. Those
    /// whose delivery was `stopped` must be committed and released by `deadline`.
    pub(super) fn revoke(
        &mut self,
        unwanted: &BTreeSet<TopicPartition>,
        stopped: &BTreeSet<TopicPartition>,
        deadline: Instant,
    ) {
        let range = TopicPartition::all_of(&self.topic);
        let mut has_dropped = false;
        for name in unwanted.range(range.clone()) {
            has_dropped |= self.pending.installing.remove(&name.partition);
        }
        if has_dropped {
            self.restart_offset_lookup();
        }

        let stopped: BTreeSet<_> = stopped.range(range).cloned().collect();
        if !stopped.is_empty() {
            self.emit(Event::Revoke(stopped, deadline));
        }
    }

    /// Suspends delivery once the session may have expired, and resumes it once the coordinator has confirmed the
    /// session. Returns the partitions whose fetchers must restart.
    pub(crate) fn check_expiry(&mut self) -> Refetch {
        let may_have_expired = self.identity.expiry.get().is_some_and(|expiry| expiry <= Instant::now());
        if may_have_expired == self.is_suspended {
            return Refetch::new();
        }
        self.is_suspended = may_have_expired;
        self.cx.delivery.flow.set_suspended(&self.topic, may_have_expired)
    }

    /// When [`check_expiry`](Self::check_expiry) must be called next.
    pub(crate) fn next_expiry(&self) -> Option<Instant> {
        if self.is_suspended { None } else { self.identity.expiry.get() }
    }

    pub(crate) fn poll_event(&mut self) -> Option<Event> {
        self.events.pop_front()
    }

    pub(super) fn emit(&mut self, event: Event) {
        self.events.push_back(event);
    }

    pub(crate) fn handle(&mut self, input: Input) {
        let actions = self.identity.machine.on(input);
        self.perform(actions);
    }

    fn respond(&mut self, ticket: u64, input: Input) {
        let actions = self.identity.machine.on_response(ticket, input);
        self.perform(actions);
    }

    pub(crate) fn on_response(&mut self, response: Response) {
        match response {
            Response::Request { ticket, result: Ok(input) } => self.respond(ticket, input),
            Response::Request { ticket, result: Err(error) } => self.on_failure(ticket, error),
            Response::Starts { ticket, .. } if ticket != self.state().ticket() => {}
            Response::Starts { ticket, result: Ok(prepared) } => {
                let uncommitted = self.handover.complete(&prepared.starts);
                self.emit(Event::Uncommitted(uncommitted));
                self.prepared = prepared;
                self.respond(ticket, Input::Prepared);
            }
            Response::Starts { ticket, result: Err(error) } => self.on_failure(ticket, error),
            Response::MultiTopic { ticket } if self.cx.settings.detects_multi_topic_group() => {
                self.pending.actual_kind = Some(Kind::MultiTopic);
                self.respond(ticket, Input::Failed(MembershipFailure::UnknownMember));
            }
            Response::MultiTopic { ticket } => {
                self.respond(ticket, Input::Failed(multi_topic(&self.cx.settings, self.group())));
            }
            Response::Heartbeat { sender, result } => {
                self.identity.machine.end_heartbeat();
                self.on_result(sender, result);
            }
            Response::PartitionsChecked(error) => {
                self.partition_check = None;
                if let Some(error) = error {
                    self.emit(Event::Failed(error));
                }
            }
            Response::FinalCommitsEnded => self.final_commits_in_flight -= 1,
            Response::FetchersStopped => {
                self.pending.has_changed = true;
                self.handle(Input::Stopped);
            }
        }
    }

    /// Handles a failed join, sync, leave or lookup of start offsets.
    fn on_failure(&mut self, ticket: u64, error: JoinError) {
        let error = match error {
            JoinError::Fatal(error) => return self.respond(ticket, Input::Failed(MembershipFailure::Fatal(error))),
            JoinError::Request(error) => error,
        };
        if self.may_join_any_kind() && error.means(&Meaning::Transient) {
            self.check_partitions();
        }
        self.check_topic(&error);

        let reason = error.to_string();
        let failure = self.classify(error);
        let actions = self.identity.machine.on_response(ticket, Input::Failed(failure));
        if actions.contains(&Action::BackOff) && self.pending.actual_kind.is_none() {
            self.cx.health.failed(self.operation(), &reason);
        }
        self.last_error = Some(reason);
        self.perform(actions);
    }

    /// Whether the member is about to join a group that may turn out to be cooperative.
    fn may_join_any_kind(&self) -> bool {
        self.state().identity().is_none()
            && self.cx.settings.detects_cooperative_group()
            && self.cx.negotiator.protocol().has_group_kinds()
    }

    /// Starts to check whether a temporary error from the coordinator hides a group that added partitions have disabled.
    pub(super) fn check_partitions(&mut self) {
        if self.partition_check.is_none() {
            let check = added_partitions::check(self.queries(), self.rules().is_disabled_by_added_partitions());
            let cancellation = CancellationToken::new();
            self.partition_check = Some(cancellation.clone().drop_guard());
            let check = cancellation.run_until_cancelled_owned(check);
            self.spawner.spawn(check.map(|error| Response::PartitionsChecked(error.flatten())));
        }
    }

    /// Has the topic looked up if `error` denies it. A member that is joining has no fetcher to notice a deletion.
    pub(super) fn check_topic(&mut self, error: &RequestError) {
        if error.means(&Meaning::TopicNotFound) {
            self.emit(Event::TopicDenied);
        }
    }

    /// Handles the result of the check that the topic exists. After a failure, `extra_delay` is added to the backoff
    /// before the next check.
    pub(crate) fn on_located(&mut self, ticket: u64, result: Result<(), RequestError>, extra_delay: Duration) {
        self.locate_delay = extra_delay;
        let input = match result {
            Ok(()) => Input::Located,
            Err(error) => Input::Failed(self.classify(error)),
        };
        self.respond(ticket, input);
    }

    /// Handles the result of a heartbeat or offset request that was sent as this member and generation.
    pub(crate) fn on_result(&mut self, sender: MemberGeneration, result: Result<(), RequestError>) {
        let MemberGeneration { member, generation } = sender;
        let input = match result {
            Ok(()) => Input::Alive { member, generation },
            Err(error) => Input::RequestFailed { member, generation, failure: self.classify(error) },
        };
        self.handle(input);
    }

    /// Handles the error response to a cancelled request. Only a generation mismatch that names a newer generation is
    /// acted on: a former coordinator reports every member as unknown, and joining again because of that would leave
    /// the old member id in the group, holding partitions.
    pub(crate) fn on_late_error(&mut self, error: &BrokerError) {
        let Some((member, generation)) = self.state().identity() else { return };
        if is_superseded(self.group(), member, generation, error) {
            let sender = MemberGeneration { member: member.clone(), generation };
            self.on_result(sender, Err(RequestError::Broker(error.clone())));
        }
    }

    /// Requests an immediate heartbeat, because the assignment may have changed.
    pub(crate) fn revalidate(&mut self) {
        self.pending.needs_heartbeat = true;
        self.handle(Input::HeartbeatDue);
    }

    pub(crate) fn await_fetchers(&self, stopped: BoxFuture<'static, ()>) {
        self.spawner.spawn(stopped.map(|()| Response::FetchersStopped));
    }

    /// Records that revoked partitions have been released. If the topic was unsubscribed, their `uncommitted` offsets
    /// get a last commit before the member leaves the group.
    pub(crate) fn on_released(&mut self, uncommitted: OffsetMap) {
        if self.is_unsubscribed {
            self.final_offsets.extend(uncommitted);
        }
        self.pending.has_changed = true;

        // In a classic group, these offsets are committed just before LEAVE_GROUP. In a cooperative group they must be
        // committed here, because the `GroupSession` leaves the group only after this `TopicMember` has been removed.
        if !self.final_offsets.is_empty() && self.rules().leaves_after_removal() {
            let commits = self.commit_final_offsets();
            self.final_commits_in_flight += 1;
            self.spawner.spawn(commits.map(|()| Response::FinalCommitsEnded));
        }
    }

    pub(crate) fn has_final_commits(&self) -> bool {
        self.final_commits_in_flight > 0
    }

    /// Cancels the commits that start offset lookups have queued but not sent. A lookup that is still needed retries
    /// its commit.
    pub(super) fn withdraw_commits(&mut self) {
        self.tenure.withdraw_commits();
    }

    /// Ends a cooperative, multi-topic or subscription membership. Delivery of its partitions must already have ended.
    /// Returns the uncommitted offsets that were kept from earlier assignments.
    pub(super) fn evict(&mut self) -> OffsetMap {
        self.pending.installing.clear();
        self.withdraw_commits();
        self.emit(Event::Evicted);
        self.handle(Input::Evicted);
        self.handover.take_carried()
    }

    /// Removes and returns the processed offsets of ended assignments, for a close to report. They include those of a
    /// fenced member, because the group protocol may no longer collect them during a close.
    pub(crate) fn take_uncommitted(&mut self) -> OffsetMap {
        let mut uncommitted = self.handover.take_uncommitted();
        if let Some(fenced) = &mut self.pending.fenced {
            uncommitted.append(fenced);
        }
        uncommitted
    }

    /// Whether this `TopicMember` can be removed: its topic was unsubscribed, and the group protocol needs nothing more
    /// from it.
    pub(crate) fn is_finished(&self) -> bool {
        self.is_unsubscribed && self.state().has_ended() && self.pending.fenced.is_none() && !self.has_final_commits()
    }

    /// Returns a future that commits `final_offsets`.
    pub(super) fn commit_final_offsets(&mut self) -> BoxFuture<'static, ()> {
        let offsets = std::mem::take(&mut self.final_offsets);
        let mut client = self.offsets();
        if let Some(client) = &mut client
            && !self.rules().joins_by_itself()
        {
            // Use a new cancellation token: the caller may call `evict` next, which cancels the current one and
            // would withdraw these commits.
            client.ended = CancellationToken::new();
        }

        let cx = self.cx.clone();
        Box::pin(async move {
            if let Some(client) = client {
                commit_final(&cx, &client, &offsets).await;
            }
        })
    }

    pub(super) fn report_failed_leave(&self) {
        if self.state().is_classic()
            && let Some((member, _)) = self.state().identity()
        {
            let reason = self.coordinator().last_failure().or_else(|| self.last_error.clone());
            report_failed_leave(&self.cx, self.group(), member, reason.as_deref());
        }
    }

    fn classify(&mut self, error: RequestError) -> MembershipFailure {
        if !matches!(error, RequestError::Broker(_)) {
            // An unreachable coordinator may be restarting, so the grace period for "group not found" starts over.
            self.missing_group.clear();
        }

        let is_cooperative = matches!(&error, RequestError::Broker(error) if error.requires_cooperative_protocol());
        if is_cooperative && self.cx.settings.detects_cooperative_group() {
            self.pending.actual_kind = Some(Kind::Cooperative);
            return MembershipFailure::UnknownMember;
        }

        if error.means(&Meaning::NotOwner) && self.rules().heartbeat_renews_ownership() {
            self.pending.needs_heartbeat = true;
        }
        if error.means(&Meaning::GroupNotFound) {
            return self.on_group_missing();
        }
        classify(error, self.group(), &self.topic, &self.cx.settings.spelled("group_protocol"))
    }

    /// Treats "group not found" as a sign of a recovering coordinator until it has lasted for the grace period.
    fn on_group_missing(&mut self) -> MembershipFailure {
        let reports_recovery = self.cx.negotiator.protocol().reports_recovery();
        let grace = if reports_recovery { SHORT_GROUP_MISSING_GRACE } else { GROUP_MISSING_GRACE };
        if self.missing_group.on_denial() < grace {
            return MembershipFailure::InTransition;
        }
        self.missing_group.clear();
        self.handover.forget();
        MembershipFailure::UnknownMember
    }

    /// Returns the operation under which this member's failures appear in the health status. A cooperative, multi-topic
    /// or subscription protocol reports membership failures itself, which leaves only the start offset lookup.
    fn operation(&self) -> Operation {
        if self.state().is_incremental() {
            Operation::StartOffsets(self.topic.clone())
        } else {
            Operation::Membership(self.group().clone())
        }
    }

    fn perform(&mut self, actions: Vec<Action>) {
        self.tenure.follow(&self.identity.machine);
        for action in actions {
            self.perform_one(action);
        }
        if !self.state().is_incremental() {
            self.record_membership();
        }
    }

    /// Tells the health status and the handover whether the member is in its group.
    fn record_membership(&mut self) {
        let Identity { group, machine, .. } = &self.identity;
        if let Some((member, generation)) = machine.identity() {
            let joined = JoinedMember { id: member.to_string(), generation };
            self.cx.health.status().members.insert(group.clone(), joined);
            return;
        }

        self.cx.health.status().members.remove(group);
        let may_be_deleted = self.cx.negotiator.protocol().deletes_empty_groups();
        self.handover.end_membership(if may_be_deleted { GroupFate::MayBeRecreated } else { GroupFate::Remains });
    }

    fn request(&self) -> ClassicRequest {
        ClassicRequest::new(self)
    }

    fn perform_one(&mut self, action: Action) {
        let ticket = self.state().ticket();
        let assignment = &self.cx.delivery.assignment;
        logging::trace!(target: "cursus_consumer::group", group = %self.group(), ?action, "membership");
        match action {
            Action::Locate => self.emit(Event::Locate(ticket)),
            Action::Join { resume: None } => self.spawner.spawn(self.request().join(self.identity.id.clone(), None)),
            Action::Join { resume: Some((member, generation)) } => {
                self.spawner.spawn(self.request().join(member, Some(generation)));
            }
            Action::Sync { member, generation } => {
                self.partition_check = None;
                self.spawner.spawn(self.request().sync(member, generation));
            }
            Action::Leave { member, generation } => {
                let commits = self.commit_final_offsets();
                self.spawner.spawn(self.request().leave(member, generation, commits));
            }
            Action::Heartbeat { member, generation } => {
                self.spawner.spawn(self.request().heartbeat(member, generation));
            }
            Action::LoseAssignment(cause) => {
                self.handover.carry(assignment.lose(Some(&self.topic), cause));
                self.cx.health.status().rebalances += 1;
                self.emit(Event::Lost);
            }
            Action::ClearAssignment => {
                assignment.clear(&self.topic);
                self.emit(Event::Lost);
            }
            Action::TimeOut => {
                self.final_offsets = time_out(&self.cx, self.group(), Some(&self.topic));
                self.emit(Event::Lost);
            }
            Action::StepAside => {
                self.final_offsets = assignment.lose(Some(&self.topic), LossCause::AddedPartitions);
                self.cx.health.status().rebalances += 1;
                self.emit(Event::Lost);
            }
            Action::Prepare { partitions } => {
                let lookup = self.handover.lookup(self.resolver(), partitions, self.cx.defers_offset_reset());
                let cx = self.cx.clone();
                self.spawner.spawn(async move { Response::Starts { ticket, result: lookup.run(&cx).await } });
            }
            Action::Install => self.install(),
            Action::Refresh => self.emit(Event::Resumed),
            Action::Revalidate if !self.rules().rebalances_eagerly() => self.pending.needs_heartbeat = true,
            Action::Revalidate => self.on_fenced(LossCause::NewGeneration),
            Action::LoseAll => self.on_fenced(LossCause::UnknownMember),
            Action::BackOff => {
                let extra = if self.state().is_locating() { self.locate_delay } else { Duration::ZERO };
                let retry = Response::Request { ticket, result: Ok(Input::Retry) };
                self.spawner.after(self.backoff.next() + extra, retry);
            }
            Action::Confirmed => {
                self.cx.health.recovered(&self.operation());
                self.missing_group.clear();
                self.backoff.reset();
            }
            Action::Fail => {
                if let Some(error) = self.state().error() {
                    self.emit(Event::Failed(error.clone()));
                }
            }
            Action::Done { left: true } => {}
            Action::Done { left: false } => self.report_failed_leave(),
        }
    }

    /// Ends the assignment without waiting for the group protocol to react, so that the next poll returns no record of
    /// the lost partitions.
    fn on_fenced(&mut self, cause: LossCause) {
        let only = self.rules().has_session_per_topic().then_some(&self.topic);
        let uncommitted = self.cx.delivery.assignment.lose(only, cause);
        self.pending.fenced.get_or_insert_default().extend(uncommitted);
    }

    /// Adds the partitions whose start offsets were looked up to the assignment.
    fn install(&mut self) {
        let StartOffsets { starts, unresolved } = std::mem::take(&mut self.prepared);
        if starts.is_empty() && self.state().is_classic() {
            logging::info!(
                target: "cursus_consumer::group",
                group = %self.group(),
                "nothing is assigned: the group has more members than partitions, so this one is a standby"
            );
        }

        self.cx.delivery.assignment.install(&self.topic, &starts, self.info(), self.state().is_incremental());
        if self.is_suspended {
            self.cx.delivery.flow.set_suspended(&self.topic, true);
        }

        self.pending.installing.clear();
        self.pending.has_changed = true;
        self.emit(Event::Assigned(unresolved));
    }
}

/// Takes the uncommitted offsets of the members that a broker has fenced. Returns `None` if none was fenced.
pub(super) fn take_fenced(members: &mut [&mut TopicMember]) -> Option<OffsetMap> {
    let mut uncommitted: Option<OffsetMap> = None;
    for member in members {
        if let Some(offsets) = member.pending.fenced.take() {
            uncommitted.get_or_insert_default().extend(offsets);
        }
    }
    uncommitted
}
