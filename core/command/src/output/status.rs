//! Reports progress and outages on standard error.

use std::fmt::Display;

use console::Term;
use cursus_consumer::{Consumer, Statistics};
use indicatif::{HumanCount, ProgressBar, ProgressDrawTarget, ProgressStyle};
use tokio::time::{Duration, Instant};

use super::{is_stderr_terminal, report};

/// How long a failure must last to be reported as an outage, so that a quick reconnect is not.
const OUTAGE_SECONDS: f64 = 2.0;
const REFRESH_INTERVAL: Duration = Duration::from_millis(200);

pub(crate) fn time_of_day() -> impl Display {
    chrono::Local::now().format("%H:%M:%S")
}

/// Reports the start and the end of each outage once.
#[derive(Default)]
pub(crate) struct Outage {
    is_ongoing: bool,
}

impl Outage {
    pub(crate) fn begin(&mut self, cause: &str) {
        if !self.is_ongoing {
            report(&format!("{} outage, retrying: {cause}", time_of_day()));
        }
        self.is_ongoing = true;
    }

    pub(crate) fn end(&mut self) {
        if self.is_ongoing {
            report(&format!("{} recovered", time_of_day()));
        }
        self.is_ongoing = false;
    }
}

/// Watches a consumer for outages. On a terminal, it also shows a progress line until it is dropped.
pub(crate) struct Progress<'a> {
    consumer: &'a Consumer,
    topic: &'a str,
    outage: Outage,
    line: ProgressBar,
    refreshed: Instant,
}

impl<'a> Progress<'a> {
    pub(crate) fn new(consumer: &'a Consumer, topic: &'a str) -> Self {
        let style = ProgressStyle::with_template("{wide_msg}").expect("a valid template");
        let line = ProgressBar::hidden().with_style(style);
        if is_stderr_terminal() {
            // The default target shows nothing if TERM is unset.
            line.set_draw_target(ProgressDrawTarget::term_like(Box::new(Term::buffered_stderr())));
        }
        Self { consumer, topic, outage: Outage::default(), line, refreshed: Instant::now() }
    }

    /// Refreshes the status if that is due. `read` is the number of records so far.
    pub(crate) fn update(&mut self, read: u64) {
        if self.refreshed.elapsed() < REFRESH_INTERVAL {
            return;
        }
        self.refreshed = Instant::now();
        let statistics = self.consumer.statistics();
        match statistics.failing_seconds.zip(self.consumer.health().reason) {
            Some((seconds, reason)) if seconds >= OUTAGE_SECONDS => self.outage.begin(&reason),
            Some(_) => {}
            None => self.outage.end(),
        }
        self.line.set_message(self.describe(read, &statistics));
    }

    fn describe(&self, read: u64, statistics: &Statistics) -> String {
        let rate = read as f64 / self.line.elapsed().as_secs_f64();
        let mut line = format!("{}: {} records, {}/s", self.topic, HumanCount(read), HumanCount(rate.round() as u64));
        if self.consumer.settings().stop_at_end() {
            let lag = statistics.partitions.values().filter_map(|partition| partition.lag).sum();
            line += &format!(", {} remaining", HumanCount(lag));
        }
        if self.outage.is_ongoing
            && let Some(seconds) = statistics.failing_seconds
        {
            line += &format!(", failing for {seconds:.0} s");
        }
        line
    }
}
