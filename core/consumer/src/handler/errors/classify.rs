//! Lets a Rust handler classify the error of any `Result`.

use super::any_error::AnyError;
use super::failure::{Failure, Retry};

/// Adds `.permanent()?` and `.unavailable()?` to `Result`, which tell a run what to do after an error.
///
/// Each wraps the error in a [`Failure`]. The log and the dead letter show the error's message, its causes and the
/// line of the call. The original error remains among the failure's sources.
///
/// ```
/// use cursus_consumer::Record;
/// use cursus_consumer::classify::Classify;
///
/// # async fn save(_: u64) -> std::io::Result<()> { Ok(()) }
/// async fn process(record: Record) -> anyhow::Result<()> {
///     let amount: u64 = serde_json::from_slice(record.value()).permanent()?;
///     save(amount).await.unavailable()?;
///     Ok(())
/// }
/// ```
///
/// The methods classify every error of the result, and override an earlier classification. If a call can fail both
/// because of an outage and because of the record, leave its result alone and use
/// [`Handler::unavailable_on`](crate::Handler::unavailable_on). Without a `Result`, or for a delay, create a [`Failure`].
///
/// # Error types
///
/// The error may be a standard error, one of anyhow or eyre, a `Box<dyn Error + Send + Sync>` or a string. It must be
/// `Send`, `Sync` and `'static`, so convert a plain `Box<dyn Error>` with `.map_err(|error| error.to_string())` first.
///
/// The handler may return anyhow's or eyre's error, `Box<dyn Error + Send + Sync>` or `Failure`, and may add context
/// afterwards. With an error type of your own, `?` compiles only if that converts from `Failure`:
///
/// ```
/// use cursus_consumer::classify::Classify;
/// use cursus_consumer::{Failure, Record};
///
/// #[derive(Debug, thiserror::Error)]
/// enum OrderError {
///     #[error(transparent)]
///     Classified(#[from] Failure),
/// }
///
/// async fn process(record: Record) -> Result<(), OrderError> {
///     str::from_utf8(record.value()).permanent()?;
///     Ok(())
/// }
/// ```
///
/// A variant for the original error is not enough, because it would lose the classification:
///
/// ```compile_fail,E0277
/// # use cursus_consumer::{Record, classify::Classify};
/// #[derive(Debug, thiserror::Error)]
/// enum OrderError {
///     #[error(transparent)]
///     NotText(#[from] std::str::Utf8Error),
/// }
///
/// async fn process(record: Record) -> Result<(), OrderError> {
///     str::from_utf8(record.value()).permanent()?;
///     Ok(())
/// }
/// ```
///
/// The compiler cannot detect two other ways to lose it:
///
/// - A conversion that keeps only the text, such as `anyhow!("cannot save: {error}")`. Add `.context("cannot save")`
///   instead, and in your own error type, keep the `Failure` as the `source`. `eyre!(error)` of anyhow's error, and
///   `anyhow!(report)` of eyre's, lose it too, so classify after that conversion.
/// - Your own error type or eyre's with [`Handler::each_record`](crate::Handler::each_record), `batches` or
///   [`Consumer::run`](crate::Consumer::run), which log a warning. Use [`Handler::each_record`](crate::Handler::each_record)
///   or `each_batch`.
pub trait Classify<T>: Sealed {
    /// Marks an error as the record's fault, like [`Failure::permanent`]. The run skips the remaining retries.
    ///
    /// # Errors
    ///
    /// The result's own error, as a [`Failure`].
    fn permanent(self) -> Result<T, Failure>;

    /// Marks an error as an outage, like [`Failure::unavailable`]. The record waits and is retried, and is never given
    /// up. Use it only where no record can cause the error, because such a record would wait forever.
    ///
    /// # Errors
    ///
    /// The result's own error, as a [`Failure`].
    fn unavailable(self) -> Result<T, Failure>;
}

// These avoid `map_err`, whose closure would become the caller.
impl<T, E: Into<AnyError>> Classify<T> for Result<T, E> {
    #[track_caller]
    fn permanent(self) -> Result<T, Failure> {
        match self {
            Ok(value) => Ok(value),
            Err(error) => Err(Failure::wrapping(error.into(), Retry::Never)),
        }
    }

