//! The rules for settings files, in every language. A file spells its names in snake case, whichever language reads it.

use std::{fs::File, io::Read, path::Path};

use encoding_rs::UTF_8;
use toml::de::{DeTable, DeValue};
use zeroize::Zeroizing;

use super::{Settings, SettingsBuilder, Value, cut};
use crate::error::{Error, ErrorKind, Result};

/// The table that has the settings, unless the application names another.
pub const DEFAULT_TABLE: &str = "cursus_consumer";

/// The size of the largest file. It leaves room for the other tables of a file such as `pyproject.toml`, and bounds the
/// parser's memory, which for dotted keys is about 600 times the file's size.
pub const MAX_BYTES: usize = 1 << 20;

impl SettingsBuilder {
    /// Applies the table `[cursus_consumer]` of a TOML file, including its [run options](crate::RunOptions). Its
    /// values override earlier ones, so call it before [`load_environment`](Self::load_environment). An empty value counts
    /// as unset, and relative paths in the file are relative to the working directory.
    ///
    /// The file may be UTF-8, or UTF-16 with a byte order mark.
    ///
    /// # Errors
    ///
    /// [`ErrorKind::InvalidSetting`] if the file cannot be read, exceeds 1 MiB, is not TOML, lacks the table, or has an
    /// unknown setting or an invalid value. The message names the file, and the setting or the line.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # fn example() -> cursus_consumer::Result<()> {
    /// let settings = cursus_consumer::Settings::builder().load_file("service.toml")?.load_environment()?.build()?;
    /// # Ok(()) }
    /// ```
    pub fn load_file(self, path: impl AsRef<Path>) -> Result<Self> {
        self.load_file_table(path, DEFAULT_TABLE)
    }

    /// Like [`load_file`](Self::load_file), with another table, such as `tool.billing.consumer`.
    ///
    /// # Errors
    ///
    /// As for [`load_file`](Self::load_file).
    pub fn load_file_table(mut self, path: impl AsRef<Path>, table: &str) -> Result<Self> {
        for (name, value) in read(path.as_ref(), table)? {
            self.set(&self.spelling.spell(name), value)?;
        }
        Ok(self)
    }
}

/// Returns the settings of a file's table as they are written, apart from empty ones. Each is valid.
pub fn read(path: &Path, table: &str) -> Result<Vec<(&'static str, Value)>> {
    let file = path.display().to_string();
    let mut content = Zeroizing::new(Vec::new());
    // The limit applies while reading, because a pipe or a device has no size.
    let result = File::open(path).and_then(|opened| opened.take(MAX_BYTES as u64 + 1).read_to_end(&mut content));
    if let Err(error) = result {
        // The caller may have passed a file's contents, with its token, instead of its path.
        let shown = if file.contains('\n') { "with a line break in its name".to_owned() } else { format!("{file:?}") };
        return Err(invalid(format!("cannot read the settings file {shown}: {error}. Check its path and permissions")));
    }
    parse(&file, &content, table)
}

/// Like [`read`], for a binding that has read up to one byte more than [`MAX_BYTES`] of the file named `file`.
pub fn parse(file: &str, content: &[u8], table: &str) -> Result<Vec<(&'static str, Value)>> {
    if content.len() > MAX_BYTES {
        let remedy = "check the path, or move the settings to a file of their own";
        return Err(invalid(format!(
            "{file} is larger than {} MiB, the limit of a settings file: {remedy}",
            MAX_BYTES >> 20
        )));
    }
    let not_toml = |problem: String| invalid(format!("{file} is not valid TOML: {problem}"));
    let text = decode(content).map_err(not_toml)?;
    let document = DeTable::parse(&text).map_err(|error| not_toml(describe_syntax_error(&error, &text)))?.into_inner();
    let found =
        find_table(&document, table).map_err(|problem| invalid(format!("{file} has no table [{table}]: {problem}")))?;

    let mut validator = Settings::builder();
    let mut settings = Vec::new();
    for (name, value) in in_file_order(found) {
        let value = convert(value);
        if let Err(error) = validator.set(name, value.clone()) {
            return Err(invalid(format!("{} in {file}: {}", cut(name), error.message())));
        }
        if let Some(row) = validator.rows().find(|row| row.name == name)
            && row.normalize(value.clone()) != Value::Unset
        {
            settings.push((row.name, value));
        }
    }
    Ok(settings)
}

fn invalid(message: String) -> Error {
    Error::new(ErrorKind::InvalidSetting, message)
}

