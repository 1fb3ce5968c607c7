//! Converts untyped values to the types of the settings' fields, and reports invalid ones.

use std::collections::BTreeSet;
use std::fmt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use cursus_wire::name::Secret;
use cursus_wire::{Group, InvalidName, Member, Principal, Text, Topic};
use zeroize::Zeroizing;

use super::normalize::{hint, is_separator};
use super::spelling::{several_topics_hint, tls_hint};
use super::{Kind, Setting, Spelling};
use crate::address::Address;
use crate::error::{Error, ErrorKind, Result};

/// An unvalidated value for a setting. It may be a secret, so `Debug` prints only its type.
#[derive(Clone, PartialEq)]
#[non_exhaustive]
pub enum Value {
    /// Text.
    Text(String),
    /// A list of strings.
    List(Vec<String>),
    /// An integer.
    Integer(i128),
    /// A boolean.
    Boolean(bool),
    /// A value of an unsupported type, described for the error message.
    Other(String),
    /// No value, such as Python's `None` or an empty variable. The setting takes its default.
    Unset,
    /// A number that may have a fraction.
    Number(f64),
}

impl Value {
    /// Formats the value for an error message.
    fn shown(&self) -> String {
        match self {
            Self::Text(text) => format!("{text:?}"),
            Self::List(list) => format!("{list:?}"),
            Self::Integer(number) => number.to_string(),
            // `Debug` keeps the fraction of `1.0`, for which an integer setting rejects it.
            Self::Number(number) => format!("{number:?}"),
            Self::Boolean(flag) => flag.to_string(),
            Self::Other(other) => other.clone(),
            Self::Unset => "<unset>".to_owned(),
        }
    }
}

impl fmt::Debug for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Text(_) => "a text",
            Self::List(_) => "a list",
            Self::Integer(_) => "a whole number",
            Self::Number(_) => "a number",
            Self::Boolean(_) => "a boolean",
            Self::Other(_) => "a value of another kind",
            Self::Unset => "no value",
        })
    }
}

impl From<&str> for Value {
    fn from(text: &str) -> Self {
        Self::Text(text.to_owned())
    }
}

impl From<String> for Value {
    fn from(text: String) -> Self {
        Self::Text(text)
    }
}

impl From<Vec<&str>> for Value {
    fn from(list: Vec<&str>) -> Self {
        Self::List(list.into_iter().map(str::to_owned).collect())
    }
}

impl<T: Into<Value>> From<Option<T>> for Value {
    fn from(value: Option<T>) -> Self {
        value.map_or(Self::Unset, Into::into)
    }
}

impl From<bool> for Value {
    fn from(flag: bool) -> Self {
        Self::Boolean(flag)
    }
}

impl From<u64> for Value {
    fn from(number: u64) -> Self {
        Self::Integer(number.into())
    }
}

/// In milliseconds, rounded up.
impl From<Duration> for Value {
    fn from(duration: Duration) -> Self {
        Self::Integer(duration.as_nanos().div_ceil(1_000_000) as i128)
    }
}

impl From<&Path> for Value {
    fn from(path: &Path) -> Self {
        path.to_str().map_or_else(|| Self::Other(format!("{path:?} (not UTF-8)")), Self::from)
    }
}

impl From<&PathBuf> for Value {
    fn from(path: &PathBuf) -> Self {
        path.as_path().into()
    }
}

impl From<PathBuf> for Value {
    fn from(path: PathBuf) -> Self {
        path.as_path().into()
    }
}

impl From<Vec<String>> for Value {
    fn from(list: Vec<String>) -> Self {
        Self::List(list)
    }
}

/// Truncates text to a length that suits an error message.
pub(crate) fn cut(text: &str) -> String {
    const LONGEST: usize = 200;
    match text.char_indices().nth(LONGEST) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}

/// The setting being parsed, and the naming convention for its error messages.
#[derive(Clone, Copy)]
pub(super) struct Context {
    pub(super) row: Setting,
    pub(super) spelling: Spelling,
}

impl Context {
    pub(super) fn reject<T>(self, value: &Value, accepted: impl fmt::Display) -> Result<T> {
        let shown = if self.may_be_secret(value) { "<secret>".to_owned() } else { cut(&value.shown()) };
        let name = self.spelling.spell(self.row.name);
        let hint = if let Value::Text(text) = value { hint(&self.row, text) } else { "" };
        Err(Error::new(ErrorKind::InvalidSetting, format!("{name}={shown} is not accepted: {accepted}{hint}")))
    }

    /// Whether a rejected value must not be shown. A path setting may have been given the contents of its file.
    fn may_be_secret(self, value: &Value) -> bool {
        let is_text = matches!(value, Value::Text(_) | Value::List(_));
        self.row.secret || (self.row.kind == Kind::Path && is_text)
    }

