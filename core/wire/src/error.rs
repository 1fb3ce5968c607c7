//! Errors as the broker sends them: `ERROR: code [class=… retryable=…] k=v …`.

use std::borrow::Cow;
use std::fmt;

use crate::address;
use crate::fields::{FieldError, Fields, number, quote, word};
use crate::redaction::{HIDDEN, SECRETS, redact_tokens};

/// The category that a broker assigns to an error. A Wire v1 broker sends it only if the feature `structured_errors_v1`
/// was negotiated.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum ErrorClass {
    /// No permission, or no valid credentials.
    Authorization,
    /// A broker or one of its services is down or not ready yet.
    Availability,
    /// The request conflicts with stored state.
    Conflict,
    /// The member or its generation is not the current one.
    Fencing,
    /// An internal or unclassified broker error.
    Internal,
    /// The named resource does not exist.
    NotFound,
    /// The request must go to another broker.
    Routing,
    /// The request is invalid.
    Validation,
}

impl ErrorClass {
    /// All classes, in the order of their names.
    pub const ALL: [Self; 8] = [
        Self::Authorization,
        Self::Availability,
        Self::Conflict,
        Self::Fencing,
        Self::Internal,
        Self::NotFound,
        Self::Routing,
        Self::Validation,
    ];

    /// The class's name on the wire.
    pub fn name(self) -> &'static str {
        match self {
            Self::Authorization => "authorization",
            Self::Availability => "availability",
            Self::Conflict => "conflict",
            Self::Fencing => "fencing",
            Self::Internal => "internal",
            Self::NotFound => "not_found",
            Self::Routing => "routing",
            Self::Validation => "validation",
        }
    }

    fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|class| class.name() == name)
    }
}

/// An `ERROR:` reply.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BrokerError {
    /// The broker's code, as sent: `GEN_MISMATCH`, `topic_not_found`, ….
    pub code: String,
    /// The class, if the broker sent one. Some codes have none even with `structured_errors_v1`.
    pub class: Option<ErrorClass>,
    /// The broker's retryable flag. It is wrong for some codes, so prefer [`meaning`](Self::meaning).
    pub retryable: Option<bool>,
    /// The `key=value` fields other than `class` and `retryable`, in order.
    pub fields: Vec<(String, String)>,
    /// Words without a key, in order (in `NOT_LEADER LEADER_IS host:port`, the two after the code).
    pub words: Vec<String>,
}

/// The classification of a broker error, which determines how a client reacts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Meaning {
    /// Another broker is the coordinator. Holds its host (IPv6 without brackets) and port, if reported.
    NotCoordinator(Option<(String, u16)>),
    /// Another broker leads the partition. Holds its `host:port` (IPv6 in brackets), if reported.
    NotLeader(Option<String>),
    /// The group has moved on to another generation.
    GenerationMismatch {
        /// The generation the group is at.
        current: u64,
    },
    /// The member must rejoin: the group doesn't know it, its member epoch or the group's registration epoch is
    /// outdated, or a generation mismatch does not name the current generation.
    MemberNotFound,
    /// The broker doesn't know this group.
    GroupNotFound,
    /// The broker doesn't know this topic.
    TopicNotFound,
    /// The group is bound to a different topic.
    OtherTopic {
        /// The topic that the group is bound to.
        expected: String,
    },
    /// The partition isn't assigned to this member, or the request's member epoch or cooperative fencing token is
    /// stale.
    NotOwner,
    /// The offset is below the committed offset.
    OffsetRegression,
    /// The offset is outside the retained range.
    OutOfRange {
        /// The earliest retained offset.
        earliest: u64,
        /// The end offset of the log.
        latest: u64,
    },
    /// The reply would have been over the frame limit. The client should ask for fewer records.
    ReplyTooLarge,
    /// The broker has reached its limit on open streams. The client should fetch with CONSUME instead.
    NoStreamLeft,
    /// A producer with the same transactional id has started a newer epoch.
    ProducerFenced,
    /// Wrong or missing credentials.
    Unauthenticated,
    /// The principal lacks permission.
    Unauthorized,
    /// The broker doesn't have this command, version or feature.
    Unsupported,
    /// The group uses a different group protocol than the request.
    OtherProtocol,
    /// A temporary failure; a retry may succeed.
    Transient,
    /// Any error that no other variant covers, such as an invalid request, a transaction commit that a retry cannot
    /// fix, or an unknown code that is not flagged as retryable.
    Permanent,
}

