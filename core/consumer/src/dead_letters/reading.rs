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
///
/// # The topic
///
/// A run checks the topic before it joins the group, so a missing topic causes no rebalance, unless `start` or Python's
/// `with` has already joined the group. It refuses a topic to which it may not write, and a compacted one, which would
/// keep only the last letter of each key. It also refuses a topic with `event_sourcing=true`, whose index the letters
/// would break. On a standalone broker, an idempotent topic needs `min_in_sync_replicas=1`.
///
/// # Writing
///
/// - A letter goes to the original's partition number, modulo the dead-letter topic's partition count.
/// - The original is committed only after the brokers acknowledge the letter with `acks=all`. If a standalone broker
///   refuses that, the consumer uses `acks=1` and waits for the high watermark.
/// - Until then the write is retried, so a lost reply can make a letter appear twice.
/// - With `partition` ordering, the next record waits for the write. Otherwise later records continue, also those of
///   the same key.
///
/// A record can have a letter and also be handled, in three cases:
///
/// - A call that had timed out finished its work later.
/// - A crash or a lost partition came between the letter and the commit.
/// - The record was handled, but an earlier one kept it from being committed. It was delivered again, and failed then.
///
/// # Large records
///
/// A letter's metadata is JSON, which must fit in 65,535 bytes, and the whole letter in a frame. If necessary, the
/// consumer shortens the cause, and then omits `location` and `details`.
///
/// A binary key above 48 KiB, or a value that still does not fit, is left out and named in the list `omitted`. Reading
/// the `original` of such an *incomplete* letter is an error of the kind `ErrorKind::InvalidState`, so the letter fails
/// again in a redrive. The error says how to read the record from its topic. Rust panics instead, unless you use
/// [`try_original`](Self::try_original). In C, call `cursus_dead_letter_check`.
///
/// # Redrives
///
/// The redrive examples pass each letter's original to the service's handler, with these settings instead of the
/// service's:
///
/// | Setting | Reason |
/// | --- | --- |
/// | `group_id` | This group remembers which letters are done |
/// | `dead_letter_topic` | The service's value names the topic that the redrive reads. A run refuses to write letters to a topic that it reads |
/// | `auto_offset_reset` | With `latest`, the first redrive would skip every letter |
/// | `max_retries`, `max_failures_per_minute`, `assume_outage_for_ms` | Many letters may still be bad, and the service's retries and limits would stall the redrive |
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
