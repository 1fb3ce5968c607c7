//! Keeps the last samples and the decision on them, and logs a cause that lasts.

use tokio::time::{Duration, Instant};

use super::WINDOW;
use super::bottleneck::Bottleneck;
use super::decision::{Decision, decide};
use super::detail::describe;
use super::profiler::PlaceShare;
use super::sample::{Sample, Totals};
use super::stack_log::StackLog;
use crate::logging;
use crate::settings::Settings;
use crate::types::State;

/// A cause is logged once it has lasted this long.
const LOG_AFTER: Duration = Duration::from_secs(60);

/// The warning of a stuck record waits for this many samples, in which the binding may find the call's place.
const WARN_AFTER_SAMPLES: usize = 3;

/// A rebalance empties the buffer and the slots, so its samples say nothing. The last report stands for this many.
const MAX_SKIPPED_SAMPLES: usize = 30;

/// A place with less of the time explains nothing, and would only draw attention to an innocent line.
const MIN_MAIN_SHARE: f64 = 0.2;

/// Two rates count as equal unless one is this many times the other.
const RATE_MARGIN: f64 = 1.05;

#[derive(Debug, Clone)]
pub(crate) struct Finding {
    pub(crate) bottleneck: Bottleneck,
    pub(crate) detail: String,
    /// Where the time goes, if the binding can tell and that explains the cause.
    pub(crate) places: Vec<PlaceShare>,
    /// The detail names a stuck record, as the cause or beside it.
    has_stuck_record: bool,
}

/// Where the lag is heading.
#[derive(Debug, Clone, Copy, PartialEq)]
#[cfg_attr(not(feature = "monitoring"), allow(dead_code, reason = "only the status page shows it"))]
pub(crate) enum Trend {
    KeepingUp,
    /// The late partitions need this many seconds more.
    CatchingUp(f64),
    NotCatchingUp,
    FallingBehind,
}

#[derive(Debug, Clone, Default)]
#[cfg_attr(not(feature = "monitoring"), allow(dead_code, reason = "only the status page shows the last fields"))]
pub(crate) struct Report {
    /// The age of the oldest record that the application has not received.
    pub(crate) backlog: Option<Duration>,
    pub(crate) finding: Option<Finding>,
    /// `None` while it is not clear.
    pub(crate) trend: Option<Trend>,
    /// In records per second.
    pub(crate) arrival_rate: Option<f64>,
    /// The mean time of the recent calls.
    pub(crate) call_time: Option<Duration>,
    pub(crate) slots: Option<usize>,
}

#[derive(Default)]
pub(super) struct Reporter {
    samples: Vec<Sample>,
    skipped_samples: usize,
    report: Report,
    /// When the current cause was first named. `None` once it is logged.
    unlogged_since: Option<Instant>,
    stack_log: StackLog,
    /// How many findings in a row have named a stuck record.
    stuck_findings: usize,
}

impl Reporter {
    pub(super) fn is_behind(&self) -> bool {
        self.samples.last().is_some_and(Sample::is_behind)
    }

    pub(super) fn add(&mut self, sample: Sample, state: State, settings: &Settings) -> Report {
        self.stack_log.update(&sample);
        let is_telling = state == State::Running || sample.poll_loop.has_timed_out;
        self.skipped_samples = if is_telling { 0 } else { self.skipped_samples + 1 };
        if (1..=MAX_SKIPPED_SAMPLES).contains(&self.skipped_samples) {
            return self.report.clone();
        }
        if self.samples.len() == WINDOW {
            self.samples.remove(0);
        }
        self.samples.push(sample);

        let previous = self.bottleneck();
        self.report = report(&self.samples, previous, settings);
        if self.bottleneck() != previous {
            self.unlogged_since = Some(Instant::now());
        }
        self.warn_of_stuck_record();
        self.log_lasting_cause();
        self.report.clone()
    }

    fn bottleneck(&self) -> Option<Bottleneck> {
        self.report.finding.as_ref().map(|finding| finding.bottleneck)
    }

