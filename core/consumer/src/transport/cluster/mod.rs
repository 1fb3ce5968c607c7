//! Finds the broker for a request: a group's coordinator, a partition's leader, or a second broker to confirm an answer.

mod coordinator;
mod leaders;
mod lookup;
pub(crate) mod quorum;

pub(crate) use coordinator::Coordinator;
