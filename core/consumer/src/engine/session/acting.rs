//! What the membership's state machine asks for, done: each event goes in here, and what it wants is begun at once. What comes
//! of that is an [`Outcome`].

use std::sync::Arc;
use std::time::Duration;

use cursus_wire::command::{Heartbeat, JoinGroup, LeaveGroup, SyncGroup};
use cursus_wire::reply;
use futures_util::future::{BoxFuture, join_all};
use tokio::time::{sleep, timeout};

use crate::brokers::CallError;
use crate::engine::Outcome;
use crate::health::Part;
use crate::membership::{Action, Event};

use super::Session;

/// How long a member that leaves waits for its last commits.
const PARTING: Duration = Duration::from_secs(2);

impl Session {
    pub(crate) fn heartbeat(&mut self) {
        self.feed(Event::HeartbeatDue);
    }

    /// Gives the machine an event and does what it asks for.
    pub(crate) fn feed(&mut self, event: Event) {
        let actions = self.machine.on(event);
        self.perform(actions);
    }

    /// The request of a phase failed.
    pub(super) fn failed_answer(&mut self, ticket: u64, error: CallError) {
        let why = error.to_string();
        let failure = self.failure(error);
        let actions = self.machine.on_answer(ticket, Event::Failed(failure));
        if actions.contains(&Action::Pause) {
            // Whatever is tried again is visible.
            self.common.shared.health.trouble(self.getting_on(), &why);
        }
        self.standing.refusal = Some(why);
        self.perform(actions);
    }

    /// The request of a phase was answered, or its pause is over.
    pub(super) fn answer(&mut self, ticket: u64, event: Event) {
        let actions = self.machine.on_answer(ticket, event);
        self.perform(actions);
    }

    /// What fails where its membership doesn't get on. That of a subscription group is for all of its sessions.
    fn getting_on(&self) -> Part {
        if self.machine.is_sharing() {
            Part::Beginning(self.topic.clone())
        } else {
            Part::Membership(self.group.clone())
        }
    }

    fn perform(&mut self, actions: Vec<Action>) {
        self.standing.note_identity(self.machine.tenure());
        for action in actions {
            self.perform_one(action);
        }
        if self.machine.is_sharing() {
            return;
        }
        if self.machine.identity().is_none() {
            self.handover.end_membership(self.common.negotiator.protocol().deletes_empty_groups());
        }
        let mut facts = self.common.shared.health.facts();
        match self.machine.identity() {
            Some((member, generation)) => facts.members.insert(self.group.clone(), (member.to_string(), generation)),
            None => facts.members.remove(&self.group),
        };
    }

    fn perform_one(&mut self, action: Action) {
        tracing::trace!(target: "cursus_consumer::group", group = %self.group, ?action, "membership");
        let ticket = self.machine.ticket();
        let (topic, group) = (self.topic.clone(), self.group.clone());
        match action {
            Action::Locate => {
                let logs = self.logs();
                self.run(async move { Outcome::Leaders { ticket: Some(ticket), result: logs.leadership().await } });
            }
            Action::Join { resume } => {
                let (member, generation) = match resume {
                    Some((member, generation)) => (member, Some(generation)),
                    None => (self.base.clone(), None),
                };
                let coordinator = Arc::clone(&self.coordinator);
                let request = JoinGroup { topic, group, member, generation };
                self.run(async move {
                    Outcome::Membership { ticket, result: coordinator.join(&request).await.map(Event::Joined) }
                });
            }
            Action::Sync { member, generation } => {
                self.ask(ticket, SyncGroup { topic, group, member, generation: Some(generation) }, Event::Synced);
            }
            Action::Leave { member, generation } => {
                let request = LeaveGroup { topic, group, member, generation: Some(generation) };
                self.leave(ticket, request);
            }
            Action::Heartbeat { member, generation } => {
                let coordinator = Arc::clone(&self.coordinator);
                let request = Heartbeat { topic, group, member: member.clone(), generation: Some(generation) };
                self.run(async move {
                    Outcome::Heartbeat { member, generation, result: coordinator.call_as_member(&request).await }
                });
            }
            Action::EndFences => {
                let carried = self.common.shared.delivery.end_fences(Some(&self.topic));
                self.handover.carry(carried);
                self.common.shared.health.facts().rebalances += 1;
                self.fences_ended();
            }
            Action::EndFencesQuietly => {
                self.common.shared.delivery.end_fences_quietly(&self.topic);
                self.fences_ended();
            }
            Action::Expel => self.expel(),
            Action::Prepare { partitions } => self.prepare(ticket, partitions),
            Action::Install => self.install(),
            Action::Refresh => self.refresh_committed(),
            Action::Doubt => self.share.doubted = true,
            // At once, and for all topics: whoever polls next must not get anything of before.
            Action::Disown => {
                let processed = self.common.shared.delivery.end_fences(None);
                self.share.disowned.get_or_insert_default().extend(processed);
            }
            Action::Pause => {
                let pause = self.standing.pause();
                let pause = if self.machine.is_locating() { self.pause_for_topic(pause) } else { pause };
                self.run(async move {
                    sleep(pause).await;
                    Outcome::Membership { ticket, result: Ok(Event::Retry) }
                });
            }
            Action::Progress => {
                self.common.shared.health.recovered(&self.getting_on());
                self.standing.confirm();
                self.send_commits();
            }
            Action::Fail => {
                if let Some(error) = self.machine.error().cloned() {
                    self.fail(error);
                }
            }
            Action::Done { left: true } => {}
            Action::Done { left: false } => self.note_not_left(),
        }
    }

    /// Leaves the group, with what was processed and not committed yet committed before.
    fn leave(&mut self, ticket: u64, request: LeaveGroup) {
        let Some(parting) = self.part() else {
            return self.ask(ticket, request, |_: reply::Left| Event::Left);
        };
        let coordinator = Arc::clone(&self.coordinator);
        self.run(async move {
            parting.await;
            Outcome::Membership { ticket, result: coordinator.call_as_member(&request).await.map(|_| Event::Left) }
        });
    }

    /// The last commits of a member that leaves, where there are any.
    pub(super) fn part(&mut self) -> Option<BoxFuture<'static, ()>> {
        let parting = std::mem::take(&mut self.handover.parting);
        let offsets = self.policy()?.offsets.filter(|_| !parting.is_empty())?;
        Some(Box::pin(async move {
            // One by one, so that none sinks the others. What fails is done twice, by whoever reads it next.
            let commits = parting.iter().map(|(partition, offset)| offsets.commit(partition.partition, *offset));
            let _ = timeout(PARTING, join_all(commits)).await;
        }))
    }

    /// Asks the coordinator in the name of the machine's present phase.
    fn ask<R: cursus_wire::Request + Sync>(
        &mut self,
        ticket: u64,
        request: R,
        event: impl Fn(R::Reply) -> Event + Send + 'static,
    ) {
        let coordinator = Arc::clone(&self.coordinator);
        self.run(async move {
            Outcome::Membership { ticket, result: coordinator.call_as_member(&request).await.map(event) }
        });
    }
}
