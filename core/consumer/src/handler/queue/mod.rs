//! Owns the records that have left the delivery buffer and are not finished yet: their order, their memory, the history of
//! their failures and their dead letters.

mod consecutive;
mod history;
mod lanes;
mod letters;
mod partition;
mod window;
mod window_pool;

pub(super) use history::{FailureHistory, RETENTION};
pub(super) use letters::Write;
pub(super) use partition::PartitionQueue;
pub(super) use window_pool::WindowPool;
