//! Subscriptions, and the topics that they cover.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::pattern::Pattern;
use crate::topics::{TopicId, Topics};

/// A set of topic names and an optional pattern.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Subscription {
    /// The topic names. The topics need not exist yet.
    pub names: BTreeSet<Arc<str>>,
    /// A pattern that matches additional topics.
    pub pattern: Option<Pattern>,
}

impl Subscription {
    /// Subscribes to topics by name.
    pub fn to<N: AsRef<str>>(names: impl IntoIterator<Item = N>) -> Self {
        Self { names: names.into_iter().map(|name| name.as_ref().into()).collect(), pattern: None }
    }

    /// Subscribes to the topics that match a pattern.
    pub fn matching(pattern: Pattern) -> Self {
        Self { names: BTreeSet::new(), pattern: Some(pattern) }
    }

    /// Whether the subscription covers this topic name.
    pub fn matches(&self, name: &str) -> bool {
        self.names.contains(name) || self.pattern.as_ref().is_some_and(|pattern| pattern.matches(name))
    }
}

/// How a pattern that has not been matched against the topic names yet (is unresolved) is treated when a member's
/// assignment is checked against its subscription.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum UnresolvedPattern {
    /// Assume that the pattern matches every topic, so that no partition is revoked prematurely.
    #[default]
    KeepAll,
    /// Assume that the pattern matches no topic. Partitions that only the pattern covers are revoked, and can be
    /// assigned again once it has been matched against the topic names.
    MatchNone,
}

/// The topics that a subscription currently covers.
#[derive(Clone, Copy, Debug)]
pub enum Subscribed<'a> {
    /// All topics, including deleted ones. Used in two cases: a pattern has not been matched against the topic names
    /// yet (with `UnresolvedPattern::KeepAll`), or `subscription_consistency` is off.
    Everything,
    /// The existing topics that the subscription names or that its pattern matches.
    Topics {
        /// The metadata that maps topic ids to names.
        topics: &'a Topics,
        /// The topics subscribed to by name.
        names: &'a BTreeSet<Arc<str>>,
        /// The topics that the pattern matches.
        matched: Option<&'a BTreeSet<Arc<str>>>,
    },
}

impl<'a> Subscribed<'a> {
    /// Determines the topics that a subscription covers. `matched` holds the topic names that its pattern matches, or
    /// is `None` if the pattern has not been matched against the topics yet.
    pub fn new(
        topics: &'a Topics,
        subscription: &'a Subscription,
        matched: Option<&'a BTreeSet<Arc<str>>>,
        unresolved: UnresolvedPattern,
    ) -> Self {
        if subscription.pattern.is_some() && matched.is_none() && unresolved == UnresolvedPattern::KeepAll {
            return Self::Everything;
        }
        Self::Topics { topics, names: &subscription.names, matched }
    }

    /// Whether the subscription covers the topic with this id. The id of a deleted topic does not match, even if a
    /// topic of the same name was created again.
    pub fn contains(&self, topic: TopicId) -> bool {
        match self {
            Self::Everything => true,
            Self::Topics { topics, names, matched } => topics.get(topic).is_some_and(|topic| {
                names.contains(&topic.name) || matched.is_some_and(|matched| matched.contains(&topic.name))
            }),
        }
    }
}