/// Codes that are retryable regardless of `retryable=`. Typically a leader or coordinator is changing, a broker is
/// starting, replication failed, or a forwarded request got no response.
const TRANSIENT: [&str; 29] = [
    "consumer_metadata_recovering",
    "insufficient_in_sync_replicas",
    "join_group_failed",
    "partition_recovery_pending",
    "replication_unavailable",
    "request_timeout",
    "topic_lifecycle_pending",
    "topic_materialization_pending",
    "unstable_offset_commit",
    "raft_apply_failed",
    "raft_batch_apply_failed",
    "offset_sync_failed",
    "register_group_failed",
    "find_coordinator_failed",
    "forward_to_coordinator_failed",
    "forward_to_leader_failed",
    "forward_to_partition_leader_failed",
    "cluster_metadata_unavailable",
    "cluster_not_available",
    "coordinator_not_available",
    "fsm_not_available",
    "leader_not_found",
    "no_raft_leader",
    "offset_manager_not_available",
    "request_cancelled",
    "router_not_available",
    "transaction_abort_failed",
    "transaction_commit_failed",
    "transaction_sync_failed",
];

/// Codes for a commit whose replication failed, and whose outcome is unknown: the next Raft leader may still find the
/// commit in its log and apply it.
const UNDECIDED: [&str; 3] = ["raft_apply_failed", "raft_batch_apply_failed", "offset_sync_failed"];

/// Codes for a request that the broker will never accept.
const INVALID_REQUEST: [&str; 5] =
    ["invalid_batch", "fetch_batch_too_large", "invalid_wait_ms", "fetch_wait_too_large", "invalid_subscription"];

/// A `coordinator_error` whose `reason` contains one of these texts is retryable, although the broker flags it as
/// permanent: a member is joining or leaving, or the coordinator is moving. Nothing was stored.
const TRANSIENT_REASONS: [&str; 4] = [
    "lifecycle update in progress",
    "origin is not the current coordinator",
    "resolve durable consumer offset partition",
    "consumer offset topic is unavailable",
];

/// Like [`TRANSIENT_REASONS`], for a failed write that may have been stored anyway. The first text is a cluster's. The
/// second is a standalone broker's, which is low on disk or shutting down.
const FAILED_WRITE_REASONS: [&str; 2] = ["consumer offset append failed", "sync publish failed"];

/// The maximum number of words (bare words and `key=value` fields) kept after an error's code. Brokers send fewer than
/// ten; the limit bounds the memory that a malicious reply can use.
pub(crate) const MAX_WORDS: usize = 64;

/// The maximum number of bytes kept per word of an error. It exceeds `MAX_DISPLAY_LENGTH`, so that a credential that
/// the broker quotes is kept whole and can be recognised for redaction.
pub(crate) const MAX_WORD_LENGTH: usize = 16 << 10;
const MAX_DISPLAY_LENGTH: usize = 4 << 10;

/// The length after which an error's text omits its remaining words and fields.
const MAX_TEXT_LENGTH: usize = 2 * MAX_DISPLAY_LENGTH;

/// Truncates part of a received error and redacts the secret fields in it, before it is stored in a `BrokerError`.
pub(crate) fn sanitize(word: &str) -> String {
    redact_tokens(&word[..word.floor_char_boundary(MAX_WORD_LENGTH)])
}

/// Truncates a word for display.
fn cut(word: &str) -> &str {
    &word[..word.floor_char_boundary(MAX_DISPLAY_LENGTH)]
}

/// Truncates a word and escapes its control characters, so that it is safe to print to a terminal.
pub(crate) fn printable(word: &str) -> Cow<'_, str> {
    let word = cut(word);
    if !word.contains(char::is_control) {
        return word.into();
    }
    let escaped = |c: char| if c.is_control() { c.escape_default().to_string() } else { c.to_string() };
    word.chars().map(escaped).collect::<String>().into()
}

impl BrokerError {
    /// The prefix of an error in text form, as Wire v1 sends it.
    pub const PREFIX: &'static str = "ERROR:";

    /// Creates an error with only a code.
    pub fn new(code: impl Into<String>) -> Self {
        Self { code: code.into(), class: None, retryable: None, fields: Vec::new(), words: Vec::new() }
    }

