//! Adapts the number of records per fetch so that responses approach a target size.
//!
//! A request can limit only its number of records, so the sizer estimates their size. It takes the mean of the last
//! response, or that of the recent ones if that is larger. A rare large record therefore costs few extra fetches.
//!
//! If a broker refuses a response as too large, the fetches of the whole topic shrink, and grow back by a seventh with
//! each response.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use cursus_wire::{MAX_BODY, RecordBatch};

use super::overhead::Overheads;
use super::unanswered::Unanswered;
use crate::{address::Address, protocol::Limits};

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
    /// The recent responses. Each counts half as much as the next.
    recent: Sample,
    /// The expected mean size of the next records. `None` until this fetcher or another of its topic has seen one.
    record_bytes: Option<u64>,
    /// The least mean size of the records of a response that the broker has refused. It decays slowly, because the
    /// small records that precede the large ones prove nothing.
    refused_bytes: u64,
    unanswered: Unanswered,
    topic: Arc<TopicSizes>,
}

/// The record sizes and fetch overheads that a topic's fetchers share. They outlive an assignment. Each size is 0 at
/// first, and decays with every response.
#[derive(Debug, Default)]
pub(crate) struct TopicSizes {
    /// The largest recent `record_bytes`, with which new fetchers start.
    record_bytes: AtomicU64,
    /// The largest recent `refused_bytes`, since records usually grow in all partitions at once.
    refused_bytes: AtomicU64,
    overheads: Overheads,
}

impl TopicSizes {
    fn on_response(&self, record_bytes: u64) {
        let earlier = decayed(self.record_bytes.load(Relaxed));
        self.record_bytes.store(record_bytes.max(earlier), Relaxed);

        let refused = decayed(self.refused_bytes.load(Relaxed));
        self.refused_bytes.store(refused, Relaxed);
    }
}

#[derive(Debug, Clone, Copy, Default)]
struct Sample {
    bytes: u64,
    records: u64,
}

impl Sample {
    fn mean(self) -> u64 {
        (self.bytes / self.records).max(1)
    }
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

/// Each fetch requests at most this many times the records of the one before.
const GROWTH: u32 = 8;

/// The most records in the first fetch if only other partitions have shown a size. This one's may be much larger.
const FIRST_RECORDS_BY_TOPIC: u32 = 512;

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
    pub(crate) fn new(max_records: u64, max_buffered: u64, topic: Arc<TopicSizes>) -> Self {
        let max_records = u32::try_from(max_records).unwrap_or(u32::MAX).max(1);
        let target = TARGET_BYTES.min(max_buffered / 4).max(1);
        let mut sizer = Self {
            max_records,
            max_response: MAX_BODY as u64,
            target,
            max_target: target,
            next: max_records.min(FIRST_RECORDS),
            recent: Sample::default(),
            record_bytes: None,
            refused_bytes: 0,
            unanswered: Unanswered::default(),
            topic,
        };
        sizer.learn_from_topic();
        sizer
    }

