//! The membership of one topic as a state machine without I/O: inputs in, actions out. Tests drive it through every
//! order of inputs.
//!
//! The *phase* says which step of joining or leaving the group is in progress. The assignment is tracked separately: it
//! stays valid from when fetching starts until the first sign of a rebalance, even while the coordinator is
//! unreachable.

#[cfg(test)]
mod exploration;
mod messages;
#[cfg(test)]
mod tests;

use cursus_wire::Member;
use cursus_wire::reply::Assignment;

use crate::{delivery::LossCause, error::Error};

pub(crate) use messages::{Action, Input, MembershipFailure};

/// The maximum number of LEAVE_GROUP attempts while the coordinator is unreachable.
const MAX_LEAVE_ATTEMPTS: u32 = 6;

/// How often LEAVE_GROUP is retried after a generation mismatch. Each mismatch means that another member has left
/// first, so the limit must be high enough for a large group whose members all stop at once.
const MAX_GENERATION_RETRIES: u32 = 10_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Phase {
    New,
    Locating,
    Joining,
    Resuming,
    Syncing,
    /// Waiting for the previous assignment's fetchers to stop.
    Stopping,
    Preparing,
    Stable,
    /// Leaving after a poll timeout.
    Departing,
    /// Leaving, and a join follows: the application has polled again after a poll timeout, or the member steps aside.
    Returning,
    /// Outside the group until the next poll.
    Away,
    Leaving,
    Ended,
}

/// The source of this member's partition assignment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Assigner {
    /// A classic group, which this machine joins itself.
    Classic,
    /// The application, which assigns partitions manually.
    Manual,
    /// A cooperative, multi-topic or subscription group. Its protocol joins and leaves without this machine, and adds
    /// and removes individual partitions.
    Incremental,
}

#[derive(Debug, Clone)]
pub(crate) struct Membership {
    phase: Phase,
    /// No request is in flight: the machine waits for [`Input::Retry`], or has failed fatally.
    backing_off: bool,
    /// The member id and generation.
    identity: Option<(Member, u64)>,
    partitions: Vec<u32>,
    is_assigned: bool,
    /// Fetchers of the previous assignment are still running.
    stopping: bool,
    heartbeat_in_flight: bool,
    closing: bool,
    /// Consecutive generation mismatches of SYNC_GROUP or LEAVE_GROUP.
    generation_retries: u32,
    /// The number of consecutive responses in which the coordinator reported a generation below this member's.
    stale_responses: u32,
    /// Whether the member has received an assignment since the coordinator last reported it as unknown.
    was_assigned: bool,
    leave_attempts: u32,
    assigner: Assigner,
    error: Option<Error>,
    /// Identifies the current request. Responses with an earlier ticket are ignored.
    ticket: u64,
}

impl Membership {
    pub(crate) fn new() -> Self {
        Self {
            phase: Phase::New,
            backing_off: false,
            identity: None,
            partitions: Vec::new(),
            is_assigned: false,
            stopping: false,
            heartbeat_in_flight: false,
            closing: false,
            generation_retries: 0,
            stale_responses: 0,
            was_assigned: false,
            leave_attempts: 0,
            assigner: Assigner::Classic,
            error: None,
            ticket: 0,
        }
    }

    /// Creates the machine for a manual assignment. It has no group, but fetch requests still need a member name.
    pub(crate) fn manual(name: Member) -> Self {
        Self { assigner: Assigner::Manual, identity: Some((name, 0)), ..Self::new() }
    }

    pub(crate) fn incremental(member: Member) -> Self {
        Self { assigner: Assigner::Incremental, identity: Some((member, 0)), ..Self::new() }
    }

    /// Replaces this state machine with `next`. The request sequence number (`ticket`) keeps counting up, so that
    /// responses to the old machine's requests are ignored.
    pub(crate) fn replace(&mut self, next: Self) {
        *self = Self { ticket: self.ticket + 1, ..next };
    }

    pub(crate) fn set_identity(&mut self, member: Member, generation: u64) {
        self.identity = Some((member, generation));
    }

    pub(crate) fn is_manually_assigned(&self) -> bool {
        self.assigner == Assigner::Manual
    }

    pub(crate) fn is_classic(&self) -> bool {
        self.assigner == Assigner::Classic
    }