    /// Adds a field.
    #[must_use]
    pub fn with(mut self, key: &str, value: impl fmt::Display) -> Self {
        self.fields.push((key.to_owned(), value.to_string()));
        self
    }

    /// Parses an `ERROR:` reply. Returns `None` if the text lacks that prefix, and `Some(Err(_))` if the rest is
    /// malformed.
    pub fn parse(text: &str) -> Option<Result<Self, FieldError>> {
        let rest = text.strip_prefix(Self::PREFIX)?.trim_start();
        Some(Self::parse_from(text, text.len() - rest.len()))
    }

    pub(crate) fn parse_from(text: &str, start: usize) -> Result<Self, FieldError> {
        let code = text[start..].split(char::is_whitespace).next().unwrap_or_default();
        if code.is_empty() {
            return Err(FieldError::Missing("code"));
        }

        let mut error = Self::new(sanitize(code));
        for word in Fields::first_words(text, start + code.len(), MAX_WORDS)? {
            match word {
                (None, word) => error.words.push(sanitize(&word)),
                (Some("class"), name) if error.class.is_none() && ErrorClass::from_name(&name).is_some() => {
                    error.class = ErrorClass::from_name(&name);
                }
                (Some("retryable"), value) if error.retryable.is_none() && matches!(&*value, "true" | "false") => {
                    error.retryable = Some(value == "true");
                }
                (Some(key), value) => error.push_received(key, &value),
            }
        }
        Ok(error)
    }

    /// Adds a field that came from a broker, after truncating it and redacting any secret values.
    pub(crate) fn push_received(&mut self, key: &str, value: &str) {
        let value = if SECRETS.contains(&key) { HIDDEN.to_owned() } else { sanitize(value) };
        self.fields.push((sanitize(key), value));
    }

    /// Returns the value of the first field with this key.
    pub fn field(&self, key: &str) -> Option<&str> {
        self.fields.iter().find(|(k, _)| k == key).map(|(_, v)| v.as_str())
    }

    fn number(&self, key: &str) -> Option<u64> {
        self.field(key).and_then(|v| number(key, v).ok())
    }

    /// For an offset regression, returns the partition and its committed offset if the broker reported them.
    pub fn regression(&self) -> Option<(u32, u64)> {
        let reason = self.field("reason").filter(|reason| reason.contains("offset regression"))?;
        let number = |key| reason.split([' ', ':']).find_map(|word| word.strip_prefix(key)?.parse::<u64>().ok());
        let partition = u32::try_from(number("partition=")?).ok()?;
        let current = number("current=")?;
        Some((partition, current))
    }

    /// Whether the request may take effect despite the error, because it timed out, or its log write or replication
    /// failed without a known outcome.
    pub fn is_undecided(&self) -> bool {
        let may_be_stored = match self.code.as_str() {
            "coordinator_error" => self.has_reason(&FAILED_WRITE_REASONS),
            "request_timeout" => self.field("outcome") != Some("not_accepted"),
            "insufficient_in_sync_replicas" | "replication_unavailable" => true,
            code => UNDECIDED.contains(&code),
        };
        may_be_stored && self.meaning() == Meaning::Transient
    }

    /// Whether the error is known to mean that the request itself is invalid, so that a retry is certain to fail. This
    /// is narrower than [`Meaning::Permanent`], which also covers unknown codes that may be temporary.
    pub fn is_invalid_request(&self) -> bool {
        let is_registration_mismatch = self.code == "register_group_failed" && self.reason().contains("mismatch");
        is_registration_mismatch || INVALID_REQUEST.iter().any(|code| self.is_or_wraps(code))
    }

    /// Whether the request failed because a transaction is in the middle of committing an offset for the partition.
    /// Other partitions are not affected.
    pub fn is_unstable_offset(&self) -> bool {
        self.is_or_wraps("unstable_offset_commit")
    }

    /// Whether the broker's copy of a partition is recovering. Other partitions are not affected.
    pub fn is_partition_recovering(&self) -> bool {
        self.code == "partition_recovery_pending"
    }

    /// Whether the principal's quota is used up for now. The broker has not begun to execute the request.
    pub fn is_throttled(&self) -> bool {
        self.code == "principal_quota_exceeded" && !self.is_larger_than_quota()
    }

