//! Tracks the grants that a member is using, and moves them towards the coordinator's list: install, or stop, finish, commit
//! and release.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cursus_wire::cooperative::{Acknowledgement, Token};
use cursus_wire::reply::Grants;
use tokio::time::Instant;

use crate::group::member::TopicMember;
use crate::{context::Context, protocol::Fencing, types::TopicPartition};

/// The token of each partition that is being installed, consumed or revoked.
#[derive(Default)]
pub(super) struct Ownership(Arc<BTreeMap<u32, Token>>);

impl Ownership {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether a grant in use has ended without this member's acknowledgement.
    pub(super) fn is_lost(&self, current: &Grants) -> bool {
        let valid: BTreeSet<_> = current.grants.iter().map(|grant| current.token(grant)).collect();
        self.0.values().any(|token| !valid.contains(token))
    }

    /// The revoked grants that are no longer in use, or never were.
    pub(super) fn acknowledgements(&self, current: &Grants) -> Vec<Acknowledgement> {
        let unused = current.grants.iter().filter(|grant| !self.0.contains_key(&grant.partition.partition));
        unused.filter_map(|grant| grant.acknowledgement()).collect()
    }

    pub(super) fn reconcile(&mut self, cx: &Context, current: &Grants, member: &mut TopicMember) {
        let (topic, assignment, tokens) = (member.topic.clone(), &cx.delivery.assignment, Arc::make_mut(&mut self.0));
        let name = |number| TopicPartition::new(topic.clone(), number);
        let (revoked, kept): (Vec<_>, Vec<_>) =
            current.grants.iter().partition(|grant| grant.acknowledgement().is_some());
        let revoked: BTreeSet<_> = revoked.iter().map(|grant| name(grant.partition.partition)).collect();
        if !revoked.is_empty() {
            let stopped = assignment.revoke(&revoked);
            cx.health.status().rebalances += u64::from(!stopped.is_empty());
            member.revoke(&revoked, &stopped, Instant::now() + cx.settings.revocation_timeout());
        }
        let before = tokens.len();
        tokens.retain(|number, _| !revoked.contains(&name(*number)) || assignment.get(&name(*number)).is_some());
        if tokens.len() < before {
            member.withdraw_commits();
        }
        let mut added = Vec::new();
        for grant in kept.into_iter().filter(|_| !member.is_unsubscribed) {
            if tokens.insert(grant.partition.partition, current.token(grant)).is_none() {
                added.push(grant.partition.partition);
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
