//! The replies to AUTH, NEGOTIATE, PROTOCOL_INFO and HELP.

use super::{TextReply, list, ok};
use crate::fields::FieldError;

/// The reply to AUTH if the broker accepted the credentials.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Authenticated {
    /// The authenticated principal.
    pub principal: String,
}

impl TextReply for Authenticated {
    const OF: &'static str = "AUTH";
    fn from_text(text: &str) -> Result<Self, FieldError> {
        Ok(Self { principal: ok(text)?.require("principal")?.into_owned() })
    }
    fn to_text(&self) -> String {
        format!("OK principal={} authenticated=true", self.principal)
    }
}

/// The reply to NEGOTIATE.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Negotiated {
    /// The agreed protocol version.
    pub version: u32,
    /// The enabled features.
    pub enabled: Vec<String>,
    /// The requested features that the broker lacks.
    pub unsupported: Vec<String>,
}

impl TextReply for Negotiated {
    const OF: &'static str = "NEGOTIATE";
    fn from_text(text: &str) -> Result<Self, FieldError> {
        let fields = ok(text)?;
        Ok(Self {
            version: fields.number("protocol_version")?,
            enabled: list(&fields, "enabled")?,
            unsupported: list(&fields, "unsupported")?,
        })
    }
    fn to_text(&self) -> String {
        let enabled = self.enabled.join(",");
        let unsupported = self.unsupported.join(",");
        format!("OK protocol_version={} enabled={enabled} unsupported={unsupported}", self.version)
    }
}

/// A broker's versions and features.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProtocolInfo {
    /// The oldest protocol version that the broker supports.
    pub min_version: u32,
    /// The newest protocol version that the broker supports.
    pub max_version: u32,
    /// The protocol version of a connection that does not send NEGOTIATE.
    pub default_version: u32,
    /// Features that NEGOTIATE can switch on.
    pub features: Vec<String>,
    /// The error classes that the broker can report.
    pub error_classes: Vec<String>,
}

impl TextReply for ProtocolInfo {
    const OF: &'static str = "PROTOCOL_INFO";
    fn from_text(text: &str) -> Result<Self, FieldError> {
        let fields = ok(text)?;
        Ok(Self {
            min_version: fields.number("min_version")?,
            max_version: fields.number("max_version")?,
            default_version: fields.number("default_version")?,
            features: list(&fields, "features")?,
            error_classes: list(&fields, "error_classes")?,
        })
    }
    fn to_text(&self) -> String {
        format!(
            "OK protocol=cursus min_version={} max_version={} default_version={} features={} error_classes={}",
            self.min_version,
            self.max_version,
            self.default_version,
            self.features.join(","),
            self.error_classes.join(",")
        )
    }
}

/// The commands and optional features of a broker.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Capabilities {
    /// Command names.
    pub commands: Vec<String>,
    /// Optional features that are enabled.
    pub features: Vec<String>,
}

impl TextReply for Capabilities {
    const OF: &'static str = "HELP";
    fn from_text(text: &str) -> Result<Self, FieldError> {
        let fields = ok(text)?;
        Ok(Self { commands: list(&fields, "commands")?, features: list(&fields, "features")? })
    }
    fn to_text(&self) -> String {
        let label = if self.features.is_empty() { "" } else { " features=" };
        format!("OK commands={}{label}{}", self.commands.join(","), self.features.join(","))
    }
}
