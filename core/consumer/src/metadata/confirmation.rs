//! Confirms a topic's leaders with several brokers. Until it has caught up, a restarted broker names former leaders and
//! serves its outdated copies of their logs. Only the higher leader epochs of the other brokers give that away.

use cursus_wire::command::Metadata;

use super::client::{LogClient, MetadataSnapshot};
use crate::address::Address;
use crate::transport::{RequestError, quorum};

impl LogClient {
    /// Returns the leaders with the highest epochs that the reachable brokers know, and fails if the only one that
    /// answers has no quorum. Use it before believing a log's end.
    pub(crate) async fn confirmed_metadata(&self) -> Result<MetadataSnapshot, RequestError> {
        let (mut newest, source) = self.first_metadata().await?;
        if !newest.is_from_cluster() {
            return Ok(newest);
        }

        let request = Metadata { topic: self.topic.clone() };
        for (reply, witness) in Box::pin(quorum::ask_witnesses(&self.pool, &source, &request)).await? {
            let leaders = self.pool.locate_leaders(&reply, &witness).await?;
            newest.merge(MetadataSnapshot::new(&reply, leaders));
        }
        self.pool.add_brokers(newest.leaders.iter().flatten());
        Ok(newest)
    }

    pub(crate) async fn confirmed_leader(&self, partition: u32) -> Result<Address, RequestError> {
        let metadata = self.confirmed_metadata().await?;
        let leader = metadata.leaders.into_iter().nth(partition as usize).flatten();
        leader.ok_or_else(|| RequestError::Unsent(format!("no broker leads {}-{partition}", self.topic)))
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
                self.leaders[number] = leader;
                self.epochs[number] = epoch;
            }
        }
    }
}
