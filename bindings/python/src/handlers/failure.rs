//! Converts the package's description of a failed call for the engine, and for spans.

use cursus_consumer::Failure;
use cursus_consumer::driver;
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyString};

use crate::convert::arguments::Seconds;

/// The attributes of `Failure` in `_handlers/failures.py`. Its texts may have lone surrogates.
#[derive(FromPyObject)]
pub(crate) struct FailureArg<'py> {
    cause: Bound<'py, PyString>,
    kind: String,
    delay: Option<Seconds>,
    location: Bound<'py, PyString>,
    traceback: Bound<'py, PyString>,
    error_type: Bound<'py, PyString>,
    code: Bound<'py, PyString>,
}

impl From<FailureArg<'_>> for Failure {
    fn from(given: FailureArg<'_>) -> Self {
        let cause = given.cause.to_string_lossy();
        let delay = given.delay.map(|delay| delay.0.or_forever());
        let failure = match (given.kind.as_str(), delay) {
            ("permanent", _) => Self::permanent(cause),
            ("unavailable", Some(delay)) => Self::unavailable_for(delay, cause),
            ("unavailable", None) => Self::unavailable(cause),
            ("suspected_outage", delay) => Self::new(cause).suspecting_outage_for(delay.unwrap_or_default()),
            (_, Some(delay)) => Self::retry_after(delay, cause),
            ("retry_after", None) => Self::retry_after_backoff(cause),
            (_, None) => Self::new(cause),
        };
        let failure = failure.with_error_type(&given.error_type.to_string_lossy(), &given.code.to_string_lossy());
        failure.with_location(given.location.to_string_lossy()).with_traceback(&given.traceback.to_string_lossy())
    }
}

/// Return an error's message or traceback without these record values and any credentials.
#[pyfunction]
#[pyo3(name = "_redact_for_span", signature = (text, values, /))]
// PyO3 extracts a list only into an owned vector.
#[allow(clippy::needless_pass_by_value)]
pub(crate) fn redact_for_span(text: &Bound<'_, PyString>, values: Vec<Bound<'_, PyBytes>>) -> String {
    driver::redact_for_span(&text.to_string_lossy(), values.iter().map(PyBytesMethods::as_bytes))
}
