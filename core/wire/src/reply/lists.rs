//! Parses lists in replies, with a length limit.

use std::fmt;
use std::marker::PhantomData;

use serde::de::{Deserialize, Deserializer, Error, SeqAccess, Visitor};

use crate::fields::{FieldError, Fields};

/// The maximum number of entries in a list of partitions, members, topics or groups.
///
/// An entry can take one byte on the wire but far more in memory: 16 MiB of commas would describe 16 million
/// partitions. A real broker runs out of file descriptors long before it reaches this limit.
pub const MOST_ENTRIES: usize = 100_000;

/// Counts the entries. Fails if they exceed the limit.
pub(super) fn count_entries<T>(name: &'static str, entries: impl Iterator<Item = T>) -> Result<usize, FieldError> {
    match entries.take(MOST_ENTRIES + 1).count() {
        count if count > MOST_ENTRIES => Err(FieldError::TooMany { name, most: MOST_ENTRIES }),
        count => Ok(count),
    }
}

/// Parses all entries. They are counted first, because growing the vector could triple its peak memory.
pub(super) fn parse_entries<T, U>(
    name: &'static str,
    entries: impl Iterator<Item = T> + Clone,
    read: impl FnMut(T) -> Result<U, FieldError>,
) -> Result<Vec<U>, FieldError> {
    let mut list = Vec::with_capacity(count_entries(name, entries.clone())?);
    for entry in entries.map(read) {
        list.push(entry?);
    }
    Ok(list)
}

/// Splits a comma-separated value, skipping empty entries.
pub(super) fn words(value: &str) -> impl Iterator<Item = &str> + Clone {
    value.split(',').filter(|entry| !entry.is_empty())
}

/// Parses a comma-separated field. A missing field is an empty list.
pub(super) fn list(fields: &Fields<'_>, name: &'static str) -> Result<Vec<String>, FieldError> {
    parse_entries(name, words(&fields.get(name).unwrap_or_default()), |entry| Ok(entry.to_owned()))
}

/// Deserializes a JSON list. Go may encode an empty list as `null`.
pub(super) fn in_json<'de, D: Deserializer<'de>, T: Deserialize<'de>>(from: D) -> Result<Vec<T>, D::Error> {
    from.deserialize_any(Entries(PhantomData))
}

struct Entries<T>(PhantomData<T>);

impl<'de, T: Deserialize<'de>> Visitor<'de> for Entries<T> {
    type Value = Vec<T>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list or null")
    }

    fn visit_unit<E: Error>(self) -> Result<Vec<T>, E> {
        Ok(Vec::new())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut entries: A) -> Result<Vec<T>, A::Error> {
        let mut list = Vec::new();
        while let Some(entry) = entries.next_element()? {
            if list.len() == MOST_ENTRIES {
                return Err(A::Error::custom(format_args!("a list has more than {MOST_ENTRIES} entries")));
            }
            list.push(entry);
        }
        // A vector reserves at least four entries when it first grows. That adds up in a reply with one short list per
        // member, so free the spare capacity.
        list.shrink_to_fit();
        Ok(list)
    }
}
