//! Shortens the text of an application's error, and removes record values from it. Error messages often quote the input
//! that they reject. This takes time for a large batch, so it must not run under the delivery lock.

use bytes::Bytes;

/// The most bytes of a cause that are kept.
const MAX_CAUSE: usize = 1_000;

/// The most bytes of a text that are searched. It exceeds `MAX_CAUSE`, so that the words after a quoted value survive.
const MAX_SEARCHED: usize = 4_000;

/// Shorter values are not removed, because they would match parts of words.
const MIN_HIDDEN: usize = 4;

/// The bindings put this between an error and its cause. Each part of such a chain is a link.
pub(crate) const LINK_SEPARATOR: &str = "; caused by ";

/// The most links that are shortened separately. The last one includes any others.
const MAX_LINKS: usize = 8;

/// Stands for the middle of a link that is too long.
const ELLIPSIS: &str = " ... ";

/// Returns a cause as one line of bounded length, without the values. A long link does not displace the later ones.
pub(crate) fn cause<'a>(text: &str, values: impl Iterator<Item = &'a [u8]>) -> String {
    if text.len() <= MAX_CAUSE {
        return one_line(&redact(text, values));
    }
    let values: Vec<_> = values.collect();
    let links: Vec<_> = links(text, &values).map(|link| redact(link, values.iter().copied())).collect();
    let max_len = max_link_len(&links);
    let links: Vec<_> = links.iter().map(|link| shorten(link, max_len)).collect();
    one_line(&links.join(LINK_SEPARATOR))
}

/// Splits a text into its links, unless that might divide a quoted value, whose parts would not be recognised.
fn links<'a>(text: &'a str, values: &[&[u8]]) -> impl Iterator<Item = &'a str> + use<'a> {
    let has_separator = |value: &&[u8]| String::from_utf8_lossy(value).contains(LINK_SEPARATOR.trim_end());
    let can_split = text.contains(LINK_SEPARATOR) && !values.iter().any(has_separator);
    text.splitn(if can_split { MAX_LINKS } else { 1 }, LINK_SEPARATOR)
}

/// Returns the bytes that a link may have, if the long links equally share the room that the short ones leave.
fn max_link_len(links: &[String]) -> usize {
    let mut lengths: Vec<_> = links.iter().map(String::len).collect();
    lengths.sort_unstable();
    let mut room = MAX_CAUSE - (links.len() - 1) * LINK_SEPARATOR.len();
    for (index, length) in lengths.into_iter().enumerate() {
        let share = room / (links.len() - index);
        if length > share {
            return share;
        }
        room -= length;
    }
    MAX_CAUSE
}

/// Keeps both ends of a link, because some libraries give the reason after the statement that failed.
fn shorten(link: &str, max_len: usize) -> String {
    if link.len() <= max_len {
        return link.to_owned();
    }
    let end_len = max_len / 4;
    let start = &link[..link.floor_char_boundary(max_len - end_len - ELLIPSIS.len())];
    let end = &link[link.ceil_char_boundary(link.len() - end_len)..];
    [start, ELLIPSIS, end].concat()
}

pub(crate) fn one_line(text: &str) -> String {
    text[..text.floor_char_boundary(MAX_CAUSE)].replace(char::is_control, " ")
}

/// Returns a traceback of bounded length without the values. Each line follows a line break and is indented.
pub(crate) fn traceback<'a>(text: &str, values: impl Iterator<Item = &'a [u8]>) -> String {
    redact(text, values).lines().flat_map(|line| ["\n    ".to_owned(), one_line(line.trim())]).collect()
}

fn redact<'a>(whole: &str, values: impl Iterator<Item = &'a [u8]>) -> String {
    let text = &whole[..whole.floor_char_boundary(MAX_SEARCHED)];
    let is_cut = text.len() < whole.len();
    let has_escapes = text.contains('\\');
    let has_list = text.contains('[');

    let mut hidden = vec![false; text.len()];
    for value in values.filter(|value| value.len() >= MIN_HIDDEN) {
        let start = value.trim_ascii();
        let start = &start[..start.len().min(text.len() + size_of::<char>())];
        mark(text, is_cut, String::from_utf8_lossy(start).trim(), &mut hidden);
        if has_escapes {
            for form in escaped_forms(start) {
                mark(text, is_cut, &form, &mut hidden);
            }
        }
        if has_list && start.len() >= MIN_HIDDEN {
            for form in list_forms(start) {
                mark(text, is_cut, &form, &mut hidden);
            }
        }
    }

    let mut redacted = String::with_capacity(text.len());
    for (index, character) in text.char_indices() {
        if !hidden[index] {
            redacted.push(character);
        } else if index == 0 || !hidden[index - 1] {
            redacted.push_str("<value>");
        }
    }
    redacted
}

/// Marks the bytes at which the text quotes the value. A text that was cut may end within the value.
fn mark(text: &str, is_cut: bool, value: &str, hidden: &mut [bool]) {
    if value.len() < MIN_HIDDEN {
        return;
    }
    if text.contains(value) {
        for (start, _) in text.match_indices(value) {
            hidden[start..start + value.len()].fill(true);
        }
    }
    if is_cut {
        let mut starts = text.len().saturating_sub(value.len())..text.len();
        if let Some(start) = starts.find(|start| value.as_bytes().starts_with(&text.as_bytes()[*start..])) {
            hidden[start..].fill(true);
        }
    }
}