    pub(crate) fn is_incremental(&self) -> bool {
        self.assigner == Assigner::Incremental
    }

    pub(crate) fn is_stopping(&self) -> bool {
        self.stopping
    }

    /// Whether this member is in the group and on the way to its next assignment: resuming its membership, syncing,
    /// stopping the old fetchers or looking up start offsets.
    pub(crate) fn is_rebalancing(&self) -> bool {
        matches!(self.phase, Phase::Resuming | Phase::Syncing | Phase::Stopping | Phase::Preparing)
    }

    pub(crate) fn is_locating(&self) -> bool {
        self.phase == Phase::Locating
    }

    pub(crate) fn is_assigned(&self) -> bool {
        self.is_assigned
    }

    /// The sequence number of the last `Locate`, `Join`, `Sync`, `Leave`, `Prepare` or `BackOff` action. The caller
    /// passes it back with the response, so that outdated responses can be ignored.
    pub(crate) fn ticket(&self) -> u64 {
        self.ticket
    }

    /// Handles a response, unless its request has been superseded.
    pub(crate) fn on_response(&mut self, ticket: u64, input: Input) -> Vec<Action> {
        if ticket == self.ticket { self.on(input) } else { Vec::new() }
    }

    /// Records that the heartbeat in flight has finished, so that the next one can be sent.
    pub(crate) fn end_heartbeat(&mut self) {
        self.heartbeat_in_flight = false;
    }

    fn request(&mut self, action: Action, actions: &mut Vec<Action>) {
        self.ticket += 1;
        self.backing_off = action == Action::BackOff;
        actions.push(action);
    }

    fn is_departing(&self) -> bool {
        matches!(self.phase, Phase::Departing | Phase::Returning)
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.phase == Phase::Ended
    }

    #[cfg(test)]
    pub(crate) fn phase(&self) -> Phase {
        self.phase
    }

    pub(crate) fn identity(&self) -> Option<(&Member, u64)> {
        self.identity.as_ref().map(|(member, generation)| (member, *generation))
    }

    /// Returns the member id and generation; if they change, requests in flight are outdated. Outside a classic group
    /// the generation is returned as 0, because there it can change while the partitions stay assigned.
    pub(crate) fn tenure(&self) -> Option<(&Member, u64)> {
        let is_incremental = self.is_incremental();
        self.identity().map(|(member, generation)| (member, if is_incremental { 0 } else { generation }))
    }

    pub(crate) fn may_commit(&self) -> bool {
        match self.assigner {
            Assigner::Classic => self.is_assigned && self.phase == Phase::Stable,
            Assigner::Manual => false,
            Assigner::Incremental => self.is_assigned,
        }
    }

    /// Whether the member sends heartbeats.
    pub(crate) fn is_member(&self) -> bool {
        self.identity.is_some()
            && self.is_classic()
            && matches!(self.phase, Phase::Syncing | Phase::Stopping | Phase::Preparing | Phase::Stable)
    }

    /// The error that caused [`Action::Fail`].
    pub(crate) fn error(&self) -> Option<&Error> {
        self.error.as_ref()
    }

    pub(crate) fn on(&mut self, input: Input) -> Vec<Action> {
        let mut actions = Vec::new();
        match input {
            Input::Start if self.phase == Phase::New && !self.is_manually_assigned() => self.locate(&mut actions),
            Input::Assigned(partitions) if !self.is_classic() => self.assigned(partitions, &mut actions),
            Input::Evicted if !self.closing => self.evicted(&mut actions),
            Input::Located if self.awaits_response_in(Phase::Locating) => self.located(&mut actions),
            Input::Joined(assignment) if self.awaits_join() => self.joined(assignment, &mut actions),
            Input::Synced(assignment) if self.awaits_response_in(Phase::Syncing) => {
                self.synced(assignment, &mut actions);
            }
            Input::Prepared if self.awaits_response_in(Phase::Preparing) => self.prepared(&mut actions),
            Input::Failed(failure) if self.awaits_response() => self.failed(failure, &mut actions),
            Input::Stopped => self.stopped(&mut actions),
            Input::Retry if self.backing_off => self.retry(&mut actions),
            Input::HeartbeatDue if !self.heartbeat_in_flight && self.is_member() => {
                if let Some((member, generation)) = self.identity.clone() {
                    self.heartbeat_in_flight = true;
                    actions.push(Action::Heartbeat { member, generation });
                }
            }
            Input::Alive { member, generation }
                if self.is_current(&member, generation) && self.phase == Phase::Stable =>
            {
                actions.push(Action::Confirmed);
            }
            // Ignore a failure that was reported for an earlier member id or generation. Comparing the generation alone
            // is not enough, because a restarted broker reuses generation numbers.
            Input::RequestFailed { member, generation, failure } if self.is_current(&member, generation) => {
                self.fenced(failure, &mut actions);
            }
            Input::PollTimeout if self.may_depart() => self.depart(Phase::Departing, Action::TimeOut, &mut actions),
            Input::StepAside if self.may_depart() => self.depart(Phase::Returning, Action::StepAside, &mut actions),
            Input::Rejoin if self.phase == Phase::Away => self.join(&mut actions),
            Input::Rejoin if self.phase == Phase::Departing => self.phase = Phase::Returning,
            Input::Close => self.close(&mut actions),
            Input::Left if self.is_departing() => self.away(&mut actions),
            Input::Left if self.phase == Phase::Leaving => self.end(&mut actions),
            _ => {}
        }
        actions
    }

