//! Wire v2: binary frames with request ids, checksums and negotiated compression.
//!
//! A connection starts with a [`negotiation`]. After that each [`frame`] carries a [`request`], an [`error`], a [`batch`], or
//! the same success text as in v1 ([`reply`](crate::reply)). Integers are big-endian. A `str` is a u32 length followed by that
//! many bytes, which need not be UTF-8.

pub mod batch;
mod command_id;
mod compression_id;
pub mod error;
pub mod frame;
pub mod negotiation;
mod primitives;
pub mod record;
pub mod request;

pub use command_id::CommandId;
pub use primitives::CodecError;

/// The version number in frame headers, request payloads and batches.
const VERSION: u16 = 2;

/// The largest `batch` of a CONSUME or STREAM request.
pub const MAX_FETCH_RECORDS: u32 = 8_192;

/// The maximum number of partitions in one BATCH_COMMIT or SEND_OFFSETS_TO_TXN request.
pub const MAX_COMMIT_PARTITIONS: usize = 1_024;

/// The maximum number of partitions in one FETCH_OFFSET request.
pub const MAX_OFFSET_PARTITIONS: usize = 1_024;
