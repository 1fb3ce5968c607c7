//! How many records to ask for at once.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use cursus_wire::{MAX_BODY, RecordBatch};

use crate::protocol::Limits;

/// How many records to ask for: as many as make a reply of a good size, from what was seen so far.
#[derive(Debug, Clone)]
pub(crate) struct Sizing {
    /// The setting's limit, or the protocol's if that is lower.
    most: u32,
    /// The size of the largest response that the broker sends.
    max_response: u64,
    /// The size of a reply to aim at, in bytes, and the most that it may become.
    good: u64,
    most_good: u64,
    next: u32,
    /// The size of the largest record lately: it falls slowly where records get smaller.
    record_bytes: u64,
    /// Whether that was seen, or is a guess.
    known: bool,
    /// The same as any reader of the topic saw it last, for those who begin; 0 while nobody knows.
    topic: Arc<AtomicU64>,
}

/// A reply of this size costs little per record, and is far enough from the limit for a surprise.
const GOOD_REPLY: u64 = 2 << 20;

/// A reply that is longer on its way gets smaller, until it takes about a second: others wait behind it on its connection.
const SLOW: Duration = Duration::from_secs(2);

/// The size that lost and slow replies lead down to.
const SMALL_REPLY: u64 = 64 << 10;

/// How many records are asked for while nothing is known of the topic.
const FIRST_RECORDS: u32 = 8;

/// The same for all partitions of an assignment together.
const FIRST_RECORDS_IN_TOTAL: usize = 128;

/// How large a record is taken for while nothing is known of the topic.
const UNKNOWN_RECORD: u64 = 64 << 10;

impl Sizing {
    /// For a reader that begins. Where nothing is known of the topic's records, few are asked for first: many partitions begin
    /// at once, and what they ask for together must fit the buffer.
    pub(crate) fn new(most: u64, max_buffered: u64, topic: Arc<AtomicU64>) -> Self {
        let most = u32::try_from(most).unwrap_or(u32::MAX).max(1);
        let good = GOOD_REPLY.min(max_buffered / 4).max(1);
        let known = topic.load(Ordering::Relaxed);
        let record_bytes = if known == 0 { UNKNOWN_RECORD } else { known };
        let next = most.min(FIRST_RECORDS);
        let mut sizing = Self {
            most,
            max_response: MAX_BODY as u64,
            good,
            most_good: good,
            next,
            record_bytes,
            known: known != 0,
            topic,
        };
        if sizing.known {
            sizing.aim(most);
        }
        sizing
    }

    /// Lowers the first guess if many partitions start together, since they all fetch before any of them has seen a record.
    pub(crate) fn among(mut self, partitions: usize) -> Self {
        if !self.known {
            self.next = self.next.min((FIRST_RECORDS_IN_TOTAL / partitions.max(1)).max(1) as u32);
        }
        self
    }

    /// Applies the limits of the protocol in use.
    pub(crate) fn clamp_to(&mut self, limits: Limits) {
        self.most = self.most.min(limits.fetch_records);
        self.next = self.next.min(self.most);
        self.max_response = limits.response_bytes as u64;
    }

    pub(crate) fn records(&self) -> u32 {
        self.next
    }

    /// What the reply may take.
    pub(crate) fn estimate(&self) -> u64 {
        (u64::from(self.next) * self.record_bytes).min(self.max_response)
    }

    pub(super) fn seen(&mut self, batch: &RecordBatch) {
        if batch.is_empty() {
            return;
        }
        let largest = batch.largest() as u64;
        let before = if self.known { self.record_bytes - self.record_bytes / 8 } else { 0 };
        (self.record_bytes, self.known) = (largest.max(before).max(1), true);
        self.topic.store(self.record_bytes, Ordering::Relaxed);
        self.good = (self.good + self.good / 8 + 1).min(self.most_good);
        self.aim(self.next.saturating_mul(8));
    }

    /// A reply of this size took so long to come through.
    pub(super) fn took(&mut self, bytes: u64, time: Duration) {
        if time > SLOW {
            self.good = self.good.min((bytes as f64 / time.as_secs_f64()) as u64).max(self.least_good());
            self.aim(self.next);
        }
    }

    /// What other readers learned since counts here too: records that have grown, grow everywhere at once.
    pub(super) fn heed_topic(&mut self) {
        let known = self.topic.load(Ordering::Relaxed);
        if known > self.record_bytes {
            self.record_bytes = known;
            self.aim(self.next);
        } else if known != 0 && !self.known {
            (self.record_bytes, self.known) = (known, true);
            self.aim(self.most);
        }
    }

    /// No reply came: perhaps it was too much for the time there is. The next one is half as large, and they grow again.
    pub(super) fn lost(&mut self) {
        self.good = (self.good / 2).max(self.least_good());
        self.aim((self.next / 2).max(1));
    }

    /// The broker couldn't send this many: the records are larger than anything seen.
    pub(crate) fn too_large(&mut self, records: u32) {
        (self.record_bytes, self.known) = (self.record_bytes.max(self.max_response / u64::from(records.max(1))), true);
        self.topic.store(self.record_bytes, Ordering::Relaxed);
        self.aim(self.next);
    }

    /// Whether a stream that was asked for this many records per frame is better begun anew, for more: it was opened before
    /// anything was known of the topic.
    pub(super) fn outgrew(&mut self, records: u32) -> bool {
        self.aim(self.most);
        self.next / 8 > records
    }

    /// Whether a stream's first frame is so far above the target size that the stream should be reopened for fewer records
    /// without reading it. Streams that start together would otherwise all keep the batch size that they guessed.
    pub(super) fn rejects_first_frame(&mut self, bytes: u64) -> bool {
        let is_oversized = !self.known && self.next > 1 && bytes > 2 * GOOD_REPLY;
        if is_oversized {
            (self.record_bytes, self.known) = (bytes / u64::from(self.next), true);
            self.aim(self.next);
        }
        is_oversized
    }

