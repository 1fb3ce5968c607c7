//! The coordinator of subscription groups. It adds timers and offsets to the logic in `cursus_assignment`.
//!
//! State advances lazily: [`Subscriptions::catch_up`] removes members that missed their session or revocation timeout,
//! and applies the target assignments whose simulated computation time has passed. It runs only while there is a Raft
//! leader.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use cursus_assignment::{
    ComputedAssignment, ComputedResolution, Group, GroupSettings, Heartbeat, Held, MemberId, MemberState, Partition,
    Refusal, Topics,
};
use serde::Serialize;
use tokio::time::Instant;

use super::groups::{Commit, Delayed, Regression};
use crate::options::{Options, SubscriptionGroups};

/// The number of heartbeats per session timeout for a member with a stable assignment.
const BEATS_PER_SESSION: u32 = 5;

/// The heartbeat interval while a member's assignment is changing.
const REBALANCE_HEARTBEAT: Duration = Duration::from_millis(50);

/// A subscription group as its coordinator sees it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct SubscriptionGroupView {
    /// The group epoch, incremented by each change that requires a new assignment.
    pub epoch: u64,
    /// The group epoch for which the target assignment was computed.
    pub target_epoch: u64,
    /// The members by id.
    pub members: BTreeMap<String, SubscriptionMemberView>,
}

/// A member of a subscription group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct SubscriptionMemberView {
    /// The epoch of the target assignment that the member has reached.
    pub epoch: u64,
    /// `Stable`, `UnrevokedPartitions` (the member must still release revoked partitions) or `UnreleasedPartitions` (it
    /// is waiting for other members to release theirs).
    pub state: String,
    /// The assigned partitions, by topic.
    pub assigned: BTreeMap<String, Vec<u32>>,
    /// The revoked partitions that the member has not released yet, by topic.
    pub pending_revocation: BTreeMap<String, Vec<u32>>,
}

/// A member's session and revocation timers.
#[derive(Debug, Clone, Copy)]
struct Session {
    last_seen: Instant,
    /// Set while the member has revoked partitions to release.
    revoking: Option<Revocation>,
}

#[derive(Debug, Clone, Copy)]
struct Revocation {
    /// The value of `Member::revocations`, which tells this revocation from the next one.
    number: u64,
    /// When the revocation timeout started.
    since: Instant,
}

/// The circumstances in which the coordinator handles a heartbeat.
#[derive(Clone, Copy)]
pub(crate) struct HeartbeatContext<'a> {
    pub(crate) now: Instant,
    pub(crate) options: &'a Options,
    /// Whether the coordinator is running and there is a Raft leader.
    pub(crate) can_coordinate: bool,
}

/// A group with its timers and offsets.
#[derive(Debug, Clone)]
pub(crate) struct SubscriptionGroup {
    group: Group,
    sessions: BTreeMap<MemberId, Session>,
    /// The topics that the members' patterns match, already computed but withheld until the given time to simulate a
    /// slow coordinator. `assignment` does the same for the next target assignment.
    resolution: Option<Delayed<ComputedResolution>>,
    assignment: Option<Delayed<ComputedAssignment>>,
    commits: BTreeMap<Partition, Commit>,
}

impl SubscriptionGroup {
    /// Applies topic changes, removes members that missed their session or revocation timeout, and advances the
    /// computation of the target assignment. Returns whether a member was removed or the target changed.
    fn catch_up(&mut self, topics: &Arc<Topics>, now: Instant, options: &Options) -> bool {
        let settings = options.subscription_groups.unwrap_or_default();
        self.group.set_topics(topics.clone());
        // Drop the offsets of deleted topics. A recreated topic has a new id.
        self.commits.retain(|partition, _| topics.get(partition.topic).is_some());

        let is_over = |session: &Session| {
            let is_late =
                session.revoking.is_some_and(|revocation| now - revocation.since > settings.revocation_timeout);
            now - session.last_seen > options.session_timeout || is_late
        };
        let gone: Vec<_> = self.sessions.extract_if(.., |_, session| is_over(session)).map(|(id, _)| id).collect();
        for member in &gone {
            self.group.remove(member);
        }

        let before = self.group.target_epoch();
        self.compute(now, settings.assignor_delay);
        !gone.is_empty() || self.group.target_epoch() != before
    }

    /// Starts the two computations that the group may need: matching patterns against the topics, and computing a
    /// target assignment. Each result is applied `delay` after its start. At most one of each kind is in progress at a
    /// time.
    fn compute(&mut self, now: Instant, delay: Duration) {
        loop {
            if let Some(done) = self.resolution.take_if(|resolution| resolution.due <= now) {
                self.group.resolved(done.value);
            }
            if let Some(done) = self.assignment.take_if(|assignment| assignment.due <= now) {
                self.group.assigned(done.value);
            }

            let mut begun = false;
            if self.resolution.is_none()
                && let Some(task) = self.group.resolution_due()
            {
                self.resolution = Some(Delayed { due: now + delay, value: task.compute() });
                begun = true;
            }
            if self.assignment.is_none()
                && let Some(task) = self.group.assignment_due()
            {
                self.assignment = Some(Delayed { due: now + delay, value: task.compute() });
                begun = true;
            }
            if !begun || !delay.is_zero() {
                return;
            }
        }
    }

