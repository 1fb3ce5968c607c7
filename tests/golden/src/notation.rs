//! Converts between a script's lines and the payloads of frames.

use std::fmt::Write;

use bytes::Bytes;
use cursus_wire::binary::frame::Status;
use cursus_wire::binary::record::{Entry, RecordVersion};
use cursus_wire::binary::request::Arguments;
use cursus_wire::binary::{CommandId, batch, error};
use cursus_wire::{RecordBatch, cooperative};
use serde_json::Value;

/// A field of this length or more is written as `x*LENGTH`, if it repeats one byte.
const LONG: usize = 100;

/// Encodes a request's line.
pub(crate) fn encode(line: &str) -> (CommandId, Bytes) {
    if let Some(records) = line.strip_prefix("BATCH ") {
        return (CommandId::PUBLISH, encode_batch(records));
    }
    let words = Vec::from_iter(line.split(' ').map(expand));
    let line = words.join(" ");
    let (command, arguments) = Arguments::from_line(&line).expect("a command of Wire v2");
    (command, Bytes::copy_from_slice(&arguments.encode().expect("valid arguments")))
}

/// Expands a command's argument whose value is `base64:JSON` or `x*LENGTH`.
fn expand(word: &str) -> String {
    let Some((name, value)) = word.split_once('=') else { return word.to_owned() };
    if let Some(json) = value.strip_prefix("base64:") {
        let json: Value = serde_json::from_str(json).expect("JSON without spaces");
        return format!("{name}={}", cooperative::encode(&json));
    }
    format!("{name}={}", String::from_utf8(unescape(value)).expect("text in a command"))
}

/// Reads a field in which `%XX` is a byte, or which is `x*LENGTH`.
fn unescape(text: &str) -> Vec<u8> {
    if let [byte, b'*', ..] = *text.as_bytes()
        && let Ok(length) = text[2..].parse()
    {
        return vec![byte; length];
    }
    let mut parts = text.split('%');
    let mut bytes = Vec::from(parts.next().unwrap_or_default());
    for part in parts {
        let (hex, rest) = part.split_at(2);
        bytes.push(u8::from_str_radix(hex, 16).expect("two hexadecimal digits after %"));
        bytes.extend(rest.as_bytes());
    }
    bytes
}

fn escape(bytes: &[u8]) -> String {
    if bytes.len() >= LONG && bytes.iter().all(|byte| *byte == bytes[0]) {
        return format!("{}*{}", char::from(bytes[0]), bytes.len());
    }
    let is_plain = |byte: u8| byte.is_ascii_graphic() && byte != b'%';
    bytes.iter().map(|byte| if is_plain(*byte) { char::from(*byte).into() } else { format!("%{byte:02X}") }).collect()
}

/// The `name=value` words of a batch's header or of one record.
struct Fields<'a>(Vec<(&'a str, Vec<u8>)>);

impl<'a> Fields<'a> {
    fn parse(text: &'a str) -> Self {
        let pairs = text.split(' ').map(|word| word.split_once('=').expect("name=value"));
        Self(pairs.map(|(name, value)| (name, unescape(value))).collect())
    }

    fn bytes(&self, name: &str) -> Option<&[u8]> {
        self.0.iter().find(|(known, _)| *known == name).map(|(_, value)| &value[..])
    }

    fn parsed<T: std::str::FromStr>(&self, name: &str) -> Option<T> {
        let text = String::from_utf8_lossy(self.bytes(name)?);
        Some(text.parse().unwrap_or_else(|_| panic!("{name}={text} is invalid")))
    }

