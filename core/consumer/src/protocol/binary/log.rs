//! Questions about a partition's log that LIST_OFFSETS alone does not answer in Wire v2.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use cursus_wire::command::{BrowseMessages, Help, Isolation, ListOffsets};
use cursus_wire::reply::{Bounds, BrowsePage};
use cursus_wire::{Meaning, Request};
use futures_util::future::join_all;

use crate::brokers::{CallError, Link, is_passing};
use crate::protocol::prober::{Probe, Prober, filter_partitions};

/// How many requests are in flight at once if their responses normally hold no record.
const PIPELINE_DEPTH: usize = 256;

/// Without BROWSE_MESSAGES, how many empty pages are fetched before the rest of a range is reported as lag.
const MAX_EMPTY_PAGES: u64 = 16;

/// LIST_OFFSETS misleads in two ways: a recovering partition appears empty, and `latest` may be inside an open transaction.
pub(super) async fn verify_bounds(prober: Prober<'_>, reported: &[Bounds]) -> Vec<Result<Bounds, CallError>> {
    let needs_stable_end = prober.isolation == Isolation::ReadCommitted;
    if !needs_stable_end && reported.iter().all(|bounds| bounds.log_end > 0) {
        return reported.iter().copied().map(Ok).collect();
    }
    let link = &prober.connect();
    let browses = &if needs_stable_end { can_browse(link).await } else { Ok(false) };
    let verify = |bounds: Bounds| async move {
        let bounds = if bounds.log_end == 0 { verify_empty(prober, link, bounds.partition).await? } else { bounds };
        if browses.clone()? && bounds.latest > 0 { with_stable_end(prober, link, bounds).await } else { Ok(bounds) }
    };
    let mut verified = Vec::new();
    for chunk in reported.chunks(PIPELINE_DEPTH) {
        verified.extend(join_all(chunk.iter().copied().map(verify)).await);
    }
    verified
}

/// Lowers `latest` to the last stable offset, so that a consumer that starts there receives whole transactions.
async fn with_stable_end(prober: Prober<'_>, link: &Link, bounds: Bounds) -> Result<Bounds, CallError> {
    match browse(prober, link, bounds.partition, bounds.latest..bounds.latest).await {
        Ok(page) => Ok(Bounds { latest: page.readable_end_offset.max(bounds.earliest).min(bounds.latest), ..bounds }),
        Err(CallError::Refused(error)) if !is_passing(&error.meaning()) => Ok(bounds),
        Err(error) => Err(CallError::Unsent(error.to_string())),
    }
}

/// Only a fetch tells an empty partition from a recovering one.
async fn verify_empty(prober: Prober<'_>, link: &Link, partition: u32) -> Result<Bounds, CallError> {
    let not_ready = |cause: &str| {
        CallError::Unsent(format!("the offsets of {}-{partition} are not available yet: {cause}", prober.topic))
    };
    // In an empty log only a `read_committed` fetch is known to succeed.
    let prober = Prober { isolation: Isolation::ReadCommitted, ..prober };
    let has_records = match prober.fetch(link, partition, 0).await {
        Ok(probe) => probe != Probe::Empty,
        // Credentials that cannot fetch cannot replay the log either.
        Err(CallError::Refused(error)) if error.meaning() == Meaning::Unauthorized => false,
        Err(error) => return Err(not_ready(&error.to_string())),
    };
    // The partition serves fetches, so it has recovered by now.
    let request = ListOffsets { topic: prober.topic.clone(), partition: Some(partition) };
    let reply = link.call(&request, Duration::ZERO).await?;
    let is_plausible = |bounds: &Bounds| bounds.partition == partition && (bounds.log_end > 0 || !has_records);
    reply.partitions.into_iter().find(is_plausible).ok_or_else(|| not_ready("the partition is recovering"))
}

/// An empty fetch may be a page of aborted records with visible ones after it. BROWSE_MESSAGES scans the whole range.
pub(super) async fn without_visible_records(
    prober: Prober<'_>,
    ranges: &BTreeMap<u32, Range<u64>>,
) -> Result<Vec<u32>, CallError> {
    let link = &prober.connect();
    if prober.isolation == Isolation::ReadCommitted && can_browse(link).await? {
        filter_partitions(ranges, |partition, range| is_empty_by_browse(prober, link, partition, range)).await
    } else {
        filter_partitions(ranges, |partition, range| is_empty_by_fetch(prober, link, partition, range)).await
    }
}

/// A broker closes the connection on a command id that it does not know.
async fn can_browse(link: &Link) -> Result<bool, CallError> {
    match link.call(&Help {}, Duration::ZERO).await {
        Ok(capabilities) => Ok(capabilities.commands.iter().any(|command| command == BrowseMessages::NAME)),
        Err(CallError::Refused(error)) if !is_passing(&error.meaning()) => Ok(false),
        Err(error) => Err(error),
    }
}

async fn browse(prober: Prober<'_>, link: &Link, partition: u32, range: Range<u64>) -> Result<BrowsePage, CallError> {
    let request = BrowseMessages {
        topic: prober.topic.clone(),
        partition,
        from_offset: range.start,
        to_offset: Some(range.end),
        max_records: Some(1),
        // Every record exceeds one byte, so the broker reports the first one as an error instead of sending it.
        max_bytes: Some(1),
    };
    link.call(&request, Duration::ZERO).await
}

async fn is_empty_by_browse(
    prober: Prober<'_>,
    link: &Link,
    partition: u32,
    range: Range<u64>,
) -> Result<bool, CallError> {
    match browse(prober, link, partition, range.clone()).await {
        Ok(page) => Ok(!page.has_more),
        Err(CallError::Refused(error)) if error.code == "record_too_large" => Ok(false),
        Err(CallError::Refused(_)) => is_empty_by_fetch(prober, link, partition, range).await,
        Err(error) => Err(error),
    }
}

/// Each filtered page advances the cursor by at least one offset.
async fn is_empty_by_fetch(
    prober: Prober<'_>,
    link: &Link,
    partition: u32,
    range: Range<u64>,
) -> Result<bool, CallError> {
    let length = range.end - range.start;
    for _ in 0..length.min(MAX_EMPTY_PAGES) {
        match prober.fetch(link, partition, range.start).await? {
            Probe::Empty => {}
            probe => return Ok(!probe.is_before(range.end)),
        }
    }
    Ok(length <= MAX_EMPTY_PAGES)
}
