//! The [`Cluster`] handle, through which tests control and inspect the brokers.

mod access;
mod brokers;
mod connections;
mod faults;
mod lookup;
mod groups;
mod handle;
mod logs;
mod observe;

pub(crate) use lookup::command;
pub use groups::GroupView;
pub use handle::Cluster;
pub use logs::NewRecord;
