//! Values on their way into settings: what a row takes, and what it says to what it doesn't.

use std::fmt;

use cursus_wire::name::Secret;
use cursus_wire::{Group, InvalidName, Member, Principal, Text, Topic};
use zeroize::Zeroizing;

use super::normalize::hint;
use super::{Kind, Setting, Spelling};
use crate::brokers::Address;
use crate::error::{Error, ErrorKind, Result};

/// A value on its way into a setting, as a binding got it from its language. It may be a secret, so it shows itself nowhere.
#[derive(Clone, PartialEq)]
#[non_exhaustive]
pub enum Value {
    /// Text.
    Text(String),
    /// A list of texts.
    List(Vec<String>),
    /// A whole number.
    Integer(i128),
    /// A truth value.
    Boolean(bool),
    /// Something else, described for the error's message.
    Other(String),
    /// No value, such as Python's `None` or an empty variable. The setting takes its default.
    Unset,
}

impl Value {
    /// As a message shows it.
    fn shown(&self) -> String {
        match self {
            Self::Text(text) => format!("{text:?}"),
            Self::List(list) => format!("{list:?}"),
            Self::Integer(number) => number.to_string(),
            Self::Boolean(truth) => truth.to_string(),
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
            Self::Boolean(_) => "a truth value",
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
    fn from(truth: bool) -> Self {
        Self::Boolean(truth)
    }
}

impl From<u64> for Value {
    fn from(number: u64) -> Self {
        Self::Integer(number.into())
    }
}

impl From<Vec<String>> for Value {
    fn from(list: Vec<String>) -> Self {
        Self::List(list)
    }
}

/// The start of a text, short enough for a message.
pub(crate) fn cut(text: &str) -> String {
    const LONGEST: usize = 200;
    match text.char_indices().nth(LONGEST) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}

/// Where a value is to go, for the messages about it.
#[derive(Clone, Copy)]
pub(super) struct Place {
    pub(super) row: &'static Setting,
    pub(super) spelling: Spelling,
}

impl Place {
    fn refuse<T>(self, value: &Value, accepted: impl fmt::Display) -> Result<T> {
        let shown = if self.row.secret { "<secret>".to_owned() } else { cut(&value.shown()) };
        let name = self.spelling.spell(self.row.name);
        let hint = if let Value::Text(text) = value { hint(self.row, text) } else { "" };
        Err(Error::new(ErrorKind::InvalidSetting, format!("{name}={shown} is not accepted: {accepted}{hint}")))
    }

    /// The text of a value, which has some.
    fn text(self, value: Value) -> Result<String> {
        match value {
            Value::Text(text) => Ok(text),
            other => self.refuse(&other, "it is text"),
        }
    }

    /// The texts of a value that has several.
    fn list(self, value: Value) -> Result<Vec<String>> {
        match value {
            Value::List(list) => Ok(list),
            // Text is left only if it is a malformed array. It is not shown, because it may contain credentials.
            Value::Text(_) => self.refuse(&Value::Other("[…]".to_owned()), "it is not a JSON array of strings: put each entry in double quotes, or separate the entries with commas"),
            other => self.refuse(&other, "it is a list of texts, or one text with commas between"),
        }
    }

    /// The same checked as the protocol has it.
    fn name<T>(self, value: Value, check: impl FnOnce(&str) -> Result<T, InvalidName>) -> Result<T> {
        let text = self.text(value)?;
        check(&text).map_err(|problem| {
            // It shows the value where that may be shown, and where in it the trouble is.
            let message = format!("{} is not accepted: {problem}", self.spelling.spell(self.row.name));
            Error::new(ErrorKind::InvalidSetting, message)
        })
    }
}

/// How a field takes a value of its kind, and gives it.
pub(super) trait Field: Sized {
    type Given<'a>
    where
        Self: 'a;
    const SECRET: bool = false;

    fn from_value(place: Place, value: Value) -> Result<Self>;

    /// What has no default was asked for already.
    fn from_default(place: Place) -> Result<Self> {
        Self::from_value(place, place.row.normalize(place.row.default.into()))
    }

    fn given(&self) -> Self::Given<'_>;
}

/// Where no value is a value too.
impl<T: Field> Field for Option<T> {
    type Given<'a>
        = Option<T::Given<'a>>
    where
        T: 'a;
    const SECRET: bool = T::SECRET;

    fn from_value(place: Place, value: Value) -> Result<Self> {
        T::from_value(place, value).map(Some)
    }

    fn from_default(_: Place) -> Result<Self> {
        Ok(None)
    }

    fn given(&self) -> Self::Given<'_> {
        self.as_ref().map(T::given)
    }
}

/// One of a few words.
impl Field for String {
    type Given<'a> = &'a str;

