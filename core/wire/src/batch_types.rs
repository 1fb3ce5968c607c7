//! The header and the decoding error of a batch, which both wire versions share.

use thiserror::Error;

/// The batch header, which precedes the records.
#[derive(Debug, Clone, Copy)]
pub struct Head<'a> {
    /// The topic's name.
    pub topic: &'a str,
    /// The partition's number.
    pub partition: u32,
    /// The producer's `acks` setting. In a fetched batch it is always `1`.
    pub acks: &'a str,
    /// Whether the producer wants idempotence.
    pub idempotent: bool,
    /// The sequence numbers of the first and the last record.
    pub sequences: (u64, u64),
    /// How many records follow.
    pub count: u32,
}

/// The error for a batch that cannot be decoded.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("a record batch of {length} bytes is corrupt at byte {at}: {problem}")]
pub struct CorruptBatch {
    /// The byte position of the problem in the frame body.
    pub at: usize,
    /// The length of the frame body in bytes.
    pub length: usize,
    /// A description of the problem.
    pub problem: String,
    /// Whether the batch has a newer format than this client reads: another version, or a flag or field that it lacks.
    /// Fetching the batch again cannot help in that case.
    pub has_unknown_format: bool,
}

/// Where a batch comes from, which determines how it is validated.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Source {
    /// A broker. The offsets must be strictly increasing.
    Fetched,
    /// A producer. The records have no offsets yet.
    Published,
}
