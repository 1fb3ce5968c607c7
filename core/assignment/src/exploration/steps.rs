//! The events of the model.

use crate::topics::{Partition, TopicId};

/// An event. In member events, the first field is the member's index.
#[derive(Clone, Copy, Debug)]
pub(super) enum Step {
    /// A member sends a heartbeat. Unless `slow` is set, it is answered in the same step.
    Beat(usize),
    /// The coordinator receives the heartbeat.
    Arrive(usize),
    /// The member receives the response.
    Answer(usize),
    /// A heartbeat or its response is lost.
    Lose(usize),
    /// A heartbeat times out, but may still arrive later.
    Delay(usize),
    ArriveLate(usize),
    /// A member switches to the subscription with this index.
    Subscribe(usize, usize),
    /// A member leaves permanently.
    Close(usize),
    /// A member finishes processing its revoked partitions.
    Revoked(usize),
    Commit(usize, Partition),
    ArriveCommit(usize),
    /// The coordinator expires a member.
    Expire(usize),
    /// The coordinator expires a stale member that a late heartbeat recreated after it left.
    Forget(usize),
    /// The coordinator starts resolving patterns; `Resolved` applies the result.
    Resolve,
    Resolved,
    BeginAssignment,
    /// An assignment task completes. The fields select the task and one of its possible results.
    Assign(usize, usize),
    /// A topic is deleted.
    Delete(TopicId),
    /// A deleted topic is recreated.
    Create(TopicId),
}
