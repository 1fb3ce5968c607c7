//! The coordinator's state machine for classic, cooperative and multi-topic groups. It does no I/O, and takes the time
//! as an argument.
//!
//! A group is bound to its topics, with their partition counts at its creation or last extension. Every join, leave and expiry increments
//! the generation, which other members discover on their next request. A cooperative group tracks changes in an
//! [`Ownership`] instead of a generation.

mod cooperative;
mod registration;
mod sticky;
mod write_fault;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use cursus_wire::cooperative::Token;
use cursus_wire::quote;
use tokio::time::Instant;

pub(crate) use cooperative::Ownership;
pub(crate) use registration::Registration;
pub use write_fault::WriteOutcome;

use super::patterns;
use write_fault::WriteFault;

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
    CooperativeRequired,
    Fenced,
    Unavailable,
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
            Self::Registered { reason } => write!(f, "register_group_failed reason={}", quote(reason)),
            Self::CooperativeRequired => f.write_str("cooperative_protocol_required"),
            Self::Fenced => f.write_str("cooperative_fenced"),
            Self::Unavailable => f.write_str("coordinator_not_available"),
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

/// A value that takes effect at a later time, to simulate replication or a slow coordinator.
#[derive(Debug, Clone)]
pub(super) struct Delayed<T> {
    pub(super) due: Instant,
    pub(super) value: T,
}

/// A committed offset, and the older value that readers see during the replication lag.
#[derive(Debug, Clone, Default)]
pub(crate) struct Commit {
    offset: u64,
    /// Offsets that are not visible yet.
    pending: Vec<Delayed<u64>>,
    /// The committed offset that readers see until the first offset in `pending` becomes visible. `None` if they see no
    /// committed offset yet.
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
            self.pending.push(Delayed { due: now + lag, value: offset });
        }
    }

    fn settle(&mut self, now: Instant) {
        let due = self.pending.partition_point(|offset| offset.due <= now);
        if let Some(latest) = self.pending.drain(..due).next_back() {
            self.seen = Some(latest.value);
        }
    }

    pub(crate) fn seen(&self, now: Instant) -> Option<u64> {
        self.pending.iter().rfind(|offset| offset.due <= now).map(|offset| offset.value).or(self.seen)
    }
}

#[derive(Debug, Clone)]
pub(crate) struct Group {
    pub(crate) topic: String,
    pub(crate) partitions: u32,
    pub(crate) generation: i64,
    /// Distinguishes this group from deleted groups of the same name.
    pub(crate) registration_epoch: u64,
    /// Set in a multi-topic group, whose assignments and commits are then keyed by slot: a partition's index when the
    /// partitions of all the group's topics are numbered consecutively.
    pub(crate) registration: Option<Registration>,
    /// The partition ownership of a cooperative group, from which `members` is then derived. `None` in any other group.
    pub(crate) cooperative: Option<Ownership>,
    /// The partitions whose offsets a transaction is committing. A cooperative group does not assign them to a new
    /// owner until that is complete.
    pub(crate) reserved: BTreeSet<u32>,
    is_sticky: bool,
    pub(crate) members: BTreeMap<String, Member>,
    pub(crate) rebalanced: Option<Instant>,
    commits: BTreeMap<u32, Commit>,
    /// The end of the grace period after a coordinator change, during which no member expires.
    grace_until: Option<Instant>,
    /// The broker that the group was moved away from, until a commit has reached it.
    pub(crate) former_coordinator: Option<usize>,
    /// Accepted joins and leaves that have not taken effect yet.
    pending: Vec<Delayed<Change>>,
    pub(crate) write_fault: WriteFault,
}

/// A membership change.
#[derive(Debug, Clone)]
enum Change {
    Joins(String),
    Leaves(String),
    Ownership(Ownership),
}

