//! Parses and formats the `key=value` fields of replies and errors. Command arguments have no quoting and are split
//! elsewhere; their parser uses only this module's value parsers and error type.

use std::borrow::Cow;
use std::str::FromStr;

use thiserror::Error;

use crate::redaction::redact_tokens;

/// The error for a missing or malformed field.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum FieldError {
    /// The text lacks the expected prefix.
    #[error("it doesn't begin with {0}")]
    Start(&'static str),
    /// A required field is missing.
    #[error("{0}= is missing")]
    Missing(&'static str),
    /// A field's value cannot be parsed.
    #[error("{name}={value:?} is not {expected}")]
    Invalid {
        /// The field's name.
        name: String,
        /// The value, truncated if it is long.
        value: String,
        /// A description of the valid values.
        expected: &'static str,
    },
    /// A quote or a bracket is opened and never closed.
    #[error("the {what} opened at byte {at} is never closed")]
    Unclosed {
        /// The kind of unclosed delimiter: `quote` or `bracket`.
        what: &'static str,
        /// The byte position of the opening character.
        at: usize,
    },
    /// A list exceeds its length limit.
    #[error("{name}= has more than {most} entries")]
    TooMany {
        /// The field's name.
        name: &'static str,
        /// The maximum number of entries.
        most: usize,
    },
    /// The JSON is invalid or has the wrong shape. The message includes the line and column.
    #[error("invalid JSON: {0}")]
    Json(String),
}

/// A word of a text: `key=value`, or a bare word without a key.
pub(crate) type Word<'a> = (Option<&'a str>, Cow<'a, str>);

/// A view of the fields of a text. Each lookup rescans the text, so memory use is independent of the number of fields.
///
/// A value normally ends at the next whitespace. One that starts with `"` ends at the closing quote and uses Go's
/// escapes. One that starts with `[` ends at the first whitespace after the closing bracket, as in `assignments=[0 1
/// 2]` and `leaders=[::1]:9000,[::1]:9001`.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Fields<'a> {
    text: &'a str,
    /// The position of the first field, after `OK` or the error code.
    from: usize,
}

impl<'a> Fields<'a> {
    /// Creates a view that starts at byte `from`. Fails if a quote or bracket is unclosed.
    pub(crate) fn parse(text: &'a str, from: usize) -> Result<Self, FieldError> {
        let fields = Self { text, from };
        for word in fields.words() {
            word?;
        }
        Ok(fields)
    }

    /// The first `count` words of `text` from byte `from` on. The rest of the text is not scanned.
    pub(crate) fn first_words(text: &'a str, from: usize, count: usize) -> Result<Vec<Word<'a>>, FieldError> {
        Self { text, from }.words().take(count).collect()
    }

    /// Iterates over the fields and bare words in order, and stops after the first error.
    pub(crate) fn words(&self) -> impl Iterator<Item = Result<Word<'a>, FieldError>> + use<'a> {
        let Self { text, from } = *self;
        let mut at = from;
        std::iter::from_fn(move || {
            at += text[at..].len() - text[at..].trim_start().len();
            if at == text.len() {
                return None;
            }
            let word = next_word(text, at);
            at = word.as_ref().map_or(text.len(), |(_, end)| *end);
            Some(word.map(|(word, _)| word))
        })
    }

    /// Returns a key's value. As in the broker, the last occurrence wins.
    pub(crate) fn get(&self, key: &str) -> Option<Cow<'a, str>> {
        self.words().flatten().filter(|(k, _)| *k == Some(key)).last().map(|(_, value)| value)
    }

