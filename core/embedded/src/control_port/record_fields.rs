//! The `fields` argument of `produce_record`: a record's key and optional fields as a JSON object.

use cursus_wire::RecordDetails;
use serde::Deserialize;

use super::failure::Failure;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct RecordFields {
    #[serde(default)]
    pub(super) key: String,
    timestamp: Option<i64>,
    sequence: Option<u64>,
    producer_epoch: Option<i64>,
    schema_version: Option<u32>,
    aggregate_version: Option<u64>,
    control_version: Option<i16>,
    control_coordinator_epoch: Option<i64>,
    producer_id: Option<String>,
    event_type: Option<String>,
    metadata: Option<String>,
    transactional_id: Option<String>,
    transaction_state: Option<String>,
    transaction_marker: Option<String>,
    control_type: Option<String>,
    control_key: Option<String>,
    control_value: Option<String>,
    event_id: Option<String>,
    payload_digest: Option<String>,
}

impl RecordFields {
    pub(super) fn parse(json: &str) -> Result<Self, Failure> {
        serde_json::from_str(json).map_err(|error| {
            Failure::new("bad_argument", format!("\"fields\" must be a JSON object of record fields: {error}"))
        })
    }

    pub(super) fn details(&self) -> RecordDetails<'_> {
        let mut details = RecordDetails::default();
        details.timestamp = self.timestamp;
        details.sequence = self.sequence;
        details.producer_epoch = self.producer_epoch;
        details.schema_version = self.schema_version;
        details.aggregate_version = self.aggregate_version;
        details.control_version = self.control_version;
        details.control_coordinator_epoch = self.control_coordinator_epoch;
        details.producer_id = self.producer_id.as_deref().map(str::as_bytes);
        details.event_type = self.event_type.as_deref().map(str::as_bytes);
        details.metadata = self.metadata.as_deref().map(str::as_bytes);
        details.transactional_id = self.transactional_id.as_deref().map(str::as_bytes);
        details.transaction_state = self.transaction_state.as_deref().map(str::as_bytes);
        details.transaction_marker = self.transaction_marker.as_deref().map(str::as_bytes);
        details.control_type = self.control_type.as_deref().map(str::as_bytes);
        details.control_key = self.control_key.as_deref().map(str::as_bytes);
        details.control_value = self.control_value.as_deref().map(str::as_bytes);
        details.event_id = self.event_id.as_deref().map(str::as_bytes);
        details.payload_digest = self.payload_digest.as_deref().map(str::as_bytes);
        details
    }
}
