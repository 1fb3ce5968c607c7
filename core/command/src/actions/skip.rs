//! Moves a stopped group past one record.

use std::slice;

use cursus_consumer::{Commit, GroupDescription, TopicPartition};

use crate::arguments::{Arguments, RecordPosition};
use crate::clients::{Clients, GroupClient};
use crate::failure::Result;
use crate::output::report;
use crate::output::table::{Table, row};
use crate::positions::select;
use crate::reading::{Offsets, Scan};

pub(super) async fn run(arguments: &Arguments, clients: &Clients<'_>, record: RecordPosition) -> Result<()> {
    let group = clients.group(arguments.group.as_deref())?;
    let name = &group.name;
    group.topics(&arguments.topic).await?;
    let description = group.admin.describe_group(name, &arguments.topic).await?;
    let wanted = record.partition..=record.partition;
    let partition = select(&arguments.topic, description.partitions.keys(), slice::from_ref(&wanted))?.remove(0);
    check_stopped(name, &description)?;

    let offset = record.offset;
    let committed = description.partitions[&partition].committed;
    let resumes = committed.unwrap_or(0);
    if resumes > offset {
        return Err(format!("group {name} is already past offset {offset}: it resumes {partition} at {resumes}").into());
    }
    let earlier = count_earlier(arguments, clients, &partition, resumes, offset).await?;
    if earlier > 0 && !arguments.skip_earlier {
        let records = if earlier > 1 { "records" } else { "record" };
        let message = format!(
            "group {name} has {earlier} more uncommitted {records} of {partition} before offset {offset}, which would \
             be skipped too: process and commit up to that offset, or add --skip-earlier"
        );
        return Err(message.into());
    }

    let next = offset + 1;
    let outcome = if arguments.dry_run {
        format!("dry run: group {name} was not changed")
    } else {
        commit(arguments, clients, &group, &partition, next).await?;
        format!("group {name} resumes {partition} at {next}")
    };
    let mut table = Table::new(&["topic", "partition", "committed", "start", "skipped"]);
    table.push(row![partition.topic.as_str(), partition.partition, committed, next, earlier + 1]);
    table.print(arguments.format).await?;
    report(&outcome);
    Ok(())
}

fn check_stopped(name: &str, description: &GroupDescription) -> Result<()> {
    if description.members.is_empty() {
        return Ok(());
    }
    let members: Vec<_> = description.members.iter().map(|each| each.member.as_str()).collect();
    let remedy = "stop them first. A member that crashed stays until its session expires";
    Err(format!("group {name} has members ({}): {remedy}", members.join(", ")).into())
}

/// Checks that the record at `offset` exists, and counts the records from `start` up to it.
///
/// This reads them, because offsets may also belong to transaction markers, or to aborted or compacted records.
async fn count_earlier(
    arguments: &Arguments,
    clients: &Clients<'_>,
    partition: &TopicPartition,
    start: u64,
    offset: u64,
) -> Result<usize> {
    let timeout = arguments.timeout;
    let consumer = clients.inspector()?;
    let begin = consumer.begin_offsets(slice::from_ref(partition), Some(timeout)).await?[partition];
    let end = consumer.end_offsets(slice::from_ref(partition), Some(timeout)).await?[partition];
    if !(begin..end).contains(&offset) {
        let extent = if begin < end { format!("use {begin} to {}", end - 1) } else { "it is empty".to_owned() };
        return Err(format!("offset {offset} is outside the log of {partition}: {extent}").into());
    }

    let scan = Scan::start(clients, Offsets::from([(partition.clone(), start.max(begin))]), timeout).await?;
    let mut earlier = 0;
    let mut reached = None;
    while reached.is_none()
        && let Some(batch) = scan.next().await?
    {
        earlier += batch.iter().take_while(|record| record.offset() < offset).count();
        reached = batch.iter().map(|record| record.offset()).find(|found| *found >= offset);
    }
    scan.consumer.close(None).await;
    if reached == Some(offset) {
        return Ok(earlier);
    }
    let message = format!(
        "{partition} has no record at offset {offset}, which is a transaction marker, or was aborted or compacted: \
         --from {}:{offset} --count 1 -J shows the next record",
        partition.partition
    );
    Err(message.into())
}

/// Joins the group, because only a member can commit, then commits and leaves.
async fn commit(
    arguments: &Arguments,
    clients: &Clients<'_>,
    group: &GroupClient,
    partition: &TopicPartition,
    offset: u64,
) -> Result<()> {
    // A service's settings could otherwise convert the group, or commit the end offsets of its other partitions.
    let mut configuration = clients.configuration(arguments.group.as_deref())?;
    configuration.set("group_protocol", "auto");
    configuration.set("auto_offset_reset", "earliest");
    configuration.set("require_existing_group", true);
    configuration.remove("topic_glob");

    let topics = group.topics("").await?;
    let member = clients.consumer(configuration)?;
    if topics.len() > 1 {
        member.subscribe(topics)?;
    }
    member.start(Some(arguments.timeout)).await?;
    let name = &group.name;
    let description = group.admin.describe_group(name, &arguments.topic).await?;
    if description.members.len() > 1 {
        return Err(format!("another member has joined group {name}, so nothing was skipped: stop it first").into());
    }
    member.seek(partition, offset)?;
    let offsets = Offsets::from([(partition.clone(), offset)]);
    member.commit(Commit::Offsets(&offsets), Some(arguments.timeout)).await?;
    member.close(None).await;
    Ok(())
}
