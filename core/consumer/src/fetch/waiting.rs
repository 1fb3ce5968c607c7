//! Decides how a fetcher that has caught up waits for records: with a long poll, or else on the watcher (`idle`).
//!
//! A long poll needs a permit, and blocks its connection. A partition that has a connection to itself therefore uses one
//! whenever it can get a permit. One that shares its connection does so only while it is busy, on a private connection.

use std::sync::Arc;

use futures_util::FutureExt;
use tokio::time::{Duration, Instant, sleep, sleep_until, timeout_at};

use super::fetcher::{End, Fetcher};
use crate::transport::{BrokerLoad, Connection, ConnectionCheckout, LongPollPermit};

/// The first pause between fetches that find nothing new. It doubles, so that a fetcher never runs in a busy loop.
const FIRST_DELAY: Duration = Duration::from_millis(20);

/// The longest pause after a long poll that the broker has ended early.
pub(super) const SHORT_POLL_INTERVAL: Duration = Duration::from_millis(200);

/// A partition is busy once records have arrived this many times in a row, each within `BUSY_GAP` of the last.
const BUSY_ARRIVALS: u32 = 5;
const BUSY_GAP: Duration = Duration::from_secs(1);

/// A watched partition is still fetched this often, or once in `metadata_refresh_ms` if that is shorter. Only a fetch shows
/// that its leader has changed, or that its connection is half-open.
const MAX_WATCH_TIME: Duration = Duration::from_secs(10);

/// The same under a quota. Brokers close a connection that is idle for a minute.
const THROTTLED_WATCH_TIME: Duration = Duration::from_secs(45);

const MAX_WITHHELD_PAUSE: Duration = Duration::from_millis(400);

pub(super) struct Waiting {
    load: Arc<BrokerLoad>,
    permit: Option<LongPollPermit>,
    /// The private connection, until it is established.
    opening: Option<ConnectionCheckout>,
    last_records: Option<Instant>,
    /// How often in a row records have ended a short wait.
    arrivals: u32,
    has_caught_up: bool,
    delay: Duration,
    /// The end of the log, if the watcher has woken the fetcher with it and no response has reached it since.
    reported_end: Option<u64>,
    withheld: Option<Withheld>,
}

impl Waiting {
    pub(super) fn new(load: Arc<BrokerLoad>) -> Self {
        Self {
            load,
            permit: None,
            opening: None,
            last_records: None,
            arrivals: 0,
            has_caught_up: false,
            delay: FIRST_DELAY,
            reported_end: None,
            withheld: None,
        }
    }

    fn is_recent(&self) -> bool {
        self.last_records.is_some_and(|time| time.elapsed() < BUSY_GAP)
    }

    fn is_busy(&self) -> bool {
        self.arrivals >= BUSY_ARRIVALS && self.is_recent()
    }

    /// Records a response with new records. Returns true if they reach the end that the watcher has reported, so that
    /// another fetch would probably be empty.
    pub(super) fn on_records(&mut self, fetcher: &Fetcher) -> bool {
        let ends_wait = std::mem::take(&mut self.has_caught_up);
        // Reading a backlog says nothing about the topic's traffic.
        if ends_wait {
            fetcher.idle.on_records();
        }
        let earlier = if self.is_recent() { self.arrivals } else { 0 };
        self.arrivals = earlier.saturating_add(ends_wait.into());
        self.last_records = Some(Instant::now());
        self.delay = FIRST_DELAY;
        self.withheld = None;
        self.reported_end.take().is_some_and(|end| end <= fetcher.first_unread())
    }

    /// Records that the log has no more records for now.
    pub(super) fn on_caught_up(&mut self) {
        self.has_caught_up = true;
    }

    /// Records by how much an empty long poll has exceeded its wait.
    pub(super) fn on_expired(&self, excess: Duration) {
        if let Some(permit) = &self.permit {
            permit.on_expired(excess);
        }
    }

    /// Whether the next fetch may be a long poll.
    pub(super) fn may_long_poll(&self, fetcher: &Fetcher, checkout: &ConnectionCheckout) -> bool {
        // A long poll holds its reservation, for which another partition may be waiting.
        self.permit.is_some()
            && checkout.is_exclusive()
            && !fetcher.may_switch()
            && !fetcher.delivery.intake.is_contended()
    }

