//! Multi-topic groups: one eager membership for a fixed set of topics. The classic state machine runs once for the
//! group, and its assignment is split among the `TopicMember`s, one per topic.

mod registration;

use std::{collections::BTreeMap, sync::Arc};

use cursus_wire::command::{Heartbeat, LeaveGroup, MultiTopicJoin, MultiTopicSync};
use cursus_wire::reply::{Assignment, TopicAssignment};
use cursus_wire::{BrokerError, Group, Meaning, Member, Topic};
use futures_util::future::{BoxFuture, FutureExt, join_all};

use super::departure::{report_failed_leave, time_out};
use super::errors::{MissingGroup, SHORT_GROUP_MISSING_GRACE, classify, is_superseded};
use super::interface::{Change, GroupProtocol, Members, MultiTopicReply as Reply, Registration, Response};
use super::lookup::{JoinError, Kind, unsupported};
use super::member::{Event, Identity, take_fenced};
use super::membership::{Action, Input, MembershipFailure};
use crate::context::{Context, Spawner};
use crate::delivery::LossCause;
use crate::health::{JoinedMember, Operation};
use crate::{backoff::Backoff, protocol::Fencing, transport::RequestError, types::take_topic};
use crate::{error::Result, offsets::GroupFate};

pub(super) struct MultiTopic {
    cx: Arc<Context>,
    spawner: Spawner<Response>,
    identity: Identity,
    registration: Option<Registration>,
    /// The assignment from the last SYNC_GROUP, kept until it has been passed on to the `TopicMember`s.
    target: Option<BTreeMap<Topic, Vec<u32>>>,
    must_check_subscription: bool,
    final_commits: Vec<BoxFuture<'static, ()>>,
    backoff: Backoff,
    missing_group: MissingGroup,
}

impl MultiTopic {
    pub(super) fn start(cx: Arc<Context>, group: Group, spawner: Spawner<Response>) -> Self {
        let identity = Identity::new(&cx, Some(group));
        let backoff = cx.backoff();
        let mut group = Self {
            cx,
            spawner,
            identity,
            registration: None,
            target: None,
            must_check_subscription: false,
            final_commits: Vec::new(),
            backoff,
            missing_group: MissingGroup::default(),
        };
        group.handle(Input::Start, &mut []);
        group
    }

    /// Returns one of the group's topics, because heartbeats and leave requests must name one. Returns `*` until the
    /// topics are known.
    fn any_topic(&self) -> Topic {
        let topic = self.registration.as_ref().and_then(|registration| registration.topics.first().cloned());
        topic.unwrap_or_else(|| Topic::new("*").expect("a wildcard is a valid name"))
    }

    fn classify(&mut self, error: RequestError) -> MembershipFailure {
        if error.means(&Meaning::GroupNotFound) {
            let is_gone = self.missing_group.on_denial() >= SHORT_GROUP_MISSING_GRACE;
            return if is_gone { MembershipFailure::UnknownMember } else { MembershipFailure::InTransition };
        }
        classify(error, &self.identity.group, &self.any_topic(), &self.cx.settings.spelled("group_protocol"))
    }

    fn handle(&mut self, input: Input, members: &mut Members) {
        let mut immediate = Vec::new();
        for action in self.identity.machine.on(input) {
            if let Some(input) = self.perform(action, members) {
                immediate.push(input);
            }
        }
        for input in immediate {
            self.handle(input, members);
        }

        if self.identity.machine.identity().is_none() {
            // Outside the group, give up the uncommitted offsets (`Event::Uncommitted`) instead of keeping them for the
            // next assignment. An empty group with only one topic is deleted with that topic, and committing the
            // offsets to a recreated topic would skip records.
            for member in members.iter_mut() {
                let uncommitted = member.handover.take_carried();
                member.emit(Event::Uncommitted(uncommitted));
                member.handover.end_membership(GroupFate::MayBeRecreated);
            }
        }

        let Identity { group, machine, .. } = &self.identity;
        let mut status = self.cx.health.status();
        match machine.identity() {
            Some((id, generation)) => {
                status.members.insert(group.clone(), JoinedMember { id: id.to_string(), generation })
            }
            None => status.members.remove(group),
        };
    }

