//! The events of a world, and their limits.

use super::coordinator::{ErrorCode, Id, Partitions};

/// The remaining number of external events.
#[derive(Clone, Copy, Debug, Hash)]
pub(super) struct Limits {
    /// Lost or delayed requests, error responses, expiries, restarts, joins by other clients and poll timeouts.
    pub(super) faults: u8,
    pub(super) commits: u8,
    /// Members that the application closes.
    pub(super) closes: u8,
    /// Without a group: how often the application assigns after the first time.
    pub(super) assignments: u8,
    /// Whether other events can occur while a response is in flight.
    pub(super) slow: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Heartbeat,
    Commit,
}

/// The first number is the member's index, and the second that of its request.
#[derive(Clone, Copy, Debug)]
pub(super) enum Step {
    /// The coordinator executes a request.
    Execute(usize, usize),
    /// The answer arrives.
    Answer(usize, usize),
    /// A request is lost, and never arrives.
    Lose(usize, usize),
    /// A request times out, but arrives later.
    Delay(usize, usize),
    /// A delayed request arrives.
    Arrive(usize),
    Reject(usize, usize, ErrorCode),
    HeartbeatDue(usize),
    Commit(usize),
    ExecuteSignal(usize, Kind),
    AnswerSignal(usize, Kind),
    LoseSignal(usize, Kind),
    RejectSignal(usize, Kind, ErrorCode),
    /// A heartbeat fails, in a world without latency.
    HeartbeatFails(usize, ErrorCode),
    Stopped(usize),
    PollTimeout(usize),
    TopicGrows(usize),
    Rejoin(usize),
    Assign(usize, Partitions),
    Close(usize),
    OtherClientJoins,
    Expire(Id),
    Restart,
}
