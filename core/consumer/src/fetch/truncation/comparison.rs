//! Compares the fingerprints of fetched records with what the leader's log has now, in pages from the newest record back.

use std::ops::Range;

use super::fingerprints::{DENSE, Fingerprint};

/// The intended size of a page. It has at least one record, and at most [`DENSE`].
const PAGE_BYTES: usize = 16 << 10;

/// Each page needs a new connection, so a page may grow to this size to hold all that the check of an intact log reads.
const ROUTINE_PAGE_BYTES: usize = 1 << 20;

/// A routine check accepts the log after this many fingerprints without a difference, even if none of them is proof.
const ROUTINE_FINGERPRINTS: usize = 8;

pub(super) struct Comparison {
    known: Vec<Fingerprint>,
    /// The part of `known` that no page has covered yet, and that the log may still have.
    remaining: Range<usize>,
    found: Vec<Fingerprint>,
    first_change: Option<u64>,
    first_damaged: Option<u64>,
    end: Option<u64>,
}

impl Comparison {
    pub(super) fn new(known: Vec<Fingerprint>) -> Self {
        Self { remaining: 0..known.len(), known, found: Vec::new(), first_change: None, first_damaged: None, end: None }
    }

    /// Returns the offsets to read next, or `None` once the result is clear. `was_short` means that an earlier check
    /// found records missing, so that only proof ends the search.
    pub(super) fn next_page(&mut self, was_short: bool) -> Option<Range<u64>> {
        let is_routine = !was_short && !self.has_diverged();
        let compared = self.known.len() - self.remaining.end;
        // The proof may be a repeated value after all, so the record before it is compared too.
        let is_confirmed = self.proven_end().is_some_and(|end| self.remaining.end < self.index_of(end - 1));
        let has_passed_routine = is_routine && compared >= ROUTINE_FINGERPRINTS;
        if is_confirmed || has_passed_routine {
            return None;
        }

        let last = self.known.get(self.remaining.clone())?.last()?;
        let end = last.offset + 1;
        let mut start = last.offset;
        let mut bytes = last.bytes as usize;
        let routine = self.routine_fingerprints();
        while start > end.saturating_sub(DENSE as u64) {
            // A record without a fingerprint is assumed to be as large as the next one that has one.
            bytes += self.known[self.index_of(start - 1)].bytes as usize;
            let is_needed = routine.iter().any(|known| known.offset == start - 1);
            let limit = if is_needed { ROUTINE_PAGE_BYTES } else { PAGE_BYTES };
            if bytes > limit {
                break;
            }
            start -= 1;
        }
        self.remaining.end = self.index_of(start);
        Some(start..end)
    }

    /// The fingerprints that even an intact log is compared with: back to the one before the newest unique record.
    fn routine_fingerprints(&self) -> &[Fingerprint] {
        let newest = &self.known[self.known.len().saturating_sub(ROUTINE_FINGERPRINTS)..];
        let is_unique = |known: &Fingerprint| self.known.iter().filter(|other| other.hash == known.hash).count() == 1;
        let proof = newest.iter().rposition(is_unique).unwrap_or(0);
        &newest[proof.saturating_sub(1)..]
    }

    /// Adds records of the log. One that compaction has removed is evidence neither for a change nor against it.
    pub(super) fn on_records(&mut self, records: &[Fingerprint]) {
        for record in records {
            let known = self.known.get(self.index_of(record.offset)).filter(|known| known.offset == record.offset);
            if known.is_some_and(|known| !known.matches(record)) && self.precedes_changes(record.offset) {
                self.first_change = Some(record.offset);
            }
            let is_damaged = known.is_some_and(|known| record.is_damaged_copy_of(known));
            if is_damaged && self.first_damaged.is_none_or(|first| record.offset < first) {
                self.first_damaged = Some(record.offset);
            }
            // A read in a compacted range returns later records, which another page may have had.
            if !self.found.contains(record) {
                self.found.push(*record);
            }
        }
    }

    pub(super) fn on_earliest(&mut self, earliest: u64) {
        self.remaining.start = self.index_of(earliest);
    }

    /// Records that the log ends at `end`, before the last known record.
    pub(super) fn on_end(&mut self, end: u64) {
        self.end = Some(end);
        self.remaining.end = self.remaining.end.min(self.index_of(end));
    }

    pub(super) fn found(&self) -> &[Fingerprint] {
        &self.found
    }

    pub(super) fn end(&self) -> Option<u64> {
        self.end
    }

    /// The lowest offset whose record is known to have been replaced.
    pub(super) fn first_change(&self) -> Option<u64> {
        self.first_change
    }

    /// The lowest offset at which the log is known to have a damaged copy of a binary record.
    pub(super) fn first_damaged(&self) -> Option<u64> {
        self.first_damaged
    }

    pub(super) fn has_diverged(&self) -> bool {
        self.first_change.is_some() || self.end.is_some()
    }

