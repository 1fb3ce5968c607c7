//! The possible steps of a world, and its invariants.

use super::coordinator::{Coordinator, ErrorCode, Request};
use super::member::ModelMember;
use super::properties::{Ledger, Property};
use super::steps::{Kind, Step};
use super::world::World;
use crate::group::membership::Phase;

impl cursus_exploration::World for World {
    type Step = Step;
    type Property = Property;

    const CONVERGES: Property = Property::Converges;
    const TERMINATES: Option<Property> = Some(Property::NoLivelock);

    fn steps(&self) -> Vec<Step> {
        let mut steps = Vec::new();
        for (at, member) in self.members.iter().enumerate().filter(|(_, member)| !member.done) {
            self.steps_of_calls(at, member, &mut steps);
            self.steps_of_signals(at, member, &mut steps);
            if member.stopping {
                steps.push(Step::Stopped(at));
            }
            if member.machine.is_member() {
                steps.push(Step::HeartbeatDue(at));
                if !self.limits.slow && self.limits.faults > 0 {
                    let errors = self.errors(true).chain([ErrorCode::Retryable]);
                    steps.extend(errors.map(|error| Step::HeartbeatFails(at, error)));
                }
            }
            if member.machine.may_commit() && member.commit.is_none() && self.limits.commits > 0 {
                steps.push(Step::Commit(at));
            }
            if member.installed.is_some() && self.limits.faults > 0 {
                steps.extend([Step::PollTimeout(at), Step::TopicGrows(at)]);
            }
            if member.timed_out && !member.closed {
                steps.push(Step::Rejoin(at));
            }
            if member.machine.is_manually_assigned() && self.limits.assignments > 0 && !member.closed {
                steps.extend([Step::Assign(at, 2), Step::Assign(at, 3)]);
            }
            if !member.closed && (self.limits.closes > 0 || member.failed) {
                steps.push(Step::Close(at));
            }
        }
        steps.extend((0..self.delayed.len()).map(Step::Arrive));
        if self.coordinator.generation > 0 && self.limits.faults > 0 {
            steps.extend([Step::OtherClientJoins, Step::Restart]);
            steps.extend(self.coordinator.members.iter().copied().map(Step::Expire));
        }
        steps
    }

    fn after(&self, step: Step, ledger: &mut Ledger) -> Self {
        let mut world = self.clone();
        world.take(step, ledger);
        if !self.limits.slow {
            world.end_late_calls(ledger);
        }
        for (before, after) in self.members.iter().zip(&world.members) {
            let says_so = after.left && !before.left && !after.machine.is_manually_assigned();
            let departs = matches!(before.machine.phase(), Phase::Departing | Phase::Returning);
            let departed = departs && after.identity().is_none() && !after.leave_failed;
            if let Some((id, _)) = before.identity().filter(|_| says_so || departed) {
                ledger.check(Property::LeftIsLeft, !world.coordinator.knows(id));
            }
        }
        world
    }

    fn check(&self, ledger: &mut Ledger) {
        for (at, member) in self.members.iter().enumerate() {
            member.check(ledger);
            for other in &self.members[..at] {
                let (Some(mine), Some(theirs)) = (member.installed, other.installed) else { continue };
                if (mine.incarnation, mine.generation) == (theirs.incarnation, theirs.generation) {
                    ledger.check(Property::ExclusiveOwners, mine.partitions & theirs.partitions == 0);
                }
            }
        }
    }

    /// Every member has the current generation's assignment, or has finished closing.
    fn is_converged(&self) -> bool {
        self.members.iter().all(|member| {
            if member.closed {
                member.done
            } else if member.machine.is_manually_assigned() {
                member.is_at_target()
            } else {
                let now = member.identity().is_some_and(|(id, generation)| {
                    self.coordinator.verdict(id, generation) == Ok(())
                        && member.installed == Some(self.coordinator.granted(id))
                });
                now && member.machine.may_commit()
            }
        })
    }

    fn is_fault_free(&self, step: Step) -> bool {
        match step {
            Step::Execute(..)
            | Step::Answer(..)
            | Step::HeartbeatDue(_)
            | Step::ExecuteSignal(..)
            | Step::AnswerSignal(..)
            | Step::Stopped(_)
            | Step::Rejoin(_) => true,
            // The engine closes a consumer that failed.
            Step::Close(member) => self.members[member].failed,
            _ => false,
        }
    }

