//! The checked properties.

use cursus_exploration::properties;

pub(super) type Ledger = cursus_exploration::Ledger<Property>;

properties! {
    /// A phase has one request in flight at a time.
    OneRequest,
    /// A request carries the member's current id and generation.
    NamesItself,
    /// The response to a join is always awaited, even by close, because it may have created a member.
    JoinIsAwaited,
    /// A response for another member, generation or request changes nothing.
    LateResponseIgnored,
    /// An id that the coordinator does not know is used again only to leave.
    UnknownIdNotReused,
    /// The assignment ends at the first sign of a new generation or an unknown member.
    RebalanceEndsAssignment,
    /// An unreachable coordinator, a lower generation or a successful resume does not end the assignment.
    KeepsReading,
    /// An assignment ends once.
    EndsOnce,
    /// The installed assignment belongs to the member's current generation.
    AssignmentIsCurrent,
    /// An assignment is prepared and installed only after the previous fetchers have stopped.
    AfterStopped,
    /// The installed assignment is the last one from SYNC_GROUP or the application.
    InstallsTarget,
    /// No two members read a partition at one generation.
    ExclusiveOwners,
    /// A member that is leaving or has left has no assignment.
    NoAssignmentOutsideGroup,
    /// Only a stable member with an assignment commits.
    CommitsWhenStable,
    /// An accepted commit contains only partitions that the member owns.
    CommitsWhatIsOwned,
    /// At most one heartbeat is in flight, and only members send them.
    OneHeartbeat,
    /// After close a member only synchronises and leaves.
    ClosesOnly,
    /// The machine ends once, only after close, and has no actions afterwards.
    DoneOnce,
    /// After a successful leave, the coordinator no longer lists the member.
    LeftIsLeft,
    /// A consumer fails once.
    FailsOnce,
    /// A manual assignment sends no group request.
    ManualSendsNothing,
    /// Every transitional state has a pending event.
    WaitsForSomething,
    /// Without further faults, every member reaches the current generation or finishes closing.
    Converges,
    /// Without further faults, no order of responses causes a livelock.
    NoLivelock,
}
