//! Owns the application's errors: how they are classified, and what may be printed of them.

mod any_error;
mod classifier;
mod classify;
mod error_chain;
mod error_type;
mod failure;
mod network_error;
pub(crate) mod redaction;
mod secrets;

pub use any_error::AnyError;
pub(crate) use classifier::Classifier;
pub use classify::Classify;
pub(super) use error_type::ErrorType;
pub use failure::Failure;
pub(super) use failure::Retry;
pub use network_error::{is_likely_outage, is_network_error};
