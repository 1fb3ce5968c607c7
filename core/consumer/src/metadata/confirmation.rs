//! Confirms a topic's leaders with several brokers. For about a second, a restarted broker names former leaders and serves
//! its outdated copies of their logs. Only the higher leader epochs of the other brokers give that away.

use std::collections::BTreeSet;

use cursus_wire::{command::ListCluster, extended::DetailedMetadata};
use futures_util::{StreamExt, stream::FuturesUnordered};
use tokio::time::{Duration, Instant, timeout_at};

use super::client::{LogClient, MetadataSnapshot};
use crate::{address::Address, transport::RequestError};

/// How many further addresses are asked. One may be another name of the first broker, and one may be down.
const WITNESSES: usize = 3;

/// How long to wait for the other witnesses once one has responded.
const GRACE: Duration = Duration::from_millis(250);

impl LogClient {
    /// Returns the leaders with the highest epochs that the reachable brokers know. Use it before believing a log's end.
    pub(crate) async fn confirmed_metadata(&self) -> Result<MetadataSnapshot, RequestError> {
        let (mut newest, source) = self.first_metadata().await?;
        let witnesses = self.witnesses(&newest, &source).await;
        let mut responses = FuturesUnordered::from_iter(witnesses.iter().map(|broker| self.metadata_from(broker)));
        // This leaves time to repeat a request whose connection is half-open.
        let mut deadline = Instant::now() + self.pool.hedge_delay() + GRACE;
        while let Ok(Some(response)) = timeout_at(deadline, responses.next()).await {
            if let Ok(metadata) = response {
                newest.merge(metadata);
                deadline = deadline.min(Instant::now() + GRACE);
            }
        }
        self.pool.add_brokers(newest.leaders.iter().flatten());
        Ok(newest)
    }

    pub(crate) async fn confirmed_leader(&self, partition: u32) -> Result<Address, RequestError> {
        let leader = self.confirmed_metadata().await?.leaders.into_iter().nth(partition as usize).flatten();
        leader.ok_or_else(|| RequestError::Unsent(format!("no broker leads {}-{partition}", self.topic)))
    }

    /// Chooses the brokers with which to check the `metadata` that came from `source`.
    async fn witnesses(&self, metadata: &MetadataSnapshot, source: &Address) -> Vec<Address> {
        let mut named: BTreeSet<_> = metadata.leaders.iter().flatten().cloned().collect();
        // METADATA names only leaders, which may be too few. Listing the others fails without the admin permission.
        let mut spare = if named.len() < WITNESSES { self.pool.brokers() } else { Vec::new() };
        spare.retain(|broker| !named.contains(broker));
        let is_cluster = metadata.epochs.iter().any(|epoch| *epoch > 0);
        if is_cluster
            && named.len() + spare.len() < WITNESSES
            && let Ok(cluster) = self.pool.call(source, &ListCluster {}, None).await
        {
            let listed = cluster.brokers.iter().filter_map(|broker| broker.client_addr.parse().ok());
            named.extend(listed.map(|broker| self.pool.routes().locate(broker, source)));
            spare.clear();
        }
        named.into_iter().chain(spare).filter(|broker| broker != source).take(WITNESSES).collect()
    }

    async fn metadata_from(&self, broker: &Address) -> Result<MetadataSnapshot, RequestError> {
        let reply = self.pool.call(broker, &DetailedMetadata { topic: self.topic.clone() }, None).await?;
        Ok(MetadataSnapshot::new(&reply, self.pool.locate_leaders(&reply.metadata, broker).await?))
    }
}

impl MetadataSnapshot {
    /// Adopts the leaders with higher epochs, and the partitions that only `other` has.
    fn merge(&mut self, other: Self) {
        for (number, (leader, epoch)) in other.leaders.into_iter().zip(other.epochs).enumerate() {
            if number == self.leaders.len() {
                self.leaders.push(leader);
                self.epochs.push(epoch);
            } else if epoch > self.epochs[number] {
                (self.leaders[number], self.epochs[number]) = (leader, epoch);
            }
        }
    }
}
