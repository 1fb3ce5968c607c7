//! Requests for a topic's metadata and watermarks. Watermarks come from the leaders, because followers lag.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use cursus_wire::command::{Isolation, ListOffsets};
use cursus_wire::reply::Bounds;
use cursus_wire::{Group, Member, Topic};
use futures_util::future::{join_all, try_join_all};
use tokio::time::Instant;

use crate::address::Address;
use crate::protocol::{Negotiator, Prober};
use crate::transport::{ConnectionPool, RequestError, quorum};

/// The most requests for single partitions that one lookup has in flight to a broker.
const PIPELINE_DEPTH: usize = 256;

/// Looks up one topic's partition leaders and watermarks. It has no cache: each lookup requests the current leaders.
#[derive(Clone)]
pub(crate) struct LogClient {
    pub(crate) pool: Arc<ConnectionPool>,
    pub(crate) topic: Topic,
    pub(crate) isolation: Isolation,
    /// The member id for probes (single-record fetches). The broker requires one but does not check it.
    pub(crate) member: Member,
    /// A throwaway group that never commits. Probes (single-record fetches) name it so that no committed offset
    /// overrides the offset they request.
    pub(crate) scratch_group: Group,
    pub(crate) negotiator: Arc<Negotiator>,
}

/// A partition's start and end offsets, and the leader that reported them.
#[derive(Debug, Clone)]
pub(crate) struct Watermarks {
    pub(crate) leader: Address,
    pub(crate) bounds: Bounds,
}

/// A METADATA response with resolved addresses.
#[derive(Debug, Clone)]
pub(crate) struct MetadataSnapshot {
    pub(crate) leaders: Vec<Option<Address>>,
    /// The leader epochs, or zeros if the broker reports none.
    pub(crate) epochs: Vec<u64>,
}

impl MetadataSnapshot {
    pub(crate) fn new(reply: &cursus_wire::reply::Metadata, leaders: Vec<Option<Address>>) -> Self {
        let mut epochs = reply.epochs.clone();
        epochs.resize(reply.leaders.len(), 0);
        Self { leaders, epochs }
    }

    pub(super) fn is_from_cluster(&self) -> bool {
        self.epochs.iter().any(|epoch| *epoch > 0)
    }
}

/// A failed metadata request and its start time. The start time matters because a slow response may describe the
/// cluster as it was when the request was sent.
#[derive(Debug)]
pub(crate) struct MetadataError {
    pub(crate) requested: Instant,
    pub(crate) error: RequestError,
}

impl From<MetadataError> for RequestError {
    fn from(failure: MetadataError) -> Self {
        failure.error
    }
}

impl LogClient {
    pub(crate) async fn metadata(&self) -> Result<MetadataSnapshot, MetadataError> {
        let requested = Instant::now();
        let (metadata, _) = self.first_metadata().await.map_err(|error| MetadataError { requested, error })?;
        Ok(metadata)
    }

    /// Returns the metadata of the first broker that responds, and that broker.
    pub(super) async fn first_metadata(&self) -> Result<(MetadataSnapshot, Address), RequestError> {
        let (reply, source) = quorum::describe_topic(&self.pool, &self.topic).await?;
        let leaders = self.pool.locate_leaders(&reply, &source).await?;
        let metadata = MetadataSnapshot::new(&reply, leaders);

        self.pool.add_brokers(metadata.leaders.iter().flatten());
        if metadata.is_from_cluster() {
            let leaders = metadata.leaders.iter().flatten().cloned().collect();
            Box::pin(quorum::learn_cluster(&self.pool, &source, leaders)).await;
        }
        Ok((metadata, source))
    }

    /// Returns the partitions' watermarks, checked so that they are safe to start from or to commit. Partitions that do
    /// not exist are omitted.
    pub(crate) async fn watermarks(
        &self,
        partitions: &BTreeSet<u32>,
    ) -> Result<BTreeMap<u32, Watermarks>, RequestError> {
        let metadata = self.confirmed_metadata().await?;
        let (logs, problem) = self.verified(&metadata, partitions).await;
        match problem {
            Some(error) => Err(error),
            None => Ok(logs),
        }
    }

    /// Returns the watermarks that were confirmed as safe to start from or to commit, by partition. The error is set if
    /// the lookup or the check failed for any partition.
    pub(crate) async fn verified(
        &self,
        metadata: &MetadataSnapshot,
        partitions: &BTreeSet<u32>,
    ) -> (BTreeMap<u32, Watermarks>, Option<RequestError>) {
        let (reported, mut problem) = self.unverified(metadata, partitions).await;
        let mut by_leader: BTreeMap<Address, Vec<Bounds>> = BTreeMap::new();
        for Watermarks { leader, bounds } in reported.into_values() {
            by_leader.entry(leader).or_default().push(bounds);
        }

        let protocol = self.negotiator.protocol();
        let checks = by_leader.iter().map(|(leader, bounds)| protocol.verify_bounds(self.prober(leader), bounds));
        let mut logs = BTreeMap::new();
        for (verified, leader) in join_all(checks).await.into_iter().zip(by_leader.keys()) {
            for result in verified {
                match result {
                    Ok(bounds) => {
                        logs.insert(bounds.partition, Watermarks { leader: leader.clone(), bounds });
                    }
                    Err(error) => problem = Some(error),
                }
            }
        }
        (logs, problem)
    }

