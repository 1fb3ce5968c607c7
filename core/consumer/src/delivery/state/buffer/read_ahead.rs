//! Decides how far each partition may read ahead, so that fetched records rarely have to be discarded and fetched again.
//!
//! A partition may always buffer its equal share. It gets more while memory is plentiful, or if the application reads it
//! more than others.

use crate::delivery::state::partition::{Demand, PartitionState, Size, Usage};

/// The bytes that any partition may buffer while memory is plentiful: two fetches of the preferred size.
const PLENTIFUL_BYTES: u64 = 4 << 20;

/// Beyond its share, a partition may buffer this many times its last response, so that each fetch is at most eight times
/// as large.
const ALLOWANCE_PER_RESPONSE: u64 = 16;

/// A stream's frame may have this fraction of the buffer, however many partitions there are.
const MAX_FRAMES_PER_BUFFER: usize = 64;

/// Large frames that fill more than this fraction of the buffer come from several streams.
const FLOOD_FRACTION: u64 = 16;

/// Below this size, the further requests for small frames cost more than copying records out of large ones.
const MIN_WINDOW_FRAME: u64 = 256 << 10;

#[derive(Default)]
pub(crate) struct ReadAhead {
    limit: u64,
    /// The records that one partition delivers before the next has its turn.
    turn: u64,
    /// The number of assigned partitions.
    pub(super) partitions: usize,
    /// The bytes that the application has taken from all partitions.
    taken: u64,
    /// An iterator takes nothing until its batch is complete, so fetches must continue meanwhile.
    pub(super) is_batch_filling: bool,
    /// The size of the frames that a run's windows can hold without copying their records.
    pub(crate) window_frame: u64,
}

impl ReadAhead {
    pub(super) fn new(limit: u64, turn: usize) -> Self {
        Self { limit, turn: turn as u64, ..Self::default() }
    }

    /// A clock that advances whenever the application has taken a quarter of the buffer. The recent bytes of all
    /// partitions therefore add up to at most half of it, whatever the application's speed.
    fn period(&self) -> u64 {
        self.taken / (self.limit / 4).max(1)
    }

    pub(super) fn on_taken(&mut self, usage: &mut Usage, records: u64, bytes: u64) {
        usage.on_taken(self.period(), records, bytes);
        self.taken += bytes;
        self.is_batch_filling = false;
    }

    /// The bytes that a partition may buffer even if memory is scarce.
    fn share(&self, state: &PartitionState) -> u64 {
        self.equal_share().max(state.usage.recent_bytes(self.period()) / 2)
    }

    fn equal_share(&self) -> u64 {
        three_quarters(self.limit) / self.partitions.max(1) as u64
    }

    /// The largest fetch whose records the handlers need not copy. A partition that is much busier than the others has no
    /// such limit, because few fetches are then in flight, and only large ones make up for the broker's latency.
    fn uncopied_bytes(&self, state: &PartitionState) -> u64 {
        let is_busy = state.usage.recent_bytes(self.period()) > self.equal_share();
        if state.is_held && !is_busy && self.window_frame >= MIN_WINDOW_FRAME { self.window_frame } else { u64::MAX }
    }

    /// The bytes that a partition may buffer while all partitions together hold `buffered`.
    pub(super) fn allowance(&self, state: &PartitionState, buffered: u64) -> u64 {
        let is_plentiful = buffered < self.limit / 2;
        let least = if is_plentiful { PLENTIFUL_BYTES.min(self.limit / 2) } else { 0 };
        self.share(state).max(least)
    }

    /// The part of the allowance that fetches may use. A fetch reserves its memory in advance, so hundreds of nearly idle
    /// partitions would otherwise reserve the whole buffer, and make each other wait.
    fn fetch_allowance(&self, state: &PartitionState, buffered: u64) -> u64 {
        let needed = state.usage.last_response_bytes.map_or(u64::MAX, |bytes| bytes * ALLOWANCE_PER_RESPONSE);
        needed.clamp(self.share(state), self.allowance(state, buffered))
    }

