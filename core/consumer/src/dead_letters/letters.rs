//! Turns failed records into dead letters.

use std::sync::Arc;

use cursus_wire::publish::NewRecord;
use serde_json::json;

use crate::{batch::Slice, types::TopicPartition};

/// The size at which a request takes no further record.
const MAX_REQUEST_BYTES: usize = 1 << 20;

/// Records that failed in the same call.
pub(crate) struct FailedRecords {
    pub(crate) slice: Slice,
    pub(crate) attempts: u32,
    pub(crate) cause: Arc<str>,
    /// Where the handler raised its error, such as `service.py:12 in process`.
    pub(crate) location: Option<Arc<str>>,
}

/// The failed records of one partition that are written together.
pub(crate) struct Letters {
    failed: Vec<FailedRecords>,
}

impl Letters {
    /// `failed` must not be empty. Its records are written in this order, in as many requests as they need.
    pub(crate) fn new(failed: Vec<FailedRecords>) -> Self {
        Self { failed }
    }

    pub(super) fn origin(&self) -> &TopicPartition {
        &self.failed[0].slice.partition
    }

    pub(super) fn first_offset(&self) -> u64 {
        self.failed[0].slice.first_offset()
    }

    pub(super) fn len(&self) -> usize {
        self.failed.iter().map(|failed| failed.slice.records.len()).sum()
    }

    /// Builds the letters of the request that follows the first `written` records.
    pub(super) fn request(&self, written: usize, group: Option<&str>) -> Arc<[NewRecord]> {
        let (mut records, mut bytes) = (Vec::new(), 0);
        let all = self.failed.iter().flat_map(|failed| failed.slice.records.clone().map(move |index| (failed, index)));
        for (failed, index) in all.skip(written) {
            let record = failed.slice.frame.batch.record(index);
            let mut metadata = json!({
                "topic": self.origin().topic.as_str(),
                "partition": self.origin().partition,
                "offset": record.offset,
                "group": group,
                "attempts": failed.attempts,
                "cause": *failed.cause,
            });
            if let Some(location) = &failed.location {
                metadata["location"] = json!(**location);
            }
            let metadata = metadata.to_string().into_bytes();
            bytes += record.key.len() + record.value.len() + metadata.len();
            if bytes > MAX_REQUEST_BYTES && !records.is_empty() {
                break;
            }
            records.push(NewRecord { key: record.key.to_vec(), value: record.value.to_vec(), metadata });
        }
        records.into()
    }
}