    /// Logs one warning for as long as records are stuck, unless the stack log has given it with the call's place.
    fn warn_of_stuck_record(&mut self) {
        let finding = self.report.finding.as_ref().filter(|finding| finding.has_stuck_record);
        self.stuck_findings = if finding.is_some() { self.stuck_findings + 1 } else { 0 };
        let is_due = self.stuck_findings == WARN_AFTER_SAMPLES && !self.stack_log.has_logged_current();
        if is_due && let Some(Finding { detail, .. }) = finding {
            logging::warn!(target: "cursus_consumer::stalled", "a record is stuck. {detail}");
        }
    }

    fn log_lasting_cause(&mut self) {
        let Some(Finding { bottleneck, detail, places, .. }) = &self.report.finding else { return };
        let is_due = self.unlogged_since.take_if(|since| since.elapsed() >= LOG_AFTER).is_some();
        if is_due {
            let name = bottleneck.name();
            let stack = main_place(places).map(|main| main.place.indented_stack()).unwrap_or_default();
            logging::info!(
                target: "cursus_consumer::reading",
                "the consumer has been behind for a minute, and its bottleneck is `{name}`. {detail}{stack}"
            );
        }
    }
}

fn report(samples: &[Sample], previous: Option<Bottleneck>, settings: &Settings) -> Report {
    let Some(latest) = samples.last() else { return Report::default() };
    let finding = decide(samples, previous).map(|decision| {
        let places = telling_places(&decision, latest);
        let detail = describe(&decision, samples, main_place(&places), settings);
        Finding { bottleneck: decision.bottleneck, detail, places, has_stuck_record: decision.stuck.is_some() }
    });
    let trend = match &finding {
        Some(_) => trend(samples),
        None if latest.is_behind() || latest.long_work.is_some() || latest.has_withheld_records => None,
        None if latest.partition_count == 0 => None,
        None => Some(Trend::KeepingUp),
    };
    Report {
        backlog: latest.backlog,
        finding,
        trend,
        arrival_rate: latest.arrival_rate,
        call_time: Totals::of(samples).call_time(),
        slots: latest.run.map(|run| run.concurrency),
    }
}

/// The places that explain a cause.
fn telling_places(decision: &Decision<'_>, latest: &Sample) -> Vec<PlaceShare> {
    // While the event loop is busy, every task is seen at an `await` that would be quick otherwise.
    let is_in_loop = latest.run.is_none() || decision.is_executor_busy;
    let places = if is_in_loop { &latest.profile.of_loop } else { &latest.profile.of_calls };
    match decision.bottleneck {
        Bottleneck::Waiting | Bottleneck::Paused | Bottleneck::Fetching | Bottleneck::RateLimit => Vec::new(),
        Bottleneck::Stuck if latest.run.is_none() => Vec::new(),
        // A thread that computes is seen wherever it releases the GIL, such as at a short read before the computation.
        Bottleneck::Cpu if decision.is_core_full && !decision.is_executor_busy => {
            places.iter().filter(|counted| counted.place.wait.is_some()).cloned().collect()
        }
        _ => places.clone(),
    }
}

fn main_place(places: &[PlaceShare]) -> Option<&PlaceShare> {
    places.first().filter(|first| first.wait_share.unwrap_or(first.share) >= MIN_MAIN_SHARE)
}

/// Compares what the late partitions deliver with what arrives there.
fn trend(samples: &[Sample]) -> Option<Trend> {
    let late = samples.iter().rev().find(|sample| sample.late_lag > 0)?;
    let arriving = late.late_arrival_rate?;
    let leaving = Totals::of(samples).late_rate()?;
    Some(if leaving > arriving * RATE_MARGIN {
        Trend::CatchingUp(late.late_lag as f64 / (leaving - arriving))
    } else if arriving > leaving * RATE_MARGIN {
        Trend::FallingBehind
    } else {
        Trend::NotCatchingUp
    })
}
