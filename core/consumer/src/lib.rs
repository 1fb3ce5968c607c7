//! A consumer for the Cursus message broker, on tokio. Delivery is at least once, and in order within a partition.
//!
//! There are two ways to consume: a loop for simple programs, and a handler for services.
//! Both examples need the Cargo feature `signals`.
//!
//! # A loop
//!
//! [Acknowledge](Consumer::ack) each record before you ask for the next. The consumer commits those records in the background.
//!
//! ```no_run
//! use cursus_consumer::{Consumer, Environment, Settings};
//!
//! #[tokio::main]
//! async fn main() -> anyhow::Result<()> {
//!     tracing_subscriber::fmt().init();
//!     let settings = Settings::builder().brokers("127.0.0.1:9000").topic("orders").group_id("billing").build()?;
//!     let consumer = Consumer::new(settings, Environment::current());
//!     consumer.stop_on_signals(None)?;
//!
//!     let result = consume(&consumer).await;
//!     // Close after an error too, to commit the acknowledged records.
//!     consumer.close(None).await;
//!     result
//! }
//!
//! async fn consume(consumer: &Consumer) -> anyhow::Result<()> {
//!     let mut records = consumer.records();
//!     while let Some(record) = records.next().await? {
//!         println!("{}@{}: {}", record.partition(), record.offset(), record.value().escape_ascii());
//!         consumer.ack(&record)?;
//!     }
//!     Ok(())
//! }
//! ```
//!
//! [`Consumer::batches`], [`poll`](Consumer::poll) and [`stream`](Consumer::stream) are the other forms of a loop.
//!
//! # A handler
//!
//! [`Consumer::run_with`] calls a [`Handler`] concurrently, in order per key. It retries failed calls, waits for a
//! dependency that is down, and writes bad records to a dead-letter topic.
//!
//! ```no_run
//! use cursus_consumer::classify::Classify;
//! use cursus_consumer::{Consumer, Environment, Handler, Ordering, Record, RunOptions, Settings};
//!
//! # async fn save(_: &str) -> std::io::Result<()> { Ok(()) }
//! async fn process(record: Record) -> anyhow::Result<()> {
//!     let order = str::from_utf8(record.value()).permanent()?;
//!     save(order).await?;
//!     Ok(())
//! }
//!
//! #[tokio::main]
//! async fn main() -> anyhow::Result<()> {
//!     tracing_subscriber::fmt().init();
//!     let defaults = RunOptions::default().ordering(Ordering::Key).dead_letter_topic("orders.failed");
//!     let builder = Settings::builder().brokers("127.0.0.1:9000").topic("orders").group_id("billing");
//!     let settings = builder.run_defaults(defaults).load_environment()?.build()?;
//!     let consumer = Consumer::new(settings, Environment::current());
//!     consumer.stop_on_signals(None)?;
//!
//!     let handler = Handler::each_record(process).catch_panics();
//!     let result = consumer.run_with(RunOptions::default(), handler).await;
//!     consumer.close(None).await;
//!     Ok(result?)
//! }
//! ```
//!
//! - [`Classify`](classify::Classify) adds two methods to `Result`. `.permanent()?` skips the retries of a bad record, and
//!   `.unavailable()?` makes a record wait until an outage ends. So does a network error or a full disk. Any other
//!   error is retried three times.
//! - [`unavailable_on`](Handler::unavailable_on) recognises further outages by their error. Read what
//!   [`is_network_error`] misses if you use an HTTP client, a connection pool, eyre or `#[error(transparent)]`.
//! - [`catch_panics`](Handler::catch_panics) makes a panic a failed call. Without it, a panic ends the run.
//! - [`max_failure_ratio`](RunOptions::max_failure_ratio) limits the dead letters, so that a bad deploy cannot give up a
//!   whole topic. Beyond that limit, a failed record waits and is retried, even if its failure is permanent.
//! - [`run_defaults`](SettingsBuilder::run_defaults) sets run options that a file or a variable, such as
//!   `CURSUS_CONSUMER_MAX_RETRIES`, can override.
//!
//! # Acknowledgements
//!
//! A loop decides for each record whether it is finished or delivered again.
//!
//! ```no_run
#![doc = include_str!("../tests/cluster/front_example.rs")]
//! ```
//!
//! To hold records while you ask for more, as a [`stream`](Consumer::stream) does, set `commit_mode` to `ack`.
//!
//! # Setting up
//!
//! - [`SettingsBuilder`] lists the settings, and [`RunOptions`] the options of a run.
//! - The Cargo feature `signals` adds `Consumer::stop_on_signals`. The feature `monitoring` adds `serve_monitoring`, an
//!   HTTP server for [`Consumer::health`], the [`metrics`] and a status page.
//! - The features `opentelemetry` and `prometheus` each add the module of that name to [`metrics`]. The first also
//!   traces handler calls.
//! - The examples use `anyhow`, `tracing-subscriber`, and `tokio` with the features `macros` and `rt-multi-thread`.
//! - The consumer logs through `tracing`, so install a subscriber to see its warnings.
//! - The crate enables rustls's `aws_lc_rs` feature, so an application that uses `ring` must install its provider with
//!   `rustls::crypto::ring::default_provider().install_default()`.
//! - Its TOML parser links winnow, whose `AsRef` implementations make `digest(record.value().as_ref())` ambiguous
//!   (E0283). Write `digest(record.value())`, because the value is already a `&[u8]`.
//! - The crate `cursus-embedded` has an in-process cluster for tests.
#![forbid(unsafe_code)]

