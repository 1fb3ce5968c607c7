//! Turns the errors of a Rust handler into [`Failure`]s.

use std::error::Error;

use super::any_error::AnyError;
use super::error_chain::chain;
use super::failure::{Failure, Retry};

type Predicate = Box<dyn Fn(&(dyn Error + 'static)) -> bool + Send + Sync>;

/// The rules that the application has given for the errors of one run's handler and callbacks.
#[derive(Default)]
pub(crate) struct Classifier {
    pub(crate) unavailable_on: Vec<Predicate>,
    pub(crate) permanent_on: Vec<Predicate>,
}

impl Classifier {
    pub(crate) fn classify(&self, error: &AnyError) -> Failure {
        let failure = error.to_failure();
        if failure.retry != Retry::WithBackoff {
            return failure;
        }
        let matches = |predicates: &[Predicate]| chain(&**error).any(|cause| predicates.iter().any(|it| it(cause)));
        if matches(&self.unavailable_on) {
            failure.with_retry(Retry::WhenAvailable(None))
        } else if matches(&self.permanent_on) {
            failure.with_retry(Retry::Never)
        } else {
            failure
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io;
    use std::num::ParseIntError;
    use std::time::Duration;

    use anyhow::anyhow;

    use super::*;
    use crate::handler::errors::any_error::BoxedError;
    use crate::is_network_error;

    #[derive(Debug, thiserror::Error)]
    enum Wrapper {
        #[error("cannot save")]
        Source(#[source] BoxedError),
        #[error("cannot save: {0}")]
        Quoting(#[source] BoxedError),
        #[error(transparent)]
        Transparent(Failure),
    }

    fn classify(error: impl Into<AnyError>) -> Failure {
        Classifier::default().classify(&error.into())
    }

    #[test]
    fn a_failure_counts_in_every_wrapper() {
        let delay = Duration::from_secs(7);
        let failure = || Failure::unavailable_for(delay, "down").with_location("here").with_traceback("trace");
        let wrapped: [(AnyError, &str); 9] = [
            (failure().into(), "down"),
            (anyhow!(failure()).into(), "down"),
            (anyhow!(failure()).context("cannot save").into(), "cannot save: down"),
            (anyhow!("refused").context(failure()).into(), "down: refused"),
            (BoxedError::from(anyhow!(failure())).into(), "down"),
            (Wrapper::Source(failure().into()).into(), "cannot save: down"),
            (Wrapper::Quoting(failure().into()).into(), "cannot save: down"),
            (Wrapper::Transparent(failure()).into(), "down"),
            (io::Error::other(failure()).into(), "down"),
        ];
        for (error, cause) in wrapped {
            let found = classify(error);
            assert_eq!(found, Failure::unavailable_for(delay, cause));
            assert_eq!((found.location.as_str(), found.traceback.as_deref()), ("here", Some("trace")));
        }
    }

    #[test]
    fn a_failure_is_the_root_cause_in_every_wrapper() {
        let failure = || Failure::unavailable("down");
        let wrapped = [
            anyhow!(failure()),
            anyhow!(failure()).context("cannot save"),
            anyhow!(BoxedError::from(failure())),
            anyhow!(Wrapper::Source(failure().into())),
            anyhow!(Wrapper::Transparent(failure())),
            anyhow!(io::Error::other(failure())),
        ];
        for error in wrapped {
            assert_eq!(error.root_cause().downcast_ref(), Some(&failure()), "{error:?}");
        }
    }

    #[test]
    fn errors_of_common_types_keep_their_message_and_classification() {
        assert_eq!(classify(BoxedError::from(Failure::permanent("bad"))), Failure::permanent("bad"));
        assert_eq!(classify(anyhow!(Failure::permanent("bad")).context("order")), Failure::permanent("order: bad"));
        assert_eq!(classify(io::Error::other("full")), Failure::new("full"));
        assert_eq!(classify("bad"), Failure::new("bad"));
    }

    #[test]
    fn the_type_and_the_code_are_found_where_rust_keeps_them() {
        let refused = || io::Error::new(io::ErrorKind::ConnectionRefused, "hunter2");
        let cases: [(AnyError, &str); 5] = [
            (refused().into(), "io::Error (ConnectionRefused)"),
            (anyhow!(refused()).context(Failure::unavailable("hunter2")).into(), "io::Error (ConnectionRefused)"),
            (Wrapper::Source(refused().into()).into(), "::Wrapper (ConnectionRefused)"),
            (Failure::unavailable("hunter2").into(), "an error,"),
            ("hunter2".into(), "an error,"),
        ];
        for (error, expected) in cases {
            let text = classify(error).error_type.unwrap_or_default().describe(None);
            assert!(text.contains(expected) && !text.contains("hunter2"), "{text}");
        }
    }

    #[test]
    fn a_failure_precedes_unavailable_on_which_precedes_permanent_on() {
        let mut classifier = Classifier::default();
        classifier.unavailable_on.push(Box::new(is_network_error));
        classifier.permanent_on.push(Box::new(|error| error.is::<ParseIntError>() || error.is::<Wrapper>()));
        let reset = || io::Error::new(io::ErrorKind::ConnectionReset, "reset");
        let invalid = || "x".parse::<u8>().unwrap_err();
        let cases: [(AnyError, Retry); 7] = [
            (anyhow!(reset()).into(), Retry::WhenAvailable(None)),
            (anyhow!(invalid()).into(), Retry::Never),
            (anyhow!(invalid()).context("order").into(), Retry::Never),
            (Wrapper::Source(reset().into()).into(), Retry::WhenAvailable(None)),
            (Wrapper::Transparent(Failure::unavailable("down")).into(), Retry::WhenAvailable(None)),
            (anyhow!(reset()).context(Failure::permanent("too large")).into(), Retry::Never),
            (anyhow!("unknown").into(), Retry::WithBackoff),
        ];
        for (error, retry) in cases {
            assert_eq!(classifier.classify(&error).retry, retry, "{error}");
        }
    }
}
