//! Wire v2 lookups for which LIST_OFFSETS is not enough: a log's identity, its reliable bounds, and whether an offset
//! range has records to deliver.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use cursus_nonpoison::Mutex;
use cursus_wire::command::{BrowseMessages, Describe, Help, Isolation, ListOffsets};
use cursus_wire::reply::{Bounds, BrowsePage, TopicDefinition};
use cursus_wire::{Meaning, Request, Topic};
use futures_util::future::join_all;

use crate::address::Address;
use crate::protocol::prober::{Probe, Prober, RangeSearch};
use crate::transport::{Connection, ConnectionPool, ProbeConnection, ProbeKind, Purpose, RequestError, is_retryable};
use crate::types::TopicPartition;

/// How many requests are in flight at once if their responses normally hold no record.
const PIPELINE_DEPTH: usize = 256;

/// On a broker without BROWSE_MESSAGES, how many empty fetches are made before the rest of an offset range is assumed
/// to have records, and so counts as lag.
const MAX_EMPTY_PAGES: u64 = 16;

/// The most offsets that one request makes the broker scan for a gap, because commits may wait behind it.
const GAP_PAGE: u64 = 10_000;

/// The brokers that are known to have BROWSE_MESSAGES.
#[derive(Default)]
pub(super) struct Browsers(Mutex<BTreeSet<Address>>);

/// Returns `None` if the brokers do not let this client ask. The fetches report a missing permission themselves.
pub(super) async fn topic_definition(
    pool: &ConnectionPool,
    topic: &Topic,
) -> Result<Option<TopicDefinition>, RequestError> {
    match pool.call_any(&Describe { topic: topic.clone() }).await {
        Ok((description, _)) => Ok(description.definition),
        Err(RequestError::Broker(error))
            if matches!(error.meaning(), Meaning::Unauthorized | Meaning::Unauthenticated | Meaning::Unsupported) =>
        {
            Ok(None)
        }
        Err(error) => Err(error),
    }
}

/// Corrects the bounds that LIST_OFFSETS reported, which can be wrong in two ways: `latest` may be inside an open
/// transaction, and brokers from before 2027 report a partition that is still recovering as empty.
pub(super) async fn verify_bounds(prober: Prober<'_>, reported: &[Bounds]) -> Vec<Result<Bounds, RequestError>> {
    let browser = &connect_to_browse(prober).await;
    let verify = |bounds: Bounds| async move {
        let browser = browser.clone()?;
        let bounds = if bounds.log_end == 0 { verify_empty(prober, bounds.partition).await? } else { bounds };
        match browser {
            Some(connection) if bounds.latest > 0 => with_stable_end(prober, &connection, bounds).await,
            _ => Ok(bounds),
        }
    };

    let mut verified = Vec::new();
    for chunk in reported.chunks(PIPELINE_DEPTH) {
        verified.extend(join_all(chunk.iter().copied().map(verify)).await);
    }
    verified
}

/// Lowers `latest` to the last stable offset, so that a consumer that starts there receives whole transactions.
async fn with_stable_end(prober: Prober<'_>, connection: &Connection, bounds: Bounds) -> Result<Bounds, RequestError> {
    match browse(prober, connection, bounds.partition, bounds.latest..bounds.latest).await {
        Ok(page) => {
            let latest = page.readable_end_offset.max(bounds.earliest).min(bounds.latest);
            Ok(Bounds { latest, ..bounds })
        }
        Err(RequestError::Broker(error)) if !is_retryable(&error.meaning()) => Ok(bounds),
        Err(error) => Err(RequestError::Unsent(error.to_string())),
    }
}

/// Returns the real bounds of a partition that was reported as empty. It fetches first, because only a fetch
/// distinguishes an empty partition from one that is still recovering.
async fn verify_empty(prober: Prober<'_>, partition: u32) -> Result<Bounds, RequestError> {
    let shared = prober.pool.probe(prober.leader, ProbeKind::EmptyLog, &[]).await?;
    let result = fetch_then_list(prober, &shared, partition).await;
    let has_records = result.as_ref().is_ok_and(|bounds| bounds.log_end > 0);
    // Once a check has found a record, later fetches on this connection start after it, and prove nothing.
    if !has_records && shared.has_served(&TopicPartition::new(prober.topic.clone(), partition)) {
        let unused = prober.connect(&[partition]).await?;
        return fetch_then_list(prober, &unused, partition).await;
    }
    result
}

async fn fetch_then_list(
    prober: Prober<'_>,
    connection: &ProbeConnection,
    partition: u32,
) -> Result<Bounds, RequestError> {
    let not_ready = |cause: &str| {
        RequestError::Unsent(format!("the offsets of {}-{partition} are not available yet: {cause}", prober.topic))
    };
    // Use `read_committed`, the only isolation level at which a fetch from an empty log is known to succeed.
    let prober = Prober { isolation: Isolation::ReadCommitted, ..prober };
    let has_records = match prober.fetch(connection, partition, 0).await {
        Ok(probe) => probe != Probe::Empty,
        // The client is not authorized to fetch, so accept the bounds that LIST_OFFSETS reports. A wrong start at
        // offset 0 does no harm here, because this client cannot read the records anyway.
        Err(RequestError::Broker(error)) if error.meaning() == Meaning::Unauthorized => false,
        Err(error) => return Err(not_ready(&error.to_string())),
    };
    if has_records {
        connection.mark_served(&[TopicPartition::new(prober.topic.clone(), partition)]);
    }

    // The partition serves fetches, so it has recovered by now: ask for its bounds again.
    let request = ListOffsets { topic: prober.topic.clone(), partition: Some(partition) };
    let reply = connection.call(&request, Duration::ZERO).await?;
    let is_plausible = |bounds: &Bounds| bounds.partition == partition && (bounds.log_end > 0 || !has_records);
    reply.partitions.into_iter().find(is_plausible).ok_or_else(|| not_ready("the partition is recovering"))
}

