//! Classic groups: one group per topic, with eager rebalancing. Each `TopicMember`'s state machine joins and leaves by
//! itself.

use std::sync::Arc;

use cursus_wire::{Topic, command::LeaveGroup};

use super::interface::{GroupProtocol, Members};
use super::member::Identity;
use super::membership::{Input, MembershipFailure};
use crate::offsets::{GroupFate, GroupOffsets};
use crate::{context::Context, error::Result};

pub(super) struct Classic(pub(super) Arc<Context>);

impl GroupProtocol for Classic {
    fn identity(&self, topic: &Topic) -> Option<Identity> {
        let group = self.0.settings.group_of(topic).ok()?;
        Some(Identity::new(&self.0, group))
    }

    fn heartbeat(&mut self, is_tick: bool, members: &mut Members) {
        if is_tick {
            for member in members {
                member.handle(Input::HeartbeatDue);
            }
        }
    }

    fn on_poll_timeout(&mut self, members: &mut Members) {
        for member in members {
            member.handle(Input::PollTimeout);
        }
    }

    fn rejoin(&mut self, members: &mut Members) {
        for member in members {
            member.handle(Input::Rejoin);
        }
    }

    fn on_cluster_replaced(&mut self, members: &mut Members) -> Result<()> {
        for member in members.iter_mut().filter(|member| member.state().is_classic()) {
            if let Some((id, generation)) = member.state().identity() {
                member.handle(Input::RequestFailed {
                    member: id.clone(),
                    generation,
                    failure: MembershipFailure::UnknownMember,
                });
            }
            member.handover.end_membership(GroupFate::MayBeRecreated);
        }
        Ok(())
    }

    fn report_failed_leave(&self, members: &Members) {
        for member in members {
            if !member.state().has_ended() {
                member.report_failed_leave();
            }
        }
    }

    fn leave_nowait(&self, members: &Members) {
        for member in members.iter().filter(|member| member.state().is_classic()) {
            let Some(offsets) = member.offsets() else { continue };
            let GroupOffsets { coordinator, topic, group, member, generation, .. } = offsets;
            coordinator.send(&LeaveGroup { topic, group, member, generation: Some(generation) });
        }
    }
}
