//! Why the next records of a partition's queue have not started, for the diagnosis of a slow service.

use std::collections::BTreeMap;

use crate::batch::Slice;

/// How many queued records have their keys counted.
const KEY_SAMPLE: usize = 256;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum QueueObstacle {
    /// A record could start.
    Ready,
    /// The queue has no record, or too few for a batch.
    Empty,
    /// The queued records follow one that is running.
    Order,
    /// The window is full of finished records, behind one that is running.
    Window,
    /// An earlier record waits for the time of its retry.
    RetryDelay,
    /// An earlier record waits for a dependency or the failure budget, or the run has slowed down because others do.
    Wait,
    /// Earlier records wait for their outputs to be acknowledged.
    Outputs,
    /// For example, a dead letter is being written.
    Other,
}

/// The most frequent key among a partition's queued records.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct FrequentKey {
    /// Its share of the queued records, from 0 to 1.
    pub(crate) share: f64,
    pub(crate) first_offset: u64,
    /// These records have no key.
    pub(crate) is_empty: bool,
}

impl FrequentKey {
    /// Estimates it from the first records of the longest lane, which has `lane_share` of the queued records.
    pub(super) fn estimate<'a>(lane: impl Iterator<Item = &'a Slice>, lane_share: f64) -> Option<Self> {
        let records = lane.flat_map(|slice| slice.records.clone().map(move |index| (&slice.frame.batch, index)));
        let mut keys = BTreeMap::<&[u8], (usize, u64)>::new();
        let mut total = 0;
        for (batch, index) in records.take(KEY_SAMPLE) {
            let key = batch.payload(index).key;
            let (count, _) = keys.entry(key).or_insert((0, batch.offset(index)));
            *count += 1;
            total += 1;
        }

        let (key, (count, first_offset)) = keys.into_iter().max_by_key(|(_, (count, _))| *count)?;
        let share = lane_share * count as f64 / f64::from(total);
        Some(Self { share, first_offset, is_empty: key.is_empty() })
    }
}
