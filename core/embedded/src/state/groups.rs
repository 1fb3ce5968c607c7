//! The coordinator's state machine for classic groups. It does no I/O, and takes the time as an argument.
//!
//! A group is bound to one topic, with the partition count at the group's creation. Every join, leave and expiry
//! increments the generation, which other members discover on their next request.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use tokio::time::Instant;

use super::{patterns, sticky};

/// A coordinator error. `Display` gives the text that follows `ERROR: `.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Refusal {
    GroupNotFound { group: String },
    MemberNotFound { member: String, group: String },
    OtherTopic { expected: String, actual: String },
    Generation { current: i64, requested: i64, group: String, member: String },
    NotOwner { partition: u32, member: String, group: String, generation: i64 },
    Duplicate { partition: u32, group: String, topic: String },
    Registered { reason: String },
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::GroupNotFound { group } => write!(f, "group_not_found group={group}"),
            Self::MemberNotFound { member, group } => write!(f, "member_not_found member={member} group={group}"),
            Self::OtherTopic { expected, actual } => {
                write!(f, "topic_not_assigned_to_group expected={expected} actual={actual}")
            }
            Self::Generation { current, requested, group, member } => {
                write!(f, "GEN_MISMATCH current={current} requested={requested} group={group} member={member}")
            }
            Self::NotOwner { partition, member, group, generation } => {
                write!(f, "NOT_OWNER partition={partition} member={member} group={group} generation={generation}")
            }
            Self::Duplicate { partition, group, topic } => {
                write!(f, "duplicate_partition partition={partition} group={group} topic={topic}")
            }
            Self::Registered { reason } => write!(f, "register_group_failed reason=\"{reason}\""),
        }
    }
}

/// An attempt to commit below the committed offset. Each command formats this error differently.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Regression {
    pub(crate) partition: u32,
    pub(crate) current: u64,
    pub(crate) attempted: u64,
}

#[derive(Debug, Clone)]
pub(crate) struct Member {
    pub(crate) last_seen: Instant,
    pub(crate) partitions: Vec<u32>,
}

/// A committed offset, and the older value that readers see during the replication lag.
#[derive(Debug, Clone, Default)]
pub(crate) struct Commit {
    offset: u64,
    /// Offsets that are not visible yet, with the time at which each becomes visible.
    pending: Vec<(Instant, u64)>,
    /// The offset that is visible until then, if any.
    seen: Option<u64>,
}

impl Commit {
    pub(crate) fn offset(&self) -> u64 {
        self.offset
    }

    pub(crate) fn set(&mut self, offset: u64, now: Instant, lag: Duration) {
        self.settle(now);
        self.offset = offset;
        if lag.is_zero() && self.pending.is_empty() {
            self.seen = Some(offset);
        } else {
            self.pending.push((now + lag, offset));
        }
    }

    fn settle(&mut self, now: Instant) {
        let due = self.pending.partition_point(|(from, _)| *from <= now);
        if let Some((_, offset)) = self.pending.drain(..due).next_back() {
            self.seen = Some(offset);
        }
    }

    pub(crate) fn seen(&self, now: Instant) -> Option<u64> {
        self.pending.iter().rfind(|(from, _)| *from <= now).map(|(_, offset)| *offset).or(self.seen)
    }
}

#[derive(Debug, Clone)]
pub(crate) struct Group {
    pub(crate) topic: String,
    pub(crate) partitions: u32,
    pub(crate) generation: i64,
    /// Distinguishes this group from deleted groups of the same name.
    pub(crate) registration_epoch: u64,
    is_sticky: bool,
    pub(crate) members: BTreeMap<String, Member>,
    pub(crate) rebalanced: Option<Instant>,
    commits: BTreeMap<u32, Commit>,
    /// The end of the grace period after a coordinator change, during which no member expires.
    grace_until: Option<Instant>,
    /// Accepted joins and leaves, with the time at which each takes effect.
    pending: Vec<(Instant, Change)>,
}

