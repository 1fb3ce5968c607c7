//! Walks a Rust error and its causes.

use std::error::Error;
use std::{io, iter};

use super::secrets::{LINK_SEPARATOR, tails};

/// After a longer message, a cause follows as a link of its own, so that shortening the message does not remove it.
const MAX_PLAIN_PREFIX: usize = 200;

/// Returns the error and its causes, outermost first.
pub(super) fn chain<'a>(error: &'a (dyn Error + 'static)) -> impl Iterator<Item = &'a (dyn Error + 'static)> {
    iter::successors(Some(error), |&error| {
        // The `source` of an `io::Error` skips the error that it wraps.
        match error.downcast_ref::<io::Error>().and_then(io::Error::get_ref) {
            Some(wrapped) => Some(wrapped as _),
            None => error.source(),
        }
    })
}

/// Joins the messages of an error and its causes. Many errors quote their cause, which is then not repeated.
pub(super) fn message(error: &(dyn Error + 'static)) -> String {
    let mut message = error.to_string();
    for cause in chain(error).skip(1).map(ToString::to_string) {
        if !message.contains(&cause) {
            // A mask to the end of the line would hide the cause too, unless that is a link of its own.
            let needs_link = message.len() > MAX_PLAIN_PREFIX || !tails(&message).is_empty();
            let separator = if needs_link { LINK_SEPARATOR } else { ": " };
            message.extend([separator, &cause]);
        }
    }
    message
}
