//! The C library. `make generate` writes `cursus_consumer.h` from these sources.
//!
//! Pointer arguments use the types of `cursus-c-pointers`, which contains all the unsafe code apart from
//! `dispatch::signals`. The doc comments of exported items become the header's, so they state the ownership and
//! lifetime of each pointer.
//!
//! Types use their C names, so that a search for a name in the header finds them.
//!
//! `handlers` and `monitoring` build on `consumer`, which builds on `dispatch`, which builds on `values`.
// Exported items have C names and are reached through the C ABI, not through Rust modules.
#![allow(non_camel_case_types, unreachable_pub)]

mod consumer;
mod dispatch;
mod generated;
mod handlers;
mod monitoring;
mod values;
mod version;
