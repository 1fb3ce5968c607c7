//! The model's state: a group, its members and the network between them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::properties::{Ledger, Property};
use super::reader::{Exchange, Reader, Tenure};
use super::steps::Step;
use crate::assignor::{Assignor, MemberId, TargetAssignment};
use crate::current::{Epoch, MemberState};
use crate::group::{AssignmentTask, ComputedAssignment, ComputedResolution, Group, GroupSettings, Heartbeat, Refusal};
use crate::pattern::Pattern;
use crate::subscriber::Answer;
use crate::subscription::Subscription;
use crate::topics::{Partition, TopicId, Topics};

/// Limits on spontaneous events, which keep the state space finite.
#[derive(Clone, Copy, Debug, Default, Hash)]
pub(super) struct EventBudget {
    /// The number of faults: lost or late heartbeats, lost responses and expired members.
    pub(super) faults: u8,
    /// The number of members that leave permanently.
    pub(super) closes: u8,
    /// The number of subscription changes.
    pub(super) subscriptions: u8,
    /// The number of topic creations and deletions.
    pub(super) topics: u8,
    /// How many commits are sent.
    pub(super) commits: u8,
    /// Whether other events can interleave with a heartbeat, pattern resolution or assignment in progress.
    pub(super) slow: bool,
}

/// An in-flight commit, which can be delayed indefinitely.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Commit {
    pub(super) member: usize,
    pub(super) partition: Partition,
    pub(super) epoch: Epoch,
    pub(super) tenure: Tenure,
}

/// The maximum number of topics. Recreating a topic adds this to its id.
const MAX_TOPICS: u64 = 8;

/// Returns `a` for the first topic and its recreations, `b` for the second, and so on.
pub(super) fn topic_name(topic: TopicId) -> String {
    char::from(b'a' + u8::try_from(topic.0 % MAX_TOPICS).expect("a few topics")).to_string()
}

#[derive(Clone, Debug)]
pub(super) struct World {
    /// The subscriptions that members can choose from.
    pub(super) choices: Arc<[Subscription]>,
    /// Whether to explore every possible target assignment, not only the real assignors' results.
    any_target: bool,
    pub(super) group: Group,
    pub(super) topics: Arc<Topics>,
    /// The most recent id of each topic.
    pub(super) newest: Vec<TopicId>,
    pub(super) readers: Vec<Reader>,
    /// Heartbeats that timed out but may still arrive.
    pub(super) late: Vec<(usize, Heartbeat)>,
    pub(super) commits: Vec<Commit>,
    /// A pattern resolution that has not been applied yet.
    pub(super) resolution: Option<ComputedResolution>,
    /// The assignment tasks in progress. Allowing two checks that an older result cannot overwrite a newer one.
    pub(super) assignments: Vec<AssignmentTask>,
    /// Each partition's latest tenure, and the epoch in which it began.
    pub(super) tenures: BTreeMap<Partition, (Tenure, Epoch)>,
    pub(super) budget: EventBudget,
}

pub(super) fn name(member: usize) -> String {
    format!("m{member}")
}

impl World {
    /// Creates a model with two single-partition topics. `members` has each member's initial subscription index.
    pub(super) fn new(members: &[usize], settings: GroupSettings, budget: EventBudget) -> Self {
        let any = Pattern::new("a|b").expect("a pattern");
        let choices = [Subscription::to(["a", "b"]), Subscription::to(["a"]), Subscription::to(["b"])];
        let choices: Vec<_> = choices.into_iter().chain([Subscription::matching(any)]).collect();
        Self { any_target: true, ..Self::of(&[1, 1], choices.into(), members, settings, budget) }
    }

