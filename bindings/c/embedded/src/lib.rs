//! The embedded test cluster for C. It is a separate library, so that production programs do not link it. `make
//! generate` writes `cursus_embedded.h` from these sources.
//!
//! All unsafe code is in `cursus-c-pointers`.
// Exported items have C names and are reached through the C ABI, not through Rust modules.
#![allow(non_camel_case_types, unreachable_pub)]

mod cluster;
mod commands;
mod errors;
mod writer;
