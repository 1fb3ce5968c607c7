//! Inspects groups, moves their coordinators and expires members.

use std::collections::BTreeMap;

use serde::Serialize;

use super::handle::Cluster;
use super::lookup::check_broker;
use crate::error::ControlError;
use crate::state::groups::{Ownership, Registration};
use crate::state::subscriptions::SubscriptionGroupView;

/// A consumer group as its coordinator sees it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct GroupView {
    /// The topic that the group reads. In a multi-topic group, all its topics in sorted order, separated by commas.
    pub topic: String,
    /// The generation, or 0 before the first join. In a cooperative group, the revision, which counts changes of
    /// membership and partition ownership.
    pub generation: u64,
    /// The group's state: `Stable` if it has members, otherwise `Dead`.
    pub state: String,
    /// The members' partitions by member id. A cooperative member owns a revoked partition until it releases it. A
    /// multi-topic group numbers the partitions of its topics consecutively.
    pub members: BTreeMap<String, Vec<u32>>,
}

impl Cluster {
    /// Moves a group to another coordinator, keeping its members and generation. No member expires for one session
    /// timeout. On Wire v2, the first commit that still reaches the former coordinator fails with `coordinator_error`.
    ///
    /// # Errors
    ///
    /// No such broker, or the cluster was stopped. The group need not exist yet.
    pub fn move_coordinator(&self, group: &str, broker: usize) -> Result<(), ControlError> {
        let timeout = self.options().session_timeout;
        self.control(|state| {
            check_broker(state, broker)?;
            let former = state.coordinator(group);
            if let Ok(found) = state.groups.find(group) {
                found.former_coordinator = (former != broker).then_some(former);
            }
            state.moved.insert(group.to_owned(), broker);
            let now = self.shared().clock.now();
            state.groups.on_coordinator_change(now, timeout, |name| name == group);
            state.subscriptions.on_coordinator_change(now, |name| name == group);
            Ok(())
        })
    }

    /// Returns the index of a group's coordinator, even if the group does not exist. On Wire v1 that broker may be
    /// down.
    pub fn coordinator(&self, group: &str) -> usize {
        self.shared().read(|state| state.coordinator(group))
    }

    /// Removes a member immediately, as if its session had timed out. The group rebalances, and the other members find
    /// out with their next request.
    ///
    /// # Errors
    ///
    /// No such group or member, or the cluster was stopped.
    pub fn expire_member(&self, group: &str, member: &str) -> Result<(), ControlError> {
        self.control(|state| {
            if state.subscriptions.remove(group, member) {
                return Ok(());
            }
            if let Some(view) = state.subscription_group(group, self.shared().clock.now()) {
                let existing = view.members.into_keys().collect();
                return Err(ControlError::NoMember { group: group.to_owned(), member: member.to_owned(), existing });
            }
            let Some(found) = state.groups.get(group) else {
                let existing = state.groups.names().chain(state.subscriptions.names()).cloned().collect();
                return Err(ControlError::NoGroup { group: group.to_owned(), existing });
            };
            let existing = found.members.keys().cloned().collect();
            if state.groups.expire_member(group, member, self.shared().clock.now()) {
                return Ok(());
            }
            Err(ControlError::NoMember { group: group.to_owned(), member: member.to_owned(), existing })
        })
    }

    /// Returns a group's committed offsets in a topic, ignoring any commit lag. The map is empty if the group does not
    /// exist or reads another topic.
    pub fn committed(&self, group: &str, topic: &str) -> BTreeMap<u32, u64> {
        self.shared().read(|state| {
            if state.subscriptions.has(group)
                && let Some(id) = state.topics.image().id(topic)
            {
                return state.subscriptions.committed(group, id);
            }
            state.groups.get(group).map(|found| found.committed(topic)).unwrap_or_default()
        })
    }

    /// Describes a classic, cooperative or multi-topic group, if it exists.
    pub fn group(&self, group: &str) -> Option<GroupView> {
        self.shared().read(|state| {
            let found = state.groups.get(group)?;
            let members = found.members.iter().map(|(id, member)| (id.clone(), member.partitions.clone()));
            Some(GroupView {
                topic: found.registration.as_ref().map_or_else(|| found.topic.clone(), Registration::list),
                generation: found.cooperative.as_ref().map_or(found.generation.unsigned_abs(), Ownership::revision),
                state: found.state().to_owned(),
                members: members.collect(),
            })
        })
    }

    /// Describes a subscription group, if it exists.
    pub fn subscription_group(&self, group: &str) -> Option<SubscriptionGroupView> {
        self.shared().read(|state| state.subscription_group(group, self.shared().clock.now()))
    }
}
