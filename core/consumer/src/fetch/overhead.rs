//! Keeps a fetch to one page of the broker's log, unless its overhead calls for more. A broker copies the records of a longer
//! response several times as it collects them.
//!
//! The *overhead* is the time that a fetch takes however few records it returns. It includes the network's round trip, the
//! leader's request to a remote coordinator, its walk over retained transactions and its scan of a closed segment's index.
//! Fetches grow in proportion to it, until `sizing` limits them.

use std::collections::BTreeMap;

use cursus_nonpoison::{Mutex, MutexGuard};
use cursus_wire::RecordBatch;
use tokio::time::{Duration, Instant};

use crate::address::Address;

/// A broker reads its log in pages of this many records.
const PAGE_RECORDS: u32 = 1024;

/// A fetch gets one page for each such time of overhead. Reading a page takes a broker several times as long.
const OVERHEAD_PER_PAGE: Duration = Duration::from_millis(1);

/// A response below this size takes hardly more than the overhead.
const SMALL_RESPONSE: usize = 32 << 10;

/// After this time, a slower small response replaces the estimate, because the overhead may have grown.
const LIFETIME: Duration = Duration::from_secs(10);

/// For each leader of a topic, the quickest recent fetch that returned records. Slower ones may have waited for others.
#[derive(Debug, Default)]
pub(super) struct Overheads(Mutex<BTreeMap<Address, Quickest>>);

#[derive(Debug)]
struct Quickest {
    took: Duration,
    at: Instant,
}

impl Overheads {
    fn leaders(&self) -> MutexGuard<'_, BTreeMap<Address, Quickest>> {
        self.0.lock()
    }

    /// Records a response with records, and the time of its request.
    pub(super) fn on_records(&self, leader: &Address, batch: &RecordBatch, took: Duration) {
        let is_small = batch.frame().len() < SMALL_RESPONSE;
        let mut leaders = self.leaders();
        let is_kept = |known: &Quickest| known.took < took && !(is_small && known.at.elapsed() >= LIFETIME);
        if !leaders.get(leader).is_some_and(is_kept) {
            leaders.insert(leader.clone(), Quickest { took, at: Instant::now() });
        }
    }

    /// The most records that are worth requesting from a leader at once.
    pub(super) fn max_records(&self, leader: &Address) -> u32 {
        let overhead = self.leaders().get(leader).map_or(Duration::ZERO, |quickest| quickest.took);
        let pages = overhead.div_duration_f64(OVERHEAD_PER_PAGE).round() as u32;
        PAGE_RECORDS.saturating_mul(pages.max(1))
    }
}

#[cfg(test)]
mod tests {
    use cursus_wire::{Record, batch::encode};

    use super::*;

    fn response(bytes: usize) -> RecordBatch {
        let value = vec![0; bytes];
        RecordBatch::parse(encode("t", 0, "1", false, &[Record { value: &value, ..Record::default() }])).unwrap()
    }

    #[tokio::test(start_paused = true)]
    async fn fetches_follow_the_quickest_recent_response_of_their_leader() {
        let overheads = Overheads::default();
        let near = Address::new("near", 1);
        let far = Address::new("far", 1);
        let after = |leader, bytes, microseconds| {
            overheads.on_records(leader, &response(bytes), Duration::from_micros(microseconds));
            overheads.max_records(leader) / PAGE_RECORDS
        };
        assert_eq!(after(&near, 100, 300), 1);
        assert_eq!(after(&far, 100, 20_000), 20);
        assert_eq!(after(&near, 100, 9_000), 1, "it has waited for other fetches");
        assert_eq!(after(&far, 1 << 20, 4_000), 4);

        tokio::time::advance(LIFETIME).await;
        assert_eq!(after(&near, 1 << 20, 9_000), 1, "a large response is slow anyway");
        assert_eq!(after(&near, 100, 2_000), 2);
    }
}
