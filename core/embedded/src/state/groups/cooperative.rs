//! Partition ownership in a cooperative group. A grant gives one partition to one member. A reassigned partition is
//! granted to its new member only after the previous owner has released it.

use std::collections::{BTreeMap, BTreeSet};

use cursus_wire::cooperative::{Acknowledgement, Grant, PartitionId, Token};
use cursus_wire::reply::Grants;

use super::sticky;

#[derive(Debug, Clone, PartialEq, Eq)]
struct Member {
    session: u64,
    target: Vec<u32>,
}

/// The members of a cooperative group and the partitions that each owns. Methods that grant partitions skip the
/// `reserved` ones, whose offsets a transaction is committing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Ownership {
    registration_epoch: u64,
    revision: u64,
    partitions: Vec<PartitionId>,
    members: BTreeMap<String, Member>,
    grants: BTreeMap<u32, Grant>,
}

impl Ownership {
    pub(crate) fn new(registration_epoch: u64, revision: u64, partitions: Vec<PartitionId>) -> Self {
        Self { registration_epoch, revision, partitions, members: BTreeMap::new(), grants: BTreeMap::new() }
    }

    pub(crate) fn revision(&self) -> u64 {
        self.revision
    }

    pub(crate) fn partition_count(&self) -> u32 {
        self.partitions.len() as u32
    }

    pub(crate) fn has_session(&self, member: &str, registration_epoch: u64, session: u64) -> bool {
        registration_epoch == self.registration_epoch
            && self.members.get(member).is_some_and(|found| found.session == session)
    }

    /// Whether an ownership token matches the partition's current assignment to a member (its grant). `revoke_revision`
    /// is not compared, so a token stays valid while its partition is being revoked.
    pub(crate) fn is_valid(&self, Token { registration_epoch, grant }: &Token) -> bool {
        let matches = |current: &Grant| *current == Grant { revoke_revision: current.revoke_revision, ..grant.clone() };
        *registration_epoch == self.registration_epoch
            && self.grants.get(&grant.partition.partition).is_some_and(matches)
    }

    pub(crate) fn grants_of(&self, member: &str) -> Grants {
        Grants {
            registration_epoch: self.registration_epoch,
            revision: self.revision,
            member: member.to_owned(),
            session: self.members.get(member).map_or(0, |found| found.session),
            grants: self.grants.values().filter(|grant| grant.member == member).cloned().collect(),
        }
    }

    /// Returns each member with the partitions that it owns now.
    pub(crate) fn owners(&self) -> impl Iterator<Item = (&String, Vec<u32>)> {
        self.members.keys().map(|id| {
            (id, self.grants.iter().filter(|(_, grant)| grant.member == *id).map(|(number, _)| *number).collect())
        })
    }

    /// Updates the list of the topic's partitions, and rebalances if it has changed.
    pub(crate) fn set_partitions(&mut self, partitions: Vec<PartitionId>, reserved: &BTreeSet<u32>) {
        if self.partitions != partitions {
            self.partitions = partitions;
            self.rebalance(reserved);
        }
    }

    /// Adds a member and rebalances. Does nothing if the member is already in the group, so its session id stays valid.
    pub(crate) fn join(&mut self, member: &str, reserved: &BTreeSet<u32>) {
        if !self.members.contains_key(member) {
            self.members.insert(member.to_owned(), Member { session: self.revision + 1, target: Vec::new() });
            self.rebalance(reserved);
        }
    }

    /// Removes the members for which `stays` is false, frees their partitions, and rebalances once.
    pub(crate) fn retain(&mut self, stays: impl Fn(&str) -> bool, reserved: &BTreeSet<u32>) {
        self.members.retain(|id, _| stays(id));
        self.grants.retain(|_, grant| stays(&grant.member));
        self.rebalance(reserved);
    }

    /// Releases the revoked partitions that the member acknowledges, and grants free partitions to their new owners. An
    /// acknowledgement that does not match a current grant exactly is ignored. Returns false, and changes nothing, if
    /// an acknowledgement is invalid (its `revoke_revision` is in the future, for example) or a partition is listed
    /// twice.
    pub(crate) fn acknowledge(&mut self, member: &str, all: &[Acknowledgement], reserved: &BTreeSet<u32>) -> bool {
        let mut listed = BTreeSet::new();
        for Acknowledgement { partition, grant_epoch, revoke_revision } in all {
            let is_ordered = (1..*revoke_revision).contains(grant_epoch) && *revoke_revision <= self.revision;
            let is_named = !partition.topic.is_empty() && partition.lifecycle_epoch != 0;
            if !is_ordered || !is_named {
                return false;
            }
            let is_repeated = !listed.insert(partition);
            if is_repeated {
                return false;
            }
        }

        let before = self.grants.clone();
        self.grants.retain(|_, grant| {
            let is_released = grant.member == member && grant.acknowledgement().is_some_and(|one| all.contains(&one));
            !is_released
        });
        self.grant_free(self.revision + 1, reserved);
        if self.grants != before {
            self.revision += 1;
        }
        true
    }

    fn rebalance(&mut self, reserved: &BTreeSet<u32>) {
        self.revision += 1;
        let count = u32::try_from(self.partitions.len()).unwrap_or(u32::MAX);
        sticky::assign(count, self.members.values_mut().map(|member| &mut member.target).collect());
        for (number, grant) in &mut self.grants {
            if self.members[&grant.member].target.binary_search(number).is_err() {
                grant.revoke_revision.get_or_insert(self.revision);
            }
        }
        self.grant_free(self.revision, reserved);
    }

    fn grant_free(&mut self, epoch: u64, reserved: &BTreeSet<u32>) {
        for (id, Member { session, target }) in &self.members {
            for number in target.iter().filter(|number| !reserved.contains(number)) {
                self.grants.entry(*number).or_insert_with(|| {
                    let partition = self.partitions[*number as usize].clone();
                    Grant { partition, member: id.clone(), session: *session, epoch, revoke_revision: None }
                });
            }
        }
    }
}