/// Windows editors write a byte order mark, and PowerShell writes UTF-16. The decoder follows the mark.
fn decode(content: &[u8]) -> Result<Zeroizing<String>, String> {
    let (text, _, is_malformed) = UTF_8.decode(content);
    let text = Zeroizing::new(text.into_owned());
    // UTF-16 without a mark decodes to null characters, which TOML forbids.
    match text.find(|c| c == '\0' || (is_malformed && c == char::REPLACEMENT_CHARACTER)) {
        Some(position) => {
            Err(format!("line {} has another encoding. Save the file as UTF-8", line_at(&text, position)))
        }
        None => Ok(text),
    }
}

fn line_at(text: &str, position: usize) -> usize {
    text.bytes().take(position).filter(|byte| *byte == b'\n').count() + 1
}

/// The error's own text would quote the line, which may have a token.
fn describe_syntax_error(error: &toml::de::Error, text: &str) -> String {
    let Some(span) = error.span() else { return error.message().to_owned() };
    let number = line_at(text, span.start);
    let description = format!("{} (at line {number})", error.message());
    // Text that was copied from a web page often has this character, which looks like a space.
    if text.lines().nth(number - 1).is_some_and(|line| line.contains('\u{a0}')) {
        return format!("{description}. That line has a non-breaking space: replace it with an ordinary one");
    }
    description
}

fn find_table<'a>(document: &'a DeTable<'a>, path: &str) -> Result<&'a DeTable<'a>, String> {
    let mut table = document;
    for name in path.split('.') {
        let entries = in_file_order(table);
        let Some((_, DeValue::Table(inner))) = entries.iter().find(|(key, _)| *key == name).copied() else {
            let keys: Vec<_> = entries.iter().map(|(key, _)| *key).collect();
            let found = if keys.is_empty() { "nothing".to_owned() } else { cut(&keys.join(", ")) };
            return Err(format!("expected {name:?}, found {found}"));
        };
        table = inner;
    }
    Ok(table)
}

fn in_file_order<'a>(table: &'a DeTable<'a>) -> Vec<(&'a str, &'a DeValue<'a>)> {
    let mut entries: Vec<_> = table.iter().collect();
    entries.sort_by_key(|(key, _)| key.span().start);
    entries.into_iter().map(|(key, value)| (key.get_ref().as_ref(), value.get_ref())).collect()
}

