//! Structured errors: the payload of a frame with [`Status::Error`](super::frame::Status::Error).
//!
//! ```text
//! code str · class u8 · retryable u8 · message str · count u16 · (name str · value str) …
//! ```

use std::collections::BTreeMap;

use bytes::BufMut;

use super::CodecError;
use super::primitives::{Reader, ensure, put_str};
use crate::error::{BrokerError, ErrorClass, MAX_WORD_LENGTH, MAX_WORDS, sanitize};

/// The error classes in the order of their ids on the wire. The first has id 1.
const CLASSES: [ErrorClass; 8] = [
    ErrorClass::Validation,
    ErrorClass::Authorization,
    ErrorClass::Routing,
    ErrorClass::Availability,
    ErrorClass::Conflict,
    ErrorClass::Fencing,
    ErrorClass::NotFound,
    ErrorClass::Internal,
];

const MAX_FIELDS: usize = 256;

/// Encodes an error as a broker does: its `words` (the parts without a key) become the message, and its fields are
/// sorted by name. The class defaults to internal, and only routing and availability errors default to retryable.
pub fn encode(error: &BrokerError) -> Vec<u8> {
    let class = error.class.unwrap_or(ErrorClass::Internal);
    let retryable = error.retryable.unwrap_or(matches!(class, ErrorClass::Routing | ErrorClass::Availability));
    let named = error.fields.iter().filter(|(name, _)| !name.is_empty());
    let fields: BTreeMap<_, _> = named.take(MAX_FIELDS).map(|(name, value)| (name, value)).collect();
    let class_number = 1 + CLASSES.iter().take_while(|known| **known != class).count() as u8;

    let mut out = Vec::new();
    put_str(&mut out, error.code.as_bytes());
    out.put_u8(class_number);
    out.put_u8(retryable.into());
    put_str(&mut out, error.words.join(" ").as_bytes());
    out.put_u16(fields.len() as u16);
    for (name, value) in fields {
        put_str(&mut out, name.as_bytes());
        put_str(&mut out, value.as_bytes());
    }
    out
}

/// Decodes an error. As with a text error, its size is capped and the cluster's internal token is redacted. An unknown
/// class id, which a newer broker may send, leaves `class` unset.
///
/// # Errors
/// The payload is malformed.
pub fn decode(payload: &[u8]) -> Result<BrokerError, CodecError> {
    let text = |bytes: &[u8]| sanitize(&String::from_utf8_lossy(&bytes[..bytes.len().min(MAX_WORD_LENGTH)]));
    let mut reader = Reader(payload);
    let mut error = BrokerError::new(text(reader.str()?));
    ensure!(!error.code.is_empty(), "the error has no code");

    let class_number = usize::from(reader.u8()?);
    error.class = CLASSES.get(class_number.wrapping_sub(1)).copied();
    let retryable = reader.u8()?;
    ensure!(retryable <= 1, "the error's retryable flag is {retryable}, expected 0 or 1");
    error.retryable = Some(retryable == 1);

    error.words = text(reader.str()?).split_whitespace().take(MAX_WORDS).map(str::to_owned).collect();
    for _ in 0..reader.u16()? {
        let name = reader.str()?;
        let value = reader.str()?;
        if error.fields.len() < MAX_WORDS {
            error.push_received(&text(name), &text(value));
        }
    }
    reader.finish()?;
    Ok(error)
}
