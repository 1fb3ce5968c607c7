//! Settings from an object's properties. Which there are, and what they accept, the core's table knows.

use cursus_consumer::settings::{SETTINGS, Spelling};
use cursus_consumer::{Settings, Value};
use napi::bindgen_prelude::{Array, BigInt, FromNapiValue, JsObjectValue, JsValue, Object, Unknown};
use napi::{Env, Result, ValueType};
use napi_derive::napi;

use crate::hooks::enter;

pub(crate) fn settings(env: &Env, given: &Object<'_>) -> Result<Settings> {
    let mut settings = Settings::builder().spelled(Spelling::Camel);
    for name in Object::keys(given)? {
        let value: Unknown<'_> = given.get_named_property(&name)?;
        // As if it were left out, which is what `{ groupId: process.env.GROUP }` means.
        if value.get_type()? == ValueType::Undefined {
            continue;
        }
        let value = setting(value)?;
        enter(env, || settings.set(&name, value).map(drop))?;
    }
    enter(env, || settings.build())
}

fn setting(given: Unknown<'_>) -> Result<Value> {
    Ok(match given.get_type()? {
        ValueType::String => Value::Text(text(given)?),
        ValueType::Boolean => Value::Boolean(bool::from_unknown(given)?),
        ValueType::Number => {
            let number = f64::from_unknown(given)?;
            // Below 2^53 nothing is lost, and beyond it every setting refuses the number.
            if number.fract() == 0.0 { Value::Integer(number as i128) } else { Value::Other(number.to_string()) }
        }
        ValueType::BigInt => {
            let (number, whole) = BigInt::from_unknown(given)?.get_i128();
            if whole { Value::Integer(number) } else { Value::Other("a number of over 127 bits".to_owned()) }
        }
        ValueType::Null => Value::Unset,
        ValueType::Object if given.is_array()? => list(Array::from_unknown(given)?)?,
        ValueType::Object => Value::Other("an object".to_owned()),
        ValueType::Function => Value::Other("a function".to_owned()),
        _ => Value::Other("a value of another type".to_owned()),
    })
}

fn list(given: Array<'_>) -> Result<Value> {
    let mut texts = Vec::new();
    for i in 0..given.len() {
        match given.get::<Unknown<'_>>(i)? {
            Some(entry) if entry.get_type()? == ValueType::String => texts.push(text(entry)?),
            _ => return Ok(Value::Other("a list with something else than text in it".to_owned())),
        }
    }
    Ok(Value::List(texts))
}

fn text(given: Unknown<'_>) -> Result<String> {
    String::from_unknown(given)
}

/// The names of all settings, as JavaScript spells them. For the package's tests.
#[napi]
pub fn setting_names() -> Vec<String> {
    SETTINGS.iter().map(|row| Spelling::Camel.spell(row.name).into_owned()).collect()
}
