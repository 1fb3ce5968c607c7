//! The table of a record's optional fields. Every language's accessors and types for these fields, and the Arrow
//! columns, are derived from this table.

use cursus_consumer::RecordDetails;

/// An optional field of a record.
#[derive(Debug)]
pub struct Field {
    /// The name of the field in [`RecordDetails`].
    pub name: &'static str,
    /// The field's description, which becomes its doc comment in the generated code of each language.
    pub doc: &'static str,
    /// The function that reads this field from a record. Its variant gives the field's type.
    pub getter: Getter,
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

macro_rules! fields {
    ($($name:ident: $kind:ident, $doc:literal;)*) => {
        &[$(Field { name: stringify!($name), doc: $doc, getter: Getter::$kind(|details| details.$name) }),*]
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
