//! Holds a Rust handler's error of any type, in a form that the consumer can read.

use std::any::{Any, TypeId, type_name};
use std::error::Error;
use std::{fmt, io, ops::Deref};

use super::{Failure, error_chain, redaction};

pub(super) type BoxedError = Box<dyn Error + Send + Sync>;

/// The error of a handler from [`Handler::each_record`](crate::Handler::each_record) or
/// [`each_batch`](crate::Handler::each_batch).
///
/// `?` converts into it from everything that converts into `Box<dyn Error + Send + Sync>`: standard errors, those of
/// anyhow and eyre, and strings. It dereferences to the original error, and displays that error with its causes.
///
/// ```
/// use cursus_consumer::AnyError;
///
/// let error = AnyError::from("twelve".parse::<u32>().unwrap_err());
/// assert!(error.is::<std::num::ParseIntError>());
///
/// let error = AnyError::from(anyhow::anyhow!("the disk is full").context("cannot save the order"));
/// assert_eq!(error.to_string(), "cannot save the order: the disk is full");
/// ```
// It must not implement `Error`, which would make the conversion below overlap with `From<T> for T`.
pub struct AnyError(Original);

enum Original {
    /// Boxing would hide its outermost error from `downcast_ref`.
    Anyhow(anyhow::Error),
    /// With the name of the type that was boxed, if that says anything about the error.
    Boxed(BoxedError, Option<&'static str>),
}

impl AnyError {
    /// Returns the error and its causes as one line of bounded length, for the log.
    pub(crate) fn summary(&self) -> String {
        redaction::cause(&self.to_string(), std::iter::empty())
    }

    pub(super) fn to_failure(&self) -> Failure {
        match &self.0 {
            Original::Anyhow(error) => Failure::of_anyhow(error),
            Original::Boxed(error, None) => Failure::of_chain(&**error),
            Original::Boxed(error, Some(name)) => Failure::of_chain(&**error).with_type_name(name),
        }
    }
}

impl<E: Into<Box<dyn Error + Send + Sync>> + 'static> From<E> for AnyError {
    fn from(error: E) -> Self {
        let mut error = Some(error);
        if let Some(slot) = (&mut error as &mut dyn Any).downcast_mut::<Option<anyhow::Error>>()
            && let Some(error) = slot.take()
        {
            return Self(Original::Anyhow(error));
        }
        Self(Original::Boxed(error.expect("it was not taken").into(), specific_type_name::<E>()))
    }
}

fn specific_type_name<E: 'static>() -> Option<&'static str> {
    let general = [
        TypeId::of::<BoxedError>(),
        TypeId::of::<Failure>(),
        TypeId::of::<String>(),
        TypeId::of::<&str>(),
        // `ErrorType::of_chain` names this one without its private module.
        TypeId::of::<io::Error>(),
    ];
    (!general.contains(&TypeId::of::<E>())).then(type_name::<E>)
}

impl Deref for AnyError {
    type Target = dyn Error + Send + Sync;

    fn deref(&self) -> &Self::Target {
        match &self.0 {
            Original::Anyhow(error) => &**error,
            Original::Boxed(error, _) => &**error,
        }
    }
}

impl fmt::Display for AnyError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&error_chain::message(&**self))
    }
}

impl fmt::Debug for AnyError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            Original::Anyhow(error) => error.fmt(f),
            Original::Boxed(error, _) => error.fmt(f),
        }
    }
}
