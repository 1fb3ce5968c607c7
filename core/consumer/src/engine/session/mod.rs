//! One membership in one group, and all that lives as long. Each part owns its state, and does its work in a file of its own;
//! here they are put together, and what comes back from the brokers is handed to the part that waits for it.

mod acting;
mod assignment;
mod commits;
mod committing;
mod leaders;
mod leaving;
mod questions;
mod reading;
mod resuming;
mod retiring;
mod revoking;
mod sharing;
mod standing;
mod watch;

use std::sync::Arc;

use cursus_wire::{Group, Member, Topic};

use crate::brokers::Coordinator;
use crate::engine::logs::Logs;
use crate::engine::starts::{GroupOffsets, Policy, Unplaced};
use crate::engine::{Common, Operation, Outcome};
use crate::error::Error;
use crate::membership::{Event, Failure, Membership};
use crate::protocol::scratch_group;

use assignment::Handover;
use commits::Commits;
use leaders::Leaders;
use reading::Readings;
use retiring::Retiring;
use revoking::Revocation;
use sharing::Share;
use standing::Standing;
use watch::Looks;

pub(crate) use assignment::expel;
pub(crate) use commits::Claims;
pub(crate) use committing::Request as CommitRequest;
pub(crate) use questions::{Answer, Position, Question};
pub(crate) use revoking::GIVING_UP;
pub(crate) use watch::Seen;

pub(crate) struct Session {
    id: usize,
    common: Common,
    pub(crate) topic: Topic,
    pub(crate) group: Group,
    base: Member,
    coordinator: Arc<Coordinator>,
    /// What to do about the membership. What it asks for is done in `acting`.
    machine: Membership,
    standing: Standing,
    handover: Handover,
    leaders: Leaders,
    readings: Readings,
    commits: Commits,
    looks: Looks,
    /// What was begun, until the engine takes it to wait for it.
    operations: Vec<Operation>,
    failed: Option<Error>,
    /// What is being given up.
    revocations: Vec<Revocation>,
    /// The application doesn't want this topic any more.
    retiring: Option<Retiring>,
    /// What a subscription group needs to hear.
    pub(crate) share: Share,
}

/// Who a session is in which group, and how it keeps that up.
pub(crate) struct Identity {
    pub(crate) group: Group,
    /// The base of the member's id, with a suffix of our own: the broker's four digits can collide.
    pub(crate) base: Member,
    pub(crate) coordinator: Arc<Coordinator>,
    pub(crate) machine: Membership,
}

impl Identity {
    /// A member of this group; without one, somebody who reads by itself.
    pub(crate) fn new(common: &Common, group: Option<Group>) -> Self {
        let base = member_base(common);
        let (group, machine) = match group {
            Some(group) => (group, Membership::new()),
            // A name that nobody commits under: what is asked for is where reading starts.
            None => {
                (Group::new(base.as_str()).expect("what names a member names a group"), Membership::alone(base.clone()))
            }
        };
        let (links, health) = (Arc::clone(&common.links), Arc::clone(&common.shared.health));
        let coordinator = Arc::new(Coordinator::new(group.clone(), links, health));
        Self { group, base, coordinator, machine }
    }
}

/// A member's id that nobody else has.
pub(crate) fn member_base(common: &Common) -> Member {
    let suffix = common.shared.environment.randomness.next_u64();
    let name = format!("{}-{suffix:016x}", common.shared.settings.consumer_id());
    Member::new(name).expect("the consumer id was validated")
}

impl Session {
    /// One that reads a topic.
    pub(crate) fn new(id: usize, common: Common, topic: Topic, identity: Identity) -> Self {
        let Identity { group, base, coordinator, machine } = identity;
        let standing = Standing::new(common.shared.backoff());
        let commits = Commits::new(common.shared.backoff());
        let leaders = Leaders::new(common.shared.backoff());
        Self {
            id,
            common,
            topic,
            group,
            base,
            coordinator,
            machine,
            standing,
            handover: Handover::default(),
            leaders,
            readings: Readings::default(),
            commits,
            looks: Looks::default(),
            operations: Vec::new(),
            failed: None,
            revocations: Vec::new(),
            retiring: None,
            share: Share::default(),
        }
    }

