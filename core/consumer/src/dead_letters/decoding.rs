//! Gives fetched letters their original bytes, so that no way of reading a record sees base64.
//!
//! A decoded letter's metadata has no list of encoded fields. The record therefore stays a valid letter wherever it is
//! copied to, and nothing is decoded twice.

use cursus_wire::RecordBatch;
use cursus_wire::batch::may_be_letter;
use cursus_wire::binary::record::Entry;
use cursus_wire::publish::MAX_FIELD_BYTES;

use super::contents::Contents;
use super::envelope::Envelope;

/// Returns `batch` with its letters decoded. A batch without encoded letters is not copied.
pub(crate) fn decode_letters(batch: RecordBatch) -> RecordBatch {
    if !batch.may_have_letters() {
        return batch;
    }

    let letters: Vec<_> = (0..batch.len()).filter_map(|index| DecodedLetter::at(&batch, index)).collect();
    if letters.is_empty() {
        return batch;
    }
    let replacements: Vec<_> = letters.iter().map(|letter| (letter.index, letter.entry())).collect();
    // The stored form is a valid letter too, so it can stand in for a copy that exceeds the frame limit.
    batch.with_replaced(&replacements).unwrap_or(batch)
}

struct DecodedLetter<'a> {
    index: usize,
    stored: Entry<'a>,
    contents: Contents<'a>,
    metadata: Vec<u8>,
}

impl<'a> DecodedLetter<'a> {
    /// Returns `None` unless record `index` is a letter with encoded fields.
    fn at(batch: &'a RecordBatch, index: usize) -> Option<Self> {
        let stored = batch.entry(index);
        let json = stored.details.metadata?;
        if !may_be_letter(json) || !Envelope::may_list_encoded_fields(json) {
            return None;
        }

        let (mut envelope, contents) = Envelope::take_apart(&stored)?;
        envelope.forget_encoded_fields();
        let metadata = envelope.encode(MAX_FIELD_BYTES).ok()?;
        Some(Self { index, stored, contents, metadata })
    }

    fn entry(&self) -> Entry<'_> {
        let mut details = self.stored.details;
        details.metadata = Some(&self.metadata);
        self.contents.entry(self.stored.offset, details)
    }
}
