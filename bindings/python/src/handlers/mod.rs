//! The native side of `run` and `run_batches`. The Python package makes the handler calls.

mod failure;
mod job;
mod output;
mod run_options;
mod runner;
mod worker_process;

pub(crate) use failure::redact_for_span;
pub(crate) use job::Job;
pub(crate) use output::{Output, UNPACK as UNPACK_OUTPUT, unpack_output};
pub(crate) use runner::Runner;
pub(crate) use worker_process::{announce_crashes, exit_with_parent, kill_descendants, kill_with_descendants};