    /// The size of a stream's frames, which should hold a producer's whole batch. It is half of the allowance, as for a
    /// fetch. But the brokers may fill a frame of every stream at once, and those frames should leave room for the next
    /// ones.
    pub(crate) fn frame_bytes(&self, state: &PartitionState, buffered: u64) -> u64 {
        let frames = (2 * self.partitions).clamp(1, MAX_FRAMES_PER_BUFFER) as u64;
        (self.allowance(state, buffered) / 2).min(self.limit / frames)
    }

    /// Whether a stream's frame of this size is beyond the partition's share, while other frames are unread too. A single
    /// large batch is no such flood.
    pub(crate) fn is_flood(&self, state: &PartitionState, bytes: u64, buffered: u64) -> bool {
        bytes > self.share(state) && buffered > self.limit / FLOOD_FRACTION
    }

    /// Sizes a partition's next fetch. Returns `None` if it must wait for the application.
    pub(super) fn size(&self, demand: Demand, state: &PartitionState, buffered: u64) -> Option<Size> {
        if state.is_parked() {
            return None;
        }
        let (wanted, record_bytes) = match demand {
            Demand::Fetch { records, record_bytes } => (u64::from(records), record_bytes),
            Demand::Frame(bytes) => return Some(Size { records: 0, bytes: bytes.min(self.limit) }),
        };

        // A fetch takes half of the allowance, so that it can be in flight while the application reads the other half.
        let allowance = self.fetch_allowance(state, buffered);
        let slow_start = self.slow_start(state);
        let bytes = self.uncopied_bytes(state).min(allowance / 2);
        let mut records = (bytes / record_bytes).min(slow_start.fetch).clamp(1, wanted);
        let fits = state.buffered + records * record_bytes <= allowance && records <= slow_start.room;
        if self.is_batch_filling {
            records = (2 * state.buffered / record_bytes).clamp(records, wanted);
        } else if state.buffered > 0 && !fits {
            return None;
        }
        Some(Size { records: records as u32, bytes: (records * record_bytes).min(self.limit) })
    }

    /// Another seek or `nack` may follow the last one. It would discard the batch in use, and the fetch made meanwhile.
    /// The partition therefore starts with one turn, and then buffers half of what the application has taken since.
    fn slow_start(&self, state: &PartitionState) -> SlowStart {
        let Some(taken) = state.usage.records_since_seek else {
            return SlowStart { fetch: u64::MAX, room: u64::MAX };
        };
        let least = if taken == 0 { self.turn } else { self.turn.div_ceil(2) };
        let ahead = state.queue.front().map_or(0, |front| state.fetched.saturating_sub(front.first_offset()));
        SlowStart { fetch: least.max(taken / 4), room: (taken / 2).saturating_sub(ahead) }
    }
}

/// The limits on a partition after a seek, in records.
struct SlowStart {
    /// The size of a fetch.
    fetch: u64,
    /// How many more it may buffer.
    room: u64,
}

pub(super) fn three_quarters(bytes: u64) -> u64 {
    bytes - bytes / 4
}

#[cfg(test)]
mod tests {
    use super::*;

    const MB: u64 = 1_000_000;

    /// One of 100 partitions that share a buffer of 40 MB, so that its equal share is 300 records of 1 kB.
    #[derive(Debug, Default)]
    struct Case {
        /// The bytes that this partition has buffered, and that all have.
        buffered: u64,
        all_buffered: u64,
        last_response: Option<u64>,
        /// The records that the application has taken from this partition.
        taken: u64,
        has_seeked: bool,
        is_batch_filling: bool,
        is_paused: bool,
        /// Set if a run holds the partition.
        window_frame: Option<u64>,
    }

