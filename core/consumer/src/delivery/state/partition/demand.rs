//! A fetcher's request for buffer memory, and the size that it is allocated.

use tokio::sync::oneshot;

use crate::{batch::AssignmentEpoch, types::TopicPartition};

/// The fetch or stream frame for which a fetcher requests memory.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Demand {
    /// A fetch of at most `records` of this mean size, which may be made smaller.
    Fetch { records: u32, record_bytes: u64 },
    /// A stream's frame of this many bytes.
    Frame(u64),
}

/// How many records a fetch may request, and the memory for them.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Size {
    pub(crate) records: u32,
    pub(crate) bytes: u64,
}

impl Size {
    /// Shrinks a fetch to `bytes`, or to one record. A stream's frame stays as it is.
    pub(in crate::delivery::state) fn at_most(self, bytes: u64) -> Self {
        if self.records <= 1 || self.bytes <= bytes {
            return self;
        }
        let each = self.bytes.div_ceil(self.records.into());
        let records = (bytes / each).max(1);
        Self { records: records as u32, bytes: records * each }
    }
}

/// A fetcher that waits. Dropping this tells it to stop.
#[derive(Debug)]
pub(in crate::delivery::state) struct Waiter {
    pub(in crate::delivery::state) partition: TopicPartition,
    pub(in crate::delivery::state) epoch: AssignmentEpoch,
    pub(in crate::delivery::state) fetch_epoch: u64,
    pub(in crate::delivery::state) demand: Demand,
    pub(in crate::delivery::state) sequence: u64,
    pub(in crate::delivery::state) allocation: oneshot::Sender<Size>,
}
