//! Owns the scheduling of handler calls for every language: ordering, concurrency, batching, retries, timeouts and draining.
//!
//! A *run* is one use of handlers, such as a call of `Consumer::run`. The scheduler moves a bounded number of each
//! partition's records (its *window*) from the delivery buffer into *lanes*: queues whose records must be handled one
//! after another. An *item* is the record or batch of one call. A [`Job`] is a thread or task of the application that
//! takes items until none is ready. An item that has failed its last attempt is *exhausted*. It is *given up*, which passes
//! it to the failure callback and the dead-letter topic, only once the records before it are finished or given up.

mod admission;
mod any_error;
mod classifier;
mod error_chain;
mod event_loop;
mod failure;
mod fair_share;
mod history;
mod holds;
mod item;
mod kept_errors;
mod lanes;
mod letters;
mod limits;
mod log;
mod messages;
mod min_tree;
mod network_error;
mod outage;
mod pacer;
mod partition;
mod policy;
mod redaction;
mod run;
mod scheduler;
mod slots;
mod timers;
mod waiting;
mod window;
mod window_pool;

pub use crate::settings::run_options::{Ordering, RunOptions};
pub use any_error::AnyError;
pub(crate) use classifier::Classifier;
pub use failure::Failure;
pub use item::Action;
pub use kept_errors::KeptErrors;
pub use network_error::is_network_error;
pub(crate) use policy::Policy;
pub use run::{Job, Run, RunEvent};
