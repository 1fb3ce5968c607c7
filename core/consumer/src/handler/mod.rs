//! Owns the scheduling of handler calls for every language: ordering, concurrency, batching, retries, timeouts and draining.
//!
//! A *run* is one use of handlers, such as a call of `Consumer::run`. The scheduler moves a bounded number of each
//! partition's records (its *window*) from the delivery buffer into *lanes*: queues whose records must be handled one
//! after another. An *item* is the record or batch of one call, or the load of a checkpoint. A [`Worker`] is a
//! thread or task of the application that takes items until none is ready. An item that has failed its last attempt is
//! *exhausted*. It is *given up*, which passes it to the failure callback and the dead-letter topic, only once the records
//! before it are finished or given up.
//!
//! `run` is the interface, `writes` passes letters and outputs to the writer, `observer` lets the diagnosis look at a run,
//! and `scheduler` connects the folders. Each folder imports only those after it: `queue`, `dispatch`, `retry`, `call`, `errors`.
//!
//! # Admission
//!
//! Every call starts through `Workers::admit`, so a new limit on the whole run's calls belongs there. An explicit delay
//! instead keeps its topic's partitions from claiming a slot.
//!
//! A lease admits the following records of the partition in advance. Only record handlers without a rate limit or an
//! output topic get one.
//! `scheduler/leases.rs` explains how a slow call ends it, unless the run has partition ordering and no timeout.
//!
//! # Sharing the slots
//!
//! - Retries take at most about half of the slots and of `max_calls_per_second`, so that slow failures cannot starve
//!   other records. Partitions take turns with their retries, also outside a backoff.
//! - Troubled partitions get at most half of the slots while a healthy one is ready.
//! - Within a partition the lowest offset goes first, so while all slots are in demand, slow retries can take its whole
//!   share.
//!
//! # Giving up
//!
//! The failure budget keeps savings for each topic and for the run. Giving up spends them only if both have some, and
//! otherwise spends `max_failures_per_minute`. Without a destination, either option means a budget of zero, and the
//! ratio counts as unset in every other rule.
//!
//! With key ordering, a batch reaches the failure callback when its first record is the partition's first unfinished
//! one. The letters of its later records wait for the records between them.
//!
//! # Smaller batches
//!
//! A failed batch is bisected, until its bad records are alone or its parts succeed. New batches are cut by the run's
//! `SizeLimit`, as those of polls are. Overruns lower it, and so does a waiting batch that succeeds only in parts.
//!
//! # Draining
//!
//! During a stop or a graceful revocation, a call that timed out is not retried. A waiting record is retried only in
//! the first 3 s of its wait, and no call starts in a partition that a backoff paces.

mod call;
mod dispatch;
mod errors;
mod kept_errors;
mod log;
mod observer;
mod queue;
mod retry;
mod run;
mod scheduler;
mod writes;

pub use crate::settings::run_options::{Ordering, RunOptions};
pub use call::Action;
pub(crate) use call::messages::{batch_position, panic_message};
pub(crate) use call::{Policy, messages::thread_wait_message, messages::timeout_remedy};
pub(crate) use dispatch::{Executor, Pings};
pub(crate) use errors::Classifier;
pub use errors::{AnyError, Classify, Failure, is_likely_outage, is_network_error, redaction::redact_for_span};
pub use kept_errors::KeptErrors;
pub(crate) use observer::RunObserver;
pub(crate) use queue::{CallLog, FrequentKey, QueueObstacle, TimedCall};
pub use run::{Run, RunEvent, Worker};
pub(crate) use scheduler::observation::{CallObservation, RunObservation, WaitObservation};
