//! Converts the package's description of a failed call for the engine.

use cursus_consumer::Failure;
use pyo3::prelude::*;
use pyo3::types::PyString;

use crate::convert::arguments::Seconds;

/// The attributes of `Failure` in `_handlers/failures.py`. Its texts may have lone surrogates.
#[derive(FromPyObject)]
pub(crate) struct FailureArg<'py> {
    cause: Bound<'py, PyString>,
    kind: String,
    delay: Option<Seconds>,
    location: Bound<'py, PyString>,
    traceback: Bound<'py, PyString>,
}

impl From<FailureArg<'_>> for Failure {
    fn from(given: FailureArg<'_>) -> Self {
        let cause = given.cause.to_string_lossy();
        let delay = given.delay.map(|delay| delay.0.or_forever());
        let failure = match (given.kind.as_str(), delay) {
            ("permanent", _) => Self::permanent(cause),
            ("unavailable", Some(delay)) => Self::unavailable_for(delay, cause),
            ("unavailable", None) => Self::unavailable(cause),
            (_, Some(delay)) => Self::retry_after(delay, cause),
            ("retry_after", None) => Self::retry_after_backoff(cause),
            (_, None) => Self::new(cause),
        };
        failure.with_location(given.location.to_string_lossy()).with_traceback(&given.traceback.to_string_lossy())
    }
}
