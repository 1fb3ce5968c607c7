//! Converts panics to errors, so that they never unwind into another language.

use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind};

use cursus_consumer::{Error, ErrorKind, Result};
use futures_util::FutureExt;

/// Runs a function and converts a panic to [`ErrorKind::Internal`].
///
/// Unwind safety is asserted: only engine state can be left inconsistent, its locks ignore poisoning, and the
/// alternative is to abort the process.
pub fn guard<T>(run: impl FnOnce() -> Result<T>) -> Result<T> {
    catch_unwind(AssertUnwindSafe(run)).unwrap_or_else(|payload| Err(error(payload.as_ref())))
}

/// Awaits a future and converts a panic to [`ErrorKind::Internal`].
pub async fn guard_async<T, E: From<Error>>(
    future: impl Future<Output = std::result::Result<T, E>>,
) -> std::result::Result<T, E> {
    let outcome = AssertUnwindSafe(future).catch_unwind().await;
    outcome.unwrap_or_else(|payload| Err(error(payload.as_ref()).into()))
}

fn error(payload: &(dyn Any + Send)) -> Error {
    let text = payload.downcast_ref::<&str>().copied();
    let text = text.or_else(|| payload.downcast_ref::<String>().map(String::as_str)).unwrap_or("no message");
    Error::new(ErrorKind::Internal, format!("internal error in cursus-consumer, please report it: {text}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn panic_becomes_an_error_with_its_message() {
        let literal = guard::<()>(|| panic!("out of cheese")).unwrap_err();
        let formatted = guard::<()>(|| panic!("out of {}", "cheese")).unwrap_err();
        for error in [literal, formatted] {
            assert_eq!(error.kind(), ErrorKind::Internal);
            assert!(error.to_string().contains("report it: out of cheese"), "{error}");
        }
        assert!(guard(|| Ok(1)).is_ok_and(|one| one == 1));
    }
}
