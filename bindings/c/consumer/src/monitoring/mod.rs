//! Snapshots of a consumer's statistics, health and metrics, and the server that shows them.

mod health;
mod histogram;
mod metrics;
mod server;
mod statistics;

pub(crate) use histogram::cursus_histogram_t;
pub(crate) use statistics::{cursus_partition_stats_t, cursus_stats_t};