impl Group {
    fn new(topic: &str, partitions: u32, registration_epoch: u64, is_sticky: bool) -> Self {
        Self {
            topic: topic.to_owned(),
            partitions,
            generation: 0,
            registration_epoch,
            registration: None,
            cooperative: None,
            reserved: BTreeSet::new(),
            is_sticky,
            members: BTreeMap::new(),
            rebalanced: None,
            commits: BTreeMap::new(),
            grace_until: None,
            former_coordinator: None,
            pending: Vec::new(),
            write_fault: WriteFault::default(),
        }
    }

    fn change(&mut self, change: Change, now: Instant, lag: Duration) {
        self.pending.push(Delayed { due: now + lag, value: change });
        if lag.is_zero() {
            self.settle(now);
        }
    }

    fn settle(&mut self, now: Instant) -> bool {
        let due = self.pending.partition_point(|change| change.due <= now);
        for Delayed { due: at, value: change } in self.pending.drain(..due).collect::<Vec<_>>() {
            match change {
                Change::Joins(id) => {
                    let member = self.members.entry(id).or_insert(Member { last_seen: at, partitions: Vec::new() });
                    member.last_seen = at;
                    self.rebalance(at);
                }
                Change::Leaves(id) => {
                    self.members.remove(&id);
                    self.rebalance(at);
                }
                Change::Ownership(ownership) => {
                    if let Some(stored) = self.write_fault.write(ownership) {
                        self.install(stored, at);
                    }
                }
            }
        }
        due > 0
    }

    fn install(&mut self, ownership: Ownership, now: Instant) {
        let members = ownership.owners().map(|(id, partitions)| {
            let last_seen = self.members.get(id).map_or(now, |member| member.last_seen);
            (id.clone(), Member { last_seen, partitions })
        });
        self.members = members.collect();
        self.partitions = ownership.partition_count();
        self.cooperative = Some(ownership);
        self.rebalanced = Some(now);
    }

    /// Returns the partition ownership that a cooperative group will have once its pending change is stored, or `None`
    /// if no such change is pending.
    fn pending_ownership(&self) -> Option<&Ownership> {
        match &self.pending.last()?.value {
            Change::Ownership(ownership) => Some(ownership),
            Change::Joins(_) | Change::Leaves(_) => None,
        }
    }

    pub(crate) fn reads(&self, topic: &str) -> bool {
        self.registration.as_ref().map_or(self.topic == topic, |registration| registration.topics.contains_key(topic))
    }

    /// Returns the key under which a partition is assigned and committed: its number, or in a multi-topic group its
    /// index among the partitions of all topics. An unregistered partition gets a key that no member owns.
    fn slot(&self, topic: &str, partition: u32) -> u32 {
        self.registration.as_ref().map_or(partition, |found| found.slot(topic, partition).unwrap_or(u32::MAX))
    }

    /// A member's partitions for replies that list plain partition numbers. Empty in a multi-topic group.
    pub(crate) fn assignments(&self, member: &str) -> &[u32] {
        if self.registration.is_some() {
            return &[];
        }
        self.members.get(member).map_or(&[], |found| &found.partitions)
    }

    /// A member's partitions in a multi-topic group.
    pub(crate) fn topic_assignments(&self, member: &str) -> impl Iterator<Item = (&str, u32)> {
        let slots = self.members.get(member).map_or(&[][..], |found| &found.partitions);
        slots.iter().filter_map(|slot| self.registration.as_ref()?.partition(*slot))
    }

    /// Whether a join or leave has been accepted but not applied yet.
    pub(crate) fn has_pending_change(&self) -> bool {
        !self.pending.is_empty()
    }

