//! Classifies the body of a request frame.
//!
//! The broker tries three interpretations in order: a record batch, a bare command line, and a command line in an
//! envelope, which means after a length-prefixed topic name. If none fits, the kind of failure determines the error and
//! whether the connection closes.

use cursus_wire::batch::MAGIC;

/// All command names that the broker recognises, including those that are not implemented here.
pub(crate) const COMMAND_NAMES: [&str; 54] = [
    "ALTER_TOPIC_CONFIG",
    "APPEND_STREAM",
    "AUTH",
    "BATCH_COMMIT",
    "BEGIN_TXN",
    "BROWSE_MESSAGES",
    "CATCHUP_SNAPSHOTS",
    "CLUSTER_STATUS",
    "COMMIT_OFFSET",
    "CONSUME",
    "CREATE",
    "DELETE",
    "DESCRIBE",
    "ELECT_LEADER",
    "END_TXN",
    "FETCH_OFFSET",
    "FETCH_SNAPSHOT",
    "FIND_COORDINATOR",
    "GROUP_STATUS",
    "HEARTBEAT",
    "HELP",
    "INIT_PRODUCER_ID",
    "INTERNAL_BATCH",
    "JOIN_GROUP",
    "LEAVE_GROUP",
    "LIST",
    "LIST_CLUSTER",
    "LIST_GROUPS",
    "LIST_OFFSETS",
    "LIST_SNAPSHOTS",
    "METADATA",
    "NEGOTIATE",
    "PROTOCOL_INFO",
    "PUBLISH",
    "RAFT_APPLY",
    "READ_SNAPSHOT",
    "READ_STREAM",
    "REGISTER_GROUP",
    "REPLICATE_MESSAGE",
    "REPLICATE_SNAPSHOT",
    "SAVE_SNAPSHOT",
    "SEND_OFFSETS_TO_TXN",
    "STREAM",
    "STREAM_VERSION",
    "SUBSCRIBE",
    "SYNC_GROUP",
    "TRUNCATE",
    "TXN_PUBLISH",
    "TXN_STATUS",
    "UNSUBSCRIBE",
    // Not real commands: fault injection and the request log use these names for requests that are not a valid command.
    BATCH,
    MALFORMED,
    UNDECODABLE,
    UNKNOWN,
];

/// The entries of [`COMMAND_NAMES`] that a Wire v1 broker does not know.
const V2_ONLY: [&str; 3] = ["ALTER_TOPIC_CONFIG", "BROWSE_MESSAGES", "TRUNCATE"];

/// The name that fault injection and the request log use for a producer's record batch.
pub(crate) const BATCH: &str = "BATCH";
/// The name that fault injection and the request log use for a request that starts with a length-prefixed topic name,
/// but has no known command after it.
pub(crate) const MALFORMED: &str = "MALFORMED";
/// The name that fault injection and the request log use for a request that starts with neither a known command nor a
/// length-prefixed topic name.
pub(crate) const UNDECODABLE: &str = "UNDECODABLE";
/// The name that fault injection and the request log use for a known command with invalid syntax.
pub(crate) const UNKNOWN: &str = "UNKNOWN";

/// The commands that are valid without arguments. Of these, only LIST_OFFSETS and NEGOTIATE also accept arguments.
const WITHOUT_ARGUMENTS: [&str; 8] =
    ["CLUSTER_STATUS", "HELP", "LIST", "LIST_CLUSTER", "LIST_GROUPS", "LIST_OFFSETS", "NEGOTIATE", "PROTOCOL_INFO"];

/// A classified request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Incoming<'a> {
    /// A batch of records to append.
    Batch,
    /// A command's name and argument text.
    Command(&'static str, &'a [u8]),
    /// A known command with invalid syntax, which the broker reports as unknown. The connection stays open.
    Unknown(&'a [u8]),
    /// A length-prefixed topic name that no known command follows. The broker replies with an error and closes the
    /// connection.
    Malformed,
    /// A request that starts with neither a known command nor a length-prefixed topic name. The broker replies with
    /// this reason and keeps the connection open.
    Undecodable(&'static str),
}

impl<'a> Incoming<'a> {
    pub(crate) fn of(body: &'a [u8]) -> Self {
        if let [m0, m1, t0, t1, ..] = *body
            && [m0, m1] == MAGIC
            && body.len() >= 6
        {
            let topic = usize::from(u16::from_be_bytes([t0, t1]));
            if topic != 0 && topic + 2 <= body.len() {
                return Self::Batch;
            }
        }

        let bare = trim(body, BLANKS);
        if word(bare).is_some() {
            return Self::command(bare);
        }

        let Some((topic, rest)) = body.split_first_chunk::<2>() else { return Self::Undecodable("data too short") };
        let Some(payload) = rest.get(usize::from(u16::from_be_bytes(*topic))..) else {
            return Self::Undecodable("invalid topic length");
        };
        let payload = trim(payload, BLANKS_AND_NUL);
        if word(payload).is_some() { Self::command(payload) } else { Self::Malformed }
    }

    fn command(text: &'a [u8]) -> Self {
        word(text).map_or(Self::Unknown(text), |name| Self::named(name, text))
    }

    /// Classifies a command line that starts with `name`.
    pub(crate) fn named(name: &'static str, text: &'a [u8]) -> Self {
        let may_be_bare = WITHOUT_ARGUMENTS.contains(&name);
        let takes_arguments = !may_be_bare || matches!(name, "LIST_OFFSETS" | "NEGOTIATE");
        match text[name.len()..].split_first() {
            // Only a space may separate the name from the arguments.
            Some((b' ', rest)) if takes_arguments => Self::Command(name, rest),
            None if may_be_bare => Self::Command(name, &[]),
            _ => Self::Unknown(text),
        }
    }

    /// Returns the command name under which fault injection and the request log know this request.
    pub(crate) fn name(&self) -> &'static str {
        match self {
            Self::Batch => BATCH,
            Self::Command(name, _) => name,
            Self::Unknown(_) => UNKNOWN,
            Self::Malformed => MALFORMED,
            Self::Undecodable(_) => UNDECODABLE,
        }
    }
}

