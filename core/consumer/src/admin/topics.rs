//! Lists topics and their partitions.

use std::collections::BTreeMap;

use cursus_wire::{Meaning, Topic};

use super::client::{Admin, name};
use crate::{error::Result, transport::quorum::list_topics};

/// A partition's leader and offsets.
#[derive(Debug, Clone)]
pub struct PartitionSummary {
    /// The leader's address, if there is a leader.
    pub leader: Option<String>,
    /// The first retained offset and the end offset, if the leader reported them.
    pub offsets: Option<(u64, u64)>,
}

impl Admin {
    /// Returns each topic's partition count, or `None` for a listed topic that the brokers do not describe.
    pub async fn topics(&self) -> Result<BTreeMap<String, Option<usize>>> {
        let mut topics = BTreeMap::new();
        for listed in self.retry("list the topics", || list_topics(&self.cx.pool)).await?.topics {
            let count = match Topic::new(&listed) {
                Ok(topic) => self.partition_count(&topic).await?,
                Err(_) => None,
            };
            topics.insert(listed, count);
        }
        Ok(topics)
    }

    async fn partition_count(&self, topic: &Topic) -> Result<Option<usize>> {
        let client = self.queries(None, topic);
        let count = || async {
            match client.partitions().await {
                Err(error) if error.means(&Meaning::TopicNotFound) || error.means(&Meaning::Unauthorized) => Ok(None),
                result => result.map(|partitions| Some(partitions.len())),
            }
        };
        self.retry(&format!("describe topic {topic}"), count).await
    }

    /// Returns a topic's partitions in order, and the reason if some offsets are missing.
    pub async fn partitions(&self, topic: &str) -> Result<(Vec<PartitionSummary>, Option<String>)> {
        let client = self.queries(None, &name(topic)?);
        let lookup = client.retry("the partitions", || client.logs.confirmed_metadata());
        let metadata = self.within(&format!("describe topic {topic}"), Box::pin(lookup)).await?;

        let numbers = (0..metadata.leaders.len() as u32).collect();
        let (logs, problem) = client.logs.verified(&metadata, &numbers).await;
        let partitions = metadata.leaders.iter().zip(0..).map(|(leader, number)| PartitionSummary {
            leader: leader.as_ref().map(ToString::to_string),
            offsets: logs.get(&number).map(|log| (log.bounds.earliest, client.logs.end(&log.bounds))),
        });
        Ok((partitions.collect(), problem.map(|problem| problem.to_string())))
    }
}