    /// Returns the group's state name: `Stable` if it has members, otherwise `Dead`.
    pub(crate) fn state(&self) -> &'static str {
        if self.members.is_empty() { "Dead" } else { "Stable" }
    }

    /// Increments the generation and reassigns the partitions. Members get contiguous ranges in id order, and the first
    /// members get any remainder. With `is_sticky` (Wire v2), [`sticky::assign`] assigns them instead. A cooperative
    /// group only rebalances its `Ownership`, and keeps its generation.
    fn rebalance(&mut self, now: Instant) {
        if let Some(mut ownership) = self.cooperative.take() {
            ownership.retain(|id| self.members.contains_key(id), &self.reserved);
            self.install(ownership, now);
            return;
        }

        self.generation += 1;
        let Ok(count) = u32::try_from(self.members.len()) else { return };
        if count == 0 {
            return;
        }

        self.rebalanced = Some(now);
        if self.is_sticky {
            let owned = self.members.values_mut().map(|member| &mut member.partitions).collect();
            sticky::assign(self.partitions, owned);
            return;
        }

        let share = self.partitions / count;
        let remainder = self.partitions % count;
        let mut next = 0;
        for (i, member) in (0..).zip(self.members.values_mut()) {
            let end = next + share + u32::from(i < remainder);
            member.partitions = (next..end).collect();
            next = end;
        }
    }

    fn check_generation(&self, group: &str, member: &str, requested: i64) -> Result<(), Refusal> {
        if self.cooperative.is_some() {
            return Err(Refusal::CooperativeRequired);
        }
        if !self.members.contains_key(member) {
            return Err(Refusal::MemberNotFound { member: member.to_owned(), group: group.to_owned() });
        }
        // Like the real broker, accept any negative generation without comparing it to the group's.
        if requested >= 0 && requested != self.generation {
            return Err(Refusal::Generation {
                current: self.generation,
                requested,
                group: group.to_owned(),
                member: member.to_owned(),
            });
        }
        Ok(())
    }

    /// Returns the committed offset that is visible at `now`.
    pub(crate) fn seen(&self, topic: &str, partition: u32, now: Instant) -> Option<u64> {
        self.commits.get(&self.slot(topic, partition))?.seen(now)
    }

    pub(crate) fn committed_by_slot(&self) -> BTreeMap<u32, u64> {
        self.commits.iter().map(|(slot, commit)| (*slot, commit.offset)).collect()
    }

    pub(crate) fn committed(&self, topic: &str) -> BTreeMap<u32, u64> {
        let entry = |(slot, commit): (&u32, &Commit)| {
            let (name, number) = match &self.registration {
                Some(registration) => registration.partition(*slot)?,
                None => (&*self.topic, *slot),
            };
            (name == topic).then_some((number, commit.offset))
        };
        self.commits.iter().filter_map(entry).collect()
    }
}

/// The group, member id and generation in a request.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Caller<'a> {
    pub(crate) group: &'a str,
    pub(crate) member: &'a str,
    pub(crate) generation: i64,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct Groups {
    groups: BTreeMap<String, Group>,
    /// The delay before a join or leave takes effect.
    lag: Duration,
    is_sticky: bool,
    /// How often a group of each name has been created or extended.
    registrations: BTreeMap<String, u64>,
}

impl Groups {
    pub(crate) fn new(lag: Duration, is_sticky: bool) -> Self {
        Self { lag, is_sticky, ..Self::default() }
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&String, &Group)> {
        self.groups.iter()
    }

    /// Deletes a topic's groups with their members and offsets. A deletion uses up a registration epoch.
    pub(crate) fn remove_for_topic(&mut self, topic: &str) {
        for (name, group) in self.groups.extract_if(.., |_, group| group.reads(topic)) {
            self.registrations.insert(name, group.registration_epoch + 1);
        }
    }

