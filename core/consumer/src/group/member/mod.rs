//! The consumer's group membership for one topic. Feeds events to the membership state machine, and performs the
//! actions that it returns, such as sending requests.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use cursus_wire::command::{Heartbeat, JoinGroup, LeaveGroup, SyncGroup};
use cursus_wire::{BrokerError, Group, GroupMetadata, Meaning, Member, Topic};
use futures_util::{FutureExt, future::BoxFuture, future::join_all};
use tokio::time::{Duration, Instant, sleep, timeout};
use tokio_util::sync::{CancellationToken, DropGuard};

use super::added_partitions;
use super::errors::{classify, is_superseded, multi_topic};
use super::expiry::SessionExpiry;
use super::lookup::{JoinError, Kind, LookupPurpose, lookup};
use super::membership::{Action, Event as Input, Membership, MembershipFailure};
use crate::context::{Context, Spawner};
use crate::error::Error;
use crate::offsets::{GroupOffsets, Handover, OffsetResolver, QueryClient, ResetError, Starts, is_fencing};
use crate::protocol::{Fencing, scratch_group};
use crate::transport::{Coordinator, RequestError};
use crate::types::{OffsetMap, TopicPartition, listed};
use crate::{backoff::Backoff, batch::MemberInfo, delivery::Refetch, health::Operation, metadata::LogClient};

/// How long "group not found" is retried before the consumer joins as a new member. A restarted coordinator reports
/// that error while it replays its log, and joining then would end a valid assignment and leave the old member id in
/// the group. The value is twice the longest replay observed.
const GROUP_MISSING_GRACE: Duration = Duration::from_secs(30);

/// How long "group not found" is retried if the coordinator has a distinct error for its recovery. Such a coordinator
/// wrongly reports a missing group only to a request that races with its startup.
pub(super) const SHORT_GROUP_MISSING_GRACE: Duration = Duration::from_secs(3);

/// How long a leaving member waits for its final commits.
const FINAL_COMMIT_TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) enum Response {
    Request(u64, Result<Input, JoinError>),
    /// The lookup before a join has found a multi-topic group. The number is the join request's ticket, which
    /// identifies outdated responses.
    MultiTopic(u64),
    Heartbeat((Member, u64), Result<(), RequestError>),
    Starts(u64, Result<(Starts, BTreeSet<u32>), ResetError>),
    FetchersStopped,
    FinalCommitsEnded,
    /// The check for added partitions has ended, with the fatal error if it found any.
    PartitionsChecked(Option<Error>),
}

/// A notification from a `TopicMember` to the topic's other components, which fetch, commit and look up metadata.
pub(crate) enum Event {
    /// Check that the topic exists, then call [`TopicMember::on_located`] with this ticket.
    Locate(u64),
    /// The coordinator does not know the topic. Find out whether it has been deleted.
    TopicDenied,
    /// Partitions were added to the assignment and can be fetched. The set holds those that have no start offset yet.
    Assigned(BTreeSet<u32>),
    /// Delivery of these partitions has stopped. Commit and release them by the deadline.
    Revoke(BTreeSet<TopicPartition>, Instant),
    /// The assignment has ended. Stop its fetchers and call [`TopicMember::await_fetchers`].
    Lost,
    /// The membership has ended, so any pending revocations must be discarded.
    Evicted,
    /// The membership was resumed after a lost connection, so the committed offsets may have changed.
    Resumed,
    /// These processed offsets can no longer be committed.
    Uncommitted(OffsetMap),
    Failed(Error),
}

/// The group, member id and kind of membership with which the consumer reads one topic. The group protocol chooses
/// them.
#[derive(Clone)]
pub(crate) struct Identity {
    pub(super) group: Group,
    /// The member id to join with. It has a random suffix, because the four digits that the broker appends can collide.
    pub(super) id: Member,
    pub(super) coordinator: Arc<Coordinator>,
    pub(super) machine: Membership,
    pub(super) fencing: Fencing,
    pub(super) expiry: SessionExpiry,
}

