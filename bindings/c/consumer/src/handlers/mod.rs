//! Runs, their options, and the context of a handler call.

mod call;
mod call_source;
mod cancellation;
mod checkpoints;
mod outputs;
mod run;
pub(crate) mod run_options;
mod testing;
