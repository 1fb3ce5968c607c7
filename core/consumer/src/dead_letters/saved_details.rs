//! The optional fields of a failed record that its letter keeps as JSON, because it cannot have them as its own.
//!
//! The letter's metadata field holds the envelope. Brokers deduplicate by the producer fields, reject the transaction
//! fields and drop the timestamp.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use cursus_wire::RecordDetails;
use serde_json::{Map, Value};

macro_rules! saved_fields {
    (bytes: $($bytes:ident),*; numbers: $($number:ident: $type:ty),*;) => {
        /// Returns the fields that are present, by name.
        pub(super) fn save(details: &RecordDetails<'_>) -> Map<String, Value> {
            let mut saved = Map::new();
            $(if let Some(bytes) = details.$bytes {
                let (name, value) = save_bytes(stringify!($bytes), bytes);
                saved.insert(name, value);
            })*
            $(if let Some(number) = details.$number {
                saved.insert(stringify!($number).to_owned(), number.into());
            })*
            saved
        }

        /// The decoded output of [`save`].
        pub(super) struct Saved {
            $($bytes: Option<Vec<u8>>,)*
            $($number: Option<$type>,)*
        }

        impl Saved {
            pub(super) fn read(saved: &Value) -> Self {
                Self {
                    $($bytes: read_bytes(saved, stringify!($bytes)),)*
                    $($number: serde_json::from_value(saved[stringify!($number)].clone()).ok(),)*
                }
            }

            /// Turns the details of a letter into those of its original.
            pub(super) fn restore<'a>(&'a self, mut details: RecordDetails<'a>) -> RecordDetails<'a> {
                $(details.$bytes = self.$bytes.as_deref();)*
                $(details.$number = self.$number;)*
                details
            }
        }
    };
}

saved_fields! {
    bytes: metadata, producer_id, transactional_id, transaction_state, transaction_marker, control_type, control_key,
        control_value;
    numbers: timestamp: i64, sequence: u64, producer_epoch: i64, control_version: i16, control_coordinator_epoch: i64;
}

/// Keeps text readable. JSON needs six bytes for most control characters, so those count as binary data.
fn save_bytes(name: &str, bytes: &[u8]) -> (String, Value) {
    let is_binary = bytes.iter().any(|byte| byte.is_ascii_control() && !byte.is_ascii_whitespace());
    match str::from_utf8(bytes) {
        Ok(text) if !is_binary => (name.to_owned(), text.into()),
        _ => (format!("{name}_base64"), STANDARD.encode(bytes).into()),
    }
}

fn read_bytes(saved: &Value, name: &str) -> Option<Vec<u8>> {
    match saved[name].as_str() {
        Some(text) => Some(text.into()),
        None => STANDARD.decode(saved[format!("{name}_base64")].as_str()?).ok(),
    }
}
