//! Parses the values of options as people type them. A partition or offset too large for its type becomes the largest one.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

use clap::ValueEnum;

const MAX_SECONDS: f64 = 86_400.0;

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Format {
    Text,
    Json,
    Hex,
}

/// A value of `--from`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Position {
    Earliest,
    Latest,
    Offset(u64),
    /// This many records before the end.
    Tail(u64),
    /// Offsets by partition number.
    PerPartition(BTreeMap<u128, u64>),
}

impl Position {
    /// Returns the equivalent value of `auto_offset_reset`, if there is one.
    pub(crate) fn keyword(&self) -> Option<&'static str> {
        match self {
            Self::Earliest => Some("earliest"),
            Self::Latest => Some("latest"),
            _ => None,
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct RecordPosition {
    pub(crate) partition: u128,
    pub(crate) offset: u64,
}

#[derive(Clone)]
pub(super) struct PartitionList(pub(super) Vec<RangeInclusive<u128>>);

fn number(text: &str) -> Option<u128> {
    let digits = text.trim();
    let is_number = !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit());
    is_number.then(|| digits.parse().unwrap_or(u128::MAX))
}

fn offset(text: &str) -> Option<u64> {
    Some(number(text)?.try_into().unwrap_or(u64::MAX))
}

pub(super) fn count(text: &str) -> Result<u64, String> {
    match text.trim().parse() {
        Ok(count @ 1..) => Ok(count),
        _ => Err(format!("{text:?} is invalid: use a whole number of 1 or more")),
    }
}

pub(super) fn seconds(text: &str) -> Result<Duration, String> {
    match text.trim().parse::<f64>() {
        Ok(seconds) if seconds > 0.0 && seconds <= MAX_SECONDS => Ok(Duration::from_secs_f64(seconds)),
        Ok(_) => Err(format!("{text} is out of range: use more than 0 and at most {MAX_SECONDS} seconds")),
        Err(_) => Err(format!("{text:?} is invalid: use a number of seconds")),
    }
}

pub(super) fn partition_list(text: &str) -> Result<PartitionList, String> {
    let range = |entry: &str| {
        let (first, last) = entry.split_once('-').unwrap_or((entry, entry));
        Some(number(first)?..=number(last)?).filter(|range| !range.is_empty())
    };
    match text.split(',').map(range).collect() {
        Some(ranges) => Ok(PartitionList(ranges)),
        None => Err(format!("{text:?} is invalid: use numbers and ascending ranges, such as 0,2,4-7")),
    }
}

pub(super) fn record_position(text: &str) -> Result<RecordPosition, String> {
    let (before, after) = text.split_once(':').unwrap_or_default();
    match number(before).zip(offset(after)) {
        Some((partition, offset)) => Ok(RecordPosition { partition, offset }),
        None => Err(format!("{text:?} is invalid: use PARTITION:OFFSET, such as 2:17")),
    }
}

/// Only the last `--from` is parsed as a [`position`]. This keeps each from taking the next option, and any token in it.
pub(super) fn position_text(text: &str) -> Result<String, &'static str> {
    if text.strip_prefix('-').is_some_and(|rest| number(rest).is_none()) {
        return Err("the position is missing: use earliest, latest, a number or PARTITION:OFFSET,...");
    }
    Ok(text.trim().to_lowercase())
}

pub(super) fn position(text: &str) -> Result<Position, String> {
    match text {
        "" => return Err("--from is empty: give a position, or leave the option out".to_owned()),
        "earliest" | "beginning" => return Ok(Position::Earliest),
        "latest" | "end" => return Ok(Position::Latest),
        _ => {}
    }
    if let Some(offset) = offset(text) {
        return Ok(Position::Offset(offset));
    }
    if let Some(count) = text.strip_prefix('-').and_then(offset) {
        return Ok(Position::Tail(count));
    }

    if looks_like_time(text) {
        return Err(format!(
            "--from {text} looks like a time, but brokers have no lookup by time: use earliest, latest, a number or \
             PARTITION:OFFSET without leading zeros"
        ));
    }

    let mut offsets = BTreeMap::new();
    for entry in text.split(',') {
        let Ok(RecordPosition { partition, offset }) = record_position(entry) else {
            return Err(format!("--from {text} is invalid: use earliest, latest, a number or PARTITION:OFFSET,..."));
        };
        if offsets.insert(partition, offset).is_some() {
            return Err(format!("--from {text} names a partition twice: give one offset for each"));
        }
    }
    Ok(Position::PerPartition(offsets))
}

/// Recognises `10:00`, `09:30`, `10:30:15` and a date. `10:30` is also an ordinary position, and counts as that.
fn looks_like_time(text: &str) -> bool {
    let numbers: Vec<_> = text.split(':').map(str::as_bytes).collect();
    let is_clock = numbers.iter().all(|number| number.len() <= 2 && number.iter().all(u8::is_ascii_digit));
    let has_leading_zero = numbers.iter().any(|number| matches!(number, [b'0', _]));
    let is_date = matches!(text.as_bytes(), [b'2', b'0', _, _, b'-', _, _, b'-', ..]);
    is_date || (is_clock && (has_leading_zero || numbers.len() == 3))
}

/// Parses `NAME=VALUE`. The error omits the text, which may contain a token.
pub(super) fn setting(text: &str) -> Result<(String, String), &'static str> {
    let (name, value) = text.split_once('=').unwrap_or_default();
    let name = name.trim();
    if name.is_empty() || !name.chars().all(|character| character.is_alphanumeric() || "_.-".contains(character)) {
        return Err("an argument of --set is malformed: use NAME=VALUE as one word, or NAME= to unset");
    }
    Ok((name.to_owned(), value.to_owned()))
}