    /// Handles a heartbeat, moving the member towards the current target assignment. A new target is computed only if
    /// `can_coordinate` is true.
    fn heartbeat(
        &mut self,
        id: &str,
        heartbeat: Heartbeat,
        HeartbeatContext { now, options, can_coordinate }: HeartbeatContext<'_>,
    ) -> Result<HeartbeatResult, Refusal> {
        let member = self.group.heartbeat(id, heartbeat)?;
        let current = member.current();
        let is_revoking = current.state == MemberState::UnrevokedPartitions;
        let revocations = member.revocations();
        let epoch = current.epoch;
        let assigned = current.assigned.clone();
        let is_stable = current.state == MemberState::Stable;

        let session = self.sessions.entry(id.into()).or_insert(Session { last_seen: now, revoking: None });
        session.last_seen = now;
        // Only a new revocation restarts the timer, so heartbeats cannot extend the deadline.
        let ongoing = session.revoking.filter(|revocation| revocation.number == revocations);
        session.revoking = is_revoking.then(|| ongoing.unwrap_or(Revocation { number: revocations, since: now }));

        if can_coordinate {
            self.compute(now, options.subscription_groups.unwrap_or_default().assignor_delay);
        }
        let is_settled = is_stable && epoch == self.group.epoch() && self.resolution.is_none();
        Ok(HeartbeatResult { epoch, assigned, is_settled })
    }
}

/// The result of a heartbeat.
#[derive(Debug)]
pub(crate) struct HeartbeatResult {
    pub(crate) epoch: u64,
    pub(crate) assigned: Held,
    /// Whether the member owns exactly its target partitions for the current group epoch, and no pattern is being
    /// matched against the topics.
    pub(crate) is_settled: bool,
}

impl HeartbeatResult {
    /// Returns the delay before the member's next heartbeat.
    pub(crate) fn next_heartbeat(&self, session_timeout: Duration) -> Duration {
        let usual = session_timeout / BEATS_PER_SESSION;
        if self.is_settled { usual } else { REBALANCE_HEARTBEAT.min(usual) }
    }
}

/// All subscription groups.
#[derive(Debug, Default)]
pub(crate) struct Subscriptions {
    groups: BTreeMap<String, SubscriptionGroup>,
}

impl Subscriptions {
    pub(crate) fn has(&self, group: &str) -> bool {
        self.groups.contains_key(group)
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = &String> {
        self.groups.keys()
    }

    /// Brings a group up to date: applies topic changes, removes timed-out members, and applies a target assignment
    /// whose simulated computation time has passed.
    pub(crate) fn catch_up(&mut self, group: &str, topics: &Arc<Topics>, now: Instant, options: &Options) {
        if let Some(found) = self.groups.get_mut(group) {
            found.catch_up(topics, now, options);
        }
    }

    pub(crate) fn heartbeat(
        &mut self,
        group: &str,
        member: &str,
        heartbeat: Heartbeat,
        topics: &Arc<Topics>,
        context: HeartbeatContext<'_>,
    ) -> Result<HeartbeatResult, Refusal> {
        if let Some(found) = self.groups.get_mut(group) {
            return found.heartbeat(member, heartbeat, context);
        }
        if heartbeat.epoch > 0 {
            return Err(Refusal::UnknownMember);
        }

        // Store the group only if its first join succeeds.
        let settings = context.options.subscription_groups.unwrap_or_default();
        let mut made = SubscriptionGroup::new(&settings, topics.clone());
        let result = made.heartbeat(member, heartbeat, context)?;
        self.groups.insert(group.to_owned(), made);
        Ok(result)
    }

    /// Removes a member. Returns whether it existed.
    pub(crate) fn remove(&mut self, group: &str, member: &str) -> bool {
        let Some(found) = self.groups.get_mut(group) else { return false };
        found.sessions.remove(member);
        found.group.remove(member)
    }

    /// Returns the committed offset that is visible at `now`, if any.
    pub(crate) fn seen(&self, group: &str, partition: Partition, now: Instant) -> Option<u64> {
        self.groups.get(group)?.commits.get(&partition)?.seen(now)
    }

    /// Checks that a member may fetch a partition's committed offset: its epoch must be valid, and the partition must
    /// be assigned to it and not be under revocation.
    pub(crate) fn check_fetch(
        &self,
        group: &str,
        member: &str,
        epoch: u64,
        partition: Partition,
    ) -> Result<(), Refusal> {
        self.groups.get(group).ok_or(Refusal::UnknownMember)?.group.check_fetch(member, epoch, partition)
    }

    /// Checks that a member may commit these partitions.
    pub(crate) fn check_commit<'a>(
        &self,
        group: &str,
        member: &str,
        epoch: u64,
        partitions: impl IntoIterator<Item = &'a Partition>,
    ) -> Result<(), Refusal> {
        let found = self.groups.get(group).ok_or(Refusal::UnknownMember)?;
        partitions.into_iter().try_for_each(|partition| found.group.check_commit(member, epoch, *partition))
    }

