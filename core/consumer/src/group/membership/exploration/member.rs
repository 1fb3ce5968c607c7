//! A modelled consumer: the real state machine, its requests in flight, and a model of the engine.

use cursus_wire::Member;
use cursus_wire::reply::Assignment;

use super::coordinator::{ErrorCode, Granted, Id, Partitions, Reply, Request};
use super::properties::{Ledger, Property};
use crate::error::{Error, ErrorKind};
use crate::group::membership::{Action, Input, Membership, MembershipFailure, Phase};

/// A request of a phase, its ticket, and its answer once there is one.
#[derive(Clone, Debug)]
pub(super) struct Call {
    pub(super) ticket: u64,
    pub(super) request: Request,
    pub(super) reply: Option<Reply>,
}

/// A heartbeat or a commit.
#[derive(Clone, Copy, Debug, Hash)]
pub(super) struct Signal {
    pub(super) id: Id,
    pub(super) generation: u64,
    /// The committed partitions.
    pub(super) partitions: Partitions,
    pub(super) reply: Option<Result<(), ErrorCode>>,
}

#[derive(Clone, Debug)]
pub(super) struct ModelMember {
    pub(super) machine: Membership,
    pub(super) calls: Vec<Call>,
    pub(super) heartbeat: Option<Signal>,
    pub(super) commit: Option<Signal>,
    /// The installed assignment.
    pub(super) installed: Option<Granted>,
    /// The last assignment from SYNC_GROUP or the application.
    pub(super) target: Option<Granted>,
    /// The partitions of the last start offset lookup that was not superseded.
    pub(super) prepared: Partitions,
    /// The previous assignment's fetchers are still running.
    pub(super) stopping: bool,
    /// A poll timeout has occurred, and the next poll will join again.
    pub(super) timed_out: bool,
    /// A LEAVE_GROUP since the timeout has failed.
    pub(super) leave_failed: bool,
    /// The last id that the coordinator reported as unknown.
    pub(super) unknown: Option<Id>,
    pub(super) failed: bool,
    pub(super) closed: bool,
    pub(super) done: bool,
    /// The machine claims that the coordinator has removed the member.
    pub(super) left: bool,
}

pub(super) fn name(id: Id) -> Member {
    Member::new(format!("m-{id}")).expect("a number makes a name")
}

pub(super) fn id(member: &Member) -> Id {
    member.as_str().strip_prefix("m-").and_then(|id| id.parse().ok()).expect("every name is one of ours")
}

fn assignment(granted: Granted, resumed: bool) -> Assignment {
    let partitions = (0..Partitions::BITS).filter(|partition| granted.partitions >> partition & 1 == 1).collect();
    Assignment { generation: granted.generation, member: name(granted.id), partitions, resumed }
}

pub(super) fn set(partitions: &[u32]) -> Partitions {
    partitions.iter().fold(0, |set, partition| set | 1 << partition)
}

fn failure(error: ErrorCode) -> MembershipFailure {
    match error {
        ErrorCode::Retryable => MembershipFailure::Retryable,
        ErrorCode::InTransition => MembershipFailure::InTransition,
        ErrorCode::Mismatch(current) => MembershipFailure::GenerationMismatch { current },
        ErrorCode::Unknown => MembershipFailure::UnknownMember,
        ErrorCode::Fatal => MembershipFailure::Fatal(Error::new(ErrorKind::Authorization, "not authorized")),
    }
}

impl ModelMember {
    pub(super) fn new(machine: Membership) -> Self {
        Self {
            machine,
            calls: Vec::new(),
            heartbeat: None,
            commit: None,
            installed: None,
            target: None,
            prepared: 0,
            stopping: false,
            timed_out: false,
            leave_failed: false,
            unknown: None,
            failed: false,
            closed: false,
            done: false,
            left: false,
        }
    }

    pub(super) fn identity(&self) -> Option<(Id, u64)> {
        self.machine.identity().map(|(member, generation)| (id(member), generation))
    }

    pub(super) fn is_at_target(&self) -> bool {
        self.installed.is_some() && self.installed == self.target
    }

    pub(super) fn feed(&mut self, input: Input, ledger: &mut Ledger) {
        let actions = self.machine.on(input);
        self.perform(actions, ledger);
    }

    pub(super) fn assign(&mut self, partitions: Partitions, ledger: &mut Ledger) {
        self.target = Some(Granted { id: 0, incarnation: 0, generation: 0, partitions });
        self.feed(Input::Assigned(assignment(self.target.expect("set above"), false).partitions), ledger);
    }

    /// The engine stops the fetchers before it closes the membership.
    pub(super) fn close(&mut self, ledger: &mut Ledger) {
        self.closed = true;
        self.installed = None;
        self.commit = None;
        self.feed(Input::Close, ledger);
    }

