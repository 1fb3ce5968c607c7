//! The [`Cluster`] handle, through which tests control and inspect the brokers.

mod access;
mod brokers;
mod connections;
mod faults;
mod groups;
mod handle;
mod logs;
mod lookup;
mod observe;

pub use groups::GroupView;
pub use handle::Cluster;
pub use logs::NewRecord;
pub(crate) use lookup::command;
