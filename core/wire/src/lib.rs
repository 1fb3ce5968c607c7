//! The Cursus wire protocol as types.
//!
//! Both versions share the [`command`] table, the success [`reply`] types, the classification of an [`error`], and
//! [`RecordBatch`]. They differ in their bytes: [`frame`] and [`batch`] encode Wire v1, and [`binary`] encodes Wire v2. Each
//! type works in both directions, for clients and for brokers. This crate does no I/O.
//!
//! Input comes from the network, so no parser panics or allocates more than the frame's declared size justifies.
#![forbid(unsafe_code)]

mod address;
pub mod batch;
mod batch_types;
pub mod binary;
pub mod command;
pub mod compression;
pub mod cooperative;
pub mod error;
mod fields;
pub mod frame;
mod hash;
mod lz4;
mod member;
pub mod name;
pub mod publish;
mod record;
mod redaction;
pub mod replication;
pub mod reply;
mod version;

pub use batch::{Record, RecordBatch, RecordDetails};
pub use command::{Command, Request};
pub use error::{BrokerError, ErrorClass, Meaning};
pub use fields::{FieldError, quote};
pub use frame::MAX_BODY;
pub use hash::{fnv1a, partition_of};
pub use member::GroupMetadata;
pub use name::{Group, InvalidName, Member, Principal, Text, Topic};
pub use reply::{Reply, ReplyError, TextReply};
pub use version::WireVersion;