    fn request(&self, request: impl Future<Output = Result<Reply, JoinError>> + Send + 'static) {
        let ticket = self.identity.machine.ticket();
        self.spawner.spawn(request.map(move |result| Response::MultiTopic { ticket, result }));
    }

    /// Performs an action of the group's state machine. Returns the resulting input if the action completes
    /// immediately. Checking that the topics exist, stopping fetchers and looking up start offsets complete immediately
    /// here, because each `TopicMember` does them for its own topic.
    fn perform(&mut self, action: Action, members: &mut Members) -> Option<Input> {
        match action {
            Action::Locate => return Some(Input::Located),
            Action::Prepare { .. } => return Some(Input::Prepared),
            Action::Join { resume: None } => self.join(self.identity.id.clone(), None),
            Action::Join { resume: Some((member, generation)) } => self.join(member, Some(generation)),
            Action::Sync { member, generation } => self.sync(member, generation),
            Action::Leave { member, generation } => self.send_leave(member, generation),
            Action::Heartbeat { member, generation } => self.send_heartbeat(member, generation),
            Action::BackOff => {
                let delay = tokio::time::sleep(self.backoff.next());
                self.request(delay.map(|()| Ok(Reply::RetryDue)));
            }
            Action::LoseAssignment(cause) => {
                self.lose_assignment(cause, members);
                return Some(Input::Stopped);
            }
            Action::TimeOut => {
                self.time_out(members);
                return Some(Input::Stopped);
            }
            Action::Confirmed => {
                self.cx.health.recovered(&Operation::Membership(self.identity.group.clone()));
                self.missing_group.clear();
                self.backoff.reset();
            }
            Action::Refresh => {
                for member in members {
                    member.emit(Event::Resumed);
                }
            }
            Action::Done { left: false } => self.report_member(),
            _ => {}
        }
        None
    }

    /// Resumes the membership of `generation`, or joins as a new member if that is `None`.
    fn join(&self, member: Member, generation: Option<u64>) {
        let Identity { group, coordinator, expiry, .. } = self.identity.clone();
        let cx = self.cx.clone();
        let known = if generation.is_some() { self.registration.clone() } else { None };
        self.request(async move {
            let registration = match known {
                Some(registration) => {
                    // Find the current coordinator, which the join cannot do.
                    coordinator.status().await?;
                    registration
                }
                None => registration::verify(&cx, &coordinator).await?,
            };

            let request = MultiTopicJoin { group, member, generation };
            let assignment = expiry.renew_by(&cx, coordinator.join(&request)).await?;
            Ok(Reply::Joined(registration, assignment))
        });
    }

    fn sync(&self, member: Member, generation: u64) {
        let Identity { group, coordinator, expiry, .. } = self.identity.clone();
        let cx = self.cx.clone();
        let request = MultiTopicSync { group, member, generation };
        self.request(async move {
            let assignment = expiry.renew_by(&cx, coordinator.call_as_member(&request)).await?;
            Ok(Reply::Synced(assignment))
        });
    }

    fn send_heartbeat(&self, member: Member, generation: u64) {
        let Identity { group, coordinator, expiry, .. } = self.identity.clone();
        let cx = self.cx.clone();
        let request =
            Heartbeat { topic: self.any_topic(), group, member: member.clone(), generation: Some(generation) };
        self.spawner.spawn(async move {
            let result = expiry.renew_by(&cx, coordinator.call_as_member(&request)).await;
            Response::Heartbeat { member, generation, result: result.map(drop) }
        });
    }

    fn send_leave(&mut self, member: Member, generation: u64) {
        let Identity { group, coordinator, .. } = self.identity.clone();
        let request = LeaveGroup { topic: self.any_topic(), group, member, generation: Some(generation) };
        let commits = join_all(std::mem::take(&mut self.final_commits));
        self.request(async move {
            commits.await;
            coordinator.call_as_member(&request).await?;
            Ok(Reply::Left)
        });
    }

