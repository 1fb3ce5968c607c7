//! The inputs and outputs of the membership state machine.

use cursus_wire::Member;
use cursus_wire::reply::Assignment;

use crate::{delivery::LossCause, error::Error};

/// The effect of a failed request on the membership.
#[derive(Debug, Clone)]
pub(crate) enum MembershipFailure {
    /// The coordinator is unreachable, or returned an error for which this client has no specific handling.
    Retryable,
    /// The coordinator is recovering or moving, which takes seconds.
    InTransition,
    GenerationMismatch {
        current: u64,
    },
    /// The group doesn't know this member, or the broker doesn't know the group.
    UnknownMember,
    Fatal(Error),
}

#[derive(Debug, Clone)]
pub(crate) enum Input {
    Start,
    /// The check requested by `Action::Locate` has found that the topic exists.
    Located,
    Joined(Assignment),
    Synced(Assignment),
    /// The lookup of the assigned partitions' start offsets has finished.
    Prepared,
    /// The request of the current phase, such as JOIN_GROUP or SYNC_GROUP, failed.
    Failed(MembershipFailure),
    /// The previous assignment's fetchers have stopped.
    Stopped,
    /// The backoff has ended.
    Retry,
    HeartbeatDue,
    /// A heartbeat or commit succeeded.
    Alive {
        member: Member,
        generation: u64,
    },
    /// A heartbeat or commit failed.
    RequestFailed {
        member: Member,
        generation: u64,
        failure: MembershipFailure,
    },
    /// `max_poll_interval_ms` was exceeded.
    PollTimeout,
    /// The application polls again after a poll timeout.
    Rejoin,
    /// The group must be empty for a moment, so that it can be extended.
    StepAside,
    /// Partitions were assigned: either the complete list of a manual assignment, or the partitions that a cooperative,
    /// multi-topic or subscription group adds.
    Assigned(Vec<u32>),
    /// The cooperative, multi-topic or subscription protocol has ended this membership.
    Evicted,
    /// The final commits are done, and the member should leave.
    Close,
    Left,
}

/// An instruction from the state machine, which its caller must carry out.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Action {
    /// The caller must check that the topic exists, and report the result as an input.
    Locate,
    /// Send JOIN_GROUP: as a new member, or with the member id and generation in `resume` to resume that membership.
    Join {
        resume: Option<(Member, u64)>,
    },
    Sync {
        member: Member,
        generation: u64,
    },
    Heartbeat {
        member: Member,
        generation: u64,
    },
    Leave {
        member: Member,
        generation: u64,
    },
    /// End the assignment with a rebalancing error, stop its fetchers, then report [`Input::Stopped`].
    LoseAssignment(LossCause),
    /// Like `LoseAssignment`, but the application gets no rebalancing error.
    ClearAssignment,
    /// Like `LoseAssignment`, with the poll-timeout error.
    TimeOut,
    /// Like `LoseAssignment`, before a leave that commits the finished records.
    StepAside,
    /// Look up the start offsets, then report [`Input::Prepared`].
    Prepare {
        partitions: Vec<u32>,
    },
    /// Make the partitions whose start offsets were looked up the current assignment, and start fetching.
    Install,
    /// Fetch the committed offsets again.
    Refresh,
    /// A request failed with a generation mismatch: ask the group protocol that keeps the membership to check the
    /// membership with the coordinator immediately.
    Revalidate,
    /// The coordinator does not know this member: end the assignments of all topics that share the membership, and let
    /// the group protocol join again.
    LoseAll,
    /// Back off, then report [`Input::Retry`].
    BackOff,
    /// The coordinator has accepted the member: reset the backoff.
    Confirmed,
    /// Close the consumer with a fatal error.
    Fail,
    /// The membership has ended. `left` is false if the coordinator may still list the member.
    Done {
        left: bool,
    },
}
