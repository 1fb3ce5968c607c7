//! Slow work that runs outside request handling: resolving patterns and computing target assignments. The caller takes
//! a task, runs it on any thread and passes the result back. Run at most one of each kind at a time.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::Group;
use crate::assignor::{Assignable, Assignor, TargetAssignment};
use crate::current::Epoch;
use crate::pattern::Pattern;
use crate::subscription::Subscription;
use crate::topics::{TopicId, Topics};

/// A task that matches patterns against all topic names.
#[derive(Clone, Debug)]
pub struct ResolutionTask {
    topics: Arc<Topics>,
    patterns: Vec<Pattern>,
}

/// The topic names that each pattern matches.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ComputedResolution(BTreeMap<Arc<str>, BTreeSet<Arc<str>>>);

impl ResolutionTask {
    /// Matches every pattern against every topic name.
    pub fn compute(self) -> ComputedResolution {
        let matched = |pattern: &Pattern| self.topics.names().filter(|name| pattern.matches(name)).cloned().collect();
        ComputedResolution(self.patterns.iter().map(|pattern| (pattern.as_str().into(), matched(pattern))).collect())
    }
}

/// A task that computes a target assignment.
#[derive(Clone, Debug)]
pub struct AssignmentTask {
    pub(crate) epoch: Epoch,
    assignor: Assignor,
    pub(crate) assignable: Assignable,
}

/// A target assignment, with the group epoch that it was computed for.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ComputedAssignment {
    pub(crate) epoch: Epoch,
    pub(crate) target: TargetAssignment,
}

impl AssignmentTask {
    /// Runs the assignor.
    pub fn compute(self) -> ComputedAssignment {
        ComputedAssignment { epoch: self.epoch, target: self.assignor.assign(&self.assignable) }
    }
}

impl Group {
    /// Returns a task that matches the members' patterns against the topic names, if a pattern is new or the topics
    /// have changed.
    pub fn resolution_due(&mut self) -> Option<ResolutionTask> {
        if !std::mem::take(&mut self.resolution_due) {
            return None;
        }
        let patterns = self.members.values().filter_map(|member| member.subscription.pattern.clone());
        let patterns: BTreeMap<Arc<str>, Pattern> =
            patterns.map(|pattern| (pattern.as_str().into(), pattern)).collect();
        Some(ResolutionTask { topics: self.topics.clone(), patterns: patterns.into_values().collect() })
    }

    /// Stores the topics that each pattern matches, and increments the group epoch if any matches changed.
    pub fn resolved(&mut self, resolution: ComputedResolution) {
        let patterns = self.members.values().filter_map(|member| member.subscription.pattern.as_ref());
        let used: BTreeSet<&str> = patterns.map(Pattern::as_str).collect();
        let is_news = |pattern: &str, matched: &BTreeSet<_>| {
            used.contains(pattern) && self.resolved.get(pattern) != Some(matched)
        };
        let news: Vec<_> = resolution.0.into_iter().filter(|(pattern, matched)| is_news(pattern, matched)).collect();
        if !news.is_empty() {
            self.resolved.extend(news);
            self.facts += 1;
            self.epoch += 1;
        }
    }

    /// Returns a task that computes a new target assignment, if the group has changed since the last one.
    pub fn assignment_due(&self) -> Option<AssignmentTask> {
        if self.target_epoch == self.epoch {
            return None;
        }
        let mut members = BTreeMap::new();
        // Members usually have equal subscriptions, so reuse the previous member's topic set.
        let mut last: Option<(&Subscription, Arc<BTreeSet<TopicId>>)> = None;
        for (id, member) in &self.members {
            let topics = match &last {
                Some((subscription, topics)) if **subscription == member.subscription => topics.clone(),
                _ => Arc::new(self.topics_of(&member.subscription)),
            };
            last = Some((&member.subscription, topics.clone()));
            members.insert(id.clone(), topics);
        }

        let wanted: BTreeSet<TopicId> = members.values().flat_map(|topics| topics.iter().copied()).collect();
        let count = |topic: &TopicId| self.topics.get(*topic).map_or(0, |topic| topic.partitions);
        let partitions = wanted.iter().map(|topic| (*topic, count(topic))).collect();
        let assignable = Assignable { partitions, members, previous: self.target.clone() };
        Some(AssignmentTask { epoch: self.epoch, assignor: self.settings.assignor, assignable })
    }

    /// Stores a computed target assignment. If the group changed while it was computed, `assignment_due` returns
    /// another task.
    pub fn assigned(&mut self, assignment: ComputedAssignment) {
        let ComputedAssignment { epoch, mut target } = assignment;
        if epoch > self.target_epoch {
            target.retain(|member, _| self.members.contains_key(member));
            self.target = target;
            self.target_epoch = epoch;
            self.spent.clear();
        }
    }

    /// Returns the topics to assign for a subscription. A pattern that has not been matched against the topic names yet
    /// adds no topics.
    fn topics_of(&self, Subscription { names, pattern }: &Subscription) -> BTreeSet<TopicId> {
        let matched = pattern.as_ref().and_then(|pattern| self.resolved.get(pattern.as_str()));
        names.iter().chain(matched.into_iter().flatten()).filter_map(|name| self.topics.id(name)).collect()
    }
}
