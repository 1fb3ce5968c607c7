//! Converts an options object to settings. The core's settings table validates names and values.

use cursus_consumer::settings::{Spelling, toml_file};
use cursus_consumer::{Settings, SettingsBuilder, Value};
use napi::bindgen_prelude::{Array, BigInt, FromNapiValue, JsObjectValue, JsValue, Object, Unknown};
use napi::{Env, Result, ValueType};
use napi_derive::napi;

use crate::hooks::enter;
use crate::value::OwnedValue;

fn builder() -> SettingsBuilder {
    Settings::builder().spelled(Spelling::Camel)
}

pub(crate) fn settings(env: &Env, input: &Object<'_>) -> Result<Settings> {
    let mut settings = builder();
    for name in Object::keys(input)? {
        let value: Unknown<'_> = input.get_named_property(&name)?;
        // Treat `undefined` as omitted, so that `{ groupId: process.env.GROUP }` works.
        if value.get_type()? == ValueType::Undefined {
            continue;
        }
        let value = setting(value)?;
        enter(env, || settings.set(&name, value).map(drop))?;
    }
    enter(env, || settings.build())
}

fn setting(input: Unknown<'_>) -> Result<Value> {
    Ok(match input.get_type()? {
        ValueType::String => Value::Text(text(input)?),
        ValueType::Boolean => Value::Boolean(bool::from_unknown(input)?),
        ValueType::Number => {
            let number = f64::from_unknown(input)?;
            // The cast is exact below 2^53, and every setting rejects larger numbers.
            if number.fract() == 0.0 { Value::Integer(number as i128) } else { Value::Number(number) }
        }
        ValueType::BigInt => {
            let (number, lossless) = BigInt::from_unknown(input)?.get_i128();
            if lossless { Value::Integer(number) } else { Value::Other("a number of over 127 bits".to_owned()) }
        }
        ValueType::Null => Value::Unset,
        ValueType::Object if input.is_array()? => list(Array::from_unknown(input)?)?,
        ValueType::Object => Value::Other("an object".to_owned()),
        ValueType::Function => Value::Other("a function".to_owned()),
        _ => Value::Other("a value of an unsupported type".to_owned()),
    })
}

fn list(input: Array<'_>) -> Result<Value> {
    let mut texts = Vec::new();
    for i in 0..input.len() {
        match input.get::<Unknown<'_>>(i)? {
            Some(entry) if entry.get_type()? == ValueType::String => texts.push(text(entry)?),
            _ => return Ok(Value::Other("an array containing a non-string".to_owned())),
        }
    }
    Ok(Value::List(texts))
}

fn text(input: Unknown<'_>) -> Result<String> {
    String::from_unknown(input)
}

/// Returns the names of all settings in camelCase.
#[napi]
pub fn setting_names() -> Vec<String> {
    builder().rows().map(|row| Spelling::Camel.spell(row.name).into_owned()).collect()
}

/// Returns the names of the settings whose values must not be printed, in camelCase.
#[napi]
pub fn secret_setting_names() -> Vec<String> {
    builder().rows().filter(|row| row.secret).map(|row| Spelling::Camel.spell(row.name).into_owned()).collect()
}

/// Validates one setting and returns its canonical value, or `undefined` if it is not set.
#[napi(ts_return_type = "unknown")]
pub fn read_setting(env: &Env, name: String, input: Unknown<'_>) -> Result<OwnedValue> {
    let value = setting(input)?;
    enter(env, || builder().set(&name, value.clone()).map(drop))?;
    Ok(canonical(&name, value))
}

/// Returns the canonical settings of a TOML file's table.
#[napi(ts_return_type = "object")]
pub fn read_settings_file(env: &Env, path: String, table: Option<String>) -> Result<OwnedValue> {
    let table = table.as_deref().unwrap_or(toml_file::DEFAULT_TABLE);
    let mut settings = Vec::new();
    for (name, value) in enter(env, || toml_file::read(path.as_ref(), table))? {
        let name = Spelling::Camel.spell(name).into_owned();
        let value = canonical(&name, value);
        settings.push((name, value));
    }
    Ok(OwnedValue::Object(settings))
}

fn canonical(name: &str, value: Value) -> OwnedValue {
    let row = builder().rows().find(|row| Spelling::Camel.spell(row.name) == name);
    match row.map(|row| row.normalize(value)) {
        Some(Value::Integer(number)) => OwnedValue::Number(number as f64),
        Some(Value::Number(number)) => OwnedValue::Number(number),
        Some(Value::Boolean(flag)) => flag.into(),
        Some(Value::List(entries)) => OwnedValue::list(&entries),
        Some(Value::Text(text)) => OwnedValue::Text(text),
        _ => OwnedValue::Undefined,
    }
}

/// Validates an environment variable. Returns the name of its setting, or `null` if it sets nothing.
#[napi]
pub fn read_variable(env: &Env, variable: String, input: Unknown<'_>) -> Result<Option<String>> {
    let value = setting(input)?;
    enter(env, || Ok(builder().set_variable(&variable, value)?.map(String::from)))
}
