//! Decides how far each partition may read ahead, so that fetched records rarely have to be discarded and fetched again.
//!
//! A partition may always buffer its equal share. It gets more while memory is plentiful, or if the application reads it
//! more than others. Such an excess may have to be evicted, so after records were discarded it is granted sparingly.

use super::demand::{Demand, Size};
use super::{partition::PartitionState, round_robin::QUANTUM, usage::Usage};

/// The bytes that any partition may buffer while memory is plentiful: two fetches of the preferred size.
const PLENTIFUL_BYTES: u64 = 4 << 20;

/// The application must take this many bytes to make up for a discarded one.
const TAKEN_PER_DISCARDED: u64 = 8;

#[derive(Default)]
pub(crate) struct ReadAhead {
    limit: u64,
    /// The number of assigned partitions.
    pub(super) partitions: usize,
    /// The bytes that the application has taken from all partitions.
    taken: u64,
    /// The bytes that it has yet to take to make up for discarded records.
    debt: u64,
    /// An iterator takes nothing until its batch is complete, so fetches must continue meanwhile.
    pub(super) is_batch_filling: bool,
}

impl ReadAhead {
    pub(super) fn new(limit: u64) -> Self {
        Self { limit, ..Self::default() }
    }

    /// A clock that advances whenever the application has taken a quarter of the buffer. The recent bytes of all
    /// partitions therefore add up to at most half of it, whatever the application's speed.
    fn period(&self) -> u64 {
        self.taken / (self.limit / 4).max(1)
    }

    pub(super) fn on_taken(&mut self, usage: &mut Usage, records: u64, bytes: u64) {
        usage.on_taken(self.period(), records, bytes);
        self.taken += bytes;
        self.debt = self.debt.saturating_sub(bytes);
        self.is_batch_filling = false;
    }

    pub(super) fn on_discarded(&mut self, bytes: u64) {
        self.debt = (self.debt + bytes * TAKEN_PER_DISCARDED).min(self.limit.saturating_mul(TAKEN_PER_DISCARDED));
    }

    /// The read-ahead that a partition earns when the application takes this much from it.
    fn earned_by(&self, taken: u64) -> u64 {
        if self.debt == 0 { taken / 2 } else { taken / TAKEN_PER_DISCARDED }
    }

    /// The bytes that a partition may buffer even if memory is scarce.
    pub(crate) fn share(&self, state: &PartitionState) -> u64 {
        let equal = three_quarters(self.limit) / self.partitions.max(1) as u64;
        equal.max(self.earned_by(state.usage.recent_bytes(self.period())))
    }

    /// The bytes that a partition may buffer while all partitions together hold `buffered`.
    pub(super) fn allowance(&self, state: &PartitionState, buffered: u64) -> u64 {
        let is_plentiful = self.debt == 0 && buffered < self.limit / 2;
        self.share(state).max(if is_plentiful { PLENTIFUL_BYTES.min(self.limit / 2) } else { 0 })
    }

    /// Sizes a partition's next fetch. Returns `None` if it must wait for the application.
    pub(super) fn size(&self, demand: Demand, state: &PartitionState, buffered: u64) -> Option<Size> {
        if state.is_parked() {
            return None;
        }
        let (wanted, mean_bytes, largest_bytes, poll_records) = match demand {
            Demand::Fetch { records, mean_bytes, largest_bytes, poll_records } => {
                (u64::from(records), mean_bytes, largest_bytes, poll_records)
            }
            Demand::Frame(bytes) => return Some(Size { records: 0, bytes: bytes.min(self.limit) }),
        };
        // A fetch takes half of the allowance, so that it can be in flight while the application reads the other half.
        let allowance = self.allowance(state, buffered);
        let mut records = (allowance / 2 / mean_bytes).clamp(1, wanted);
        let mut allowed_records = u64::MAX;
        if let Some(taken) = state.usage.records_since_seek {
            // Another seek or `nack` may follow. It discards the batch in use, and the fetch made meanwhile.
            let turn = poll_records.min(QUANTUM as u64);
            let least = if taken == 0 { turn } else { turn.div_ceil(2) };
            allowed_records = self.earned_by(taken);
            records = records.min(least.max(allowed_records / 2));
        }
        let ahead = state.queue.front().map_or(0, |front| state.fetched.saturating_sub(front.first_offset()));
        let is_allowed =
            state.buffered + records * mean_bytes <= allowance && ahead.saturating_add(records) <= allowed_records;
        if self.is_batch_filling {
            records = (2 * state.buffered / mean_bytes).clamp(records, wanted);
        } else if state.buffered > 0 && !is_allowed {
            return None;
        }
        Some(Size { records: records as u32, bytes: (records * largest_bytes).min(self.limit) })
    }
}

pub(super) fn three_quarters(bytes: u64) -> u64 {
    bytes - bytes / 4
}