    /// The offset below which the log is unchanged. Only a record whose content occurs once is proof of that: a repeated
    /// one, such as a heartbeat, may well have been written again at the same offset.
    pub(super) fn proven_end(&self) -> Option<u64> {
        let is_proof = |known: &&Fingerprint| {
            let Some(copy) = self.copy_of(known) else { return false };
            // Damaged copies of different records can be equal, so the copy must be unique too.
            let is_same = |other: &&Fingerprint| other.matches(known) || other.matches(copy);
            self.known.iter().chain(&self.found).filter(is_same).all(|same| same.offset == known.offset)
        };
        let mut candidates = self.known.iter().filter(|known| self.precedes_changes(known.offset));
        candidates.rfind(is_proof).map(|known| known.offset + 1)
    }

    /// The offset after the last record that looks unchanged, whether or not it is proof.
    pub(super) fn matching_end(&self) -> Option<u64> {
        let mut candidates = self.known.iter().filter(|known| self.precedes_changes(known.offset));
        candidates.rfind(|known| self.copy_of(known).is_some()).map(|known| known.offset + 1)
    }

    /// Returns the log's record at the offset of `known`, if it is the same record.
    fn copy_of(&self, known: &Fingerprint) -> Option<&Fingerprint> {
        self.found.iter().find(|found| found.offset == known.offset && found.matches(known))
    }

    fn precedes_changes(&self, offset: u64) -> bool {
        self.first_change.is_none_or(|first| offset < first)
    }

    fn index_of(&self, offset: u64) -> usize {
        self.known.partition_point(|known| known.offset < offset)
    }
}

#[cfg(test)]
mod tests {
    use super::super::fingerprints::Form;
    use super::*;

    /// Capital letters are binary records, of which `?` is the damaged copy.
    fn fingerprint(offset: u64, letter: char, bytes: u32) -> Fingerprint {
        let (form, copy) = match letter {
            'A'..='Z' => (Form::Binary, '?'),
            '?' => (Form::Replaced, '?'),
            _ => (Form::Text, letter),
        };
        Fingerprint { offset, hash: letter.into(), replica_hash: copy.into(), form, bytes }
    }

    /// Compares two logs with one letter per record, and a space for a missing one. Returns the proven end, whether they
    /// diverge, and the number of pages read.
    fn compare(known: &str, log: &str, bytes: u32) -> (Option<u64>, bool, usize) {
        let fingerprints = |text: &str| -> Vec<_> {
            let letters = (0..).zip(text.chars()).filter(|(_, letter)| *letter != ' ');
            letters.map(|(offset, letter)| fingerprint(offset, letter, bytes)).collect()
        };
        let (mut comparison, mut pages) = (Comparison::new(fingerprints(known)), 0);
        while let Some(page) = comparison.next_page(false) {
            pages += 1;
            let mut records = fingerprints(log);
            records.retain(|record| page.contains(&record.offset));
            comparison.on_records(&records);
            if page.end > log.len() as u64 {
                comparison.on_end(log.len() as u64);
            }
        }
        (comparison.proven_end(), comparison.has_diverged(), pages)
    }

    #[test]
    fn only_a_record_that_occurs_once_before_all_changes_is_proof() {
        for (known, log, proven) in [
            ("abcd", "abxy", Some(2)),
            ("abcd", "axcy", Some(1)),
            ("apbpcp", "apbpxp", Some(3)),
            ("a  p  cd", "apxpyzvw", Some(1)),
            ("abcd", "a  y", Some(1)),
            ("pppp", "ppp", None),
            ("aBCD", "aBCE", Some(3)),
            ("aBcd", "a?xy", Some(2)),
            ("aBCD", "a?xy", Some(1)),
        ] {
            assert_eq!(compare(known, log, 10), (proven, true, 1), "{known} and {log}");
        }
    }

    #[test]
    fn an_intact_log_of_records_that_each_fill_a_page_needs_one_read() {
        assert_eq!(compare("abcd", "abcd", 100_000), (Some(4), false, 1));
        assert_eq!(compare("abcppp", "abcppp", 100_000), (Some(3), false, 1));
        assert_eq!(compare(&"p".repeat(60), &"p".repeat(60), 100_000), (None, false, 1));
    }

    #[test]
    fn the_search_for_a_change_continues_beyond_an_enlarged_page() {
        assert_eq!(compare("abcd", "abxd", 100_000), (Some(2), true, 3));
    }

    #[test]
    fn large_records_are_read_one_by_one_and_only_as_far_as_needed() {
        let large = 1 << 20;
        assert_eq!(compare("abcd", "abcd", large), (Some(4), false, 2));
        assert_eq!(compare("abcp", "abxp", large), (Some(2), true, 4));
        assert_eq!(compare("apbpcp", "apbpxp", large), (Some(3), true, 5));
        assert_eq!(compare("abcdefgh", "ab", large), (Some(2), true, 3));
        assert_eq!(compare(&"p".repeat(60), &"p".repeat(60), large), (None, false, ROUTINE_FINGERPRINTS));
    }
}
