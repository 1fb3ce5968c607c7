//! Finds the broker for a request: a group's coordinator, a partition's leader, or a second broker to confirm an answer.

mod coordinator;
mod leaders;
mod lookup;
pub(crate) mod quorum;
mod recent_leaders;

pub(crate) use coordinator::Coordinator;
pub(crate) use recent_leaders::{Leaders, RecentLeaders};
