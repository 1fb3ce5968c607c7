//! Dead letters: copies of failed records in another topic, each with a description of its failure.

mod contents;
mod decoding;
mod envelope;
mod letters;
mod reading;
mod saved_details;
mod writer;

use cursus_wire::Topic;

pub(crate) use self::decoding::decode_letters;
pub(crate) use self::letters::{FailedRecords, Letters};
pub use self::reading::DeadLetter;
pub(crate) use self::writer::DeadLetterWriter;
use crate::error::{Error, ErrorKind};

/// The error for a consumer that would read its own dead letters.
pub(crate) fn loop_error(settings: &crate::Settings, topic: &Topic) -> Error {
    let message = format!(
        "{}={:?} is a topic that this consumer's subscription includes, so failed records would circle forever: choose \
         another topic, or narrow the subscription",
        settings.spelled("dead_letter_topic"),
        topic.as_str()
    );
    Error::new(ErrorKind::InvalidArgument, message)
}
