//! Classifies the error of a `Result` as permanent or as an outage.

// No other module exports the trait, because a glob import of that module would make a program's own `permanent` or
// `unavailable` method on `Result` ambiguous.
pub use crate::handler::Classify;
