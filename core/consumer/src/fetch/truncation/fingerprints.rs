//! Hashes of some of a partition's fetched records. Records carry no leader epoch, so only their contents can show that
//! a log was truncated and written again.

use cursus_wire::RecordBatch;
use twox_hash::XxHash32;

/// This many of the newest records all have a fingerprint. Before them, the gaps grow with the distance.
pub(super) const DENSE: usize = 64;

/// The number of fingerprints at which the older ones are thinned out.
const MAX_FINGERPRINTS: usize = 160;

/// How many bytes are hashed at each end of a long value.
const VALUE_END: usize = 512;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::fetch) struct Fingerprint {
    pub(super) offset: u64,
    pub(super) hash: u32,
    /// The size of the encoded record.
    pub(super) bytes: u32,
}

impl Fingerprint {
    /// Hashes the fields that a broker never rewrites.
    pub(super) fn of(batch: &RecordBatch, index: usize) -> Self {
        let record = batch.record(index);
        let (head, rest) = record.value.split_at(record.value.len().min(VALUE_END));
        let tail = &rest[rest.len().saturating_sub(VALUE_END)..];
        let seed = record.sequence as u32 ^ (record.value.len() as u32).rotate_left(16);
        let hash = [record.producer_id, record.key, head, tail].into_iter().fold(seed, XxHash32::oneshot);
        Self { offset: record.offset, hash, bytes: batch.encoded(index).len() as u32 }
    }
}

/// Fingerprints in the order of their offsets. The last one is that of the last fetched record.
#[derive(Debug, Default)]
pub(in crate::fetch) struct Fingerprints(Vec<Fingerprint>);

impl Fingerprints {
    pub(in crate::fetch) fn all(&self) -> &[Fingerprint] {
        &self.0
    }

    /// Whether there is a fingerprint of the record before `position`, or of a later one.
    pub(in crate::fetch) fn reach(&self, position: u64) -> bool {
        self.0.last().is_some_and(|last| position <= last.offset.saturating_add(1))
    }

    /// Adds the records of a batch from offset `from` on. They replace the fingerprints of later offsets.
    pub(in crate::fetch) fn add_batch(&mut self, batch: &RecordBatch, from: u64) {
        let first = batch.position_of(from);
        if first == batch.len() {
            return;
        }

        self.forget_from(from);
        let mut index = first;
        while index < batch.len() {
            self.0.push(Fingerprint::of(batch, index));
            let distance = batch.len() - index;
            index += (distance / 3).min(distance.saturating_sub(DENSE)).max(1);
        }
        if self.0.len() > MAX_FINGERPRINTS {
            self.thin_out();
        }
    }

    pub(super) fn add(&mut self, fingerprint: Fingerprint) {
        self.forget_from(fingerprint.offset);
        self.0.push(fingerprint);
    }

    /// Adds those of these records that precede all known ones, while only a few are known.
    pub(super) fn add_earlier(&mut self, records: &[Fingerprint]) {
        if self.0.len() >= DENSE {
            return;
        }
        let Some(oldest) = self.0.first().copied() else { return };
        self.0.extend(records.iter().filter(|record| record.offset < oldest.offset));
        self.0.sort_unstable_by_key(|known| known.offset);
    }

    pub(super) fn forget_from(&mut self, offset: u64) {
        self.0.truncate(self.0.partition_point(|known| known.offset < offset));
    }

    /// Removes each old fingerprint whose neighbours are closer to each other than half their distance from the end.
    fn thin_out(&mut self) {
        let sparse = self.0.len() - DENSE;
        let end = self.0[self.0.len() - 1].offset;
        let mut kept = 1;
        for index in 1..sparse {
            let previous = self.0[kept - 1].offset;
            let next = self.0[index + 1].offset;
            if next - previous > (end - next) / 2 {
                self.0[kept] = self.0[index];
                kept += 1;
            }
        }
        self.0.drain(kept..sparse);
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use cursus_wire::{Record, batch::encode};

    use super::*;

    fn batch(offsets: Range<u64>, value: &[u8]) -> RecordBatch {
        let records: Vec<_> = offsets.map(|offset| Record { offset, value, ..Record::default() }).collect();
        RecordBatch::parse(encode("t", 0, "1", false, &records)).unwrap()
    }

    #[test]
    fn few_fingerprints_keep_each_gap_within_half_its_distance_from_the_end() {
        for (size, end) in [(1, 5_000), (100, 100_000), (8_192, 25 * 8_192)] {
            let mut fingerprints = Fingerprints::default();
            for from in (0..end).step_by(size) {
                fingerprints.add_batch(&batch(from..from + size as u64, b"v"), from);
            }
            let offsets: Vec<_> = fingerprints.all().iter().map(|fingerprint| fingerprint.offset).collect();
            assert!(offsets.len() <= MAX_FINGERPRINTS && offsets[0] == 0, "{offsets:?}");
            assert!(offsets.ends_with(&Vec::from_iter(end - DENSE as u64..end)), "{offsets:?}");
            assert!(offsets.windows(2).all(|pair| pair[1] - pair[0] <= (end - pair[1]) / 2 + 1), "{offsets:?}");
        }
    }

    #[test]
    fn a_long_value_is_recognised_by_its_length_and_its_ends() {
        let of = |value: &[u8]| Fingerprint::of(&batch(7..8, value), 0).hash;
        let value = vec![0; 5_000];
        assert_ne!(of(&value), of(&value[1..]));
        for index in [0, 4_999] {
            let mut changed = value.clone();
            changed[index] = 1;
            assert_ne!(of(&value), of(&changed));
        }
    }

    #[test]
    fn reading_records_again_replaces_the_later_fingerprints() {
        let mut fingerprints = Fingerprints::default();
        fingerprints.add_batch(&batch(0..10, b"old"), 0);
        fingerprints.add_batch(&batch(0..5, b"new"), 3);
        let expected = [Fingerprint::of(&batch(2..3, b"old"), 0), Fingerprint::of(&batch(3..4, b"new"), 0)];
        assert_eq!((fingerprints.all().len(), &fingerprints.all()[2..4]), (5, &expected[..]));
    }
}
