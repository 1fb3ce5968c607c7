//! Shortens the text of an application's error, and removes record values from it. Error messages often quote the input
//! that they reject. This takes time for a large batch, so it must not run under the delivery lock.

/// The most bytes of a cause that are kept.
const MAX_CAUSE: usize = 1_000;

/// The most bytes of a text that are searched. It exceeds `MAX_CAUSE`, so that the words after a quoted value survive.
const MAX_SEARCHED: usize = 4_000;

/// Shorter values are not removed, because they would match parts of words.
const MIN_HIDDEN: usize = 4;

/// Returns a cause as one line of bounded length, without the values.
pub(super) fn cause<'a>(text: &str, values: impl Iterator<Item = &'a [u8]>) -> String {
    one_line(&redact(text, values))
}

pub(super) fn one_line(text: &str) -> String {
    text[..text.floor_char_boundary(MAX_CAUSE)].replace(char::is_control, " ")
}

/// Returns a traceback of bounded length without the values. Each line follows a line break and is indented.
pub(super) fn traceback<'a>(text: &str, values: impl Iterator<Item = &'a [u8]>) -> String {
    redact(text, values).lines().flat_map(|line| ["\n    ".to_owned(), one_line(line.trim())]).collect()
}

fn redact<'a>(whole: &str, values: impl Iterator<Item = &'a [u8]>) -> String {
    let text = &whole[..whole.floor_char_boundary(MAX_SEARCHED)];
    let (is_cut, has_escapes) = (text.len() < whole.len(), text.contains('\\'));
    let mut hidden = vec![false; text.len()];
    for value in values.filter(|value| value.len() >= MIN_HIDDEN) {
        let start = value.trim_ascii();
        let start = &start[..start.len().min(text.len() + size_of::<char>())];
        mark(text, is_cut, String::from_utf8_lossy(start).trim(), &mut hidden);
        if has_escapes {
            escaped_forms(start).iter().for_each(|form| mark(text, is_cut, form, &mut hidden));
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
        text.match_indices(value).for_each(|(start, _)| hidden[start..start + value.len()].fill(true));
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
    let mut forms = vec![json[1..json.len() - 1].to_owned()];
    for escaped in [with_python_escapes(&rust), rust, value.escape_ascii().to_string()] {
        // A literal escapes only the kind of quote that delimits it.
        forms.push(escaped.replace("\\'", "'"));
        forms.push(escaped.replace("\\\"", "\""));
    }
    forms.sort_unstable();
    forms.dedup();
    forms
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
        assert_eq!(without("", &"ž".repeat(MAX_SEARCHED)).len(), MAX_CAUSE);
    }

    #[test]
    fn an_escaped_value_is_removed_too() {
        for quoted in [
            r#"{\"card\":\n\"é\u0000\u00014111\"}"#,
            r#"{\"card\":\n\"é\0\u{1}4111\"}"#,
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
