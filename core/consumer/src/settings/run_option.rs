//! The definition of a run option, the types that an option can have, and the validation of its values.

use std::borrow::Cow;
use std::fmt;
use std::time::Duration;

use cursus_wire::Topic;

use super::value::{Context, Field, Topics};
use super::{Kind, Setting, Spelling, Value};
use crate::batch::MAX_DURATION;
use crate::error::{Error, ErrorKind, Result};

/// The type of a run option's value. Each binding converts these kinds, and knows no single option.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum OptionKind {
    /// A `usize`.
    Size,
    /// A `u32`.
    Count,
    /// A number that may have a fraction, such as a rate.
    Number,
    /// A length of time.
    Duration,
    /// `true` or `false`.
    Boolean,
    /// One of a fixed set of strings.
    Choice(&'static [&'static str]),
    /// Text.
    Text,
    /// The name of one topic.
    Topic,
    /// The names of one or more topics, as text in which commas separate them.
    Topics,
}

/// The value of a run option.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub enum OptionValue {
    /// A size or a count.
    Integer(u64),
    /// A number that may have a fraction.
    Number(f64),
    /// A length of time. [`Duration::MAX`] means no limit.
    Duration(Duration),
    /// A boolean.
    Boolean(bool),
    /// A choice, a topic or other text.
    Text(String),
}

impl fmt::Display for OptionValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Integer(number) => write!(f, "{number}"),
            Self::Number(number) => write!(f, "{number}"),
            Self::Duration(Duration::ZERO) => f.write_str("0"),
            Self::Duration(time) if *time >= MAX_DURATION => f.write_str("unlimited"),
            Self::Duration(time) => write!(f, "{time:?}"),
            Self::Boolean(flag) => write!(f, "{flag}"),
            Self::Text(text) => write!(f, "{text:?}"),
        }
    }
}

/// The definition of one run option.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub struct RunOption {
    /// The name in Rust, Python and C++, whose durations have their own unit.
    pub name: &'static str,
    /// The name in C and, in camelCase, in JavaScript. That of a duration ends in `_ms`.
    pub name_with_unit: &'static str,
    /// The name of the setting that supplies the option, and so of its environment variable.
    pub setting_name: &'static str,
    /// The type of the value.
    pub kind: OptionKind,
    /// Whether zero is rejected.
    pub is_positive: bool,
    /// The largest size, count or number, if that is less than its type allows.
    pub max: Option<u64>,
    /// Whether only batch handlers use the option.
    pub is_for_batches: bool,
    /// Returns the default, or `None` if there is none or it depends on other options.
    pub initial: fn() -> Option<OptionValue>,
    /// The default in words.
    pub default: &'static str,
    /// The description.
    pub doc: &'static str,
}

impl RunOption {
    /// Returns an option without documentation or rules, for a field of type `T`.
    pub(super) const fn new<T: OptionField>(
        name: &'static str,
        name_in_milliseconds: &'static str,
        initial: fn() -> Option<OptionValue>,
    ) -> Self {
        let name_with_unit = if matches!(T::KIND, OptionKind::Duration) { name_in_milliseconds } else { name };
        Self {
            name,
            name_with_unit,
            setting_name: name_with_unit,
            kind: T::KIND,
            is_positive: false,
            max: None,
            is_for_batches: false,
            initial,
            default: "",
            doc: "",
        }
    }