fn convert(value: &DeValue<'_>) -> Value {
    match value {
        DeValue::String(text) => Value::Text(text.to_string()),
        DeValue::Boolean(flag) => Value::Boolean(*flag),
        DeValue::Integer(number) => match i128::from_str_radix(number.as_str(), number.radix()) {
            Ok(number) => Value::Integer(number),
            Err(_) => Value::Other("a number of over 127 bits".to_owned()),
        },
        DeValue::Float(number) => Value::Number(number.as_str().parse().unwrap_or(f64::NAN)),
        DeValue::Array(items) => match items.iter().map(|item| item.get_ref().as_str().map(str::to_owned)).collect() {
            Some(texts) => Value::List(texts),
            None => Value::Other("a list with an item that is not text".to_owned()),
        },
        DeValue::Datetime(_) => Value::Other("a date or time".to_owned()),
        DeValue::Table(_) => Value::Other("a table".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample(name: &str) -> String {
        format!("{}/../../tests/settings/{name}.toml", env!("CARGO_MANIFEST_DIR"))
    }

    #[test]
    fn the_shared_files_override_only_earlier_values_and_only_with_values_that_are_set() {
        let mut expected = Settings::builder().brokers("127.0.0.1:1,127.0.0.1:2");
        expected.set("concurrency", "24").unwrap().set("max_failure_ratio", "0.02").unwrap();
        let expected = expected.topic("late").group_id("café").consumer_id("kept").stop_at_end(true).build().unwrap();
        for name in ["service", "service-utf-8-bom", "service-utf-16-le", "service-utf-16-be"] {
            let loaded = Settings::builder().group_id("early").consumer_id("kept").load_file(sample(name)).unwrap();
            assert_eq!(loaded.topic("late").build().unwrap(), expected, "{name}");
        }
        let nested = Settings::builder().brokers("127.0.0.1:1").load_file_table(sample("service"), "tool.billing");
        assert_eq!(nested.unwrap().build().unwrap().topic().unwrap().as_str(), "bills");
    }

    #[test]
    fn an_error_names_the_file_and_the_place_but_no_token() {
        let error = Settings::builder().load_file(sample("unquoted-token")).unwrap_err();
        assert!(error.message().ends_with("(at line 3)") && !error.message().contains("hunter2"), "{error}");
        for (line, place) in [
            ("auth_token = \"hunter2", "line 2"),
            ("auth_token = \"\\hunter2\"", "line 2"),
            ("auth_token = 'a'\nauth_token = 'hunter2'", "line 3"),
            ("auth_token\u{a0}= 'hunter2'", "line 2). That line has a non-breaking space"),
            ("auth_token = ['hunter2']", "auth_token in"),
            ("auth_tokn = 'hunter2'", "auth_tokn in"),
        ] {
            let content = format!("[cursus_consumer]\n{line}");
            let message = parse("a.toml", content.as_bytes(), DEFAULT_TABLE).unwrap_err().to_string();
            assert!(message.contains("a.toml") && message.contains(place) && !message.contains("hunter2"), "{message}");
        }
    }

    #[test]
    fn another_encoding_is_refused_with_its_line() {
        for line in [&b"group_id = 'caf\xe9'"[..], b"t\0o\0p\0i\0c\0"] {
            let error = parse("a.toml", &[b"[cursus_consumer]\n", line].concat(), DEFAULT_TABLE).unwrap_err();
            assert!(error.message().ends_with("line 2 has another encoding. Save the file as UTF-8"), "{error}");
        }
    }

    #[test]
    fn a_float_may_be_a_whole_number_or_a_version() {
        let content = b"[cursus_consumer]\nmax_poll_interval_ms = 1.8e+06\ntls_min_version = 1.3";
        let mut builder = Settings::builder().brokers("a:1").topic("t");
        for (name, value) in parse("a.toml", content, DEFAULT_TABLE).unwrap() {
            builder.set(name, value).unwrap();
        }
        let settings = builder.build().unwrap();
        assert_eq!((settings.max_poll_interval_ms(), settings.tls_min_version()), (1_800_000, "1.3"));
    }

    #[test]
    fn line_endings_do_not_change_a_list() {
        let content = b"[cursus_consumer]\r\nbrokers = '''\r\na:1,\r\nb:2\r\n'''\r\n";
        let (_, brokers) = parse("a.toml", content, DEFAULT_TABLE).unwrap().remove(0);
        assert_eq!(Settings::builder().brokers(brokers).topic("t").build().unwrap().brokers(), ["a:1", "b:2"]);
    }

    #[test]
    fn deep_nesting_is_refused() {
        let depth = 10_000;
        for line in [
            format!("a = {}1{}", "[".repeat(depth), "]".repeat(depth)),
            format!("a = {}1{}", "{a = ".repeat(depth), "}".repeat(depth)),
            format!("a{} = 1", ".a".repeat(depth)),
        ] {
            let content = format!("[cursus_consumer]\n[other]\n{line}");
            let error = parse("a.toml", content.as_bytes(), DEFAULT_TABLE).unwrap_err();
            assert!(error.message().starts_with("a.toml is not valid TOML: "), "{error}");
        }
    }

    #[test]
    fn the_size_is_limited() {
        let mut content = b"[cursus_consumer]\n#".to_vec();
        content.resize(MAX_BYTES, b'x');
        assert_eq!(parse("a.toml", &content, DEFAULT_TABLE).unwrap(), []);
        content.push(b'x');
        assert_eq!(
            parse("a.toml", &content, DEFAULT_TABLE).unwrap_err().message(),
            "a.toml is larger than 1 MiB, the limit of a settings file: check the path, or move the settings to a file of \
             their own"
        );
    }

    #[cfg(unix)]
    #[test]
    fn an_endless_file_is_refused() {
        assert!(Settings::builder().load_file("/dev/zero").unwrap_err().message().contains("larger than 1 MiB"));
    }

    #[test]
    fn the_memory_for_dotted_keys_stays_below_one_gib_at_the_limit() {
        // Each part of a key costs two bytes in the file, and a table in memory. A sample suffices, as the cost is linear.
        let keys: String = (0..400).map(|number| format!("{number}{}=1\n", ".a".repeat(78))).collect();
        let content = format!("{keys}[cursus_consumer]");
        let memory =
            allocation_counter::measure(|| assert_eq!(parse("a.toml", content.as_bytes(), DEFAULT_TABLE).unwrap(), []));
        let at_limit = memory.bytes_max * MAX_BYTES as u64 / content.len() as u64;
        assert!(at_limit < 1 << 30, "{at_limit} bytes");
    }
}