    /// Returns the string in `value`, or the setting's error if it has another type.
    fn text(self, value: Value) -> Result<String> {
        match value {
            Value::Text(text) => Ok(text),
            Value::List(_) if self.row.name == "topic" => {
                self.reject(&value, format_args!("it must be text. {}", several_topics_hint(self.spelling)))
            }
            other if self.row.kind == Kind::Path => self.reject(&other, "it must be the path of a file, as text"),
            other => self.reject(&other, "it must be text"),
        }
    }

    /// Returns the list in `value`, or the setting's error if it has another type.
    pub(super) fn list(self, value: Value) -> Result<Vec<String>> {
        match value {
            Value::List(list) => Ok(list),
            // Normalization has turned all other text into a list, so this is a malformed JSON array. It is not shown,
            // because it may contain credentials.
            Value::Text(_) => {
                let accepted = "it is not a JSON array of strings: put each entry in double quotes, or separate the \
                                entries with commas";
                self.reject(&Value::Other("[…]".to_owned()), accepted)
            }
            other => self.reject(&other, "it must be a list of strings or a comma-separated string"),
        }
    }

    /// Parses a string setting with `check`, which accepts only names that are valid in a broker request, such as a
    /// topic or group name.
    fn name<T>(self, value: Value, check: impl FnOnce(&str) -> Result<T, InvalidName>) -> Result<T> {
        let text = self.text(value)?;
        check(&text).map_err(|problem| {
            // `problem` already includes the position of the error, and the value unless it is secret.
            let message = format!("{} is not accepted: {problem}", self.spelling.spell(self.row.name));
            Error::new(ErrorKind::InvalidSetting, message)
        })
    }
}

/// A field type of `Settings`: how it is parsed, and the type that its getter returns.
pub(super) trait Field: Sized {
    type Borrowed<'a>
    where
        Self: 'a;
    const SECRET: bool = false;

    fn from_value(context: Context, value: Value) -> Result<Self>;

    /// Parses the setting's default value. The builder has already checked that the settings without a default were
    /// given.
    fn from_default(context: Context) -> Result<Self> {
        Self::from_value(context, context.row.normalize(context.row.default.into()))
    }

    fn given(&self) -> Self::Borrowed<'_>;
}

/// An optional setting, unset by default.
impl<T: Field> Field for Option<T> {
    type Borrowed<'a>
        = Option<T::Borrowed<'a>>
    where
        T: 'a;
    const SECRET: bool = T::SECRET;

    fn from_value(context: Context, value: Value) -> Result<Self> {
        T::from_value(context, value).map(Some)
    }

    fn from_default(_: Context) -> Result<Self> {
        Ok(None)
    }

    fn given(&self) -> Self::Borrowed<'_> {
        self.as_ref().map(T::given)
    }
}

/// Free text, or one of the setting's choices.
impl Field for String {
    type Borrowed<'a> = &'a str;

    fn from_value(context: Context, value: Value) -> Result<Self> {
        let Kind::Choice(choices) = context.row.kind else { return context.text(value) };
        match value {
            Value::Text(text) if choices.contains(&text.as_str()) => Ok(text),
            other => context.reject(&other, format_args!("it must be one of {}", choices.join(", "))),
        }
    }

    fn given(&self) -> &str {
        self
    }
}

impl Field for Topic {
    type Borrowed<'a> = &'a Topic;

    fn from_value(context: Context, value: Value) -> Result<Self> {
        let topic = context.name(value, |text| Topic::new(text))?;
        if topic.is_pattern() {
            let value = Value::Text(topic.as_str().to_owned());
            return context.reject(&value, "it is a pattern: use a topic name without wildcards");
        }
        Ok(topic)
    }

    fn given(&self) -> &Topic {
        self
    }
}

impl Field for Group {
    type Borrowed<'a> = &'a str;

    fn from_value(context: Context, value: Value) -> Result<Self> {
        context.name(value, |text| Group::new(text))
    }

    fn given(&self) -> &str {
        self.as_str()
    }
}

/// The template for per-topic group names.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct GroupTemplate(String);

impl GroupTemplate {
    pub(super) fn group(&self, group: &Group, topic: &Topic) -> std::result::Result<Group, InvalidName> {
        // Expand in one pass, so that braces in a substituted name are not treated as placeholders.
        let mut name = String::new();
        let mut rest = self.0.as_str();
        while let Some((before, tail)) = rest.split_once('{') {
            let (placeholder, after) = tail.split_once('}').unwrap_or((tail, ""));
            name.push_str(before);
            name.push_str(if placeholder == "topic" { topic.as_str() } else { group.as_str() });
            rest = after;
        }
        name.push_str(rest);
        Group::new(name)
    }
}