    /// Whether the current phase has a request in flight.
    fn awaits_response(&self) -> bool {
        let is_idle = matches!(self.phase, Phase::New | Phase::Stopping | Phase::Stable | Phase::Away | Phase::Ended);
        !is_idle && !self.backing_off
    }

    fn awaits_response_in(&self, phase: Phase) -> bool {
        self.phase == phase && !self.backing_off
    }

    fn awaits_join(&self) -> bool {
        self.awaits_response_in(Phase::Joining) || self.awaits_response_in(Phase::Resuming)
    }

    fn is_current(&self, member: &Member, generation: u64) -> bool {
        self.identity() == Some((member, generation))
    }

    fn locate(&mut self, actions: &mut Vec<Action>) {
        self.phase = Phase::Locating;
        self.request(Action::Locate, actions);
    }

    fn located(&mut self, actions: &mut Vec<Action>) {
        if self.is_classic() {
            self.join(actions);
        } else {
            self.prepare(actions);
        }
    }

    fn join(&mut self, actions: &mut Vec<Action>) {
        self.phase = if self.identity.is_some() { Phase::Resuming } else { Phase::Joining };
        self.request(Action::Join { resume: self.identity.clone() }, actions);
    }

    fn joined(&mut self, assignment: Assignment, actions: &mut Vec<Action>) {
        let resumed = self.phase == Phase::Resuming && self.is_current(&assignment.member, assignment.generation);
        let is_same_member = self.identity().is_some_and(|(member, _)| *member == assignment.member);
        self.identity = Some((assignment.member, assignment.generation));
        if self.closing {
            self.leave(actions);
        } else if resumed && self.is_assigned {
            // The same generation has the same assignment, so fetching continues.
            self.phase = Phase::Stable;
            actions.extend([Action::Confirmed, Action::Refresh]);
        } else {
            // Another member may have joined since, so only SYNC_GROUP's assignment is reliable.
            let cause = if is_same_member { LossCause::NewGeneration } else { LossCause::UnknownMember };
            self.lose_assignment(cause, actions);
            self.sync(actions);
        }
    }

    fn sync(&mut self, actions: &mut Vec<Action>) {
        match self.identity.clone() {
            Some((member, generation)) => {
                self.phase = Phase::Syncing;
                self.request(Action::Sync { member, generation }, actions);
            }
            None => self.join_later(actions),
        }
    }

    fn join_later(&mut self, actions: &mut Vec<Action>) {
        self.phase = Phase::Joining;
        self.request(Action::BackOff, actions);
    }

    fn synced(&mut self, assignment: Assignment, actions: &mut Vec<Action>) {
        self.stale_responses = 0;
        self.identity = Some((assignment.member, assignment.generation));
        self.partitions = assignment.partitions;
        if self.closing {
            self.leave(actions);
        } else if self.stopping {
            self.phase = Phase::Stopping;
        } else {
            self.prepare(actions);
        }
    }

    /// Continues a rebalance that has waited for the previous assignment's fetchers.
    fn stopped(&mut self, actions: &mut Vec<Action>) {
        self.stopping = false;
        if self.phase != Phase::Stopping {
            return;
        }
        if self.is_incremental() && self.partitions.is_empty() {
            self.install_empty(actions);
        } else {
            self.prepare(actions);
        }
    }