impl Identity {
    /// Creates the identity of a classic member of `group`. If `group` is `None`, the identity is for a manual
    /// assignment: it gets a unique group name and never commits.
    pub(crate) fn new(cx: &Context, group: Option<Group>) -> Self {
        let id = format!("{}-{:016x}", cx.settings.consumer_id(), cx.environment.randomness.next_u64());
        let id = Member::new(id).expect("the consumer id was validated");
        let machine = if group.is_some() { Membership::new() } else { Membership::manual(id.clone()) };
        let group = group.unwrap_or_else(|| Group::new(id.as_str()).expect("a member id is a valid group name"));
        let coordinator = Arc::new(Coordinator::new(group.clone(), cx.pool.clone(), cx.health.clone()));
        Self { group, id, coordinator, machine, fencing: Fencing::Generation, expiry: SessionExpiry::default() }
    }

    /// Changes the kind of membership to the one that `fencing` belongs to. A classic member sends its own join
    /// requests; for any other kind, the group protocol sends them.
    pub(super) fn with(mut self, fencing: Fencing) -> Self {
        let is_classic = matches!(fencing, Fencing::Generation);
        self.machine.replace(if is_classic { Membership::new() } else { Membership::incremental(self.id.clone()) });
        Self { fencing, ..self }
    }