    /// Delivers the response to a phase's request.
    pub(super) fn answered(&mut self, call: &Call, reply: Reply, ledger: &mut Ledger) {
        let counts = call.ticket == self.machine.ticket();
        if let Request::Leave(_, generation) = call.request {
            self.leave_failed |= match reply {
                Reply::Failed(ErrorCode::Mismatch(current)) => current < generation,
                Reply::Failed(error) => error != ErrorCode::Unknown,
                _ => false,
            };
        }
        if call.request == Request::Join {
            ledger.check(Property::JoinIsAwaited, counts);
        }
        let input = match reply {
            Reply::Joined { granted, resumed } => Input::Joined(assignment(granted, resumed)),
            Reply::Synced(granted) => {
                if counts {
                    self.target = Some(granted);
                }
                Input::Synced(assignment(granted, false))
            }
            Reply::Failed(error) => Input::Failed(failure(error)),
            Reply::Done => match call.request {
                Request::Locate => Input::Located,
                Request::Prepare(partitions) => {
                    if counts {
                        self.prepared = partitions;
                    }
                    Input::Prepared
                }
                Request::BackOff => Input::Retry,
                _ => Input::Left,
            },
        };
        if counts && reply == Reply::Failed(ErrorCode::Unknown) {
            self.unknown = call.request.named().map(|(id, _)| id);
        }
        let (before, installed) = ((self.identity(), self.machine.phase()), self.installed);
        let actions = self.machine.on_response(call.ticket, input);
        if counts {
            self.perform(actions, ledger);
            self.check_response(installed, reply, ledger);
        } else {
            let after = (self.identity(), self.machine.phase());
            ledger.check(Property::LateResponseIgnored, actions.is_empty() && after == before);
            self.perform(actions, ledger);
        }
    }

    /// Delivers the response to a heartbeat or commit.
    pub(super) fn signalled(&mut self, signal: Signal, reply: Result<(), ErrorCode>, ledger: &mut Ledger) {
        let generation = signal.generation;
        let input = match reply {
            Ok(()) => Input::Alive { member: name(signal.id), generation },
            Err(error) => Input::RequestFailed { member: name(signal.id), generation, failure: failure(error) },
        };
        let (before, installed) = ((self.identity(), self.machine.phase()), self.installed);
        let counts = before.0 == Some((signal.id, generation));
        if counts && reply == Err(ErrorCode::Unknown) {
            self.unknown = Some(signal.id);
        }
        let actions = self.machine.on(input);
        if counts {
            self.perform(actions, ledger);
            if let Err(error) = reply {
                self.check_response(installed, Reply::Failed(error), ledger);
            }
        } else {
            // A late success is harmless.
            let after = (self.identity(), self.machine.phase());
            ledger.check(Property::LateResponseIgnored, reply.is_ok() || actions.is_empty() && after == before);
            self.perform(actions, ledger);
        }
    }

    /// Checks the effect of a current response on the assignment.
    fn check_response(&self, before: Option<Granted>, reply: Reply, ledger: &mut Ledger) {
        let Some(before) = before else { return };
        let keeps = match reply {
            Reply::Failed(ErrorCode::Retryable | ErrorCode::InTransition) => true,
            Reply::Failed(ErrorCode::Mismatch(current)) => current < before.generation,
            Reply::Joined { granted, resumed } => resumed && granted.generation == before.generation,
            _ => false,
        };
        if keeps {
            ledger.check(Property::KeepsReading, self.installed == Some(before));
        }
        let ends = |generation| self.installed.is_none_or(|installed| generation <= installed.generation);
        match reply {
            Reply::Joined { granted, .. } | Reply::Synced(granted) => {
                let same = self.installed.is_none_or(|installed| installed.id == granted.id);
                ledger.check(Property::RebalanceEndsAssignment, same && ends(granted.generation));
            }
            Reply::Failed(ErrorCode::Mismatch(current)) => {
                ledger.check(Property::RebalanceEndsAssignment, ends(current));
            }
            Reply::Failed(ErrorCode::Unknown) => {
                ledger.check(Property::RebalanceEndsAssignment, self.installed.is_none());
            }
            Reply::Failed(_) | Reply::Done => {}
        }
    }

    fn perform(&mut self, actions: Vec<Action>, ledger: &mut Ledger) {
        let calls = self.calls.len();
        for action in actions {
            self.perform_one(action, ledger);
        }
        ledger.check(Property::OneRequest, self.done || self.calls.len() <= calls + 1);
    }