    #[track_caller]
    fn unavailable(self) -> Result<T, Failure> {
        match self {
            Ok(value) => Ok(value),
            Err(error) => Err(Failure::wrapping(error.into(), Retry::WhenAvailable(None))),
        }
    }
}

/// Applications cannot name this trait, so adding a method to [`Classify`] breaks none of them.
pub trait Sealed {}

impl<T, E> Sealed for Result<T, E> {}

#[cfg(test)]
mod tests {
    use std::io;

    use anyhow::{Context, anyhow};

    use super::super::any_error::BoxedError;
    use super::super::error_chain::chain;
    use super::*;

    #[derive(Debug, thiserror::Error)]
    enum Wrapper {
        #[error("cannot save")]
        Io(#[source] io::Error),
        #[error("order 7")]
        Source(#[source] Failure),
        #[error(transparent)]
        Transparent(Failure),
    }

    fn full() -> io::Error {
        io::Error::new(io::ErrorKind::StorageFull, "full")
    }

    fn check_both_methods<E: Into<AnyError>>(error: fn() -> E) {
        let line = line!() + 1;
        let permanent = Err::<(), E>(error()).permanent().unwrap_err();
        assert_eq!(permanent, Failure::permanent("cannot save: full"));
        assert_eq!(permanent.location, format!("{}:{line}", file!()));

        let line = line!() + 1;
        let unavailable = Err::<(), E>(error()).unavailable().unwrap_err();
        assert_eq!(unavailable, Failure::unavailable("cannot save: full"));
        assert_eq!(unavailable.location, format!("{}:{line}", file!()));

        assert_eq!((Ok::<_, E>(7).permanent(), Ok::<_, E>(7).unavailable()), (Ok(7), Ok(7)));
    }

    #[test]
    fn errors_of_every_type_keep_their_causes_and_get_the_line_of_the_call() {
        check_both_methods(|| Wrapper::Io(full()));
        check_both_methods(|| anyhow!(full()).context("cannot save"));
        check_both_methods(|| BoxedError::from(Wrapper::Io(full())));
        check_both_methods(|| AnyError::from(Wrapper::Io(full())));
        check_both_methods(|| "cannot save: full");
    }

    #[test]
    fn the_classification_and_the_original_error_survive_every_wrapper() {
        let failure = Err::<(), _>(Wrapper::Io(full())).unavailable().unwrap_err();
        let failure = || failure.clone().with_location("here");
        let wrapped: [(AnyError, &str); 7] = [
            (failure().into(), ""),
            (anyhow!(failure()).into(), ""),
            (anyhow!(failure()).context("order 7").into(), "order 7: "),
            (BoxedError::from(failure()).into(), ""),
            (BoxedError::from(anyhow!(failure())).into(), ""),
            (Wrapper::Source(failure()).into(), "order 7: "),
            (Wrapper::Transparent(failure()).into(), ""),
        ];
        for (error, context) in wrapped {
            let found = error.to_failure();
            assert_eq!(found, Failure::unavailable(format!("{context}cannot save: full")));
            assert_eq!(found.location, "here");
            assert!(found.error_type.unwrap().describe(None).contains("StorageFull"));
            assert!(chain(&*error).any(|cause| matches!(cause.downcast_ref(), Some(Wrapper::Io(_)))), "{error:?}");
        }
    }

    #[test]
    fn the_last_classification_counts() {
        let down = || Err::<(), _>("down");
        let cases: [(AnyError, Retry); 3] = [
            (down().unavailable().permanent().unwrap_err().into(), Retry::Never),
            (down().permanent().context("save").unavailable().unwrap_err().into(), Retry::WhenAvailable(None)),
            (anyhow!(down().permanent().unavailable().unwrap_err()).into(), Retry::WhenAvailable(None)),
        ];
        for (error, retry) in cases {
            assert_eq!(error.to_failure().retry, retry, "{error:?}");
        }
    }
}