    /// Whether a [throttled](Self::is_throttled) request lacks the quota's bytes, so that a smaller one may succeed now.
    pub fn lacks_quota_bytes(&self) -> bool {
        self.is_throttled() && self.field("limit") == Some("request_bytes")
    }

    /// Whether a request is [throttled](Self::is_throttled) because the principal has too many others in flight.
    pub fn exceeds_quota_in_flight(&self) -> bool {
        self.is_throttled() && self.field("limit") == Some("inflight")
    }

    /// Whether the request is larger than all the bytes that the principal's quota allows in a second, so that only a
    /// smaller one can succeed.
    pub fn is_larger_than_quota(&self) -> bool {
        self.code == "principal_quota_exceeded" && self.field("limit") == Some("request_too_large")
    }

    /// Whether the broker doesn't know the requested partition.
    pub fn is_partition_not_found(&self) -> bool {
        self.is_or_wraps("partition_not_found")
    }

    /// Whether the group accepts only members that use the cooperative protocol.
    pub fn requires_cooperative_protocol(&self) -> bool {
        self.is_or_wraps("cooperative_protocol_required")
    }

    /// Whether the error has this code, or names it in its `reason` field. A broker that forwards a request reports the
    /// other broker's code there.
    fn is_or_wraps(&self, code: &str) -> bool {
        self.code == code || self.reason().split([' ', ':']).any(|word| word == code)
    }

    fn has_reason(&self, texts: &[&str]) -> bool {
        texts.iter().any(|text| self.reason().contains(text))
    }

    fn reason(&self) -> &str {
        self.field("reason").unwrap_or_default()
    }

    /// Classifies the error. The text of the `reason` field takes precedence over the code, and the code over the
    /// `retryable` flag.
    pub fn meaning(&self) -> Meaning {
        let reason = self.reason();
        if reason.contains("offset regression") {
            return Meaning::OffsetRegression;
        }
        if reason.starts_with("producer fenced") || reason.starts_with("producer epoch not initialized") {
            return Self::fenced(reason);
        }
        self.root_cause().as_ref().unwrap_or(self).leaf_meaning()
    }

    /// Returns the innermost error that a transaction error wraps. Each broker on the way puts the previous one's error
    /// in its `reason`.
    ///
    /// It is `None` if the transaction is already committing or aborting: a retry then completes the transaction,
    /// whatever the inner error.
    pub fn root_cause(&self) -> Option<Self> {
        std::iter::successors(self.wrapped(), Self::wrapped).last()
    }

    fn wrapped(&self) -> Option<Self> {
        let is_decided = matches!(self.field("state"), Some("committing" | "prepare_commit" | "prepare_abort"));
        if is_decided || !self.code.starts_with("transaction_") {
            return None;
        }
        Self::parse(self.reason())?.ok()
    }

    /// Classifies a producer epoch mismatch. The producer is fenced, unless the broker's epoch is lower than the
    /// request's: that happens just after a broker restart, and is retryable.
    fn fenced(reason: &str) -> Meaning {
        let epoch = |key| reason.split(' ').find_map(|word| word.strip_prefix(key)?.parse::<i64>().ok());
        match (epoch("current_epoch="), epoch("requested_epoch=")) {
            (Some(current), Some(requested)) if current < requested => Meaning::Transient,
            _ => Meaning::ProducerFenced,
        }
    }