    pub(crate) fn take_operations(&mut self) -> Vec<Operation> {
        std::mem::take(&mut self.operations)
    }

    fn run(&mut self, operation: impl Future<Output = Outcome> + Send + 'static) {
        self.operations.push(Box::pin(operation));
    }

    /// Whether its membership has ended for good.
    pub(crate) fn is_over(&self) -> bool {
        self.machine.is_over()
    }

    /// Whether it waits for the end of what was read under an old assignment.
    pub(crate) fn is_stopping(&self) -> bool {
        self.machine.is_stopping()
    }

    /// The error that this session can't go on with.
    pub(crate) fn failed(&self) -> Option<Error> {
        self.failed.clone()
    }

    fn fail(&mut self, error: Error) {
        self.failed.get_or_insert(error);
    }

    pub(crate) fn on_outcome(&mut self, outcome: Outcome) {
        match outcome {
            Outcome::Membership { ticket, result } => match result {
                Ok(event) => self.answer(ticket, event),
                Err(error) => self.failed_answer(ticket, error),
            },
            Outcome::Heartbeat { member, generation, result } => {
                self.machine.heartbeat_answered();
                match result {
                    Ok(_) => self.feed(Event::Alive { member, generation }),
                    Err(error) => self.fenced(member, generation, error),
                }
            }
            Outcome::Prepared { ticket, .. } if ticket != self.machine.ticket() => {}
            Outcome::Prepared { ticket, result } => match result {
                Ok(starts) => {
                    let lost = self.handover.set_prepared(starts);
                    self.note_uncommitted(lost);
                    self.answer(ticket, Event::Prepared);
                }
                Err(Unplaced::Call(error)) => self.failed_answer(ticket, error),
                Err(Unplaced::Fatal(error)) => self.answer(ticket, Event::Failed(Failure::Fatal(error))),
            },
            Outcome::Replaced { whose, partition, fence, turn, result } => {
                self.on_replaced(whose, partition, fence, turn, result);
            }
            Outcome::Recommitted { partition, fence, committed } => self.on_recommitted(partition, fence, committed),
            Outcome::Watched(seen) => self.on_watched(seen),
            Outcome::Refreshed(committed) => {
                for (partition, (fence, offset)) in committed {
                    self.learn_committed(&partition, fence, offset);
                }
            }
            Outcome::Leaders { ticket, result } => self.on_leaders(ticket, result),
            Outcome::Stopped => {
                self.share.moved = true;
                self.feed(Event::Stopped);
            }
            Outcome::ReaderDue { partition, fence } => self.read(&partition, fence),
            Outcome::Committed { request, result } => self.on_committed(request, result),
            Outcome::CommitDue => {
                self.commits.pausing = false;
                self.send_commits();
            }
            Outcome::Finished { partitions, until } => self.finished(&partitions, until),
            // The engine's own.
            Outcome::Listed { .. }
            | Outcome::ListDue
            | Outcome::Protocol(_)
            | Outcome::ProtocolDue
            | Outcome::Subscribed { .. }
            | Outcome::Unsubscribed { .. }
            | Outcome::Nothing => {}
        }
    }

    /// Whom to ask about logs.
    fn logs(&self) -> Logs {
        Logs {
            links: Arc::clone(&self.common.links),
            topic: self.topic.clone(),
            isolation: self.common.shared.settings.isolation(),
            member: self.base.clone(),
            negotiator: Arc::clone(&self.common.negotiator),
            scratch_group: scratch_group(&self.group, &self.base),
        }
    }

    /// The reset policy, under the membership of this moment. Nothing where a group has none yet.
    fn policy(&self) -> Option<Policy> {
        let (member, generation) = self.machine.identity()?;
        let offsets = (!self.machine.is_alone()).then(|| GroupOffsets {
            protocol: self.common.negotiator.protocol(),
            coordinator: Arc::clone(&self.coordinator),
            topic: self.topic.clone(),
            group: self.group.clone(),
            member: member.clone(),
            generation,
            over: self.standing.over(),
            is_fenced: !self.machine.is_joining(),
        });
        let settings = &self.common.shared.settings;
        let (reset, spelling) = (settings.reset(), settings.spelling());
        Some(Policy { late: self.readings.late.clone(), reset, spelling, logs: self.logs(), offsets })
    }
}
