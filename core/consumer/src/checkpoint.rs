//! The format of checkpoints. Applications store them, so every later release must read each version.
//!
//! Version 2 is `00000000000000000042-v2-5d1c09ae-7b03c4d1-00000001`: the next offset in 20 digits, the version, and three
//! hexadecimal numbers.
//!
//! 1. The fingerprint of the record before that offset.
//! 2. The [digest](LogIdentity::digest) of the log's identity, or 0 if its topic has no id.
//! 3. The length of the *gap*: how many offsets from the next one on are known to hold no record for the application,
//!    such as a transaction's marker. A run still continues at the next offset, but their deletion is no loss.
//!
//! Version 1 is `00000000000000000042-v1-5d1c09ae`, with only the fingerprint. It is written if the brokers do not identify
//! their logs. A plain decimal offset is a checkpoint without a fingerprint.
//!
//! The fingerprint is a chain of XXH32 hashes, each the seed of the next, starting with 0. It covers the sequence number
//! as 8 little-endian bytes, and then the first and the last [`FIELD_END`] bytes of the producer id, the key and the
//! value. Those are taken as a follower [stores them](replicated), so that every replica gives the same checkpoint.

use std::fmt;
use std::num::NonZeroU32;

use cursus_wire::Record;
use cursus_wire::replication::replicated;
use twox_hash::XxHash32;

use crate::error::{Error, ErrorKind, Result};
use crate::log_identity::LogIdentity;

const OFFSET_DIGITS: usize = 20;
const VERSION_1: &str = "-v1";
const VERSION_2: &str = "-v2";
const LATEST_VERSION: u64 = 2;

/// The length of a hexadecimal number, with the dash before it.
const NUMBER_LENGTH: usize = 9;

/// The length of a checkpoint of version 2.
const LENGTH: usize = OFFSET_DIGITS + VERSION_2.len() + 3 * NUMBER_LENGTH;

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
    log: Option<NonZeroU32>,
    gap: u32,
}

impl Checkpoint {
    /// Returns the checkpoint that follows a record of `log`, which has no other record before the offset `gap_end`.
    pub(crate) fn after(record: &Record<'_>, log: Option<LogIdentity>, gap_end: u64) -> Self {
        let offset = record.offset + 1;
        let fingerprint = fingerprint(record);
        let mut checkpoint =
            Self { text: [0; LENGTH], length: 0, offset, fingerprint: Some(fingerprint), log: None, gap: 0 };
        write_digits::<10>(offset, checkpoint.extend(OFFSET_DIGITS));

        let version = if log.is_some() { VERSION_2 } else { VERSION_1 };
        checkpoint.extend(version.len()).copy_from_slice(version.as_bytes());
        checkpoint.push_number(fingerprint);
        if let Some(log) = log {
            checkpoint.log = log.digest();
            checkpoint.gap = u32::try_from(gap_end - offset).unwrap_or(u32::MAX);
            checkpoint.push_number(checkpoint.log.map_or(0, NonZeroU32::get));
            checkpoint.push_number(checkpoint.gap);
        }
        checkpoint
    }

    /// Lengthens the text, and returns its new bytes.
    fn extend(&mut self, count: usize) -> &mut [u8] {
        let start = usize::from(self.length);
        self.length += count as u8;
        &mut self.text[start..start + count]
    }

    fn push_number(&mut self, number: u32) {
        let text = self.extend(NUMBER_LENGTH);
        text[0] = b'-';
        write_digits::<16>(number.into(), &mut text[1..]);
    }

    /// Returns the text to store.
    pub fn as_str(&self) -> &str {
        str::from_utf8(&self.text[..usize::from(self.length)]).expect("a checkpoint is ASCII")
    }

    /// The offset of the first record that the destination does not have.
    pub(crate) fn offset(&self) -> u64 {
        self.offset
    }

    /// The first offset that may have a record which the destination lacks.
    pub(crate) fn gap_end(&self) -> u64 {
        self.offset + u64::from(self.gap)
    }

    /// Whether `record`, which has the preceding offset, may be the one that this checkpoint was made for.
    pub(crate) fn follows(&self, record: &Record<'_>) -> bool {
        self.fingerprint.is_none_or(|known| known == fingerprint(record))
    }

    /// Whether both the checkpoint and `current` identify a log, and not the same one.
    pub(crate) fn names_other_log(&self, current: LogIdentity) -> bool {
        self.log.zip(current.digest()).is_some_and(|(own, current)| own != current)
    }