    /// Classifies this error without looking for another broker's error nested in its `reason`.
    fn leaf_meaning(&self) -> Meaning {
        let reason = self.reason();
        match self.code.as_str() {
            "NOT_COORDINATOR" => Meaning::NotCoordinator(self.coordinator()),
            "NOT_LEADER" | "NOT_PARTITION_LEADER" => {
                Meaning::NotLeader(self.leader().map(|leader| address::endpoint(leader).into_owned()))
            }
            "GEN_MISMATCH" => match self.number("current") {
                Some(current) => Meaning::GenerationMismatch { current },
                None => Meaning::MemberNotFound,
            },
            // A member with a fenced epoch must rejoin, just like an unknown member.
            "member_not_found" | "FENCED_EPOCH" | "group_epoch_mismatch" => Meaning::MemberNotFound,
            "group_not_found" => Meaning::GroupNotFound,
            "topic_not_found" => Meaning::TopicNotFound,
            "topic_not_assigned_to_group" => {
                Meaning::OtherTopic { expected: self.field("expected").unwrap_or_default().to_owned() }
            }
            "NOT_OWNER" | "STALE_EPOCH" => Meaning::NotOwner,
            "producer_fenced" | "stale_producer_epoch" => Meaning::ProducerFenced,
            // A failed transaction commit is retryable if it could not be forwarded to another broker. Otherwise it is
            // permanent if the transaction is still open, or if the reason mentions "idempotency": its records then
            // have wrong sequence numbers, which no retry can fix.
            "transaction_commit_failed" if reason.starts_with("failed to forward request") => Meaning::Transient,
            "transaction_commit_failed" if self.field("state") == Some("open") || reason.contains("idempotency") => {
                Meaning::Permanent
            }
            "offset_regression" => Meaning::OffsetRegression,
            "OFFSET_OUT_OF_RANGE" => Meaning::OutOfRange {
                earliest: self.number("earliest").unwrap_or(0),
                latest: self.number("latest").unwrap_or(0),
            },
            "authentication_failed" | "authentication_required" => Meaning::Unauthenticated,
            "NOT_AUTHORIZED_FOR_OPERATION" | "NOT_AUTHORIZED_FOR_TOPIC" | "NOT_AUTHORIZED_FOR_PARTITION" => {
                Meaning::Unauthorized
            }
            "UNSUPPORTED_FEATURE" | "UNSUPPORTED_PROTOCOL_VERSION" | "unknown_command" | "cooperative_not_enabled" => {
                Meaning::Unsupported
            }
            "group_protocol_mismatch" => Meaning::OtherProtocol,
            "group_status_failed" if reason.ends_with("not found") => Meaning::GroupNotFound,
            "group_status_failed" if self.is_or_wraps("consumer_metadata_recovering") => Meaning::Transient,
            "command_failed" if reason.contains("exceeds maximum") || reason.starts_with("failed to encode batch") => {
                Meaning::ReplyTooLarge
            }
            "command_failed" if reason.starts_with("maximum connections") => Meaning::NoStreamLeft,
            "command_failed" if reason.ends_with("does not exist") && reason.starts_with("topic '") => {
                Meaning::TopicNotFound
            }
            _ if self.is_or_wraps("cooperative_fenced") => Meaning::NotOwner,
            _ if self.requires_cooperative_protocol() => Meaning::OtherProtocol,
            _ if self.is_invalid_request() => Meaning::Permanent,
            "coordinator_error" if self.has_reason(&TRANSIENT_REASONS) => Meaning::Transient,
            "coordinator_error" if self.has_reason(&FAILED_WRITE_REASONS) => Meaning::Transient,
            code if TRANSIENT.contains(&code) => Meaning::Transient,
            _ => match (self.retryable, self.class) {
                (Some(true), _) | (None, Some(ErrorClass::Availability)) => Meaning::Transient,
                _ => Meaning::Permanent,
            },
        }
    }

    /// Returns the host and port that a `NOT_COORDINATOR` error names, if both are valid.
    fn coordinator(&self) -> Option<(String, u16)> {
        let host = address::host(self.field("host")?)?;
        let port = u16::try_from(self.number("port")?).ok()?;
        (port != 0).then(|| (host.to_owned(), port))
    }

    /// The address in either form of a leader redirect: `LEADER_IS host:port` or `leader=host:port`.
    fn leader(&self) -> Option<&str> {
        let positional = self.words.iter().position(|w| w == "LEADER_IS").and_then(|i| self.words.get(i + 1));
        positional.map(String::as_str).or_else(|| self.field("leader")).filter(|address| !address.is_empty())
    }
}

/// Formats the error as Wire v1 sends it. A value with whitespace or special characters is quoted.
impl fmt::Display for BrokerError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", Self::PREFIX, printable(&self.code))?;
        if let Some(class) = self.class {
            write!(f, " class={}", class.name())?;
        }
        if let Some(retryable) = self.retryable {
            write!(f, " retryable={retryable}")?;
        }

        let words = self.words.iter().map(|word| printable(word).into_owned());
        let fields = self.fields.iter().map(|(key, value)| {
            // Like the broker, always quote `entry`, the field with the rejected `P<partition>:<offset>` of a batch
            // commit.
            let value = if key == "entry" { quote(cut(value)).into() } else { word(cut(value)) };
            format!("{}={value}", printable(key))
        });
        let mut length = 0;
        for part in words.chain(fields) {
            if length > MAX_TEXT_LENGTH {
                return f.write_str(" …");
            }
            write!(f, " {part}")?;
            length += part.len();
        }
        Ok(())
    }
}

