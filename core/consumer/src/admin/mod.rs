//! Cluster inspection, the connection check and group creation, for the command line. Not part of the stable API.

mod check;
mod client;
mod groups;
mod replay;
mod topics;
mod unread;

pub use crate::replay_command::ReplayCommand;
pub use check::CheckResult;
pub use client::Admin;
pub use groups::{GroupListing, GroupSummary};
pub use topics::PartitionSummary;
