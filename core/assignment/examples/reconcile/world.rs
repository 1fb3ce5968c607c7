//! The JSON format of a reconciliation scenario and its result.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cursus_assignment::{
    CurrentAssignment, Epoch, Held, MemberState, Partition, Pattern, Reconciliation, Subscribed, Subscription, TopicId,
    Topics, UnresolvedPattern,
};
use serde::{Deserialize, Serialize};

/// For each topic, its partition numbers, each with the member epoch in which the partition was assigned.
type Epochs = BTreeMap<String, BTreeMap<u32, Epoch>>;
/// Partition numbers by topic.
type Numbers = BTreeMap<String, BTreeSet<u32>>;

#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct World {
    topics: Vec<Topic>,
    member: Member,
    /// The topics that each pattern matches. A pattern without an entry is unresolved.
    #[serde(default)]
    resolved_regexes: BTreeMap<String, BTreeSet<Arc<str>>>,
    target_epoch: Epoch,
    target: Numbers,
    /// The partitions that the member reports as owned, or null if it reports nothing.
    owned: Option<Numbers>,
    /// The partitions that other members own.
    #[serde(default)]
    partition_epochs: Epochs,
    /// Whether to revoke the partitions of unsubscribed topics even if the member has reached its target assignment.
    #[serde(default)]
    force: bool,
    #[serde(default)]
    unresolved_regex: Unresolved,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Topic {
    name: String,
    partitions: u32,
    /// The id by which the scenario refers to the topic. It defaults to the name; a different id models a recreated
    /// topic.
    id: Option<String>,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Member {
    epoch: Epoch,
    #[serde(default, rename = "prev_epoch")]
    _previous_epoch: Epoch,
    state: State,
    subscribed: BTreeSet<Arc<str>>,
    regex: Option<String>,
    assigned: Epochs,
    #[serde(default)]
    pending_revocation: Epochs,
}

#[derive(Clone, Copy, Debug, Default, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Unresolved {
    #[default]
    KeepAll,
    MatchNone,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
enum State {
    Stable,
    UnrevokedPartitions,
    UnreleasedPartitions,
}

/// The member's next assignment.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Outcome {
    epoch: Epoch,
    state: State,
    assigned: Epochs,
    pending_revocation: Epochs,
}

/// Maps the scenario's textual topic ids to numeric ones.
#[derive(Default)]
struct Ids(Vec<String>);

impl Ids {
    fn id(&mut self, name: &str) -> TopicId {
        let at = self.0.iter().position(|known| known == name).unwrap_or_else(|| {
            self.0.push(name.to_owned());
            self.0.len() - 1
        });
        TopicId(at as u64)
    }

    fn held(&mut self, epochs: &Epochs) -> Held {
        let mut held = Held::new();
        for (topic, partitions) in epochs {
            let topic = self.id(topic);
            held.extend(partitions.iter().map(|(number, epoch)| (Partition { topic, number: *number }, *epoch)));
        }
        held
    }

    fn partitions(&mut self, numbers: &Numbers) -> BTreeSet<Partition> {
        let mut partitions = BTreeSet::new();
        for (topic, numbers) in numbers {
            let topic = self.id(topic);
            partitions.extend(numbers.iter().map(|number| Partition { topic, number: *number }));
        }
        partitions
    }

    fn epochs(&self, held: &Held) -> Epochs {
        let mut epochs = Epochs::new();
        for (partition, epoch) in held {
            let topic = self.0[usize::try_from(partition.topic.0).unwrap_or_default()].clone();
            epochs.entry(topic).or_default().insert(partition.number, *epoch);
        }
        epochs
    }
}

impl World {
    /// Computes the member's next assignment. With `with_rules`, it is limited to the topics that the member currently
    /// subscribes to; otherwise the subscription is ignored.
    pub(crate) fn outcome(&self, with_rules: bool) -> Result<Outcome, String> {
        let mut ids = Ids::default();
        let mut topics = Topics::default();
        for Topic { name, partitions, id } in &self.topics {
            topics.insert(ids.id(id.as_ref().unwrap_or(name)), name, *partitions);
        }
        let pattern = self.member.regex.as_deref().map(Pattern::new).transpose().map_err(|error| error.to_string())?;
        let matched = pattern.as_ref().and_then(|pattern| self.resolved_regexes.get(pattern.as_str()));
        let subscription = Subscription { names: self.member.subscribed.clone(), pattern };
        let unresolved = match self.unresolved_regex {
            Unresolved::KeepAll => UnresolvedPattern::KeepAll,
            Unresolved::MatchNone => UnresolvedPattern::MatchNone,
        };
        let subscribed = Subscribed::new(&topics, &subscription, matched, unresolved);

        let current = CurrentAssignment {
            epoch: self.member.epoch,
            state: self.member.state.into(),
            assigned: ids.held(&self.member.assigned),
            pending_revocation: ids.held(&self.member.pending_revocation),
        };
        let owned = self.owned.as_ref().map(|owned| ids.partitions(owned));
        let others = ids.held(&self.partition_epochs);
        let reconciliation = Reconciliation {
            target_epoch: self.target_epoch,
            target: &ids.partitions(&self.target),
            subscribed: if with_rules { subscribed } else { Subscribed::Everything },
            owned: owned.as_ref(),
            is_taken: &|partition| others.contains_key(&partition),
            force_subscription_consistency: with_rules && self.force,
        };
        let next = reconciliation.next(&current).unwrap_or(current);
        Ok(Outcome {
            epoch: next.epoch,
            state: next.state.into(),
            assigned: ids.epochs(&next.assigned),
            pending_revocation: ids.epochs(&next.pending_revocation),
        })
    }
}

impl From<State> for MemberState {
    fn from(state: State) -> Self {
        match state {
            State::Stable => Self::Stable,
            State::UnrevokedPartitions => Self::UnrevokedPartitions,
            State::UnreleasedPartitions => Self::UnreleasedPartitions,
        }
    }
}

impl From<MemberState> for State {
    fn from(state: MemberState) -> Self {
        match state {
            MemberState::Stable => Self::Stable,
            MemberState::UnrevokedPartitions => Self::UnrevokedPartitions,
            MemberState::UnreleasedPartitions => Self::UnreleasedPartitions,
        }
    }
}