impl std::error::Error for BrokerError {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn display_truncates_and_escapes_a_malicious_error() {
        let long = "x".repeat(1 << 20);
        let error = parse(&format!("ERROR: \x1b[2J{long} \x07{long} k\x1b{long}=\x1b{long} reason=\"\x1b[31m{long}\""));
        let message = error.to_string();
        assert!(message.starts_with("ERROR: \\u{1b}[2Jx") && !message.contains(char::is_control), "{message:.100}");
        assert!(message.len() < 30_000, "{} bytes", message.len());
        assert!(error.field("reason").is_some_and(|reason| reason.starts_with("\x1b[31mx")));
    }

    fn parse(text: &str) -> BrokerError {
        BrokerError::parse(text).expect("an ERROR: text").expect("readable")
    }

    #[test]
    fn a_structured_error_gives_code_class_retryable_and_fields() {
        let error = parse("ERROR: member_not_found class=fencing retryable=false member=zz-1 group=g");
        assert_eq!(error.code, "member_not_found");
        assert_eq!(error.class, Some(ErrorClass::Fencing));
        assert_eq!(error.retryable, Some(false));
        assert_eq!(error.field("member"), Some("zz-1"));
        assert_eq!(error.meaning(), Meaning::MemberNotFound);
    }

    #[test]
    fn both_redirect_forms_and_the_ones_without_an_address_are_read() {
        let leader = |text| parse(text).meaning();
        assert_eq!(
            leader("ERROR: NOT_LEADER LEADER_IS 10.0.0.1:9000"),
            Meaning::NotLeader(Some("10.0.0.1:9000".into()))
        );
        assert_eq!(leader("ERROR: NOT_LEADER leader=h:1"), Meaning::NotLeader(Some("h:1".into())));
        assert_eq!(leader("ERROR: NOT_LEADER"), Meaning::NotLeader(None));
        assert_eq!(leader("ERROR: NOT_LEADER LEADER_IS"), Meaning::NotLeader(None));
        assert_eq!(leader("ERROR: NOT_LEADER leader="), Meaning::NotLeader(None));
        assert_eq!(leader("ERROR: NOT_PARTITION_LEADER leader=h:1"), Meaning::NotLeader(Some("h:1".into())));
        assert_eq!(
            leader("ERROR: NOT_COORDINATOR host=h port=9000"),
            Meaning::NotCoordinator(Some(("h".into(), 9000)))
        );
        for without in [
            "ERROR: NOT_COORDINATOR",
            "ERROR: NOT_COORDINATOR host=h port=0",
            "ERROR: NOT_COORDINATOR host= port=1",
            "ERROR: NOT_COORDINATOR host=h port=65536",
        ] {
            assert_eq!(leader(without), Meaning::NotCoordinator(None), "{without}");
        }
        let last_port = Meaning::NotCoordinator(Some(("h".into(), 65535)));
        assert_eq!(leader("ERROR: NOT_COORDINATOR host=h port=65535"), last_port);
    }

    #[test]
    fn redirects_to_an_ipv6_address_keep_host_and_port_however_it_is_written() {
        for address in ["[::1]:9000", "::1:9000"] {
            for text in ["NOT_LEADER LEADER_IS", "NOT_LEADER leader=", "NOT_PARTITION_LEADER leader="] {
                let text = format!("ERROR: {text}{}{address}", if text.ends_with('=') { "" } else { " " });
                assert_eq!(parse(&text).meaning(), Meaning::NotLeader(Some("[::1]:9000".into())), "{text}");
            }
        }
        for host in ["[::1]", "::1"] {
            let text = format!("ERROR: NOT_COORDINATOR host={host} port=9000");
            assert_eq!(parse(&text).meaning(), Meaning::NotCoordinator(Some(("::1".into(), 9000))), "{text}");
        }
    }

    #[test]
    fn only_replication_failures_have_an_unknown_outcome() {
        for (text, is_undecided) in [
            ("raft_batch_apply_failed reason=\"leadership lost while committing log\"", true),
            ("offset_sync_failed", true),
            (
                "raft_apply_failed reason=\"offset regression for group=g topic=t partition=0: current=5 attempted=1\"",
                false,
            ),
            ("coordinator_not_available", false),
            ("coordinator_error reason=\"consumer metadata origin is not the current coordinator\"", false),
        ] {
            assert_eq!(parse(&format!("ERROR: {text}")).is_undecided(), is_undecided, "{text}");
        }
    }

