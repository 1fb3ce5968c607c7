//! Makes text safe to show on a terminal.

use std::borrow::Cow;
use std::fmt::Write;
use std::sync::LazyLock;

use regex::{Captures, Regex};

/// Control, format, private and unassigned characters, and separators, except the space and the tab.
static UNPRINTABLE: LazyLock<Regex> = LazyLock::new(|| Regex::new(r"[\p{C}\p{Z}--[ \t]]").expect("a valid pattern"));

pub(crate) fn escape(text: &str) -> Cow<'_, str> {
    if text.bytes().all(|byte| matches!(byte, b' '..=b'~')) {
        return text.into();
    }
    UNPRINTABLE.replace_all(text, |found: &Captures<'_>| found[0].chars().map(escape_character).collect::<String>())
}

fn escape_character(character: char) -> String {
    match u32::from(character) {
        0x0a => r"\n".to_owned(),
        0x0d => r"\r".to_owned(),
        code @ ..=0xff => format!(r"\x{code:02x}"),
        code @ 0x100..=0xffff => format!(r"\u{code:04x}"),
        code => format!(r"\U{code:08x}"),
    }
}

/// Escapes the unprintable characters that `serde_json` leaves in strings, such as DEL and the bidirectional controls.
///
/// Pipes need this too: their output often reaches a terminal, and some readers end a line at U+0085 or U+2028.
pub(super) fn escape_json_lines(lines: String) -> String {
    if lines.bytes().all(|byte| byte <= b'~') {
        return lines;
    }
    let escape = |found: &Captures<'_>| match &found[0] {
        "\n" => "\n".to_owned(),
        character => character.encode_utf16().map(|unit| format!(r"\u{unit:04x}")).collect::<Vec<_>>().concat(),
    };
    UNPRINTABLE.replace_all(&lines, escape).into_owned()
}

/// Appends escaped bytes that need not be UTF-8.
pub(super) fn push_escaped(line: &mut String, bytes: &[u8]) {
    for chunk in bytes.utf8_chunks() {
        line.push_str(&escape(chunk.valid()));
        for byte in chunk.invalid() {
            let _ = write!(line, r"\x{byte:02x}");
        }
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn only_unprintable_characters_and_invalid_bytes_are_escaped() {
        let mut line = String::new();
        super::push_escaped(&mut line, &["é\t\\ \x1b\n\u{a0}\u{202e}\u{e0001}😀".as_bytes(), b"\xff"].concat());
        assert_eq!(line, "é\t\\ \\x1b\\n\\xa0\\u202e\\U000e0001😀\\xff");
    }
}
