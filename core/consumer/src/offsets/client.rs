//! The offset requests of a group member.

use std::sync::Arc;

use cursus_wire::command::{BatchCommit, CommitOffset, Commits, FetchOffset};
use cursus_wire::{Group, Meaning, Member, Topic, extended::Fenced};
use tokio_util::sync::CancellationToken;

use crate::protocol::{Fencing, Protocol};
use crate::transport::{Coordinator, Precondition, RequestError};
use crate::{context::Context, settings::CommitMode};

/// A client that fetches and commits the group's offsets one partition at a time, under a fixed member id and
/// generation.
#[derive(Clone)]
pub(crate) struct GroupOffsets {
    pub(crate) protocol: Arc<dyn Protocol>,
    pub(crate) coordinator: Arc<Coordinator>,
    pub(crate) topic: Topic,
    pub(crate) group: Group,
    pub(crate) member: Member,
    pub(crate) generation: u64,
    /// Cancelled when the membership ends, which withdraws unsent commits.
    pub(crate) ended: CancellationToken,
    pub(crate) fencing: Fencing,
}

impl GroupOffsets {
    pub(crate) async fn fetch(&self, partition: u32) -> Result<Option<u64>, RequestError> {
        let (member, generation) =
            matches!(self.fencing, Fencing::MemberEpoch).then(|| (self.member.clone(), self.generation)).unzip();
        let request =
            FetchOffset { topic: self.topic.clone(), partition, group: self.group.clone(), member, generation };
        Ok(self.protocol.committed(self.coordinator.call(&request).await?))
    }

    pub(crate) async fn commit(&self, partition: u32, offset: u64) -> Result<(), RequestError> {
        let Self { protocol, coordinator, topic, group, member, generation, ended, fencing } = self.clone();
        let (generation, precondition) = (Some(generation), Arc::new(Precondition::new(move || !ended.is_cancelled())));
        // A multi-topic group answers every COMMIT_OFFSET with NOT_OWNER.
        if matches!(fencing, Fencing::Registration(_)) {
            let request = BatchCommit { topic, group, member, generation, commits: Commits(vec![(partition, offset)]) };
            return protocol.commit(&coordinator, request, &fencing, &precondition).await.result.map(drop);
        }
        let request = CommitOffset { topic, partition, group, offset, member, generation };
        coordinator.call_if(&Fenced(request, fencing.tokens([partition])), precondition).await.map(drop)
    }
}

/// Whether an error means that the membership or its group has ended.
pub(crate) fn is_fencing(error: &RequestError) -> bool {
    let RequestError::Broker(error) = error else { return false };
    matches!(error.meaning(), Meaning::GenerationMismatch { .. } | Meaning::MemberNotFound | Meaning::GroupNotFound)
}

/// Fetches the group's committed offsets for the metrics. Transactions commit without going through the consumer, so
/// its metrics would otherwise show stalled commits. This costs a request for each partition with uncommitted records,
/// and therefore runs only with manual commits and exported metrics.
pub(crate) async fn observe_commits(cx: Arc<Context>, offsets: Option<GroupOffsets>) {
    let Some(offsets) = offsets else { return };
    if !matches!(cx.settings.effective_commit_mode(), CommitMode::Manual | CommitMode::Mixed)
        || !cx.series.is_exported()
    {
        return;
    }
    for (partition, statistics) in cx.delivery.statistics.partitions() {
        if partition.topic == offsets.topic && statistics.committed.unwrap_or(0) < statistics.position {
            match offsets.fetch(partition.partition).await {
                Ok(offset) => cx.delivery.statistics.observe_commit(&partition, offset),
                Err(RequestError::Broker(_)) => {}
                Err(_) => return,
            }
        }
    }
}
