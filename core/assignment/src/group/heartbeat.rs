//! The coordinator's heartbeat handling.

use std::collections::BTreeSet;

use thiserror::Error;

use super::{Group, Member};
use crate::assignor::MemberId;
use crate::current::{CurrentAssignment, Epoch, MemberState, Reconciliation};
use crate::subscription::{Subscribed, Subscription};
use crate::topics::Partition;

/// A heartbeat request. Every heartbeat carries the member's full state, so losing one is harmless.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Heartbeat {
    /// The last member epoch received, or 0 to join or rejoin.
    pub epoch: Epoch,
    /// Increases with every heartbeat, even across rejoins, so that the coordinator can detect a heartbeat that arrives
    /// out of order.
    pub sequence: u64,
    /// The member's subscription.
    pub subscription: Subscription,
    /// The partitions that the member is reading, starting or still releasing, if it reports them.
    pub owned: Option<BTreeSet<Partition>>,
}

/// The reason why the coordinator rejects a member's request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Error)]
pub enum Refusal {
    /// The member is not in the group, for example because it has left or expired. It must drop its partitions and
    /// rejoin.
    #[error("the group doesn't know this member")]
    UnknownMember,
    /// The member's state contradicts the coordinator's. It must drop its partitions and rejoin.
    #[error("the member's epoch is fenced: its epoch or partitions differ from the coordinator's, so it must rejoin")]
    FencedEpoch,
    /// A heartbeat arrived after a later one from the same member, or a commit or offset fetch is for a partition that
    /// the member has not owned continuously since the request's epoch, or an offset fetch is for a partition that is
    /// being revoked.
    #[error("the member's epoch is stale: a later heartbeat superseded the request, or the partition was revoked")]
    StaleEpoch,
}

impl Group {
    /// Handles a heartbeat and moves the member one step towards its target assignment. Returns the member with its
    /// full assignment.
    ///
    /// # Errors
    ///
    /// See [`Refusal`]. A rejected heartbeat changes nothing.
    pub fn heartbeat(&mut self, id: &str, heartbeat: Heartbeat) -> Result<&Member, Refusal> {
        let is_join = heartbeat.epoch == 0;
        if !is_join {
            let member = self.members.get(id).ok_or(Refusal::UnknownMember)?;
            member.check(&heartbeat)?;
        } else if heartbeat.owned.as_ref().is_none_or(|owned| !owned.is_empty()) {
            return Err(Refusal::FencedEpoch);
        } else if self.members.get(id).is_some_and(|member| heartbeat.sequence <= member.sequence) {
            return Err(Refusal::StaleEpoch);
        }

        let (id, mut member) = self.members.remove_entry(id).unwrap_or_else(|| (MemberId::from(id), Member::default()));
        if is_join {
            // A rejoining member loses its previous assignment.
            self.replace_assignment(&id, &mut member, CurrentAssignment::default());
            self.epoch += 1;
        }
        member.confirmed_epoch = heartbeat.epoch;
        member.sequence = heartbeat.sequence;
        self.subscribe(&mut member, heartbeat.subscription, is_join);
        self.reconcile(&id, &mut member, heartbeat.owned.as_ref());
        Ok(self.members.entry(id).or_insert(member))
    }

    /// Updates a member's subscription, and increments the group epoch if the subscription changed. For a join, the
    /// caller has already incremented it. For a new pattern that has not been matched against the topics yet,
    /// `Group::resolved` increments it later.
    fn subscribe(&mut self, member: &mut Member, subscription: Subscription, is_join: bool) {
        if member.subscription == subscription {
            return;
        }
        let before = std::mem::replace(&mut member.subscription, subscription);
        member.consistent_at = None;

        let pattern = &member.subscription.pattern;
        let is_new = before.pattern != *pattern;
        if is_new {
            self.forget_unless_used(before.pattern.as_ref());
        }

        let is_unresolved = pattern.as_ref().is_some_and(|pattern| !self.is_resolved(pattern));
        self.resolution_due |= is_unresolved;
        let waits = is_new && is_unresolved;
        if !is_join && !waits {
            self.epoch += 1;
        }
    }

    fn reconcile(&mut self, id: &MemberId, member: &mut Member, owned: Option<&BTreeSet<Partition>>) {
        let is_consistent = self.settings.subscription_consistency;
        let subscribed = if is_consistent { self.subscribed(&member.subscription) } else { Subscribed::Everything };
        // Check the assignment against the subscription even if this heartbeat changed nothing, because topics and
        // pattern matches can change between heartbeats.
        let force_subscription_consistency = is_consistent
            && member.consistent_at != Some(self.facts)
            && member.current.assigned.keys().any(|partition| !subscribed.contains(partition.topic));

        let nothing = BTreeSet::new();
        let is_at_target = member.current.epoch == self.target_epoch;
        let is_taken = |partition: Partition| {
            let holder = self.holders.get(&partition);
            holder.is_some_and(|holder| holder != id || is_at_target) || self.spent.contains(&partition)
        };
        let reconciliation = Reconciliation {
            target_epoch: self.target_epoch,
            target: self.target.get(id).unwrap_or(&nothing),
            subscribed,
            owned,
            is_taken: &is_taken,
            force_subscription_consistency,
        };
        if let Some(next) = reconciliation.next(&member.current) {
            let goes_on = |partition| next.pending_revocation.contains_key(partition);
            let acknowledged = !member.current.pending_revocation.keys().any(goes_on);
            if next.state == MemberState::UnrevokedPartitions && acknowledged {
                member.revocations += 1;
            }
            self.replace_assignment(id, member, next);
        }
        member.consistent_at = Some(self.facts);
    }
}

impl Member {
    /// Checks a heartbeat's sequence number, epoch and owned partitions. The epoch must be the member's current one, or
    /// the one in its previous heartbeat, because the response that announced a newer epoch may have been lost.
    fn check(&self, heartbeat: &Heartbeat) -> Result<(), Refusal> {
        if heartbeat.sequence <= self.sequence {
            return Err(Refusal::StaleEpoch);
        }
        let is_known = heartbeat.epoch == self.current.epoch || heartbeat.epoch == self.confirmed_epoch;
        // A delayed join request can recreate an expired member, without its old partitions, while the client still
        // reads them. So also fence a member that reports a partition that it does not own.
        let mut owned = heartbeat.owned.iter().flatten();
        let is_known = is_known && owned.all(|partition| self.current.held_since(*partition).is_some());
        if is_known { Ok(()) } else { Err(Refusal::FencedEpoch) }
    }
}
