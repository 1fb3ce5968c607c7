//! Resolves the start offsets of an assignment: the committed offsets, or else the result of `auto_offset_reset`.

use std::collections::{BTreeMap, BTreeSet};

use super::client::{GroupOffsets, is_fencing};
use super::committed::{Committed, Zeros};
use super::end_lookup::look_up_ends;
use super::reset::{OffsetResolver, ResetError, StartOffsets, Starts, all_of};
use crate::logging;
use crate::transport::{RequestError, is_retryable};
use crate::{delivery::Start, protocol::Fencing, settings::Reset, shared::Shared, types::TopicPartition};

/// The lookup of start offsets for a new assignment.
pub(crate) struct StartLookup {
    pub(super) resolver: OffsetResolver,
    pub(super) partitions: Vec<u32>,
    /// Offsets that were processed but not committed under the previous assignment.
    pub(super) carried: BTreeMap<TopicPartition, u64>,
    /// The last committed offsets that this consumer has seen.
    pub(super) known: BTreeMap<TopicPartition, u64>,
    /// The offsets given with a manual assignment.
    pub(super) chosen: BTreeMap<u32, u64>,
    /// Partitions without an offset are resolved later, because the application may give them one.
    pub(super) defers_reset: bool,
}

/// The partitions of an assignment, sorted by what is known of their start before `auto_offset_reset` applies.
#[derive(Default)]
struct Placement {
    starts: Starts,
    /// The partitions without a committed or chosen offset.
    uncommitted: BTreeSet<u32>,
    /// The partitions whose offset a transaction is committing.
    reserved: BTreeSet<u32>,
}

impl StartLookup {
    /// Returns a start offset for every partition. That of an unresolved partition is only a placeholder.
    pub(crate) async fn run(self, shared: &Shared) -> Result<StartOffsets, ResetError> {
        if shared.settings.stop_at_end() {
            let offsets = self.resolver.offsets.as_ref();
            let committed = |partitions| async move {
                match offsets {
                    Some(offsets) => offsets.fetch_all(partitions, Zeros::AsUncommitted).await,
                    None => Ok(Committed::new()),
                }
            };
            look_up_ends(&shared.delivery, &self.resolver.logs, &self.partitions, committed).await?;
        }

        let Placement { mut starts, uncommitted, mut reserved } = match &self.resolver.offsets {
            Some(offsets) => self.place_at_committed(offsets).await?,
            None => self.place_at_chosen(),
        };

        // A committed 0 stands for the beginning of the log, even if retention has since deleted offset 0.
        let at_zero = starts.iter().filter(|(_, start)| start.committed == Some(0));
        let at_zero = at_zero.map(|(name, _)| name.partition).collect();
        for (partition, start) in self.resolver.earliest(&at_zero, Some(0)).await {
            self.resolver.report_if_zero_is_deleted(&partition, start.position);
            starts.insert(partition, start);
        }

        let mut unresolved = if self.defers_reset {
            uncommitted
        } else {
            let reset = self.resolver.initial(&uncommitted).await?;
            starts.extend(reset.starts);
            reset.unresolved
        };
        unresolved.append(&mut reserved);

        // These partitions have no reachable leader, wait for a callback, or a transaction is committing their offset.
        // Give them a placeholder start, so that they do not delay the other partitions.
        starts.extend(unresolved.iter().map(|partition| self.resolver.start(*partition, 0, None)));
        Ok(StartOffsets { starts, unresolved })
    }