    /// Creates a model with these partition counts, in which no member has joined yet.
    pub(super) fn of(
        partitions: &[u32],
        choices: Arc<[Subscription]>,
        members: &[usize],
        settings: GroupSettings,
        budget: EventBudget,
    ) -> Self {
        let mut topics = Topics::default();
        for (topic, partitions) in (0..).map(TopicId).zip(partitions) {
            topics.insert(topic, &topic_name(topic), *partitions);
        }
        let topics = Arc::new(topics);
        Self {
            newest: topics.iter().map(|(topic, _)| topic).collect(),
            any_target: false,
            group: Group::new(settings, topics.clone()),
            topics,
            readers: members.iter().map(|choice| Reader::new(choices[*choice].clone())).collect(),
            choices,
            late: Vec::new(),
            commits: Vec::new(),
            resolution: None,
            assignments: Vec::new(),
            tenures: BTreeMap::new(),
            budget,
        }
    }

    /// Runs the model without faults until it is stable.
    pub(super) fn settled(mut self) -> Self {
        let budget = std::mem::take(&mut self.budget);
        let mut ledger = Ledger::new();
        for _ in 0..12 {
            // With two members, the second to last target gives each of them a partition.
            let shared = self.targets(0).len().saturating_sub(2);
            let member = |at: usize| match self.readers[at].closed {
                true => [Step::Forget(at), Step::Forget(at)],
                false => [Step::Beat(at), Step::Revoked(at)],
            };
            let members: Vec<_> = (0..self.readers.len()).flat_map(member).collect();
            for step in members.into_iter().chain([Step::Resolved, Step::Resolve, Step::Assign(0, shared)]) {
                self.take(step, &mut ledger);
            }
        }
        Self { budget, ..self }
    }

    /// Returns the ids that the deleted topics would get if recreated.
    pub(super) fn to_create(&self) -> impl Iterator<Item = TopicId> {
        let deleted = self.newest.iter().filter(|topic| self.topics.get(**topic).is_none());
        deleted.map(|topic| TopicId(topic.0 + MAX_TOPICS))
    }

    /// Delivers a heartbeat to the coordinator and checks the response.
    pub(super) fn receive(&mut self, member: usize, heartbeat: Heartbeat, ledger: &mut Ledger) -> Exchange {
        let id = name(member);
        let (sequence, is_join) = (heartbeat.sequence, heartbeat.epoch == 0);
        let owned = heartbeat.owned.clone().unwrap_or_default();
        let before = self.group.members().get(&*id).map(|member| member.current().clone()).unwrap_or_default();
        let answer = self.group.heartbeat(&id, heartbeat).map(|member| member.current().clone());
        let Ok(current) = answer else {
            return Exchange::Answer { sequence, answer: answer.map(|_| Answer::default()), tenures: BTreeMap::new() };
        };

        ledger.check(Property::EpochNeverFalls, is_join || current.epoch >= before.epoch);
        for (partition, since) in &current.assigned {
            let given_up = is_join || !owned.contains(partition);
            if before.pending_revocation.contains_key(partition) {
                ledger.check(Property::ReleasedBeforeReassigned, given_up);
            }
            if is_join || before.held_since(*partition) != Some(*since) {
                let (tenure, last) = self.tenures.get(partition).copied().unwrap_or_default();
                ledger.check(Property::EpochsGrowFromHolderToHolder, *since > last);
                self.tenures.insert(*partition, (tenure + 1, *since));
            }
        }
        let subscription = self.group.members()[&*id].subscription();
        let subscribed = self.group.subscribed(subscription);
        let within = current.assigned.keys().all(|partition| subscribed.contains(partition.topic));
        ledger.check(Property::AssignedIsSubscribed, within);

        let tenures = current.assigned.keys().map(|partition| (*partition, self.tenures[partition].0)).collect();
        let assigned: BTreeSet<_> = current.assigned.into_keys().collect();
        let names = assigned.iter().map(|at: &Partition| (at.topic, topic_name(at.topic).into())).collect();
        Exchange::Answer { sequence, answer: Ok(Answer { epoch: current.epoch, assigned, names }), tenures }
    }

    /// Returns an assignment task in progress or, unless `slow` is set, the one that is due.
    fn begun(&self, at: usize) -> Option<AssignmentTask> {
        let due = || self.group.assignment_due().filter(|_| !self.budget.slow);
        self.assignments.get(at).cloned().or_else(due)
    }

