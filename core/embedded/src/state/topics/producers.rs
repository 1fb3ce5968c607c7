//! Sequence number checks for idempotent producers.

use std::collections::BTreeMap;

use cursus_wire::batch::Record;
use cursus_wire::binary::record::Entry;

use super::{Log, to_record};

/// Each producer's last record in one partition.
#[derive(Debug, Default)]
pub(crate) struct Producers(BTreeMap<Vec<u8>, LastRecord>);

#[derive(Debug, Clone, Copy)]
struct LastRecord {
    epoch: i64,
    sequence: u64,
    /// The record's offset, if the partition forgets the producer once retention has deleted that.
    offset: Option<u64>,
}

impl Producers {
    /// Checks a record of a transaction or of a Wire v1 producer. Returns true for a new record and false for a
    /// duplicate. Fails on a sequence gap or a stale epoch.
    pub(crate) fn accept(&mut self, producer: &[u8], epoch: i64, sequence: u64) -> Result<bool, String> {
        // A record with sequence number 0 is always accepted. It resets the producer's sequence, so that the next
        // number expected is 1.
        if sequence == 0 {
            if let Some(last) = self.0.get_mut(producer) {
                last.sequence = 0;
            }
            return Ok(true);
        }

        let next = LastRecord { epoch, sequence, offset: None };
        let is_new = is_new(producer, self.0.get(producer), next)?;
        if is_new {
            self.0.insert(producer.to_vec(), next);
        }
        Ok(is_new)
    }

    /// Appends an idempotent Wire v2 batch without its duplicates. It appends nothing if a record is out of its
    /// producer's order, or if `check` fails for a new record and its index. Records without a producer id have no order.
    pub(crate) fn append_new(
        &mut self,
        log: &mut Log,
        entries: &[Entry<'_>],
        check: impl Fn(usize, &Entry<'_>) -> Result<(), String>,
    ) -> Result<(), String> {
        let is_retained = |last: &&LastRecord| last.offset.is_none_or(|offset| offset >= log.earliest());
        let mut advanced = BTreeMap::new();
        let mut new = Vec::with_capacity(entries.len());
        for (index, entry) in entries.iter().enumerate() {
            let Record { producer_id, epoch, sequence, .. } = to_record(entry);
            if !producer_id.is_empty() {
                if sequence == 0 {
                    let name = String::from_utf8_lossy(producer_id);
                    return Err(format!("idempotency error: producer {name} must set seqNum > 0"));
                }
                let last = advanced.get(producer_id).or_else(|| self.0.get(producer_id).filter(is_retained));
                let next = LastRecord { epoch, sequence, offset: Some(log.end() + new.len() as u64) };
                if !is_new(producer_id, last, next)? {
                    continue;
                }
                advanced.insert(producer_id, next);
            }
            check(index, entry)?;
            new.push(*entry);
        }

        for entry in new {
            log.append_entry(entry);
        }
        for (producer, last) in advanced {
            self.0.insert(producer.to_vec(), last);
        }
        Ok(())
    }

    /// Goes back to each idempotent Wire v2 producer's last record in a log that has lost its tail, as a broker does when
    /// it starts. The other producers are forgotten.
    pub(crate) fn recover_from(&mut self, log: &Log) {
        self.0.retain(|_, last| last.offset.is_some());
        let mut lost: BTreeMap<_, _> = self.0.extract_if(.., |_, last| last.offset >= Some(log.end())).collect();
        for offset in (log.earliest()..log.end()).rev() {
            if lost.is_empty() {
                return;
            }
            let Some(batch) = log.decode(offset) else { continue };
            let Record { producer_id, epoch, sequence, .. } = batch.record(0);
            if lost.remove(producer_id).is_some() {
                self.0.insert(producer_id.to_vec(), LastRecord { epoch, sequence, offset: Some(offset) });
            }
        }
    }
}

/// Returns true if `next` follows a producer's last record, and false if it repeats that or an earlier one.
fn is_new(producer: &[u8], last: Option<&LastRecord>, next: LastRecord) -> Result<bool, String> {
    let name = String::from_utf8_lossy(producer);
    let LastRecord { epoch, sequence, .. } = next;
    let not_first = |what| format!("idempotency error: {what} for producer {name} must have seqNum 1, got {sequence}");
    match last {
        Some(last) if epoch < last.epoch => {
            Err(format!("stale_producer_epoch producer={name} current={} got={epoch}", last.epoch))
        }
        Some(last) if epoch == last.epoch => {
            let expected = last.sequence + 1;
            if sequence > expected {
                return Err(format!("idempotency gap for producer {name}: expected {expected}, got {sequence}"));
            }
            Ok(sequence == expected)
        }
        _ if sequence == 1 => Ok(true),
        Some(_) => Err(not_first("first message in new producer epoch")),
        None => Err(not_first("first message")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_follow_each_other_per_producer_and_epoch() {
        let mut producers = Producers::default();
        assert_eq!(
            producers.accept(b"p", 0, 5).unwrap_err(),
            "idempotency error: first message for producer p must have seqNum 1, got 5"
        );
        assert_eq!(producers.accept(b"p", 0, 1), Ok(true));
        assert_eq!(producers.accept(b"p", 0, 1), Ok(false));
        assert_eq!(producers.accept(b"p", 0, 2), Ok(true));
        assert_eq!(producers.accept(b"p", 0, 4).unwrap_err(), "idempotency gap for producer p: expected 3, got 4");
        assert_eq!(
            producers.accept(b"p", 1, 2).unwrap_err(),
            "idempotency error: first message in new producer epoch for producer p must have seqNum 1, got 2"
        );
        assert_eq!(producers.accept(b"p", 1, 1), Ok(true));
        assert_eq!(producers.accept(b"p", 0, 3).unwrap_err(), "stale_producer_epoch producer=p current=1 got=0");
        assert_eq!(producers.accept(b"p", 1, 0), Ok(true));
        assert_eq!(producers.accept(b"p", 1, 1), Ok(true));
        assert_eq!(producers.accept(b"q", 0, 1), Ok(true));
    }
}