    fn prepare(&mut self, actions: &mut Vec<Action>) {
        self.phase = Phase::Preparing;
        self.request(Action::Prepare { partitions: self.partitions.clone() }, actions);
    }

    fn prepared(&mut self, actions: &mut Vec<Action>) {
        self.phase = Phase::Stable;
        self.is_assigned = true;
        self.was_assigned = true;
        self.generation_retries = 0;
        actions.extend([Action::Confirmed, Action::Install]);
    }

    /// Handles a failure of the current phase's request.
    fn failed(&mut self, failure: MembershipFailure, actions: &mut Vec<Action>) {
        if self.closing {
            return self.failed_to_leave(&failure, actions);
        }
        if self.is_departing() {
            return self.failed_to_depart(&failure, actions);
        }
        match failure {
            MembershipFailure::Retryable | MembershipFailure::InTransition => {
                self.request(Action::BackOff, actions);
            }
            // Outside a classic group, this state machine does not join by itself. Pass the failure to the group
            // protocol, which does, and retry the request after a backoff.
            MembershipFailure::GenerationMismatch { .. } | MembershipFailure::UnknownMember if !self.is_classic() => {
                self.escalate(&failure, actions);
                self.request(Action::BackOff, actions);
            }
            MembershipFailure::GenerationMismatch { current } => self.on_new_generation(current, actions),
            MembershipFailure::UnknownMember => self.on_unknown_member(actions),
            MembershipFailure::Fatal(error) => {
                self.backing_off = true;
                self.fail(error, actions);
            }
        }
    }

    fn retry(&mut self, actions: &mut Vec<Action>) {
        match self.phase {
            Phase::Locating => self.locate(actions),
            // Retrying the JOIN_GROUP that resumes a membership also finds the coordinator if it has moved.
            Phase::Joining | Phase::Resuming => self.join(actions),
            Phase::Syncing => {
                // Lower `generation_retries`, so that the next generation mismatch, which is likely after a backoff, is
                // retried immediately instead of causing another backoff.
                self.generation_retries = self.generation_retries.min(2);
                self.sync(actions);
            }
            Phase::Preparing => self.prepare(actions),
            Phase::Departing | Phase::Returning => self.send_departure(actions),
            Phase::Leaving => self.leave(actions),
            _ => {}
        }
    }

    /// Handles a failed heartbeat or commit.
    fn fenced(&mut self, failure: MembershipFailure, actions: &mut Vec<Action>) {
        if self.closing || self.is_departing() {
            if let MembershipFailure::GenerationMismatch { current } = failure {
                self.set_generation(current);
            }
            return;
        }
        match failure {
            MembershipFailure::Fatal(error) => self.fail(error, actions),
            _ if !self.is_classic() => self.escalate(&failure, actions),
            MembershipFailure::GenerationMismatch { current } => self.on_new_generation(current, actions),
            MembershipFailure::UnknownMember => self.on_unknown_member(actions),
            // Resume the membership by a JOIN_GROUP with the current member id and generation, while fetching
            // continues. In phases other than `Stable`, a request or retry is already pending.
            MembershipFailure::Retryable | MembershipFailure::InTransition if self.phase == Phase::Stable => {
                self.join(actions);
            }
            MembershipFailure::Retryable | MembershipFailure::InTransition => {}
        }
    }

    /// Handles a generation mismatch in which the coordinator reported generation `current`. Unless
    /// `is_stale_generation` says to ignore it, drops the assignment and sends SYNC_GROUP at that generation.
    fn on_new_generation(&mut self, current: u64, actions: &mut Vec<Action>) {
        if self.is_stale_generation(current) {
            // Generations only increase, so a lower one means that the coordinator is still replaying its log. Keep the
            // assignment and retry.
            match self.phase {
                Phase::Stable => self.join(actions),
                Phase::Locating | Phase::Joining | Phase::Resuming | Phase::Syncing | Phase::Preparing => {
                    self.request(Action::BackOff, actions);
                }
                _ => {}
            }
            return;
        }

        self.lose_assignment(LossCause::NewGeneration, actions);
        self.set_generation(current);
        self.generation_retries += 1;
        if self.generation_retries > 3 {
            // The group rebalances faster than this member can sync, so back off before the next SYNC_GROUP.
            self.phase = Phase::Syncing;
            self.request(Action::BackOff, actions);
        } else {
            self.sync(actions);
        }
    }