/// A membership change.
#[derive(Debug, Clone)]
enum Change {
    Joins(String),
    Leaves(String),
}

impl Group {
    fn new(topic: &str, partitions: u32, registration_epoch: u64, is_sticky: bool) -> Self {
        Self {
            topic: topic.to_owned(),
            partitions,
            generation: 0,
            registration_epoch,
            is_sticky,
            members: BTreeMap::new(),
            rebalanced: None,
            commits: BTreeMap::new(),
            grace_until: None,
            pending: Vec::new(),
        }
    }

    fn change(&mut self, change: Change, now: Instant, lag: Duration) {
        self.pending.push((now + lag, change));
        if lag.is_zero() {
            self.settle(now);
        }
    }

    fn settle(&mut self, now: Instant) -> bool {
        let due = self.pending.partition_point(|(due, _)| *due <= now);
        for (at, change) in self.pending.drain(..due).collect::<Vec<_>>() {
            match change {
                Change::Joins(member) => {
                    self.members.insert(member, Member { last_seen: at, partitions: Vec::new() });
                }
                Change::Leaves(member) => drop(self.members.remove(&member)),
            }
            self.rebalance(at);
        }
        due > 0
    }

    /// Whether a join or leave has been accepted but not applied yet.
    pub(crate) fn has_pending_change(&self) -> bool {
        !self.pending.is_empty()
    }

    /// `Stable` with members, `Dead` without.
    pub(crate) fn state(&self) -> &'static str {
        if self.members.is_empty() { "Dead" } else { "Stable" }
    }

    /// Increments the generation and reassigns the partitions. Members get contiguous ranges in id order, and the first
    /// members get any remainder. A sticky group uses [`sticky::assign`] instead.
    fn rebalance(&mut self, now: Instant) {
        self.generation += 1;
        let Ok(count) = u32::try_from(self.members.len()) else { return };
        if count == 0 {
            return;
        }
        self.rebalanced = Some(now);
        if self.is_sticky {
            return sticky::assign(
                self.partitions,
                self.members.values_mut().map(|member| &mut member.partitions).collect(),
            );
        }
        let (share, more) = (self.partitions / count, self.partitions % count);
        let mut next = 0;
        for (i, member) in (0..).zip(self.members.values_mut()) {
            let end = next + share + u32::from(i < more);
            member.partitions = (next..end).collect();
            next = end;
        }
    }

    fn check_generation(&self, group: &str, member: &str, requested: i64) -> Result<(), Refusal> {
        if !self.members.contains_key(member) {
            return Err(Refusal::MemberNotFound { member: member.to_owned(), group: group.to_owned() });
        }
        // The broker lets a negative generation pass.
        if requested >= 0 && requested != self.generation {
            let (group, member) = (group.to_owned(), member.to_owned());
            return Err(Refusal::Generation { current: self.generation, requested, group, member });
        }
        Ok(())
    }

    fn check_owner(&self, group: &str, member: &str, generation: i64, partition: u32) -> Result<(), Refusal> {
        self.check_generation(group, member, generation)?;
        match self.members.get(member) {
            Some(found) if found.partitions.contains(&partition) => Ok(()),
            _ => Err(Refusal::NotOwner { partition, member: member.to_owned(), group: group.to_owned(), generation }),
        }
    }

    /// Returns the committed offset that is visible at `now`.
    pub(crate) fn seen(&self, partition: u32, now: Instant) -> Option<u64> {
        self.commits.get(&partition)?.seen(now)
    }

    pub(crate) fn committed(&self) -> BTreeMap<u32, u64> {
        self.commits.iter().map(|(partition, commit)| (*partition, commit.offset)).collect()
    }
}

/// The group, member id and generation in a request.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Caller<'a> {
    pub(crate) group: &'a str,
    pub(crate) member: &'a str,
    pub(crate) generation: i64,
}

#[derive(Debug, Default)]
pub(crate) struct Groups {
    groups: BTreeMap<String, Group>,
    /// The delay before a join or leave takes effect.
    lag: Duration,
    is_sticky: bool,
    registrations: u64,
}

