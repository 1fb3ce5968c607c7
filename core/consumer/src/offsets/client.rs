//! The offset requests of a group member.

use std::sync::Arc;

use cursus_wire::command::{BatchCommit, CommitOffset, Commits, FetchOffset, FetchOffsets};
use cursus_wire::{Group, Meaning, Member, Topic, command::Fenced};
use tokio_util::sync::CancellationToken;

use super::committed::{Committed, Zeros, fetch_committed};
use crate::protocol::{Fencing, Protocol};
use crate::transport::{Coordinator, Precondition, RequestError, is_retryable};
use crate::{context::Context, settings::CommitMode, types::TopicPartition};

/// A member id and its generation, such as those under which a request was sent.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct MemberGeneration {
    pub(crate) member: Member,
    pub(crate) generation: u64,
}

/// A client that fetches and commits the group's offsets under a fixed member id and generation.
#[derive(Clone)]
pub(crate) struct GroupOffsets {
    pub(crate) protocol: Arc<dyn Protocol>,
    pub(crate) coordinator: Arc<Coordinator>,
    pub(crate) topic: Topic,
    pub(crate) group: Group,
    pub(crate) member: Member,
    pub(crate) generation: u64,
    /// Cancelled when the membership ends, which withdraws the unsent requests of [`commit`](Self::commit).
    pub(crate) ended: CancellationToken,
    pub(crate) fencing: Fencing,
}

impl GroupOffsets {
    pub(crate) async fn fetch(&self, partition: u32) -> Result<Option<u64>, RequestError> {
        let names_member = matches!(self.fencing, Fencing::MemberEpoch);
        let request = FetchOffset {
            topic: self.topic.clone(),
            partition,
            group: self.group.clone(),
            member: names_member.then(|| self.member.clone()),
            generation: names_member.then_some(self.generation),
        };
        Ok(self.protocol.committed(self.coordinator.call(&request).await?))
    }

    pub(super) async fn fetch_all(&self, partitions: Vec<u32>, zeros: Zeros) -> Result<Committed, RequestError> {
        let request = FetchOffsets { topic: self.topic.clone(), partitions, group: self.group.clone() };
        fetch_committed(&*self.protocol, &self.coordinator, request, zeros, |partition| self.fetch(partition)).await
    }

    /// Commits outside the `Committer`: the carried, reset and final offsets.
    pub(crate) async fn commit(&self, partition: u32, offset: u64) -> Result<(), RequestError> {
        // A multi-topic group answers every COMMIT_OFFSET with NOT_OWNER.
        if matches!(self.fencing, Fencing::Registration(_)) {
            return self.commit_batch(vec![(partition, offset)]).await.map(drop);
        }

        let Self { coordinator, topic, group, member, generation, fencing, .. } = self.clone();
        let request = CommitOffset { topic, partition, group, offset, member, generation: Some(generation) };
        let request = Fenced(request, fencing.tokens([partition]));
        coordinator.call_if(&request, self.while_member()).await.map(drop)
    }

    /// Commits several partitions at once, on brokers where single commits are costly. Returns false if the caller must
    /// commit them one by one, either because batching saves nothing or to find the partition that was refused.
    pub(crate) async fn commit_together(&self, offsets: &[(u32, u64)]) -> Result<bool, RequestError> {
        if offsets.len() < 2 || !self.protocol.commits_store_snapshots() {
            return Ok(false);
        }
        match self.commit_batch(offsets.to_vec()).await {
            Ok(count) => Ok(count == offsets.len()),
            Err(error) if is_fencing(&error) => Err(error),
            Err(RequestError::Broker(error)) if error.is_unstable_offset() || !is_retryable(&error.meaning()) => {
                Ok(false)
            }
            Err(error) => Err(error),
        }
    }

    /// Commits in as few requests as possible, and returns how many offsets the coordinator has stored.
    async fn commit_batch(&self, offsets: Vec<(u32, u64)>) -> Result<usize, RequestError> {
        let Self { protocol, coordinator, topic, group, member, generation, fencing, .. } = self.clone();
        let request = BatchCommit { topic, group, member, generation: Some(generation), commits: Commits(offsets) };
        let precondition = self.while_member();
        let outcome = protocol.commit(&coordinator, request, &fencing, &precondition).await;
        Ok(outcome.result?.count)
    }

    /// Whether the member joins its group with the classic protocol.
    pub(super) fn is_classic(&self) -> bool {
        matches!(self.fencing, Fencing::Generation)
    }

    fn while_member(&self) -> Arc<Precondition> {
        let ended = self.ended.clone();
        Arc::new(Precondition::new(move || !ended.is_cancelled()))
    }
}

/// Whether an error means that the membership or its group has ended.
pub(crate) fn is_fencing(error: &RequestError) -> bool {
    let RequestError::Broker(error) = error else { return false };
    matches!(error.meaning(), Meaning::GenerationMismatch { .. } | Meaning::MemberNotFound | Meaning::GroupNotFound)
}

/// Fetches the group's committed offsets for the metrics. Transactions commit without going through the consumer, so
/// its metrics would otherwise show stalled commits. This can cost a request for each partition with uncommitted
/// records, and therefore runs only with manual commits and exported metrics.
pub(crate) async fn observe_commits(cx: Arc<Context>, offsets: Option<GroupOffsets>) {
    let Some(offsets) = offsets else { return };
    let commits_manually = cx.settings.effective_commit_mode() == CommitMode::Manual;
    if !commits_manually || !cx.series.is_exported() {
        return;
    }

    let mut behind = Vec::new();
    for (partition, statistics) in cx.delivery.statistics.partitions() {
        let has_uncommitted = statistics.committed.unwrap_or(0) < statistics.position;
        if partition.topic == offsets.topic && has_uncommitted {
            behind.push(partition.partition);
        }
    }

    let Ok(committed) = offsets.fetch_all(behind, Zeros::Exact).await else { return };
    for (number, answer) in committed {
        if let Ok(offset) = answer {
            cx.delivery.statistics.observe_commit(&TopicPartition::new(offsets.topic.clone(), number), offset);
        }
    }
}