/// Returns a value as the string and bytes literals of JSON, Rust and Python spell it, without their delimiters.
fn escaped_forms(value: &[u8]) -> Vec<String> {
    let text = String::from_utf8_lossy(value);
    let json = serde_json::Value::from(&*text).to_string();
    let rust = text.escape_debug().to_string();
    let debug = format!("{text:?}");
    let bytes = format!("{:?}", Bytes::copy_from_slice(value));
    let literals = [&json, &with_ascii_only(&json), &debug, &bytes[1..]];
    let mut forms = Vec::from(literals.map(|literal| literal[1..literal.len() - 1].to_owned()));
    let ascii = text.escape_default().to_string();
    let python = with_python_escapes(&rust);
    let python_ascii = with_python_escapes(&ascii);
    for escaped in [python, python_ascii, rust, ascii, value.escape_ascii().to_string()] {
        // A literal escapes only the kind of quote that delimits it.
        forms.push(escaped.replace("\\'", "'"));
        forms.push(escaped.replace("\\\"", "\""));
        forms.push(escaped);
    }
    forms.sort_unstable();
    forms.dedup();
    forms
}

/// Returns a value as a list of numbers without its brackets, as Rust's `{:?}` and JSON spell a slice of bytes.
fn list_forms(value: &[u8]) -> [String; 2] {
    let numbers: Vec<_> = value.iter().map(u8::to_string).collect();
    [numbers.join(", "), numbers.join(",")]
}

/// Respells JSON as Python's `json.dumps` writes it by default.
fn with_ascii_only(json: &str) -> String {
    let spell = |unit: u16| match u8::try_from(unit) {
        Ok(byte @ ..0x7f) => char::from(byte).to_string(),
        _ => format!("\\u{unit:04x}"),
    };
    json.encode_utf16().map(spell).collect()
}

/// Respells Rust's escapes for unprintable characters, `\0` and `\u{..}`.
fn with_python_escapes(mut rust: &str) -> String {
    let mut python = String::new();
    while let Some((plain, escape)) = rust.split_once('\\') {
        let code = escape.strip_prefix("u{").and_then(|rest| rest.split_once('}'));
        let (spelled, rest) = match code {
            Some((code, rest)) if code.len() <= 2 => (format!("x{code:0>2}"), rest),
            Some((code, rest)) if code.len() <= 4 => (format!("u{code:0>4}"), rest),
            Some((code, rest)) => (format!("U{code:0>8}"), rest),
            None => (escape[..1].replace('0', "x00"), &escape[1..]),
        };
        python.extend([plain, "\\", &spelled]);
        rust = rest;
    }
    python + rust
}

#[cfg(test)]
mod tests {
    use super::*;

    fn without(value: &str, text: &str) -> String {
        cause(text, [value.as_bytes()].into_iter())
    }

    #[test]
    fn a_cause_is_one_bounded_line_without_the_value() {
        assert_eq!(without("card 4111\n", "not a number:\n'card 4111'"), "not a number: '<value>'");
        assert_eq!(without("n", "not a number"), "not a number");
        assert!((MAX_CAUSE - 2..=MAX_CAUSE).contains(&without("", &"ž".repeat(MAX_SEARCHED)).len()));
    }

    #[test]
    fn a_long_link_does_not_displace_its_cause_or_expose_a_value() {
        for length in (0..2 * MAX_SEARCHED).step_by(7) {
            let wrapper = format!("failed {} card 4111 {}", "x".repeat(length), "y".repeat(MAX_CAUSE));
            let redacted = without("card 4111", &format!("{wrapper}; caused by {wrapper}; caused by no card 4111"));
            assert!(redacted.ends_with("; caused by no <value>"), "{redacted}");
            assert!(redacted.len() <= MAX_CAUSE && !redacted.contains(" car") && !redacted.contains('1'), "{redacted}");
        }
    }

    #[test]
    fn a_long_link_keeps_its_end() {
        assert!(without("", &format!("insert {} - duplicate key", "(?), ".repeat(400))).ends_with(" - duplicate key"));
    }

    #[test]
    fn a_value_that_looks_like_a_chain_is_removed() {
        let value = "secret; caused by secret ".repeat(100);
        assert_eq!(without(&value, &format!("rejected {value}")), "rejected <value> ");
    }

    #[test]
    fn an_escaped_value_is_removed_too() {
        for quoted in [
            r#"{\"card\":\n\"é\u0000\u00014111\"}"#,
            r#"{\"card\":\n\"é\0\u{1}4111\"}"#,
            r#"{\"card\":\n\"\u00e9\u0000\u00014111\"}"#,
            r#"{"card":\n"\xe9\x00\x014111"}"#,
            r#"{"card":\n"é\x00\x014111"}"#,
            r#"{"card":\n"\xc3\xa9\x00\x014111"}"#,
        ] {
            assert_eq!(without("{\"card\":\n\"é\0\u{1}4111\"}", &format!("rejected {quoted}")), "rejected <value>");
        }
    }

    #[test]
    fn a_value_that_the_cut_divides_is_removed() {
        let value = "card é4111\n".repeat(MAX_SEARCHED);
        assert_eq!(without(&value, &format!("rejected {value}")), "rejected <value>");
        assert_eq!(without(&value, &format!("rejected {value:?}")), "rejected \"<value>");
    }

    #[test]
    fn only_the_start_of_a_text_with_an_entry_per_record_is_searched() {
        let values: Vec<_> = (0..3_000).map(|row| format!("{row:x<99}")).collect();
        let redacted = cause(&values.join(","), values.iter().map(String::as_bytes));
        assert_eq!(redacted, "<value>,".repeat(MAX_SEARCHED / 100));
    }

    #[test]
    fn a_traceback_keeps_its_lines() {
        let redacted = traceback("at a (secret)\n  at b\x1b", [&b"secret"[..]].into_iter());
        assert_eq!(redacted, "\n    at a (<value>)\n    at b ");
    }
}
