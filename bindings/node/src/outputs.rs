//! Copies a handler's outputs from JavaScript. `node/src/handlers/outputs.ts` has already checked their types, and that
//! their text is valid Unicode.

use cursus_consumer::Output;
use napi::bindgen_prelude::{FromNapiValue, FunctionCallContext, Unknown};
use napi::{Result, ValueType};

/// Converts the arguments after the slot of `addOutput`. A bare value comes without the other four.
pub(crate) fn output(call: &FunctionCallContext<'_>) -> Result<Output> {
    let mut output = Output::new(bytes(call.get(1)?)?);
    if call.length() == 2 {
        return Ok(output);
    }
    if let Some(key) = call.get(2)? {
        output = output.with_key(bytes(key)?);
    }
    if let Some(topic) = call.get::<Option<String>>(3)? {
        output = output.with_topic(topic);
    }
    if let Some(event_type) = call.get::<Option<String>>(4)? {
        output = output.with_event_type(event_type);
    }
    if let Some(metadata) = call.get(5)? {
        output = output.with_metadata(bytes(metadata)?);
    }
    Ok(output)
}

/// Copies a string as UTF-8, or a `Uint8Array`.
fn bytes(input: Unknown<'_>) -> Result<Vec<u8>> {
    if input.get_type()? == ValueType::String {
        return Ok(String::from_unknown(input)?.into_bytes());
    }
    Ok(<&[u8]>::from_unknown(input)?.to_vec())
}