    fn parse(text: &str) -> Option<Self> {
        let mut bytes = [0; LENGTH];
        bytes.get_mut(..text.len())?.copy_from_slice(text.as_bytes());

        let number = |digits: &str| {
            if digits.len() != NUMBER_LENGTH - 1 {
                return None;
            }
            Some(parse_digits(digits, 16)? as u32)
        };
        let parts: Vec<_> = text.split('-').collect();
        let (fingerprint, log, gap) = match parts[1..] {
            [] => (None, 0, 0),
            ["v1", fingerprint] => (Some(number(fingerprint)?), 0, 0),
            ["v2", fingerprint, log, gap] => (Some(number(fingerprint)?), number(log)?, number(gap)?),
            _ => return None,
        };
        if fingerprint.is_some() && parts[0].len() != OFFSET_DIGITS {
            return None;
        }
        // Brokers have signed offsets.
        let offset = parse_digits(parts[0], 10).filter(|offset| *offset < i64::MAX as u64)?;
        Some(Self { text: bytes, length: text.len() as u8, offset, fingerprint, log: NonZeroU32::new(log), gap })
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
                    "{quoted:?} is neither a checkpoint nor an offset: store a call's checkpoint as text, unchanged, \
                     with room for {LENGTH} characters"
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
    version.and_then(|digits| parse_digits(digits, 10)) > Some(LATEST_VERSION)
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
    use cursus_wire::reply::TopicDefinition;
    use proptest::prelude::*;

    use super::*;

    fn after(value: &[u8]) -> Checkpoint {
        Checkpoint::after(&Record { offset: 41, value, ..Record::default() }, None, 42)
    }

    fn log(instance_id: &str, lifecycle_epoch: u64) -> LogIdentity {
        LogIdentity::of(&TopicDefinition { instance_id: instance_id.to_owned(), lifecycle_epoch })
    }

    fn of_version_2(log: LogIdentity, gap_end: u64) -> Checkpoint {
        let record =
            Record { offset: 41, sequence: 7, producer_id: b"p-1", key: b"k", value: b"v", ..Record::default() };
        Checkpoint::after(&record, Some(log), gap_end)
    }

    /// The other records of version 2 are in `tests/checkpoints/v2.txt`.
    #[test]
    fn version_2_never_changes() {
        for (log, gap_end, text) in [
            (log("ABCDEFGHIJKLMNOPQRSTUVWXYZ", 1), 42, "00000000000000000042-v2-a6d72590-638b72d9-00000000"),
            (log("ABCDEFGHIJKLMNOPQRSTUVWXYZ", 2), 69, "00000000000000000042-v2-a6d72590-2477e590-0000001b"),
            (log("", 1), u64::MAX, "00000000000000000042-v2-a6d72590-00000000-ffffffff"),
        ] {
            let checkpoint = of_version_2(log, gap_end);
            assert_eq!(checkpoint.as_str(), text);
            assert_eq!(text.parse::<Checkpoint>().unwrap(), checkpoint);
        }
    }

    #[test]
    fn only_two_ids_can_show_another_log() {
        let checkpoint = of_version_2(log("A", 1), 42);
        assert!(checkpoint.names_other_log(log("B", 1)) && checkpoint.names_other_log(log("A", 2)));
        assert!(!checkpoint.names_other_log(log("A", 1)) && !checkpoint.names_other_log(log("", 1)));
        assert!(!of_version_2(log("", 1), 42).names_other_log(log("A", 1)));
        assert!(!after(b"a").names_other_log(log("A", 1)));
    }

    #[test]
    fn the_versions_sort_together_by_offset() {
        let record = |offset| Record { offset, ..Record::default() };
        let texts = [
            Checkpoint::after(&record(8), Some(log("A", 1)), 500),
            Checkpoint::after(&record(9), None, 10),
            Checkpoint::after(&record(10), Some(log("A", 1)), 11),
        ];
        assert!(texts.iter().map(Checkpoint::as_str).is_sorted());
    }

    /// The other records of version 1 are in `tests/checkpoints/v1.txt`, and have no sequence number.
    #[test]
    fn version_1_never_changes() {
        let record =
            Record { offset: 41, sequence: 7, producer_id: b"p-1", key: b"k", value: b"v", ..Record::default() };
        assert_eq!(Checkpoint::after(&record, None, 42).as_str(), "00000000000000000042-v1-a6d72590");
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
        let too_long = "0".repeat(60);
        let cut = of_version_2(log("A", 1), 42).to_string()[..32].to_owned();
        for text in ["", "-1", "+1", "4 2", "None", "18446744073709551615", &too_long, &valid[1..], &valid[..31], &cut]
        {
            let error = text.parse::<Checkpoint>().unwrap_err();
            assert!(error.message().contains("neither a checkpoint nor an offset"), "{text}: {error}");
        }
        let error = valid.replace("v1", "v3").parse::<Checkpoint>().unwrap_err();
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
            assert!(!Checkpoint::after(&record, None, 42).follows(&other));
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
