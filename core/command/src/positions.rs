//! Resolves `--partition`, `--from` and `--group` to offsets.

use std::collections::{BTreeMap, VecDeque};
use std::ops::RangeInclusive;
use std::time::Duration;

use cursus_consumer::{Consumer, Topic, TopicPartition};

use crate::arguments::{Arguments, Position};
use crate::clients::{Clients, GroupClient};
use crate::failure::Result;
use crate::reading::{Offsets, Scan};

/// Returns those of a topic's partitions whose numbers are in `ranges`, or all of them if `ranges` is empty.
pub(crate) fn select<'a>(
    topic: &str,
    partitions: impl ExactSizeIterator<Item = &'a TopicPartition>,
    ranges: &[RangeInclusive<u128>],
) -> Result<Vec<TopicPartition>> {
    let count = partitions.len() as u128;
    if let Some(range) = ranges.iter().find(|range| *range.end() >= count) {
        let last = count.saturating_sub(1);
        return Err(format!("there is no partition {}: topic {topic} has partitions 0 to {last}", range.end()).into());
    }
    let is_selected = |number: u128| ranges.is_empty() || ranges.iter().any(|range| range.contains(&number));
    Ok(partitions.filter(|each| is_selected(each.partition.into())).cloned().collect())
}

/// Returns the offset at which to start reading each selected partition.
pub(crate) async fn start_offsets(
    arguments: &Arguments,
    clients: &Clients<'_>,
    consumer: &Consumer,
    position: &Position,
) -> Result<Offsets> {
    let timeout = Some(arguments.timeout);
    let all = consumer.partitions_for(&Topic::new(&arguments.topic)?, timeout).await?;
    let partitions = select(&arguments.topic, all.iter(), &arguments.partitions)?;
    let begins = consumer.begin_offsets(&partitions, timeout).await?;
    let ends = consumer.end_offsets(&partitions, timeout);
    match position {
        Position::Earliest => Ok(begins),
        Position::Latest | Position::Tail(0) => Ok(ends.await?),
        Position::Tail(count) => tail_offsets(clients, &begins, ends.await?, *count, arguments.timeout).await,
        Position::Offset(offset) => Ok(clamped_offsets(*offset, &begins, &ends.await?)),
        Position::PerPartition(offsets) => checked_offsets(offsets, &begins, ends.await?),
    }
}

/// Returns the group's committed offsets of the partitions in `begins`. One without a commit starts at its first record.
pub(crate) async fn group_offsets(group: &GroupClient, topic: &str, begins: Offsets) -> Result<Offsets> {
    let committed = group.admin.committed(&group.name, topic).await?;
    let mut offsets = begins;
    for (partition, offset) in &mut offsets {
        if let Some(&Some(found @ 1..)) = committed.get(partition.partition as usize) {
            *offset = found;
        }
    }
    Ok(offsets)
}

fn clamped_offsets(offset: u64, begins: &Offsets, ends: &Offsets) -> Offsets {
    ends.iter().map(|(partition, end)| (partition.clone(), offset.max(begins[partition]).min(*end))).collect()
}

fn checked_offsets(offsets: &BTreeMap<u128, u64>, begins: &Offsets, ends: Offsets) -> Result<Offsets> {
    let mut starts = Offsets::new();
    for (partition, end) in ends {
        let begin = begins[&partition];
        let offset = offsets[&u128::from(partition.partition)];
        if !(begin..=end).contains(&offset) {
            return Err(format!("offset {offset} is outside the log of {partition}: use {begin} to {end}").into());
        }
        starts.insert(partition, offset);
    }
    Ok(starts)
}

/// Returns the offset at which the last `count` records of each partition start.
///
/// Transaction markers, aborted records and compaction leave gaps between offsets, so `end - count` may be too high.
/// This reads ever larger ranges at the end of each log, until it has found `count` records or the start of the log.
async fn tail_offsets(
    clients: &Clients<'_>,
    begins: &Offsets,
    mut ends: Offsets,
    count: u64,
    timeout: Duration,
) -> Result<Offsets> {
    let mut starts = Offsets::new();
    let mut window = count.saturating_mul(2);
    while !ends.is_empty() {
        let lows = ends.iter().map(|(each, end)| (each.clone(), end.saturating_sub(window).max(begins[each])));
        let lows: Offsets = lows.collect();
        let scan = Scan::start(clients, lows.clone(), timeout).await?;
        for (partition, offsets) in last_offsets(&scan, &ends, count).await? {
            let is_complete = offsets.len() as u64 == count || lows[&partition] == begins[&partition];
            if is_complete && let Some(end) = ends.remove(&partition) {
                starts.insert(partition, offsets.front().copied().unwrap_or(end));
            }
        }
        window = window.saturating_mul(8);
    }
    Ok(starts)
}

/// Returns the offsets of the last `count` records that a scan finds below each end.
async fn last_offsets(scan: &Scan, ends: &Offsets, count: u64) -> Result<BTreeMap<TopicPartition, VecDeque<u64>>> {
    let mut found: BTreeMap<_, _> = ends.keys().map(|partition| (partition.clone(), VecDeque::new())).collect();
    while let Some(batch) = scan.next().await? {
        for record in batch.iter().filter(|record| record.offset() < ends[record.partition()]) {
            let Some(offsets) = found.get_mut(record.partition()) else { continue };
            if offsets.len() as u64 == count {
                offsets.pop_front();
            }
            offsets.push_back(record.offset());
        }
    }
    Ok(found)
}
