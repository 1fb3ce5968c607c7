//! Adapts the number of records per fetch so that responses approach a target size.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use cursus_wire::{MAX_BODY, RecordBatch};

use crate::protocol::Limits;

#[derive(Debug, Clone)]
pub(crate) struct FetchSizer {
    /// The most records per fetch: `fetch_batch_size`, or the protocol's limit if that is lower.
    max_records: u32,
    /// The size of the largest response that the broker sends.
    max_response: u64,
    /// The target size of a response in bytes. It adapts, but never exceeds `max_target`.
    target: u64,
    max_target: u64,
    next: u32,
    /// The size of the largest recent record. It decays slowly.
    record_bytes: u64,
    /// The mean size of the records of the last batch.
    mean_bytes: Option<u64>,
    /// False while `record_bytes` is a guess.
    known: bool,
    /// The latest `record_bytes` of any fetcher of the topic, or 0.
    topic: Arc<AtomicU64>,
}

/// The preferred size of a fetch response: large enough for a low cost per record, and far below the frame size limit.
const TARGET_BYTES: u64 = 2 << 20;

/// If a response takes longer than this to transfer, the target size shrinks to about one second's worth of data,
/// because other partitions share the connection.
const SLOW_TRANSFER: Duration = Duration::from_secs(2);

/// The lower bound of the target response size after lost or slow responses.
const MIN_TARGET_BYTES: u64 = 64 << 10;

/// The number of records in the first fetch while the record size is unknown.
const FIRST_RECORDS: u32 = 8;

/// While the record size is unknown, the most records that the first fetches of all partitions request in total. Each
/// fetch still requests at least one.
const FIRST_RECORDS_IN_TOTAL: usize = 128;

/// A small share limits a stream's frames to no fewer records. Otherwise live traffic would fill them, and pass for a
/// backlog.
pub(super) const MIN_FRAME_RECORDS: u32 = 4;

/// The assumed size of a record until one has been seen.
const UNKNOWN_RECORD: u64 = 64 << 10;

impl FetchSizer {
    /// Creates a sizer. If the record size is unknown it requests few records at first, so that the first fetches of
    /// many partitions fit into the buffer together.
    pub(crate) fn new(max_records: u64, max_buffered: u64, topic: Arc<AtomicU64>) -> Self {
        let max_records = u32::try_from(max_records).unwrap_or(u32::MAX).max(1);
        let target = TARGET_BYTES.min(max_buffered / 4).max(1);
        let known = topic.load(Ordering::Relaxed);
        let record_bytes = if known == 0 { UNKNOWN_RECORD } else { known };
        let next = max_records.min(FIRST_RECORDS);
        let mut sizer = Self {
            max_records,
            max_response: MAX_BODY as u64,
            target,
            max_target: target,
            next,
            record_bytes,
            mean_bytes: None,
            known: known != 0,
            topic,
        };
        if sizer.known {
            sizer.resize(max_records);
        }
        sizer
    }

    /// Requests fewer records in the first fetch if many partitions start together, since they all fetch before any of
    /// them has learned the record size.
    pub(crate) fn among(mut self, partitions: usize) -> Self {
        if !self.known {
            self.next = self.next.min((FIRST_RECORDS_IN_TOTAL / partitions.max(1)).max(1) as u32);
        }
        self
    }

    /// Applies the limits of the protocol in use.
    pub(crate) fn clamp_to(&mut self, limits: Limits) {
        self.max_records = self.max_records.min(limits.fetch_records);
        self.next = self.next.min(self.max_records);
        self.max_response = limits.response_bytes as u64;
    }

    pub(crate) fn records(&self) -> u32 {
        self.next
    }

    /// The records per frame of a stream whose partition may buffer `share` bytes.
    pub(super) fn frame_records(&self, share: u64) -> u32 {
        (share / 2 / self.mean_bytes()).max(MIN_FRAME_RECORDS.into()).min(self.next.into()) as u32
    }

    pub(super) fn mean_bytes(&self) -> u64 {
        self.mean_bytes.unwrap_or(self.record_bytes).max(1)
    }

    pub(super) fn record_bytes(&self) -> u64 {
        self.record_bytes
    }

    /// The expected size of the next response.
    #[cfg(test)]
    fn estimate(&self) -> u64 {
        (u64::from(self.next) * self.record_bytes).min(self.max_response)
    }