    fn entry(&self) -> Entry<'_> {
        let key = self.bytes("key").unwrap_or_default();
        let value = self.bytes("value").unwrap_or_default();
        let mut entry = Entry { key, value, ..Entry::default() };
        let details = &mut entry.details;
        details.timestamp = self.parsed("timestamp");
        details.producer_id = self.bytes("producer");
        if details.producer_id.is_some() {
            details.producer_epoch = self.parsed("epoch").or(Some(0));
            details.sequence = self.parsed("sequence").or(Some(0));
        }
        details.event_type = self.bytes("event_type");
        details.schema_version = self.parsed("schema_version");
        details.aggregate_version = self.parsed("aggregate_version");
        details.metadata = self.bytes("metadata");
        details.event_id = self.bytes("event_id");
        details.payload_digest = self.bytes("payload_digest");
        entry
    }
}

fn encode_batch(text: &str) -> Bytes {
    let parts = Vec::from_iter(text.split(" | ").map(Fields::parse));
    let (head, records) = parts.split_first().expect("a header");
    let mut entries = Vec::new();
    for record in records {
        entries.extend(std::iter::repeat_n(record.entry(), record.parsed("times").unwrap_or(1)));
    }

    let topic: String = head.parsed("topic").expect("a topic");
    let partition = head.parsed("partition").unwrap_or(0);
    let acks: String = head.parsed("acks").unwrap_or_default();
    let idempotent = head.parsed("idempotent").unwrap_or(false);
    batch::encode(RecordVersion::V3, &topic, partition, &acks, idempotent, &entries)
}

/// Returns a reply's line.
pub(crate) fn decode(status: Status, payload: Bytes) -> String {
    if status == Status::Error {
        let mut error = error::decode(&payload).expect("a valid error");
        error.fields.sort();
        return error.to_string();
    }
    if payload.starts_with(&batch::MAGIC) {
        return decode_batch(&RecordBatch::parse(payload).expect("a valid batch"));
    }

    let text = std::str::from_utf8(&payload).expect("a text");
    match text.strip_prefix("OK cooperative=") {
        Some(grants) => {
            format!("OK cooperative=base64:{}", sorted(cooperative::decode("cooperative", grants).unwrap()))
        }
        None if text.starts_with('{') => sorted(serde_json::from_str(text).expect("valid JSON")).to_string(),
        None => text.to_owned(),
    }
}

fn sorted(mut json: Value) -> Value {
    json.sort_all_objects();
    json
}

fn decode_batch(batch: &RecordBatch) -> String {
    let mut line = format!("BATCH topic={} partition={}", batch.topic(), batch.partition());
    for index in 0..batch.len() {
        let Entry { offset, key, value, details } = batch.entry(index);
        let bytes = |field: Option<&[u8]>| field.map(escape);
        let fields = [
            ("key", bytes(Some(key).filter(|key| !key.is_empty()))),
            ("value", bytes(Some(value))),
            ("timestamp", details.timestamp.map(|number| number.to_string())),
            ("producer", bytes(details.producer_id)),
            ("epoch", details.producer_epoch.map(|number| number.to_string())),
            ("sequence", details.sequence.map(|number| number.to_string())),
            ("event_type", bytes(details.event_type)),
            ("schema_version", details.schema_version.map(|number| number.to_string())),
            ("aggregate_version", details.aggregate_version.map(|number| number.to_string())),
            ("metadata", bytes(details.metadata)),
            ("event_id", bytes(details.event_id)),
            ("payload_digest", bytes(details.payload_digest)),
            ("transactional_id", bytes(details.transactional_id)),
            ("state", bytes(details.transaction_state)),
            ("marker", bytes(details.transaction_marker)),
            ("control_type", bytes(details.control_type)),
            ("control_version", details.control_version.map(|number| number.to_string())),
            ("coordinator_epoch", details.control_coordinator_epoch.map(|number| number.to_string())),
            ("control_key", bytes(details.control_key)),
            ("control_value", bytes(details.control_value)),
        ];
        let _ = write!(line, " | offset={offset}");
        for (name, value) in fields {
            if let Some(value) = value {
                let _ = write!(line, " {name}={value}");
            }
        }
    }
    line
}