    /// Takes or gives up a permit, and replaces `checkout` with the private connection once that is ready.
    pub(super) async fn review_permit(
        &mut self,
        fetcher: &mut Fetcher,
        checkout: &mut ConnectionCheckout,
    ) -> Result<(), End> {
        // A consumer that streams has its private connections already.
        let may_move = self.is_busy() && fetcher.limits.has_prompt_long_polls && fetcher.switch_after.is_none();
        // A broker does not wake a long poll when a transaction becomes readable.
        let is_useful = !fetcher.wait.is_zero() && !fetcher.has_transactions;
        let is_affordable = !fetcher.verifier.cx.pool.quota().limits_requests_in_flight();
        if !is_useful || !is_affordable || !(checkout.is_exclusive() || may_move) {
            self.permit = None;
        } else if let Some(permit) = self.permit.take() {
            self.permit = permit.is_valid(self.last_records).then_some(permit);
        } else {
            self.permit = self.load.long_poll_permit(fetcher.limits.long_polls, self.last_records);
        }

        if self.permit.is_none() && checkout.is_private() {
            return Err(End::Restart);
        }
        if self.permit.is_none() || checkout.is_exclusive() {
            self.opening = None;
            return Ok(());
        }

        // Records keep arriving on the shared connection meanwhile, because a broker at its limit leaves a new one hanging.
        let private = self.opening.take().unwrap_or_else(|| checkout.open_private());
        match private.connection.is_ready().now_or_never() {
            None => self.opening = Some(private),
            Some(false) => self.arrivals = 0,
            Some(true) => {
                *checkout = private;
                fetcher.is_verified = false;
                fetcher.on_connected().await?;
            }
        }
        Ok(())
    }

    /// Returns the next pause, and doubles the one after it up to `longest`.
    pub(super) fn next_delay(&mut self, longest: Duration) -> Duration {
        let delay = self.delay.min(longest).max(FIRST_DELAY);
        self.delay = 2 * delay;
        delay
    }

    /// Waits until a partition without a long poll should be fetched again.
    pub(super) async fn watch(&mut self, fetcher: &Fetcher, connection: &Connection) {
        let leader = connection.address();
        let interval = fetcher.idle.interval(leader);
        let mut offset = fetcher.first_unread();
        if let Some(end) = self.reported_end.take() {
            self.withheld = Some(Withheld::after(self.withheld, end, interval));
        }
        self.withheld.take_if(|withheld| withheld.end == offset);

        let mut deadline = watch_deadline(fetcher);
        if let Some(withheld) = self.withheld {
            sleep_until(withheld.changed_at + withheld.pause()).await;
            offset = withheld.end;
            // A transaction becomes readable some time after its marker is written, which no check shows.
            deadline = Instant::now() + withheld.changed_at.elapsed().min(fetcher.wait).max(FIRST_DELAY);
        } else if self.is_busy() && self.delay < interval {
            // The checks are rare, because other topics or members share the broker.
            deadline = Instant::now() + self.next_delay(fetcher.wait);
        }

        let Some(woken) = fetcher.idle.watch(leader, fetcher.partition.partition, offset) else {
            return sleep(self.next_delay(fetcher.wait)).await;
        };
        let earliest_restart = sleep(FIRST_DELAY);
        tokio::select! {
            biased;
            end = timeout_at(deadline, woken) => self.reported_end = end.ok().and_then(Result::ok),
            // The broker may have crashed and lost records, which a new fetcher finds out.
            () = connection.lost().then(|()| earliest_restart) => {}
        }
    }
}

/// Offsets that the watcher has reported but a fetch has not returned, such as an open or aborted transaction.
#[derive(Clone, Copy)]
struct Withheld {
    end: u64,
    changed_at: Instant,
    /// Since then, nearly every check that the partition waited for has found a new end.
    growing_since: Instant,
}

impl Withheld {
    /// Records a new `end`. `interval` is the current one between checks.
    fn after(earlier: Option<Self>, end: u64, interval: Duration) -> Self {
        let now = Instant::now();
        let growing = earlier.filter(|earlier| now <= earlier.changed_at + earlier.pause() + 4 * interval);
        Self { end, changed_at: now, growing_since: growing.map_or(now, |earlier| earlier.growing_since) }
    }

    /// How long to ignore the checks, each of which would otherwise cause an empty fetch while the log grows.
    fn pause(&self) -> Duration {
        ((self.changed_at - self.growing_since) / 2).min(MAX_WITHHELD_PAUSE)
    }
}

/// When a watched partition is fetched even if no check has woken it.
fn watch_deadline(fetcher: &Fetcher) -> Instant {
    let cx = &fetcher.verifier.cx;
    let longest = if cx.pool.quota().limits_rate() {
        THROTTLED_WATCH_TIME
    } else {
        Duration::from_millis(cx.settings.metadata_refresh_ms()).min(MAX_WATCH_TIME)
    };
    // Partitions that start together do not all fetch at once.
    let time = longest - longest * (fetcher.partition.partition % 16) / 32;
    let deadline = Instant::now() + time.max(fetcher.wait);
    fetcher.switch_time().map_or(deadline, |time| time.min(deadline))
}
