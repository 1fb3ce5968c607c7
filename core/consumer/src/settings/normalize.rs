//! Converts values as people type them into the canonical form of their setting.
//!
//! A value that cannot be converted is returned as it is, and validation rejects it with its original text.

use zeroize::Zeroizing;

use super::{Kind, Setting, Value};

impl Setting {
    /// Returns the canonical, typed form of a value: `" YES\n"` becomes `true`, and empty text becomes [`Value::Unset`].
    /// [`SettingsBuilder::set`](super::SettingsBuilder::set) does this itself, and also validates the value.
    pub fn normalize(&self, value: Value) -> Value {
        match (self.kind, value) {
            (kind, Value::Text(text)) => {
                let text = Zeroizing::new(text);
                parse(kind, text.trim()).unwrap_or_else(|| text.trim().into())
            }
            (Kind::List, Value::List(entries)) => list(entries.iter().map(String::as_str)),
            (Kind::Boolean, Value::Integer(number @ (0 | 1))) => Value::Boolean(number == 1),
            (Kind::Number, Value::Integer(number)) => Value::Number(number as f64),
            // A parser of settings files makes a float of `1.8e+06`. One below 1,000 stays ambiguous, because the file may
            // have said `30.000`.
            (Kind::Integer { .. }, Value::Number(number)) if number.fract() == 0.0 && (1e3..1e16).contains(&number) => {
                Value::Integer(number as i128)
            }
            // Versions are often written without quotes: `wire_version = 2`, `tls_min_version = 1.3`.
            (Kind::Choice(choices), Value::Integer(number)) if choices.contains(&&*number.to_string()) => {
                number.to_string().into()
            }
            (Kind::Choice(choices), Value::Number(number)) if choices.contains(&&*format!("{number:?}")) => {
                format!("{number:?}").into()
            }
            (_, value) => value,
        }
    }
}

fn parse(kind: Kind, text: &str) -> Option<Value> {
    match kind {
        _ if text.is_empty() => Some(Value::Unset),
        Kind::Text | Kind::Path => None,
        Kind::Integer { min, max } => {
            let number = whole_number(&text.replace('_', ""))?;
            (min..=max).contains(&number).then(|| number.into())
        }
        Kind::Number => {
            let number: f64 = text.replace('_', "").parse().ok()?;
            number.is_finite().then_some(Value::Number(number))
        }
        Kind::Boolean => match &*text.to_ascii_lowercase() {
            "true" | "t" | "yes" | "y" | "on" | "1" => Some(true.into()),
            "false" | "f" | "no" | "n" | "off" | "0" => Some(false.into()),
            _ => None,
        },
        Kind::Choice(choices) => {
            let word = text.to_ascii_lowercase().replace('-', "_");
            choices.contains(&&*word).then(|| word.into())
        }
        // Require the closing bracket too: an IPv6 address also starts with `[`, but it ends with its port.
        Kind::List if text.starts_with('[') && text.ends_with(']') => {
            let entries: Vec<String> = serde_json::from_str(text).ok()?;
            Some(list(entries.iter().map(String::as_str)))
        }
        Kind::List => Some(list([text])),
    }
}

/// Parses digits, or a number with an exponent, such as Helm's `1.8e+06`. It avoids floats, which would round.
fn whole_number(text: &str) -> Option<u64> {
    let Some((mantissa, exponent)) = text.split_once(['e', 'E']) else { return text.parse().ok() };
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    if whole.is_empty() {
        return None;
    }
    let digits: u128 = format!("{whole}{fraction}").parse().ok()?;
    let exponent: i32 = exponent.parse().ok()?;
    let shift = exponent.checked_sub(fraction.len().try_into().ok()?)?;
    let scale = 10u128.checked_pow(shift.unsigned_abs())?;
    if shift < 0 && !digits.is_multiple_of(scale) {
        return None;
    }
    let number = if shift < 0 { digits / scale } else { digits.checked_mul(scale)? };
    number.try_into().ok()
}

fn list<'a>(entries: impl IntoIterator<Item = &'a str>) -> Value {
    let words = entries.into_iter().flat_map(|entry| {
        // Do not split an entry that may contain credentials, so that the error message can recognise and hide all of
        // it.
        let may_be_secret = entry.contains(['@', '?', '=']);
        entry.split(move |c: char| !may_be_secret && is_separator(c))
    });
    let words: Vec<_> = words.filter(|word| !word.is_empty()).map(|word| without_scheme(word).to_owned()).collect();
    if words.is_empty() { Value::Unset } else { Value::List(words) }
}

/// Whether a character separates the entries of a list that is given as text.
pub(super) fn is_separator(c: char) -> bool {
    c == ',' || c == ';' || c.is_whitespace()
}

fn without_scheme(address: &str) -> &str {
    match address.split_once("://") {
        Some((scheme, rest)) if scheme.eq_ignore_ascii_case("tcp") => rest.trim_end_matches('/'),
        _ => address,
    }
}

/// Names the likely mistake in a rejected value, as a sentence to append to the error message.
pub(super) fn hint(row: &Setting, text: &str) -> &'static str {
    let is_number = matches!(row.kind, Kind::Integer { .. }) && text.starts_with(|c: char| c.is_ascii_digit());
    let has_unit = is_number && text.ends_with(char::is_alphabetic);
    if text.starts_with(['"', '\'', '“', '‘']) {
        ". The quotes are part of the value: remove them"
    } else if text.contains(['\u{feff}', '\u{200b}']) {
        ". The value contains an invisible character: retype it"
    } else if text.starts_with('$') {
        ". The value looks like a variable that was not expanded"
    } else if has_unit && row.name.ends_with("_ms") {
        ". Give milliseconds, without a unit"
    } else if has_unit && row.name.ends_with("_bytes") {
        ". Give bytes, without a unit"
    } else if is_number && text.contains([',', '.', ' ']) && !text.contains(['e', 'E']) {
        ". A decimal or thousands separator is ambiguous: use digits only"
    } else {
        ""
    }
}