    /// Like [`verified`](Self::verified), but trusts the leaders' responses, in which a partition that is still
    /// recovering after a restart may appear empty.
    pub(crate) async fn unverified(
        &self,
        metadata: &MetadataSnapshot,
        partitions: &BTreeSet<u32>,
    ) -> (BTreeMap<u32, Watermarks>, Option<RequestError>) {
        self.unverified_with(metadata, partitions, &|_, _| ()).await
    }

    /// Like [`unverified`](Self::unverified), and also passes each partition's bounds to `on_bounds` as soon as its leader
    /// has responded.
    pub(super) async fn unverified_with(
        &self,
        metadata: &MetadataSnapshot,
        partitions: &BTreeSet<u32>,
        on_bounds: &(dyn Fn(&Address, &Bounds) + Sync),
    ) -> (BTreeMap<u32, Watermarks>, Option<RequestError>) {
        let mut problem = None;
        let mut by_leader: BTreeMap<&Address, BTreeSet<u32>> = BTreeMap::new();
        for partition in partitions {
            match metadata.leaders.get(*partition as usize) {
                Some(Some(leader)) => {
                    by_leader.entry(leader).or_default().insert(*partition);
                }
                Some(None) => {
                    problem = Some(RequestError::Unsent(format!("no broker leads {}-{partition}", self.topic)));
                }
                None => {}
            }
        }

        let requests = by_leader.into_iter().map(|(leader, wanted)| async move {
            let results = self.list_offsets(leader, &wanted).await;
            for bounds in results.iter().flatten() {
                on_bounds(leader, bounds);
            }
            (leader, results)
        });
        let mut logs = BTreeMap::new();
        for (leader, results) in join_all(requests).await {
            for result in results {
                match result {
                    Ok(bounds) => {
                        logs.insert(bounds.partition, Watermarks { leader: leader.clone(), bounds });
                    }
                    Err(error) => problem = Some(error),
                }
            }
        }
        (logs, problem)
    }

    /// Returns the bounds that one broker reports for the `wanted` partitions, and the errors of its failed requests.
    pub(crate) async fn list_offsets(
        &self,
        leader: &Address,
        wanted: &BTreeSet<u32>,
    ) -> Vec<Result<Bounds, RequestError>> {
        let request =
            async |partition| self.pool.call(leader, &ListOffsets { topic: self.topic.clone(), partition }, None).await;
        let only = if wanted.len() == 1 { wanted.first().copied() } else { None };
        let mut responses = vec![request(only).await];

        // A broker refuses to list a whole topic while any of its copies recovers, even one that it does not lead.
        if only.is_none()
            && matches!(&responses[0], Err(RequestError::Broker(error)) if error.is_partition_recovering())
        {
            responses.clear();
            for chunk in Vec::from_iter(wanted).chunks(PIPELINE_DEPTH) {
                responses.extend(join_all(chunk.iter().map(|partition| request(Some(**partition)))).await);
            }
        }

        let mut results = Vec::new();
        for response in responses {
            match response {
                Ok(reply) => {
                    let reported = reply.partitions.into_iter().filter(|bounds| wanted.contains(&bounds.partition));
                    results.extend(reported.map(Ok));
                }
                // Callers treat this like an unreachable leader, which does not delay the other partitions.
                Err(RequestError::Broker(error)) if error.is_partition_recovering() => {
                    results.push(Err(RequestError::Unsent(error.to_string())));
                }
                Err(error) => results.push(Err(error)),
            }
        }
        results
    }

    /// Whether these ranges, by partition, are proven to hold no record that is still retained.
    pub(crate) async fn are_gaps(&self, ranges: &BTreeMap<u32, Range<u64>>) -> Result<bool, RequestError> {
        let metadata = self.metadata().await?;
        let (logs, _) = self.unverified(&metadata, &ranges.keys().copied().collect()).await;
        let protocol = self.negotiator.protocol();
        let checks = ranges.iter().map(async |(partition, range)| {
            let Some(Watermarks { leader, bounds }) = logs.get(partition) else { return Ok(false) };
            let end = protocol.gap_end(self.prober(leader), *partition, range.start.max(bounds.earliest)).await?;
            Ok::<_, RequestError>(end >= range.end)
        });
        Ok(try_join_all(checks).await?.into_iter().all(|is_gap| is_gap))
    }

    /// The end offset under the configured isolation level.
    pub(crate) fn end(&self, bounds: &Bounds) -> u64 {
        match self.isolation {
            Isolation::ReadCommitted => bounds.latest,
            Isolation::ReadUncommitted => bounds.log_end,
        }
    }

    /// Returns a helper that sends single-record fetches to the partitions that this broker leads.
    pub(crate) fn prober<'a>(&'a self, leader: &'a Address) -> Prober<'a> {
        let Self { pool, topic, isolation, member, scratch_group, .. } = self;
        Prober { pool, leader, topic, isolation: *isolation, member, group: scratch_group }
    }
}
