//! Shortens the text of an application's error, and removes record values and credentials from it. Error messages
//! often quote the input that they reject, and the address that they called. This takes time for a large batch, so it must
//! not run under the delivery lock.

use std::fmt::Write;
use std::io::BufRead;

use bytes::Bytes;

use super::secrets::{LINK_SEPARATOR, secrets, tails};

/// The most bytes of a cause that are kept.
const MAX_CAUSE: usize = 1_000;

/// The most bytes of a text that are searched. It exceeds `MAX_CAUSE`, so that the words after a quoted value survive.
const MAX_SEARCHED: usize = 4_000;

/// The most bytes of a text that a span gets. It is generous, because Python's tracebacks end with the error.
const MAX_SPAN_TEXT: usize = 32_000;

/// Shorter values are not removed, because they would match parts of words.
const MIN_HIDDEN: usize = 4;

/// How many bytes of a value are searched for first.
const FIRST_PREFIX: usize = 8;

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
    let can_split = text.contains(LINK_SEPARATOR) && !values.iter().any(|value| has_separator(value));
    text.splitn(if can_split { MAX_LINKS } else { 1 }, LINK_SEPARATOR)
}

/// Searches the bytes, because decoding every value of a large batch is slow.
fn has_separator(mut value: &[u8]) -> bool {
    let separator = LINK_SEPARATOR.trim_end().as_bytes();
    while let Ok(1..) = value.skip_until(separator[0]) {
        if value.starts_with(&separator[1..]) {
            return true;
        }
    }
    false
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

/// Returns an error's message or stack trace for a tracing span: of bounded length, and without the record values.
pub fn redact_for_span<'a>(text: &str, values: impl Iterator<Item = &'a [u8]>) -> String {
    redact_up_to(MAX_SPAN_TEXT, text, values)
}

fn redact<'a>(whole: &str, values: impl Iterator<Item = &'a [u8]>) -> String {
    redact_up_to(MAX_SEARCHED, whole, values)
}

fn redact_up_to<'a>(max_searched: usize, whole: &str, values: impl Iterator<Item = &'a [u8]>) -> String {
    let mut search = Search::new(whole, max_searched);
    let max_len = search.text.len() + size_of::<char>();
    let values = values.filter(|value| value.len() >= MIN_HIDDEN).map(<[u8]>::trim_ascii);
    let mut values: Vec<_> = values.map(|value| &value[..value.len().min(max_len)]).collect();
    values.sort_unstable();
    values.dedup();
    search.mark_values(&values);

    let Search { text, is_cut, hidden, .. } = search;
    let mut masks: Vec<_> = hidden.iter().map(|is_hidden| is_hidden.then_some("<value>")).collect();
    // Only the `@` after a password shows that it is one, and the cut may have removed it.
    let searched = [text, if is_cut { "@" } else { "" }].concat();
    for secret in secrets(&searched) {
        for mask in masks.iter_mut().take(secret.end).skip(secret.start) {
            mask.get_or_insert("***");
        }
    }
    for tail in tails(text) {
        // A credential in a record's value ends with that value, and the words after it often give the reason.
        let is_in_value = !hidden[tail.marker..=tail.secret.start].contains(&false);
        if !is_in_value {
            masks[tail.secret].fill(Some("***"));
        }
    }

    let mut redacted = String::with_capacity(text.len());
    let mut previous = None;
    for (index, character) in text.char_indices() {
        match masks[index] {
            None => redacted.push(character),
            Some(mask) if previous != Some(mask) => redacted.push_str(mask),
            Some(_) => {}
        }
        previous = masks[index];
    }
    redacted
}

/// Finds the bytes at which a text quotes values.
struct Search<'a> {
    text: &'a str,
    is_cut: bool,
    has_escapes: bool,
    has_list: bool,
    /// Which hashes the text's windows have. This rules out most forms without a search.
    has_hash: Vec<bool>,
    hidden: Vec<bool>,
}

