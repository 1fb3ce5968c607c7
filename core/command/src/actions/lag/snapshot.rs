//! A group's committed offsets, lag and member count at one point in time.

use cursus_consumer::{PartitionDescription, TopicPartition};
use tokio::time::Instant;

use crate::arguments::Arguments;
use crate::failure::Result;
use crate::positions::select;
use crate::service::{Source, describe_missing};

pub(super) struct Snapshot {
    pub(super) partitions: Vec<(TopicPartition, PartitionDescription)>,
    pub(super) members: usize,
    /// Why some of the service's topics are left out.
    pub(super) missing: Vec<String>,
    pub(super) taken: Instant,
}

impl Snapshot {
    pub(super) async fn take(arguments: &Arguments, sources: &[Source]) -> Result<Self> {
        let mut partitions = Vec::new();
        let mut members = 0;
        let mut missing = Vec::new();
        for source in sources {
            // The service may have created the group since the last table.
            if source.was_missing
                && let Some(problem) = source.find_problem().await?
            {
                missing.push(problem);
                continue;
            }
            let group = &source.group;
            for topic in group.topics(&source.topic).await? {
                let mut description = group.admin.describe_group(&group.name, &topic).await?;
                // Each instance of a service is a member of all its groups.
                members = description.members.len().max(members);
                for partition in select(&topic, description.partitions.keys(), &arguments.partitions)? {
                    partitions.extend(description.partitions.remove_entry(&partition));
                }
            }
        }
        Ok(Self { partitions, members, missing, taken: Instant::now() })
    }

    /// Fails if some of the service's topics are left out, so that a script does not trust the total.
    pub(super) fn check_complete(&self) -> Result<()> {
        if self.missing.is_empty() {
            return Ok(());
        }
        Err(format!("the table is incomplete, because {}", describe_missing(&self.missing)).into())
    }

    /// The sum of the known lags.
    pub(super) fn total(&self) -> u128 {
        self.partitions.iter().filter_map(|(_, found)| found.lag).map(u128::from).sum()
    }
}
