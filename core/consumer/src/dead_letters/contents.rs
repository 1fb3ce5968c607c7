//! The fields that a letter copies from its original.
//!
//! A field that [replication](cursus_wire::replication) would damage is stored as base64, and the envelope lists it.

use std::borrow::Cow;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use cursus_wire::binary::record::Entry;
use cursus_wire::{RecordDetails, replication};

use crate::batch::RecordView;

/// A record's key, value and event-sourcing text. A field that the record lacks is empty.
pub(super) struct Contents<'a> {
    key: Cow<'a, [u8]>,
    value: Cow<'a, [u8]>,
    event_type: Cow<'a, [u8]>,
    event_id: Cow<'a, [u8]>,
    payload_digest: Cow<'a, [u8]>,
}

impl<'a> Contents<'a> {
    pub(super) fn of(record: RecordView<'a>) -> Self {
        let details = record.details();
        Self {
            key: record.key().into(),
            value: record.value().into(),
            event_type: details.event_type.unwrap_or_default().into(),
            event_id: details.event_id.unwrap_or_default().into(),
            payload_digest: details.payload_digest.unwrap_or_default().into(),
        }
    }

    /// Encodes the fields that replication would damage, and returns their names.
    pub(super) fn encode(&mut self) -> Vec<&'static str> {
        let mut encoded = Vec::new();
        for (name, field) in self.fields() {
            if !replication::survives(field) {
                *field = STANDARD.encode(&field).into_bytes().into();
                encoded.push(name);
            }
        }
        encoded
    }

    /// Decodes the fields with these names. Returns `None` if one of them is not base64.
    pub(super) fn decode(mut self, encoded: &[&str]) -> Option<Self> {
        for (name, field) in self.fields() {
            if encoded.contains(&name) {
                *field = STANDARD.decode(&field).ok()?.into();
            }
        }
        Some(self)
    }

    /// Returns a record with these contents, and the other fields of `details`.
    pub(super) fn entry<'b>(&'b self, offset: u64, mut details: RecordDetails<'b>) -> Entry<'b> {
        details.event_type = details.event_type.and(Some(&self.event_type));
        details.event_id = details.event_id.and(Some(&self.event_id));
        details.payload_digest = details.payload_digest.and(Some(&self.payload_digest));
        Entry { offset, key: &self.key, value: &self.value, details }
    }

    fn fields(&mut self) -> [(&'static str, &mut Cow<'a, [u8]>); 5] {
        [
            ("key", &mut self.key),
            ("value", &mut self.value),
            ("event_type", &mut self.event_type),
            ("event_id", &mut self.event_id),
            ("payload_digest", &mut self.payload_digest),
        ]
    }
}
