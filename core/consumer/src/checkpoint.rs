//! The format of checkpoints. Applications store them, so every later release must read each version.
//!
//! Version 1 is `00000000000000000042-v1-5d1c09ae`: the next offset in 20 digits, the version, and the fingerprint of the
//! record before that offset. A plain decimal offset is a checkpoint without a fingerprint.
//!
//! The fingerprint is a chain of XXH32 hashes, each the seed of the next, starting with 0. It covers the sequence number
//! as 8 little-endian bytes, and then the first and the last [`FIELD_END`] bytes of the producer id, the key and the
//! value. Those are taken as a follower [stores them](replicated), so that every replica gives the same checkpoint.

use std::fmt;

use cursus_wire::Record;
use cursus_wire::replication::replicated;
use twox_hash::XxHash32;

use crate::error::{Error, ErrorKind, Result};

const OFFSET_DIGITS: usize = 20;
const VERSION: &str = "-v1-";
const FINGERPRINT_DIGITS: usize = 8;
const LENGTH: usize = OFFSET_DIGITS + VERSION.len() + FINGERPRINT_DIGITS;

/// How many bytes are hashed at each end of a field.
const FIELD_END: usize = 1024;

/// The most bytes that follow the first one of a UTF-8 character.
const MAX_CONTINUATION: usize = 3;

/// How many characters of an invalid checkpoint an error shows.
const MAX_QUOTED: usize = 64;

/// A place in a partition, which a destination stores together with its rows. See
/// [`Handler::load_checkpoint`](crate::Handler::load_checkpoint).
///
/// Its text is safe in a file name. The checkpoints that a run makes for a partition sort by their offsets, as text.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Checkpoint {
    /// A plain offset keeps its spelling, because the destination compares it with the text that it has.
    text: [u8; LENGTH],
    length: u8,
    offset: u64,
    fingerprint: Option<u32>,
}

impl Checkpoint {
    /// Returns the checkpoint that follows a record.
    pub(crate) fn after(record: &Record<'_>) -> Self {
        let offset = record.offset + 1;
        let fingerprint = fingerprint(record);

        let mut text = [0; LENGTH];
        let (offset_text, rest) = text.split_at_mut(OFFSET_DIGITS);
        let (version, fingerprint_text) = rest.split_at_mut(VERSION.len());
        write_digits::<10>(offset, offset_text);
        version.copy_from_slice(VERSION.as_bytes());
        write_digits::<16>(fingerprint.into(), fingerprint_text);
        Self { text, length: LENGTH as u8, offset, fingerprint: Some(fingerprint) }
    }

    /// Returns the text to store.
    pub fn as_str(&self) -> &str {
        str::from_utf8(&self.text[..usize::from(self.length)]).expect("a checkpoint is ASCII")
    }

    /// The offset of the first record that the destination does not have.
    pub(crate) fn offset(&self) -> u64 {
        self.offset
    }

    /// Whether `record`, which has the preceding offset, may be the one that this checkpoint was made for.
    pub(crate) fn follows(&self, record: &Record<'_>) -> bool {
        self.fingerprint.is_none_or(|known| known == fingerprint(record))
    }

    fn parse(text: &str) -> Option<Self> {
        let (digits, fingerprint) = match text.split_once(VERSION) {
            Some((digits, hash)) if digits.len() == OFFSET_DIGITS && hash.len() == FINGERPRINT_DIGITS => {
                (digits, Some(parse_digits(hash, 16)? as u32))
            }
            Some(_) => return None,
            None => (text, None),
        };
        // Brokers have signed offsets.
        let offset = parse_digits(digits, 10).filter(|offset| *offset < i64::MAX as u64)?;

        let mut bytes = [0; LENGTH];
        bytes.get_mut(..text.len())?.copy_from_slice(text.as_bytes());
        Some(Self { text: bytes, length: text.len() as u8, offset, fingerprint })
    }
}

impl std::str::FromStr for Checkpoint {
    type Err = Error;

    /// Reads a checkpoint's text, or a plain offset.
    fn from_str(text: &str) -> Result<Self> {
        Self::parse(text).ok_or_else(|| {
            let quoted: String = text.chars().take(MAX_QUOTED).collect();
            let message = if has_later_version(text) {
                format!("{quoted:?} is a checkpoint of a later release: upgrade cursus-consumer")
            } else {
                format!(
                    "{quoted:?} is neither a checkpoint nor an offset: store a call's checkpoint as text, unchanged"
                )
            };
            Error::new(ErrorKind::InvalidArgument, message)
        })
    }
}

