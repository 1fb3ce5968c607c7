//! The table of a record's optional fields. Every language's accessors and types for these fields, and the Arrow
//! columns, are derived from this table.

use std::time::UNIX_EPOCH;

use cursus_consumer::settings::Spelling;
use cursus_consumer::{DeadLetter, Error, ErrorKind, Record, RecordDetails, Result};

/// An optional field of a record.
#[derive(Debug)]
pub struct Field {
    /// The name of the field in [`RecordDetails`].
    pub name: &'static str,
    /// The field's description, which becomes its doc comment in the generated code of each language.
    pub doc: &'static str,
    /// The function that reads this field from a record. Its variant gives the field's type.
    pub getter: Getter,
    /// Sets the field, from decimal digits if it is a number. An error says what was expected.
    setter: for<'a> fn(&mut RecordDetails<'a>, &'a [u8]) -> Result<(), String>,
}

/// A function that reads one optional field of a record. The variant is the field's type.
#[derive(Debug, Clone, Copy)]
pub enum Getter {
    /// Text. Brokers do not enforce UTF-8, so a language with a string type replaces invalid bytes with U+FFFD.
    Text(for<'a> fn(&RecordDetails<'a>) -> Option<&'a [u8]>),
    /// Arbitrary bytes.
    Bytes(for<'a> fn(&RecordDetails<'a>) -> Option<&'a [u8]>),
    /// A signed 16-bit integer.
    I16(fn(&RecordDetails<'_>) -> Option<i16>),
    /// An unsigned 32-bit integer.
    U32(fn(&RecordDetails<'_>) -> Option<u32>),
    /// A signed 64-bit integer.
    I64(fn(&RecordDetails<'_>) -> Option<i64>),
    /// An unsigned 64-bit integer.
    U64(fn(&RecordDetails<'_>) -> Option<u64>),
}

/// The type of an optional field.
trait FieldValue<'a>: Sized {
    fn parse(bytes: &'a [u8]) -> Result<Self, String>;
}

impl<'a> FieldValue<'a> for &'a [u8] {
    fn parse(bytes: &'a [u8]) -> Result<Self, String> {
        Ok(bytes)
    }
}

macro_rules! integer_values {
    ($($type:ty),*) => {
        $(impl FieldValue<'_> for $type {
            fn parse(digits: &[u8]) -> Result<Self, String> {
                let number = String::from_utf8_lossy(digits).parse();
                number.map_err(|_| format!("a whole number from {} to {}", Self::MIN, Self::MAX))
            }
        })*
    };
}

integer_values!(i16, u32, i64, u64);

macro_rules! fields {
    ($($name:ident: $kind:ident, $doc:literal;)*) => {
        &[$(Field {
            name: stringify!($name),
            doc: $doc,
            getter: Getter::$kind(|details| details.$name),
            setter: |details, bytes| {
                details.$name = Some(FieldValue::parse(bytes)?);
                Ok(())
            },
        }),*]
    };
}

/// Every optional field, in wire order.
pub const FIELDS: &[Field] = fields! {
    timestamp: I64, "The producer's event time, in a unit that the producer chooses. Current brokers do not store it.";
    producer_id: Text, "The id of the producer.";
    sequence: U64, "The producer's sequence number.";
    producer_epoch: I64, "The producer's epoch.";
    event_type: Text, "Event sourcing: the type of the event.";
    schema_version: U32, "Event sourcing: the version of the event's schema.";
    aggregate_version: U64, "Event sourcing: the version of the aggregate.";
    metadata: Bytes, "Event sourcing: free-form metadata.";
    transactional_id: Text, "The transactional id of the producer.";
    transaction_state: Text, "The state of the transaction when the record was stored: `open`, `committed` or `aborted`.";
    transaction_marker: Text, "Control records: `commit` or `abort`.";
    control_type: Text, "Control records: `transaction`.";
    control_version: I16, "Control records: the version of the control key and value.";
    control_coordinator_epoch: I64, "Control records: the epoch of the transaction coordinator.";
    control_key: Bytes, "Control records: the binary key.";
    control_value: Bytes, "Control records: the binary value.";
    event_id: Text, "Event sourcing: the id of the event. Requires record version 3.";
    payload_digest: Text, "Event sourcing: a digest of the value. Requires record version 3.";
};

/// Returns the field with this name.
fn field(name: &str, spelling: Spelling) -> Result<&'static Field> {
    FIELDS.iter().find(|field| spelling.spell(field.name) == name).ok_or_else(|| {
        let names: Vec<_> = FIELDS.iter().map(|field| spelling.spell(field.name)).collect();
        Error::new(
            ErrorKind::InvalidArgument,
            format!("a record has no detail {name:?}: choose from {}", names.join(", ")),
        )
    })
}

/// Gives a constructed record these optional fields, each as a name and a value. A number is given in decimal digits.
pub fn with_details(
    record: Record,
    fields: &[(impl AsRef<str>, impl AsRef<[u8]>)],
    spelling: Spelling,
) -> Result<Record> {
    if fields.is_empty() {
        return Ok(record);
    }
    let mut details = RecordDetails::default();
    for (name, value) in fields {
        let name = name.as_ref();
        let value = value.as_ref();
        let set = field(name, spelling)?.setter;
        set(&mut details, value).map_err(|expected| {
            let message = format!("{name}={} is not accepted: it must be {expected}", value.escape_ascii());
            Error::new(ErrorKind::InvalidArgument, message)
        })?;
    }
    record.with_details(details)
}

/// Returns whether a letter is complete, and warns if it is not. For a function that cannot raise, and whose caller
/// then takes the letter for another record.
pub fn is_complete_or_warn(letter: &DeadLetter) -> bool {
    let Err(error) = letter.try_original() else { return true };
    tracing::warn!(target: "cursus_consumer::dead_letters", "{error}");
    false
}

/// Returns a dead letter's time in milliseconds since the Unix epoch.
pub fn time_ms(letter: &DeadLetter) -> Option<i64> {
    letter.time?.duration_since(UNIX_EPOCH).ok()?.as_millis().try_into().ok()
}