/// Finds the partitions whose offset range has no record that a fetch would deliver. One empty fetch does not prove
/// that, because it may have covered only aborted records with visible ones after them. BROWSE_MESSAGES scans the whole
/// range, so it is used if possible.
pub(super) async fn find_empty_ranges(prober: Prober<'_>, search: &mut RangeSearch) -> Result<(), RequestError> {
    if let Some(connection) = &connect_to_browse(prober).await? {
        return search.run(|partition, range| is_empty_by_browse(prober, connection, partition, range)).await;
    }
    let connection = &prober.connect(&search.partitions()).await?;
    search.run(|partition, range| is_empty_by_fetch(prober, connection, partition, range)).await
}

/// Browses from an offset up to the first record, the first open transaction or the end of the log. Records wait for the
/// result, so this uses the connection that is already open.
pub(super) async fn gap_end(
    prober: Prober<'_>,
    browsers: &Browsers,
    partition: u32,
    mut from: u64,
) -> Result<u64, RequestError> {
    if prober.isolation != Isolation::ReadCommitted {
        return Ok(from);
    }
    let connection = prober.pool.control(prober.leader, Purpose::General);
    if !browsers.0.lock().contains(prober.leader) {
        if !can_browse(&connection).await? {
            return Err(RequestError::Unsent(format!("{} does not support BROWSE_MESSAGES", prober.leader)));
        }
        browsers.0.lock().insert(prober.leader.clone());
    }

    loop {
        let to = from.saturating_add(GAP_PAGE);
        let end = match browse(prober, &connection, partition, from..to).await {
            Ok(page) if !page.has_more => page.readable_end_offset,
            Ok(_) => from,
            Err(RequestError::Broker(error)) if error.code == "record_too_large" => {
                error.field("offset").and_then(|offset| offset.parse().ok()).unwrap_or(from)
            }
            Err(error) => return Err(error),
        };
        if end != to || from == to {
            return Ok(end.clamp(from, to));
        }
        from = to;
    }
}

/// Returns the connection for BROWSE_MESSAGES, unless the broker lacks that command or it would hide uncommitted records
/// that the consumer reads.
async fn connect_to_browse(prober: Prober<'_>) -> Result<Option<Arc<ProbeConnection>>, RequestError> {
    if prober.isolation != Isolation::ReadCommitted {
        return Ok(None);
    }
    let connection = prober.pool.probe(prober.leader, ProbeKind::Browse, &[]).await?;
    if can_browse(&connection).await? { Ok(Some(connection)) } else { Ok(None) }
}

/// Whether the broker's HELP response lists BROWSE_MESSAGES. Just trying the command is unsafe, because a broker closes
/// the connection on a command id that it does not know.
async fn can_browse(connection: &Connection) -> Result<bool, RequestError> {
    match connection.call(&Help {}, Duration::ZERO).await {
        Ok(capabilities) => Ok(capabilities.commands.iter().any(|command| command == BrowseMessages::NAME)),
        Err(RequestError::Broker(error)) if !is_retryable(&error.meaning()) => Ok(false),
        Err(error) => Err(error),
    }
}

async fn browse(
    prober: Prober<'_>,
    connection: &Connection,
    partition: u32,
    range: Range<u64>,
) -> Result<BrowsePage, RequestError> {
    let request = BrowseMessages {
        topic: prober.topic.clone(),
        partition,
        from_offset: range.start,
        to_offset: Some(range.end),
        max_records: Some(1),
        // A limit of one byte avoids transferring a record: if the range has one, the broker reports it as too large
        // instead of sending it.
        max_bytes: Some(1),
    };
    connection.call(&request, Duration::ZERO).await
}

async fn is_empty_by_browse(
    prober: Prober<'_>,
    connection: &Connection,
    partition: u32,
    range: Range<u64>,
) -> Result<bool, RequestError> {
    match browse(prober, connection, partition, range.clone()).await {
        Ok(page) => Ok(!page.has_more),
        Err(RequestError::Broker(error)) if error.code == "record_too_large" => Ok(false),
        Err(RequestError::Broker(_)) => {
            let connection = prober.connect(&[partition]).await?;
            is_empty_by_fetch(prober, &connection, partition, range).await
        }
        Err(error) => Err(error),
    }
}

/// Checks by repeated fetches that a range has no visible record. Each empty fetch advances the connection's read
/// position by at least one offset, so as many empty fetches as the range has offsets prove it.
async fn is_empty_by_fetch(
    prober: Prober<'_>,
    connection: &Connection,
    partition: u32,
    range: Range<u64>,
) -> Result<bool, RequestError> {
    let length = range.end - range.start;
    for _ in 0..length.min(MAX_EMPTY_PAGES) {
        match prober.fetch(connection, partition, range.start).await? {
            Probe::Empty => {}
            probe => return Ok(!probe.is_before(range.end)),
        }
    }
    Ok(length <= MAX_EMPTY_PAGES)
}
