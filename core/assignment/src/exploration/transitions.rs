//! The model's transitions: which steps are enabled in a state, and their effects.

use std::sync::Arc;

use super::properties::{Ledger, Property};
use super::reader::{Exchange, Reader};
use super::steps::Step;
use super::world::{Commit, World, name, topic_name};
use crate::current::MemberState;
use crate::subscription::Subscription;
use crate::topics::{Partition, TopicId};

impl World {
    fn steps_of_members(&self, steps: &mut Vec<Step>) {
        for (member, reader) in self.readers.iter().enumerate().filter(|(_, reader)| !reader.closed) {
            steps.push(match &reader.exchange {
                None => Step::Beat(member),
                Some(Exchange::Request(_)) => Step::Arrive(member),
                Some(Exchange::Answer { .. }) => Step::Answer(member),
            });
            if self.budget.faults > 0 {
                if reader.exchange.is_some() || !self.budget.slow {
                    steps.push(Step::Lose(member));
                }
                if !matches!(reader.exchange, Some(Exchange::Answer { .. })) {
                    steps.push(Step::Delay(member));
                }
                if self.group.members().contains_key(&*name(member)) {
                    steps.push(Step::Expire(member));
                }
            }
            if self.budget.closes > 0 {
                steps.push(Step::Close(member));
            }
            if self.budget.subscriptions > 0 {
                let is_other = |choice: &usize| self.choices[*choice] != *reader.subscriber.subscription();
                let others = (0..self.choices.len()).filter(is_other);
                steps.extend(others.map(|choice| Step::Subscribe(member, choice)));
            }
            if !reader.subscriber.revoking().is_empty() {
                steps.push(Step::Revoked(member));
            }
            if self.budget.commits > 0 && reader.subscriber.epoch() > 0 {
                steps.extend(reader.owned_partitions().into_iter().map(|partition| Step::Commit(member, partition)));
            }
        }
    }

    fn beat(&mut self, member: usize) {
        let reader = &mut self.readers[member];
        reader.exchange = reader.subscriber.heartbeat().map(Exchange::Request);
    }

    fn arrive(&mut self, member: usize, ledger: &mut Ledger) {
        if let Some(Exchange::Request(heartbeat)) = self.readers[member].exchange.take() {
            self.readers[member].exchange = Some(self.receive(member, heartbeat, ledger));
        }
    }

    fn answer(&mut self, member: usize, ledger: &mut Ledger) {
        if let Some(Exchange::Answer { sequence, answer, tenures }) = self.readers[member].exchange.take() {
            self.check_fencing(member, answer.as_ref().err().copied(), ledger);
            self.readers[member].receive(sequence, answer, &tenures);
        }
    }

    fn resolved(&mut self) {
        if let Some(resolution) = self.resolution.take() {
            self.group.resolved(resolution);
        }
    }

    pub(super) fn take(&mut self, step: Step, ledger: &mut Ledger) {
        match step {
            Step::Beat(member) => {
                self.beat(member);
                if !self.budget.slow {
                    self.arrive(member, ledger);
                    self.answer(member, ledger);
                }
            }
            Step::Arrive(member) => self.arrive(member, ledger),
            Step::Answer(member) => self.answer(member, ledger),
            Step::Lose(member) => {
                self.budget.faults -= 1;
                if self.readers[member].exchange.is_none() {
                    self.beat(member);
                    self.arrive(member, ledger);
                }
                self.readers[member].exchange = None;
            }
            Step::Delay(member) => {
                self.budget.faults -= 1;
                if self.readers[member].exchange.is_none() {
                    self.beat(member);
                }
                if let Some(Exchange::Request(heartbeat)) = self.readers[member].exchange.take() {
                    self.late.push((member, heartbeat));
                }
            }
            Step::ArriveLate(at) => {
                let (member, heartbeat) = self.late.remove(at);
                self.receive(member, heartbeat, ledger);
            }
            Step::Subscribe(member, choice) => {
                self.budget.subscriptions -= 1;
                self.readers[member].subscriber.subscribe(self.choices[choice].clone());
            }
            Step::Revoked(member) => self.readers[member].revoked(),
            Step::Commit(member, partition) => {
                self.budget.commits -= 1;
                let reader = &self.readers[member];
                let (epoch, tenure) = (reader.subscriber.epoch(), reader.tenures[&partition]);
                self.commits.push(Commit { member, partition, epoch, tenure });
            }
            Step::ArriveCommit(at) => {
                let commit = self.commits.remove(at);
                self.commit(commit, ledger);
            }
            Step::Expire(member) => {
                self.budget.faults -= 1;
                self.group.remove(&name(member));
                self.readers[member].expired = true;
            }
            Step::Close(member) => {
                self.budget.closes -= 1;
                self.group.remove(&name(member));
                self.readers[member] = Reader { closed: true, ..Reader::new(Subscription::default()) };
            }
            Step::Forget(member) => {
                self.group.remove(&name(member));
            }
            Step::Resolve => {
                self.resolution = self.group.resolution_due().map(|task| task.compute());
                if !self.budget.slow {
                    self.resolved();
                }
            }
            Step::Resolved => self.resolved(),
            Step::BeginAssignment => self.assignments.extend(self.group.assignment_due()),
            Step::Assign(at, target) => self.assign(at, target),
            Step::Delete(topic) => {
                self.budget.topics -= 1;
                Arc::make_mut(&mut self.topics).remove(&topic_name(topic));
                self.group.set_topics(self.topics.clone());
            }
            Step::Create(topic) => {
                self.budget.topics -= 1;
                Arc::make_mut(&mut self.topics).insert(topic, &topic_name(topic), 1);
                for newest in self.newest.iter_mut().filter(|newest| topic_name(**newest) == topic_name(topic)) {
                    *newest = topic;
                }
                self.group.set_topics(self.topics.clone());
            }
        }
    }
}

