//! Detects a response to another fetch. Wire v1 has no request ids, so a duplicated response looks like the next one.

use cursus_wire::RecordBatch;

use crate::types::TopicPartition;

/// Describes the mismatch if a response has records of another partition.
pub(super) fn wrong_partition(requested: &TopicPartition, batch: &RecordBatch) -> Option<String> {
    let is_asked = batch.topic() == requested.topic.as_str() && batch.partition() == requested.partition;
    (!is_asked).then(|| format!("requested {requested}, but got records of {:?}-{}", batch.topic(), batch.partition()))
}

#[cfg(test)]
mod tests {
    use cursus_wire::Topic;

    use super::*;

    #[test]
    fn records_of_another_partition_or_topic_are_reported() {
        let batch = RecordBatch::parse(cursus_wire::batch::encode("t", 1, "1", false, &[])).unwrap();
        let requested =
            |topic, partition| wrong_partition(&TopicPartition::new(Topic::new(topic).unwrap(), partition), &batch);
        assert_eq!(requested("t", 1), None);
        assert_eq!(requested("t", 2).unwrap(), "requested t-2, but got records of \"t\"-1");
        assert_eq!(requested("u", 1).unwrap(), "requested u-1, but got records of \"t\"-1");
    }
}
