//! Bounds what waiting for records costs one broker, however many topics the consumer reads.
//!
//! A long poll occupies one of the few requests that a broker runs at once for all its clients, so few partitions may have
//! one. The other partitions share checks of the log ends, whose rate the topics divide among themselves.

use std::sync::Arc;

use cursus_nonpoison::Mutex;
use tokio::time::{Duration, Instant};

/// A partition gives up its long poll for one that has had records this much later. A shorter time would make partitions
/// with equal traffic take turns, and a turn may cost a connection.
const LEAD: Duration = Duration::from_secs(10);

/// An empty long poll has queued in the broker if it takes this much longer than the quickest one.
const LATE: Duration = Duration::from_millis(50);

/// A late long poll adds this to a score, and a punctual one subtracts 1, so the score rises if over a quarter are late.
const LATE_SCORE: u32 = 3;

/// At this score, the broker is taken to have no request left for producers and heartbeats.
const MAX_SCORE: u32 = 6 * LATE_SCORE;

/// How long the consumer then sends the broker no long poll.
const RELIEF: Duration = Duration::from_secs(300);

#[derive(Default)]
pub(crate) struct BrokerLoad {
    long_polls: Mutex<LongPolls>,
    /// The topics that check their log ends on this broker.
    pub(crate) watched_topics: Tally,
    /// Those of them that have had records recently.
    pub(crate) active_topics: Tally,
}

#[derive(Default)]
struct LongPolls {
    permits: usize,
    /// When the busiest partition that was refused a permit last had records.
    refused: Option<Instant>,
    /// The least time by which an empty long poll has exceeded its wait. It includes the network's delay.
    least_excess: Option<Duration>,
    score: u32,
    relieved_until: Option<Instant>,
}

impl LongPolls {
    /// Whether a partition that last had records at this time may have a permit.
    fn allow(&self, last_records: Option<Instant>) -> bool {
        let rival = self.refused.filter(|time| time.elapsed() < LEAD);
        let is_outranked = rival > last_records.map(|time| time + LEAD);
        !is_outranked && self.relieved_until <= Some(Instant::now())
    }
}

impl BrokerLoad {
    /// Returns one of `limit` permits. If none is left, the holders that have been idle for much longer must give theirs up.
    pub(crate) fn long_poll_permit(
        self: &Arc<Self>,
        limit: usize,
        last_records: Option<Instant>,
    ) -> Option<LongPollPermit> {
        let mut polls = self.long_polls.lock();
        if polls.permits >= limit || !polls.allow(last_records) {
            polls.refused = polls.refused.max(last_records);
            return None;
        }
        polls.refused.take_if(|refused| Some(*refused) <= last_records);
        polls.permits += 1;
        Some(LongPollPermit(Arc::clone(self)))
    }
}

/// Lets one partition send long polls until it is dropped.
pub(crate) struct LongPollPermit(Arc<BrokerLoad>);

impl LongPollPermit {
    /// Whether the holder, which last had records at this time, may keep the permit.
    pub(crate) fn is_valid(&self, last_records: Option<Instant>) -> bool {
        self.0.long_polls.lock().allow(last_records)
    }

    /// Records by how much an empty long poll has exceeded its wait.
    pub(crate) fn on_expired(&self, excess: Duration) {
        let mut polls = self.0.long_polls.lock();
        let least = polls.least_excess.map_or(excess, |least| least.min(excess));
        polls.least_excess = Some(least);
        polls.score = if excess > least + LATE { polls.score + LATE_SCORE } else { polls.score.saturating_sub(1) };
        if polls.score >= MAX_SCORE {
            polls.score = 0;
            polls.relieved_until = Some(Instant::now() + RELIEF);
        }
    }
}

impl Drop for LongPollPermit {
    fn drop(&mut self) {
        self.0.long_polls.lock().permits -= 1;
    }
}

/// Counts the tokens that it has given out, for as long as they exist.
#[derive(Default)]
pub(crate) struct Tally(Arc<()>);

impl Tally {
    pub(crate) fn token(&self) -> Arc<()> {
        Arc::clone(&self.0)
    }

    pub(crate) fn count(&self) -> usize {
        Arc::strong_count(&self.0) - 1
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_permit_passes_only_to_a_partition_that_was_busy_much_later() {
        let load = Arc::new(BrokerLoad::default());
        let early = Some(Instant::now());
        let permit = load.long_poll_permit(1, early).unwrap();

        advance(LEAD).await;
        assert!(load.long_poll_permit(1, Some(Instant::now())).is_none() && permit.is_valid(early));

        advance(LEAD).await;
        let late = Some(Instant::now());
        assert!(load.long_poll_permit(1, late).is_none() && !permit.is_valid(early));
        drop(permit);
        assert!(load.long_poll_permit(1, early).is_none(), "the permit is kept for the busier partition");
        assert!(load.long_poll_permit(1, late).is_some());
        assert!(load.long_poll_permit(1, None).is_some(), "nobody is waiting any more");
    }

    #[tokio::test(start_paused = true)]
    async fn long_polls_that_keep_queueing_are_suspended_but_those_of_a_slow_network_are_not() {
        let load = Arc::new(BrokerLoad::default());
        let permit = load.long_poll_permit(2, None).unwrap();
        let network = Duration::from_millis(300);
        for excess in [network, network, network, 2 * network].repeat(10) {
            permit.on_expired(excess);
        }
        assert!(permit.is_valid(None));

        for excess in [network, 2 * network].repeat(10) {
            permit.on_expired(excess);
        }
        assert!(!permit.is_valid(None) && load.long_poll_permit(2, None).is_none());
        advance(RELIEF).await;
        assert!(load.long_poll_permit(2, None).is_some());
    }
}
