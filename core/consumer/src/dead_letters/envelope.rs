//! The JSON object in a dead letter's metadata field. Letters outlive releases, so its keys are only ever added to.
//!
//! A fetch finds letters by their [first key](cursus_wire::batch::may_be_letter), so no new key may sort before
//! `attempts`.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use cursus_wire::binary::record::Entry;
use cursus_wire::{Topic, replication};
use serde_json::{Map, Value, json};

use super::contents::Contents;
use super::{DeadLetter, FailedRecords, saved_details};
use crate::batch::{Record, RecordView};
use crate::types::TopicPartition;

/// The keys that every letter has.
const REQUIRED: [&str; 6] = ["topic", "partition", "offset", "group", "attempts", "cause"];

/// The key that lists the letter's encoded [`Contents`]. It is absent if there are none.
const BASE64: &str = "base64";

/// The key that lists the [`Contents`] that were too large for the letter. It is absent if the letter is complete.
const OMITTED: &str = "omitted";

/// The other keys that a letter keeps however little room it has.
const KEPT: [&str; 4] = ["time_ms", "details_omitted", BASE64, OMITTED];

/// The start of the year 10000, which not every language can represent.
const END_OF_TIME_MS: u64 = 253_402_300_800_000;

/// Ends a cause that was shortened.
const ELLIPSIS: &str = "...";

/// Describes where a record came from and how it failed.
#[derive(Clone)]
pub(super) struct Envelope(Map<String, Value>);

impl Envelope {
    /// Describes where a record that is not a letter came from.
    pub(super) fn of_origin(record: RecordView<'_>, group: Option<&str>) -> Self {
        let mut envelope = Self(Map::new());
        envelope.set("topic", record.partition().topic.as_str());
        envelope.set("partition", record.partition().partition);
        envelope.set("offset", record.offset());
        envelope.set("group", group);
        let saved = saved_details::save(&record.details());
        if !saved.is_empty() {
            envelope.set("details", saved);
        }
        envelope
    }

    /// Describes the latest failure.
    pub(super) fn set_failure(&mut self, failed: &FailedRecords, time: SystemTime) {
        let time_ms = time.duration_since(UNIX_EPOCH).ok().and_then(|time| u64::try_from(time.as_millis()).ok());
        self.set("attempts", failed.attempts);
        self.set("cause", &*failed.cause);
        self.set("location", failed.location.as_deref());
        self.set("time_ms", time_ms);
    }

    /// Lists the fields that the letter has as base64, and those that it lacks.
    pub(super) fn describe_contents(&mut self, contents: &Contents<'_>) {
        self.set_names(BASE64, &contents.encoded_fields());
        self.set_names(OMITTED, &contents.omitted_fields());
    }

    pub(super) fn forget_encoded_fields(&mut self) {
        self.0.remove(BASE64);
    }

    /// A quick test that spares most letters of text the parsing of their JSON.
    pub(super) fn may_list_encoded_fields(json: &[u8]) -> bool {
        str::from_utf8(json).is_ok_and(|json| json.contains(r#""base64""#))
    }

    /// Returns the envelope and the decoded contents of a letter, or `None` for any other record.
    pub(super) fn take_apart<'a>(record: &Entry<'a>) -> Option<(Self, Contents<'a>)> {
        let envelope = Self::parse(record)?;
        envelope.open(record)?;
        let contents = envelope.contents(record)?;
        Some((envelope, contents))
    }

    /// Returns the decoded contents of `letter`, or `None` if they are not what the envelope says.
    fn contents<'a>(&self, letter: &Entry<'a>) -> Option<Contents<'a>> {
        Contents::of(letter).decode(&self.names(BASE64), &self.names(OMITTED))
    }

    /// Returns the record's metadata, if it is a JSON object.
    pub(super) fn parse(record: &Entry<'_>) -> Option<Self> {
        serde_json::from_slice(record.details.metadata?).ok().map(Self)
    }

    /// Reads the envelope of `letter`. Returns `None` if it is some other JSON object.
    pub(super) fn open(&self, letter: &Entry<'_>) -> Option<DeadLetter> {
        let topic = Topic::new(self.text("topic")?).ok()?;
        let partition = TopicPartition::new(topic, self.number("partition")?.try_into().ok()?);
        let offset = self.number("offset")?;
        let group = match self.0.get("group")? {
            Value::Null => None,
            group => Some(group.as_str().filter(|name| name.len() <= cursus_wire::name::MAX_NAME)?.to_owned()),
        };
        let time_ms = self.number("time_ms").filter(|time| *time < END_OF_TIME_MS);

        let saved = saved_details::Saved::read(self.0.get("details").unwrap_or(&Value::Null));
        let details = saved.restore(letter.details);
        let contents = self.contents(letter)?;
        let original = Record::from_entry(partition.clone(), &contents.entry(offset, details)).ok()?;
        let incomplete = !contents.omitted_fields().is_empty();
        Some(DeadLetter {
            topic: partition.topic,
            partition: partition.partition,
            offset,
            group,
            attempts: self.number("attempts")?.try_into().ok()?,
            cause: self.text("cause")?.to_owned(),
            location: self.text("location").map(str::to_owned),
            time: time_ms.map(|time| UNIX_EPOCH + Duration::from_millis(time)),
            metadata: details.metadata.map(<[u8]>::to_vec),
            details_omitted: self.0.get("details_omitted") == Some(&Value::Bool(true)),
            incomplete,
            original: if incomplete { original.into_incomplete() } else { original },
        })
    }

    /// Encodes the envelope in at most `room` bytes, shortening the cause if necessary. If that is not enough, returns
    /// the shortest form as the error.
    pub(super) fn encode(&self, room: usize) -> Result<Vec<u8>, Vec<u8>> {
        let mut object = Value::Object(self.0.clone());
        let mut encoded = replication::escape_json(&object.to_string());
        if encoded.len() > room {
            let mut cause = self.text("cause").unwrap_or_default().to_owned();
            let mut excess = encoded.len() + ELLIPSIS.len() - room;
            while excess > 0
                && let Some(last) = cause.pop()
            {
                let escaped_length = json!(last).to_string().len() - "\"\"".len();
                excess = excess.saturating_sub(escaped_length);
            }
            object["cause"] = (cause + ELLIPSIS).into();
            encoded = replication::escape_json(&object.to_string());
        }
        if encoded.len() <= room { Ok(encoded.into_bytes()) } else { Err(encoded.into_bytes()) }
    }

    /// Removes every key that is neither [`REQUIRED`] nor [`KEPT`]. Returns whether that included details.
    pub(super) fn reduce(&mut self) -> bool {
        let had_details = self.0.contains_key("details");
        self.0.retain(|key, _| REQUIRED.contains(&key.as_str()) || KEPT.contains(&key.as_str()));
        if had_details {
            self.set("details_omitted", true);
        }
        had_details
    }

    fn set(&mut self, key: &str, value: impl Into<Value>) {
        self.0.insert(key.to_owned(), value.into());
    }

    fn set_names(&mut self, key: &str, names: &[&str]) {
        if names.is_empty() {
            self.0.remove(key);
        } else {
            self.set(key, names);
        }
    }

    fn names(&self, key: &str) -> Vec<&str> {
        let names = self.0.get(key).and_then(Value::as_array);
        names.into_iter().flatten().filter_map(Value::as_str).collect()
    }

    fn text(&self, key: &str) -> Option<&str> {
        self.0.get(key)?.as_str()
    }

    fn number(&self, key: &str) -> Option<u64> {
        self.0.get(key)?.as_u64()
    }
}
