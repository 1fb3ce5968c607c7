//! A consumer for the Cursus message broker. It runs on the tokio runtime that it is given.
//!
//! ```no_run
#![doc = include_str!("../tests/cluster/front_example.rs")]
//!
//! # async fn example() -> Result<()> {
//! use cursus_consumer::{Environment, Settings};
//!
//! let settings = Settings::builder().brokers("127.0.0.1:9000").topic("orders").group_id("billing").commit_mode("ack");
//! let consumer = Consumer::new(settings.build()?, Environment::current());
//! let result = consume(&consumer, |record| std::fs::write("last-order", record.value())).await;
//! consumer.close(None).await;
//! result
//! # }
//! ```
//!
//! A record passes through these modules: a connection (`transport`) reads a frame, the adapter of its wire version (`protocol`)
//! decodes it, and the partition's fetcher (`fetch`) adds it to the buffer (`delivery`), from which [`Consumer::poll`] takes
//! it. `group` decides which partitions are fetched, `metadata` from which brokers, and `offsets` from which offsets. The
//! `engine` routes events between them.
#![forbid(unsafe_code)]

mod absence;
mod address;
#[doc(hidden)]
pub mod admin;
mod backoff;
mod batch;
mod channel;
mod consumer;
mod context;
mod dead_letters;
mod delivery;
mod end_outcome;
mod engine;
mod environment;
pub mod error;
mod fetch;
mod group;
mod handler;
mod health;
mod histogram;
mod metadata;
pub mod metrics;
mod offsets;
mod protocol;
mod replay_command;
mod series;
pub mod settings;
mod shared;
mod sightings;
pub mod statistics;
mod transport;
mod types;

pub use batch::{Batch, Batching, Record, RecordView};
#[doc(hidden)]
pub use consumer::aliases::RecordRef;
pub use consumer::{
    Batches, Cause, Commit, Consumer, Handler, HandlerContext, HandlerError, HealthReport, Records, RunError, Worker,
    driver,
};
pub use dead_letters::DeadLetter;
pub use environment::Environment;
pub use error::{Error, ErrorKind, Result};
pub use handler::{AnyError, Failure, Ordering, RunOptions, is_network_error};
pub use histogram::Histogram;
pub use settings::{Settings, SettingsBuilder, Value};
pub use statistics::{PartitionStatistics, Statistics};
pub use types::{GroupDescription, GroupMember, Iteration, PartitionDescription, Rebalance, State, TopicPartition};

/// The network and randomness interfaces, for building a custom [`Environment`].
pub use cursus_net as net;
pub use cursus_wire::{BrokerError, ErrorClass, GroupMetadata, InvalidName, RecordDetails, Topic};

/// Compiles the README's example as a doctest.
#[cfg(doctest)]
#[doc = include_str!("../../../README.md")]
struct Readme;

/// Compiles the manual's Rust examples as doctests.
#[cfg(doctest)]
mod manual {
    #[doc = include_str!("../../../docs/languages.md")]
    struct Languages;

    #[cfg(all(feature = "opentelemetry", feature = "prometheus"))]
    #[doc = include_str!("../../../docs/monitoring.md")]
    struct Monitoring;

    #[doc = include_str!("../../../docs/testing.md")]
    struct Testing;
}
