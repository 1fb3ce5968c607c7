//! Keeps a cooperative member's partitions in line with the coordinator's grants. A grant gives one partition to one
//! member. A newly granted partition is added to the assignment. For a revoked one, delivery stops, the records in
//! progress are finished, their offsets are committed, and the partition is released.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cursus_wire::cooperative::{Acknowledgement, Token};
use cursus_wire::reply::Grants;
use tokio::time::Instant;

use crate::group::member::TopicMember;
use crate::{context::Context, protocol::Fencing, types::TopicPartition};

/// The ownership token, which fetches and commits must carry, of each partition that is being added, consumed or
/// revoked.
#[derive(Default)]
pub(super) struct Ownership(Arc<BTreeMap<u32, Token>>);

impl Ownership {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether the coordinator has taken away a partition that this member still uses, without waiting for its release.
    pub(super) fn is_lost(&self, current: &Grants) -> bool {
        let valid: BTreeSet<_> = current.grants.iter().map(|grant| current.token(grant)).collect();
        self.0.values().any(|token| !valid.contains(token))
    }

    /// Returns the revocations that the next heartbeat can acknowledge: those of partitions that this member has
    /// released or never started to use.
    pub(super) fn acknowledgements(&self, current: &Grants) -> Vec<Acknowledgement> {
        let unused = current.grants.iter().filter(|grant| !self.0.contains_key(&grant.partition.partition));
        unused.filter_map(|grant| grant.acknowledgement()).collect()
    }

    pub(super) fn reconcile(&mut self, cx: &Context, current: &Grants, member: &mut TopicMember) {
        let topic = member.topic.clone();
        let assignment = &cx.delivery.assignment;
        let tokens = Arc::make_mut(&mut self.0);
        let name = |number| TopicPartition::new(topic.clone(), number);
        let (revoked, kept): (Vec<_>, Vec<_>) =
            current.grants.iter().partition(|grant| grant.acknowledgement().is_some());

        let revoked: BTreeSet<_> = revoked.iter().map(|grant| name(grant.partition.partition)).collect();
        if !revoked.is_empty() {
            let stopped = assignment.revoke(&revoked);
            if !stopped.is_empty() {
                cx.health.status().rebalances += 1;
            }
            member.revoke(&revoked, &stopped, Instant::now() + cx.settings.revocation_timeout());
        }

        let before = tokens.len();
        tokens.retain(|number, _| !revoked.contains(&name(*number)) || assignment.get(&name(*number)).is_some());
        if tokens.len() < before {
            member.withdraw_commits();
        }

        let mut added = Vec::new();
        if !member.is_unsubscribed {
            for grant in kept {
                let previous = tokens.insert(grant.partition.partition, current.token(grant));
                if previous.is_none() {
                    added.push(grant.partition.partition);
                }
            }
        }

        member.identity.fencing = Fencing::Tokens(Arc::clone(&self.0));
        member.identity.machine.set_generation(current.session);
        member.publish_metadata();
        if !added.is_empty() {
            member.assign(added);
        }
    }
}