mod absence;
mod address;
#[doc(hidden)]
pub mod admin;
mod backoff;
mod batch;
mod channel;
mod checkpoint;
pub mod classify;
mod consumer;
mod context;
mod cpu;
mod dead_letters;
mod delivery;
mod diagnosis;
mod end_outcome;
mod engine;
mod environment;
pub mod error;
mod fetch;
mod group;
mod handler;
mod health;
mod histogram;
mod log_identity;
mod logging;
mod metadata;
pub mod metrics;
mod offsets;
mod output;
mod place;
mod protocol;
mod replay_command;
mod series;
#[cfg(any(feature = "monitoring", feature = "signals"))]
mod service;
pub mod settings;
mod shared;
mod sightings;
pub mod statistics;
mod transport;
mod types;
mod writer;

pub use batch::{Batch, Batching, Record, RecordView};
pub use checkpoint::Checkpoint;
pub use consumer::{
    Batches, Cause, Commit, Consumer, Handler, HandlerContext, HandlerError, HealthReport, RecordStream, Records,
    StopSignal,
};
pub use dead_letters::DeadLetter;
pub use environment::Environment;
pub use error::{Error, ErrorKind, Result};
pub use handler::{AnyError, Failure, Ordering, RunOptions, is_network_error};
pub use histogram::Histogram;
pub use output::{IntoOutputs, Output};
#[cfg(feature = "monitoring")]
pub use service::monitoring::{MonitoringServer, serve_monitoring};
pub use settings::{Settings, SettingsBuilder, Value};
pub use statistics::{PartitionStatistics, Statistics};
pub use types::{GroupDescription, GroupMember, PartitionDescription, Rebalance, State, TopicPartition};
#[doc(hidden)]
pub use {consumer::driver, types::Iteration};

/// The network and randomness interfaces, for building a custom [`Environment`].
pub use cursus_net as net;
pub use cursus_wire::{BrokerError, ErrorClass, GroupMetadata, InvalidName, RecordDetails, Topic};

/// Compiles the manual's Rust examples as doctests.
#[cfg(doctest)]
mod manual {
    #[cfg(all(feature = "opentelemetry", feature = "prometheus"))]
    #[doc = include_str!("../../../docs/monitoring.md")]
    struct Monitoring;

    #[doc = include_str!("../../../docs/poll-programs.md")]
    struct PollPrograms;
}
