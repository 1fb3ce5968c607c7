//! A Cursus cluster in your process.
//!
//! Brokers on loopback sockets that speak the real wire protocol, with topics, partition leaders and a coordinator per
//! group, for tests of this project and of those who use it. It holds everything in memory. What a client can see is
//! what the real broker does, its quirks included; what a test can do beside that is to kill and pause brokers, move coordinators
//! and leaders, fail, lose, damage, delay or hold what is asked, silence connections, swap or misname addresses, and put
//! the brokers' clock forward.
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
//! # What differs from real brokers
//!
//! - Leaders and coordinators are placed so that a test can tell where: partition p is led by broker p modulo their number,
//!   a group's coordinator is a hash of its name. Real brokers hash their own addresses in.
//! - What one broker knows all know at once, and a broker that comes back knows everything from the first moment, unless
//!   [`Options`] say otherwise: [`Options::realistic`] has the times of real ones.
//! - All brokers share one log, so whoever runs may lead; real ones lose their place among the replicas for good.
//! - A transaction is decided as one: nobody ever sees half of a commit, unless it fails half-way as a real one does.
//! - [`Options::wire_version`] selects Wire v1 or v2. Wire v2 has no cooperative or multi-topic groups here.
//! - There is no event sourcing; its commands say so.
#![forbid(unsafe_code)]

mod certificates;
mod clock;
mod cluster;
mod commands;
pub mod control_port;
mod error;
mod options;
mod quote;
mod serving;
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
pub use state::journal::Request;
pub use state::subscriptions::{SubscriptionGroupView, SubscriptionMemberView};
pub use writer::{TransactionalWriter, WriterError};
