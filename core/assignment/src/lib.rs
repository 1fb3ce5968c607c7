//! Partition assignment for subscription groups.
//!
//! Each member has a [`Subscription`] of topic names and an optional [`Pattern`]. An [`Assignor`] computes the group's
//! *target assignment*, and each member converges to it independently ([`Reconciliation`]): it first releases
//! partitions, then receives those that others have released. [`Group`] is the coordinator's side and [`Subscriber`]
//! the member's.
//!
//! The crate is deterministic, and uses no I/O, clock or randomness.
#![forbid(unsafe_code)]

mod assignor;
mod current;
#[cfg(test)]
mod exploration;
mod group;
mod pattern;
mod subscriber;
mod subscription;
mod topics;

pub use assignor::{Assignable, Assignor, MemberId, TargetAssignment};
pub use current::{CurrentAssignment, Epoch, Held, MemberState, Reconciliation};
pub use group::{
    AssignmentTask, ComputedAssignment, ComputedResolution, Group, GroupSettings, Heartbeat, Member, Refusal,
    ResolutionTask,
};
pub use pattern::{InvalidPattern, Pattern};
pub use subscriber::{Answer, Change, Subscriber};
pub use subscription::{Subscribed, Subscription, UnresolvedPattern};
pub use topics::{Partition, Topic, TopicId, Topics};
