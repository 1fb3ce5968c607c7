//! Hashes of some of a partition's fetched records. Records carry no leader epoch, so only their contents can show that
//! a log was truncated and written again.
//!
//! A follower's copy of a binary record is [damaged](cursus_wire::replication), and counts as the same record.

use cursus_wire::RecordBatch;
use cursus_wire::replication::replicated;
use twox_hash::XxHash32;

/// This many of the newest records all have a fingerprint. Before them, the gaps grow with the distance.
pub(super) const DENSE: usize = 64;

/// The number of fingerprints at which the older ones are thinned out.
const MAX_FINGERPRINTS: usize = 160;

/// How many bytes are hashed at each end of a long value.
const VALUE_END: usize = 512;

/// The most bytes that follow the first one of a UTF-8 character.
const MAX_CONTINUATION: usize = 3;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::fetch) struct Fingerprint {
    pub(super) offset: u64,
    /// The hash of the record as it was read.
    pub(super) hash: u32,
    /// The hash of a follower's copy. It omits the value's length, which only a pass over the whole value could predict.
    pub(super) replica_hash: u32,
    pub(super) form: Form,
    /// The size of the encoded record.
    pub(super) bytes: u32,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Form {
    /// The bytes that were examined are UTF-8.
    Text,
    /// The record has bytes that replication replaces.
    Binary,
    /// The record is UTF-8 with U+FFFD, as a follower's copy of a binary record is.
    Replaced,
}

impl Fingerprint {
    /// Hashes the producer id, the sequence number, the key and the ends of the value.
    fn of(batch: &RecordBatch, index: usize) -> Self {
        let record = batch.record(index);
        let sample_hash = hash_sample(record.sequence, record.producer_id, record.key, record.value);
        let hash = XxHash32::oneshot(sample_hash, &(record.value.len() as u32).to_le_bytes());
        let bytes = batch.encoded(index).len() as u32;

        let (head, tail) = whole_character_ends(record.value);
        let sample = [record.producer_id, record.key, head, tail];
        if sample.iter().all(|part| part.is_ascii() || str::from_utf8(part).is_ok()) {
            return Self { offset: record.offset, hash, replica_hash: sample_hash, form: Form::Text, bytes };
        }

        let [producer_id, key, head, tail] = sample.map(replicated);
        let replica_hash = hash_sample(record.sequence, &producer_id, &key, &[head, tail].concat());
        Self { offset: record.offset, hash, replica_hash, form: Form::Binary, bytes }
    }

    /// Like [`of`](Self::of), but examines every byte for the form, so it suits only the few records of a check.
    pub(super) fn of_whole(batch: &RecordBatch, index: usize) -> Self {
        let record = batch.record(index);
        let mut fingerprint = Self::of(batch, index);
        for field in [record.producer_id, record.key, record.value] {
            match str::from_utf8(field) {
                Err(_) => return Self { form: Form::Binary, ..fingerprint },
                Ok(text) if text.contains(char::REPLACEMENT_CHARACTER) => fingerprint.form = Form::Replaced,
                Ok(_) => {}
            }
        }
        fingerprint
    }

    /// Whether the records are equal, or one is a follower's copy of the other. Two binary records must be equal, so
    /// that a change is noticed even in the bytes that a follower would lose.
    pub(super) fn matches(&self, other: &Self) -> bool {
        self.hash == other.hash || (self.form != other.form && self.replica_hash == other.replica_hash)
    }

    /// Whether this record is what replication has made of `known`.
    pub(super) fn is_damaged_copy_of(&self, known: &Self) -> bool {
        self.form == Form::Replaced && self.hash != known.hash && self.matches(known)
    }
}

fn hash_sample(sequence: u64, producer_id: &[u8], key: &[u8], value: &[u8]) -> u32 {
    let (head, rest) = value.split_at(value.len().min(VALUE_END));
    let tail = &rest[rest.len().saturating_sub(VALUE_END)..];
    [producer_id, key, head, tail].into_iter().fold(sequence as u32, XxHash32::oneshot)
}

/// Returns the ends that [`hash_sample`] reads, extended so that no character is cut and then taken for binary data.
fn whole_character_ends(value: &[u8]) -> (&[u8], &[u8]) {
    if value.len() <= 2 * (VALUE_END + MAX_CONTINUATION) {
        return (value, &[]);
    }
    let is_continuation = |byte: &&u8| **byte & 0b1100_0000 == 0b1000_0000;
    let tail_start = value.len() - VALUE_END;
    let after_head = value[VALUE_END..].iter().take(MAX_CONTINUATION).take_while(is_continuation).count();
    let before_tail = value[..=tail_start].iter().rev().take(MAX_CONTINUATION).take_while(is_continuation).count();
    (&value[..VALUE_END + after_head], &value[tail_start - before_tail..])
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
    use proptest::prelude::*;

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
        let value = vec![0; 5_000];
        assert!(!fetched(&value).matches(&probed(&value[1..])));
        for index in [0, 4_999] {
            let mut changed = value.clone();
            changed[index] = 1;
            assert!(!fetched(&value).matches(&probed(&changed)));
        }
    }

    fn fetched(value: &[u8]) -> Fingerprint {
        Fingerprint::of(&batch(7..8, value), 0)
    }

    fn probed(value: &[u8]) -> Fingerprint {
        Fingerprint::of_whole(&batch(7..8, value), 0)
    }

    /// Characters of each length, and invalid bytes.
    fn mixed_bytes() -> impl Strategy<Value = Vec<u8>> {
        let text = ["a", "é", "€", "😀", "\u{fffd}"].map(str::as_bytes);
        let invalid: [&[u8]; 3] = [b"\x80", b"\xf0\x9f\x98", b"\xff"];
        let piece = prop::sample::select([&text[..], &invalid].concat());
        prop::collection::vec(piece, 0..900).prop_map(|pieces| pieces.concat())
    }

    proptest! {
        #[test]
        fn a_record_matches_its_damaged_copy_whichever_was_read_first(middle in mixed_bytes(), margin in 0..400_usize) {
            let margin = "€".repeat(margin.saturating_sub(200));
            let value = [margin.as_bytes(), &middle, b"\xff", margin.as_bytes()].concat();
            let copy = replicated(&value);
            prop_assert!(probed(&copy).is_damaged_copy_of(&fetched(&value)));
            prop_assert!(probed(&value).matches(&fetched(&copy)));
            prop_assert!(!probed(&value).is_damaged_copy_of(&fetched(&copy)));
            prop_assert!(!probed(&copy).is_damaged_copy_of(&fetched(&copy)));
        }
    }

    #[test]
    fn other_records_do_not_match_a_binary_one() {
        for other in [&b"\x08\x97\x01"[..], b"\x08\xef\xbf\xbd\x02", b"\x08\x01"] {
            assert!(!probed(other).matches(&fetched(b"\x08\x96\x01")), "{other:?}");
        }
    }

    #[test]
    fn long_text_is_not_taken_for_binary_data_wherever_its_ends_are_cut() {
        for padding in ["", "a", "aa", "aaa"] {
            let value = format!("{padding}{}{padding}", "😀".repeat(400));
            assert_eq!(fetched(value.as_bytes()).form, Form::Text);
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