    /// Returns the name of the argument of `run` in Python or JavaScript.
    pub fn argument_name(&self, spelling: Spelling) -> Cow<'static, str> {
        spelling.spell(if spelling == Spelling::Camel { self.name_with_unit } else { self.name })
    }

    /// Whether the option can be null in Python and C++, which means that it is not set.
    pub fn is_nullable(&self) -> bool {
        self.kind == OptionKind::Duration || (self.initial)().is_none()
    }

    /// Returns the setting that supplies this option. It takes a duration in whole milliseconds.
    pub fn setting(&self) -> Setting {
        let kind = match self.kind {
            OptionKind::Size | OptionKind::Count | OptionKind::Duration => {
                Kind::Integer { min: self.is_positive.into(), max: self.max.unwrap_or(u32::MAX.into()) }
            }
            OptionKind::Number => Kind::Number,
            OptionKind::Boolean => Kind::Boolean,
            OptionKind::Choice(choices) => Kind::Choice(choices),
            OptionKind::Text | OptionKind::Topic => Kind::Text,
            OptionKind::Topics => Kind::List,
        };
        Setting { name: self.setting_name, kind, default: Some(""), secret: false, doc: self.doc }
    }

    /// Validates a value of this option's [setting](Self::setting). Returns `None` if it counts as not set.
    pub(super) fn parse(&self, value: Value, spelling: Spelling) -> Result<Option<OptionValue>> {
        let context = Context { row: self.setting(), spelling };
        let value = context.row.normalize(value);
        if value == Value::Unset {
            return Ok(None);
        }

        let given = value.clone();
        let parsed = match self.kind {
            OptionKind::Size | OptionKind::Count => OptionValue::Integer(Field::from_value(context, given)?),
            OptionKind::Number => OptionValue::Number(Field::from_value(context, given)?),
            OptionKind::Duration => Duration::from_millis(Field::from_value(context, given)?).into(),
            OptionKind::Boolean => OptionValue::Boolean(Field::from_value(context, given)?),
            OptionKind::Choice(_) | OptionKind::Text => OptionValue::Text(Field::from_value(context, given)?),
            OptionKind::Topic => OptionValue::Text(Topic::from_value(context, given)?.as_str().to_owned()),
            OptionKind::Topics => match Topics::from_value(context, given)?.given() {
                [] => return Ok(None),
                names => OptionValue::Text(names.join(",")),
            },
        };
        match self.broken_rule(&parsed) {
            Some(rule) => context.reject(&value, format_args!("it must be {rule}")),
            None => Ok(Some(parsed)),
        }
    }

    /// Checks the range of an argument.
    pub(crate) fn check(&self, value: &OptionValue, spelling: Spelling) -> Result<()> {
        match self.broken_rule(value) {
            Some(rule) => Err(self.rejection(value, &rule, spelling)),
            None => Ok(()),
        }
    }

    /// Describes the valid range if `value` is outside it.
    fn broken_rule(&self, value: &OptionValue) -> Option<String> {
        const POSITIVE: &str = "positive, or omitted for the default";
        let min = u64::from(self.is_positive);
        match (value, self.max) {
            (OptionValue::Integer(number), Some(max)) if !(min..=max).contains(number) => {
                Some(format!("between {min} and {max}"))
            }
            (OptionValue::Number(number), Some(max)) if !(0.0..=max as f64).contains(number) => {
                Some(format!("between 0 and {max}"))
            }
            (OptionValue::Integer(number), _) if *number < min => Some(format!("{min} or more")),
            (OptionValue::Duration(Duration::ZERO), _) if self.is_positive => Some(POSITIVE.to_owned()),
            (OptionValue::Number(number), _) if number.is_nan() || *number <= 0.0 => {
                if self.is_positive {
                    Some(POSITIVE.to_owned())
                } else {
                    (*number != 0.0).then(|| "0 or more".to_owned())
                }
            }
            _ => None,
        }
    }

    fn rejection(&self, value: &OptionValue, rule: &str, spelling: Spelling) -> Error {
        let message = format!("{}={value} is not accepted: it must be {rule}", self.argument_name(spelling));
        Error::new(ErrorKind::InvalidArgument, message)
    }
}

/// A field type of `RunOptions`.
pub(super) trait OptionField: Sized {
    /// The type that the setter converts its argument to.
    type Given: Into<OptionValue>;
    const KIND: OptionKind;

    fn from_value(row: &RunOption, value: &OptionValue) -> Result<Self>;

    fn value(&self) -> Option<OptionValue>;
}

/// An option that has no fixed default.
impl<T: OptionField> OptionField for Option<T> {
    type Given = T::Given;
    const KIND: OptionKind = T::KIND;

    fn from_value(row: &RunOption, value: &OptionValue) -> Result<Self> {
        T::from_value(row, value).map(Some)
    }

    fn value(&self) -> Option<OptionValue> {
        self.as_ref().and_then(T::value)
    }
}

/// Implements [`OptionField`]. `$read` converts the contents of the variant to the type, and fails if they do not fit.
macro_rules! option_fields {
    ($($type:ty: $kind:ident in $variant:ident, $expected:literal, $write:expr, $read:expr;)*) => {$(
        impl From<$type> for OptionValue {
            fn from(value: $type) -> Self {
                Self::$variant($write(value))
            }
        }

        impl OptionField for $type {
            type Given = Self;
            const KIND: OptionKind = OptionKind::$kind;

            fn from_value(row: &RunOption, value: &OptionValue) -> Result<Self> {
                let read = if let OptionValue::$variant(inner) = value { $read(inner.clone()) } else { None };
                read.ok_or_else(|| row.rejection(value, $expected, Spelling::Snake))
            }

            fn value(&self) -> Option<OptionValue> {
                Some(self.clone().into())
            }
        }
    )*};
}

option_fields! {
    usize: Size in Integer, "a whole number", |size| size as u64, |number| usize::try_from(number).ok();
    u32: Count in Integer, "a whole number below 2^32", u64::from, |number| u32::try_from(number).ok();
    f64: Number in Number, "a number", f64::from, Some;
    Duration: Duration in Duration, "a duration", Duration::from, |time| Some(MAX_DURATION.min(time));
    bool: Boolean in Boolean, "true or false", bool::from, Some;
    String: Text in Text, "text", String::from, Some;
}