    /// Whether to ignore the coordinator's generation because it is below this member's, which suggests that the
    /// coordinator is recovering. After ten such responses in a row, the lower generation is accepted.
    fn is_stale_generation(&mut self, current: u64) -> bool {
        const MAX_STALE_RESPONSES: u32 = 10;
        let is_lower = self.identity.as_ref().is_some_and(|(_, generation)| current < *generation);
        self.stale_responses = if is_lower { self.stale_responses + 1 } else { 0 };
        is_lower && self.stale_responses <= MAX_STALE_RESPONSES
    }

    /// Joins as a new member.
    fn on_unknown_member(&mut self, actions: &mut Vec<Action>) {
        self.lose_assignment(LossCause::UnknownMember, actions);
        self.identity = None;
        if std::mem::take(&mut self.was_assigned) {
            self.join(actions);
        } else {
            // The member got no assignment since it last joined as a new one, so back off: joining again immediately
            // could repeat in a tight loop, and leave an unused member id in the group each time.
            self.join_later(actions);
        }
    }

    /// Reports a fatal error, unless one has already been reported.
    fn fail(&mut self, error: Error, actions: &mut Vec<Action>) {
        if self.error.is_none() {
            self.error = Some(error);
            actions.push(Action::Fail);
        }
    }

    fn lose_assignment(&mut self, cause: LossCause, actions: &mut Vec<Action>) {
        if self.is_assigned {
            self.is_assigned = false;
            self.stopping = true;
            actions.push(Action::LoseAssignment(cause));
        }
    }

    pub(crate) fn set_generation(&mut self, current: u64) {
        if let Some((_, generation)) = &mut self.identity {
            *generation = current;
        }
    }

    /// Handles a new manual assignment, or partitions that the group protocol adds to the current ones.
    fn assigned(&mut self, partitions: Vec<u32>, actions: &mut Vec<Action>) {
        self.partitions = partitions;
        match self.phase {
            Phase::New => self.locate(actions),
            Phase::Preparing => self.prepare(actions),
            // Look up the start offsets of the added partitions, while fetching continues for those already assigned.
            Phase::Stable if !self.is_manually_assigned() => self.prepare(actions),
            Phase::Stable => {
                self.is_assigned = false;
                self.stopping = true;
                self.phase = Phase::Stopping;
                actions.push(Action::ClearAssignment);
            }
            // In other phases, the start offset lookup has not begun, and will use the new partitions when it does.
            _ => {}
        }
    }

    /// Handles the end of a cooperative, multi-topic or subscription membership. The delivery component has already
    /// reported the lost partitions to the application.
    fn evicted(&mut self, actions: &mut Vec<Action>) {
        self.partitions.clear();
        // Reset the generation to 0. Requests of the ended membership carry a higher one, so their responses are
        // ignored.
        self.set_generation(0);
        if !matches!(self.phase, Phase::Preparing | Phase::Stable) {
            return;
        }

        // Advance the ticket, so that the result of a start offset lookup in flight is ignored.
        self.ticket += 1;
        self.backing_off = false;
        if self.is_assigned {
            self.is_assigned = false;
            self.stopping = true;
            self.phase = Phase::Stopping;
            actions.push(Action::ClearAssignment);
        } else {
            self.install_empty(actions);
        }
    }

    fn install_empty(&mut self, actions: &mut Vec<Action>) {
        self.phase = Phase::Stable;
        self.is_assigned = true;
        actions.push(Action::Install);
    }

    /// Passes an unknown-member or generation-mismatch error on to the group protocol that keeps the membership.
    fn escalate(&self, failure: &MembershipFailure, actions: &mut Vec<Action>) {
        match failure {
            MembershipFailure::UnknownMember => actions.push(Action::LoseAll),
            MembershipFailure::GenerationMismatch { .. } => actions.push(Action::Revalidate),
            MembershipFailure::Retryable | MembershipFailure::InTransition | MembershipFailure::Fatal(_) => {}
        }
    }

    fn may_depart(&self) -> bool {
        self.is_assigned && !self.closing && self.is_classic()
    }

