//! An in-memory Cursus cluster for tests.
//!
//! Its brokers listen on loopback sockets and speak the real wire protocol, including the real broker's quirks. A test
//! can kill and pause brokers, move coordinators and leaders, inject request and connection faults, change addresses
//! and advance the brokers' clock.
//!
//! # Examples
//!
//! ```
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! use cursus_embedded::{Cluster, Options};
//!
//! let cluster = Cluster::start(Options::default()).await?;
//! cluster.create_topic("orders", 6)?;
//! cluster.produce("orders", 0, [("key", "value")])?;
//! let brokers = cluster.brokers(); // ["127.0.0.1:…", …], for the client under test
//! # assert_eq!(brokers.len(), 3);
//! cluster.stop().await;
//! # Ok(())
//! # }
//! ```
//!
//! # Differences from real brokers
//!
//! - Placement is predictable: leaders are assigned round-robin, and a group's coordinator depends only on a hash of
//!   its name. Real brokers also hash their addresses.
//! - By default, changes reach all brokers instantly and a restarted broker recovers instantly. [`Options::realistic`]
//!   adds the delays of real brokers.
//! - All brokers share one log, so any running broker can become leader. A real broker can drop out of the replica set
//!   permanently.
//! - A transaction commits atomically, except in the cases where a real broker also fails midway.
//! - One crate imitates both wire versions. [`Options::wire_version`] selects v1 instead of v2.
//! - Event sourcing is not implemented; its commands return an error.
#![forbid(unsafe_code)]

mod certificates;
mod clock;
mod cluster;
mod commands;
pub mod control_port;
mod error;
mod options;
mod server;
mod shared;
mod state;
mod watch;
mod writer;

pub use certificates::{Certificate, Clients};
pub use cluster::{Cluster, GroupView, NewRecord};
pub use cursus_assignment::{Assignor, UnresolvedPattern};
pub use cursus_wire::compression::Compression;
pub use cursus_wire::{BrokerError, GroupMetadata, Meaning, RecordDetails, WireVersion, partition_of};
pub use error::ControlError;
pub use options::{Options, SubscriptionGroups};
pub use state::faults::Hold;
pub use state::groups::WriteOutcome;
pub use state::journal::Request;
pub use state::subscriptions::{SubscriptionGroupView, SubscriptionMemberView};
pub use writer::{TransactionalWriter, WriterError};
