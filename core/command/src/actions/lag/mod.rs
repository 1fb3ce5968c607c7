//! Prints a group's lag, once or as a live table.

mod snapshot;
mod view;

use cursus_consumer::ErrorKind;
use tokio::time::{Duration, sleep};

use crate::arguments::Arguments;
use crate::clients::{Clients, GroupClient};
use crate::failure::{Failure, Result};
use crate::output::status::Outage;
use snapshot::Snapshot;
use view::View;

const DEFAULT_INTERVAL: Duration = Duration::from_secs(2);

pub(super) async fn run(arguments: &Arguments, clients: &Clients<'_>) -> Result<()> {
    let group = clients.group(arguments.group.as_deref())?;
    let mut view = View::new(arguments);
    let mut previous = Snapshot::take(arguments, &group).await?;
    view.show(&previous, None).await?;
    if !arguments.watch {
        return Ok(());
    }

    let count = arguments.count.unwrap_or(u64::MAX);
    for _ in 2..=count {
        let snapshot = next_snapshot(arguments, &group).await?;
        let change = snapshot.total() as f64 - previous.total() as f64;
        let per_second = change / (snapshot.taken - previous.taken).as_secs_f64();
        view.show(&snapshot, Some(per_second)).await?;
        previous = snapshot;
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