    pub(crate) fn queries(&self, cx: &Arc<Context>, topic: &Topic) -> QueryClient {
        let logs = LogClient {
            pool: Arc::clone(&cx.pool),
            topic: topic.clone(),
            isolation: cx.settings.isolation(),
            member: self.id.clone(),
            negotiator: Arc::clone(&cx.negotiator),
            scratch_group: scratch_group(&self.group, &self.id),
        };
        let (coordinator, group) = (self.coordinator.clone(), self.group.clone());
        QueryClient {
            cx: cx.clone(),
            coordinator,
            group,
            logs,
            may_be_missing: self.machine.identity().is_none_or(|(_, generation)| generation == 0),
        }
    }
}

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
    /// The start offsets that were looked up, and the partitions that have none yet. Kept until the assignment takes
    /// effect.
    prepared: (Starts, BTreeSet<u32>),
    /// The current member id and generation, and a token that is cancelled when either changes. Cancelling the token
    /// withdraws the commits that have not been sent.
    tenure: (Option<(Member, u64)>, CancellationToken),
    backoff: Backoff,
    locate_delay: Duration,
    group_missing_since: Option<Instant>,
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
            pending: PendingWork::default(),
            is_unsubscribed: false,
            is_suspended: false,
            final_offsets: OffsetMap::new(),
            final_commits_in_flight: 0,
            session_backoff: None,
            partition_check: None,
            events: VecDeque::new(),
            prepared: Default::default(),
            tenure: Default::default(),
            locate_delay: Duration::ZERO,
            group_missing_since: None,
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

    pub(crate) fn queries(&self) -> QueryClient {
        self.identity.queries(&self.cx, &self.topic)
    }

    /// Returns a client that fetches and commits offsets as this member, or `None` if the consumer is not currently in
    /// a group.
    pub(crate) fn offsets(&self) -> Option<GroupOffsets> {
        let (member, generation) = self.state().identity().filter(|_| !self.state().is_manual())?;
        Some(GroupOffsets {
            protocol: self.cx.negotiator.protocol(),
            coordinator: self.coordinator().clone(),
            topic: self.topic.clone(),
            group: self.group().clone(),
            member: member.clone(),
            generation,
            ended: self.tenure.1.clone(),
            fencing: self.identity.fencing.clone(),
        })
    }

    pub(crate) fn resolver(&self) -> OffsetResolver {
        let (reset, spelling) = (self.cx.settings.reset(), self.cx.settings.spelling());
        let is_new_topic = self.cx.delivery.subscription.was_found_later(&self.topic);
        OffsetResolver { reset, spelling, is_new_topic, logs: self.queries().logs, offsets: self.offsets() }
    }

    pub(crate) fn fencing(&self) -> &Fencing {
        &self.identity.fencing
    }

    fn info(&self) -> Option<MemberInfo> {
        let GroupOffsets { group, topic, member, generation, fencing, .. } = self.offsets()?;
        let (group, topic, member) = (group.to_string(), topic.to_string(), member.to_string());
        Some(MemberInfo {
            metadata: GroupMetadata { group, topic, member, generation },
            ownership: fencing.ownership(),
        })
    }

    /// Updates the member id, generation and ownership tokens that are attached to the batches that polls return.
    pub(super) fn publish_metadata(&self) {
        self.info().into_iter().for_each(|info| self.cx.delivery.assignment.update_member(&self.topic, info));
    }

    /// Restarts this `TopicMember` with another kind of membership (classic or cooperative). It must have no
    /// partitions.
    pub(super) fn switch(&mut self, fencing: Fencing) {
        self.cx.delivery.assignment.clear(&self.topic);
        (self.identity, self.pending) = (self.identity.clone().with(fencing), PendingWork::default());
        self.handle(Input::Start);
    }

    /// Adds partitions that the group protocol has assigned, and starts to look up their start offsets. The current
    /// partitions keep running.
    pub(super) fn assign(&mut self, partitions: Vec<u32>) {
        self.pending.installing.extend(partitions);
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
        if unwanted.range(range.clone()).filter(|name| self.pending.installing.remove(&name.partition)).count() > 0 {
            self.assign(Vec::new());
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
        self.identity.expiry.get().filter(|_| !self.is_suspended)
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
            Response::Request(ticket, Ok(input)) => self.respond(ticket, input),
            Response::Starts(ticket, _) if ticket != self.state().ticket() => {}
            Response::Starts(ticket, Ok(prepared)) => {
                self.events.push_back(Event::Uncommitted(self.handover.complete(&prepared.0)));
                self.prepared = prepared;
                self.respond(ticket, Input::Prepared);
            }
            Response::MultiTopic(ticket) if self.cx.settings.detects_multi_topic_group() => {
                self.pending.actual_kind = Some(Kind::MultiTopic);
                self.respond(ticket, Input::Failed(MembershipFailure::UnknownMember));
            }
            Response::MultiTopic(ticket) => {
                self.respond(ticket, Input::Failed(multi_topic(&self.cx.settings, self.group())));
            }
            Response::Request(ticket, Err(JoinError::Fatal(error)))
            | Response::Starts(ticket, Err(ResetError::Fatal(error))) => {
                self.respond(ticket, Input::Failed(MembershipFailure::Fatal(error)));
            }
            Response::Request(ticket, Err(JoinError::Request(error)))
            | Response::Starts(ticket, Err(ResetError::Request(error))) => {
                if self.may_join_any_kind() && error.means(&Meaning::Transient) {
                    self.check_partitions();
                }
                self.check_topic(&error);
                let (reason, failure) = (error.to_string(), self.classify(error));
                let actions = self.identity.machine.on_response(ticket, Input::Failed(failure));
                if actions.contains(&Action::BackOff) && self.pending.actual_kind.is_none() {
                    self.cx.health.failed(self.operation(), &reason);
                }
                self.last_error = Some(reason);
                self.perform(actions);
            }
            Response::Heartbeat(sender, result) => {
                self.identity.machine.end_heartbeat();
                self.on_result(sender, result);
            }
            Response::PartitionsChecked(error) => {
                self.partition_check = None;
                self.events.extend(error.map(Event::Failed));
            }
            Response::FinalCommitsEnded => self.final_commits_in_flight -= 1,
            Response::FetchersStopped => {
                self.pending.has_changed = true;
                self.handle(Input::Stopped);
            }
        }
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
            let check = added_partitions::check(self.queries(), matches!(self.fencing(), Fencing::Tokens(_)));
            let cancellation = CancellationToken::new();
            self.partition_check = Some(cancellation.clone().drop_guard());
            let check = cancellation.run_until_cancelled_owned(check);
            self.spawner.spawn(check.map(|error| Response::PartitionsChecked(error.flatten())));
        }
    }

    /// Has the topic looked up if `error` denies it. A member that is joining has no fetcher to notice a deletion.
    pub(super) fn check_topic(&mut self, error: &RequestError) {
        if error.means(&Meaning::TopicNotFound) {
            self.events.push_back(Event::TopicDenied);
        }
    }

    /// Handles the result of the check that the topic exists. After a failure, `extra_delay` is added to the backoff
    /// before the next check.
    pub(crate) fn on_located(&mut self, ticket: u64, result: Result<(), RequestError>, extra_delay: Duration) {
        self.locate_delay = extra_delay;
        let input = result.map_or_else(|error| Input::Failed(self.classify(error)), |()| Input::Located);
        self.respond(ticket, input);
    }

    /// Handles the result of a heartbeat or offset request that was sent as this member and generation.
    pub(crate) fn on_result(&mut self, (member, generation): (Member, u64), result: Result<(), RequestError>) {
        match result.map_err(|error| self.classify(error)) {
            Ok(()) => self.handle(Input::Alive { member, generation }),
            Err(failure) => self.handle(Input::Fenced { member, generation, failure }),
        }
    }

    /// Handles the error response to a cancelled request. Only a generation mismatch that names a newer generation is
    /// acted on: a former coordinator reports every member as unknown, and joining again because of that would leave
    /// the old member id in the group, holding partitions.
    pub(crate) fn on_late_error(&mut self, error: &BrokerError) {
        let Some((member, generation)) = self.state().identity() else { return };
        if is_superseded(self.group(), member, generation, error) {
            self.on_result((member.clone(), generation), Err(RequestError::Broker(error.clone())));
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
        self.final_offsets.extend(uncommitted.into_iter().filter(|_| self.is_unsubscribed));
        self.pending.has_changed = true;
        // In a classic group, these offsets are committed just before LEAVE_GROUP. In a cooperative group they must be
        // committed here, because the `GroupSession` leaves the group only after this `TopicMember` has been removed.
        if !self.final_offsets.is_empty() && matches!(self.fencing(), Fencing::Tokens(_)) {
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
        std::mem::take(&mut self.tenure.1).cancel();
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

    /// Whether this `TopicMember` can be removed: its topic was unsubscribed, and the group protocol needs nothing more
    /// from it.
    pub(crate) fn is_finished(&self) -> bool {
        self.is_unsubscribed && self.state().has_ended() && self.pending.fenced.is_none() && !self.has_final_commits()
    }

    /// Returns a future that commits `final_offsets`.
    pub(super) fn commit_final_offsets(&mut self) -> BoxFuture<'static, ()> {
        let (offsets, client, cx) = (std::mem::take(&mut self.final_offsets), self.offsets(), self.cx.clone());
        Box::pin(async move {
            let Some(mut client) = client else { return };
            if !matches!(client.fencing, Fencing::Generation) {
                // Use a new cancellation token: the caller may call `evict` next, which cancels the current one and
                // would withdraw these commits.
                client.ended = CancellationToken::new();
            }
            let offsets: Vec<_> = offsets.iter().map(|(name, offset)| (name.partition, *offset)).collect();
            let _ = timeout(FINAL_COMMIT_TIMEOUT, commit_all(&cx, &client, &offsets)).await;
        })
    }

    pub(super) fn report_failed_leave(&self) {
        if let Some((member, _)) = self.state().identity().filter(|_| self.state().is_classic()) {
            let reason = self.coordinator().last_failure().or_else(|| self.last_error.clone());
            report_failed_leave(&self.cx, self.group(), member, reason.as_deref());
        }
    }

    fn classify(&mut self, error: RequestError) -> MembershipFailure {
        if !matches!(error, RequestError::Broker(_)) {
            // An unreachable coordinator may be restarting, so the grace period for "group not found" starts over.
            self.group_missing_since = None;
        }
        let is_cooperative = matches!(&error, RequestError::Broker(error) if error.requires_cooperative_protocol());
        if is_cooperative && self.cx.settings.detects_cooperative_group() {
            self.pending.actual_kind = Some(Kind::Cooperative);

            return MembershipFailure::UnknownMember;
        }
        if error.means(&Meaning::NotOwner) && matches!(self.fencing(), Fencing::Tokens(_)) {
            self.pending.needs_heartbeat = true;
        }
        if !error.means(&Meaning::GroupNotFound) {
            return classify(error, self.group(), &self.topic, &self.cx.settings.spelled("group_protocol"));
        }
        let reports_recovery = self.cx.negotiator.protocol().reports_recovery();
        let grace = if reports_recovery { SHORT_GROUP_MISSING_GRACE } else { GROUP_MISSING_GRACE };
        if self.group_missing_since.get_or_insert_with(Instant::now).elapsed() < grace {
            return MembershipFailure::InTransition;
        }
        self.group_missing_since = None;
        self.handover.forget();
        MembershipFailure::UnknownMember
    }

    /// Returns the operation under which this member's failures appear in the health status. A cooperative, multi-topic
    /// or subscription protocol reports membership failures itself, which leaves only the start offset lookup.
    fn operation(&self) -> Operation {
        match self.state().is_incremental() {
            true => Operation::StartOffsets(self.topic.clone()),
            false => Operation::Membership(self.group().clone()),
        }
    }

    fn perform(&mut self, actions: Vec<Action>) {
        let tenure = self.state().tenure().map(|(member, generation)| (member.clone(), generation));
        if tenure != self.tenure.0 {
            std::mem::replace(&mut self.tenure, (tenure, CancellationToken::new())).1.cancel();
        }
        actions.into_iter().for_each(|action| self.perform_one(action));
        let Identity { group, machine, .. } = &self.identity;
        let status = || self.cx.health.status();
        match machine.identity() {
            _ if machine.is_incremental() => {}
            Some((member, generation)) => _ = status().members.insert(group.clone(), (member.to_string(), generation)),
            None => {
                status().members.remove(group);
                self.handover.end_membership(self.cx.negotiator.protocol().deletes_empty_groups());
            }
        }
    }

    fn request(&self, request: impl Future<Output = Result<Input, RequestError>> + Send + 'static) {
        let ticket = self.state().ticket();
        self.spawner.spawn(request.map(move |result| Response::Request(ticket, result.map_err(Into::into))));
    }

    fn perform_one(&mut self, action: Action) {
        let (topic, group, coordinator) = (self.topic.clone(), self.group().clone(), self.coordinator().clone());
        let (ticket, assignment) = (self.state().ticket(), &self.cx.delivery.assignment);
        let (cx, expiry) = (self.cx.clone(), self.identity.expiry.clone());
        tracing::trace!(target: "cursus_consumer::group", %group, ?action, "membership");
        match action {
            Action::Locate => self.emit(Event::Locate(ticket)),
            Action::Join { resume } => {
                let (member, generation) = resume.unzip();
                let member = member.unwrap_or_else(|| self.identity.id.clone());
                let request = JoinGroup { topic, group, member, generation };
                let needs_lookup = cx.negotiator.protocol().has_group_kinds() || cx.settings.require_existing_group();
                self.spawner.spawn(async move {
                    let status = if needs_lookup && generation.is_none() {
                        lookup(&cx, &coordinator, LookupPurpose::SingleTopic).await
                    } else {
                        Ok(None)
                    };
                    let result = match status {
                        Ok(Some(status)) if !status.topics.is_empty() => return Response::MultiTopic(ticket),
                        Ok(_) => expiry.renew_by(&cx, coordinator.join(&request)).await.map_err(Into::into),
                        Err(error) => Err(error),
                    };
                    if result.is_ok() && generation.is_none() {
                        cx.health.sightings.on_write();
                    }
                    Response::Request(ticket, result.map(Input::Joined))
                });
            }
            Action::Sync { member, generation } => {
                self.partition_check = None;
                let request = SyncGroup { topic, group, member, generation: Some(generation) };
                self.request(async move {
                    expiry.renew_by(&cx, coordinator.call_as_member(&request)).await.map(Input::Synced)
                });
            }
            Action::Leave { member, generation } => {
                let request = LeaveGroup { topic, group, member, generation: Some(generation) };
                let commits = self.commit_final_offsets();
                self.request(async move {
                    commits.await;
                    coordinator.call_as_member(&request).await.map(|_| Input::Left)
                });
            }
            Action::Heartbeat { member, generation } => self.spawner.spawn(async move {
                let request = Heartbeat { topic, group, member: member.clone(), generation: Some(generation) };
                let result = expiry.renew_by(&cx, coordinator.call_as_member(&request)).await;
                Response::Heartbeat((member, generation), result.map(drop))
            }),
            Action::LoseAssignment => {
                self.handover.carry(assignment.lose(Some(&topic)));
                self.cx.health.status().rebalances += 1;
                self.emit(Event::Lost);
            }
            Action::ClearAssignment => {
                assignment.clear(&topic);
                self.emit(Event::Lost);
            }
            Action::TimeOut => {
                self.final_offsets = time_out(&self.cx, &group, Some(&topic));
                self.emit(Event::Lost);
            }
            Action::Prepare { partitions } => {
                let lookup = self.handover.lookup(self.resolver(), partitions, self.cx.defers_offset_reset());
                self.spawner.spawn(async move { Response::Starts(ticket, lookup.run(&cx).await) });
            }
            Action::Install => {
                let (starts, unresolved) = std::mem::take(&mut self.prepared);
                if starts.is_empty() && self.state().is_classic() {
                    tracing::info!(target: "cursus_consumer::group", %group, "nothing is assigned: the group has more members than partitions, so this one is a standby");
                }
                assignment.install(&topic, &starts, self.info(), self.state().is_incremental());
                if self.is_suspended {
                    cx.delivery.flow.set_suspended(&topic, true);
                }
                (self.pending.installing, self.pending.has_changed) = (BTreeSet::new(), true);
                self.emit(Event::Assigned(unresolved));
            }
            Action::Refresh => self.emit(Event::Resumed),
            Action::Revalidate if !self.fencing().is_eager() => self.pending.needs_heartbeat = true,
            // End the assignment here instead of waiting for the group protocol to react, so that the next poll returns
            // no record of the lost partitions.
            Action::Revalidate | Action::LoseAll => {
                let only = matches!(self.fencing(), Fencing::Tokens(_)).then_some(&topic);
                self.pending.fenced.get_or_insert_default().extend(assignment.lose(only));
            }
            Action::BackOff => {
                let extra = if self.state().is_locating() { self.locate_delay } else { Duration::ZERO };
                self.spawner.after(self.backoff.next() + extra, Response::Request(ticket, Ok(Input::Retry)));
            }
            Action::Confirmed => {
                self.cx.health.recovered(&self.operation());
                self.group_missing_since = None;
                self.backoff.reset();
            }
            Action::Fail => self.events.extend(self.identity.machine.error().cloned().map(Event::Failed)),
            Action::Done { left: true } => {}
            Action::Done { left: false } => self.report_failed_leave(),
        }
    }
}

/// Commits offsets together if possible, and otherwise one by one, so that one failure does not affect the others.
async fn commit_all(cx: &Context, client: &GroupOffsets, offsets: &[(u32, u64)]) {
    let mut backoff = cx.backoff();
    loop {
        match client.commit_together(offsets).await {
            Ok(true) => return,
            Err(error) if error.means(&Meaning::Transient) => sleep(backoff.next()).await,
            Err(error) if is_fencing(&error) => return,
            Ok(false) | Err(_) => break,
        }
    }
    join_all(offsets.iter().map(|(partition, offset)| commit_with_retries(cx, client, *partition, *offset))).await;
}

/// Commits an offset, and retries for as long as the coordinator reports a temporary error.
async fn commit_with_retries(cx: &Context, client: &GroupOffsets, partition: u32, offset: u64) {
    let mut backoff = cx.backoff();
    while client.commit(partition, offset).await.is_err_and(|error| error.means(&Meaning::Transient)) {
        sleep(backoff.next()).await;
    }
}

/// Ends the assignment of one topic, or of all, after a poll timeout. Returns the uncommitted offsets.
pub(super) fn time_out(cx: &Context, group: &Group, topic: Option<&Topic>) -> OffsetMap {
    let [setting, records] = ["max_poll_interval_ms", "max_poll_records"].map(|name| cx.settings.spelled(name));
    let limit = format!("{setting}={}", cx.settings.max_poll_interval_ms());
    tracing::warn!(target: "cursus_consumer::group", %group, limit, "poll interval exceeded; leaving the group");
    let reason =
        format!("the application did not poll for more than {limit}, so this member left group {:?}", group.as_str());
    let uncommitted = cx.delivery.assignment.time_out(topic, |stale| {
        let message = format!(
            "{reason}: records polled from {} can no longer be committed. Poll to join again; poll more often, lower {records}, \
             or raise the limit",
            listed(&stale)
        );
        Error::poll_timeout(message, stale)
    });
    cx.health.status().rebalances += 1;
    cx.health.failed(Operation::Membership(group.clone()), &reason);
    uncommitted
}

pub(super) fn report_failed_leave(cx: &Context, group: &Group, member: &Member, reason: Option<&str>) {
    let reason = reason.unwrap_or("timed out waiting for a response");
    cx.health.abandon([format!("leaving group {group}: {reason}; member {member} stays until its session expires")]);
}