    /// The records of the next fetch, of which the fetcher wants 8,000.
    fn records(case: &Case, record_bytes: u64) -> Option<u32> {
        let mut read_ahead = ReadAhead { partitions: 100, ..ReadAhead::new(40 * MB, 250) };
        let mut state = PartitionState { buffered: case.buffered, paused: case.is_paused, ..Default::default() };
        state.usage.last_response_bytes = case.last_response;
        state.is_held = case.window_frame.is_some();
        read_ahead.window_frame = case.window_frame.unwrap_or(400_000);
        if case.has_seeked {
            state.usage.on_seek();
        }
        read_ahead.on_taken(&mut state.usage, case.taken, case.taken * record_bytes);
        read_ahead.is_batch_filling = case.is_batch_filling;
        let size = read_ahead.size(Demand::Fetch { records: 8_000, record_bytes }, &state, case.all_buffered)?;
        assert_eq!(size.bytes, (u64::from(size.records) * record_bytes).min(40 * MB));
        Some(size.records)
    }

    #[test]
    fn each_rule_sizes_the_next_fetch() {
        let plentiful = Case::default;
        let scarce = || Case { all_buffered: 20 * MB, ..plentiful() };
        let sought = |taken| Case { has_seeked: true, taken, ..plentiful() };
        let table = [
            ("half of the equal share", scarce(), Some(150)),
            ("the other half", Case { buffered: 150_000, ..scarce() }, Some(150)),
            ("beyond the share", Case { buffered: 151_000, ..scarce() }, None),
            ("plentiful memory", plentiful(), Some(2_097)),
            ("an idle partition", Case { last_response: Some(1_000), ..plentiful() }, Some(150)),
            ("a growing one", Case { last_response: Some(150_000), ..plentiful() }, Some(1_200)),
            ("beyond that amount", Case { buffered: 3 * MB, ..plentiful() }, None),
            ("a busy partition", Case { taken: 8_000, ..scarce() }, Some(2_000)),
            ("a frame for a run's window", Case { window_frame: Some(400_000), ..plentiful() }, Some(400)),
            ("a tiny window", Case { window_frame: Some(100_000), ..plentiful() }, Some(2_097)),
            ("a run's busy partition", Case { window_frame: Some(400_000), taken: 400, ..plentiful() }, Some(2_097)),
            ("one turn after a seek", sought(0), Some(250)),
            ("then half a turn", sought(1), Some(125)),
            ("and nothing ahead", Case { buffered: 1_000, ..sought(249) }, None),
            ("later a quarter of what was taken", Case { buffered: 1_000, ..sought(4_000) }, Some(1_000)),
            ("a filling batch", Case { buffered: MB, is_batch_filling: true, ..scarce() }, Some(2_000)),
            ("a pause", Case { is_paused: true, is_batch_filling: true, ..plentiful() }, None),
        ];
        for (rule, case, expected) in table {
            assert_eq!(records(&case, 1_000), expected, "{rule}: {case:?}");
        }
    }

    #[test]
    fn frames_use_plentiful_memory_as_far_as_two_of_each_stream_fit() {
        let frame = |partitions, buffered| {
            let read_ahead = ReadAhead { partitions, ..ReadAhead::new(64 << 20, 250) };
            read_ahead.frame_bytes(&PartitionState::default(), buffered) >> 10
        };
        assert_eq!([12, 24, 96, 1_000].map(|partitions| frame(partitions, 0)), [2_048, 1_365, 1_024, 1_024]);
        assert_eq!(frame(96, 32 << 20), 256, "half of the share");
    }

    #[test]
    fn a_fetch_has_at_least_one_record_and_at_most_those_wanted() {
        assert_eq!(records(&Case::default(), 50 * MB), Some(1));
        assert_eq!(records(&Case { buffered: 1, ..Case::default() }, 50 * MB), None);
        assert_eq!(records(&Case::default(), 10), Some(8_000));
    }
}
