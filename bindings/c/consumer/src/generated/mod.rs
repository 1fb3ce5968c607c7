//! Error codes and accessors that `make generate` writes from the core's tables.

pub(crate) mod codes;
mod details;
mod run_options;
mod setters;
mod statistics;
