//! `cursus_embedded_error_t`.

use std::ffi::CString;

use cursus_bindings_common::Timeout;
use cursus_bindings_common::future::blocking::block_until;
use cursus_bindings_common::testing::ClusterError;
use cursus_bindings_common::{guard, runtime};
use cursus_c_pointers::{Text, text};
use cursus_consumer::{BrokerError, Error, ErrorKind};

/// An error of the cluster or a writer. Fallible functions return NULL on success, or an error that the caller must
/// free.
pub struct cursus_embedded_error_t {
    name: CString,
    message: CString,
    broker_code: Option<CString>,
}

impl From<ClusterError> for cursus_embedded_error_t {
    fn from(failed: ClusterError) -> Self {
        let describe = |error: &Error, broker: Option<&BrokerError>| Self {
            name: text(error.kind().row().name),
            message: text(&error.to_string()),
            broker_code: broker.map(|broker| text(&broker.code)),
        };
        match failed {
            ClusterError::Consumer(error) => describe(&error, error.broker()),
            ClusterError::Broker(error, broker) => describe(&error, Some(&broker)),
            ClusterError::System(error) => describe(&Error::new(ErrorKind::InvalidState, error.to_string()), None),
            ClusterError::Fenced(message) => {
                Self { name: c"ERR_FENCED".to_owned(), message: text(&message), broker_code: None }
            }
        }
    }
}

/// Blocks on the body of a fallible C function, converting errors and panics to `cursus_embedded_error_t`.
pub(crate) fn ffi_result(
    run: impl Future<Output = Result<(), ClusterError>> + Send,
) -> Option<Box<cursus_embedded_error_t>> {
    let done = guard(|| {
        runtime::handle()?;
        Ok(block_until(run, Timeout::NEVER.deadline()).expect("a wait without a deadline cannot time out"))
    });
    let failed = match done {
        Ok(Ok(())) => return None,
        Ok(Err(failed)) => failed,
        Err(error) => ClusterError::from(error),
    };
    Some(Box::new(failed.into()))
}

/// Return the error's stable name, like `cursus_error_name`. It is "ERR_FENCED" if a newer writer has the same
/// transactional id, and "OK" for NULL.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_embedded_error_name(error: Option<&cursus_embedded_error_t>) -> Text<'_> {
    error.map_or(Text::new(c"OK"), |error| Text::new(&error.name))
}

/// Return the human-readable message, or an empty string for NULL. Valid until the error is freed.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_embedded_error_message(error: Option<&cursus_embedded_error_t>) -> Text<'_> {
    error.map_or(Text::new(c""), |error| Text::new(&error.message))
}

/// Return the broker's error code, or NULL if the error did not come from a broker. Valid until the error is freed.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_embedded_error_broker_code(error: Option<&cursus_embedded_error_t>) -> Text<'_> {
    error.and_then(|error| error.broker_code.as_deref()).map_or(Text::NULL, Text::new)
}

/// Free an error. NULL is allowed.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_embedded_error_free(error: Option<Box<cursus_embedded_error_t>>) {
    drop(error);
}