    fn least_good(&self) -> u64 {
        SMALL_REPLY.min(self.most_good)
    }

    fn aim(&mut self, at_most: u32) {
        let good = u32::try_from(self.good / self.record_bytes).unwrap_or(u32::MAX);
        self.next = good.min(at_most).clamp(1, self.most);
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
    fn small_records_are_soon_asked_for_by_the_thousand_and_large_ones_by_the_few() {
        let mut sizing = Sizing::new(8192, 64 << 20, Arc::default());
        assert_eq!(sizing.records(), FIRST_RECORDS, "nothing is known");
        for _ in 0..5 {
            sizing.seen(&frame_of(100, 1));
        }
        assert_eq!(sizing.records(), 8192);
        let next = Sizing::new(8192, 64 << 20, Arc::clone(&sizing.topic));
        assert_eq!(next.records(), 8192, "another reader of the topic begins with what is known");
        assert!(
            Sizing::new(8192, 1000, Arc::clone(&sizing.topic)).estimate() <= 1000,
            "a small buffer wants small replies"
        );
        sizing.seen(&frame_of(1 << 20, 2));
        assert!(sizing.records() <= 2, "{sizing:?}");
        assert!(sizing.estimate() <= MAX_BODY as u64);
    }

    #[test]
    fn too_large_a_reply_leads_down_to_a_single_record() {
        let mut sizing = Sizing::new(8192, 64 << 20, Arc::default());
        sizing.next = 8192;
        let mut asked = vec![sizing.records()];
        while *asked.last().unwrap() > 1 {
            sizing.too_large(*asked.last().unwrap());
            assert!(sizing.records() < *asked.last().unwrap());
            asked.push(sizing.records());
        }
        assert!(asked.len() < 15, "{asked:?}");
    }

    #[test]
    fn replies_that_never_come_get_smaller_and_grow_again() {
        let mut sizing = Sizing::new(8192, 64 << 20, Arc::default());
        for _ in 0..6 {
            sizing.seen(&frame_of(10_000, 2));
        }
        let before = sizing.records();
        for _ in 0..20 {
            sizing.lost();
        }
        assert!(sizing.records() <= 7 && before > 100, "{before}, then {sizing:?}");
        for _ in 0..60 {
            sizing.seen(&frame_of(10_000, 2));
        }
        assert_eq!(sizing.records(), before);
    }

    #[test]
    fn replies_over_a_narrow_pipe_get_smaller_until_they_take_about_a_second() {
        for rate in [50_000, 200_000, 1_000_000] {
            let mut sizing = Sizing::new(8192, 64 << 20, Arc::new(AtomicU64::new(1_000)));
            let mut times = Vec::new();
            for _ in 0..50 {
                let bytes = sizing.estimate();
                times.push(bytes as f64 / rate as f64);
                sizing.took(bytes, Duration::from_secs_f64(bytes as f64 / rate as f64));
                sizing.seen(&frame_of(943, 1));
            }
            assert!(times[5..].iter().all(|time| (0.5..2.5).contains(time)), "{rate} bytes a second: {times:?}");
        }
    }

    #[test]
    fn each_reply_counts_for_as_much_as_it_says() {
        let topic = Arc::new(AtomicU64::new(8_000));
        let mut sizing = Sizing::new(8192, 64 << 20, Arc::clone(&topic));
        sizing.seen(&frame_of(100, 1));
        assert_eq!(topic.load(Ordering::Relaxed), 7_000, "records that are smaller now may be so for once only");
        sizing.lost();
        assert_eq!(u64::from(sizing.records()), GOOD_REPLY / 2 / 7_000);

        let mut unknowing = Sizing::new(8192, 64 << 20, Arc::default());
        unknowing.lost();
        assert_eq!(unknowing.records(), FIRST_RECORDS / 2);
        unknowing.too_large(16);
        assert_eq!(unknowing.estimate(), MAX_BODY as u64 / 16, "one record of at least that size");
    }

    #[test]
    fn what_one_reader_learns_of_large_records_the_others_heed() {
        let topic = Arc::new(AtomicU64::new(100));
        let (mut one, mut other) =
            (Sizing::new(8192, 64 << 20, Arc::clone(&topic)), Sizing::new(8192, 64 << 20, topic));
        one.seen(&frame_of(1 << 20, 1));
        assert_eq!(other.records(), 8192);
        other.heed_topic();
        assert!(other.records() <= 2, "{other:?}");
    }

    #[test]
    fn readers_that_begin_together_soon_know_what_one_of_them_has_seen() {
        let topic = Arc::default();
        let mut readers: Vec<_> = (0..6).map(|_| Sizing::new(8192, 64 << 20, Arc::clone(&topic))).collect();
        readers.iter_mut().for_each(|reader| reader.seen(&frame_of(100, 8)));
        readers.iter_mut().for_each(Sizing::heed_topic);
        assert!(readers.iter().all(|reader| reader.records() >= 64), "{readers:?}");
        let mut late = Sizing::new(8192, 64 << 20, Arc::default());
        late.topic = topic;
        late.heed_topic();
        assert_eq!(late.records(), 8192, "it was waiting for room meanwhile");
    }

    #[test]
    fn many_partitions_share_the_first_fetch_unless_the_record_size_is_known() {
        let first =
            |partitions, size| Sizing::new(100, 64 << 20, Arc::new(AtomicU64::new(size))).among(partitions).records();
        assert_eq!([1, 16, 64, 128, 1_000].map(|partitions| first(partitions, 0)), [8, 8, 2, 1, 1]);
        assert_eq!(first(1_000, 150), 100);
    }
}