impl cursus_exploration::World for World {
    type Step = Step;
    type Property = Property;

    const CONVERGES: Property = Property::Converges;

    fn steps(&self) -> Vec<Step> {
        let mut steps = Vec::new();
        self.steps_of_members(&mut steps);
        let is_stale = |at: &usize| self.readers[*at].closed && self.group.members().contains_key(&*name(*at));
        steps.extend((0..self.readers.len()).filter(is_stale).map(Step::Forget));
        steps.extend((0..self.late.len()).map(Step::ArriveLate));
        steps.extend((0..self.commits.len()).map(Step::ArriveCommit));
        if self.resolution.is_some() {
            steps.push(Step::Resolved);
        } else if self.group.is_resolution_due() {
            steps.push(Step::Resolve);
        }
        let under_way = if self.budget.slow { self.assignments.len() } else { 1 };
        for at in 0..under_way {
            steps.extend((0..self.targets(at).len()).map(|target| Step::Assign(at, target)));
        }
        let is_begun = self.assignments.last().is_some_and(|task| task.epoch == self.group.epoch());
        if self.budget.slow && under_way < 2 && !is_begun && self.group.target_epoch() < self.group.epoch() {
            steps.push(Step::BeginAssignment);
        }
        if self.budget.topics > 0 {
            steps.extend(self.topics.iter().map(|(topic, _)| Step::Delete(topic)));
            steps.extend(self.to_create().map(Step::Create));
        }
        steps
    }

    fn after(&self, step: Step, ledger: &mut Ledger) -> Self {
        let mut world = self.clone();
        world.take(step, ledger);
        world
    }

    fn check(&self, ledger: &mut Ledger) {
        self.check_group(ledger);
        self.check_readers(ledger);
    }

    fn is_converged(&self) -> bool {
        let is_settled = self.group.target_epoch() == self.group.epoch() && !self.group.is_resolution_due();
        let open = || self.readers.iter().enumerate().filter(|(_, reader)| !reader.closed);
        // Every partition of a subscribed topic must have a reader.
        let is_read = |topic: TopicId, partitions: u32| {
            let wants = |reader: &Reader| reader.subscriber.subscription().matches(&topic_name(topic));
            let read = open().flat_map(|(_, reader)| reader.subscriber.reading());
            let count = read.filter(|partition| partition.topic == topic).count();
            count == partitions as usize || !open().any(|(_, reader)| wants(reader))
        };
        is_settled
            && self.topics.iter().all(|(topic, known)| is_read(topic, known.partitions))
            && open().all(|(at, reader)| {
                self.group.members().get(&*name(at)).is_some_and(|member| {
                    let current = member.current();
                    let target = self.group.target().get(&*name(at));
                    current.state == MemberState::Stable
                        && current.epoch == self.group.target_epoch()
                        && current.assigned.keys().eq(target.into_iter().flatten())
                        && reader.subscriber.reading().iter().eq(current.assigned.keys())
                        && reader.subscriber.subscription() == member.subscription()
                })
            })
    }

    fn is_fault_free(&self, step: Step) -> bool {
        !matches!(
            step,
            Step::Lose(_)
                | Step::Delay(_)
                | Step::ArriveLate(_)
                | Step::Subscribe(..)
                | Step::Commit(..)
                | Step::Expire(_)
                | Step::Close(_)
                | Step::Delete(_)
                | Step::Create(_)
        )
    }

    fn summary(&self) -> String {
        let readers: Vec<_> = (0..self.readers.len())
            .map(|at| {
                let reader = &self.readers[at].subscriber;
                let describe = |partition: &Partition| topic_name(partition.topic);
                let reading: Vec<_> = reader.reading().iter().map(describe).collect();
                let revoking: Vec<_> = reader.revoking().iter().map(describe).collect();
                let known = self.group.members().get(&*name(at)).map(|member| member.current());
                format!(
                    "m{at}@{} reads {reading:?}, is revoking {revoking:?}, coordinator has {known:?}",
                    reader.epoch()
                )
            })
            .collect();
        format!("group at {}, target {}; {}", self.group.epoch(), self.group.target_epoch(), readers.join("; "))
    }
}
