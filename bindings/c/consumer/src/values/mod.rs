//! The objects that need no consumer: errors, settings, partitions, records, batches and dead letters.

pub(crate) mod batch;
mod dead_letter;
pub(crate) mod errors;
pub(crate) mod partitions;
pub(crate) mod record;
pub(crate) mod settings;
