//! The last known bounds of a partition's log, from which lag is computed without a request.

use std::ops::Range;

use tokio::time::{Duration, Instant};

/// For how long a stream's keep-alive shows that it has nothing to send. Brokers send one every 5 s.
const KEEP_ALIVE_VALIDITY: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub(crate) struct LogEnd {
    report: Option<LeaderBounds>,
    /// The offset after the last fetched record, which may be beyond the end offset that the leader last reported.
    fetched: u64,
    /// Offsets at which a fetch found no record. They hold control records or aborted transactions.
    empty: Range<u64>,
    /// The fetch position and the time of the last keep-alive that proves no offsets empty.
    keep_alive: Option<(u64, Instant)>,
    open_transaction: Option<OpenTransaction>,
}

/// A producer's transaction that has long kept a `read_committed` consumer from the end of the log.
#[derive(Debug, Clone)]
pub(crate) struct OpenTransaction {
    /// The offsets from its first record to the end of the log.
    pub(crate) withheld: Range<u64>,
    /// It has been open at least since then.
    pub(crate) since: Instant,
}

#[derive(Debug)]
struct LeaderBounds {
    bounds: Range<u64>,
    requested: Instant,
    /// When this end offset first became known.
    known_since: Instant,
}

impl LogEnd {
    /// Stores the start and end offsets that the leader reported. `may_be_outdated` means that records were fetched
    /// while the request was in flight, so the log may already end later.
    pub(crate) fn on_report(&mut self, bounds: Range<u64>, requested: Instant, may_be_outdated: bool) {
        let unchanged = self.report.take().filter(|report| report.bounds.end == bounds.end);
        let known_since = unchanged.map_or_else(Instant::now, |report| report.known_since);
        self.report = Some(LeaderBounds { bounds, requested, known_since });
        if !may_be_outdated {
            self.fetched = 0;
        }
    }

    pub(crate) fn on_records(&mut self, next: u64) {
        self.fetched = next;
        // The gap after these records is found before they are buffered.
        if self.empty.start != next {
            self.empty = 0..0;
        }
        self.open_transaction.take_if(|open| open.withheld.start < next);
    }

    pub(crate) fn open_transaction(&self) -> Option<&OpenTransaction> {
        self.open_transaction.as_ref()
    }

    /// Returns the previous one.
    pub(crate) fn replace_open_transaction(&mut self, open: Option<OpenTransaction>) -> Option<OpenTransaction> {
        std::mem::replace(&mut self.open_transaction, open)
    }

    /// Records that a fetch found no record from `offset` on, so that the offsets up to the reported log end do not
    /// count as lag. Does nothing if that end became known after `since`, the earliest time at which the leader may
    /// have served the fetch, because the records up to that end may have been written after the fetch.
    pub(crate) fn on_caught_up(&mut self, offset: u64, since: Instant) {
        if let Some(end) = self.known_at(since) {
            self.empty = offset..end;
        }
    }

    /// Records offsets that are proven to hold no record, so that they do not count as lag.
    pub(crate) fn on_gap(&mut self, gap: Range<u64>) {
        if gap.end > self.empty.end {
            self.empty = gap;
        }
    }

    /// The end offset that the leader last reported, if it was known by `time`.
    pub(crate) fn known_at(&self, time: Instant) -> Option<u64> {
        self.report.as_ref().filter(|report| report.known_since <= time).map(|report| report.bounds.end)
    }

    /// Withdraws what keep-alives have shown, because they may have overtaken the records of a slow stream.
    pub(crate) fn on_records_announced(&mut self) {
        self.empty = 0..0;
        self.keep_alive = None;
    }

    pub(crate) fn on_keep_alive(&mut self, offset: u64) {
        self.keep_alive = Some((offset, Instant::now()));
    }

    /// Whether a stream has recently had no record to send from this offset on.
    pub(crate) fn is_stream_idle_at(&self, offset: u64) -> bool {
        self.keep_alive.is_some_and(|(idle_at, time)| idle_at == offset && time.elapsed() < KEEP_ALIVE_VALIDITY)
    }

    pub(crate) fn offset(&self) -> Option<u64> {
        self.report.as_ref().map(|report| report.bounds.end.max(self.fetched))
    }

    /// The end offset that the leader last reported, and when it was requested.
    pub(crate) fn reported(&self) -> Option<(u64, Instant)> {
        self.report.as_ref().map(|report| (report.bounds.end, report.requested))
    }

    pub(crate) fn age(&self) -> Option<Duration> {
        self.report.as_ref().map(|report| report.requested.elapsed())
    }

    /// The number of retained offsets from `offset` to the log end, without those known to hold no record. `None` while
    /// the log's bounds are unknown.
    pub(crate) fn lag(&self, offset: u64) -> Option<u64> {
        let from = offset.max(self.report.as_ref()?.bounds.start);
        let end = self.offset()?;
        let empty = self.empty.end.min(end).saturating_sub(self.empty.start.max(from));
        Some(end.saturating_sub(from) - empty)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lag_counts_retained_offsets_up_to_the_newest_known_end() {
        let mut log = LogEnd::default();
        assert_eq!(log.lag(0), None);
        log.on_records(30);
        log.on_report(10..20, Instant::now(), true);
        assert_eq!([0, 25, 40].map(|offset| log.lag(offset)), [20, 5, 0].map(Some));
        log.on_report(0..3, Instant::now(), false);
        assert_eq!(log.offset(), Some(3));
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_fetch_sent_after_the_report_proves_offsets_empty() {
        let (mut log, before) = (LogEnd::default(), Instant::now());
        tokio::time::advance(Duration::from_secs(1)).await;
        log.on_report(0..20, before, false);
        log.on_caught_up(18, before);
        assert_eq!((log.lag(18), log.age()), (Some(2), Some(Duration::from_secs(1))));
        log.on_caught_up(18, Instant::now());
        assert_eq!((log.lag(18), log.lag(10)), (Some(0), Some(8)));
        log.on_report(0..25, Instant::now(), false);
        assert_eq!(log.lag(18), Some(5));
    }
}
