//! Finds the gap (`delivery/gaps.rs`) after a partition's last record. An empty fetch does not prove one, because it may have
//! stopped at an open transaction or between aborted records, so the leader is asked. That happens in two cases, neither of
//! which arises in a topic without transactions:
//!
//! - A transaction's records have arrived at the end of the log. The search precedes their delivery, so that their commit
//!   and their checkpoint already cover the marker.
//! - A fetch has had room for more records, although the log was known to be longer.

use cursus_wire::RecordBatch;
use tokio::time::{Duration, Instant, timeout};

use super::fetcher::Fetcher;
use crate::logging;

/// How long a search may delay the records.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(1);

/// Among how many of a batch's last records a transaction's is looked for. Other producers' may precede its marker.
const RECENT_RECORDS: usize = 64;

/// The broker's limit on bytes may have ended a response of this size.
const LARGE_RESPONSE: usize = 256 << 10;

/// When a fetcher may search again.
#[derive(Default)]
pub(super) struct GapSearches {
    /// Set after a failure, so that a broker that does not answer rarely delays records.
    any: Option<Instant>,
    /// Set after a search for missing offsets, which stay missing while a transaction is open.
    for_missing_offsets: Option<Instant>,
}

impl Fetcher {
    /// Call this before buffering a batch, for which `requested` records were allowed. `read_after` is a time before the
    /// leader read its log, if one is known.
    pub(super) async fn find_gap_after(&mut self, batch: &RecordBatch, requested: u32, read_after: Option<Instant>) {
        let next = batch.bounds().map_or(0, |(_, last)| last.saturating_add(1)).max(self.position);
        let is_full = batch.len() >= requested as usize || batch.frame().len() >= LARGE_RESPONSE;
        if is_full && self.delivery.gaps.has_backlog(&self.partition, next, batch.len() as u64) {
            return;
        }

        let mut recent = batch.len().saturating_sub(RECENT_RECORDS)..batch.len();
        if recent.any(|index| batch.details(index).transactional_id.is_some()) {
            self.has_transactions = true;
            Box::pin(self.find_gap(next, next)).await;
        } else if !is_full && let Some(time) = read_after {
            self.find_missing_offsets(next, time).await;
        }
    }

    /// Call this if the leader has had no record from `offset` on, at some time after `read_after`.
    pub(super) async fn find_missing_offsets(&mut self, offset: u64, read_after: Instant) {
        let may_search = self.gap_searches.for_missing_offsets <= Some(Instant::now());
        if may_search && self.delivery.gaps.had_more_offsets(&self.partition, offset, read_after) {
            // Retention may have deleted the part of the gap that is known already. New records replace that part.
            let is_same_gap = offset == self.position;
            let from = if is_same_gap { self.first_unread() } else { offset };
            Box::pin(self.find_gap(offset, from)).await;
            let is_explained = !self.delivery.gaps.had_more_offsets(&self.partition, offset, read_after);
            self.gap_searches.for_missing_offsets = (!is_explained).then(|| self.next_search());
        }
    }

    /// Finds the end of the gap that begins at `start`, and is known to reach `from`.
    async fn find_gap(&mut self, start: u64, from: u64) {
        if self.gap_searches.any > Some(Instant::now()) {
            return;
        }

        let protocol = self.verifier.cx.negotiator.protocol();
        let prober = self.verifier.logs.prober(&self.verifier.leader);
        let problem = match timeout(SEARCH_TIMEOUT, protocol.gap_end(prober, self.partition.partition, from)).await {
            Ok(Ok(end)) => {
                if start < end {
                    self.verifier.history.lock().gap = start..end;
                    self.delivery.gaps.set(&self.partition, self.epoch, self.fetch_epoch, start..end);
                }
                return;
            }
            Ok(Err(error)) => error.to_string(),
            Err(_) => format!("no response within {SEARCH_TIMEOUT:?}"),
        };
        self.gap_searches.any = Some(self.next_search());
        logging::info!(
            target: "cursus_consumer::reading",
            partition = %self.partition,
            "commits cannot pass the transaction markers from offset {from} on yet: {problem}"
        );
    }

    fn next_search(&self) -> Instant {
        Instant::now() + Duration::from_millis(self.verifier.cx.settings.metadata_refresh_ms())
    }
}
