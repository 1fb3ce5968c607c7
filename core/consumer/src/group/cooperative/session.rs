//! One member's session in a cooperative group: it joins, sends heartbeats that acknowledge revoked partitions, and
//! leaves. One request is in flight at a time.

use std::sync::Arc;

use cursus_wire::command::{CooperativeHeartbeat, CooperativeJoin, CooperativeLeave, Json};
use cursus_wire::{BrokerError, Meaning, Topic, reply::Grants};
use futures_util::future::{BoxFuture, OptionFuture};
use tokio::time::Instant;

use super::{checks, ownership::Ownership};
use crate::context::{Context, Spawner};
use crate::delivery::LossCause;
use crate::error::{Error, ErrorKind, Result};
use crate::group::departure::{report_failed_leave, time_out};
use crate::group::lookup::{JoinError, check_not_closing};
use crate::group::member::{Event, Identity, TopicMember};
use crate::group::{added_partitions, errors::classify, interface::Response, membership::MembershipFailure};
use crate::transport::{RequestError, is_retryable};
use crate::{backoff::Backoff, health::JoinedMember, health::Operation, offsets::GroupFate};

/// The maximum number of attempts to leave the group while the coordinator is unreachable.
const MAX_LEAVE_ATTEMPTS: u32 = 6;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Goal {
    Member,
    /// Outside the group after a poll timeout. `rejoin` is set if the application has polled since.
    Away {
        rejoin: bool,
    },
    Closed,
}

/// The number of revocations that are ready to be acknowledged, at a revision of the group.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
struct ReadyRevocations {
    revision: u64,
    count: usize,
}

pub(super) struct GroupSession {
    cx: Arc<Context>,
    spawner: Spawner<Response>,
    identity: Identity,
    topic: Topic,
    /// Whether a join may create the group or convert it into a cooperative one. If not, the member does not join again
    /// after its session has ended, but goes back to the classic protocol.
    may_convert: bool,
    goal: Goal,
    /// The session id and the granted partitions from the coordinator's last reply. `None` outside a session.
    current: Option<Grants>,
    /// The response to a join was lost, so the group may list this member. To leave in that case, the member first
    /// repeats the join, because a leave request needs the session id and only a join returns it.
    may_have_joined: bool,
    /// Since when the coordinator has answered every join as if the group had classic members.
    refused_since: Option<Instant>,
    ownership: Ownership,
    final_commits: Option<BoxFuture<'static, ()>>,
    /// When to send the next request, apart from periodic heartbeats.
    due: Option<Instant>,
    is_in_flight: bool,
    /// The request in flight belongs to a session that has ended since, so its response must not restore the grants.
    is_outdated: bool,
    /// When the last request was sent.
    sent: Instant,
    /// The revocations that were ready at the last `reconcile`. If they change and any is ready, the session sends a
    /// heartbeat immediately to acknowledge them.
    acknowledged: ReadyRevocations,
    leave_attempts: u32,
    backoff: Backoff,
}

impl GroupSession {
    pub(super) fn new(
        cx: Arc<Context>,
        member: &mut TopicMember,
        may_convert: bool,
        spawner: Spawner<Response>,
    ) -> Self {
        Self {
            backoff: member.session_backoff.take().unwrap_or_else(|| cx.backoff()),
            cx,
            spawner,
            identity: member.identity.clone(),
            topic: member.topic.clone(),
            may_convert,
            goal: Goal::Member,
            current: None,
            may_have_joined: false,
            refused_since: None,
            ownership: Ownership::default(),
            final_commits: None,
            due: Some(Instant::now()),
            is_in_flight: false,
            is_outdated: false,
            sent: Instant::now(),
            acknowledged: ReadyRevocations::default(),
            leave_attempts: 0,
        }
    }

    fn is_outside(&self) -> bool {
        self.current.is_none() && !self.may_have_joined && !self.is_in_flight
    }

    pub(super) fn has_ended(&self) -> bool {
        self.goal == Goal::Closed && self.is_outside()
    }

    pub(super) fn into_backoff(self) -> Backoff {
        self.backoff
    }

    pub(super) fn next_request(&self) -> Option<Instant> {
        if self.is_in_flight { None } else { self.due }
    }

    pub(super) fn on_timer(&mut self, is_tick: bool) {
        if self.is_in_flight {
            return;
        }
        let is_heartbeat_due = is_tick && self.goal == Goal::Member && self.current.is_some();
        let is_due = is_heartbeat_due || self.due.is_some_and(|due| due <= Instant::now());
        if !is_due {
            return;
        }

        self.due = None;
        if self.goal == Goal::Member || !self.is_outside() {
            self.send();
        }
    }