    pub(crate) fn get(&self, group: &str) -> Option<&Group> {
        self.groups.get(group)
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = &String> {
        self.groups.keys()
    }

    fn existing(&self, group: &str) -> Result<&Group, Refusal> {
        self.groups.get(group).ok_or_else(|| Refusal::GroupNotFound { group: group.to_owned() })
    }

    pub(crate) fn find(&mut self, group: &str) -> Result<&mut Group, Refusal> {
        self.groups.get_mut(group).ok_or_else(|| Refusal::GroupNotFound { group: group.to_owned() })
    }

    /// Checks that `topic`, which may be a pattern, matches the group's topic. An unknown group accepts any topic.
    pub(crate) fn check_topic(&self, group: &str, topic: &str) -> Result<(), Refusal> {
        match self.groups.get(group) {
            Some(found) if found.reads(topic) => Ok(()),
            Some(Group { registration: Some(registration), .. }) => {
                let expected = registration.pattern.clone().unwrap_or_else(|| registration.list());
                Err(Refusal::OtherTopic { expected, actual: topic.to_owned() })
            }
            Some(found) if !patterns::matches(topic, &found.topic) => {
                Err(Refusal::OtherTopic { expected: found.topic.clone(), actual: topic.to_owned() })
            }
            _ => Ok(()),
        }
    }

    /// Creates an empty group. Repeating the same registration succeeds.
    pub(crate) fn register(&mut self, group: &str, topic: &str, partitions: u32) -> Result<(), Refusal> {
        let found = self.groups.entry(group.to_owned()).or_insert_with(|| {
            let epoch = self.registrations.entry(group.to_owned()).or_default();
            *epoch += 1;
            Group::new(topic, partitions, *epoch, self.is_sticky)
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

    /// Gives an existing classic group the partitions that its topic has gained, as a Wire v2 broker does before it
    /// checks a registration. `is_reserved` tells whether a transaction is committing a partition's offset.
    pub(crate) fn extend(
        &mut self,
        group: &str,
        topic: &str,
        partitions: u32,
        is_reserved: impl Fn(u32) -> bool,
    ) -> Result<(), Refusal> {
        let refuse = |reason| Err(Refusal::Registered { reason });
        let name = quote(group);
        let Some(found) = self.groups.get_mut(group) else { return Ok(()) };
        if found.has_pending_change() {
            return refuse(format!("group {name} lifecycle update in progress"));
        }
        if found.registration.is_some() {
            return refuse(format!("cannot register subscription group {name} through single-topic registration"));
        }
        if found.topic != topic || found.partitions >= partitions {
            return Ok(());
        }
        if !found.members.is_empty() || (0..found.partitions).any(is_reserved) {
            return refuse(format!(
                "cannot expand group {name} with active members or pending transaction offset reservations"
            ));
        }

        found.partitions = partitions;
        found.generation = 0;
        found.rebalanced = None;
        found.registration_epoch += 1;
        self.registrations.insert(group.to_owned(), found.registration_epoch);
        Ok(())
    }

    /// Creates a multi-topic group. Repeating the same registration succeeds.
    pub(crate) fn register_topics(&mut self, group: &str, registration: Registration) -> Result<(), Refusal> {
        match self.groups.get(group) {
            Some(found) if found.registration.as_ref() == Some(&registration) => {}
            Some(_) => {
                return Err(Refusal::Registered {
                    reason: format!("subscription mismatch for group {}", quote(group)),
                });
            }
            None => {
                self.register(group, registration.display_name(), registration.topics.values().sum())?;
                self.find(group)?.registration = Some(registration);
            }
        }
        Ok(())
    }

    /// Queues a cooperative group's new partition ownership, which takes effect after the rebalance lag. No other
    /// change may be pending.
    pub(crate) fn set_ownership(&mut self, group: &str, ownership: Ownership, now: Instant) -> Result<(), Refusal> {
        let lag = self.lag;
        self.find(group)?.change(Change::Ownership(ownership), now, lag);
        Ok(())
    }

    /// Checks the ownership token of a fetch or commit. A cooperative group requires a valid token, and any other group
    /// rejects one.
    pub(crate) fn check_token(&self, group: &str, token: Option<&Token>) -> Result<(), Refusal> {
        let found = self.groups.get(group);
        let pending = found.and_then(Group::pending_ownership);
        match (found.and_then(|found| found.cooperative.as_ref()), token) {
            (None, None) => Ok(()),
            (_, Some(_)) if found.is_some_and(|found| found.write_fault.awaits_replay()) => Err(Refusal::Unavailable),
            (Some(_), None) => Err(Refusal::CooperativeRequired),
            (Some(_), Some(token)) if pending.is_some_and(|next| !next.is_valid(token)) => Err(Refusal::Unavailable),
            (Some(current), Some(token)) if current.is_valid(token) => Ok(()),
            _ => Err(Refusal::Fenced),
        }
    }

    /// Adds a member to an existing group, or only renews its session if the id is already a member. Returns the
    /// group's generation and the member's partitions; if `rebalance_lag` delays the join, both are from before it.
    pub(crate) fn join(&mut self, group: &str, member: &str, now: Instant) -> Result<(i64, Vec<u32>), Refusal> {
        let lag = self.lag;
        let found = self.find(group)?;
        if found.cooperative.is_some() || found.pending_ownership().is_some() {
            return Err(Refusal::CooperativeRequired);
        }
        if found.write_fault.awaits_replay() {
            return Err(Refusal::Unavailable);
        }
        found.change(Change::Joins(member.to_owned()), now, lag);
        Ok((found.generation, found.assignments(member).to_vec()))
    }

    /// Returns the time at which the next delayed join or leave takes effect.
    pub(crate) fn next_change(&self) -> Option<Instant> {
        self.groups.values().filter_map(|group| group.pending.first()).map(|change| change.due).min()
    }

    /// Applies the joins and leaves that are due. Returns whether there were any.
    pub(crate) fn settle(&mut self, now: Instant) -> bool {
        let mut changed = false;
        for group in self.groups.values_mut() {
            changed |= group.settle(now);
        }
        changed
    }

    /// Renews a member's session and returns its partitions, for SYNC_GROUP and for a JOIN_GROUP that resumes a
    /// membership.
    pub(crate) fn sync(&mut self, caller: Caller<'_>, now: Instant) -> Result<Vec<u32>, Refusal> {
        self.heartbeat(caller, now)?;
        let found = self.find(caller.group)?;
        Ok(found.assignments(caller.member).to_vec())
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

    /// Checks that the caller is a member of the group and has its current generation.
    pub(crate) fn check_generation(&self, caller: Caller<'_>) -> Result<(), Refusal> {
        self.existing(caller.group)?.check_generation(caller.group, caller.member, caller.generation)
    }

    /// Checks that the caller owns this partition of the group's only topic. Always fails in a multi-topic group.
    pub(crate) fn check_owner(&self, caller: Caller<'_>, partition: u32) -> Result<(), Refusal> {
        self.check_topic_owner(caller, "", partition)
    }

    /// Checks that the caller owns this partition. The topic must have passed [`Groups::check_topic`].
    pub(crate) fn check_topic_owner(&self, caller: Caller<'_>, topic: &str, partition: u32) -> Result<(), Refusal> {
        self.check_generation(caller)?;
        let Caller { group, member, generation } = caller;
        let found = self.existing(group)?;
        match found.members.get(member) {
            Some(owner) if owner.partitions.contains(&found.slot(topic, partition)) => Ok(()),
            _ => Err(Refusal::NotOwner { partition, member: member.to_owned(), group: group.to_owned(), generation }),
        }
    }

    /// Checks that no partition is listed twice and that no offset decreases.
    pub(crate) fn check_offsets(
        &self,
        group: &str,
        topic: &str,
        offsets: &[(u32, u64)],
    ) -> Result<Result<(), Regression>, Refusal> {
        let found = self.existing(group)?;
        for (i, (partition, _)) in offsets.iter().enumerate() {
            if offsets[..i].iter().any(|(earlier, _)| earlier == partition) {
                return Err(Refusal::Duplicate {
                    partition: *partition,
                    group: group.to_owned(),
                    topic: topic.to_owned(),
                });
            }
        }

        for &(partition, attempted) in offsets {
            if let Some(commit) = found.commits.get(&found.slot(topic, partition))
                && attempted < commit.offset
            {
                return Ok(Err(Regression { partition, current: commit.offset, attempted }));
            }
        }
        Ok(Ok(()))
    }

    /// Commits all of the offsets, or none if one is rejected. The caller has checked that the member owns the
    /// partitions.
    pub(crate) fn commit(
        &mut self,
        group: &str,
        topic: &str,
        offsets: &[(u32, u64)],
        now: Instant,
        lag: Duration,
    ) -> Result<Result<(), Regression>, Refusal> {
        if let Err(regression) = self.check_offsets(group, topic, offsets)? {
            return Ok(Err(regression));
        }

        let found = self.find(group)?;
        for &(partition, offset) in offsets {
            found.commits.entry(found.slot(topic, partition)).or_default().set(offset, now, lag);
        }
        Ok(Ok(()))
    }

    /// Returns the committed offset at which a fetch starts, if there is one. An offset of 0 counts as committed.
    pub(crate) fn start(&self, group: &str, topic: &str, partition: u32, now: Instant) -> Option<u64> {
        self.groups.get(group).filter(|found| found.reads(topic))?.seen(topic, partition, now)
    }

    /// Removes the members that were silent for longer than `timeout` from the groups that `selected` selects, with one
    /// rebalance per group. In a cooperative group the removal takes effect only after `rebalance_lag`, like any other
    /// membership change. Returns whether any member timed out.
    pub(crate) fn expire(&mut self, now: Instant, timeout: Duration, selected: impl Fn(&str) -> bool) -> bool {
        let mut changed = false;
        for (name, group) in &mut self.groups {
            let is_in_grace = group.grace_until.is_some_and(|until| now < until);
            let is_storing = group.pending_ownership().is_some() || group.write_fault.awaits_replay();
            if is_in_grace || is_storing || !selected(name) {
                continue;
            }
            let is_live = |member: &Member| now.duration_since(member.last_seen) <= timeout;
            if group.members.values().all(is_live) {
                continue;
            }

            changed = true;
            if let Some(mut next) = group.cooperative.clone() {
                next.retain(|id| group.members.get(id).is_some_and(is_live), &group.reserved);
                group.change(Change::Ownership(next), now, self.lag);
            } else {
                group.members.retain(|_, member| is_live(member));
                group.rebalance(now);
            }
        }
        changed
    }

    /// Removes one member as if its session had just ended.
    pub(crate) fn expire_member(&mut self, group: &str, member: &str, now: Instant) -> bool {
        let Some(found) = self.groups.get_mut(group) else { return false };
        // Apply a cooperative group's pending ownership change first. It may still list the member, so applying it
        // later would bring the member back.
        if let Some(ownership) = found.pending_ownership().cloned() {
            found.pending.clear();
            found.install(ownership, now);
        }

        let gone = found.members.remove(member).is_some();
        if gone {
            found.write_fault.remove_member(member, &found.reserved);
            found.rebalance(now);
        }
        gone
    }

    /// Handles a coordinator change for the selected groups: none of their members expires for `timeout`. The new
    /// coordinator replays its log, so a membership change that `fail_membership_write` failed is applied if it reached
    /// the log, and discarded otherwise.
    pub(crate) fn on_coordinator_change(&mut self, now: Instant, timeout: Duration, which: impl Fn(&str) -> bool) {
        for (_, group) in self.groups.iter_mut().filter(|(name, _)| which(name)) {
            group.grace_until = Some(now + timeout);
            if let Some(stored) = group.write_fault.replay() {
                group.install(stored, now);
            }
        }
    }

    /// Cancels the failures injected with `fail_membership_write` that have not happened yet.
    pub(crate) fn clear_write_faults(&mut self) {
        for group in self.groups.values_mut() {
            group.write_fault.set_next(None);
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
