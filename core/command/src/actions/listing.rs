//! Lists topics, partitions and groups.

use crate::arguments::Arguments;
use crate::clients::Clients;
use crate::failure::Result;
use crate::output::table::{Table, row};

pub(super) async fn topics(arguments: &Arguments, clients: &Clients<'_>) -> Result<()> {
    let topics = clients.admin(None)?.topics().await?;
    let mut table = Table::new(&["topic", "partitions"]);
    for (topic, partitions) in topics {
        table.push(row![topic, partitions]);
    }
    table.print(arguments.format).await
}

pub(super) async fn partitions(arguments: &Arguments, clients: &Clients<'_>) -> Result<()> {
    let (partitions, problem) = clients.admin(None)?.partitions(&arguments.topic).await?;
    let mut table = Table::new(&["topic", "partition", "leader", "earliest", "latest"]);
    for (number, partition) in partitions.iter().enumerate() {
        let (earliest, latest) = partition.offsets.unzip();
        table.push(row![arguments.topic, number, partition.leader, earliest, latest]);
    }
    table.print(arguments.format).await?;
    match problem {
        Some(problem) => Err(format!("some offsets are missing: {problem}").into()),
        None => Ok(()),
    }
}

/// Prints all groups, or those that read the given topic.
pub(super) async fn groups(arguments: &Arguments, clients: &Clients<'_>) -> Result<()> {
    let listing = clients.admin(None)?.groups().await?;
    let mut table = Table::new(&["group", "topics", "members"]);
    for (name, group) in listing.groups {
        if arguments.topic.is_empty() || group.topics.contains(&arguments.topic) {
            table.push(row![name, group.topics, group.members]);
        }
    }
    table.print(arguments.format).await?;
    if listing.problems.is_empty() {
        return Ok(());
    }
    Err(format!("the list may be incomplete: {}", Vec::from_iter(listing.problems).join("; ")).into())
}