    fn from_value(place: Place, value: Value) -> Result<Self> {
        let Kind::Choice(choices) = place.row.kind else { return place.text(value) };
        match value {
            Value::Text(text) if choices.contains(&text.as_str()) => Ok(text),
            other => place.refuse(&other, format_args!("it is one of {}", choices.join(", "))),
        }
    }

    fn given(&self) -> &str {
        self
    }
}

impl Field for Topic {
    type Given<'a> = &'a Topic;

    fn from_value(place: Place, value: Value) -> Result<Self> {
        let topic = place.name(value, |text| Topic::new(text))?;
        if topic.is_pattern() {
            let value = Value::Text(topic.as_str().to_owned());
            return place.refuse(&value, "it is a pattern, and a group can't join one: name the topic");
        }
        Ok(topic)
    }

    fn given(&self) -> &Topic {
        self
    }
}

impl Field for Group {
    type Given<'a> = &'a str;

    fn from_value(place: Place, value: Value) -> Result<Self> {
        place.name(value, |text| Group::new(text))
    }

    fn given(&self) -> &str {
        self.as_str()
    }
}

/// How the groups of several topics are called.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct GroupTemplate(String);

impl GroupTemplate {
    pub(super) fn group(&self, group: &Group, topic: &Topic) -> std::result::Result<Group, InvalidName> {
        // In one go: what a name holds is no place for another.
        let mut name = String::new();
        let mut rest = self.0.as_str();
        while let Some((before, behind)) = rest.split_once('{') {
            let (place, after) = behind.split_once('}').unwrap_or((behind, ""));
            name.push_str(before);
            name.push_str(if place == "topic" { topic.as_str() } else { group.as_str() });
            rest = after;
        }
        name.push_str(rest);
        Group::new(name)
    }
}

impl Field for GroupTemplate {
    type Given<'a> = &'a str;

    fn from_value(place: Place, value: Value) -> Result<Self> {
        let template = place.text(value)?;
        let (plain, topics) = (template.replace("{group}", ""), template.matches("{topic}").count());
        let rest = plain.replace("{topic}", "");
        let problem = match rest.find(['{', '}']) {
            Some(at) => Some(format!("{:?} is neither", &rest[at..=rest[at..].find('}').map_or(at, |end| at + end)])),
            None if rest.is_empty() => None,
            None => Group::new(&rest).err().map(|problem| problem.to_string()),
        };
        if topics == 0 || problem.is_some() {
            let accepted = "it is the name of a group with {topic} in it, and {group} if you like: \"{group}.{topic}\"";
            let problem = problem.map(|problem| format!(". Here {problem}")).unwrap_or_default();
            return place.refuse(&Value::Text(template), format_args!("{accepted}{problem}"));
        }
        Ok(Self(template))
    }

    fn given(&self) -> &str {
        &self.0
    }
}

impl Field for Member {
    type Given<'a> = &'a str;

    fn from_value(place: Place, value: Value) -> Result<Self> {
        let member = place.name(value, |text| Member::new(text))?;
        if member.as_str().len() > 200 {
            let value = Value::Text(member.as_str().to_owned());
            return place.refuse(&value, "it is longer than 200 bytes, which leaves no room for its suffixes");
        }
        Ok(member)
    }

    fn given(&self) -> &str {
        self.as_str()
    }
}

impl Field for Secret {
    type Given<'a> = &'a Secret;
    const SECRET: bool = true;

    fn from_value(place: Place, value: Value) -> Result<Self> {
        let text = Zeroizing::new(place.text(value)?);
        let wrong = |problem| format!("{} is not accepted: {problem}", place.spelling.spell(place.row.name));
        Self::new("the token", &*text).map_err(|problem| Error::new(ErrorKind::InvalidSetting, wrong(problem)))
    }

    fn given(&self) -> &Secret {
        self
    }
}

impl Field for Principal {
    type Given<'a> = &'a str;