/// Returns a request's command line, for the request log.
pub(crate) fn text(body: &[u8]) -> &[u8] {
    let bare = trim(body, BLANKS);
    if word(bare).is_some() { bare } else { trim(body.get(2..).unwrap_or_default(), BLANKS_AND_NUL) }
}

/// Returns the command name that the text starts with, ignoring case.
fn word(text: &[u8]) -> Option<&'static str> {
    let end = text.iter().position(|byte| BLANKS.contains(byte)).unwrap_or(text.len());
    let name = std::str::from_utf8(&text[..end]).ok()?;
    command_named(name)
}

/// Looks up a Wire v1 command by name, ignoring case.
pub(crate) fn command_named(name: &str) -> Option<&'static str> {
    let internal = [BATCH, MALFORMED, UNDECODABLE, UNKNOWN];
    COMMAND_NAMES
        .into_iter()
        .find(|word| word.eq_ignore_ascii_case(name))
        .filter(|word| !internal.contains(word) && !V2_ONLY.contains(word))
}

/// The bytes that are trimmed from a bare command line.
const BLANKS: &[u8] = b" \t\r\n";

/// The bytes that are trimmed from a command line in an envelope.
const BLANKS_AND_NUL: &[u8] = b" \t\r\n\0";

fn trim<'a>(bytes: &'a [u8], blanks: &[u8]) -> &'a [u8] {
    let blank = |byte: &u8| blanks.contains(byte);
    let start = bytes.iter().position(|byte| !blank(byte)).unwrap_or(bytes.len());
    let end = bytes.iter().rposition(|byte| !blank(byte)).map_or(start, |end| end + 1);
    &bytes[start..end]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_is_read_in_its_envelope_and_bare() {
        assert_eq!(Incoming::of(b"\0\0CONSUME topic=t"), Incoming::Command("CONSUME", b"topic=t"));
        assert_eq!(Incoming::of(b"\0\x03abc\0 consume topic=t\r\n\0"), Incoming::Command("CONSUME", b"topic=t"));
        assert_eq!(Incoming::of(b"LIST"), Incoming::Command("LIST", b""));
        assert_eq!(Incoming::of(b"\0\0LIST_OFFSETS"), Incoming::Command("LIST_OFFSETS", b""));
    }

    #[test]
    fn known_name_with_invalid_syntax_is_unknown() {
        for text in [&b"LIST x"[..], b"CREATE", b"METADATA\ttopic=p"] {
            assert_eq!(Incoming::of(text), Incoming::Unknown(text), "{}", String::from_utf8_lossy(text));
        }
    }

    #[test]
    fn body_without_a_command_is_malformed_or_undecodable() {
        assert_eq!(Incoming::of(b"\0\0BOGUS x=1"), Incoming::Malformed);
        assert_eq!(Incoming::of(b"\0\0BATCH"), Incoming::Malformed);
        assert_eq!(Incoming::of(b"\0\0"), Incoming::Malformed);
        assert_eq!(Incoming::of(b"BOGUS x=1"), Incoming::Undecodable("invalid topic length"));
        assert_eq!(Incoming::of(b""), Incoming::Undecodable("data too short"));
        assert_eq!(Incoming::of(b"\0"), Incoming::Undecodable("data too short"));
    }

    #[test]
    fn a_batch_needs_a_topic_that_fits() {
        assert_eq!(Incoming::of(b"\xba\x7c\0\x01t\0\0\0\0"), Incoming::Batch);
        assert_eq!(Incoming::of(b"\xba\x7c\0\0\0\0"), Incoming::Undecodable("invalid topic length"));
        assert_eq!(Incoming::of(b"\xba\x7c\xff\xff\0\0"), Incoming::Undecodable("invalid topic length"));
    }
}
