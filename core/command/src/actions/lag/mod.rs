//! Prints a group's lag, once or as a live table.

mod screen;
mod snapshot;
mod trend;
mod view;

use cursus_consumer::ErrorKind;
use tokio::time::{Duration, sleep};

use crate::arguments::Arguments;
use crate::clients::{Clients, GroupClient};
use crate::failure::{Failure, Result};
use crate::output::status::Outage;
use snapshot::Snapshot;
use trend::History;
use view::View;

const DEFAULT_INTERVAL: Duration = Duration::from_secs(2);

pub(super) async fn run(arguments: &Arguments, clients: &Clients<'_>) -> Result<()> {
    let group = clients.group(arguments.group.as_deref())?;
    let mut view = View::new(arguments);
    let first = Snapshot::take(arguments, &group).await?;
    view.show(&first, None).await?;
    if !arguments.watch {
        return Ok(());
    }

    let mut history = History::default();
    history.add(first.taken, first.total() as f64);
    let count = arguments.count.unwrap_or(u64::MAX);
    for number in 2..=count {
        let snapshot = next_snapshot(arguments, &group).await?;
        history.add(snapshot.taken, snapshot.total() as f64);
        // Without members, no commit disturbs the trend. A script that takes a few tables expects one in the last.
        let shows_trend = history.is_settled() || snapshot.members == 0 || number == count;
        let trend = if shows_trend { history.trend() } else { None };
        view.show(&snapshot, trend).await?;
    }
    Ok(())
}

/// Waits for the interval, and through any outage.
async fn next_snapshot(arguments: &Arguments, group: &GroupClient) -> Result<Snapshot> {
    let mut outage = Outage::default();
    loop {
        sleep(arguments.interval.unwrap_or(DEFAULT_INTERVAL)).await;
        match Snapshot::take(arguments, group).await {
            Ok(snapshot) => {
                outage.end();
                return Ok(snapshot);
            }
            Err(Failure::Consumer(error)) if error.kind() == ErrorKind::TimedOut => outage.begin(error.message()),
            Err(failure) => return Err(failure),
        }
    }
}
