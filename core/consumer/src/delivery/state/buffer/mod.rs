//! Owns the prefetch buffer: the partitions' record queues, their delivery order, and the memory that they may use.

mod budget;
mod queues;
mod read_ahead;
mod round_robin;

pub(crate) use queues::Buffer;
pub(crate) use queues::{Counts, Stale};
#[cfg(test)]
pub(crate) use {queues::share, round_robin::MAX_TURN};
