//! The C library. `make generate` writes `cursus_consumer.h` from these sources.
//!
//! Pointer arguments use the types of `cursus-c-pointers`, which contains all the unsafe code. The doc comments of
//! exported items become the header's, so they state the ownership and lifetime of each pointer.
//!
//! Types use their C names, so that a search for a name in the header finds them.
// Exported items have C names and are reached through the C ABI, not through Rust modules.
#![allow(non_camel_case_types, unreachable_pub)]

mod assignment;
mod batch;
mod blocking;
mod call;
mod call_source;
mod callbacks;
mod commit;
mod commit_callbacks;
mod consumer;
mod dead_letter;
mod errors;
#[cfg_attr(windows, path = "event_handle.rs")]
mod event_fd;
mod generated;
mod group;
mod health;
mod histogram;
mod iteration;
mod logging;
mod metrics;
mod partitions;
mod queries;
mod rebalance_callbacks;
mod record;
mod run;
mod run_options;
mod settings;
mod shared;
mod statistics;
mod stop;
mod stop_channel;
mod testing;
mod version;
