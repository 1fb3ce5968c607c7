//! Tells failures apart by their error and its location, whichever record they concern.

use std::sync::Arc;

use tokio::time::Instant;

use super::item::Item;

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
    pub(crate) fn of(item: &Item) -> Self {
        Self::new(item.cause(), item.failed().and_then(|failed| failed.location.clone()))
    }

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
