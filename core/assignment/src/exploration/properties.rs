//! The safety and liveness properties that the model checker verifies.

use cursus_exploration::properties;

pub(super) type Ledger = cursus_exploration::Ledger<Property>;

properties! {
    /// The coordinator never has two owners for a partition, counting pending revocations.
    SingleOwner,
    /// No two live members process the same partition.
    SingleReader,
    /// A heartbeat's response is within that heartbeat's subscription, once its pattern is resolved.
    AssignedIsSubscribed,
    /// A member never reads a topic outside its current subscription.
    ReadIsSubscribed,
    /// Partition epoch <= member epoch <= target epoch <= group epoch.
    EpochsInOrder,
    /// A member's epoch never decreases unless it rejoins.
    EpochNeverFalls,
    /// Each new owner of a partition gets it in a higher epoch than the previous owner.
    EpochsGrowFromHolderToHolder,
    /// Revocations are pending exactly in the unrevoked state, and never overlap the assignment.
    PendingWhereUnrevoked,
    /// A stable member at the target epoch owns only target partitions.
    StableIsTarget,
    /// A revoked partition is reassigned only after a heartbeat has reported its release.
    ReleasedBeforeReassigned,
    /// A commit is accepted only if its member has owned the partition continuously since sending it.
    CommitsFromOwner,
    /// A member that has not expired is never fenced, regardless of message loss.
    LiveMemberNotFenced,
    /// Once faults stop, every member eventually reads its target partitions.
    Converges,
}