    /// Sends the request that brings the session closer to its goal.
    fn send(&mut self) {
        let request = match (&self.current, self.leave_request()) {
            (_, Some(request)) if self.goal != Goal::Member => self.leave(request),
            (Some(current), _) => self.heartbeat(current),
            (None, _) => self.join(),
        };
        self.is_in_flight = true;
        self.sent = Instant::now();

        let id = self.identity.id.clone();
        self.spawner.spawn(async move { Response::Grants { id, result: request.await } });
    }

    fn join(&self) -> BoxFuture<'static, Result<Grants, JoinError>> {
        let Identity { group, id: member, coordinator, .. } = self.identity.clone();
        let request = CooperativeJoin { topic: self.topic.clone(), group, member };
        let cx = self.cx.clone();
        let is_first = !self.may_have_joined;
        let is_leaving = self.goal != Goal::Member;
        let may_convert = self.may_convert;

        Box::pin(async move {
            if is_first && !is_leaving {
                checks::may_join(&cx, &coordinator, may_convert).await?;
            } else if is_leaving || !may_convert || check_not_closing(&cx).is_err() {
                // An earlier join got no response, and the group may have been deleted or recreated since.
                // Repeat the join only if the group lists this member.
                checks::is_member(&coordinator, &request.member).await?;
            }

            let grants = coordinator.join(&request).await?;
            cx.health.sightings.on_write();
            Ok(grants)
        })
    }

    fn heartbeat(&self, current: &Grants) -> BoxFuture<'static, Result<Grants, JoinError>> {
        let Identity { group, id: member, coordinator, .. } = self.identity.clone();
        let acknowledgements = self.ownership.acknowledgements(current);
        let request = CooperativeHeartbeat {
            topic: self.topic.clone(),
            group,
            member,
            registration_epoch: current.registration_epoch,
            session: current.session,
            revoked: if acknowledgements.is_empty() { None } else { Some(Json(acknowledgements)) },
        };
        Box::pin(async move { Ok(coordinator.call_as_member(&request).await?) })
    }

    /// Leaves after the final commits. The result has session 0, which stands for no session.
    fn leave(&mut self, request: CooperativeLeave) -> BoxFuture<'static, Result<Grants, JoinError>> {
        let coordinator = Arc::clone(&self.identity.coordinator);
        let commits = OptionFuture::from(self.final_commits.take());
        Box::pin(async move {
            commits.await;
            let reply = coordinator.call_as_member(&request).await?;
            Ok(Grants { session: 0, ..reply })
        })
    }

    fn leave_request(&self) -> Option<CooperativeLeave> {
        let Grants { registration_epoch, session, .. } = *self.current.as_ref()?;
        Some(CooperativeLeave {
            topic: self.topic.clone(),
            group: self.identity.group.clone(),
            member: self.identity.id.clone(),
            registration_epoch,
            session,
        })
    }

    pub(super) fn on_response(
        &mut self,
        result: Result<Grants, JoinError>,
        member: Option<&mut TopicMember>,
    ) -> Result<()> {
        self.is_in_flight = false;
        if std::mem::take(&mut self.is_outdated) {
            return Ok(());
        }

        let is_refused = match &result {
            Err(JoinError::Request(RequestError::Broker(error))) => error.requires_cooperative_protocol(),
            _ => false,
        };
        if is_refused {
            self.refused_since.get_or_insert_with(Instant::now);
        } else {
            self.refused_since = None;
        }

        match result {
            Ok(reply) if reply.session == 0 => self.on_fenced(member),
            Ok(reply) => self.on_grants(reply, member),
            Err(JoinError::Request(error)) if error.means(&Meaning::NotOwner) => self.on_fenced(member),
            Err(JoinError::Request(RequestError::Withdrawn(_))) if self.current.is_none() => self.on_fenced(None),
            Err(JoinError::Request(RequestError::Broker(error))) if !self.may_convert && self.is_group_gone(&error) => {
                self.cx.health.failed(Operation::Membership(self.identity.group.clone()), &error.to_string());
                self.on_fenced(if self.current.is_some() { member } else { None });
            }
            // The group has been recreated. The next join shows whether it is classic, or was still being registered.
            Err(_) if is_refused && self.current.is_some() => self.on_fenced(member),
            Err(JoinError::Request(error)) => {
                if self.goal == Goal::Member
                    && let Some(member) = member
                {
                    member.check_topic(&error);
                    if error.means(&Meaning::Transient) {
                        member.check_partitions();
                    }
                }
                self.on_error(&error)?;
            }
            Err(JoinError::Fatal(error)) if self.goal == Goal::Member => return Err(error),
            Err(JoinError::Fatal(_)) => {}
        }
        Ok(())
    }

    /// Whether an error says that the group has been deleted, or recreated as a classic one.
    fn is_group_gone(&self, error: &BrokerError) -> bool {
        let is_deleted = error.meaning() == Meaning::GroupNotFound && self.current.is_none();
        is_deleted || error.requires_cooperative_protocol()
    }

    fn on_grants(&mut self, reply: Grants, member: Option<&mut TopicMember>) {
        checks::on_enabled(&self.cx);
        // Ignore a reply with an older group revision, because it comes from a former coordinator.
        if self.current.as_ref().is_some_and(|current| reply.revision < current.revision) {
            return;
        }

        if self.goal == Goal::Member
            && let Some(member) = member
        {
            if self.ownership.is_lost(&reply) {
                self.lose(member, LossCause::Reassigned);
            }
            member.partition_check = None;
            self.identity.expiry.renew(&self.cx, self.sent);
            member.pending.has_changed |= self.current.as_ref() != Some(&reply);
            let Identity { group, id, .. } = &self.identity;
            self.cx.health.recovered(&Operation::Membership(group.clone()));
            let joined = JoinedMember { id: id.to_string(), generation: reply.revision };
            self.cx.health.status().members.insert(group.clone(), joined);
        } else {
            self.due = Some(Instant::now());
        }

        self.backoff.reset();
        self.current = Some(reply);
        self.may_have_joined = false;
    }

    fn on_error(&mut self, error: &RequestError) -> Result<()> {
        let is_in_transition = matches!(error, RequestError::Broker(error) if is_retryable(&error.meaning()));
        let may_be_applied = match error {
            RequestError::Broker(error) => is_in_transition && error.code != "consumer_metadata_recovering",
            error => matches!(error, RequestError::Lost(_) | RequestError::Corrupt(_)),
        };
        self.may_have_joined |= self.current.is_none() && may_be_applied;
        self.due = Some(Instant::now() + self.backoff.next());
        if self.goal == Goal::Member {
            return self.on_membership_error(error);
        }

        // During a close, retryable broker errors do not count as attempts, so the leave request is retried until the
        // close deadline.
        if !is_in_transition || self.goal != Goal::Closed {
            self.leave_attempts += 1;
        }
        if self.leave_attempts >= MAX_LEAVE_ATTEMPTS {
            self.report_failed_leave();
            self.on_fenced(None);
        }
        Ok(())
    }

    /// Handles a failed join or heartbeat while the consumer wants to be in the group.
    fn on_membership_error(&mut self, error: &RequestError) -> Result<()> {
        if let RequestError::Broker(error) = error
            && let Err(fatal) = self.check_rejection(error)
        {
            self.due = None;
            self.may_have_joined = false;
            return Err(fatal);
        }

        self.cx.health.failed(Operation::Membership(self.identity.group.clone()), &error.to_string());
        if !self.may_convert && self.is_outside() {
            // End the session instead of retrying, because the group may be deleted or recreated in the meantime.
            // The classic join that follows finds out whether the group is still cooperative.
            self.goal = Goal::Closed;
        }
        Ok(())
    }

    fn check_rejection(&self, error: &BrokerError) -> Result<()> {
        let group = &self.identity.group;
        let topic = &self.topic;
        let setting = self.cx.settings.spelled("group_protocol");
        let problem = match error.code.as_str() {
            "cooperative_not_enabled" => return checks::on_disabled(&self.cx),
            _ if added_partitions::is_cause_of(error) => {
                return Err(added_partitions::error(&self.cx.settings, group, topic));
            }
            "invalid_cooperative_payload" => {
                format!("is a multi-topic group, or reads another topic than {:?}: use another group", topic.as_str())
            }
            _ if error.requires_cooperative_protocol() => {
                // The coordinator gives the same answer while another member's join is registering the group.
                if self.refused_since.is_some_and(|since| since.elapsed() < self.cx.settings.request_timeout()) {
                    return Ok(());
                }
                format!(
                    "has members that use the classic protocol: stop them all so that this consumer can convert the group to the cooperative protocol (permanently), or set {setting} to auto to join as a classic member"
                )
            }
            _ => match classify(RequestError::Broker(error.clone()), group, topic, &setting) {
                MembershipFailure::Fatal(error) => return Err(error),
                _ => return Ok(()),
            },
        };
        let message = format!("group {:?} {problem} ({error})", group.as_str());
        Err(Error::from_broker(ErrorKind::GroupTopicMismatch, message, error.clone()))
    }

    /// Ends the group session and drops its partitions as lost. If the consumer should still be in the group, it joins
    /// again after a backoff or, without `may_convert`, goes back to the classic protocol.
    pub(super) fn on_fenced(&mut self, member: Option<&mut TopicMember>) {
        self.is_outdated |= self.is_in_flight && self.current.is_some() && self.goal == Goal::Member;
        if self.goal == Goal::Member
            && let Some(member) = member
        {
            self.lose(member, LossCause::UnknownMember);
            self.cx.health.status().members.remove(&self.identity.group);
        }

        self.current = None;
        self.may_have_joined = false;
        self.leave_attempts = 0;
        if matches!(self.goal, Goal::Member | Goal::Away { rejoin: true }) {
            self.goal = if self.may_convert { Goal::Member } else { Goal::Closed };
            self.due = Some(Instant::now() + self.backoff.next());
        }
    }

    /// Drops all partitions as lost, and reports their uncommitted offsets. These are not kept for a later assignment,
    /// because a commit needs the ownership token under which the records were fetched.
    fn lose(&mut self, member: &mut TopicMember, cause: LossCause) {
        let mut uncommitted = member.pending.fenced.take().unwrap_or_default();
        self.cx.delivery.subscription.set_rebalancing(true);
        uncommitted.extend(self.cx.delivery.assignment.lose(Some(&self.topic), cause));
        self.cx.health.status().rebalances += 1;
        self.evict(member);
        member.emit(Event::Uncommitted(uncommitted));
    }

    fn evict(&mut self, member: &mut TopicMember) {
        self.ownership = Ownership::default();
        member.evict();
        member.handover.end_membership(GroupFate::MayBeRecreated);
        member.pending.has_changed = true;
    }

    /// Returns true while the member is joining, or a partition is being added to its assignment or revoked.
    pub(super) fn reconcile(&mut self, member: &mut TopicMember) -> bool {
        if member.pending.fenced.is_some() {
            self.on_fenced(Some(member));
            member.pending.fenced = None;
        }
        let current = match &self.current {
            Some(current) if self.goal == Goal::Member => current,
            _ => return !member.is_unsubscribed,
        };

        // Release no partition while final commits are in flight: acknowledging its revocation would invalidate the
        // ownership token that those commits carry.
        if !member.has_final_commits() && member.pending.has_changed {
            member.pending.has_changed = false;
            self.ownership.reconcile(&self.cx, current, member);

            let count = self.ownership.acknowledgements(current).len();
            let ready = ReadyRevocations { revision: current.revision, count };
            member.pending.needs_heartbeat |= count > 0 && ready != self.acknowledged;
            self.acknowledged = ready;
        }
        if std::mem::take(&mut member.pending.needs_heartbeat) {
            self.due.get_or_insert_with(Instant::now);
        }

        let is_revoking = current.grants.iter().any(|grant| grant.acknowledgement().is_some());
        is_revoking || !member.pending.installing.is_empty()
    }

    pub(super) fn on_poll_timeout(&mut self, member: &mut TopicMember) {
        if self.goal == Goal::Member && !self.ownership.is_empty() {
            member.final_offsets = time_out(&self.cx, &self.identity.group, Some(&self.topic));
            self.final_commits = Some(member.commit_final_offsets());
            self.evict(member);
            self.cx.health.status().members.remove(&self.identity.group);
            self.goal = Goal::Away { rejoin: false };
            self.due = Some(Instant::now());
        }
    }

    pub(super) fn rejoin(&mut self) {
        if let Goal::Away { rejoin } = &mut self.goal {
            *rejoin = true;
            if self.is_outside() {
                self.on_fenced(None);
            }
        }
    }

    pub(super) fn close(&mut self) {
        if self.goal != Goal::Closed {
            self.goal = Goal::Closed;
            self.due = Some(Instant::now());
            self.leave_attempts = 0;
        }
    }

    /// Removes an unsubscribed topic's group from the consumer's health status, unless the consumer has joined that
    /// group again as a new member.
    pub(super) fn dispose(self) {
        let Identity { group, id, .. } = &self.identity;
        let has_rejoined = self.cx.health.status().members.get(group).is_some_and(|member| member.id != id.as_str());
        if !has_rejoined {
            self.cx.health.forget_group(group);
        }
    }

    pub(super) fn report_failed_leave(&self) {
        let Identity { group, id, coordinator, .. } = &self.identity;
        if self.goal == Goal::Closed && self.current.is_some() {
            report_failed_leave(&self.cx, group, id, coordinator.last_failure().as_deref());
        }
    }

    pub(super) fn leave_nowait(&self) {
        if let Some(request) = self.leave_request() {
            self.identity.coordinator.send(&request);
        }
    }
}
