//! Finds out, for `stop_at_end`, which partitions outside a member's assignment are unfinished, and who holds them.

use std::collections::BTreeMap;

use cursus_wire::{Meaning, Member, reply::GroupStatus};
use tokio::time::timeout;

use super::committed::{Committed, Zeros};
use super::{end_lookup::look_up_ends, query::QueryClient};
use crate::transport::{RequestError, is_retryable};
use crate::types::TopicPartition;

/// The holder of each partition that the group has not committed up to its end offset.
pub(crate) type Peers = BTreeMap<TopicPartition, Holder>;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Holder {
    /// Another member, and the coordinator's timestamp of its last heartbeat.
    Member { id: String, heartbeat: String },
    /// A rebalance is in progress, which may bring the partition to this member.
    Changing,
    /// The group does not assign the partition, because it was added to the topic later.
    Nobody { can_extend: bool },
    /// The coordinator does not describe the group to this consumer.
    Unknown,
}

impl QueryClient {
    /// Checks the partitions that `member` does not have. `share` is how many it has, if the group is cooperative.
    pub(crate) async fn peers(
        &self,
        member: &Member,
        others: &[u32],
        share: Option<usize>,
    ) -> Result<Peers, RequestError> {
        let unfinished = self.unfinished(others).await?;
        if unfinished.is_empty() {
            return Ok(Peers::new());
        }

        let status = match self.coordinator.status().await {
            Err(RequestError::Broker(error))
                if !is_retryable(&error.meaning()) && error.meaning() != Meaning::GroupNotFound =>
            {
                return Ok(unfinished.into_iter().map(|name| (name, Holder::Unknown)).collect());
            }
            result => result?,
        };

        let mut holders = self.holders(&status, member, share);
        let is_settled = !holders.is_empty() && holders.len() >= status.partition_count;
        let can_extend = status.topics.is_empty() && self.cx.negotiator.protocol().extends_groups();
        let absent = if is_settled { Holder::Nobody { can_extend } } else { Holder::Changing };
        let mut peers = Peers::new();
        for name in unfinished {
            let holder = holders.remove(&name).unwrap_or_else(|| absent.clone());
            peers.insert(name, holder);
        }
        Ok(peers)
    }

    async fn unfinished(&self, partitions: &[u32]) -> Result<Vec<TopicPartition>, RequestError> {
        // A partition whose leader does not respond counts as unfinished, which matters only if its holder is dead.
        let fetch_committed = |numbers| self.fetch_all(numbers, Zeros::AsUncommitted);
        let lookup = look_up_ends(&self.cx.delivery, &self.logs, partitions, fetch_committed);
        let _ = timeout(self.cx.settings.request_timeout() / 2, lookup).await;

        let mut answers = match fetch_committed(partitions.to_vec()).await {
            Err(RequestError::Broker(_)) => Committed::new(),
            result => result?,
        };
        let ends = &self.cx.delivery.end;
        let mut unfinished = Vec::new();
        for &number in partitions {
            let committed = answers.remove(&number).and_then(Result::ok).flatten().unwrap_or(0);
            let name = self.partition(number);
            let is_finished = !ends.is_doubtful(&name) && ends.offset(&name).is_some_and(|end| end <= committed);
            if !is_finished {
                unfinished.push(name);
            }
        }
        Ok(unfinished)
    }

    fn holders(&self, status: &GroupStatus, own: &Member, share: Option<usize>) -> Peers {
        let mut holders = Peers::new();
        for listed in &status.members {
            let must_release = share.is_some_and(|share| listed.assignments.len() > share + 1);
            let holder = if listed.member_id == own.as_str() || must_release {
                Holder::Changing
            } else if listed.last_heartbeat.is_empty() {
                Holder::Unknown
            } else {
                Holder::Member { id: listed.member_id.clone(), heartbeat: listed.last_heartbeat.clone() }
            };
            holders.extend(self.member(status, listed).partitions.into_iter().map(|name| (name, holder.clone())));
        }
        holders
    }
}
