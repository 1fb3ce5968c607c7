//! Encoding and parsing of command arguments.

use std::fmt::Write as _;

use percent_encoding::{AsciiSet, CONTROLS, percent_decode_str, utf8_percent_encode};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use super::{CommandError, Isolation, Outcome};
use crate::cooperative;
use crate::fields::{FieldError, excerpt, invalid as invalid_field, number};
use crate::name::{Group, Member, Principal, Secret, Text, Topic};

/// A type that can be a command argument.
pub(super) trait Argument: Sized {
    fn write(&self, key: &str, out: &mut String);
    fn read(command: &'static str, key: &'static str, value: Option<&str>) -> Result<Self, CommandError>;
}

fn missing(command: &'static str, key: &'static str) -> CommandError {
    CommandError::Argument { command, problem: FieldError::Missing(key) }
}

fn invalid(command: &'static str, key: &'static str, value: &str, expected: &'static str) -> CommandError {
    CommandError::Argument { command, problem: invalid_field(key, value, expected) }
}

macro_rules! number_arguments {
    ($($t:ty),*) => {$(
        impl Argument for $t {
            fn write(&self, key: &str, out: &mut String) {
                let _ = write!(out, " {key}={self}");
            }
            fn read(command: &'static str, key: &'static str, value: Option<&str>) -> Result<Self, CommandError> {
                number(key, value.ok_or_else(|| missing(command, key))?)
                    .map_err(|problem| CommandError::Argument { command, problem })
            }
        }
    )*};
}
number_arguments!(u32, u64, i64);

macro_rules! name_arguments {
    ($($t:ty),*) => {$(
        impl Argument for $t {
            fn write(&self, key: &str, out: &mut String) {
                let _ = write!(out, " {key}={self}");
            }
            fn read(command: &'static str, key: &'static str, value: Option<&str>) -> Result<Self, CommandError> {
                Self::new(value.ok_or_else(|| missing(command, key))?)
                    .map_err(|problem| CommandError::Name { command, problem })
            }
        }
    )*};
}
name_arguments!(Topic, Group, Member, Text, Principal);

impl Argument for Secret {
    fn write(&self, key: &str, out: &mut String) {
        let _ = write!(out, " {key}={}", self.expose());
    }
    fn read(command: &'static str, key: &'static str, value: Option<&str>) -> Result<Self, CommandError> {
        Self::new(key, value.ok_or_else(|| missing(command, key))?)
            .map_err(|problem| CommandError::Name { command, problem })
    }
}

impl Argument for bool {
    fn write(&self, key: &str, out: &mut String) {
        let _ = write!(out, " {key}={self}");
    }
    fn read(command: &'static str, key: &'static str, value: Option<&str>) -> Result<Self, CommandError> {
        match value.ok_or_else(|| missing(command, key))? {
            "true" => Ok(true),
            "false" => Ok(false),
            other => Err(invalid(command, key, other, "true or false")),
        }
    }
}

impl Argument for Isolation {
    fn write(&self, key: &str, out: &mut String) {
        let _ = write!(out, " {key}={}", self.name());
    }
    fn read(command: &'static str, key: &'static str, value: Option<&str>) -> Result<Self, CommandError> {
        match value.ok_or_else(|| missing(command, key))? {
            "read_committed" => Ok(Self::ReadCommitted),
            "read_uncommitted" => Ok(Self::ReadUncommitted),
            other => Err(invalid(command, key, other, "read_committed or read_uncommitted")),
        }
    }
}

impl Argument for Outcome {
    fn write(&self, key: &str, out: &mut String) {
        let _ = write!(out, " {key}={}", self.name());
    }
    fn read(command: &'static str, key: &'static str, value: Option<&str>) -> Result<Self, CommandError> {
        match value.ok_or_else(|| missing(command, key))? {
            "commit" => Ok(Self::Commit),
            "abort" => Ok(Self::Abort),
            other => Err(invalid(command, key, other, "commit or abort")),
        }
    }
}

/// Implements `Argument` for comma-separated lists.
macro_rules! list_arguments {
    ($($t:ty),*) => {$(
        impl Argument for Vec<$t> {
            fn write(&self, key: &str, out: &mut String) {
                let words: Vec<&str> = self.iter().map(<$t>::as_str).collect();
                let _ = write!(out, " {key}={}", words.join(","));
            }
            fn read(command: &'static str, key: &'static str, value: Option<&str>) -> Result<Self, CommandError> {
                let value = value.ok_or_else(|| missing(command, key))?;
                let words = value.split(',').filter(|word| !word.is_empty());
                words.map(<$t>::new).collect::<Result<_, _>>().map_err(|problem| CommandError::Name { command, problem })
            }
        }
    )*};
}
list_arguments!(Text, Topic);

impl Argument for Vec<u32> {
    fn write(&self, key: &str, out: &mut String) {
        let words: Vec<String> = self.iter().map(u32::to_string).collect();
        let _ = write!(out, " {key}={}", words.join(","));
    }
    fn read(command: &'static str, key: &'static str, value: Option<&str>) -> Result<Self, CommandError> {
        let value = value.ok_or_else(|| missing(command, key))?;
        value.split(',').map(|word| u32::read(command, key, Some(word))).collect()
    }
}

