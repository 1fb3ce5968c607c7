//! `cursus_dead_letter_t`.

use std::ffi::CString;

use cursus_bindings_common::details::{is_complete_or_warn, time_ms};
use cursus_c_pointers::{Out, Required as _, Text, text};
use cursus_consumer::{Batch, DeadLetter, Record, Result};

use super::errors::{cursus_error_t, ffi_result, or_on_panic};
use super::record::cursus_batch_t;

/// Where a dead letter came from and how it failed. The caller must free it, which also frees its strings.
///
/// A letter that fails again keeps its first original and group. The attempts, cause, location and time are those of
/// the latest failure.
pub struct cursus_dead_letter_t {
    letter: DeadLetter,
    original: cursus_batch_t,
    group: Option<CString>,
    cause: CString,
    location: Option<CString>,
}

impl cursus_dead_letter_t {
    fn new(letter: DeadLetter) -> Result<Self> {
        let mut original = letter.original.clone();
        if letter.incomplete {
            // C reads the position and the metadata from the original.
            let empty = Record::new(original.partition().clone(), original.offset(), &[], &[])?;
            original = empty.with_details(original.details())?;
        }
        Ok(Self {
            original: Batch::from_records([&original])?.into(),
            group: letter.group.as_deref().map(text),
            cause: text(&letter.cause),
            location: letter.location.as_deref().map(text),
            letter,
        })
    }
}

/// Return the origin and the failure of record `i`, or NULL if that record does not exist or is not a dead letter. The
/// result may outlive the batch. The caller must free it.
///
/// For an incomplete letter, whose original was too large for it, this logs a warning and returns NULL. To read those
/// letters too, use `cursus_record_any_dead_letter`.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_record_dead_letter(
    batch: Option<&cursus_batch_t>,
    i: usize,
) -> Option<Box<cursus_dead_letter_t>> {
    or_on_panic(None, || {
        let letter = batch?.batch().view(i)?.dead_letter()?;
        if !is_complete_or_warn(&letter) {
            return None;
        }
        cursus_dead_letter_t::new(letter).ok().map(Box::new)
    })
}

/// Like `cursus_record_dead_letter`, but also returns an incomplete letter. Call `cursus_dead_letter_check` before you
/// process its original.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_record_any_dead_letter(
    batch: Option<&cursus_batch_t>,
    i: usize,
) -> Option<Box<cursus_dead_letter_t>> {
    or_on_panic(None, || {
        let letter = batch?.batch().view(i)?.dead_letter()?;
        cursus_dead_letter_t::new(letter).ok().map(Box::new)
    })
}

/// Fail with `CURSUS_ERR_INVALID_STATE` if the letter is incomplete, because the original's key or value was too large
/// for it. The message says how to read the record. The original of such a letter has its position and its optional
/// fields, and an empty key and value.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_dead_letter_check(letter: Option<&cursus_dead_letter_t>) -> Option<Box<cursus_error_t>> {
    ffi_result(|| letter.required("letter")?.letter.try_original().map(drop))
}

/// Return a batch with one record: the original, with its topic, partition, offset, metadata and other optional fields.
/// The batch cannot be committed, and is valid until the letter is freed.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_dead_letter_original(letter: Option<&cursus_dead_letter_t>) -> Option<&cursus_batch_t> {
    letter.map(|letter| &letter.original)
}

/// Return the "group_id" of the consumer that gave up on the original, or NULL if it had none.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_dead_letter_group(letter: Option<&cursus_dead_letter_t>) -> Text<'_> {
    letter.and_then(|letter| letter.group.as_deref()).map_or(Text::NULL, Text::new)
}

/// Return the number of attempts that were made.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_dead_letter_attempts(letter: Option<&cursus_dead_letter_t>) -> u32 {
    letter.map_or(0, |letter| letter.letter.attempts)
}

/// Return the handler's error.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_dead_letter_cause(letter: Option<&cursus_dead_letter_t>) -> Text<'_> {
    letter.map_or(Text::NULL, |letter| Text::new(&letter.cause))
}

/// Return where the handler raised the error, or NULL if that is unknown.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_dead_letter_location(letter: Option<&cursus_dead_letter_t>) -> Text<'_> {
    letter.and_then(|letter| letter.location.as_deref()).map_or(Text::NULL, Text::new)
}

/// Get when the letter was written, in milliseconds since the Unix epoch. Returns false, and leaves `value` unchanged,
/// for a letter without a time, such as one from version 0.2.0.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_dead_letter_time_ms(letter: Option<&cursus_dead_letter_t>, value: Out<'_, i64>) -> bool {
    value.put_some(letter.and_then(|letter| time_ms(&letter.letter)))
}

/// Return true if the original's metadata, producer and transaction fields were too large for the letter.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_dead_letter_details_omitted(letter: Option<&cursus_dead_letter_t>) -> bool {
    letter.is_some_and(|letter| letter.letter.details_omitted)
}

/// Free the result of `cursus_record_dead_letter`. NULL is allowed.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_dead_letter_free(letter: Option<Box<cursus_dead_letter_t>>) {
    or_on_panic((), || drop(letter));
}
