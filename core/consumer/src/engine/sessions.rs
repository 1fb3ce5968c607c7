//! The engine's [`Session`]s. A caller can change one only in a closure, after which its events are routed.

use std::collections::BTreeMap;
use std::collections::btree_map::{Values, ValuesMut};

use cursus_wire::Topic;

use super::session::Session;
use crate::error::Result;

/// The per-topic sessions by id. A topic that is subscribed to again gets a new id, so that late responses for its old
/// session are dropped.
#[derive(Default)]
pub(super) struct Sessions {
    by_id: BTreeMap<usize, Session>,
    /// A topic has at most one session at a time.
    ids: BTreeMap<Topic, usize>,
}

impl Sessions {
    pub(super) fn values(&self) -> Values<'_, usize, Session> {
        self.by_id.values()
    }

    pub(super) fn ids(&self) -> Vec<usize> {
        self.by_id.keys().copied().collect()
    }

    /// The topic of a session, which must exist.
    pub(super) fn topic(&self, id: usize) -> &Topic {
        &self.by_id[&id].member.topic
    }

    pub(super) fn has_topic(&self, topic: &Topic) -> bool {
        self.ids.contains_key(topic)
    }

    /// Adds the session of a topic that has none, and routes its first events.
    pub(super) fn insert(&mut self, id: usize, mut session: Session) {
        session.route();
        self.ids.insert(session.member.topic.clone(), id);
        self.by_id.insert(id, session);
    }

    /// Changes a topic's session, if it has one.
    pub(super) fn update_topic(&mut self, topic: &Topic, change: impl FnOnce(&mut Session)) {
        if let Some(&id) = self.ids.get(topic) {
            self.update(id, change);
        }
    }

    /// Changes one session, unless it has been removed.
    pub(super) fn update(&mut self, id: usize, change: impl FnOnce(&mut Session)) {
        if let Some(session) = self.by_id.get_mut(&id) {
            change(session);
            session.route();
        }
    }

    /// Changes each session, and routes its events before changing the next.
    pub(super) fn update_each(&mut self, mut change: impl FnMut(&mut Session)) {
        for session in self.by_id.values_mut() {
            change(session);
            session.route();
        }
    }

    /// Makes one change that spans the sessions, then routes the events of all.
    pub(super) fn update_together<T>(&mut self, change: impl FnOnce(ValuesMut<'_, usize, Session>) -> T) -> T {
        let result = change(self.by_id.values_mut());
        for session in self.by_id.values_mut() {
            session.route();
        }
        result
    }

    /// Forgets what the sessions know about the old cluster's logs. This only marks fetchers as due. They start with
    /// the next update, which `Engine::advance` makes before the engine waits again.
    pub(super) fn on_cluster_replaced(&mut self) -> Result<()> {
        let mut result = Ok(());
        for session in self.by_id.values_mut() {
            session.metadata.leaders.forget_epochs();
            let restarted = session.fetches.on_cluster_replaced();
            result = result.and(restarted);
        }
        result
    }

    /// Returns the estimated size of the largest group in which an assignment has changed since the last call.
    pub(super) fn take_rebalanced(&mut self) -> Option<u32> {
        let mut largest_group = None;
        for session in self.by_id.values_mut() {
            largest_group = largest_group.max(session.take_rebalanced());
        }
        largest_group
    }

    /// Removes the sessions whose members have finished. Returns true if there were any.
    pub(super) fn remove_finished(&mut self) -> bool {
        let count = self.by_id.len();
        for (_, session) in self.by_id.extract_if(.., |_, session| session.member.is_finished()) {
            self.ids.remove(&session.member.topic);
            session.dispose();
        }
        self.by_id.len() < count
    }

    pub(super) fn clear(&mut self) {
        self.by_id.clear();
        self.ids.clear();
    }

    /// Stops all fetchers, then drops the sessions.
    pub(super) fn stop(mut self) {
        for session in self.by_id.values_mut() {
            drop(session.fetches.stop(None));
        }
    }
}