impl<'a> Search<'a> {
    fn new(whole: &'a str, max_len: usize) -> Self {
        let text = &whole[..whole.floor_char_boundary(max_len)];
        let mut has_hash = vec![false; 1 << u16::BITS];
        for hash in window_hashes(text) {
            has_hash[hash] = true;
        }
        Self {
            text,
            is_cut: text.len() < whole.len(),
            has_escapes: text.contains('\\'),
            has_list: text.contains('['),
            has_hash,
            hidden: vec![false; text.len()],
        }
    }

    /// Marks values that are sorted and distinct. Spelling each of a large batch would take seconds, so this spells only
    /// the prefix that a group of them shares, and looks at a longer prefix only if the text has that one.
    fn mark_values(&mut self, values: &[&[u8]]) {
        let mut groups = vec![(values, FIRST_PREFIX)];
        while let Some((mut group, max_len)) = groups.pop() {
            let (Some(&first), Some(&last)) = (group.first(), group.last()) else { continue };
            let len = first.iter().zip(last).take(max_len).take_while(|(left, right)| left == right).count();
            if len == first.len() {
                self.mark_value(first);
                group = &group[1..];
            } else if let Some(forms) = self.absent_forms(&first[..len]) {
                for form in forms {
                    self.mark_end(&form);
                }
                continue;
            }
            for part in group.chunk_by(|left, right| left[len] == right[len]) {
                groups.push((part, FIRST_PREFIX.max(2 * len)));
            }
        }
    }

    /// Returns the forms of a prefix if the text has none of them, and so has no value that starts with the prefix.
    fn absent_forms(&self, prefix: &[u8]) -> Option<Vec<String>> {
        let prefix = without_partial_character(prefix);
        if prefix.len() < MIN_HIDDEN {
            return None;
        }
        let forms = self.forms(prefix);
        let may_be_quoted = forms.iter().any(|form| form.len() < MIN_HIDDEN || self.contains(form));
        (!may_be_quoted).then_some(forms)
    }

    /// Returns the spellings that the text may have for a value. Each starts with the same spelling of any prefix.
    fn forms(&self, value: &[u8]) -> Vec<String> {
        #[cfg(test)]
        tests::SPELLED_BYTES.set(tests::SPELLED_BYTES.get() + value.len());
        let mut forms = vec![String::from_utf8_lossy(value).trim().to_owned()];
        if self.has_escapes {
            forms.extend(escaped_forms(value));
        }
        if self.has_list && value.len() >= MIN_HIDDEN {
            forms.extend(list_forms(value));
        }
        forms
    }

    fn contains(&self, form: &str) -> bool {
        window_hashes(form).all(|hash| self.has_hash[hash]) && self.text.contains(form)
    }

    fn mark_value(&mut self, value: &[u8]) {
        let forms = self.forms(value);
        for form in forms.iter().filter(|form| form.len() >= MIN_HIDDEN) {
            if self.contains(form) {
                for (start, _) in self.text.match_indices(form) {
                    self.hidden[start..start + form.len()].fill(true);
                }
            }
            self.mark_end(form);
        }
    }

    /// Marks the end of a text that was cut within this form.
    fn mark_end(&mut self, form: &str) {
        if !self.is_cut {
            return;
        }
        let text = self.text.as_bytes();
        let form = form.as_bytes();
        let mut starts = text.len().saturating_sub(form.len())..text.len();
        if let Some(start) = starts.find(|&start| text[start] == form[0] && form.starts_with(&text[start..])) {
            self.hidden[start..].fill(true);
        }
    }
}

/// Returns a 16-bit hash of every six consecutive bytes, which span two escapes such as `\xe4\xb8`.
fn window_hashes(text: &str) -> impl Iterator<Item = usize> {
    text.as_bytes().windows(6).map(|bytes| {
        let word = u64::from_le_bytes([bytes[0], bytes[1], bytes[2], bytes[3], bytes[4], bytes[5], 0, 0]);
        (word.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> (u64::BITS - u16::BITS)) as usize
    })
}

