//! The group and member id by which the coordinator identifies a `TopicMember`.

use std::sync::Arc;

use cursus_wire::{Group, Member, Topic};

use super::rules::ProtocolRules;
use crate::group::{expiry::SessionExpiry, membership::Membership};
use crate::metadata::{GroupPartitions, LogClient};
use crate::protocol::{Fencing, scratch_group};
use crate::{context::Context, offsets::QueryClient, transport::Coordinator};

/// The group, member id and kind of membership with which the consumer reads one topic. The group protocol chooses
/// them.
#[derive(Clone)]
pub(crate) struct Identity {
    pub(in crate::group) group: Group,
    /// The member id to join with. It has a random suffix, because the four digits that the broker appends can collide.
    pub(in crate::group) id: Member,
    pub(in crate::group) coordinator: Arc<Coordinator>,
    pub(in crate::group) group_partitions: Arc<GroupPartitions>,
    pub(in crate::group) machine: Membership,
    pub(in crate::group) fencing: Fencing,
    pub(in crate::group) expiry: SessionExpiry,
}

impl Identity {
    /// Creates the identity of a classic member of `group`. If `group` is `None`, the identity is for a manual
    /// assignment: it gets a unique group name and never commits.
    pub(crate) fn new(cx: &Context, group: Option<Group>) -> Self {
        let id = format!("{}-{:016x}", cx.settings.consumer_id(), cx.environment.randomness.next_u64());
        let id = Member::new(id).expect("the consumer id was validated");
        let machine = if group.is_some() { Membership::new() } else { Membership::manual(id.clone()) };
        let group = group.unwrap_or_else(|| Group::new(id.as_str()).expect("a member id is a valid group name"));
        let coordinator = Arc::new(Coordinator::new(group.clone(), cx.pool.clone(), cx.health.clone()));
        let group_partitions = Arc::new(GroupPartitions::new(Arc::clone(&coordinator)));
        let expiry = SessionExpiry::default();
        Self { group, id, coordinator, group_partitions, machine, fencing: Fencing::Generation, expiry }
    }

    /// Changes the kind of membership to the one that `fencing` belongs to. A classic member sends its own join
    /// requests; for any other kind, the group protocol sends them.
    pub(in crate::group) fn with(mut self, fencing: Fencing) -> Self {
        let joins_by_itself = ProtocolRules(&fencing).joins_by_itself();
        let machine = if joins_by_itself { Membership::new() } else { Membership::incremental(self.id.clone()) };
        self.machine.replace(machine);
        Self { fencing, ..self }
    }

    pub(crate) fn queries(&self, cx: &Arc<Context>, topic: &Topic) -> QueryClient {
        let logs = LogClient {
            pool: Arc::clone(&cx.pool),
            topic: topic.clone(),
            isolation: cx.settings.isolation(),
            member: self.id.clone(),
            negotiator: Arc::clone(&cx.negotiator),
            scratch_group: scratch_group(&self.group, &self.id),
        };
        QueryClient {
            cx: cx.clone(),
            coordinator: self.coordinator.clone(),
            group: self.group.clone(),
            logs,
            may_be_missing: self.machine.identity().is_none_or(|(_, generation)| generation == 0),
        }
    }
}
