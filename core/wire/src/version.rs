//! The versions of the wire protocol.

use std::fmt;

use serde::{Deserialize, Serialize};

/// A version of the wire protocol. A broker speaks exactly one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "u64", into = "u64")]
pub enum WireVersion {
    /// Length-prefixed text commands.
    V1 = 1,
    /// Binary frames with request ids and checksums: see [`binary`](crate::binary).
    V2 = 2,
}

impl WireVersion {
    /// Every version, oldest first.
    pub const ALL: [Self; 2] = [Self::V1, Self::V2];
}

impl From<WireVersion> for u64 {
    fn from(version: WireVersion) -> Self {
        version as Self
    }
}

impl TryFrom<u64> for WireVersion {
    type Error = String;

    fn try_from(number: u64) -> Result<Self, String> {
        number.to_string().parse()
    }
}

impl std::str::FromStr for WireVersion {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text {
            "1" => Ok(Self::V1),
            "2" => Ok(Self::V2),
            _ => Err(format!("wire version {text:?} does not exist: use 1 or 2")),
        }
    }
}

impl fmt::Display for WireVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        u64::from(*self).fmt(f)
    }
}
