//! Times the periods in which a cluster has no quorum, to warn of them and to let the brokers recover afterwards.

use cursus_nonpoison::Mutex;
use tokio::time::{Duration, Instant};

use crate::logging;

/// The longest wait after a second broker has returned. Until an election and a replay, it is as outdated as the first.
const SETTLING_TIME: Duration = Duration::from_secs(15);

/// How long a broker must be alone before a warning is logged.
const WARN_AFTER: Duration = Duration::from_secs(10);

/// The current or last period in which only one broker answered.
#[derive(Default)]
pub(in crate::transport) struct LoneBroker(Mutex<Option<Period>>);

struct Period {
    start: Instant,
    end: Instant,
    has_warned: bool,
}

impl LoneBroker {
    pub(in crate::transport) fn on_alone(&self, reason: &str) {
        let must_warn = self.extend_period();
        if must_warn {
            logging::warn!(target: "cursus_consumer::stalled", "{reason}");
        }
    }

    /// Returns true the first time that the period is long enough for a warning.
    fn extend_period(&self) -> bool {
        let mut period = self.0.lock();
        let now = Instant::now();
        let period = period.get_or_insert(Period { start: now, end: now, has_warned: false });
        period.end = now;
        let must_warn = now >= period.start + WARN_AFTER && !period.has_warned;
        period.has_warned |= must_warn;
        must_warn
    }

    /// Records a quorum. Returns true once the brokers have had as long to recover as one was alone, up to
    /// [`SETTLING_TIME`], so that a single failed request costs no wait.
    pub(in crate::transport) fn on_quorum(&self) -> bool {
        let mut period = self.0.lock();
        let Some(Period { start, end, .. }) = *period else { return true };
        let has_recovered = end.elapsed() >= (end - start).min(SETTLING_TIME);
        if has_recovered {
            *period = None;
        }
        has_recovered
    }
}
