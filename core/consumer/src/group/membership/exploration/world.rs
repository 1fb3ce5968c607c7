//! One state of the model: the members, the coordinator, the network and the remaining faults.

use std::iter::repeat_with;

use super::coordinator::{Coordinator, ErrorCode, Reply, Request};
use super::member::{Call, ModelMember, Signal, name};
use super::properties::{Ledger, Property};
use super::steps::{Kind, Limits, Step};
use crate::group::membership::{Input, Membership};

#[derive(Clone, Debug)]
pub(super) struct World {
    pub(super) members: Vec<ModelMember>,
    pub(super) coordinator: Coordinator,
    /// Requests that have timed out but are still in flight.
    pub(super) delayed: Vec<Request>,
    pub(super) limits: Limits,
}

impl World {
    /// Started members of one group. Without latency, they have already located the topic.
    pub(super) fn group(members: usize, limits: Limits) -> Self {
        let mut ledger = Ledger::new();
        let member = || {
            let mut member = ModelMember::new(Membership::new());
            member.feed(Input::Start, &mut ledger);
            if !limits.slow
                && let Some(locate) = member.calls.pop()
            {
                member.answered(&locate, Reply::Done, &mut ledger);
            }
            member
        };
        Self {
            members: repeat_with(member).take(members).collect(),
            coordinator: Coordinator::new(),
            delayed: Vec::new(),
            limits,
        }
    }

    /// One consumer with a manual assignment.
    pub(super) fn manual(limits: Limits) -> Self {
        let mut member = ModelMember::new(Membership::manual(name(0)));
        member.assign(1, &mut Ledger::new());
        Self { members: vec![member], coordinator: Coordinator::new(), delayed: Vec::new(), limits }
    }

    pub(super) fn end_late_calls(&mut self, ledger: &mut Ledger) {
        for member in &mut self.members {
            let current = member.machine.ticket();
            let is_late = |call: &Call| call.ticket != current && !call.request.has_effect();
            while let Some(number) = member.calls.iter().position(is_late) {
                let call = member.calls.remove(number);
                let reply = self.coordinator.execute(call.request);
                member.answered(&call, reply, ledger);
            }
        }
    }

