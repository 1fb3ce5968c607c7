//! The fields that a letter copies from its original.
//!
//! A field that [replication](cursus_wire::replication) would damage is stored as base64, and one that is too large is
//! omitted. The envelope lists both kinds.

use std::borrow::Cow;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use cursus_wire::binary::record::Entry;
use cursus_wire::publish::MAX_FIELD_BYTES;
use cursus_wire::{RecordDetails, replication};

/// Is stored for an omitted field, which is also listed as base64. A reader that knows nothing of omissions then fails
/// to decode the field, instead of taking it for an empty one.
const PLACEHOLDER: &[u8] = b"*";

/// How a letter stores a field.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Form {
    Plain,
    Base64,
    Omitted,
}

struct Field<'a> {
    name: &'static str,
    bytes: Cow<'a, [u8]>,
    form: Form,
}

impl Field<'_> {
    fn omit(&mut self) {
        self.bytes = PLACEHOLDER.into();
        self.form = Form::Omitted;
    }
}

/// A record's key, value and event-sourcing text. A field that the record lacks is empty.
pub(super) struct Contents<'a> {
    key: Field<'a>,
    value: Field<'a>,
    event_type: Field<'a>,
    event_id: Field<'a>,
    payload_digest: Field<'a>,
}

impl<'a> Contents<'a> {
    pub(super) fn of(record: &Entry<'a>) -> Self {
        let field = |name, bytes: &'a [u8]| Field { name, bytes: bytes.into(), form: Form::Plain };
        Self {
            key: field("key", record.key),
            value: field("value", record.value),
            event_type: field("event_type", record.details.event_type.unwrap_or_default()),
            event_id: field("event_id", record.details.event_id.unwrap_or_default()),
            payload_digest: field("payload_digest", record.details.payload_digest.unwrap_or_default()),
        }
    }

    /// Encodes the fields that replication would damage, and omits those that are then too long. The value's limit
    /// depends on the rest of the letter, so the caller checks it.
    pub(super) fn encode(&mut self) {
        for field in self.fields_mut() {
            if !replication::survives(&field.bytes) {
                field.bytes = STANDARD.encode(&field.bytes).into_bytes().into();
                field.form = Form::Base64;
            }
            let is_too_long = field.name != "value" && field.bytes.len() > MAX_FIELD_BYTES;
            if is_too_long || field.form == Form::Omitted {
                field.omit();
            }
        }
    }

    pub(super) fn omit_value(&mut self) {
        self.value.omit();
    }

    /// The names for the envelope's list of fields in base64.
    pub(super) fn encoded_fields(&self) -> Vec<&'static str> {
        self.fields().into_iter().filter(|field| field.form != Form::Plain).map(|field| field.name).collect()
    }

    pub(super) fn omitted_fields(&self) -> Vec<&'static str> {
        self.fields().into_iter().filter(|field| field.form == Form::Omitted).map(|field| field.name).collect()
    }

    /// Decodes the `encoded` fields, and empties the `omitted` ones. Returns `None` if a field is not base64.
    pub(super) fn decode(mut self, encoded: &[&str], omitted: &[&str]) -> Option<Self> {
        for field in self.fields_mut() {
            if omitted.contains(&field.name) {
                field.bytes = Cow::default();
                field.form = Form::Omitted;
            } else if encoded.contains(&field.name) {
                field.bytes = STANDARD.decode(&field.bytes).ok()?.into();
            }
        }
        Some(self)
    }

    /// Returns a record with these contents, and the other fields of `details`.
    pub(super) fn entry<'b>(&'b self, offset: u64, mut details: RecordDetails<'b>) -> Entry<'b> {
        details.event_type = details.event_type.and(Some(&self.event_type.bytes));
        details.event_id = details.event_id.and(Some(&self.event_id.bytes));
        details.payload_digest = details.payload_digest.and(Some(&self.payload_digest.bytes));
        Entry { offset, key: &self.key.bytes, value: &self.value.bytes, details }
    }

    fn fields(&self) -> [&Field<'a>; 5] {
        [&self.key, &self.value, &self.event_type, &self.event_id, &self.payload_digest]
    }

    fn fields_mut(&mut self) -> [&mut Field<'a>; 5] {
        [&mut self.key, &mut self.value, &mut self.event_type, &mut self.event_id, &mut self.payload_digest]
    }
}
