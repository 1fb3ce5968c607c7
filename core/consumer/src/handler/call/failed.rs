//! The failure of one call, and its *kind*, which tells failures apart whichever record they concern.

use std::sync::{Arc, mpsc::Sender};

use tokio::time::Instant;

use crate::handler::errors::{ErrorType, Failure, Retry, redaction};
use crate::health::Wording;

/// The failure of a call, with its cause and location in printable form.
#[derive(Debug)]
pub(crate) struct Failed {
    pub(crate) cause: Arc<str>,
    pub(crate) location: Option<Arc<str>>,
    pub(crate) error_type: Option<Arc<ErrorType>>,
    /// Not redacted yet, because few tracebacks are logged.
    pub(crate) traceback: Option<Arc<str>>,
    pub(crate) retry: Retry,
    pub(crate) is_timeout: bool,
    /// The call has returned, but the run has refused one of its outputs.
    pub(crate) is_refusal: bool,
    pub(crate) kept: Option<KeptError>,
}

/// Refers to the application's error in a [`KeptErrors`](crate::handler::KeptErrors), and releases it when dropped.
#[derive(Debug)]
pub(crate) struct KeptError {
    pub(crate) id: u64,
    pub(crate) unused: Sender<u64>,
}

impl Drop for KeptError {
    fn drop(&mut self) {
        let _ = self.unused.send(self.id);
    }
}

impl Failed {
    /// `values` are those of the call's records.
    pub(crate) fn new<'a>(failure: &Failure, values: impl Iterator<Item = &'a [u8]>) -> Self {
        Self {
            cause: redaction::cause(&failure.cause, values).into(),
            location: (!failure.location.is_empty()).then(|| redaction::one_line(&failure.location).into()),
            error_type: failure.error_type.clone(),
            traceback: failure.traceback.clone(),
            retry: failure.retry,
            is_timeout: false,
            is_refusal: false,
            kept: None,
        }
    }

    /// The permanent failure of a call whose output cannot be written. The cause needs no redaction.
    pub(crate) fn refusal(cause: &str) -> Self {
        let failed = Self::new(&Failure::unlocated(""), std::iter::empty());
        Self { cause: cause.into(), retry: Retry::Never, is_refusal: true, ..failed }
    }

    pub(crate) fn is_permanent(&self) -> bool {
        self.retry == Retry::Never
    }

    pub(crate) fn kind(&self) -> Kind {
        Kind::new(&self.cause, self.location.clone())
    }

    pub(crate) fn describe(&self, wording: Wording) -> String {
        // The consumer has written the cause of a timeout or a refusal itself.
        if wording == Wording::Full || self.is_timeout || self.is_refusal {
            return self.cause.to_string();
        }
        self.error_type.clone().unwrap_or_default().describe(self.location.as_deref())
    }

    /// Names the cause without the application's message, which may quote a record.
    pub(crate) fn identify(&self) -> String {
        if self.is_timeout {
            return "a timeout".to_owned();
        }
        if self.is_refusal {
            return "an output that cannot be written".to_owned();
        }
        self.error_type.clone().unwrap_or_default().identify(self.location.as_deref())
    }
}

/// The kind of an item's latest failure, and since when its failures have had that kind.
#[derive(Debug, Clone)]
pub(crate) struct FailingSince {
    pub(crate) kind: Kind,
    pub(crate) time: Instant,
}

/// Failures are of one kind if they have the same location, and the same words before the first colon, which usually
/// name the error's type. Numbers do not count.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Kind {
    pub(crate) error_type: String,
    words: String,
    location: Option<Arc<str>>,
}

impl Kind {
    pub(crate) fn new(cause: &str, location: Option<Arc<str>>) -> Self {
        let mut sections = cause.split(": ");
        let first = sections.next().unwrap_or_default();
        let mut words = String::new();

        // Without a location, as in C++, the type alone would hide all but the first of its unrelated errors.
        if location.is_none() && is_type_name(first) {
            words = letters(&without_ids(sections.next().unwrap_or_default()));
        }
        Self { error_type: letters(first), words, location }
    }
}

/// Whether the start of an error looks like `std::out_of_range`, `order_error` or `OrderError`, and not like a message.
fn is_type_name(text: &str) -> bool {
    let has_hump = text.as_bytes().windows(2).any(|pair| pair[0].is_ascii_lowercase() && pair[1].is_ascii_uppercase());
    let is_compound = text.contains('_') || has_hump;
    text.contains("::") || (is_compound && !text.contains(' '))
}

/// Removes the words that have a digit. Hexadecimal ids would otherwise differ in their letters.
fn without_ids(message: &str) -> String {
    let words = message.split(' ').filter(|word| !word.contains(|character: char| character.is_ascii_digit()));
    words.collect()
}

/// The letters of a text before its first colon. The `::` of a qualified name is no such colon.
fn letters(text: &str) -> String {
    let unqualified = text.replace("::", "");
    let before_colon = unqualified.chars().take_while(|character| *character != ':');
    before_colon.filter(|character| character.is_alphabetic()).collect()
}