/// Removes any invalid UTF-8 sequence at the end, because the next bytes of a value may complete it.
fn without_partial_character(prefix: &[u8]) -> &[u8] {
    let partial = prefix.utf8_chunks().last().map_or(0, |chunk| chunk.invalid().len());
    &prefix[..prefix.len() - partial]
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
    let has_quotes = value.contains(&b'\'') || value.contains(&b'"');
    for escaped in [python, python_ascii, rust, ascii, value.escape_ascii().to_string()] {
        // A literal escapes only the kind of quote that delimits it.
        if has_quotes {
            forms.push(escaped.replace("\\'", "'"));
            forms.push(escaped.replace("\\\"", "\""));
        }
        forms.push(escaped);
    }
    forms.sort_unstable();
    forms.dedup();
    forms
}

/// Returns a value as a list of numbers without its brackets, as Rust's `{:?}` and JSON spell a slice of bytes.
fn list_forms(value: &[u8]) -> [String; 2] {
    let list = format!("{value:?}");
    let numbers = &list[1..list.len() - 1];
    [numbers.to_owned(), numbers.replace(' ', "")]
}

/// Respells JSON as Python's `json.dumps` writes it by default.
fn with_ascii_only(json: &str) -> String {
    let mut ascii = String::with_capacity(json.len());
    for unit in json.encode_utf16() {
        match u8::try_from(unit) {
            Ok(byte @ ..0x7f) => ascii.push(char::from(byte)),
            _ => write!(ascii, "\\u{unit:04x}").expect("a string accepts any text"),
        }
    }
    ascii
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
    use std::cell::Cell;

    use super::*;

    thread_local! {
        pub(super) static SPELLED_BYTES: Cell<usize> = const { Cell::new(0) };
    }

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
    fn few_bytes_of_a_large_batch_are_spelled_wherever_its_values_differ() {
        for shared in [0, 100, 1_900] {
            let start = "x".repeat(shared);
            let values: Vec<_> = (0..5_000).map(|row| format!("{:y<2000}", format!("{start}\n{row}"))).collect();
            let text = format!("duplicate key [row: {:?}]", values[1_234]);

            SPELLED_BYTES.set(0);
            let redacted = cause(&text, values.iter().map(String::as_bytes));
            assert_eq!(redacted.replace("\\n", ""), "duplicate key [row: \"<value>\"]");
            assert!(SPELLED_BYTES.get() < 100 * 2_000, "{} bytes", SPELLED_BYTES.get());
        }
    }

    #[test]
    fn a_value_is_removed_whatever_prefix_it_shares_with_others() {
        let value = "\u{a0}\u{a0}\u{a0}\u{a0}it's \"5 €\"\n😀\\ é4111".as_bytes();
        let mut forms = escaped_forms(value);
        forms.extend(list_forms(value));
        for form in forms {
            for shared in 0..value.len() {
                let other = [&value[..shared], b"\xff other"].concat();
                let redacted = cause(&format!("\\ [{form}]"), [&other, value].into_iter());
                assert_eq!(redacted.replace('\u{a0}', ""), "\\ [<value>]", "{form}, {shared}");
            }
        }
    }

    #[test]
    fn a_cut_within_the_first_bytes_of_a_value_is_removed() {
        let text = format!("{}card 4111 4111", "x".repeat(MAX_SEARCHED - 3));
        assert!(without("card 4111 4111", &text).ends_with("x<value>"));
    }

    #[test]
    fn the_user_information_and_the_query_values_of_a_url_are_masked() {
        for (text, expected) in [
            ("for url: https://ada:hunter2@shop/pay?api_key=hunter2", "for url: https://***@shop/pay?api_key=***"),
            ("url='http://shop:80?a=hunter2&b=&c=hunter2', x=1", "url='http://shop:80?a=***&b=&c=***', x=1"),
            ("with url: /pay?key=hunter2 (Caused by", "with url: /pay?key=*** (Caused by"),
            ("for url (https://shop/?key=hunter2): refused", "for url (https://shop/?key=***): refused"),
            (r#"{"url":"https://shop/?key=hunter2","id":1}"#, r#"{"url":"https://shop/?key=***","id":1}"#),
            ("https://shop/?flag&ids[]=hunter2==#hunter2", "https://shop/?flag&ids[]=***"),
            ("https://shop/?next=https://ada:hunter2@x/?a=1", "https://shop/?next=***"),
            ("redis://:hunter2@cache and ftp://hunter2@files.", "redis://***@cache and ftp://***@files."),
            ("postgresql://ada:p@ss/h#un?ter2@db:5432/shop", "postgresql://***@db:5432/shop"),
            ("postgresql://ada:pa/hunter2@db/shop", "postgresql://***@db/shop"),
        ] {
            assert_eq!(without("", text), expected);
            assert_eq!(redact_for_span(text, std::iter::empty()), expected);
            assert_eq!(traceback(text, std::iter::empty()).trim(), expected);
        }
    }

    #[test]
    fn credentials_are_masked_in_the_forms_that_clients_print() {
        for (text, expected) in [
            ("amqp://u:7/SECRET@mq", "amqp://***@mq"),
            ("amqp://u:SECRET SECRET@mq refused ada@shop.example", "amqp://***@mq refused ada@shop.example"),
            ("<ProtocolError for u:SECRET@shop:80/rpc: 401>", "<ProtocolError for u:***@shop:80/rpc: 401>"),
            ("amqp://u:7SECRET SECRET@mq", "amqp://***@mq"),
            ("amqp://u:SEC/RET SECRET SEC/RET@mq/shop", "amqp://***@mq/shop"),
            ("https://u:SECRET SEC/RET@shop/orders", "https://***@shop/orders"),
            ("amqp://u:2024 SECRET@mq.example", "amqp://***@mq.example"),
            ("amqp://u:12 SECRET SECRET@mq", "amqp://***@mq"),
            ("smtp://ada@shop.example:SECRET SECRET SECRET@mail.example:587", "smtp://***@mail.example:587"),
            ("refused: u:SECRET@proxy:3128", "refused: u:***@proxy:3128"),
            ("u:SECRET@tcp(db:3306)/shop", "u:***@tcp(db:3306)/shop"),
            ("['curl', '-u', 'ada:SECRET', 'shop']", "['curl', '-u', 'ada:***', 'shop']"),
            ("failed: curl --user ada:SECRET shop", "failed: curl --user ada:*** shop"),
            ("amqp://u:12 SECRET SECRET@10.0.0.1", "amqp://***@10.0.0.1"),
            ("postgresql://u:p@SECRET SECRET@db refused", "postgresql://***@db refused"),
            ("postgresql://u:p@SECRET my SECRET@db.example:5432", "postgresql://***@db.example:5432"),
            ("https://u:p@SECRET SECRET@shop.example/orders", "https://***@shop.example/orders"),
            ("redis://cache:6379 is down, amqp://u:SECRET@mq:5672", "redis://cache:6379 is down, amqp://***@mq:5672"),
            (r#"amqp://u:"SECRET"SECRET@mq"#, "amqp://***@mq"),
            (r#"https://shop/?key="SECRET SECRET"&id=SECRET"#, r#"https://shop/?key="***"&id=***"#),
            (r#"{"url":"https://shop/?key=\"SECRET\""}"#, r#"{"url":"https://shop/?key=\"***\""}"#),
            ("amqp://u:SECRET).@mq", "amqp://***@mq"),
            ("redis://:42#SECRET@cache", "redis://***@cache"),
            ("redis://SECRET+9/A=@cache", "redis://***@cache"),
            ("https://SECRET+9/A=@shop", "https://***@shop"),
            ("https://u:7/SECRET@shop", "https://u:7/***@shop"),
            ("https://shop:8443/users/ada@example.com", "https://shop:8443/***@example.com"),
            ("http://[::1]:80/v1/users?mail=ada@example.com", "http://[::1]:80/v1/users?mail=***"),
            (r"https:\/\/u:SECRET@host", r"https:\/\/***@host"),
            ("jdbc:oracle:thin:u/SECRET@db", "jdbc:oracle:thin:***@db"),
            ("'/find?q=two words&api=SECRET'", "'/find?q=*** words&api=***'"),
            ("/quote/^GSPC?key=SECRET", "/quote/^GSPC?key=***"),
            ("https://shop/#access_token=SECRET", "https://shop/#access_token=***"),
            ("https://chat/bot123456:Zq7fakeSECRET9x/sendMessage", "https://chat/***/sendMessage"),
            ("with url: /services/T0/B0/Zq7fakeSECRET9x (Caused", "with url: /services/T0/B0/*** (Caused"),
            ("(https://chat/hooks/ZqfakeSECRETxZqfakeSECRETx)", "(https://chat/hooks/***)"),
            (r"https:\/\/chat\/Zq7fakeSECRET9x\/send", r"https:\/\/chat\/***\/send"),
            ("control characters. '/Zq7fakeSECRET9x/a b'", "control characters. '/***/a b'"),
            ("host=db password=SE&CRéT port=5432", "host=db password=***"),
            ("host=db password='SECRET SECRET' port=5432", "host=db password=***"),
            ("['mysql', '--password=SECRET']", "['mysql', '--password=***"),
            ("['mysql', '--password', 'SECRET']", "['mysql', '--password', '***"),
            ("failed: upload --api-key SECRET a.txt", "failed: upload --api-key ***"),
            ("sort_key=a,api_key=SECRET", "sort_key=a,api_key=***"),
            ("https://shop/?sort_key=SECRET", "https://shop/?sort_key=***"),
            ("order_key=17, x-api-key: SECRET", "order_key=17, x-api-key: ***"),
            ("order_key=17, secret_key=SECRET", "order_key=17, secret_key=***"),
            ("row_key=17, access_key=SECRET", "row_key=17, access_key=***"),
            ("object_key=17, private_key=SECRET", "object_key=17, private_key=***"),
            ("https://shop/?order_key=SECRET&key=SECRET", "https://shop/?order_key=***"),
            ("resort_key=SECRET", "resort_key=***"),
            ("{'routing_key': 'SECRET'}", "{'routing_key': ***"),
            ("CACHE_KEY=SECRET", "CACHE_KEY=***"),
            ("unexpected token: 'SECRET'", "unexpected token: ***"),
            ("PrimaryKey=SECRET", "PrimaryKey=***"),
            ("Pwd=SECRET;Server=db", "Pwd=***"),
            ("PWD={SECRET;SECRET};Server=db", "PWD=***"),
            ("AccountName=shop;AccountKey=SECRET==", "AccountName=shop;AccountKey=***"),
            (r#"{"client_secret":"SECRET","id":1}"#, r#"{"client_secret":***"#),
            (r#"{\"token\": \"SECRET\", \"id\": 1}"#, r#"{\"token\": ***"#),
            (r"Invalid header value b'Bearer SECRET\n'", "Invalid header value ***"),
            (r"in header value: 'SECRET\n'", "in header value: ***"),
            (r#""Bearer SECRET" is an invalid header"#, r#""Bearer ***" is an invalid header"#),
            ("{'Authorization': 'Basic SECRET', 'Host': 'shop'}", "{'Authorization': ***"),
            ("\"Bearer SECRET\nSECRET\" is an invalid header value", r#""Bearer ***" is an invalid header value"#),
            (r#"{"params":{"appid":"SECRET"},"url":"/x"}"#, r#"{"params":{***},"url":"/x"}"#),
            ("parse URL from hooks.example/services/Zq7fakeSECRET9x", "parse URL from hooks.example/services/***"),
            ("{'Cookie': 'sid=SECRET'}", "{'Cookie': ***"),
            (r"Cookie: a=SECRET; sid=SECRET\r\nHost: shop", "Cookie: ***"),
            (r"Cookie: secret\r\nHost: shop", "Cookie: ***"),
            ("sent cookie: s3cret to shop", "sent cookie: ***"),
            ("got set-cookie: sid=SECRET; HttpOnly from shop", "got set-cookie: ***"),
            (r"X-Auth-Token: SECRET\r\nHost: shop", "X-Auth-Token: ***"),
            ("user: ada, password: SECRET, port: 5432", "user: ada, password: ***"),
            ("client_secret: SECRET", "client_secret: ***"),
            ("sent Basic dTpTRUNSRVQ= to shop", "sent Basic *** to shop"),
            (
                "No connection adapters were found for 'u:SECRET@shop/orders'",
                "No connection adapters were found for 'u:***@shop/orders'",
            ),
            ("-H Authorization: Token SECRET -H X-Api-Key: SECRET", "-H Authorization: ***"),
        ] {
            assert_eq!(without("", text), expected);
        }
    }

    #[test]
    fn the_rest_of_the_line_after_a_credential_is_masked() {
        for (text, expected) in [
            (r#"{"password":"ab\"SECRET"}"#, r#"{"password":***"#),
            (r#"{\"password\":\"ab\\\"SECRET\"}"#, r#"{\"password\":***"#),
            (r#"{"token":1234,"user":"ada"}"#, r#"{"token":***"#),
            (r#"{"credentials": {"pin": "SECRET"}}"#, r#"{"credentials": ***"#),
            ("password=ab;SECRET", "password=***"),
            ("password=ab SECRET", "password=***"),
            ("password=éSECRET", "password=***"),
            ("password = SECRET", "password = ***"),
            ("password\t= SECRET", "password\t= ***"),
            ("password:SECRET", "password:***"),
            ("'api_key' => 'SECRET'", "'api_key' => ***"),
            ("environ['TOKEN'] = 'SECRET'", "environ['TOKEN'] = ***"),
            ("[('Cookie', 'SECRET')]", "[('Cookie', ***"),
            ("/login?password='ab SECRET'", "/login?password=***"),
            ("redis://cache:x password=p@ss SECRET", "redis://***"),
            ("[parameters: (1, 'SECRET')]", "[parameters: ***"),
            ("Failed query: select ?\nparams: 1,SECRET", "Failed query: select ?\nparams: ***"),
            ("[parameters: [{'a': ']'}, {'a': 'SECRET'}]]", "[parameters: ***"),
            ("invalid literal; last read: '\"card\": SECRET'", "invalid literal; last read: ***"),
            ("[type=int_parsing, input_value='SECRET', input_type=str]", "[type=int_parsing, input_value=***"),
            ("[{'msg': 'Field required', 'input': {'a': 'SECRET'}}]", "[{'msg': 'Field required', 'input': ***"),
            ("[{'input': 'SECRET', 'loc': ()}]", "[{'input': ***"),
            (r#"[{"loc":["age"],"input":"SECRET"},{"input":7}]"#, r#"[{"loc":["age"],"input":***"#),
            (r#"[{\"loc\":[],\n  \"input\": \"SECRET\"}]"#, r#"[{\"loc\":[],\n  \"input\": ***"#),
        ] {
            assert_eq!(redact_for_span(text, std::iter::empty()), expected);
            assert_eq!(without("", &format!("{text}\nnext line")), one_line(&format!("{expected} next line")));
            assert_eq!(without("", &format!("{text}; caused by x")), one_line(&format!("{expected}; caused by x")));
        }
    }

    #[test]
    fn the_further_lines_of_an_indented_input_are_masked() {
        let errors = "[\n {\n  \"loc\": [],\n  \"input\": {\n   \"name\": \"SECRET\"\n  }\n }\n]; caused by x";
        assert_eq!(without("", errors), r#"[  {   "loc": [],   "input": *** ]; caused by x"#);
        assert_eq!(without("", "[{'input': ['SECRET',\n    'SECRET']}]\nnext line"), "[{'input': *** next line");
        assert_eq!(without("", "{'input': ['SECRET']}\n    at handle"), "{'input': ***     at handle");
    }

    #[test]
    fn the_input_that_json_parse_quotes_is_masked() {
        for (quoted, expected) in [
            (r#"'S', "{"a": SECRET}""#, r#"'***', "***""#),
            (r#"'S', "SECRET SEC"..."#, r#"'***', "***"..."#),
            (r#"'S', ..."assword": SECRET, "b"..."#, r#"'***', ..."***"..."#),
            (r#"'S', ..."assword": SECRET}""#, r#"'***', ..."***""#),
            ("'S', ...\"ssword\":\n SE,\n \"b\":1\"...", r#"'***', ..."***"..."#),
            ("'\n', \"[tr\nSECRET\"", r#"'***', "***""#),
            (r#"'é', "éSECRETé""#, r#"'***', "***""#),
            (r#"''', "{"a":'SECRET'}""#, r#"''', "***""#),
            (r#"'S', ...\"assword\": SECRET}\""#, r#"'***', ...\"***\""#),
        ] {
            let [text, expected] =
                [quoted, expected].map(|part| format!("Unexpected token {part} is not valid JSON; caused by x"));
            assert_eq!(without("", &text), expected);
            assert_eq!(redact_for_span(&text, std::iter::empty()), expected);
        }

        let whole = r#"Unexpected token 'S', "SECRET" is not valid JSON"#;
        assert_eq!(without("SECRET", whole), r#"Unexpected token '***', "<value>" is not valid JSON"#);
        let cut = format!("{} {whole}", "x".repeat(MAX_SEARCHED - 28));
        assert!(without("", &cut).ends_with(r#"x Unexpected token '***', "***"#));
    }

    #[test]
    fn every_line_of_a_traceback_is_masked_by_itself() {
        let redacted = traceback("a\n  [input_value='SECRET']\nb\n  [input_value='SECRET']", std::iter::empty());
        assert_eq!(redacted, "\n    a\n    [input_value=***\n    b\n    [input_value=***");
    }

    #[test]
    fn the_reason_after_a_credential_in_a_query_is_kept() {
        let text = "with url: /pay?api_key=ab&SECRET (Caused by ConnectionRefusedError)";
        assert_eq!(without("", text), "with url: /pay?api_key=*** (Caused by ConnectionRefusedError)");
    }

    #[test]
    fn the_reason_after_a_value_with_a_credential_is_kept() {
        let value = r#"{"token":"SECRET"}"#;
        assert_eq!(without(value, &format!("rejected {value}: no id")), "rejected <value>: no id");
        assert_eq!(without(value, &format!("rejected {value}: pwd=a SECRET")), "rejected <value>: pwd=***");
        assert_eq!(without(value, &format!("[parameters: ('{value}', 'SECRET')]")), "[parameters: ***");
        assert_eq!(without("password", "password=SECRET"), "<value>=***");
    }

    #[test]
    fn the_cause_of_a_rust_error_with_a_credential_is_kept() {
        let error = anyhow::anyhow!("connection refused").context("cannot log in with password=SECRET");
        let summary = crate::handler::AnyError::from(error).summary();
        assert_eq!(summary, "cannot log in with password=***; caused by connection refused");
    }

    #[test]
    fn a_line_that_the_cut_divides_is_masked() {
        let text = format!("{} [parameters: ('{}')]", "x".repeat(100), "SECRET".repeat(MAX_SEARCHED));
        assert!(without("", &text).ends_with("x [parameters: ***"));
    }

    #[test]
    fn text_that_only_resembles_a_secret_is_kept() {
        for text in [
            "https://billing-eu-west-1.example.com:8443/v1/orders/42",
            "with url: /v1/payment_methods/42 (Caused by",
            "redis://cache:6379 refused ada@example.com",
            "Post http://shop:8080: no account for ada@example.com",
            "Post http://shop: no account for ada@example.com",
            r#"Get "https://shop/?page=": refused"#,
            "Failed to parse URL from http://localhost:undefined/orders (customer ada@example.com)",
            "postgresql://db:None/shop refused ada@example.com",
            "GET http://shop:8080/orders user=ada@example.com",
            "grpc://orders:grpc unavailable at /app/node_modules/@grpc/grpc-js/call.js",
            "GET http://shop:8080 user=ada@example.com",
            "User: arn:aws:sts::123456789012:assumed-role/Dev/ada@example.com is not authorized",
            "denied for serviceAccount:etl@shop.iam.example.com",
            "refused RCPT TO:<ada@example.com>",
            "cannot pull nginx:1.27@sha256:0a1b",
            "redis://cache:6379 failed in node_modules/.pnpm/ioredis@5.4.1/index.js",
            "mysql://db:3306 denied access to 'root'@'localhost'",
            "postgres://db.internal:5432 FATAL: access denied for app@10.0.0.7",
            "amqp://rabbit:5672, node rabbit@host1 is down",
            "KeyError: 'id'",
            "Invalid params: no id",
            "KeyError: 'password'; caused by KeyError: 'token'",
            "missing fields: ['password', 'email']",
            r#"password authentication failed for user "ada": check the password"#,
            r#"cannot read "API_TOKEN": environment variable not found"#,
            "cannot refresh the token: 401 Unauthorized",
            "cannot load credentials: [Errno 2] No such file",
            "shop::password::too_short: 3 characters",
            "Duplicate entry '17' for key 'PRIMARY'",
            "no password=",
            r#"cannot open "input": no such file"#,
            r#""undefined" is not valid JSON"#,
            "Unexpected token '}', at line 3",
            "Expected property name or '}' in JSON at position 1 (line 1 column 2)",
            "Basic validation failed",
            "ER_DUP_KEY: cannot write",
            "invalid cookie: expired, for partition_key: eu",
            "partition_key=eu, idempotency_key=17, {'sortKey': 'b'}",
            "order_key=17 has no items, record_key=a, rowKey=b, object_key=2024/c.json",
            "invalid token: expired, for key=order-17 and max_tokens=100",
            r#"File "/srv/release-20240131/python3.11/secret.py", line 3, in get_token"#,
            "at send (https://deno.land/x/oauth/oauth2_client.ts:10:5)",
            "s3://orders/2024/part-00000001.parquet",
            "at file:///C:/app/node_modules/@scope/index.js:1:2",
            "UPDATE orders SET a=?, b=a/? WHERE id=?",
            "is a/b valid? x=1",
            "SET r=a/?,s=5",
            r"must match /^(?=.*\d)(?=.*[a-z]).{8,}$/",
        ] {
            assert_eq!(without("", text), text);
        }
    }

    #[test]
    fn a_value_that_contains_a_url_is_removed_whole() {
        let value = r#"{"card":4111,"callback":"https://shop/?key=hunter2"}"#;
        assert_eq!(without(value, &format!("rejected {value}")), "rejected <value>");
    }

    #[test]
    fn a_password_that_the_cut_divides_is_masked() {
        let text = format!("{} https://ada:hunter2@shop", "x".repeat(MAX_SEARCHED - 17));
        assert!(without("", &text).ends_with("x https://***"));
    }

    #[test]
    fn a_traceback_keeps_its_lines() {
        let redacted = traceback("at a (secret)\n  at b\x1b", [&b"secret"[..]].into_iter());
        assert_eq!(redacted, "\n    at a (<value>)\n    at b ");
    }
}