    /// Requests fewer records in the first fetch if many partitions start together, since they all fetch before any of
    /// them has learned the record size.
    pub(crate) fn among(mut self, partitions: usize) -> Self {
        if self.record_bytes.is_none() {
            let share = (FIRST_RECORDS_IN_TOTAL / partitions.max(1)).max(1);
            self.next = self.next.min(share as u32);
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
        self.next.min(self.unanswered.limit().unwrap_or(u32::MAX))
    }

    /// The records of the next fetch from this leader.
    pub(super) fn records_from(&self, leader: &Address) -> u32 {
        self.records().min(self.topic.overheads.max_records(leader))
    }

    pub(super) fn overheads(&self) -> &Overheads {
        &self.topic.overheads
    }

    pub(super) fn knows_record_size(&self) -> bool {
        self.record_bytes.is_some()
    }

    /// Whether records of an unanswered request are still to be fetched.
    pub(super) fn has_unanswered(&self) -> bool {
        self.unanswered.limit().is_some()
    }

    /// The records per frame of a stream whose frames should have this many `bytes`.
    pub(super) fn frame_records(&self, bytes: u64) -> u32 {
        let most = if self.record_bytes.is_some() { self.records_for_target() } else { self.next };
        (bytes / self.record_bytes()).max(MIN_FRAME_RECORDS.into()).min(most.into()) as u32
    }

    pub(super) fn record_bytes(&self) -> u64 {
        self.record_bytes.unwrap_or(UNKNOWN_RECORD)
    }

    /// The expected size of the next response.
    #[cfg(test)]
    fn estimate(&self) -> u64 {
        (u64::from(self.next) * self.record_bytes()).min(self.max_response)
    }

    pub(super) fn on_batch(&mut self, batch: &RecordBatch) {
        self.unanswered.on_response(batch.len() as u32);
        if batch.is_empty() {
            return;
        }

        let last = Sample { bytes: batch.encoded_length(0..batch.len()) as u64, records: batch.len() as u64 };
        self.recent = Sample {
            bytes: self.recent.bytes / 2 + last.bytes,
            records: self.recent.records.div_ceil(2) + last.records,
        };
        // Larger records count at once. Smaller ones count only gradually, because a response may lack the large ones
        // by chance.
        let record_bytes = last.mean().max(self.recent.mean());
        self.record_bytes = Some(record_bytes);
        self.topic.on_response(record_bytes);

        self.refused_bytes = decayed(self.refused_bytes);
        self.target = (self.target + self.target / 8 + 1).min(self.max_target);
        self.resize(self.next.saturating_mul(GROWTH));
    }

    /// Records how long a response took to transfer.
    pub(super) fn on_transfer(&mut self, bytes: u64, time: Duration) {
        if time > SLOW_TRANSFER {
            let bytes_per_second = (bytes as f64 / time.as_secs_f64()) as u64;
            self.target = self.target.min(bytes_per_second).max(self.min_target());
            self.resize(self.next);
        }
    }

    /// Adopts the refusals of the topic's other fetchers, and their record size if this one knows none.
    pub(super) fn learn_from_topic(&mut self) {
        self.refused_bytes = self.refused_bytes.max(self.topic.refused_bytes.load(Relaxed));
        let known = self.topic.record_bytes.load(Relaxed);
        if known != 0 && self.record_bytes.is_none() {
            self.record_bytes = Some(known);
            self.resize(FIRST_RECORDS_BY_TOPIC);
        } else if self.refused_bytes > 0 {
            self.resize(self.next);
        }
    }

    /// Halves the next fetch after a lost response, which may have timed out because of its size.
    pub(super) fn on_lost(&mut self) {
        self.target = (self.target / 2).max(self.min_target());
        self.resize((self.next / 2).max(1));
    }

    /// Shrinks the next fetches after the broker has left a fetch or a frame of `records` records unanswered.
    pub(super) fn on_silence(&mut self, records: u32) {
        self.unanswered.add(records);
    }

    /// Shrinks the next fetches after one of `records` records exceeded the response size limit.
    pub(crate) fn too_large(&mut self, records: u32) {
        self.refused_bytes = self.refused_bytes.max(self.max_response / u64::from(records.max(1)));
        self.topic.refused_bytes.fetch_max(self.refused_bytes, Relaxed);
        self.record_bytes.get_or_insert(self.refused_bytes);
        self.resize(self.next);
    }

    /// Whether a stream that was opened for `records` records per frame should be reopened, because over eight times as
    /// many would fit the target size and `frame_bytes`. If it was opened before any size was known, any more are enough.
    pub(super) fn outgrew(&self, records: u32, is_guess: bool, frame_bytes: u64) -> bool {
        let fit = self.frame_records(frame_bytes);
        // The least size of a frame is no sign that more records fit.
        let was_guessed_too_low = is_guess && fit > records.max(MIN_FRAME_RECORDS);
        fit / 8 > records || was_guessed_too_low
    }

    /// Whether a stream's first frame is so far above the target size that the stream should be reopened for fewer records
    /// without reading it. Streams that start together would otherwise all keep the batch size that they guessed.
    pub(super) fn rejects_first_frame(&mut self, records: u32, bytes: u64) -> bool {
        let is_oversized = self.record_bytes.is_none() && records > 1 && bytes > 2 * TARGET_BYTES;
        if is_oversized {
            self.record_bytes = Some(bytes / u64::from(records));
            self.resize(self.next);
        }
        is_oversized
    }

    fn min_target(&self) -> u64 {
        MIN_TARGET_BYTES.min(self.max_target)
    }

    fn records_for_target(&self) -> u32 {
        let records = self.target / self.record_bytes().max(self.refused_bytes);
        records.clamp(1, self.max_records.into()) as u32
    }

    fn resize(&mut self, at_most: u32) {
        self.next = self.records_for_target().min(at_most).max(1);
    }
}

/// A remembered size, one response later.
fn decayed(bytes: u64) -> u64 {
    bytes - bytes.div_ceil(8)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn topic_of(record_bytes: u64) -> Arc<TopicSizes> {
        Arc::new(TopicSizes { record_bytes: record_bytes.into(), ..TopicSizes::default() })
    }

    /// A sizer that requests 8,192 records.
    fn after_small_records() -> FetchSizer {
        let mut sizer = FetchSizer::new(8192, 64 << 20, topic_of(200));
        (0..2).for_each(|_| sizer.on_batch(&frame_of(100, 1)));
        sizer
    }

    fn frame_of(record_size: usize, count: u64) -> RecordBatch {
        frame_with(&vec![record_size; count as usize])
    }

    fn frame_with(sizes: &[usize]) -> RecordBatch {
        let zeros = vec![0; sizes.iter().copied().max().unwrap()];
        let record = |(offset, size): (u64, &usize)| cursus_wire::Record {
            offset,
            value: &zeros[..*size],
            ..Default::default()
        };
        let records: Vec<_> = (0..).zip(sizes).map(record).collect();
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
        assert_eq!(next.records(), FIRST_RECORDS_BY_TOPIC, "another fetcher of the topic starts with the known size");
        assert!(
            FetchSizer::new(8192, 1000, Arc::clone(&sizer.topic)).estimate() <= 1000,
            "a small buffer wants small replies"
        );
        sizer.on_batch(&frame_of(1 << 20, 2));
        assert!(sizer.records() <= 2, "{sizer:?}");
        assert!(sizer.estimate() <= MAX_BODY as u64);
    }

    #[test]
    fn an_occasional_large_record_counts_only_towards_the_mean() {
        let mut sizer = after_small_records();
        let mut sizes = vec![200; 999];
        sizes.push(500_000);
        sizer.on_batch(&frame_with(&sizes));
        assert!((2_500..3_000).contains(&sizer.records()), "{sizer:?}");
        assert!((150..200).contains(&sizer.frame_records(122_500)), "{sizer:?}");
    }

    #[test]
    fn a_response_that_lacks_the_large_records_does_not_erase_them() {
        let mut sizer = after_small_records();
        sizer.on_batch(&frame_with(&[200, 200_000]));
        sizer.on_batch(&frame_of(200, 1));
        assert!((30_000..55_000).contains(&sizer.record_bytes()), "{sizer:?}");
        for _ in 0..5 {
            sizer.on_batch(&frame_of(200, sizer.records().into()));
        }
        assert!(sizer.records() > 5_000, "{sizer:?}");
    }

    #[test]
    fn a_refusal_is_remembered_while_the_records_are_still_small() {
        let mut sizer = after_small_records();
        sizer.too_large(8192);
        let mut read = 0;
        while read < 8192 {
            assert!((1024..=2200).contains(&sizer.records()), "after {read} records: {sizer:?}");
            read += sizer.records();
            sizer.on_batch(&frame_of(100, sizer.records().into()));
        }
        (0..20).for_each(|_| sizer.on_batch(&frame_of(100, 10)));
        assert_eq!(sizer.records(), 8192, "it is forgotten in the end");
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
    fn the_records_of_an_unanswered_request_are_fetched_in_small_parts() {
        let mut sizer = after_small_records();
        sizer.on_silence(8192);
        for _ in 0..64 {
            assert_eq!(sizer.records(), 128, "small records say nothing about the later ones");
            sizer.on_batch(&frame_of(100, 128));
        }
        assert_eq!(sizer.records(), 8192);
    }

    #[test]
    fn the_silence_of_a_part_does_not_end_the_limit_of_the_whole() {
        let mut sizer = after_small_records();
        sizer.on_silence(8192);
        sizer.on_silence(128);
        (0..64).for_each(|_| sizer.on_batch(&frame_of(100, 2)));
        (0..10).for_each(|_| sizer.on_batch(&frame_of(100, 128)));
        assert_eq!(sizer.records(), 128);
    }

    #[test]
    fn silence_is_forgotten_at_the_end_of_the_log() {
        let mut sizer = after_small_records();
        let sizes = [(); 4].map(|()| {
            sizer.on_silence(sizer.records());
            sizer.records()
        });
        assert_eq!(sizes, [128, 2, 1, 1]);
        sizer.on_silence(8192);
        sizer.on_batch(&RecordBatch::parse(cursus_wire::batch::encode("t", 0, "1", false, &[])).unwrap());
        assert_eq!(sizer.records(), 8192);
    }

    #[test]
    fn responses_on_a_slow_network_shrink_to_about_one_second() {
        for rate in [50_000, 200_000, 1_000_000] {
            let mut sizer = FetchSizer::new(8192, 64 << 20, topic_of(1_000));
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
        let topic = topic_of(8_000);
        let mut sizer = FetchSizer::new(8192, 64 << 20, Arc::clone(&topic));
        sizer.on_batch(&frame_of(100, 1));
        assert_eq!(topic.record_bytes.load(Relaxed), 7_000, "new fetchers start with nearly the former size");
        let before = sizer.records();
        sizer.on_lost();
        assert_eq!(sizer.records(), before / 2);

        let mut fresh = FetchSizer::new(8192, 64 << 20, Arc::default());
        fresh.on_lost();
        assert_eq!(fresh.records(), FIRST_RECORDS / 2);
        fresh.too_large(16);
        assert_eq!(fresh.estimate(), MAX_BODY as u64 / 16, "one record of at least that size");
    }

    #[test]
    fn only_a_refusal_shrinks_the_fetches_of_other_partitions() {
        let mut one = after_small_records();
        let mut other = one.clone();
        one.on_batch(&frame_of(1 << 20, 1));
        other.learn_from_topic();
        assert_eq!((one.records(), other.records()), (1, 8192));
        one.too_large(8192);
        other.learn_from_topic();
        assert_eq!(other.records(), 1024);
    }

    #[test]
    fn fetchers_that_start_together_share_the_first_observed_size() {
        let topic = Arc::default();
        let mut fetchers: Vec<_> = (0..6).map(|_| FetchSizer::new(8192, 64 << 20, Arc::clone(&topic))).collect();
        fetchers.iter_mut().for_each(|fetcher| fetcher.on_batch(&frame_of(100, 8)));
        fetchers.iter_mut().for_each(FetchSizer::learn_from_topic);
        assert!(fetchers.iter().all(|fetcher| fetcher.records() >= 64), "{fetchers:?}");
        let mut late = FetchSizer::new(8192, 64 << 20, Arc::default());
        late.topic = topic;
        late.learn_from_topic();
        assert_eq!(late.records(), FIRST_RECORDS_BY_TOPIC, "it was waiting for memory meanwhile");
    }

    #[test]
    fn many_partitions_share_the_first_fetch_unless_the_record_size_is_known() {
        let first = |partitions, size| FetchSizer::new(100, 64 << 20, topic_of(size)).among(partitions).records();
        assert_eq!([1, 16, 64, 128, 1_000].map(|partitions| first(partitions, 0)), [8, 8, 2, 1, 1]);
        assert_eq!(first(1_000, 150), 100);
    }
}
