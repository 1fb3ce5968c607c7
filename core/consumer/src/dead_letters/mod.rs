//! Dead letters: copies of failed records in another topic, each with a description of its failure.

mod contents;
mod decoding;
mod envelope;
mod letters;
mod reading;
mod saved_details;

pub(crate) use self::decoding::decode_letters;
pub(crate) use self::letters::{FailedRecords, Letters};
pub use self::reading::DeadLetter;
