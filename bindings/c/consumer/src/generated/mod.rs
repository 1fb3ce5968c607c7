//! What names every error, setting and statistic. `make generate` writes it from the core's tables.

pub(crate) mod codes;
mod details;
mod setters;
mod statistics;