    fn is_periodic(step: Step) -> bool {
        matches!(
            step,
            Step::HeartbeatDue(_) | Step::ExecuteSignal(_, Kind::Heartbeat) | Step::AnswerSignal(_, Kind::Heartbeat)
        )
    }

    fn describe(&self, step: Step) -> String {
        match step {
            Step::Execute(at, number)
            | Step::Answer(at, number)
            | Step::Lose(at, number)
            | Step::Delay(at, number)
            | Step::Reject(at, number, _) => {
                let call = &self.members[at].calls[number];
                let late = if call.ticket == self.members[at].machine.ticket() { "" } else { ", of an older request" };
                let reply = call.reply.map_or(String::new(), |reply| format!(" -> {reply:?}"));
                format!("{step:?}: {:?}{reply}{late}", call.request)
            }
            Step::AnswerSignal(at, Kind::Heartbeat) | Step::LoseSignal(at, Kind::Heartbeat) => {
                format!("{step:?}: {:?}", self.members[at].heartbeat)
            }
            Step::AnswerSignal(at, Kind::Commit) | Step::LoseSignal(at, Kind::Commit) => {
                format!("{step:?}: {:?}", self.members[at].commit)
            }
            Step::Arrive(number) => format!("{step:?}: {:?}", self.delayed[number]),
            _ => format!("{step:?}"),
        }
    }

    fn summary(&self) -> String {
        let member = |member: &ModelMember| {
            let installed = member.installed.map(|installed| (installed.generation, installed.partitions));
            let phase: Phase = member.machine.phase();
            format!("{phase:?} as {:?} reads {installed:?}", member.identity())
        };
        let members: Vec<_> = self.members.iter().map(member).collect();
        let Coordinator { generation, members: known, .. } = &self.coordinator;
        format!("group at {generation} knows {known:?}; {}", members.join("; "))
    }
}

impl World {
    fn steps_of_calls(&self, at: usize, member: &ModelMember, steps: &mut Vec<Step>) {
        for (number, call) in member.calls.iter().enumerate() {
            let waits = call.reply.is_none();
            if waits && call.request.is_for_coordinator() {
                steps.push(Step::Execute(at, number));
                if self.limits.faults > 0 {
                    steps.push(Step::Delay(at, number));
                }
            } else {
                steps.push(Step::Answer(at, number));
            }
            if self.limits.faults > 0 && call.request != Request::BackOff {
                steps.push(Step::Lose(at, number));
            }
            // The content of a superseded response does not matter.
            if waits && call.ticket == member.machine.ticket() && call.request != Request::BackOff {
                steps.extend(self.errors(call.request.named().is_some()).map(|error| Step::Reject(at, number, error)));
            }
        }
    }

    fn steps_of_signals(&self, at: usize, member: &ModelMember, steps: &mut Vec<Step>) {
        for (kind, signal) in [(Kind::Heartbeat, member.heartbeat), (Kind::Commit, member.commit)] {
            let Some(signal) = signal else { continue };
            if signal.reply.is_some() {
                steps.push(Step::AnswerSignal(at, kind));
            } else {
                steps.push(Step::ExecuteSignal(at, kind));
                steps.extend(self.errors(true).map(|error| Step::RejectSignal(at, kind, error)));
                if kind == Kind::Commit && self.limits.faults > 0 {
                    // NOT_OWNER reaches the machine as a mismatch at its own generation.
                    steps.push(Step::RejectSignal(at, kind, ErrorCode::Mismatch(signal.generation)));
                }
            }
            if self.limits.faults > 0 {
                steps.push(Step::LoseSignal(at, kind));
            }
        }
    }

    fn errors(&self, names_generation: bool) -> impl Iterator<Item = ErrorCode> + use<'_> {
        let generation = self.coordinator.generation;
        let echo = (names_generation && generation > 1).then(|| ErrorCode::Mismatch(generation - 1));
        let errors = [Some(ErrorCode::InTransition), Some(ErrorCode::Fatal), echo];
        errors.into_iter().flatten().filter(move |_| self.limits.faults > 0)
    }
}