    /// Ends the assignment of all topics, and keeps their uncommitted offsets for the next one.
    fn lose_assignment(&self, cause: LossCause, members: &mut Members) {
        self.cx.delivery.subscription.set_rebalancing(true);
        self.cx.health.status().rebalances += 1;

        let mut uncommitted = self.cx.delivery.assignment.lose(None, cause);
        uncommitted.extend(take_fenced(members).unwrap_or_default());

        for member in members {
            let earlier = member.evict();
            member.handover.carry(earlier);
            member.handover.carry(take_topic(&mut uncommitted, &member.topic));
        }
    }

    /// Ends the assignment of all topics after a poll timeout, and prepares the commits that precede the leave request.
    fn time_out(&mut self, members: &mut Members) {
        self.cx.delivery.subscription.set_rebalancing(true);
        let mut uncommitted = time_out(&self.cx, &self.identity.group, None);
        for member in members {
            member.final_offsets = take_topic(&mut uncommitted, &member.topic);
            self.final_commits.push(member.commit_final_offsets());
            member.evict();
        }
    }

    fn on_reply(&mut self, result: Result<Reply, JoinError>) -> Input {
        let membership = |TopicAssignment { generation, member, resumed, .. }| Assignment {
            generation,
            member,
            partitions: Vec::new(),
            resumed,
        };
        match result {
            Ok(Reply::Joined(registration, assignment)) => {
                self.cx.set_registered(&registration.topics);
                self.registration = Some(registration);
                self.must_check_subscription = true;
                Input::Joined(membership(assignment))
            }
            Ok(Reply::Synced(mut assignment)) => {
                self.target = Some(std::mem::take(&mut assignment.partitions));
                Input::Synced(membership(assignment))
            }
            Ok(Reply::Left) => Input::Left,
            Ok(Reply::RetryDue) => Input::Retry,
            Err(JoinError::Fatal(error)) => Input::Failed(MembershipFailure::Fatal(error)),
            Err(JoinError::Request(error)) => {
                let reason = error.to_string();
                let failure = self.classify(error);
                if matches!(failure, MembershipFailure::Retryable | MembershipFailure::InTransition) {
                    self.cx.health.failed(Operation::Membership(self.identity.group.clone()), &reason);
                }
                Input::Failed(failure)
            }
        }
    }

    /// Ends the assignment and sends SYNC_GROUP again. The response reveals the current generation, or that the member
    /// has expired.
    fn resync(&mut self, members: &mut Members) {
        if let Some((id, generation)) = self.identity.machine.identity() {
            let failure = MembershipFailure::GenerationMismatch { current: generation };
            self.handle(Input::RequestFailed { member: id.clone(), generation, failure }, members);
        }
    }

    fn resync_if_fenced(&mut self, members: &mut Members) {
        if members.iter().any(|member| member.pending.fenced.is_some()) {
            self.resync(members);
            for member in members {
                member.pending.fenced = None;
            }
        }
    }

    /// Passes each topic's partitions in the group's new assignment to that topic's `TopicMember`.
    fn distribute_assignment(&mut self, members: &mut Members) {
        if !self.identity.machine.is_assigned() {
            return;
        }
        let Some((id, generation)) = self.identity.machine.identity() else { return };
        let Some(Registration { epoch, .. }) = self.registration else { return };
        let Some(mut target) = self.target.take() else { return };

        for member in members {
            member.identity.machine.set_identity(id.clone(), generation);
            member.identity.fencing = Fencing::Registration(epoch);
            member.assign(target.remove(&member.topic).unwrap_or_default());
        }
    }

    fn report_member(&self) {
        let Identity { group, coordinator, machine, .. } = &self.identity;
        if let Some((id, _)) = machine.identity() {
            report_failed_leave(&self.cx, group, id, coordinator.last_failure().as_deref());
        }
    }
}