    /// Returns the possible results of an assignment task.
    pub(super) fn targets(&self, at: usize) -> Vec<TargetAssignment> {
        let Some(AssignmentTask { assignable, .. }) = self.begun(at) else { return Vec::new() };
        if !self.any_target {
            return vec![Assignor::Range.assign(&assignable), Assignor::Sticky.assign(&assignable)];
        }
        let mut targets = vec![TargetAssignment::new()];
        for topic in assignable.partitions.keys() {
            let able = assignable.members.iter().filter(|(_, topics)| topics.contains(topic)).map(|(id, _)| id);
            let give = |id: &MemberId| {
                let mut targets = targets.clone();
                for target in &mut targets {
                    target.entry(id.clone()).or_default().insert(Partition { topic: *topic, number: 0 });
                }
                targets
            };
            targets = able.flat_map(give).collect();
        }
        targets
    }

    pub(super) fn assign(&mut self, at: usize, target: usize) {
        if let Some(task) = self.begun(at) {
            let target = self.targets(at).swap_remove(target);
            self.group.assigned(ComputedAssignment { epoch: task.epoch, target });
            self.assignments.drain(at..self.assignments.len().min(at + 1));
        }
    }

    pub(super) fn commit(&mut self, commit: Commit, ledger: &mut Ledger) {
        let Commit { member, partition, epoch, tenure } = commit;
        if self.group.check_commit(&name(member), epoch, partition) == Ok(()) {
            let is_of_now = self.tenures.get(&partition).is_some_and(|(now, _)| *now == tenure);
            ledger.check(Property::CommitsFromOwner, is_of_now);
        }
    }

    pub(super) fn check_fencing(&self, member: usize, refusal: Option<Refusal>, ledger: &mut Ledger) {
        ledger.check(Property::LiveMemberNotFenced, self.readers[member].expired || refusal.is_none());
    }

    pub(super) fn check_group(&self, ledger: &mut Ledger) {
        let mut holders = BTreeSet::new();
        for (id, member) in self.group.members() {
            let current = member.current();
            let held = || current.assigned.iter().chain(&current.pending_revocation);
            for (partition, since) in held() {
                ledger.check(Property::SingleOwner, holders.insert(*partition));
                let (target, group) = (self.group.target_epoch(), self.group.epoch());
                let in_order = *since <= current.epoch && current.epoch <= target && target <= group;
                ledger.check(Property::EpochsInOrder, in_order);
            }
            let has_pending = !current.pending_revocation.is_empty();
            let both = current.assigned.keys().any(|partition| current.pending_revocation.contains_key(partition));
            let is_unrevoked = current.state == MemberState::UnrevokedPartitions;
            ledger.check(Property::PendingWhereUnrevoked, has_pending == is_unrevoked && !both);
            if current.state == MemberState::Stable && current.epoch == self.group.target_epoch() {
                let target = self.group.target().get(id);
                let is_target = |partition| target.is_some_and(|target| target.contains(partition));
                ledger.check(Property::StableIsTarget, current.assigned.keys().all(is_target));
            }
        }
    }

    pub(super) fn check_readers(&self, ledger: &mut Ledger) {
        let mut owned_partitions = BTreeSet::new();
        for reader in self.readers.iter().filter(|reader| !reader.closed) {
            let subscription = reader.subscriber.subscription();
            let is_wanted = |partition: &Partition| subscription.matches(&topic_name(partition.topic));
            let within = reader.subscriber.reading().iter().all(is_wanted);
            ledger.check(Property::ReadIsSubscribed, within);
            // An expired member may keep reading until it notices, and a fenced one until it finishes revoking.
            if !reader.expired && reader.subscriber.epoch() > 0 {
                for partition in reader.owned_partitions() {
                    ledger.check(Property::SingleReader, owned_partitions.insert(partition));
                }
            }
        }
    }
}
