//! The views of one record, which both wire versions share.

/// One record, borrowed from its frame.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Record<'a> {
    /// The record's offset in its partition.
    pub offset: u64,
    /// The producer's sequence number.
    pub sequence: u64,
    /// The producer's id.
    pub producer_id: &'a [u8],
    /// The key. The protocol does not distinguish a missing key from an empty one.
    pub key: &'a [u8],
    /// The producer's epoch.
    pub epoch: i64,
    /// The record's value.
    pub value: &'a [u8],
    /// Event sourcing: the event's type.
    pub event_type: &'a [u8],
    /// Event sourcing: the version of the event's schema.
    pub schema_version: u32,
    /// Event sourcing: the version of the event's aggregate.
    pub aggregate_version: u64,
    /// Event sourcing: free-form metadata.
    pub metadata: &'a [u8],
}

/// The commonly used fields of a record.
#[derive(Debug, Clone, Copy)]
pub struct Payload<'a> {
    /// The record's offset in its partition.
    pub offset: u64,
    /// The producer's id.
    pub producer_id: &'a [u8],
    /// The key, or empty if there is none.
    pub key: &'a [u8],
    /// The record's value.
    pub value: &'a [u8],
    /// Whether the record has a transaction marker or control type, which only Wire v2 can send. Wire v1 identifies
    /// control records by a special producer id and value.
    pub(crate) has_control_fields: bool,
}

/// Whether a record's metadata starts like that of a dead letter. Its first key is `attempts`, or `topic` if the
/// writer's program has enabled serde_json's feature `preserve_order`.
#[inline]
pub fn may_be_letter(metadata: &[u8]) -> bool {
    matches!(metadata.first_chunk(), Some(br#"{"attemp"# | br#"{"topic""#))
}

const MARKER_PRODUCER: &[u8] = b"txn-marker:";
const MARKER_VALUE: &[u8] = b"__cursus_txn_control_marker__";

impl Record<'_> {
    /// Whether this is a transaction's control record, which only `read_uncommitted` shows.
    pub fn is_control(&self) -> bool {
        is_control(self.producer_id, self.value)
    }
}

impl Payload<'_> {
    /// Whether this is a transaction's control record, which only `read_uncommitted` shows.
    #[inline]
    pub fn is_control(&self) -> bool {
        self.has_control_fields || is_control(self.producer_id, self.value)
    }
}

#[inline]
fn is_control(producer_id: &[u8], value: &[u8]) -> bool {
    value == MARKER_VALUE && producer_id.starts_with(MARKER_PRODUCER)
}

/// The fields of a record besides its offset, key and value. A field is `None` if the broker did not send it.
///
/// Wire v1 has only the producer fields, `event_type`, `schema_version`, `aggregate_version` and `metadata`. Brokers do not
/// enforce UTF-8, so text fields are bytes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RecordDetails<'a> {
    /// The producer's event time, in a unit that the producer chooses. Current brokers do not store it.
    pub timestamp: Option<i64>,
    /// The id of the producer.
    pub producer_id: Option<&'a [u8]>,
    /// The producer's sequence number.
    pub sequence: Option<u64>,
    /// The producer's epoch.
    pub producer_epoch: Option<i64>,
    /// Event sourcing: the type of the event.
    pub event_type: Option<&'a [u8]>,
    /// Event sourcing: the version of the event's schema.
    pub schema_version: Option<u32>,
    /// Event sourcing: the version of the aggregate.
    pub aggregate_version: Option<u64>,
    /// Event sourcing: free-form metadata.
    pub metadata: Option<&'a [u8]>,
    /// The transactional id of the producer.
    pub transactional_id: Option<&'a [u8]>,
    /// The state of the transaction when the record was stored: `open`, `committed` or `aborted`.
    pub transaction_state: Option<&'a [u8]>,
    /// In a control record, the transaction's outcome: `commit` or `abort`.
    pub transaction_marker: Option<&'a [u8]>,
    /// In a control record, its type. The only known value is `transaction`.
    pub control_type: Option<&'a [u8]>,
    /// Control records: the version of the control key and value.
    pub control_version: Option<i16>,
    /// Control records: the epoch of the transaction coordinator.
    pub control_coordinator_epoch: Option<i64>,
    /// Control records: the binary key.
    pub control_key: Option<&'a [u8]>,
    /// Control records: the binary value.
    pub control_value: Option<&'a [u8]>,
    /// Event sourcing: the id of the event. Requires record version 3.
    pub event_id: Option<&'a [u8]>,
    /// Event sourcing: a digest of the value. Requires record version 3.
    pub payload_digest: Option<&'a [u8]>,
}

/// Treats zero and empty fields as absent, as a Wire v2 broker does. The producer id, sequence and epoch are either all
/// present or all absent.
impl<'a> From<Record<'a>> for RecordDetails<'a> {
    fn from(record: Record<'a>) -> Self {
        fn present<T: Default + PartialEq>(value: T) -> Option<T> {
            (value != T::default()).then_some(value)
        }
        let producer = present((record.producer_id, record.sequence, record.epoch));
        Self {
            producer_id: producer.map(|(id, ..)| id),
            sequence: producer.map(|(_, sequence, _)| sequence),
            producer_epoch: producer.map(|(.., epoch)| epoch),
            event_type: present(record.event_type),
            schema_version: present(record.schema_version),
            aggregate_version: present(record.aggregate_version),
            metadata: present(record.metadata),
            ..Self::default()
        }
    }
}