    #[test]
    fn classification_prefers_the_reason_then_the_code_then_retryable() {
        assert_eq!(parse("ERROR: raft_apply_failed reason=\"offset regression for group=g topic=t partition=0: current=5 attempted=1\"").meaning(), Meaning::OffsetRegression);
        assert_eq!(
            parse("ERROR: raft_apply_failed class=internal retryable=false reason=\"no leader\"").meaning(),
            Meaning::Transient
        );
        assert_eq!(parse("ERROR: whatever class=availability retryable=true").meaning(), Meaning::Transient);
        assert_eq!(parse("ERROR: whatever class=validation retryable=false").meaning(), Meaning::Permanent);
        assert_eq!(
            parse("ERROR: command_failed reason=\"failed to stream batch: data size 17 exceeds maximum 16\"").meaning(),
            Meaning::ReplyTooLarge
        );
    }

    #[test]
    fn each_code_has_its_meaning() {
        for code in TRANSIENT {
            let error = format!("ERROR: {code} class=internal retryable=false reason=\"x\"");
            assert_eq!(parse(&error).meaning(), Meaning::Transient, "{code}");
        }
        let out_of_range = Meaning::OutOfRange { earliest: 3, latest: 9 };
        for (text, meaning) in [
            ("command_failed reason=\"maximum connections (2) reached\"", Meaning::NoStreamLeft),
            ("GEN_MISMATCH current=4", Meaning::GenerationMismatch { current: 4 }),
            ("GEN_MISMATCH", Meaning::MemberNotFound),
            ("group_status_failed reason=\"group 'g' not found\"", Meaning::GroupNotFound),
            ("group_status_failed reason=\"no answer\"", Meaning::Permanent),
            ("OFFSET_OUT_OF_RANGE requested=1 earliest=3 latest=9", out_of_range),
            ("NOT_AUTHORIZED_FOR_OPERATION command=X", Meaning::Unauthorized),
            ("NOT_AUTHORIZED_FOR_TOPIC operation=read", Meaning::Unauthorized),
            ("NOT_AUTHORIZED_FOR_PARTITION", Meaning::Unauthorized),
            ("producer_fenced transactional_id=t", Meaning::ProducerFenced),
            ("stale_producer_epoch producer=p current=1 got=0", Meaning::ProducerFenced),
            (
                "transaction_not_found reason=\"producer fenced transactional_id=t current_epoch=1\"",
                Meaning::ProducerFenced,
            ),
            ("transaction_not_found reason=\"transaction t not found\"", Meaning::Permanent),
            (
                "transaction_not_found reason=\"producer fenced transactional_id=t current_epoch=2 requested_epoch=1\"",
                Meaning::ProducerFenced,
            ),
            (
                "transaction_not_found reason=\"producer fenced transactional_id=t current_epoch=2 requested_epoch=2\"",
                Meaning::ProducerFenced,
            ),
            (
                "transaction_not_found reason=\"producer fenced transactional_id=t current_epoch=1 requested_epoch=2\"",
                Meaning::Transient,
            ),
            (
                "transaction_commit_failed state=open reason=\"ERROR: GEN_MISMATCH current=2 requested=1\"",
                Meaning::GenerationMismatch { current: 2 },
            ),
            (
                "transaction_commit_failed class=availability retryable=true state=open reason=\"topic t not found\"",
                Meaning::Permanent,
            ),
            (
                "transaction_commit_failed state=open reason=\"failed to forward request to h:1: connection refused\"",
                Meaning::Transient,
            ),
            (
                "transaction_commit_failed class=availability retryable=true state=committing reason=\"ERROR: NOT_OWNER\"",
                Meaning::Transient,
            ),
            ("transaction_commit_failed state=open reason=\"offset regression group=g\"", Meaning::OffsetRegression),
            (
                "transaction_commit_failed state=committing reason=\"x: idempotency gap for producer p\"",
                Meaning::Permanent,
            ),
            ("authentication_required command=X", Meaning::Unauthenticated),
            ("UNSUPPORTED_FEATURE features=x", Meaning::Unsupported),
            ("UNSUPPORTED_PROTOCOL_VERSION requested=7", Meaning::Unsupported),
            ("command_failed reason=\"topic 't' does not exist\"", Meaning::TopicNotFound),
            ("command_failed reason=\"file 't' does not exist\"", Meaning::Permanent),
            ("command_failed reason=\"topic 't' is odd\"", Meaning::Permanent),
            ("raft_batch_apply_failed class=internal retryable=false", Meaning::Transient),
            ("offset_sync_failed class=internal retryable=false", Meaning::Transient),
            ("register_group_failed class=internal retryable=false", Meaning::Transient),
            ("find_coordinator_failed class=internal retryable=false", Meaning::Transient),
            ("new_code class=availability", Meaning::Transient),
            ("new_code class=availability retryable=false", Meaning::Permanent),
            ("new_code class=internal retryable=true", Meaning::Transient),
            ("new_code class=of_its_own", Meaning::Permanent),
            ("new_code", Meaning::Permanent),
        ] {
            assert_eq!(parse(&format!("ERROR: {text}")).meaning(), meaning, "{text}");
        }
    }

