//! Owns the state of one assigned partition: its progress, its commits, its log's bounds and its demand for memory.

mod checkpoint;
mod commits;
mod deliveries;
mod demand;
mod log_end;
mod nacks;
mod progress;
mod state;
mod usage;

pub(crate) use checkpoint::{CheckpointStage, CheckpointState};
pub(super) use deliveries::Deliveries;
pub(crate) use deliveries::WARN_AT_DELIVERY;
pub(super) use demand::Waiter;
pub(crate) use demand::{Demand, Size};
pub(crate) use log_end::OpenTransaction;
pub(crate) use nacks::Nacks;
pub(crate) use progress::Progress;
pub(crate) use state::{PartitionSnapshot, PartitionState, Start};
pub(super) use usage::Usage;