    pub(crate) fn require(&self, key: &'static str) -> Result<Cow<'a, str>, FieldError> {
        self.get(key).ok_or(FieldError::Missing(key))
    }

    pub(crate) fn number<T: FromStr>(&self, key: &'static str) -> Result<T, FieldError> {
        number(key, &self.require(key)?)
    }
}

/// Parses the word at `at`, and returns it with its end position.
fn next_word(text: &str, at: usize) -> Result<(Word<'_>, usize), FieldError> {
    let rest = &text[at..];
    let word = &rest[..word_length(rest)];
    let Some((key, plain)) = word.split_once('=') else {
        return Ok(((None, word.into()), at + word.len()));
    };

    let start = at + key.len() + 1;
    let after = &text[start..];
    let (value, length) = match after.as_bytes().first() {
        Some(b'"') => {
            let (value, length) = unquote(after).ok_or(FieldError::Unclosed { what: "quote", at: start })?;
            (value.into(), length)
        }
        Some(b'[') => {
            let closed = after.find(']').ok_or(FieldError::Unclosed { what: "bracket", at: start })?;
            let end = after[closed..].find(char::is_whitespace).map_or(after.len(), |length| closed + length);
            (after[..end].into(), end)
        }
        _ => (plain.into(), plain.len()),
    };
    Ok(((Some(key), value), start + length))
}

/// The number of bytes before the first whitespace.
fn word_length(text: &str) -> usize {
    // A list of offsets is one word of up to a megabyte. Without an early exit, a chunk is checked with vector instructions.
    let is_printable = |chunk: &&[u8; 32]| chunk.iter().fold(true, |all, byte| all & byte.is_ascii_graphic());
    let start = text.as_bytes().as_chunks().0.iter().take_while(is_printable).count() * 32;
    text[start..].find(char::is_whitespace).map_or(text.len(), |length| start + length)
}

/// Parses a numeric field.
pub(crate) fn number<T: FromStr>(name: &str, value: &str) -> Result<T, FieldError> {
    // Rust accepts a leading `+`, but the protocol never uses one.
    let parsed = if value.starts_with('+') { None } else { value.parse().ok() };
    parsed.ok_or_else(|| invalid(name, value, "a number in range"))
}

/// Creates the error for an invalid value.
pub(crate) fn invalid(name: &str, value: &str, expected: &'static str) -> FieldError {
    FieldError::Invalid { name: name.to_owned(), value: excerpt(value), expected }
}

/// Truncates text to a length that suits an error message, and redacts the values of secret fields in it.
pub(crate) fn excerpt(text: &str) -> String {
    const LONGEST: usize = 120;
    if text.len() <= LONGEST {
        return redact_tokens(text);
    }
    let end = (0..=LONGEST).rev().find(|&i| text.is_char_boundary(i)).unwrap_or(0);
    format!("{}…", redact_tokens(&text[..end]))
}

/// Unquotes a value that starts with `"`. Returns the text and the number of bytes consumed, or `None` if it cannot be
/// unquoted.
fn unquote(quoted: &str) -> Option<(String, usize)> {
    let mut out = String::new();
    let mut characters = quoted.char_indices().skip(1);
    while let Some((at, c)) = characters.next() {
        match c {
            '"' => return Some((out, at + 1)),
            '\\' => {
                let (_, escaped) = characters.next()?;
                let digits = match escaped {
                    'x' => 2,
                    'u' => 4,
                    'U' => 8,
                    _ => {
                        let control = CONTROLS.iter().find(|(letter, _)| *letter == escaped);
                        out.push(control.map_or(escaped, |(_, control)| *control));
                        continue;
                    }
                };
                let mut code = 0u32;
                for _ in 0..digits {
                    code = (code << 4) | characters.next()?.1.to_digit(16)?;
                }
                // The broker's Go quoting writes a byte that is not valid UTF-8 as `\x80` to `\xff`. Decode it as
                // U+FFFD.
                let code = if digits == 2 && code > 0x7f { None } else { char::from_u32(code) };
                out.push(code.unwrap_or(char::REPLACEMENT_CHARACTER));
            }
            other => out.push(other),
        }
    }
    None
}

/// The one-letter escapes in the broker's Go-quoted strings, each with the control character that it stands for.
const CONTROLS: [(char, char); 7] =
    [('a', '\x07'), ('b', '\x08'), ('f', '\x0c'), ('n', '\n'), ('r', '\r'), ('t', '\t'), ('v', '\x0b')];

/// Formats a field value, quoting it if necessary.
pub(crate) fn word(value: &str) -> Cow<'_, str> {
    let special = |c: char| c.is_whitespace() || c.is_control() || c == '"';
    if value.contains(special) || value.starts_with('[') { quote(value).into() } else { value.into() }
}

