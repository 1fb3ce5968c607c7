//! A dead letter as its reader sees it.

use std::time::SystemTime;

use cursus_wire::Topic;

use super::envelope::Envelope;
use crate::batch::{Record, RecordView};
use crate::error::Result;

/// Where a dead letter came from and how it failed, from [`Record::dead_letter`].
///
/// A letter that fails again keeps its first origin and group. The attempts, cause, location and time are those of the
/// latest failure.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct DeadLetter {
    /// The original's topic.
    pub topic: Topic,
    /// The original's partition.
    pub partition: u32,
    /// The original's offset.
    pub offset: u64,
    /// The `group_id` of the consumer that gave up on the original, if it had one.
    pub group: Option<String>,
    /// The number of attempts that were made.
    pub attempts: u32,
    /// The handler's error.
    pub cause: String,
    /// Where the handler raised the error, if that is known. A Rust handler's error has a line only from
    /// [`Classify`](crate::classify::Classify) or a [`Failure`](crate::Failure), so a panic has none.
    pub location: Option<String>,
    /// When the letter was written. Letters from version 0.2.0 have no time.
    pub time: Option<SystemTime>,
    /// The original's metadata.
    pub metadata: Option<Vec<u8>>,
    /// Whether the original's metadata, producer and transaction fields were too large for the letter.
    pub details_omitted: bool,
    /// Whether the original's key or value was too large for the letter. The record must then be read from its topic.
    pub incomplete: bool,
    /// The record as the handler first received it. It cannot be committed; commit the letter instead.
    ///
    /// If the letter is [`incomplete`](Self::incomplete), reading this record's key or value panics, which fails a
    /// handler's call. [`try_original`](Self::try_original) returns an error instead.
    pub original: Record,
}

impl DeadLetter {
    /// Returns the [`original`](Self::original) of a complete letter.
    ///
    /// # Errors
    ///
    /// [`ErrorKind::InvalidState`](crate::ErrorKind::InvalidState) if the letter is [`incomplete`](Self::incomplete).
    /// The message says how to read the record.
    pub fn try_original(&self) -> Result<&Record> {
        self.original.check_complete()?;
        Ok(&self.original)
    }
}

impl RecordView<'_> {
    /// Returns the origin and the failure of a dead letter, or `None` for any other record.
    pub fn dead_letter(&self) -> Option<DeadLetter> {
        let entry = self.entry();
        Envelope::parse(&entry)?.open(&entry)
    }
}

impl Record {
    /// Returns the origin and the failure of a dead letter, or `None` for any other record.
    pub fn dead_letter(&self) -> Option<DeadLetter> {
        self.view().dead_letter()
    }
}