impl fmt::Display for Checkpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

impl fmt::Debug for Checkpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Checkpoint({self})")
    }
}

fn has_later_version(text: &str) -> bool {
    let version = text.split('-').nth(1).and_then(|part| part.strip_prefix('v'));
    version.and_then(|digits| parse_digits(digits, 10)) > Some(1)
}

/// Fills `text` with a number and its leading zeros. Every call needs a checkpoint, and `write!` costs several times more.
fn write_digits<const RADIX: u64>(mut number: u64, text: &mut [u8]) {
    for digit in text.iter_mut().rev() {
        *digit = b"0123456789abcdef"[(number % RADIX) as usize];
        number /= RADIX;
    }
}

/// Unlike `from_str_radix`, accepts no sign.
fn parse_digits(text: &str, radix: u32) -> Option<u64> {
    if text.starts_with('+') { None } else { u64::from_str_radix(text, radix).ok() }
}

fn fingerprint(record: &Record<'_>) -> u32 {
    let mut hash = XxHash32::oneshot(0, &record.sequence.to_le_bytes());
    for field in [record.producer_id, record.key, record.value] {
        // The margin completes a character that the cut has divided. Replication never makes a field shorter.
        let margin = field.len().min(FIELD_END + MAX_CONTINUATION);
        let head = replicated(&field[..margin]);
        let tail = replicated(&field[field.len() - margin..]);
        hash = XxHash32::oneshot(hash, &head[..head.len().min(FIELD_END)]);
        hash = XxHash32::oneshot(hash, &tail[tail.len().saturating_sub(FIELD_END)..]);
    }
    hash
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn after(value: &[u8]) -> Checkpoint {
        Checkpoint::after(&Record { offset: 41, value, ..Record::default() })
    }

    /// The other records of version 1 are in `tests/checkpoints/v1.txt`, and have no sequence number.
    #[test]
    fn version_1_never_changes() {
        let record =
            Record { offset: 41, sequence: 7, producer_id: b"p-1", key: b"k", value: b"v", ..Record::default() };
        assert_eq!(Checkpoint::after(&record).as_str(), "00000000000000000042-v1-a6d72590");
    }

    #[test]
    fn a_checkpoint_and_a_plain_offset_keep_their_text() {
        for text in [after(b"a").as_str(), "42", "000000000042"] {
            let checkpoint: Checkpoint = text.parse().unwrap();
            assert_eq!((checkpoint.as_str(), checkpoint.offset()), (text, 42));
        }
        assert_eq!(after(b"a").as_str().parse::<Checkpoint>().unwrap(), after(b"a"));
    }

    #[test]
    fn other_text_is_refused_with_its_remedy() {
        let valid = after(b"a").to_string();
        let too_long = "0".repeat(40);
        for text in ["", "-1", "+1", "4 2", "None", "18446744073709551615", &too_long, &valid[1..], &valid[..31]] {
            let error = text.parse::<Checkpoint>().unwrap_err();
            assert!(error.message().contains("neither a checkpoint nor an offset"), "{text}: {error}");
        }
        let error = valid.replace("v1", "v2").parse::<Checkpoint>().unwrap_err();
        assert!(error.message().contains("upgrade"), "{error}");
    }

    #[test]
    fn every_field_of_the_fingerprint_counts() {
        let long = vec![b'a'; 5_000];
        let record = Record { offset: 41, value: &long, ..Record::default() };
        let other_start = [b"b", &long[1..]].concat();
        let other_end = [&long[1..], b"b"].concat();
        for other in [
            Record { sequence: 1, ..record },
            Record { producer_id: b"p", ..record },
            Record { key: b"k", ..record },
            Record { value: &other_start, ..record },
            Record { value: &other_end, ..record },
        ] {
            assert!(!Checkpoint::after(&record).follows(&other));
        }
    }

    proptest! {
        #[test]
        fn a_damaged_copy_has_the_checkpoint_of_its_original(
            pieces in prop::collection::vec(
                prop::sample::select(vec![&b"a"[..], "é".as_bytes(), "😀".as_bytes(), b"\x80", b"\xf0\x9f\x98", b"\xff"]),
                0..1_500,
            )
        ) {
            let value = pieces.concat();
            prop_assert_eq!(after(&value), after(&replicated(&value)));
        }
    }
}
