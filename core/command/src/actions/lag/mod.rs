//! Prints a group's lag, once or as a live table.

mod screen;
mod snapshot;
mod trend;
mod view;

use cursus_consumer::ErrorKind;
use tokio::time::{Duration, sleep};

use crate::arguments::Arguments;
use crate::clients::Clients;
use crate::failure::{Failure, Result};
use crate::output::{is_stdout_terminal, report, status::Outage};
use crate::service::{self, Source};
use snapshot::Snapshot;
use trend::{History, Trend};
use view::View;

const DEFAULT_INTERVAL: Duration = Duration::from_secs(2);

pub(super) async fn run(arguments: &Arguments, clients: &Clients<'_>) -> Result<()> {
    let sources = service::sources(arguments, clients).await?;
    let mut view = View::new(arguments);
    let mut snapshot = Snapshot::take(arguments, &sources).await?;
    view.show(&snapshot, None).await?;
    if !arguments.watch {
        return snapshot.check_complete();
    }
    // On a terminal, the next table erases this warning, so each title repeats it.
    if !snapshot.missing.is_empty() {
        report(&format!("warning: {}", service::describe_missing(&snapshot.missing)));
    }

    let mut history = History::default();
    history.add(snapshot.taken, snapshot.total() as f64);
    let count = arguments.count.unwrap_or(u64::MAX);
    for number in 2..=count {
        snapshot = next_snapshot(arguments, &sources).await?;
        history.add(snapshot.taken, snapshot.total() as f64);
        let trend = if !is_stdout_terminal() {
            // Scripts expect a rate in every table after the first, and nothing after the members.
            history.last_change()
        } else if snapshot.members == 0 {
            // No commit disturbs the trend, and nobody is catching up.
            history.trend().map(|trend| Trend { time_to_catch_up: None, ..trend })
        } else if history.is_settled() || number == count {
            history.trend()
        } else {
            None
        };
        view.show(&snapshot, trend).await?;
    }
    snapshot.check_complete()
}

/// Waits for the interval, and through any outage.
async fn next_snapshot(arguments: &Arguments, sources: &[Source]) -> Result<Snapshot> {
    let mut outage = Outage::default();
    loop {
        sleep(arguments.interval.unwrap_or(DEFAULT_INTERVAL)).await;
        match Snapshot::take(arguments, sources).await {
            Ok(snapshot) => {
                outage.end();
                return Ok(snapshot);
            }
            Err(Failure::Consumer(error)) if error.kind() == ErrorKind::TimedOut => outage.begin(error.message()),
            Err(failure) => return Err(failure),
        }
    }
}