    fn perform_one(&mut self, action: Action, ledger: &mut Ledger) {
        ledger.check(Property::DoneOnce, !self.done);
        if self.closed {
            let closing = matches!(
                action,
                Action::Leave { .. }
                    | Action::Sync { .. }
                    | Action::BackOff
                    | Action::Heartbeat { .. }
                    | Action::Done { .. }
            );
            ledger.check(Property::ClosesOnly, closing);
        }
        if self.machine.is_manually_assigned() {
            let own = !matches!(
                action,
                Action::Join { .. }
                    | Action::Sync { .. }
                    | Action::Leave { .. }
                    | Action::Heartbeat { .. }
                    | Action::TimeOut
                    | Action::StepAside
                    | Action::LoseAssignment(_)
                    | Action::Refresh
                    | Action::Revalidate
                    | Action::LoseAll
            );
            ledger.check(Property::ManualSendsNothing, own);
        }
        match action {
            Action::Locate => self.ask(Request::Locate, ledger),
            Action::Join { resume: None } => self.ask(Request::Join, ledger),
            Action::Join { resume: Some((member, generation)) } => {
                self.ask(Request::Resume(id(&member), generation), ledger);
            }
            Action::Sync { member, generation } => self.ask(Request::Sync(id(&member), generation), ledger),
            Action::Leave { member, generation } => self.ask(Request::Leave(id(&member), generation), ledger),
            Action::BackOff => self.ask(Request::BackOff, ledger),
            Action::Prepare { partitions } => {
                ledger.check(Property::AfterStopped, !self.stopping);
                self.ask(Request::Prepare(set(&partitions)), ledger);
            }
            Action::Heartbeat { member, generation } => {
                ledger.check(Property::OneHeartbeat, self.heartbeat.is_none());
                let signal = Signal { id: id(&member), generation, partitions: 0, reply: None };
                self.check_named(signal.id, generation, ledger);
                ledger.check(Property::UnknownIdNotReused, self.closed || self.unknown != Some(signal.id));
                self.heartbeat = Some(signal);
            }
            Action::LoseAssignment(_) | Action::ClearAssignment => self.end_assignment(ledger),
            Action::TimeOut => {
                self.end_assignment(ledger);
                self.timed_out = true;
                self.leave_failed = false;
            }
            Action::StepAside => {
                self.end_assignment(ledger);
                self.leave_failed = false;
            }
            Action::Install => self.install(ledger),
            Action::Fail => {
                ledger.check(Property::FailsOnce, !self.failed);
                self.failed = true;
            }
            Action::Done { left } => {
                self.left = left;
                ledger.check(Property::DoneOnce, self.closed);
                ledger.check(Property::JoinIsAwaited, self.calls.iter().all(|call| call.request != Request::Join));
                self.done = true;
                // The engine drops its requests in flight.
                self.calls.clear();
                (self.heartbeat, self.commit) = (None, None);
            }
            Action::Confirmed | Action::Refresh | Action::Revalidate | Action::LoseAll => {}
        }
    }

    fn ask(&mut self, request: Request, ledger: &mut Ledger) {
        if let Some((id, generation)) = request.named() {
            self.check_named(id, generation, ledger);
            // LEAVE_GROUP may still use an unknown id.
            if !self.closed && !matches!(request, Request::Leave(..)) {
                ledger.check(Property::UnknownIdNotReused, self.unknown != Some(id));
            }
        }
        self.calls.push(Call { ticket: self.machine.ticket(), request, reply: None });
    }

    fn check_named(&self, id: Id, generation: u64, ledger: &mut Ledger) {
        ledger.check(Property::NamesItself, self.identity() == Some((id, generation)));
    }

    fn end_assignment(&mut self, ledger: &mut Ledger) {
        ledger.check(Property::EndsOnce, self.installed.is_some());
        self.installed = None;
        self.stopping = true;
    }

    fn install(&mut self, ledger: &mut Ledger) {
        ledger.check(Property::AfterStopped, !self.stopping && self.installed.is_none());
        let target = self.target.filter(|target| {
            let who = self.identity() == Some((target.id, target.generation));
            target.partitions == self.prepared && who
        });
        ledger.check(Property::InstallsTarget, target.is_some());
        self.installed = target;
    }

    /// Checks the invariants.
    pub(super) fn check(&self, ledger: &mut Ledger) {
        let phase = self.machine.phase();
        if let Some(installed) = self.installed {
            let now = self.identity() == Some((installed.id, installed.generation));
            ledger.check(Property::AssignmentIsCurrent, now && self.machine.is_assigned());
        } else {
            ledger.check(Property::AssignmentIsCurrent, !self.machine.is_assigned());
        }
        if matches!(phase, Phase::Departing | Phase::Returning | Phase::Away | Phase::Leaving | Phase::Ended) {
            ledger.check(Property::NoAssignmentOutsideGroup, self.installed.is_none() && !self.machine.is_assigned());
        }
        if self.machine.may_commit() {
            let installed = self.installed.map(|installed| (installed.id, installed.generation));
            let known = phase == Phase::Stable && !self.closed && !self.machine.is_manually_assigned();
            ledger.check(Property::CommitsWhenStable, known && installed.is_some() && installed == self.identity());
        }
        if self.machine.is_member() {
            ledger.check(Property::OneHeartbeat, self.identity().is_some() && !self.machine.is_manually_assigned());
        }
        let waits = match phase {
            Phase::New | Phase::Stable | Phase::Ended => true,
            Phase::Stopping => self.stopping,
            Phase::Away => self.timed_out || self.closed,
            // The engine closes it.
            _ if self.failed && !self.closed => true,
            _ => self.calls.iter().any(|call| call.ticket == self.machine.ticket()),
        };
        ledger.check(Property::WaitsForSomething, waits);
    }
}
