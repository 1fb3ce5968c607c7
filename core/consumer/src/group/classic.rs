//! Classic groups: one group per topic, with eager rebalancing. Each `TopicMember`'s state machine joins and leaves by
//! itself.

use std::sync::Arc;

use cursus_wire::{Topic, command::LeaveGroup};

use super::interface::{GroupProtocol, Members};
use super::member::Identity;
use super::membership::{Event, MembershipFailure};
use crate::{context::Context, error::Result, offsets::GroupOffsets};

pub(super) struct Classic(pub(super) Arc<Context>);

impl GroupProtocol for Classic {
    fn identity(&self, topic: &Topic) -> Option<Identity> {
        Some(Identity::new(&self.0, self.0.settings.group_of(topic).ok()?))
    }

    fn heartbeat(&mut self, is_tick: bool, members: &mut Members) {
        members.iter_mut().take_while(|_| is_tick).for_each(|member| member.handle(Event::HeartbeatDue));
    }

    fn on_poll_timeout(&mut self, members: &mut Members) {
        members.iter_mut().for_each(|member| member.handle(Event::PollTimeout));
    }

    fn rejoin(&mut self, members: &mut Members) {
        members.iter_mut().for_each(|member| member.handle(Event::Rejoin));
    }

    fn on_cluster_replaced(&mut self, members: &mut Members) -> Result<()> {
        for member in members.iter_mut().filter(|member| member.state().is_classic()) {
            if let Some((id, generation)) = member.state().identity() {
                member.handle(Event::Fenced {
                    member: id.clone(),
                    generation,
                    failure: MembershipFailure::UnknownMember,
                });
            }
            member.handover.end_membership(true);
        }
        Ok(())
    }

    fn report_failed_leave(&self, members: &Members) {
        members.iter().filter(|member| !member.state().has_ended()).for_each(|member| member.report_failed_leave());
    }

    fn leave_nowait(&self, members: &Members) {
        for offsets in members.iter().filter(|member| member.state().is_classic()).filter_map(|member| member.offsets())
        {
            let GroupOffsets { coordinator, topic, group, member, generation, .. } = offsets;
            coordinator.send(&LeaveGroup { topic, group, member, generation: Some(generation) });
        }
    }
}
