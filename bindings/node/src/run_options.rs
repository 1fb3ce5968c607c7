//! Converts the options of `run` and `runBatches`, as the core's table describes them. The TypeScript layer has already
//! checked their types.

use std::time::Duration;

use cursus_consumer::RunOptions;
use cursus_consumer::settings::{OptionKind, OptionValue, RUN_OPTIONS, RunOption, Spelling};
use napi::bindgen_prelude::{FromNapiValue, JsObjectValue, JsValue, Object, Unknown};
use napi::{Env, Result, ValueType};

use crate::arguments::timeout;
use crate::hooks::enter;

pub(crate) fn run_options(env: &Env, input: &Object<'_>) -> Result<RunOptions> {
    let mut options = RunOptions::default();
    for row in RUN_OPTIONS {
        let value: Unknown<'_> = input.get_named_property(&row.argument_name(Spelling::Camel))?;
        if value.get_type()? != ValueType::Undefined {
            let value = convert(env, row, value)?;
            enter(env, || options.set(row.name, value))?;
        }
    }
    Ok(options)
}

/// A size or count of `Infinity` becomes the largest integer.
fn convert(env: &Env, row: &RunOption, input: Unknown<'_>) -> Result<OptionValue> {
    Ok(match row.kind {
        OptionKind::Size => (f64::from_unknown(input)? as usize).into(),
        OptionKind::Count => (f64::from_unknown(input)? as u32).into(),
        OptionKind::Number => f64::from_unknown(input)?.into(),
        OptionKind::Duration => {
            let milliseconds = f64::from_unknown(input)?;
            enter(env, || timeout(Some(milliseconds)))?.limit().unwrap_or(Duration::MAX).into()
        }
        OptionKind::Topics if input.is_array()? => Vec::<String>::from_unknown(input)?.join(",").into(),
        OptionKind::Boolean => bool::from_unknown(input)?.into(),
        OptionKind::Choice(_) | OptionKind::Text | OptionKind::Topic | OptionKind::Topics => {
            String::from_unknown(input)?.into()
        }
        other => unreachable!("no JavaScript type for {}: {other:?}", row.name),
    })
}