    pub(super) fn on_batch(&mut self, batch: &RecordBatch) {
        if batch.is_empty() {
            return;
        }
        self.mean_bytes = Some((batch.encoded_length(0..batch.len()) / batch.len()) as u64);
        let largest = batch.largest() as u64;
        let before = if self.known { self.record_bytes - self.record_bytes / 8 } else { 0 };
        (self.record_bytes, self.known) = (largest.max(before).max(1), true);
        self.topic.store(self.record_bytes, Ordering::Relaxed);
        self.target = (self.target + self.target / 8 + 1).min(self.max_target);
        self.resize(self.next.saturating_mul(8));
    }

    /// Records how long a response took to transfer.
    pub(super) fn on_transfer(&mut self, bytes: u64, time: Duration) {
        if time > SLOW_TRANSFER {
            self.target = self.target.min((bytes as f64 / time.as_secs_f64()) as u64).max(self.min_target());
            self.resize(self.next);
        }
    }

    /// Adopts a larger record size seen by another fetcher, since records usually grow in all partitions at once.
    pub(super) fn sync_with_topic(&mut self) {
        let known = self.topic.load(Ordering::Relaxed);
        if known > self.record_bytes {
            self.record_bytes = known;
            self.resize(self.next);
        } else if known != 0 && !self.known {
            (self.record_bytes, self.known) = (known, true);
            self.resize(self.max_records);
        }
    }

    /// Halves the next fetch after a lost response, which may have timed out because of its size.
    pub(super) fn on_lost(&mut self) {
        self.target = (self.target / 2).max(self.min_target());
        self.resize((self.next / 2).max(1));
    }

    /// Raises the estimated record size after a fetch of `records` records exceeded the response size limit.
    pub(crate) fn too_large(&mut self, records: u32) {
        (self.record_bytes, self.known) = (self.record_bytes.max(self.max_response / u64::from(records.max(1))), true);
        self.topic.store(self.record_bytes, Ordering::Relaxed);
        self.resize(self.next);
    }

    /// Whether a stream that was opened for `records` records per frame should be reopened, because over eight times as
    /// many would fit the target size and the partition's `share`.
    pub(super) fn outgrew(&mut self, records: u32, share: u64) -> bool {
        self.resize(self.max_records);
        self.frame_records(share) / 8 > records
    }

    /// Whether a stream's first frame is so far above the target size that the stream should be reopened for fewer records
    /// without reading it. Streams that start together would otherwise all keep the batch size that they guessed.
    pub(super) fn rejects_first_frame(&mut self, records: u32, bytes: u64) -> bool {
        let is_oversized = !self.known && records > 1 && bytes > 2 * TARGET_BYTES;
        if is_oversized {
            (self.record_bytes, self.known) = (bytes / u64::from(records), true);
            self.resize(self.next);
        }
        is_oversized
    }

    fn min_target(&self) -> u64 {
        MIN_TARGET_BYTES.min(self.max_target)
    }

