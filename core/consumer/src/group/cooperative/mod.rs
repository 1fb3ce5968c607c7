//! Cooperative groups: one group per topic, in which only the partitions that move are revoked.
//!
//! A cooperative join permanently converts an empty classic group into a cooperative one. With `group_protocol=auto`,
//! each `TopicMember` therefore starts with the classic protocol, and switches only after the coordinator has reported
//! that its group is cooperative already.

mod checks;
mod ownership;
mod session;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cursus_wire::{Member, Topic};
use tokio::time::Instant;

use super::classic::Classic;
use super::interface::{Change, GroupProtocol, Members, Response};
use super::lookup::Kind;
use super::member::{Identity, TopicMember};
use crate::context::{Context, Spawner};
use crate::{error::Result, protocol::Fencing};
use session::GroupSession;

/// Whether a join may create a cooperative group, or convert a classic group into one.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Conversion {
    Allowed,
    Forbidden,
}

pub(super) struct Cooperative {
    cx: Arc<Context>,
    spawner: Spawner<Response>,
    /// Handles the topics whose `TopicMember` currently uses the classic protocol.
    classic: Classic,
    may_convert: bool,
    /// The `GroupSession` of each topic's group, by member id. After a topic is unsubscribed, its session stays here
    /// until the consumer has left that group.
    sessions: BTreeMap<Member, GroupSession>,
}

impl Cooperative {
    pub(super) fn new(cx: Arc<Context>, conversion: Conversion, spawner: Spawner<Response>) -> Self {
        let may_convert = conversion == Conversion::Allowed;
        Self { classic: Classic(cx.clone()), cx, spawner, may_convert, sessions: BTreeMap::new() }
    }

    fn each_session(&mut self, members: &mut Members, action: impl Fn(&mut GroupSession, &mut TopicMember)) {
        for member in members {
            if let Some(session) = self.sessions.get_mut(&member.identity.id) {
                action(session, member);
            }
        }
    }

    /// Switches a `TopicMember` between the classic and the cooperative protocol if needed, and starts or advances its
    /// `GroupSession`. Returns true while the topic's cooperative assignment is changing.
    fn reconcile_member(&mut self, member: &mut TopicMember) -> bool {
        let state = member.state();
        let id = member.identity.id.clone();
        let may_switch = !state.is_stopping() && !member.is_unsubscribed;
        if state.is_classic() {
            let is_cooperative = member.pending.actual_kind == Some(Kind::Cooperative);
            if may_switch && is_cooperative && state.identity().is_none() {
                member.switch(Fencing::Tokens(Arc::default()));
            }
            return false;
        }

        let Some(session) = self.sessions.get_mut(&id) else {
            // Join only once the topic is known to exist. `is_assigned` shows that, because a `TopicMember` starts with
            // an empty assignment as soon as it has found the topic.
            if state.is_assigned() && !member.is_unsubscribed {
                let spawner = self.spawner.child(|response| response);
                let session = GroupSession::new(self.cx.clone(), member, self.may_convert, spawner);
                self.sessions.insert(id, session);
            }
            return !member.state().is_locating();
        };

        if session.has_ended() && session.next_request().is_none() && may_switch {
            // Go back to the classic protocol: the group may have been deleted, and another cooperative join would then
            // recreate it as a cooperative group.
            member.session_backoff = self.sessions.remove(&id).map(GroupSession::into_backoff);
            member.switch(Fencing::Generation);
            return false;
        }
        session.reconcile(member)
    }

    /// Closes the sessions whose `TopicMember` has been removed, and forgets those that have left their groups.
    fn end_detached_sessions(&mut self, members: &Members) {
        let attached = members.iter().filter(|member| self.sessions.contains_key(&member.identity.id)).count();
        if attached >= self.sessions.len() {
            return;
        }

        let ids: BTreeSet<_> = members.iter().map(|member| &member.identity.id).collect();
        for (id, session) in &mut self.sessions {
            if !ids.contains(id) {
                session.close();
            }
        }
        for (_, session) in self.sessions.extract_if(.., |id, session| !ids.contains(id) && session.has_ended()) {
            session.dispose();
        }
    }
}

impl GroupProtocol for Cooperative {
    fn identity(&self, topic: &Topic) -> Option<Identity> {
        let identity = self.classic.identity(topic)?;
        Some(if self.may_convert { identity.with(Fencing::Tokens(Arc::default())) } else { identity })
    }

    fn next_heartbeat(&self) -> Option<Instant> {
        self.sessions.values().filter_map(GroupSession::next_request).min()
    }

    fn heartbeat(&mut self, is_tick: bool, members: &mut Members) {
        self.classic.heartbeat(is_tick, members);
        for session in self.sessions.values_mut() {
            session.on_timer(is_tick);
        }
    }

    fn on_response(&mut self, response: Response, members: &mut Members) -> Result<Option<Change>> {
        if let Response::Grants { id, result } = response
            && let Some(session) = self.sessions.get_mut(&id)
        {
            let member = members.iter_mut().find(|member| member.identity.id == id);
            session.on_response(result, member.map(|member| &mut **member))?;
        }
        Ok(None)
    }

    fn reconcile(&mut self, members: &mut Members) -> Result<()> {
        let mut is_rebalancing = false;
        for member in members.iter_mut() {
            is_rebalancing |= self.reconcile_member(member);
        }
        self.cx.delivery.subscription.set_rebalancing(is_rebalancing);

        self.end_detached_sessions(members);
        Ok(())
    }

    fn on_poll_timeout(&mut self, members: &mut Members) {
        self.classic.on_poll_timeout(members);
        self.each_session(members, GroupSession::on_poll_timeout);
    }

    fn rejoin(&mut self, members: &mut Members) {
        self.classic.rejoin(members);
        for session in self.sessions.values_mut() {
            session.rejoin();
        }
    }

    fn on_cluster_replaced(&mut self, members: &mut Members) -> Result<()> {
        self.each_session(members, |session, member| session.on_fenced(Some(member)));
        self.classic.on_cluster_replaced(members)
    }

    fn leave(&mut self, _: &mut Members) {
        for session in self.sessions.values_mut() {
            session.close();
        }
    }

    fn has_left(&self) -> bool {
        self.sessions.values().all(GroupSession::has_ended)
    }

    fn report_failed_leave(&self, members: &Members) {
        self.classic.report_failed_leave(members);
        for session in self.sessions.values() {
            session.report_failed_leave();
        }
    }

    fn leave_nowait(&self, members: &Members) {
        self.classic.leave_nowait(members);
        for session in self.sessions.values() {
            session.leave_nowait();
        }
    }
}