impl Field for GroupTemplate {
    type Borrowed<'a> = &'a str;

    fn from_value(context: Context, value: Value) -> Result<Self> {
        let template = context.text(value)?;
        let has_topic = template.contains("{topic}");
        let rest = template.replace("{group}", "").replace("{topic}", "");
        let problem = match rest.find(['{', '}']) {
            Some(start) => {
                let end = rest[start..].find('}').map_or(start, |length| start + length);
                Some(format!("{:?} is not a placeholder", &rest[start..=end]))
            }
            None if rest.is_empty() => None,
            None => Group::new(&rest).err().map(|problem| problem.to_string()),
        };

        if !has_topic || problem.is_some() {
            let accepted = "it must be a group name with {topic} in it, and optionally {group}: \"{group}.{topic}\"";
            let problem = problem.map(|problem| format!(". Here {problem}")).unwrap_or_default();
            return context.reject(&Value::Text(template), format_args!("{accepted}{problem}"));
        }
        Ok(Self(template))
    }

    fn given(&self) -> &str {
        &self.0
    }
}

impl Field for Member {
    type Borrowed<'a> = &'a str;

    fn from_value(context: Context, value: Value) -> Result<Self> {
        let member = context.name(value, |text| Member::new(text))?;
        if member.as_str().len() > 200 {
            let value = Value::Text(member.as_str().to_owned());
            return context.reject(
                &value,
                "it is longer than 200 bytes, which leaves no room for the suffixes that make the member id unique",
            );
        }
        Ok(member)
    }

    fn given(&self) -> &str {
        self.as_str()
    }
}

impl Field for Secret {
    type Borrowed<'a> = &'a Secret;
    const SECRET: bool = true;

    fn from_value(context: Context, value: Value) -> Result<Self> {
        let text = Zeroizing::new(context.text(value)?);
        let wrong = |problem| format!("{} is not accepted: {problem}", context.spelling.spell(context.row.name));
        Self::new("the token", &*text).map_err(|problem| Error::new(ErrorKind::InvalidSetting, wrong(problem)))
    }

    fn given(&self) -> &Secret {
        self
    }
}

impl Field for Principal {
    type Borrowed<'a> = &'a str;

    fn from_value(context: Context, value: Value) -> Result<Self> {
        context.name(value, |text| Self::new(text))
    }

    fn given(&self) -> &str {
        self.as_str()
    }
}

impl Field for Text {
    type Borrowed<'a> = &'a str;

    fn from_value(context: Context, value: Value) -> Result<Self> {
        context.name(value, |text| Self::new(text))
    }

    fn given(&self) -> &str {
        self.as_str()
    }
}

/// An absolute path, so that rereading the file does not depend on the working directory.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct FilePath(String);

impl Field for FilePath {
    type Borrowed<'a> = &'a str;

    fn from_value(context: Context, value: Value) -> Result<Self> {
        let text = context.text(value)?;
        if text.contains("-----BEGIN") {
            let name = context.spelling.spell(context.row.name);
            let message = format!("{name} must be the path of a file, not its contents");
            return Err(Error::new(ErrorKind::InvalidSetting, message));
        }
        let absolute = std::path::absolute(&text).ok().and_then(|path| path.into_os_string().into_string().ok());
        match absolute {
            Some(path) => Ok(Self(path)),
            None => context.reject(&Value::Text(text), "it must be the path of a file"),
        }
    }

    fn given(&self) -> &str {
        &self.0
    }
}

/// The value of `required_features`: the names of the features that the brokers must support.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Features {
    written: Vec<String>,
    names: Vec<Text>,
}

impl Features {
    pub(super) fn names(&self) -> &[Text] {
        &self.names
    }
}

impl Field for Features {
    type Borrowed<'a> = &'a [String];

    fn from_value(context: Context, value: Value) -> Result<Self> {
        let written = context.list(value)?;
        let is_plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_';
        let parse = |name: &String| if name.chars().all(is_plain) { Text::new(name).ok() } else { None };
        let names = written.iter().map(parse).collect();
        match names {
            Some(names) => Ok(Self { written, names }),
            None => context.reject(&Value::List(written), "expected feature names such as subscription_groups_v1"),
        }
    }

    fn given(&self) -> &[String] {
        &self.written
    }
}

/// The value of `topics`, without repetitions.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Topics {
    written: Vec<String>,
    names: Vec<Topic>,
}

impl Topics {
    pub(super) fn names(&self) -> &[Topic] {
        &self.names
    }
}

impl Field for Topics {
    type Borrowed<'a> = &'a [String];