    fn resize(&mut self, at_most: u32) {
        let target = u32::try_from(self.target / self.record_bytes).unwrap_or(u32::MAX);
        self.next = target.min(at_most).clamp(1, self.max_records);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame_of(record_size: usize, count: u64) -> RecordBatch {
        let value = vec![0; record_size];
        let records: Vec<_> =
            (0..count).map(|offset| cursus_wire::Record { offset, value: &value, ..Default::default() }).collect();
        RecordBatch::parse(cursus_wire::batch::encode("t", 0, "1", false, &records)).unwrap()
    }

    #[test]
    fn small_records_are_fetched_by_the_thousand_and_large_ones_a_few_at_a_time() {
        let mut sizer = FetchSizer::new(8192, 64 << 20, Arc::default());
        assert_eq!(sizer.records(), FIRST_RECORDS, "nothing is known");
        for _ in 0..5 {
            sizer.on_batch(&frame_of(100, 1));
        }
        assert_eq!(sizer.records(), 8192);
        let next = FetchSizer::new(8192, 64 << 20, Arc::clone(&sizer.topic));
        assert_eq!(next.records(), 8192, "another fetcher of the topic starts with the known size");
        assert!(
            FetchSizer::new(8192, 1000, Arc::clone(&sizer.topic)).estimate() <= 1000,
            "a small buffer wants small replies"
        );
        sizer.on_batch(&frame_of(1 << 20, 2));
        assert!(sizer.records() <= 2, "{sizer:?}");
        assert!(sizer.estimate() <= MAX_BODY as u64);
    }

    #[test]
    fn an_occasional_large_record_does_not_shrink_the_frames_of_a_small_share() {
        let mut sizer = FetchSizer::new(8192, 64 << 20, Arc::new(AtomicU64::new(100_000)));
        sizer.on_batch(&frame_of(200, 10));
        assert!(sizer.frame_records(245_000) >= 20, "{sizer:?}");
    }

    #[test]
    fn oversized_responses_shrink_the_fetch_to_one_record() {
        let mut sizer = FetchSizer::new(8192, 64 << 20, Arc::default());
        sizer.next = 8192;
        let mut sizes = vec![sizer.records()];
        while *sizes.last().unwrap() > 1 {
            sizer.too_large(*sizes.last().unwrap());
            assert!(sizer.records() < *sizes.last().unwrap());
            sizes.push(sizer.records());
        }
        assert!(sizes.len() < 15, "{sizes:?}");
    }

    #[test]
    fn lost_responses_shrink_the_fetch_and_successful_ones_restore_it() {
        let mut sizer = FetchSizer::new(8192, 64 << 20, Arc::default());
        for _ in 0..6 {
            sizer.on_batch(&frame_of(10_000, 2));
        }
        let before = sizer.records();
        for _ in 0..20 {
            sizer.on_lost();
        }
        assert!(sizer.records() <= 7 && before > 100, "{before}, then {sizer:?}");
        for _ in 0..60 {
            sizer.on_batch(&frame_of(10_000, 2));
        }
        assert_eq!(sizer.records(), before);
    }

    #[test]
    fn responses_on_a_slow_network_shrink_to_about_one_second() {
        for rate in [50_000, 200_000, 1_000_000] {
            let mut sizer = FetchSizer::new(8192, 64 << 20, Arc::new(AtomicU64::new(1_000)));
            let mut times = Vec::new();
            for _ in 0..50 {
                let bytes = sizer.estimate();
                times.push(bytes as f64 / rate as f64);
                sizer.on_transfer(bytes, Duration::from_secs_f64(bytes as f64 / rate as f64));
                sizer.on_batch(&frame_of(943, 1));
            }
            assert!(times[5..].iter().all(|time| (0.5..2.5).contains(time)), "{rate} bytes a second: {times:?}");
        }
    }

    #[test]
    fn each_kind_of_response_adjusts_the_estimate() {
        let topic = Arc::new(AtomicU64::new(8_000));
        let mut sizer = FetchSizer::new(8192, 64 << 20, Arc::clone(&topic));
        sizer.on_batch(&frame_of(100, 1));
        assert_eq!(topic.load(Ordering::Relaxed), 7_000, "one small record lowers the estimate only slightly");
        sizer.on_lost();
        assert_eq!(u64::from(sizer.records()), TARGET_BYTES / 2 / 7_000);

        let mut fresh = FetchSizer::new(8192, 64 << 20, Arc::default());
        fresh.on_lost();
        assert_eq!(fresh.records(), FIRST_RECORDS / 2);
        fresh.too_large(16);
        assert_eq!(fresh.estimate(), MAX_BODY as u64 / 16, "one record of at least that size");
    }

    #[test]
    fn fetchers_adopt_a_larger_record_size_from_each_other() {
        let topic = Arc::new(AtomicU64::new(100));
        let (mut one, mut other) =
            (FetchSizer::new(8192, 64 << 20, Arc::clone(&topic)), FetchSizer::new(8192, 64 << 20, topic));
        one.on_batch(&frame_of(1 << 20, 1));
        assert_eq!(other.records(), 8192);
        other.sync_with_topic();
        assert!(other.records() <= 2, "{other:?}");
    }

    #[test]
    fn fetchers_that_start_together_share_the_first_observed_size() {
        let topic = Arc::default();
        let mut fetchers: Vec<_> = (0..6).map(|_| FetchSizer::new(8192, 64 << 20, Arc::clone(&topic))).collect();
        fetchers.iter_mut().for_each(|fetcher| fetcher.on_batch(&frame_of(100, 8)));
        fetchers.iter_mut().for_each(FetchSizer::sync_with_topic);
        assert!(fetchers.iter().all(|fetcher| fetcher.records() >= 64), "{fetchers:?}");
        let mut late = FetchSizer::new(8192, 64 << 20, Arc::default());
        late.topic = topic;
        late.sync_with_topic();
        assert_eq!(late.records(), 8192, "it was waiting for memory meanwhile");
    }

    #[test]
    fn many_partitions_share_the_first_fetch_unless_the_record_size_is_known() {
        let first = |partitions, size| {
            FetchSizer::new(100, 64 << 20, Arc::new(AtomicU64::new(size))).among(partitions).records()
        };
        assert_eq!([1, 16, 64, 128, 1_000].map(|partitions| first(partitions, 0)), [8, 8, 2, 1, 1]);
        assert_eq!(first(1_000, 150), 100);
    }
}
