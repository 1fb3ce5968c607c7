//! Parses command arguments the way the real broker does.
//!
//! `cursus_wire::Command::parse` is too strict for this: the broker accepts more names, and each handler reports
//! invalid arguments in its own order.

use std::collections::BTreeMap;

/// A command's arguments. Keys are case-sensitive, the last duplicate wins, there is no quoting, and an empty value
/// counts as missing.
#[derive(Debug, Default)]
pub(crate) struct Arguments {
    pairs: BTreeMap<String, String>,
    /// The record value: the trimmed bytes after the first `message=`. They need not be UTF-8.
    message: Option<Vec<u8>>,
    last_word: String,
}

/// The key that introduces a record's value, which is the rest of the command. It also matches the end of a longer key,
/// such as `xmessage=`.
const MESSAGE: &[u8] = b"message=";

impl Arguments {
    /// Parses the text after the command name.
    pub(crate) fn parse(text: &[u8]) -> Self {
        let at = text.windows(MESSAGE.len()).position(|window| window == MESSAGE);
        let (words, message) = match at {
            Some(at) => (&text[..at], Some(trim(&text[at + MESSAGE.len()..]).to_vec())),
            None => (text, None),
        };
        let words = String::from_utf8_lossy(words);
        let mut pairs = BTreeMap::new();
        for word in words.split_whitespace() {
            if let Some((key, value)) = word.split_once('=') {
                pairs.insert(key.to_owned(), value.to_owned());
            }
        }
        // BATCH_COMMIT reads its `partition:offset` pairs from the text after the last space, so `P0:1, P1:2` commits
        // only partition 1.
        let whole = String::from_utf8_lossy(text);
        let last_word = whole.trim_end().rsplit(' ').next().unwrap_or_default().to_owned();
        Self { pairs, message, last_word }
    }

    /// These arguments, with missing keys taken from the `key=value` words of `defaults`.
    pub(crate) fn with_defaults(&self, defaults: &str) -> Self {
        let mut pairs = Self::parse(defaults.as_bytes()).pairs;
        pairs.extend(self.pairs.clone());
        Self { pairs, message: self.message.clone(), last_word: self.last_word.clone() }
    }

    /// Returns a key's value, unless it is missing or empty.
    pub(crate) fn get(&self, key: &str) -> Option<&str> {
        self.pairs.get(key).map(String::as_str).filter(|value| !value.is_empty())
    }

    /// Whether a key was given at all, with or without a value.
    pub(crate) fn has(&self, key: &str) -> bool {
        self.pairs.contains_key(key)
    }

    /// Returns a required value, or the broker's error text if it is missing or empty.
    pub(crate) fn require(&self, key: &str, command: &str) -> Result<&str, String> {
        let code = match key {
            "producerId" => "producer_id",
            other => other,
        };
        self.get(key).ok_or_else(|| format!("missing_{code} command={command}"))
    }

    /// Returns the record value that follows `message=`, unless it is missing or empty.
    pub(crate) fn message(&self) -> Option<&[u8]> {
        self.message.as_deref().filter(|message| !message.is_empty())
    }

    /// Returns the text after the command's last space.
    pub(crate) fn last_word(&self) -> &str {
        &self.last_word
    }
}

fn trim(bytes: &[u8]) -> &[u8] {
    match std::str::from_utf8(bytes) {
        Ok(text) => text.trim().as_bytes(),
        Err(_) => bytes.trim_ascii(),
    }
}

/// Parses a signed number as Go's `Atoi` does: an optional sign, then only digits.
pub(crate) fn signed(text: &str) -> Option<i64> {
    let digits = text.strip_prefix(['+', '-']).unwrap_or(text);
    if digits.is_empty() || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    text.parse().ok()
}

/// Parses an unsigned number as Go's `ParseUint` does: only digits.
pub(crate) fn unsigned(text: &str) -> Option<u64> {
    if text.is_empty() || !text.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    text.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_of_a_key_wins_and_words_without_one_are_dropped() {
        let arguments = Arguments::parse(b"topic=a junk topic=b=c Topic=x empty= group=g");
        assert_eq!(arguments.get("topic"), Some("b=c"));
        assert_eq!(arguments.get("empty"), None);
        assert!(arguments.has("empty"));
        assert_eq!(arguments.require("member", "SYNC_GROUP").unwrap_err(), "missing_member command=SYNC_GROUP");
        assert_eq!(arguments.message(), None);
    }

    #[test]
    fn a_message_takes_all_that_follows_even_as_the_tail_of_another_key() {
        let arguments = Arguments::parse(b"topic=a xmessage=  b topic=c \xff \t");
        assert_eq!(arguments.get("topic"), Some("a"));
        assert_eq!(arguments.message(), Some(&b"b topic=c \xff"[..]));
        assert_eq!(Arguments::parse(b"message=  ").message(), None);
    }

    #[test]
    fn only_the_last_word_is_the_pairs_of_a_batch_commit() {
        assert_eq!(Arguments::parse(b"topic=t P0:1, P1:2  ").last_word(), "P1:2");
        assert_eq!(Arguments::parse(b"generation=1").last_word(), "generation=1");
    }

    #[test]
    fn numbers_are_read_as_go_reads_them() {
        assert_eq!((signed("+3"), signed("-3"), signed("3")), (Some(3), Some(-3), Some(3)));
        assert_eq!((unsigned("+3"), unsigned("-3"), unsigned("3")), (None, None, Some(3)));
        for bad in ["", "+", "0x1", "1 ", "1.0", "99999999999999999999"] {
            assert_eq!((signed(bad), unsigned(bad)), (None, None), "{bad:?}");
        }
    }
}