    fn from_value(place: Place, value: Value) -> Result<Self> {
        place.name(value, |text| Self::new(text))
    }

    fn given(&self) -> &str {
        self.as_str()
    }
}

/// Where a file is, wherever the process will be when it is read again.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct FilePath(String);

impl Field for FilePath {
    type Given<'a> = &'a str;

    fn from_value(place: Place, value: Value) -> Result<Self> {
        let text = place.text(value)?;
        if text.contains("-----BEGIN") {
            let name = place.spelling.spell(place.row.name);
            let message = format!("{name} is the path of a file, and was given what such a file holds");
            return Err(Error::new(ErrorKind::InvalidSetting, message));
        }
        let absolute = std::path::absolute(&text).ok().and_then(|path| path.into_os_string().into_string().ok());
        absolute.map(Self).map_or_else(|| place.refuse(&Value::Text(text), "it is the path of a file"), Ok)
    }

    fn given(&self) -> &str {
        &self.0
    }
}

/// Names of the protocol's features.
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
    type Given<'a> = &'a [String];

    fn from_value(place: Place, value: Value) -> Result<Self> {
        let written = place.list(value)?;
        let is_plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_';
        let names = written.iter().map(|name| name.chars().all(is_plain).then(|| Text::new(name).ok())?).collect();
        match names {
            Some(names) => Ok(Self { written, names }),
            None => place.refuse(&Value::List(written), "a feature is called like subscription_groups_v1"),
        }
    }

    fn given(&self) -> &[String] {
        &self.written
    }
}

/// Brokers' addresses, and how they were written.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Brokers {
    written: Vec<String>,
    pub(super) addresses: Vec<Address>,
}

impl Field for Brokers {
    type Given<'a> = &'a [String];

    fn from_value(place: Place, value: Value) -> Result<Self> {
        let written = place.list(value)?;
        let mut addresses = Vec::with_capacity(written.len());
        for broker in &written {
            match broker.parse() {
                Ok(address) => addresses.push(address),
                Err(problem) => {
                    let name = place.spelling.spell(place.row.name);
                    // Whoever writes more than a host and a port has perhaps written a secret.
                    let shown = if let Some(c) = broker.chars().find(|c| matches!(c, '@' | '?' | '=')) {
                        format!("an entry with {c:?}")
                    } else {
                        format!("{:?}", cut(broker))
                    };
                    let hint = hint(place.row, broker);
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
    type Given<'a> = Self;

    fn from_value(place: Place, value: Value) -> Result<Self> {
        let Kind::Integer { min, max } = place.row.kind else { unreachable!("an integer field has an integer row") };
        let number = match &value {
            Value::Integer(number) => Some(*number),
            _ => None,
        };
        match number.and_then(|number| Self::try_from(number).ok()) {
            Some(number) if (min..=max).contains(&number) => Ok(number),
            _ => place.refuse(&value, format_args!("it is a whole number from {min} to {max}")),
        }
    }

    fn given(&self) -> Self {
        *self
    }
}

impl Field for bool {
    type Given<'a> = Self;

    fn from_value(place: Place, value: Value) -> Result<Self> {
        match &value {
            Value::Boolean(truth) => Ok(*truth),
            _ => place.refuse(&value, "it is true or false (or yes/no, on/off, 1/0)"),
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
    fn a_secret_is_shown_by_nothing() {
        const ROW: Setting = Setting {
            name: "token",
            kind: Kind::Text,
            default: None,
            secret: <Option<Secret> as Field>::SECRET,
            doc: "",
        };
        let place = Place { row: &ROW, spelling: Spelling::Snake };
        let taken = <Option<Secret> as Field>::from_value(place, "hunter2".into()).unwrap();
        assert_eq!(format!("{taken:?}"), "Some(<secret>)");
        assert_eq!(taken.given().map(Secret::expose), Some("hunter2"));
        for wrong in [Value::from("hunter 2"), "".into(), vec!["hunter2"].into(), Value::Other("hunter2".into())] {
            let shown = format!("{wrong:?}");
            let error = <Option<Secret> as Field>::from_value(place, wrong).unwrap_err().to_string();
            assert!(error.starts_with("token") && error.contains(" is not accepted: "), "{error}");
            assert!(!error.contains("hunter") && !shown.contains("hunter"), "{error} {shown}");
        }
    }
}