impl GroupProtocol for MultiTopic {
    fn identity(&self, _: &Topic) -> Option<Identity> {
        Some(self.identity.clone().with(Fencing::Registration(None)))
    }

    fn on_subscription_changed(&mut self) {
        self.must_check_subscription = true;
    }

    fn heartbeat(&mut self, is_tick: bool, members: &mut Members) {
        if is_tick {
            self.handle(Input::HeartbeatDue, members);
        }
    }

    fn on_response(&mut self, response: Response, members: &mut Members) -> Result<Option<Change>> {
        let input = match response {
            Response::MultiTopic { ticket, result } if ticket == self.identity.machine.ticket() => {
                self.on_reply(result)
            }
            Response::Heartbeat { member, generation, result } => {
                self.identity.machine.end_heartbeat();
                match result {
                    Ok(()) => Input::Alive { member, generation },
                    Err(error) => Input::RequestFailed { member, generation, failure: self.classify(error) },
                }
            }
            _ => return Ok(None),
        };
        self.handle(input, members);
        if let Some(error) = self.identity.machine.error() {
            return Err(error.clone());
        }

        // With `topic_glob`, the topics are known only after the first join. Subscribe to them, and return
        // `Change::Protocol` so that the engine creates a `TopicMember` for each.
        let awaits_topics = members.is_empty() && self.cx.settings.topic_glob().is_some();
        if awaits_topics && let Some(registration) = &self.registration {
            self.cx.delivery.subscription.set(&registration.topics);
            return Ok(Some(Change::Protocol));
        }
        Ok(None)
    }

    fn on_late_error(&mut self, error: &BrokerError, members: &mut Members) {
        let Identity { group, machine, .. } = &self.identity;
        if machine.identity().is_some_and(|(id, generation)| is_superseded(group, id, generation, error)) {
            self.resync(members);
        }
    }

    fn reconcile(&mut self, members: &mut Members) -> Result<()> {
        self.resync_if_fenced(members);

        let subscription = &self.cx.delivery.subscription;
        let Some(Registration { topics, .. }) = &self.registration else { return Ok(()) };
        if std::mem::take(&mut self.must_check_subscription) {
            let is_by_name = subscription.pattern().is_none();
            let subscribed = subscription.topics();
            self.cx.check_registered(topics, is_by_name.then_some(&subscribed))?;
        }

        self.distribute_assignment(members);
        let is_installing = members.iter().any(|member| member.state().is_rebalancing());
        self.cx.delivery.subscription.set_rebalancing(!self.identity.machine.is_assigned() || is_installing);
        Ok(())
    }

    fn flush(&mut self, members: &mut Members) -> bool {
        self.resync_if_fenced(members);
        if !members.iter().any(|member| member.handover.is_carrying()) {
            return true;
        }
        // Offsets from before the rebalance are still uncommitted. Each `TopicMember` commits them when it looks up the
        // start offsets of its new assignment, so pass that assignment on even during the close.
        self.distribute_assignment(members);
        !self.identity.machine.is_rebalancing()
    }

    fn on_poll_timeout(&mut self, members: &mut Members) {
        self.handle(Input::PollTimeout, members);
    }

    fn rejoin(&mut self, members: &mut Members) {
        self.handle(Input::Rejoin, members);
    }

    fn on_cluster_replaced(&mut self, _: &mut Members) -> Result<()> {
        Err(unsupported(&self.cx, Kind::MultiTopic))
    }

    fn leave(&mut self, members: &mut Members) {
        self.handle(Input::Close, members);
    }

    fn has_left(&self) -> bool {
        self.identity.machine.has_ended()
    }

    fn report_failed_leave(&self, _: &Members) {
        if !self.has_left() {
            self.report_member();
        }
    }

    fn leave_nowait(&self, _: &Members) {
        let Identity { group, coordinator, machine, .. } = self.identity.clone();
        if let Some((id, generation)) = machine.identity() {
            coordinator.send(&LeaveGroup {
                topic: self.any_topic(),
                group,
                member: id.clone(),
                generation: Some(generation),
            });
        }
    }
}
