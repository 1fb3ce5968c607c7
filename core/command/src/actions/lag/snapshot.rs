//! A group's committed offsets, lag and member count at one point in time.

use cursus_consumer::{PartitionDescription, TopicPartition};
use tokio::time::Instant;

use crate::arguments::Arguments;
use crate::failure::Result;
use crate::positions::select;
use crate::service::Source;

pub(super) struct Snapshot {
    pub(super) partitions: Vec<(TopicPartition, PartitionDescription)>,
    pub(super) members: usize,
    pub(super) taken: Instant,
}

impl Snapshot {
    pub(super) async fn take(arguments: &Arguments, sources: &[Source]) -> Result<Self> {
        let mut partitions = Vec::new();
        let mut members = 0;
        for Source { group, topic } in sources {
            for topic in group.topics(topic).await? {
                let mut description = group.admin.describe_group(&group.name, &topic).await?;
                // Each instance of a service is a member of all its groups.
                members = description.members.len().max(members);
                for partition in select(&topic, description.partitions.keys(), &arguments.partitions)? {
                    partitions.extend(description.partitions.remove_entry(&partition));
                }
            }
        }
        Ok(Self { partitions, members, taken: Instant::now() })
    }

    /// The sum of the known lags.
    pub(super) fn total(&self) -> u128 {
        self.partitions.iter().filter_map(|(_, found)| found.lag).map(u128::from).sum()
    }
}
