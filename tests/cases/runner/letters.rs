//! The `produce_record` and `dead_letter` steps.

use cursus_consumer::{DeadLetter, Record, RecordDetails};
use serde_json::{Value, json};

use crate::checks::equal;
use crate::format;
use crate::world::{World, within};

fn describe(record: &Record, letter: &DeadLetter) -> Value {
    let text = |bytes: Option<&[u8]>| json!(bytes.map(String::from_utf8_lossy));
    let details = record.details();
    json!({
        "topic": letter.topic.as_str(),
        "partition": letter.partition,
        "offset": letter.offset,
        "group": letter.group,
        "attempts": letter.attempts,
        "cause": letter.cause,
        "location": letter.location,
        "has_time": letter.time.is_some(),
        "metadata": text(letter.metadata.as_deref()),
        "details_omitted": letter.details_omitted,
        "value": text(Some(letter.original.value())),
        "key_bytes": letter.original.key(),
        "value_bytes": letter.original.value(),
        "producer_id": text(letter.original.details().producer_id),
        "event_type": text(details.event_type),
        "event_id": text(details.event_id),
        "schema_version": details.schema_version,
        "aggregate_version": details.aggregate_version,
    })
}

impl World {
    pub(crate) fn produce_record(&self, step: &format::ProduceRecord) -> Result<(), String> {
        let bytes = |name| step.fields[name].as_str().map(str::as_bytes);
        let mut details = RecordDetails::default();
        details.metadata = bytes("metadata");
        details.producer_id = bytes("producer_id");
        details.event_type = bytes("event_type");
        details.event_id = bytes("event_id");
        details.schema_version = step.fields["schema_version"].as_u64().map(|version| version as u32);
        details.aggregate_version = step.fields["aggregate_version"].as_u64();
        let produced = self.cluster.produce_record(&step.topic, 0, ("", step.value.clone()), details);
        produced.map(drop).map_err(|error| error.to_string())
    }

    pub(crate) async fn dead_letter(&self, step: &format::DeadLetter) -> Result<(), String> {
        let batch = self.reader(&step.consumer)?.poll(within(None)).await.map_err(|error| error.to_string())?;
        equal("the number of records", &json!(batch.len()), &json!(1))?;
        let record = batch.get(0).expect("the batch has a record");
        let mut found = record.dead_letter().map_or(Value::Null, |letter| describe(&record, &letter));
        if let Some(fields) = found.as_object_mut() {
            fields.retain(|name, _| step.is.get(name).is_some());
        }
        equal("the dead letter", &found, &step.is)
    }
}