    fn from_value(context: Context, value: Value) -> Result<Self> {
        let entries = context.list(value)?;
        // Normalization does not split an entry that could be a credential, such as `env=prod,env=test`.
        let words = entries.iter().flat_map(|entry| entry.split(is_separator));
        let mut names = Vec::new();
        let mut seen = BTreeSet::new();
        for word in words.filter(|word| !word.is_empty()) {
            if is_list_syntax(word) {
                let accepted = format_args!(
                    "{:?} is no topic's name. Separate the names with commas, as in orders,refunds, or give a JSON array, \
                     as in [\"orders\", \"refunds\"]",
                    cut(word)
                );
                return context.reject(&Value::List(entries.clone()), accepted);
            }
            let topic = Topic::from_value(context, word.into())?;
            if seen.insert(word) {
                names.push(topic);
            }
        }
        Ok(Self { written: names.iter().map(ToString::to_string).collect(), names })
    }

    fn given(&self) -> &[String] {
        &self.written
    }
}

/// Whether a word is part of a YAML list, a comment or a list in brackets. A consumer would wait for such a topic.
fn is_list_syntax(word: &str) -> bool {
    word == "-" || word.starts_with(['#', '{', '(', '[']) || word.ends_with(['}', ')', ']'])
}

/// The bootstrap addresses, both as configured and parsed.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Brokers {
    written: Vec<String>,
    pub(super) addresses: Vec<Address>,
}

impl Field for Brokers {
    type Borrowed<'a> = &'a [String];

    fn from_value(context: Context, value: Value) -> Result<Self> {
        let written = context.list(value)?;
        let mut addresses = Vec::with_capacity(written.len());
        for broker in &written {
            match broker.parse() {
                Ok(address) => addresses.push(address),
                Err(problem) => {
                    let name = context.spelling.spell(context.row.name);
                    // An entry with user information or a query string may contain a secret, so do not print it.
                    let shown = if let Some(c) = broker.chars().find(|c| matches!(c, '@' | '?' | '=')) {
                        format!("an entry with {c:?}")
                    } else {
                        format!("{:?}", cut(broker))
                    };
                    let hint = hint(&context.row, broker);
                    let message = format!("{name} has {shown}, which is not host:port: {problem}{hint}");
                    return Err(Error::new(ErrorKind::InvalidSetting, message));
                }
            }
        }
        Ok(Self { written, addresses })
    }

    fn given(&self) -> &[String] {
        &self.written
    }
}

impl Field for u64 {
    type Borrowed<'a> = Self;

    fn from_value(context: Context, value: Value) -> Result<Self> {
        let Kind::Integer { min, max } = context.row.kind else { unreachable!("an integer field has an integer row") };
        let number = match &value {
            Value::Integer(number) => Self::try_from(*number).ok(),
            _ => None,
        };
        match number {
            Some(number) if (min..=max).contains(&number) => Ok(number),
            _ => context.reject(&value, format_args!("it must be a whole number from {min} to {max}")),
        }
    }

    fn given(&self) -> Self {
        *self
    }
}

impl Field for f64 {
    type Borrowed<'a> = Self;

    fn from_value(context: Context, value: Value) -> Result<Self> {
        match &value {
            Value::Number(number) if number.is_finite() => Ok(*number),
            _ => context.reject(&value, "it must be a number without a unit, such as 0.5. Write 2% as 0.02"),
        }
    }

    fn given(&self) -> Self {
        *self
    }
}

impl Field for bool {
    type Borrowed<'a> = Self;

    fn from_value(context: Context, value: Value) -> Result<Self> {
        match &value {
            Value::Boolean(flag) => Ok(*flag),
            Value::Other(_) if context.row.name == "tls" => {
                context.reject(&value, format_args!("it must be true or false. {}", tls_hint(context.spelling)))
            }
            _ => context.reject(&value, "it must be true or false (or yes/no, on/off, 1/0)"),
        }
    }

    fn given(&self) -> Self {
        *self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_are_redacted_in_debug_output_and_errors() {
        const ROW: Setting = Setting {
            name: "token",
            kind: Kind::Text,
            default: None,
            secret: <Option<Secret> as Field>::SECRET,
            doc: "",
        };
        let context = Context { row: ROW, spelling: Spelling::Snake };
        let taken = <Option<Secret> as Field>::from_value(context, "hunter2".into()).unwrap();
        assert_eq!(format!("{taken:?}"), "Some(<secret>)");
        assert_eq!(taken.given().map(Secret::expose), Some("hunter2"));
        for wrong in [Value::from("hunter 2"), "".into(), vec!["hunter2"].into(), Value::Other("hunter2".into())] {
            let shown = format!("{wrong:?}");
            let error = <Option<Secret> as Field>::from_value(context, wrong).unwrap_err().to_string();
            assert!(error.starts_with("token") && error.contains(" is not accepted: "), "{error}");
            assert!(!error.contains("hunter") && !shown.contains("hunter"), "{error} {shown}");
        }
    }
}