impl<T: Argument> Argument for Option<T> {
    fn write(&self, key: &str, out: &mut String) {
        if let Some(value) = self {
            value.write(key, out);
        }
    }
    fn read(command: &'static str, key: &'static str, value: Option<&str>) -> Result<Self, CommandError> {
        value.map(|value| T::read(command, key, Some(value))).transpose()
    }
}

/// A record value. It is the last argument and extends to the end of the command. The broker trims surrounding
/// whitespace.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Message(pub String);

impl Argument for Message {
    fn write(&self, key: &str, out: &mut String) {
        let _ = write!(out, " {key}={}", self.0);
    }
    fn read(command: &'static str, key: &'static str, value: Option<&str>) -> Result<Self, CommandError> {
        value.map(|value| Self(value.to_owned())).ok_or_else(|| missing(command, key))
    }
}

/// Arbitrary text, percent-encoded on the wire.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Escaped(pub String);

/// The ASCII characters to percent-encode. Non-ASCII characters are always encoded.
const SPECIAL: AsciiSet =
    CONTROLS.add(b' ').add(b'%').add(b'=').add(b'"').add(b'\'').add(b'`').add(b',').add(b'[').add(b']');

impl Argument for Escaped {
    fn write(&self, key: &str, out: &mut String) {
        let _ = write!(out, " {key}={}", utf8_percent_encode(&self.0, &SPECIAL));
    }
    fn read(command: &'static str, key: &'static str, value: Option<&str>) -> Result<Self, CommandError> {
        let value = value.ok_or_else(|| missing(command, key))?;
        let text =
            percent_decode_str(value).decode_utf8().map_err(|_| invalid(command, key, value, "escaped UTF-8"))?;
        Ok(Self(text.into_owned()))
    }
}

/// Pairs of topic id and partition, encoded as `1:0,1:1,2:0`. An empty list is `-`, because an empty value counts as
/// missing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Partitions(pub Vec<(u64, u32)>);

impl Argument for Partitions {
    fn write(&self, key: &str, out: &mut String) {
        let _ = write!(out, " {key}={}", if self.0.is_empty() { "-" } else { "" });
        for (i, (topic, partition)) in self.0.iter().enumerate() {
            let _ = write!(out, "{}{topic}:{partition}", if i == 0 { "" } else { "," });
        }
    }
    fn read(command: &'static str, key: &'static str, value: Option<&str>) -> Result<Self, CommandError> {
        let value = value.ok_or_else(|| missing(command, key))?;
        if value == "-" {
            return Ok(Self(Vec::new()));
        }

        let entry = |entry: &str| {
            let (topic, partition) = entry.split_once(':')?;
            Some((number("topic", topic).ok()?, number("partition", partition).ok()?))
        };
        let entries = value.split(',').map(entry).collect::<Option<_>>();
        entries.map(Self).ok_or_else(|| invalid(command, key, value, "<topic id>:<partition>,… or -"))
    }
}

/// The offsets of a batch commit, as pairs of partition and next offset to read. They are encoded without spaces:
/// `P0:5,P1:2`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Commits(pub Vec<(u32, u64)>);

/// The pairs are the last argument and have no key.
impl Argument for Commits {
    fn write(&self, _key: &str, out: &mut String) {
        for (i, (partition, offset)) in self.0.iter().enumerate() {
            let _ = write!(out, "{}P{partition}:{offset}", if i == 0 { ' ' } else { ',' });
        }
    }

    fn read(_command: &'static str, _key: &'static str, words: Option<&str>) -> Result<Self, CommandError> {
        let entry = |entry: &str| {
            let (partition, offset) = entry.strip_prefix('P')?.split_once(':')?;
            Some((number("partition", partition).ok()?, number("offset", offset).ok()?))
        };
        // Like the broker, take the pairs from the command's last space-separated word, so `P0:1, P1:2` yields only
        // `P1:2`.
        let word = words.and_then(|words| words.split_whitespace().next_back()).unwrap_or_default();
        // Wire v2 sends the pairs in the named field `offsets`.
        let named = words.and_then(|words| words.split_whitespace().find_map(|word| word.strip_prefix("offsets=")));
        let word = named.unwrap_or(word);
        word.split(',')
            .map(|pair| entry(pair).ok_or_else(|| CommandError::Entry { entry: excerpt(pair) }))
            .collect::<Result<_, _>>()
            .map(Self)
    }
}

/// An argument that is sent as JSON in unpadded base64url.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Json<T>(pub T);

impl<T: Serialize + DeserializeOwned> Argument for Json<T> {
    fn write(&self, key: &str, out: &mut String) {
        out.extend([" ", key, "=", &cooperative::encode(&self.0)]);
    }
    fn read(command: &'static str, key: &'static str, value: Option<&str>) -> Result<Self, CommandError> {
        let value = cooperative::decode(key, value.unwrap_or_default());
        value.map(Self).map_err(|problem| CommandError::Argument { command, problem })
    }
}

/// One entry of a [`MultiTopicCommit`](super::MultiTopicCommit).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionOffset {
    /// The partition.
    pub partition: u32,
    /// The next offset to read.
    pub offset: u64,
}
