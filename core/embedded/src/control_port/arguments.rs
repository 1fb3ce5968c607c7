//! Validates a control request's arguments against its command's signature.

use std::fmt::Write as _;
use std::time::Duration;

use base64::{Engine, engine::general_purpose::STANDARD_PAD_INDIFFERENT};
use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};

use super::failure::Failure;
use crate::cluster::NewRecord;

/// The type of an argument.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// An unsigned 32-bit integer, such as a broker index, a partition or a count.
    Number,
    /// An unsigned 64-bit integer, such as an offset or a number of records.
    Large,
    /// A duration as a whole number of milliseconds.
    Millis,
    /// A string.
    Text,
    /// The path of a folder.
    Folder,
    /// A list of objects with a `value` and an optional `key`.
    Records,
}

impl Kind {
    pub(super) fn words(self) -> &'static str {
        match self {
            Self::Number => "a whole number from 0 to 4294967295",
            Self::Large => "a whole number from 0",
            Self::Millis => "a whole number of milliseconds",
            Self::Text => "a text",
            Self::Folder => "the path of a folder",
            Self::Records => {
                "a list of objects with \"value\" or \"value_base64\", and optionally \"key\" or \"key_base64\""
            }
        }
    }

    fn fits(self, value: &Value) -> bool {
        match self {
            Self::Number => value.as_u64().is_some_and(|number| u32::try_from(number).is_ok()),
            Self::Large | Self::Millis => value.is_u64(),
            Self::Text | Self::Folder => value.is_string(),
            Self::Records => value.is_array(),
        }
    }
}

/// An argument of a command.
#[derive(Debug)]
pub struct Argument {
    /// The argument's name, which is its key in the JSON request.
    pub name: &'static str,
    /// The argument's type.
    pub kind: Kind,
    /// A description of the default, or empty if the argument is required.
    pub otherwise: &'static str,
}

impl Argument {
    /// Whether the argument may be omitted.
    pub fn is_optional(&self) -> bool {
        !self.otherwise.is_empty()
    }

    /// Returns the argument's default value, if it has one and that is a number.
    pub fn default(&self) -> Option<u64> {
        self.otherwise.parse().ok()
    }
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Signature {
    pub(super) name: &'static str,
    pub(super) arguments: &'static [Argument],
}

/// Creates an error that states the problem and lists the command's arguments.
fn bad_argument(command: Signature, problem: &str) -> Failure {
    let mut message = format!("{problem}; ");
    if command.arguments.is_empty() {
        let _ = write!(message, "{} has no arguments", command.name);
    } else {
        let list: Vec<String> = command
            .arguments
            .iter()
            .map(|Argument { name, kind, otherwise }| {
                let optional = if otherwise.is_empty() { String::new() } else { format!(", default: {otherwise}") };
                format!("{name} ({}{optional})", kind.words())
            })
            .collect();
        let _ = write!(message, "the arguments of {} are: {}", command.name, list.join(", "));
    }
    Failure::new("bad_argument", message)
}

/// A request's validated arguments: all are known and correctly typed, and none of the required ones is missing.
#[derive(Debug)]
pub(super) struct Arguments {
    command: Signature,
    values: Map<String, Value>,
}

impl Arguments {
    /// Validates the arguments. `null` is the same as omitting one.
    pub(super) fn read(command: Signature, mut values: Map<String, Value>) -> Result<Self, Failure> {
        values.retain(|_, value| !value.is_null());
        for name in values.keys() {
            if !command.arguments.iter().any(|argument| argument.name == name) {
                return Err(bad_argument(command, &format!("unknown argument {name:?}")));
            }
        }

        for Argument { name, kind, otherwise } in command.arguments {
            match values.get(*name) {
                Some(value) if !kind.fits(value) => {
                    let mut args = value.to_string();
                    if args.len() > 100 {
                        args = format!("{}…", args.chars().take(100).collect::<String>());
                    }
                    return Err(bad_argument(command, &format!("{name:?} must be {}, not {args}", kind.words())));
                }
                None if otherwise.is_empty() => return Err(bad_argument(command, &format!("{name:?} is missing"))),
                _ => {}
            }
        }
        Ok(Self { command, values })
    }

    /// Returns an optional argument.
    pub(super) fn optional<T: DeserializeOwned>(&self, name: &str) -> Result<Option<T>, Failure> {
        let Some(value) = self.values.get(name) else { return Ok(None) };
        let read = serde_json::from_value(value.clone());
        read.map(Some).map_err(|error| bad_argument(self.command, &format!("{name:?}: {error}")))
    }

    /// Returns a required argument.
    pub(super) fn get<T: DeserializeOwned>(&self, name: &str) -> Result<T, Failure> {
        self.optional(name)?.ok_or_else(|| bad_argument(self.command, &format!("{name:?} is missing")))
    }

    pub(super) fn text(&self, name: &str) -> Result<String, Failure> {
        self.get(name)
    }

    pub(super) fn millis(&self, name: &str) -> Result<Duration, Failure> {
        self.get(name).map(Duration::from_millis)
    }

    pub(super) fn records(&self, name: &str) -> Result<Vec<NewRecord>, Failure> {
        let list = self.values.get(name).and_then(Value::as_array).map_or(&[][..], Vec::as_slice);
        let read = list.iter().enumerate().map(|(i, value)| {
            let failed = |problem: String| bad_argument(self.command, &format!("record {i} {problem}"));
            let fields = value.as_object().ok_or_else(|| failed("is not an object".to_owned()))?;
            let known = ["key", "key_base64", "value", "value_base64"];
            if let Some(name) = fields.keys().find(|name| !known.contains(&name.as_str())) {
                return Err(failed(format!("has an unknown field {name:?}")));
            }
            let key = bytes_of(fields, "key").map_err(failed)?;
            let value = bytes_of(fields, "value").map_err(failed)?;
            let value = value.ok_or_else(|| failed("has no value".to_owned()))?;
            Ok(NewRecord { key: key.unwrap_or_default(), value })
        });
        read.collect()
    }
}

/// Returns the bytes of a record field, which is given either as text under `name` or as base64 under `<name>_base64`.
fn bytes_of(fields: &Map<String, Value>, name: &str) -> Result<Option<Bytes>, String> {
    let encoded = format!("{name}_base64");
    let args = |name: &str| fields.get(name).filter(|value| !value.is_null());
    match (args(name), args(&encoded)) {
        (None, None) => Ok(None),
        (Some(_), Some(_)) => Err(format!("has both {name:?} and {encoded:?}")),
        (Some(Value::String(text)), None) => Ok(Some(Bytes::from(text.clone()))),
        (None, Some(Value::String(text))) => match STANDARD_PAD_INDIFFERENT.decode(text) {
            Ok(bytes) => Ok(Some(bytes.into())),
            Err(_) => Err(format!("has {encoded:?}, which is not base64")),
        },
        (Some(_), None) => Err(format!("has {name:?}, which is not a string")),
        (None, Some(_)) => Err(format!("has {encoded:?}, which is not a string")),
    }
}