    /// Starts a group member's partitions at their committed offsets, after committing the carried ones.
    async fn place_at_committed(&self, offsets: &GroupOffsets) -> Result<Placement, ResetError> {
        if self.partitions.is_empty() && offsets.is_classic() {
            let checked = offsets.protocol.check_empty_assignment(&offsets.coordinator, &offsets.group);
            checked.await?.map_err(ResetError::Fatal)?;
        }
        // A cooperative member has an empty assignment before it joins.
        let is_cooperative = matches!(offsets.fencing, Fencing::Tokens(_));
        if self.partitions.is_empty() && is_cooperative && self.resolver.reset != Reset::Earliest {
            // The join reports any lasting failure.
            let _ = self.resolver.origin.has_begun(&offsets.coordinator, &offsets.topic).await;
        }
        let carried = self.commit_carried(offsets).await?;

        let mut placement = Placement::default();
        for (partition, answer) in self.committed(offsets, &carried).await? {
            match answer {
                Ok(Some(offset)) => {
                    let start = Start { position: offset, committed: Some(offset) };
                    placement.starts.insert(self.name(partition), start);
                }
                Ok(None) => _ = placement.uncommitted.insert(partition),
                Err(error) if error.is_unstable_offset() => _ = placement.reserved.insert(partition),
                Err(error) => return Err(RequestError::Broker(error).into()),
            }
        }
        Ok(placement)
    }

    /// Starts manually assigned partitions at the offsets that the application has given.
    fn place_at_chosen(&self) -> Placement {
        let mut placement = Placement::default();
        for &partition in &self.partitions {
            if let Some(&position) = self.chosen.get(&partition) {
                placement.starts.insert(self.name(partition), Start { position, committed: None });
            } else {
                placement.uncommitted.insert(partition);
            }
        }
        placement
    }

    fn name(&self, partition: u32) -> TopicPartition {
        TopicPartition::new(self.resolver.logs.topic.clone(), partition)
    }

    /// Fetches the committed offsets. Asks once more for those that are lower than one already seen, because the
    /// coordinator may lag.
    async fn committed(
        &self,
        offsets: &GroupOffsets,
        carried: &BTreeMap<TopicPartition, u64>,
    ) -> Result<Committed, RequestError> {
        // Even `earliest` must tell a committed 0 from none, for the statistics and the warning of deleted records.
        let mut committed = offsets.fetch_all(self.partitions.clone(), Zeros::Exact).await?;

        let mut outdated = Vec::new();
        for (&partition, answer) in &committed {
            let name = self.name(partition);
            let known = carried.get(&name).max(self.known.get(&name)).copied();
            if answer.as_ref().is_ok_and(|offset| offset.unwrap_or(0) < known.unwrap_or(0)) {
                outdated.push(partition);
            }
        }
        if !outdated.is_empty() {
            // The second response is accepted even if it is lower: the broker may have lost its data.
            offsets.protocol.commits_visible().await;
            committed.extend(offsets.fetch_all(outdated, Zeros::Exact).await?);
        }
        Ok(committed)
    }

    /// Commits the offsets that were processed under the previous assignment, for the partitions that were assigned
    /// again. Another member may have committed further, which fails a combined request, so single commits are the
    /// fallback. Returns the offsets that were committed.
    async fn commit_carried(&self, offsets: &GroupOffsets) -> Result<BTreeMap<TopicPartition, u64>, ResetError> {
        let ours = self.carried.iter().filter(|(partition, _)| self.partitions.contains(&partition.partition));
        let batch: Vec<_> = ours.clone().map(|(partition, offset)| (partition.partition, *offset)).collect();
        if offsets.commit_together(&batch).await? {
            return Ok(ours.map(|(partition, offset)| (partition.clone(), *offset)).collect());
        }

        let commits = ours.map(|(partition, offset)| async move {
            match offsets.commit(partition.partition, *offset).await {
                Ok(()) => Ok(Some((partition.clone(), *offset))),
                Err(error) if is_fencing(&error) => Err(error.into()),
                Err(RequestError::Broker(error)) if error.is_unstable_offset() || !is_retryable(&error.meaning()) => {
                    // Give up on this commit. At worst, the records that it would have covered are delivered again.
                    logging::debug!(target: "cursus_consumer::group", %partition, offset, %error, "could not commit an offset from before the rebalance");
                    Ok(None)
                }
                Err(error) => Err(error.into()),
            }
        });
        Ok(all_of(commits).await?.into_iter().flatten().collect())
    }
}
