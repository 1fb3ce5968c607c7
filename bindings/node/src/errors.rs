//! Converts engine errors to plain objects, from which the TypeScript layer constructs instances of its error classes.

#[cfg(feature = "testing")]
use cursus_bindings_common::testing::ClusterError;
use cursus_consumer::error::ERRORS;
use cursus_consumer::{BrokerError, Error, ErrorClass, ErrorKind, driver};
use napi::bindgen_prelude::BufferSlice;
use napi_derive::napi;

use crate::value::OwnedValue;

impl From<Error> for OwnedValue {
    fn from(error: Error) -> Self {
        describe(&error, error.broker())
    }
}

#[cfg(feature = "testing")]
impl From<ClusterError> for OwnedValue {
    fn from(failed: ClusterError) -> Self {
        match failed {
            ClusterError::Consumer(error) => error.into(),
            ClusterError::Broker(error, broker) => describe(&error, Some(&broker)),
            // Without a class name, the TypeScript layer throws a plain `CursusError`.
            ClusterError::System(error) => Self::object([("message", (&error.to_string()).into())]),
            ClusterError::Fenced(message) => {
                Self::object([("class", "FencedError".into()), ("message", (&message).into())])
            }
        }
    }
}

fn describe(error: &Error, broker: Option<&BrokerError>) -> OwnedValue {
    let broker = broker.map(|broker| {
        let fields = (!broker.fields.is_empty()).then(|| {
            OwnedValue::Object(broker.fields.iter().map(|(name, value)| (name.clone(), value.into())).collect())
        });
        OwnedValue::object([
            ("code", (&broker.code).into()),
            ("class", broker.class.map(ErrorClass::name).into()),
            ("retryable", broker.retryable.into()),
            ("fields", fields.into()),
        ])
    });
    let has_stale = matches!(error.kind(), ErrorKind::Rebalancing | ErrorKind::MaxPollInterval);
    OwnedValue::object([
        ("class", error.kind().row().class.into()),
        ("message", (&error.to_string()).into()),
        ("broker", broker.into()),
        ("fatal", error.is_fatal().into()),
        ("stale", has_stale.then(|| OwnedValue::list(error.stale())).into()),
        ("owned", (error.kind() == ErrorKind::Rebalancing).then(|| OwnedValue::list(error.still_owned())).into()),
    ])
}

/// Returns an error's message or stack trace without these record values, and without credentials.
#[napi(ts_args_type = "text: string, values: Buffer[]")]
pub fn redact_for_span(text: String, values: Vec<BufferSlice<'_>>) -> String {
    driver::redact_for_span(&text, values.iter().map(|value| &**value))
}

/// Returns each error's number, code, class name, and whether it is retryable and fatal. For the npm package's tests.
#[napi]
pub fn error_table() -> Vec<(u32, String, String, bool, bool)> {
    ERRORS.iter().map(|row| (row.number, row.name.into(), row.class.into(), row.retryable, row.fatal)).collect()
}

pub(crate) fn error_by_number(number: u32, message: String) -> Error {
    let row = ERRORS.iter().find(|row| row.number == number).expect("a known error number");
    Error::new(row.kind, message)
}
