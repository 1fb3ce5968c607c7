//! What a cluster's replication does to a record's key, value and text fields.
//!
//! A leader sends each record to its followers as JSON inside a text command, which has three defects:
//!
//! - The JSON has U+FFFD in place of each byte that is not valid UTF-8.
//! - A Wire v2 broker splits the command at the first ` message=`, even inside the JSON. That damages the record or
//!   refuses it.
//! - A Wire v1 follower takes a word that starts with `internal_token=` for the leader's credentials, even inside the
//!   JSON, and refuses the record.

use std::borrow::Cow;

/// The texts that a broker takes for a part of its command. The token has no space before it, because a follower also
/// splits words at Unicode's other spaces.
const COMMAND_PARTS: [&str; 2] = [" message=", "internal_token="];

/// Returns a field as the followers store it.
pub fn replicated(field: &[u8]) -> Cow<'_, [u8]> {
    if str::from_utf8(field).is_ok() {
        return Cow::Borrowed(field);
    }

    // Unlike Go, `String::from_utf8_lossy` replaces all the bytes of an incomplete character with one U+FFFD.
    let mut text = String::with_capacity(2 * field.len());
    for chunk in field.utf8_chunks() {
        text.push_str(chunk.valid());
        for _ in chunk.invalid() {
            text.push(char::REPLACEMENT_CHARACTER);
        }
    }
    Cow::Owned(text.into_bytes())
}

/// Whether a field reaches the followers unchanged on both wire versions.
pub fn survives(field: &[u8]) -> bool {
    str::from_utf8(field).is_ok_and(|text| !COMMAND_PARTS.iter().any(|part| text.contains(part)))
}

/// Returns the part of a broker's command that a text field contains, if it has one.
pub fn command_part(field: &[u8]) -> Option<&'static str> {
    let text = str::from_utf8(field).ok()?;
    COMMAND_PARTS.into_iter().find(|part| text.contains(part))
}

/// Whether the command that replicates a record with these text fields has at most `limit` bytes.
pub fn fits<const N: usize>(fields: [&[u8]; N], limit: usize) -> bool {
    /// An upper bound of the command, and of the JSON's names and numbers.
    const OVERHEAD: usize = 4096;
    /// The length of an escape such as `\u003c`, which Go also uses for `<`, `>` and `&`.
    const LONGEST_ESCAPE: usize = 6;

    let size: usize = fields.iter().map(|field| field.len()).sum();
    if OVERHEAD + LONGEST_ESCAPE * size <= limit {
        return true;
    }
    let escaped = fields.iter().flat_map(|field| field.iter()).map(|byte| match byte {
        b'"' | b'\\' | b'\n' | b'\r' | b'\t' => 2,
        ..b' ' | b'<' | b'>' | b'&' => LONGEST_ESCAPE,
        _ => 1,
    });
    OVERHEAD + escaped.sum::<usize>() <= limit
}

/// Returns JSON text that has the same meaning as `json`, and [`survives`].
pub fn escape_json(json: &str) -> String {
    let mut escaped = json.to_owned();
    for part in COMMAND_PARTS {
        escaped = escaped.replace(part, &part.replace('=', r"\u003d"));
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The real-broker tests check that a follower has the same bytes.
    #[test]
    fn each_invalid_byte_becomes_a_replacement_character() {
        assert_eq!(*replicated(b"\x08\x96\x01"), *b"\x08\xef\xbf\xbd\x01");
        assert_eq!(replicated(b"\xf0\x9f\x98 \xc3\xa9\xc3"), "\u{fffd}\u{fffd}\u{fffd} é\u{fffd}".as_bytes());
        assert_eq!(replicated("\0é".as_bytes()), "\0é".as_bytes());
    }

    #[test]
    fn escaped_json_survives_and_keeps_its_meaning() {
        for cause in [r"400, message='Bad Request' \ message= message=", "a internal_token=b\u{a0}internal_token=c"] {
            let json = serde_json::to_string(cause).unwrap();
            let escaped = escape_json(&json);
            assert!(!survives(json.as_bytes()) && survives(escaped.as_bytes()));
            assert_eq!(serde_json::from_str::<String>(&escaped).unwrap(), cause);
        }
    }
}
