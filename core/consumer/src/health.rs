//! What is failing, since when and why. Written by the engine, read by `stats()`; each change is logged once.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Mutex, MutexGuard, PoisonError};

use cursus_wire::{Group, Topic, WireVersion};
use tokio::time::Instant;

use crate::outage::Outage;
use crate::types::TopicPartition;

/// What can be failing on its own.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Part {
    /// The group's coordinator: joining, heartbeats, commits.
    Coordinator(Group),
    /// Getting on with joining, synchronising or preparing: the coordinator may answer, and still not with what is needed.
    Membership(Group),
    /// Finding out about the topic.
    Topic(Topic),
    /// Finding out which topics there are, for a pattern.
    Topics,
    /// Reading a partition.
    Partition(TopicPartition),
    /// Where a partition is read: beyond its log's end nothing comes.
    Position(TopicPartition),
    /// Commits: the coordinator may take everything else.
    Commits(Topic),
    /// Finding out where to begin with what a subscription group gave.
    Beginning(Topic),
    /// A question of the application.
    Question,
    /// Partitions that the group doesn't know of.
    Growth(Topic),
}

/// As the log names it.
impl fmt::Display for Part {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Coordinator(_) => f.write_str("the coordinator"),
            Self::Membership(_) => f.write_str("joining the group"),
            Self::Topic(_) => f.write_str("looking for the topic"),
            Self::Topics => f.write_str("looking for topics"),
            Self::Partition(partition) => write!(f, "reading {partition}"),
            Self::Position(partition) => write!(f, "the position in {partition}"),
            Self::Commits(_) => f.write_str("committing"),
            Self::Beginning(topic) => write!(f, "beginning with {topic}"),
            Self::Question => f.write_str("a question"),
            Self::Growth(_) => f.write_str("partitions that nobody reads"),
        }
    }
}

/// What fails, since when, and whether that is for want of anybody to talk to.
#[derive(Debug, Clone)]
pub(crate) struct Trouble {
    pub(crate) why: String,
    pub(crate) since: Instant,
    pub(crate) unreachable: bool,
    /// Since when nobody answers. What fails may have failed before, with an answer.
    pub(crate) away_since: Option<Instant>,
}

#[derive(Default)]
pub(crate) struct Health {
    facts: Mutex<Facts>,
    pub(crate) outage: Outage,
}

#[derive(Default, Clone)]
pub(crate) struct Facts {
    /// Who this is in each of its groups, at which generation.
    pub(crate) members: BTreeMap<Group, (String, u64)>,
    pub(crate) coordinators: BTreeMap<Group, String>,
    pub(crate) leaders: BTreeMap<TopicPartition, String>,
    /// The version of the last successful handshake.
    pub(crate) wire_version: Option<WireVersion>,
    pub(crate) rebalances: u64,
    pub(crate) reconnects: u64,
    pub(crate) corrupt_frames: u64,
    /// When a connection that had worked was lost.
    lost: Option<Instant>,
    pub(crate) commits: u64,
    pub(crate) overtaken_commits: u64,
    pub(crate) last_error: Option<String>,
    pub(crate) troubles: BTreeMap<Part, Trouble>,
    pub(crate) given_up: Vec<String>,
}

impl Health {
    pub(crate) fn facts(&self) -> MutexGuard<'_, Facts> {
        self.facts.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Closing leaves these undone. Nobody may look at the statistics any more.
    pub(crate) fn give_up(&self, notes: impl IntoIterator<Item = String>) {
        for note in notes {
            tracing::warn!(target: "cursus_consumer::group", "close gives up {note}");
            self.facts().given_up.push(note);
        }
    }

    /// A connection was lost with requests open, or couldn't be made.
    pub(crate) fn reconnect(&self) {
        self.facts().reconnects += 1;
    }

    /// A connection that had worked was lost, with or without requests open.
    pub(crate) fn connection_lost(&self) {
        self.facts().lost = Some(Instant::now());
    }

    /// From when a denial counts that has lasted since then. A broker whose connections are lost may restart, and then denies for some
    /// seconds what it will know again.
    pub(crate) fn counts_from(&self, denied_since: Instant) -> Instant {
        self.facts().lost.map_or(denied_since, |lost| lost.max(denied_since))
    }

    /// A reply couldn't be decoded, which ends its connection.
    pub(crate) fn corrupt_frame(&self) {
        let mut facts = self.facts();
        facts.corrupt_frames += 1;
        facts.reconnects += 1;
    }

    /// A broker said what nobody had asked for, which ends its connection: there is nobody to tell but the user.
    pub(crate) fn unasked(&self, why: &str) {
        self.corrupt_frame();
        let mut facts = self.facts();
        if facts.last_error.as_deref() != Some(why) {
            tracing::warn!(target: "cursus_consumer::brokers", "{why}");
            facts.last_error = Some(why.to_owned());
        }
    }

    /// Nobody answers. See [`trouble`](Self::trouble).
    pub(crate) fn unreachable(&self, part: Part, why: &str) {
        self.note(part, why, true);
    }

    /// Something fails. How long is counted from the first time; the log has a line per change, not per attempt.
    pub(crate) fn trouble(&self, part: Part, why: &str) {
        self.note(part, why, false);
    }

    fn note(&self, part: Part, why: &str, unreachable: bool) {
        let mut facts = self.facts();
        facts.last_error = Some(why.to_owned());
        let known = facts.troubles.get(&part).map(|trouble| (trouble.why == why, trouble.since));
        if !matches!(known, Some((true, _))) {
            tracing::warn!(target: "cursus_consumer::brokers", "{part} fails: {why}");
        }
        let since = known.map_or_else(Instant::now, |(_, since)| since);
        let unreachable =
            unreachable || facts.troubles.get(&part).is_some_and(|trouble| trouble.unreachable && trouble.why == why);
        let away_since = facts.troubles.get(&part).and_then(|trouble| trouble.away_since);
        let away_since = unreachable.then(|| away_since.unwrap_or_else(Instant::now));
        facts.troubles.insert(part, Trouble { why: why.to_owned(), since, unreachable, away_since });
    }

    /// It answers, whatever it says.
    pub(crate) fn reached(&self, part: &Part) {
        if let Some(trouble) = self.facts().troubles.get_mut(part) {
            (trouble.unreachable, trouble.away_since) = (false, None);
        }
    }

    /// It works again.
    pub(crate) fn recovered(&self, part: &Part) {
        if self.facts().troubles.remove(part).is_some() {
            tracing::info!(target: "cursus_consumer::brokers", "{part} works again");
        }
    }

    /// Nobody needs it any more, whether it works or not.
    pub(crate) fn dropped(&self, part: &Part) {
        if self.facts().troubles.remove(part).is_some() {
            tracing::info!(target: "cursus_consumer::brokers", "{part} is no longer tried");
        }
    }
}
