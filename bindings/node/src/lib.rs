//! The native addon of the npm package `cursus-consumer`. The TypeScript layer provides the public classes, checks
//! argument types and runs listeners.
//!
//! Only the command blocks. Each other call returns either its result, or a numeric id for which the TypeScript layer
//! creates a promise; see [`hooks`]. Asynchronous work runs on the engine's runtime, not on libuv's thread pool.

// `pub` items are exported only to the TypeScript layer, through `native.d.cts`.
#![allow(missing_docs, unreachable_pub)]
// napi registers no exports in test builds, so the exported items look unused there.
#![cfg_attr(test, allow(dead_code))]
// napi requires owned arguments.
#![allow(clippy::needless_pass_by_value)]

mod arguments;
mod chunk_cache;
mod cleanup;
mod command;
mod commit_waits;
mod consumer;
mod details;
#[cfg(feature = "testing")]
mod embedded;
mod errors;
mod fast_call;
mod hooks;
mod logging;
mod monitoring;
mod outputs;
mod poll_chunks;
mod poller;
mod records;
mod run_options;
mod runner;
mod settings;
mod signals;
mod step;
mod value;
#[cfg(feature = "testing")]
mod writer;