    pub(super) fn take(&mut self, step: Step, ledger: &mut Ledger) {
        match step {
            Step::Execute(at, number) => {
                let member = &mut self.members[at];
                let reply = self.coordinator.execute(member.calls[number].request);
                if self.limits.slow && member.calls[number].ticket == member.machine.ticket() {
                    member.calls[number].reply = Some(reply);
                } else {
                    // The arrival time of a superseded response does not matter.
                    let call = member.calls.remove(number);
                    member.answered(&call, reply, ledger);
                }
            }
            Step::Answer(at, number) => {
                let call = self.members[at].calls.remove(number);
                self.members[at].answered(&call, call.reply.unwrap_or(Reply::Done), ledger);
            }
            Step::Lose(at, number) => {
                self.limits.faults -= 1;
                let call = self.members[at].calls.remove(number);
                self.members[at].answered(&call, Reply::Failed(ErrorCode::Retryable), ledger);
            }
            Step::Delay(at, number) => {
                self.limits.faults -= 1;
                let call = self.members[at].calls.remove(number);
                self.delayed.push(call.request);
                self.members[at].answered(&call, Reply::Failed(ErrorCode::Retryable), ledger);
            }
            Step::Arrive(number) => {
                let request = self.delayed.remove(number);
                self.coordinator.execute(request);
            }
            Step::Reject(at, number, error) => {
                self.limits.faults -= 1;
                let call = self.members[at].calls.remove(number);
                self.members[at].answered(&call, Reply::Failed(error), ledger);
            }
            Step::HeartbeatDue(at) => {
                self.members[at].feed(Input::HeartbeatDue, ledger);
                self.complete_now(at, Kind::Heartbeat, ledger);
            }
            Step::Commit(at) => {
                self.limits.commits -= 1;
                let member = &mut self.members[at];
                // `CommitsWhenStable` checks that both exist.
                if let (Some((id, generation)), Some(installed)) = (member.identity(), member.installed) {
                    let partitions = installed.partitions;
                    member.commit = Some(Signal { id, generation, partitions, reply: None });
                }
                self.complete_now(at, Kind::Commit, ledger);
            }
            Step::ExecuteSignal(at, kind) => self.execute_signal(at, kind, ledger),
            Step::AnswerSignal(at, kind) => self.answer_signal(at, kind, ledger),
            Step::LoseSignal(at, kind) => {
                self.limits.faults -= 1;
                self.signalled(at, kind, Err(ErrorCode::Retryable), ledger);
            }
            Step::RejectSignal(at, kind, error) => {
                self.limits.faults -= 1;
                self.signalled(at, kind, Err(error), ledger);
            }
            Step::HeartbeatFails(at, error) => {
                self.limits.faults -= 1;
                self.members[at].feed(Input::HeartbeatDue, ledger);
                self.signalled(at, Kind::Heartbeat, Err(error), ledger);
            }
            Step::Stopped(at) => {
                self.members[at].stopping = false;
                self.members[at].feed(Input::Stopped, ledger);
            }
            Step::PollTimeout(at) => {
                self.limits.faults -= 1;
                self.members[at].feed(Input::PollTimeout, ledger);
            }
            Step::TopicGrows(at) => {
                self.limits.faults -= 1;
                self.members[at].feed(Input::StepAside, ledger);
            }
            Step::Rejoin(at) => {
                self.members[at].timed_out = false;
                self.members[at].feed(Input::Rejoin, ledger);
            }
            Step::Assign(at, partitions) => {
                self.limits.assignments -= 1;
                self.members[at].assign(partitions, ledger);
            }
            Step::Close(at) => {
                self.limits.closes = self.limits.closes.saturating_sub(1);
                self.members[at].close(ledger);
            }
            Step::OtherClientJoins => {
                self.limits.faults -= 1;
                self.coordinator.join();
            }
            Step::Expire(id) => {
                self.limits.faults -= 1;
                self.coordinator.remove(id);
            }
            Step::Restart => {
                self.limits.faults -= 1;
                self.coordinator.restart();
            }
        }
    }

    fn execute_signal(&mut self, at: usize, kind: Kind, ledger: &mut Ledger) {
        let coordinator = self.coordinator.clone();
        let Some(signal) = self.signal(at, kind) else { return };
        let verdict = coordinator.verdict(signal.id, signal.generation);
        signal.reply = Some(verdict);
        if kind == Kind::Commit && verdict.is_ok() {
            let owned = coordinator.granted(signal.id).partitions;
            ledger.check(Property::CommitsWhatIsOwned, signal.partitions & !owned == 0);
        }
    }

    fn answer_signal(&mut self, at: usize, kind: Kind, ledger: &mut Ledger) {
        if let Some(reply) = self.signal(at, kind).as_ref().and_then(|signal| signal.reply) {
            self.signalled(at, kind, reply, ledger);
        }
    }

    /// Without latency, a heartbeat or commit completes immediately.
    fn complete_now(&mut self, at: usize, kind: Kind, ledger: &mut Ledger) {
        if !self.limits.slow {
            self.execute_signal(at, kind, ledger);
            self.answer_signal(at, kind, ledger);
        }
    }

    fn signal(&mut self, at: usize, kind: Kind) -> &mut Option<Signal> {
        let member = &mut self.members[at];
        match kind {
            Kind::Heartbeat => &mut member.heartbeat,
            Kind::Commit => &mut member.commit,
        }
    }

    fn signalled(&mut self, at: usize, kind: Kind, reply: Result<(), ErrorCode>, ledger: &mut Ledger) {
        let Some(signal) = self.signal(at, kind).take() else { return };
        if kind == Kind::Heartbeat {
            self.members[at].machine.end_heartbeat();
        }
        // The committer retries such an error without informing the membership.
        if kind == Kind::Heartbeat || reply != Err(ErrorCode::InTransition) {
            self.members[at].signalled(signal, reply, ledger);
        }
    }
}