    /// Leaves the group without closing. `loss` ends the assignment.
    fn depart(&mut self, phase: Phase, loss: Action, actions: &mut Vec<Action>) {
        self.is_assigned = false;
        self.stopping = true;
        self.leave_attempts = 0;
        self.generation_retries = 0;
        self.phase = phase;
        actions.push(loss);
        self.send_departure(actions);
    }

    fn send_departure(&mut self, actions: &mut Vec<Action>) {
        self.leave_attempts += 1;
        match self.identity.clone() {
            Some((member, generation)) => self.request(Action::Leave { member, generation }, actions),
            None => self.away(actions),
        }
    }

    /// Handles a failed LEAVE_GROUP after a poll timeout. If the coordinator stays unreachable, the member id is kept
    /// so that the next poll resumes the membership. Joining under a new id would leave the old member's partitions
    /// unconsumed until it expires.
    fn failed_to_depart(&mut self, failure: &MembershipFailure, actions: &mut Vec<Action>) {
        match failure {
            MembershipFailure::GenerationMismatch { current } if self.may_leave_at(*current) => {
                self.send_departure(actions);
            }
            MembershipFailure::Retryable | MembershipFailure::InTransition
                if self.leave_attempts < MAX_LEAVE_ATTEMPTS =>
            {
                self.request(Action::BackOff, actions);
            }
            MembershipFailure::Retryable | MembershipFailure::InTransition => self.wait_away(actions),
            _ => self.away(actions),
        }
    }

    fn away(&mut self, actions: &mut Vec<Action>) {
        self.identity = None;
        self.wait_away(actions);
    }

    fn wait_away(&mut self, actions: &mut Vec<Action>) {
        self.leave_attempts = 0;
        self.generation_retries = 0;

        let has_polled_again = self.phase == Phase::Returning;
        self.phase = Phase::Away;
        if has_polled_again {
            self.join(actions);
        }
    }

    fn close(&mut self, actions: &mut Vec<Action>) {
        if self.closing {
            return;
        }
        self.closing = true;
        self.generation_retries = 0;
        self.is_assigned = false;
        match self.phase {
            // A JOIN_GROUP in flight may create a member, so wait for its response and leave then.
            Phase::Joining if !self.backing_off => {}
            _ if self.identity.is_some() && self.is_classic() => self.leave(actions),
            _ => self.end(actions),
        }
    }

    fn leave(&mut self, actions: &mut Vec<Action>) {
        self.phase = Phase::Leaving;
        self.leave_attempts += 1;
        if let Some((member, generation)) = self.identity.clone() {
            self.request(Action::Leave { member, generation }, actions);
        }
    }

    /// Handles a failed request during a close. LEAVE_GROUP is retried immediately after a generation mismatch, until
    /// the close deadline while the coordinator is recovering or moving, and only a few times if it is unreachable.
    fn failed_to_leave(&mut self, failure: &MembershipFailure, actions: &mut Vec<Action>) {
        let may_retry = match failure {
            MembershipFailure::InTransition => true,
            MembershipFailure::Retryable => self.leave_attempts < MAX_LEAVE_ATTEMPTS,
            _ => false,
        };
        match failure {
            MembershipFailure::UnknownMember => self.end(actions),
            MembershipFailure::GenerationMismatch { current } if self.may_leave_at(*current) => self.leave(actions),
            _ if may_retry && self.identity.is_some() => {
                self.phase = Phase::Leaving;
                self.request(Action::BackOff, actions);
            }
            _ => self.give_up_leaving(actions),
        }
    }

    /// Adopts the coordinator's generation, `current`, for the next LEAVE_GROUP. Returns false after too many
    /// generation mismatches. A mismatch does not count towards `leave_attempts`.
    fn may_leave_at(&mut self, current: u64) -> bool {
        self.set_generation(current);
        self.generation_retries += 1;
        self.leave_attempts = self.leave_attempts.saturating_sub(1);
        self.generation_retries < MAX_GENERATION_RETRIES
    }

    /// Ends the membership of a member that is not in the group.
    fn end(&mut self, actions: &mut Vec<Action>) {
        self.phase = Phase::Ended;
        actions.push(Action::Done { left: true });
    }

    /// Ends the membership although the coordinator may still list the member.
    fn give_up_leaving(&mut self, actions: &mut Vec<Action>) {
        self.phase = Phase::Ended;
        actions.push(Action::Done { left: false });
    }
}
