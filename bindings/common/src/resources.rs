//! The error for an exhausted operating system resource.

use std::io;

use cursus_consumer::{Error, ErrorKind};

pub(crate) fn resource_exhausted(resource: &str, error: &io::Error) -> Error {
    let message =
        format!("the process has run out of {resource}: {error}. Raise its resource limits or use fewer {resource}");
    Error::new(ErrorKind::Internal, message)
}