    #[test]
    fn unknown_or_repeated_class_stays_a_field() {
        let error =
            parse("ERROR: x class=odd class=fencing class=routing retryable=maybe retryable=true retryable=false");
        assert_eq!((error.class, error.retryable), (Some(ErrorClass::Fencing), Some(true)));
        let fields: Vec<_> = error.fields.iter().map(|(key, value)| format!("{key}={value}")).collect();
        assert_eq!(fields, ["class=odd", "class=routing", "retryable=maybe", "retryable=false"]);
    }

    #[test]
    fn inter_broker_token_is_redacted() {
        for text in [
            r#"ERROR: unknown_command command="LIST internal_token=hunter2""#,
            r#"ERROR: x reason="ERROR: y command=\"LIST internal_token=hunter2\"; LIST internal_token=hunter2 a=b""#,
            "ERROR: x internal_token=hunter2",
        ] {
            let error = parse(text);
            assert!(!format!("{error:?}").contains("hunter2"), "{error:?}");
            assert!(error.to_string().contains("internal_token=<secret>"), "{error}");
        }
        assert_eq!(parse("ERROR: unknown_command command=LIST").meaning(), Meaning::Unsupported);
    }

    #[test]
    fn ownership_tokens_are_redacted() {
        use crate::reply::{Grants, Heartbeat, Reply};
        for text in [
            "ERROR: x ownership=hunter2",
            r#"ERROR: x command="BATCH_COMMIT ownerships=hunter2 group=g""#,
            r#"ERROR: x command="CONSUME ownership=hunter2"#,
            "OK cooperative=hunter2",
            "KO cooperative=hunter2",
        ] {
            let shown = format!("{:?} {:?}", Grants::parse(&text.into()), Heartbeat::parse(&text.into()));
            assert!(shown.contains(HIDDEN) && !shown.contains("hunter2"), "{shown}");
        }
    }

    #[test]
    fn word_count_is_capped() {
        let error = parse(&format!("ERROR: code{}{}", " word".repeat(40), " k=v".repeat(100_000)));
        assert_eq!((error.words.len(), error.fields.len()), (40, MAX_WORDS - 40));
    }

    #[test]
    fn the_text_of_an_error_with_many_long_fields_is_short() {
        let mut error = BrokerError::new("raft_apply_failed");
        error.fields = vec![("a".to_owned(), "b".repeat(MAX_DISPLAY_LENGTH)); MAX_WORDS];
        let text = error.to_string();
        assert!(text.len() < 3 * MAX_DISPLAY_LENGTH && text.ends_with("b …"), "{}", text.len());
    }

    #[test]
    fn parse_distinguishes_non_errors_from_malformed_errors() {
        assert!(BrokerError::parse("OK").is_none());
        assert!(BrokerError::parse("ERROR:").unwrap().is_err());
        assert!(BrokerError::parse("ERROR: x reason=\"open").unwrap().is_err());
    }

    proptest::proptest! {
        #[test]
        fn an_error_survives_the_wire(reason in ".*", current in 0u64.., retryable: Option<bool>) {
            let mut error = BrokerError::new("some_code").with("current", current).with("reason", &reason);
            error.retryable = retryable;
            error.class = retryable.map(|_| ErrorClass::Conflict);
            proptest::prop_assert_eq!(parse(&error.to_string()), error);
        }
    }
}
