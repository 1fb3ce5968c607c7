//! Multi-topic groups: one eager membership for a fixed set of topics. The classic state machine runs once for the
//! group, and its assignment is split among the `TopicMember`s, one per topic.

mod registration;

use std::{collections::BTreeMap, sync::Arc};

use cursus_wire::command::{Heartbeat, LeaveGroup};
use cursus_wire::extended::{MultiTopicJoin, MultiTopicSync};
use cursus_wire::reply::{Assignment, TopicAssignment};
use cursus_wire::{BrokerError, Group, Meaning, Topic};
use futures_util::future::{BoxFuture, FutureExt, join_all};
use tokio::time::Instant;

use super::errors::{classify, is_superseded};
use super::interface::{Change, GroupProtocol, Members, MultiTopicReply as Reply, Registration, Response};
use super::lookup::{JoinError, Kind, unsupported};
use super::member::{Identity, SHORT_GROUP_MISSING_GRACE, report_failed_leave, time_out};
use super::membership::{Action, Event, MembershipFailure};
use crate::context::{Context, Spawner};
use crate::error::Result;
use crate::{backoff::Backoff, health::Operation, protocol::Fencing, transport::RequestError, types::take_topic};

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
    group_missing_since: Option<Instant>,
}

impl MultiTopic {
    pub(super) fn start(cx: Arc<Context>, group: Group, spawner: Spawner<Response>) -> Self {
        let (identity, backoff) = (Identity::new(&cx, Some(group)), cx.backoff());
        let mut group = Self {
            cx,
            spawner,
            identity,
            registration: None,
            target: None,
            must_check_subscription: false,
            final_commits: Vec::new(),
            backoff,
            group_missing_since: None,
        };
        group.handle(Event::Start, &mut []);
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
            let is_gone =
                self.group_missing_since.get_or_insert_with(Instant::now).elapsed() >= SHORT_GROUP_MISSING_GRACE;
            return if is_gone { MembershipFailure::UnknownMember } else { MembershipFailure::InTransition };
        }
        classify(error, &self.identity.group, &self.any_topic(), &self.cx.settings.spelled("group_protocol"))
    }

    fn handle(&mut self, event: Event, members: &mut Members) {
        let actions = self.identity.machine.on(event);
        let immediate: Vec<_> = actions.into_iter().filter_map(|action| self.perform(action, members)).collect();
        immediate.into_iter().for_each(|event| self.handle(event, members));
        if self.identity.machine.identity().is_none() {
            // Outside the group, give up the uncommitted offsets (`Event::Uncommitted`) instead of keeping them for the
            // next assignment. An empty group with only one topic is deleted with that topic, and committing the
            // offsets to a recreated topic would skip records.
            for member in members.iter_mut() {
                let uncommitted = member.handover.take_carried();
                member.emit(super::member::Event::Uncommitted(uncommitted));
                member.handover.end_membership(true);
            }
        }
        let (Identity { group, machine, .. }, mut status) = (&self.identity, self.cx.health.status());
        match machine.identity() {
            Some((id, generation)) => status.members.insert(group.clone(), (id.to_string(), generation)),
            None => status.members.remove(group),
        };
    }

    fn request(&self, request: impl Future<Output = Result<Reply, JoinError>> + Send + 'static) {
        let ticket = self.identity.machine.ticket();
        self.spawner.spawn(request.map(move |result| Response::MultiTopic(ticket, result)));
    }

    /// Performs an action of the group's state machine. Returns the resulting event if the action completes
    /// immediately. Checking that the topics exist, stopping fetchers and looking up start offsets complete immediately
    /// here, because each `TopicMember` does them for its own topic.
    fn perform(&mut self, action: Action, members: &mut Members) -> Option<Event> {
        let (Identity { group, id, coordinator, expiry, .. }, cx, topic) =
            (self.identity.clone(), self.cx.clone(), self.any_topic());
        match action {
            Action::Locate => return Some(Event::Located),
            Action::Prepare { .. } => return Some(Event::Prepared),
            Action::Join { resume } => {
                let known = self.registration.clone().filter(|_| resume.is_some());
                self.request(async move {
                    let registration = match known {
                        Some(registration) => coordinator.status().await.map(|_| registration)?,
                        None => registration::verify(&cx, &coordinator).await?,
                    };
                    let (member, generation) = resume.unzip();
                    let request = MultiTopicJoin { group, member: member.unwrap_or(id), generation };
                    Ok(Reply::Joined(registration, expiry.renew_by(&cx, coordinator.join(&request)).await?))
                });
            }
            Action::Sync { member, generation } => self.request(async move {
                let request = MultiTopicSync { group, member, generation };
                Ok(Reply::Synced(expiry.renew_by(&cx, coordinator.call_as_member(&request)).await?))
            }),
            Action::Leave { member, generation } => {
                let commits = join_all(std::mem::take(&mut self.final_commits));
                self.request(async move {
                    commits.await;
                    coordinator
                        .call_as_member(&LeaveGroup { topic, group, member, generation: Some(generation) })
                        .await?;
                    Ok(Reply::Left)
                });
            }
            Action::Heartbeat { member, generation } => self.spawner.spawn(async move {
                let request = Heartbeat { topic, group, member: member.clone(), generation: Some(generation) };
                let result = expiry.renew_by(&cx, coordinator.call_as_member(&request)).await;
                Response::Heartbeat(member, generation, result.map(drop))
            }),
            Action::BackOff => {
                let delay = tokio::time::sleep(self.backoff.next());
                self.request(delay.map(|()| Ok(Reply::RetryDue)));
            }
            Action::LoseAssignment => {
                cx.delivery.subscription.set_rebalancing(true);
                cx.health.status().rebalances += 1;
                let mut uncommitted = cx.delivery.assignment.lose(None);
                uncommitted.extend(members.iter_mut().filter_map(|member| member.pending.fenced.take()).flatten());
                for member in members {
                    let earlier = member.evict();
                    member.handover.carry(earlier);
                    member.handover.carry(take_topic(&mut uncommitted, &member.topic));
                }
                return Some(Event::Stopped);
            }
            Action::TimeOut => {
                cx.delivery.subscription.set_rebalancing(true);
                let mut uncommitted = time_out(&cx, &group, None);
                for member in members {
                    member.final_offsets = take_topic(&mut uncommitted, &member.topic);
                    self.final_commits.push(member.commit_final_offsets());
                    member.evict();
                }
                return Some(Event::Stopped);
            }
            Action::Confirmed => {
                cx.health.recovered(&Operation::Membership(group));
                self.group_missing_since = None;
                self.backoff.reset();
            }
            Action::Refresh => members.iter_mut().for_each(|member| member.emit(super::member::Event::Resumed)),
            Action::Done { left: false } => self.report_member(),
            _ => {}
        }
        None
    }

    fn on_reply(&mut self, result: Result<Reply, JoinError>) -> Event {
        let membership = |TopicAssignment { generation, member, resumed, .. }| Assignment {
            generation,
            member,
            partitions: Vec::new(),
            resumed,
        };
        match result {
            Ok(Reply::Joined(registration, assignment)) => {
                self.cx.set_registered(&registration.topics);
                (self.registration, self.must_check_subscription) = (Some(registration), true);
                Event::Joined(membership(assignment))
            }
            Ok(Reply::Synced(mut assignment)) => {
                self.target = Some(std::mem::take(&mut assignment.partitions));
                Event::Synced(membership(assignment))
            }
            Ok(Reply::Left) => Event::Left,
            Ok(Reply::RetryDue) => Event::Retry,
            Err(JoinError::Fatal(error)) => Event::Failed(MembershipFailure::Fatal(error)),
            Err(JoinError::Request(error)) => {
                let (reason, failure) = (error.to_string(), self.classify(error));
                if matches!(failure, MembershipFailure::Retryable | MembershipFailure::InTransition) {
                    self.cx.health.failed(Operation::Membership(self.identity.group.clone()), &reason);
                }
                Event::Failed(failure)
            }
        }
    }

    /// Ends the assignment and sends SYNC_GROUP again. The response reveals the current generation, or that the member
    /// has expired.
    fn resync(&mut self, members: &mut Members) {
        if let Some((id, generation)) = self.identity.machine.identity() {
            let failure = MembershipFailure::GenerationMismatch { current: generation };
            self.handle(Event::Fenced { member: id.clone(), generation, failure }, members);
        }
    }

    fn resync_if_fenced(&mut self, members: &mut Members) {
        if members.iter().any(|member| member.pending.fenced.is_some()) {
            self.resync(members);
            members.iter_mut().for_each(|member| member.pending.fenced = None);
        }
    }

    /// Passes each topic's partitions in the group's new assignment to that topic's `TopicMember`.
    fn distribute_assignment(&mut self, members: &mut Members) {
        let machine = &self.identity.machine;
        if let Some((id, generation)) = machine.identity().filter(|_| machine.is_assigned())
            && let Some(Registration { epoch, .. }) = self.registration
            && let Some(mut target) = self.target.take()
        {
            for member in members {
                member.identity.machine.set_identity(id.clone(), generation);
                member.identity.fencing = Fencing::Registration(epoch);
                member.assign(target.remove(&member.topic).unwrap_or_default());
            }
        }
    }

    fn report_member(&self) {
        let Identity { group, coordinator, machine, .. } = &self.identity;
        machine
            .identity()
            .inspect(|(id, _)| report_failed_leave(&self.cx, group, id, coordinator.last_failure().as_deref()));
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
            self.handle(Event::HeartbeatDue, members);
        }
    }

    fn on_response(&mut self, response: Response, members: &mut Members) -> Result<Option<Change>> {
        let event = match response {
            Response::MultiTopic(ticket, result) if ticket == self.identity.machine.ticket() => self.on_reply(result),
            Response::Heartbeat(member, generation, result) => {
                self.identity.machine.end_heartbeat();
                match result {
                    Ok(()) => Event::Alive { member, generation },
                    Err(error) => Event::Fenced { member, generation, failure: self.classify(error) },
                }
            }
            _ => return Ok(None),
        };
        self.handle(event, members);
        if let Some(error) = self.identity.machine.error() {
            return Err(error.clone());
        }
        // With `topic_glob`, the topics are known only after the first join. Subscribe to them, and return
        // `Change::Protocol` so that the engine creates a `TopicMember` for each.
        let expansion =
            self.registration.as_ref().filter(|_| members.is_empty() && self.cx.settings.topic_glob().is_some());
        Ok(expansion
            .inspect(|registration| self.cx.delivery.subscription.set(&registration.topics))
            .map(|_| Change::Protocol))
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
            self.cx.check_registered(topics, subscription.pattern().is_none().then_some(&subscription.topics()))?;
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
        self.handle(Event::PollTimeout, members);
    }

    fn rejoin(&mut self, members: &mut Members) {
        self.handle(Event::Rejoin, members);
    }

    fn on_cluster_replaced(&mut self, _: &mut Members) -> Result<()> {
        Err(unsupported(&self.cx, Kind::MultiTopic))
    }

    fn leave(&mut self, members: &mut Members) {
        self.handle(Event::Close, members);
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
