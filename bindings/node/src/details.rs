//! Decodes a record's optional fields. JavaScript builds their object, because Node-API adds properties far more slowly.

use cursus_bindings_common::details::{FIELDS, Getter};
use cursus_consumer::RecordDetails;
use cursus_consumer::settings::Spelling;
use napi::bindgen_prelude::{Buffer, Function, JsValuesTupleIntoVec, ToNapiValue, Unknown, i64n};
use napi::{Env, JsValue, sys};
use napi_derive::napi;

use crate::hooks::enter;
use crate::records::Entry;

/// The arguments of a call: for each field that is present, its position in `FIELDS` and its value.
pub struct PresentFields(Vec<sys::napi_value>);

impl PresentFields {
    fn new(env: &Env, details: &RecordDetails<'_>) -> napi::Result<Self> {
        let mut fields = Self(Vec::with_capacity(2 * FIELDS.len()));
        for (i, field) in (0..).zip(FIELDS) {
            match field.getter {
                Getter::Text(get) => fields.add(env, i, get(details).map(String::from_utf8_lossy).as_deref())?,
                Getter::Bytes(get) => fields.add(env, i, get(details).map(|bytes| Buffer::from(bytes.to_vec())))?,
                Getter::I16(get) => fields.add(env, i, get(details))?,
                Getter::U32(get) => fields.add(env, i, get(details))?,
                Getter::I64(get) => fields.add(env, i, get(details).map(i64n))?,
                Getter::U64(get) => fields.add(env, i, get(details))?,
            }
        }
        Ok(fields)
    }

    fn add(&mut self, env: &Env, position: u32, value: Option<impl ToNapiValue>) -> napi::Result<()> {
        if let Some(value) = value {
            self.0.push(position.into_unknown(env)?.raw());
            self.0.push(value.into_unknown(env)?.raw());
        }
        Ok(())
    }
}

impl JsValuesTupleIntoVec for PresentFields {
    fn into_vec(self, _: sys::napi_env) -> napi::Result<Vec<sys::napi_value>> {
        Ok(self.0)
    }
}

/// Returns the names of a record's optional fields.
#[napi]
pub fn detail_names() -> Vec<String> {
    FIELDS.iter().map(|field| Spelling::Camel.spell(field.name).to_string()).collect()
}

/// Calls `build` with the position in `detailNames` and the value of each optional field that a record has, and returns
/// its result.
#[napi(
    ts_args_type = "index: Uint8Array, i: number, build: (...fields: unknown[]) => object",
    ts_return_type = "object"
)]
pub fn record_details<'env>(
    env: &'env Env,
    index: &[u8],
    i: u32,
    build: Function<'env, PresentFields, Unknown<'env>>,
) -> napi::Result<Unknown<'env>> {
    let details = enter(env, || Entry::read(index, i)?.details())?;
    build.call(PresentFields::new(env, &details)?)
}