/// Quotes a value as the broker does, with Go's `%q`.
pub fn quote(value: &str) -> String {
    let mut out = String::with_capacity(value.len() + 2);
    out.push('"');
    for c in value.chars() {
        match c {
            '"' | '\\' => out.extend(['\\', c]),
            c if c.is_control() || (c.is_whitespace() && c != ' ') => {
                match CONTROLS.iter().find(|(_, control)| *control == c) {
                    Some((letter, _)) => out.extend(['\\', *letter]),
                    None if c.is_ascii() => out.push_str(&format!("\\x{:02x}", c as u32)),
                    None => out.push_str(&format!("\\u{:04x}", c as u32)),
                }
            }
            c => out.push(c),
        }
    }
    out.push('"');
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_may_be_plain_quoted_or_in_brackets() {
        let text = r#"OK a=1 reason="two words \"x\" \u00e9\x07\x7f\x80\xff\v" list=[0 1 2] bare e= a=2 "#;
        let fields = Fields::parse(text, 2).unwrap();
        assert_eq!(fields.get("a").as_deref(), Some("2"), "the last one counts");
        assert_eq!(fields.get("reason").as_deref(), Some("two words \"x\" é\x07\x7f\u{fffd}\u{fffd}\x0b"));
        assert_eq!(fields.get("list").as_deref(), Some("[0 1 2]"));
        assert_eq!(fields.get("e").as_deref(), Some(""));
        let bare: Vec<_> = fields.words().flatten().filter(|(key, _)| key.is_none()).map(|(_, word)| word).collect();
        assert_eq!(bare, ["bare"]);
    }

    #[test]
    fn a_word_of_any_length_ends_at_any_whitespace() {
        for length in 0..100 {
            for (middle, space) in [("", " "), ("é", "\n"), ("\u{7f}", "\u{a0}"), ("", "\u{2003}")] {
                let word = format!("{}{middle}{}", "x".repeat(length), "y".repeat(length / 2));
                assert_eq!(word_length(&word), word.len());
                assert_eq!(word_length(&format!("{word}{space}{}", "z".repeat(40))), word.len());
            }
        }
    }

    #[test]
    fn bracketed_value_extends_to_the_next_whitespace() {
        for value in ["[::1]:9000", "[::1]:9000,[::1]:9001", "[::1]:9000,,h:1", "[0 1 2]", "[]"] {
            for text in [format!("a=1 k={value} z=2"), format!("a=1 z=2 k={value}")] {
                let fields = Fields::parse(&text, 0).unwrap_or_else(|error| panic!("{text}: {error}"));
                let (found, next) = (fields.get("k"), fields.get("z"));
                assert_eq!((found.as_deref(), next.as_deref()), (Some(value), Some("2")), "{text}");
            }
        }
    }

    #[test]
    fn unclosed_quote_or_bracket_reports_its_position() {
        let error = |text| Fields::parse(text, 0).unwrap_err();
        assert_eq!(error("a=1 b=\"x"), FieldError::Unclosed { what: "quote", at: 6 });
        assert_eq!(error("b=[0 1"), FieldError::Unclosed { what: "bracket", at: 2 });
        assert_eq!(error("b=\"\\"), FieldError::Unclosed { what: "quote", at: 2 });
    }

    #[test]
    fn quoting_matches_go() {
        assert_eq!(quote("a \"b\"\\\n\0\u{a0}é"), r#""a \"b\"\\\n\x00\u00a0é""#);
    }

    #[test]
    fn a_number_is_digits_in_range() {
        assert_eq!(number::<u32>("n", "7"), Ok(7));
        for bad in ["", "-1", "+1", "4294967296", "1 ", "0x1", "١"] {
            assert!(number::<u32>("n", bad).is_err(), "{bad:?}");
        }
    }

    proptest::proptest! {
        #[test]
        fn quoting_is_undone(value in ".*") {
            let text = format!("k={} z=1", quote(&value));
            let fields = Fields::parse(&text, 0).unwrap();
            proptest::prop_assert_eq!(fields.get("k").unwrap(), value);
            proptest::prop_assert_eq!(fields.get("z").unwrap(), "1");
        }

        #[test]
        fn parsing_never_panics(text in ".*") {
            let _ = Fields::parse(&text, 0);
        }
    }
}