    /// Checks that no offset is below the committed one.
    pub(crate) fn check_offsets(&self, group: &str, offsets: &BTreeMap<Partition, u64>) -> Result<(), Regression> {
        let Some(found) = self.groups.get(group) else { return Ok(()) };
        for (partition, &attempted) in offsets {
            let current = found.commits.get(partition).map_or(0, Commit::offset);
            if attempted < current {
                return Err(Regression { partition: partition.number, current, attempted });
            }
        }
        Ok(())
    }

    /// Stores offsets that passed `check_commit` and `check_offsets`.
    pub(crate) fn commit(&mut self, group: &str, offsets: &BTreeMap<Partition, u64>, now: Instant, lag: Duration) {
        let Some(found) = self.groups.get_mut(group) else { return };
        for (partition, offset) in offsets {
            found.commits.entry(*partition).or_default().set(*offset, now, lag);
        }
    }

    pub(crate) fn committed(&self, group: &str, topic: cursus_assignment::TopicId) -> BTreeMap<u32, u64> {
        let Some(found) = self.groups.get(group) else { return BTreeMap::new() };
        let commits = found.commits.iter();
        commits.filter(|(at, _)| at.topic == topic).map(|(at, commit)| (at.number, commit.offset())).collect()
    }

    /// Removes timed-out members from the selected groups, and applies the target assignments whose simulated
    /// computation time has passed. Returns whether a member was removed or a target assignment changed.
    pub(crate) fn expire(
        &mut self,
        topics: &Arc<Topics>,
        now: Instant,
        options: &Options,
        selected: impl Fn(&str) -> bool,
    ) -> bool {
        let mut changed = false;
        for (name, group) in &mut self.groups {
            if selected(name) {
                changed |= group.catch_up(topics, now, options);
            }
        }
        changed
    }

    /// Restarts the timers of the selected groups after a coordinator change, so that members have time to find the new
    /// coordinator.
    pub(crate) fn on_coordinator_change(&mut self, now: Instant, which: impl Fn(&str) -> bool) {
        for (_, group) in self.groups.iter_mut().filter(|(name, _)| which(name)) {
            for session in group.sessions.values_mut() {
                session.last_seen = now;
                if let Some(revocation) = &mut session.revoking {
                    revocation.since = now;
                }
            }
        }
    }

    /// Simulates a standalone broker's restart, which loses members but keeps groups, epochs and offsets.
    pub(crate) fn forget_members(&mut self) {
        for group in self.groups.values_mut() {
            for (member, _) in std::mem::take(&mut group.sessions) {
                group.group.remove(&member);
            }
        }
    }

    /// Describes a group without modifying it. If `now` is given, the description includes the member expiries and
    /// target assignments that are due by then.
    pub(crate) fn view(
        &self,
        group: &str,
        topics: &Arc<Topics>,
        now: Option<(Instant, &Options)>,
    ) -> Option<SubscriptionGroupView> {
        let mut found = self.groups.get(group)?.clone();
        if let Some((now, options)) = now {
            found.catch_up(topics, now, options);
        }
        Some(found.view(topics))
    }
}

impl SubscriptionGroup {
    fn new(settings: &SubscriptionGroups, topics: Arc<Topics>) -> Self {
        let SubscriptionGroups { assignor, unresolved_pattern, subscription_consistency, .. } = *settings;
        let group = Group::new(GroupSettings { assignor, unresolved_pattern, subscription_consistency }, topics);
        Self { group, sessions: BTreeMap::new(), resolution: None, assignment: None, commits: BTreeMap::new() }
    }

    fn view(&self, topics: &Topics) -> SubscriptionGroupView {
        let group = &self.group;
        let named = |held: &Held| {
            let mut by_topic: BTreeMap<String, Vec<u32>> = BTreeMap::new();
            for partition in held.keys() {
                let name = topics.get(partition.topic).map_or("deleted", |topic| &topic.name);
                by_topic.entry(name.to_owned()).or_default().push(partition.number);
            }
            by_topic
        };
        let members = group.members().iter().map(|(id, member)| {
            let current = member.current();
            let view = SubscriptionMemberView {
                epoch: current.epoch,
                state: format!("{:?}", current.state),
                assigned: named(&current.assigned),
                pending_revocation: named(&current.pending_revocation),
            };
            (id.to_string(), view)
        });
        SubscriptionGroupView { epoch: group.epoch(), target_epoch: group.target_epoch(), members: members.collect() }
    }
}