impl Groups {
    pub(crate) fn new(lag: Duration, is_sticky: bool) -> Self {
        Self { lag, is_sticky, ..Self::default() }
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&String, &Group)> {
        self.groups.iter()
    }

    /// Deletes a topic's groups with their members and offsets.
    pub(crate) fn remove_for_topic(&mut self, topic: &str) {
        self.groups.retain(|_, group| group.topic != topic);
    }

    pub(crate) fn get(&self, group: &str) -> Option<&Group> {
        self.groups.get(group)
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = &String> {
        self.groups.keys()
    }

    fn find(&mut self, group: &str) -> Result<&mut Group, Refusal> {
        self.groups.get_mut(group).ok_or_else(|| Refusal::GroupNotFound { group: group.to_owned() })
    }

    /// Checks that `topic`, which may be a pattern, matches the group's topic. An unknown group accepts any topic.
    pub(crate) fn check_topic(&self, group: &str, topic: &str) -> Result<(), Refusal> {
        match self.groups.get(group) {
            Some(found) if found.topic != topic && !patterns::matches(topic, &found.topic) => {
                Err(Refusal::OtherTopic { expected: found.topic.clone(), actual: topic.to_owned() })
            }
            _ => Ok(()),
        }
    }

    /// Creates an empty group. Repeating the same registration succeeds.
    pub(crate) fn register(&mut self, group: &str, topic: &str, partitions: u32) -> Result<(), Refusal> {
        let found = self.groups.entry(group.to_owned()).or_insert_with(|| {
            self.registrations += 1;
            Group::new(topic, partitions, self.registrations, self.is_sticky)
        });
        if found.topic != topic {
            let reason = format!("topic mismatch (existing: {}, requested: {topic})", found.topic);
            return Err(Refusal::Registered { reason });
        }
        if found.partitions != partitions {
            let reason = format!("partition count mismatch (existing: {}, requested: {partitions})", found.partitions);
            return Err(Refusal::Registered { reason });
        }
        Ok(())
    }

    /// Adds a member to a registered group, replacing any member with the same id. If the join is delayed, the returned
    /// assignment is empty.
    pub(crate) fn join(&mut self, group: &str, member: &str, now: Instant) -> Result<(i64, Vec<u32>), Refusal> {
        let lag = self.lag;
        let found = self.find(group)?;
        found.change(Change::Joins(member.to_owned()), now, lag);
        Ok((found.generation, found.members.get(member).map_or_else(Vec::new, |m| m.partitions.clone())))
    }

    /// Returns the time at which the next delayed join or leave takes effect.
    pub(crate) fn next_change(&self) -> Option<Instant> {
        self.groups.values().filter_map(|group| group.pending.first()).map(|(due, _)| *due).min()
    }

    /// Applies the joins and leaves that are due. Returns whether there were any.
    pub(crate) fn settle(&mut self, now: Instant) -> bool {
        self.groups.values_mut().fold(false, |changed, group| group.settle(now) | changed)
    }

    /// SYNC_GROUP and the resuming JOIN_GROUP: the assignment at this generation.
    pub(crate) fn sync(&mut self, caller: Caller<'_>, now: Instant) -> Result<Vec<u32>, Refusal> {
        self.heartbeat(caller, now)?;
        let found = self.find(caller.group)?;
        Ok(found.members.get(caller.member).map_or_else(Vec::new, |m| m.partitions.clone()))
    }

    /// Renews a member's session. A rejected heartbeat does not renew it.
    pub(crate) fn heartbeat(&mut self, caller: Caller<'_>, now: Instant) -> Result<(), Refusal> {
        let found = self.find(caller.group)?;
        found.check_generation(caller.group, caller.member, caller.generation)?;
        if let Some(member) = found.members.get_mut(caller.member) {
            member.last_seen = now;
        }
        Ok(())
    }

    pub(crate) fn leave(&mut self, caller: Caller<'_>, now: Instant) -> Result<(), Refusal> {
        let lag = self.lag;
        let found = self.find(caller.group)?;
        found.check_generation(caller.group, caller.member, caller.generation)?;
        found.change(Change::Leaves(caller.member.to_owned()), now, lag);
        Ok(())
    }

    /// Whether this is a member at the group's generation.
    pub(crate) fn check_generation(&self, caller: Caller<'_>) -> Result<(), Refusal> {
        let Caller { group, member, generation } = caller;
        let found = self.groups.get(group).ok_or_else(|| Refusal::GroupNotFound { group: group.to_owned() })?;
        found.check_generation(group, member, generation)
    }

    /// Whether this member may commit this partition.
    pub(crate) fn check_owner(&self, caller: Caller<'_>, partition: u32) -> Result<(), Refusal> {
        let Caller { group, member, generation } = caller;
        let found = self.groups.get(group).ok_or_else(|| Refusal::GroupNotFound { group: group.to_owned() })?;
        found.check_owner(group, member, generation, partition)
    }

    /// Atomically stores offsets that passed [`Groups::check_owner`].
    pub(crate) fn commit(
        &mut self,
        group: &str,
        offsets: &[(u32, u64)],
        now: Instant,
        lag: Duration,
    ) -> Result<Result<(), Regression>, Refusal> {
        let found = self.find(group)?;
        for (i, (partition, _)) in offsets.iter().enumerate() {
            if offsets[..i].iter().any(|(earlier, _)| earlier == partition) {
                let (group, topic) = (group.to_owned(), found.topic.clone());
                return Err(Refusal::Duplicate { partition: *partition, group, topic });
            }
        }
        for &(partition, attempted) in offsets {
            if let Some(commit) = found.commits.get(&partition)
                && attempted < commit.offset
            {
                return Ok(Err(Regression { partition, current: commit.offset, attempted }));
            }
        }
        for &(partition, offset) in offsets {
            found.commits.entry(partition).or_default().set(offset, now, lag);
        }
        Ok(Ok(()))
    }

    /// Returns the committed offset at which a fetch starts, if there is one. An offset of 0 counts as committed.
    pub(crate) fn start(&self, group: &str, topic: &str, partition: u32, now: Instant) -> Option<u64> {
        self.groups.get(group).filter(|found| found.topic == topic)?.seen(partition, now)
    }

    /// Removes the members that were silent for longer than `timeout` from the groups that `selected` selects, with
    /// one rebalance per group. Returns whether any were removed.
    pub(crate) fn expire(&mut self, now: Instant, timeout: Duration, selected: impl Fn(&str) -> bool) -> bool {
        let mut changed = false;
        for (name, group) in &mut self.groups {
            if group.grace_until.is_some_and(|until| now < until) || !selected(name) {
                continue;
            }
            let before = group.members.len();
            group.members.retain(|_, member| now.duration_since(member.last_seen) <= timeout);
            if group.members.len() != before {
                group.rebalance(now);
                changed = true;
            }
        }
        changed
    }

    /// Removes one member as if its session had just ended.
    pub(crate) fn expire_member(&mut self, group: &str, member: &str, now: Instant) -> bool {
        let Some(found) = self.groups.get_mut(group) else { return false };
        let gone = found.members.remove(member).is_some();
        if gone {
            found.rebalance(now);
        }
        gone
    }

    /// Starts the grace period of the selected groups after a coordinator change.
    pub(crate) fn on_coordinator_change(&mut self, now: Instant, timeout: Duration, which: impl Fn(&str) -> bool) {
        for (_, group) in self.groups.iter_mut().filter(|(name, _)| which(name)) {
            group.grace_until = Some(now + timeout);
        }
    }

    /// Simulates a standalone broker's restart, which keeps groups and offsets but loses members and generations.
    pub(crate) fn forget_members(&mut self) {
        for group in self.groups.values_mut() {
            group.members.clear();
            group.generation = 0;
            group.rebalanced = None;
        }
    }
}

#[cfg(test)]
mod tests;
