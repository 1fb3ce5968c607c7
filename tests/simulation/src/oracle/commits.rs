//! What applications are told of their commits, held against what went over the wire and what the cluster has.

use std::collections::BTreeMap;

use cursus_consumer::{Commit, ErrorKind, Result};
use cursus_embedded::Cluster;
use cursus_wire::BrokerError;
use tokio::time::Instant;

use super::{Facts, GROUP, Next, Oracle, TOPIC, Watched};
use crate::plan::Style;

/// A request with commits, as a member sent it.
pub(super) struct Sent {
    pub(super) offsets: Vec<(u32, u64)>,
    /// Whether the coordinator took it, once the member has read that.
    pub(super) taken: Option<bool>,
}

/// A commit that an application has begun.
pub(crate) struct Begun {
    offsets: BTreeMap<u32, u64>,
    /// How many requests with commits its member had sent before.
    before: usize,
    /// How often a partition of its member had begun by then.
    assigned: usize,
}

impl Sent {
    /// An answer that was damaged says nothing, and one by which the brokers didn't agree not enough.
    pub(super) fn answered(&mut self, answer: &[u8], is_v2: bool) {
        let text = std::str::from_utf8(answer).unwrap_or_default();
        self.taken = match BrokerError::parse(text) {
            Some(Ok(error)) => (!(error.is_undecided() || is_v2 && is_failed_append(&error))).then_some(false),
            Some(Err(_)) => None,
            None => text.starts_with("OK").then_some(true),
        };
    }
}

/// Whether a Wire v2 broker may have stored a commit despite this error. Deliberately independent of the engine's list.
fn is_failed_append(error: &BrokerError) -> bool {
    matches!(error.code.as_str(), "coordinator_not_available" | "replication_unavailable")
        || error.field("outcome") == Some("unknown")
        || error.field("reason") == Some("consumer offset append failed")
}

impl Oracle {
    /// An application is about to commit this.
    pub(crate) fn begins_commit(&self, host: usize, what: Commit<'_>) -> Begun {
        let mut facts = self.facts();
        let mut watched = facts.members.get_mut(&host);
        let named = |offsets: &BTreeMap<cursus_consumer::TopicPartition, u64>| {
            offsets.iter().map(|(name, offset)| (name.partition, *offset)).collect()
        };
        let offsets = match what {
            Commit::Batch(batch) => named(&batch.next_offsets()),
            Commit::Record(record) => BTreeMap::from([(record.partition().partition, record.offset() + 1)]),
            Commit::Offsets(offsets) => named(offsets),
            _ => watched.as_deref().map(Watched::all).unwrap_or_default(),
        };
        if let Some(watched) = &mut watched {
            if matches!(what, Commit::All) {
                // Also of what is being taken away, which may still be committed.
                watched.withdrawn.clear();
            }
            for (partition, offset) in &offsets {
                *watched.awaited.entry((*partition, *offset)).or_default() += 1;
                watched.withdrawn.remove(partition);
            }
        }
        let (before, assigned) = watched.map_or((0, 0), |watched| (watched.sent.len(), watched.begun.len()));
        Begun { offsets, before, assigned }
    }

    /// It was told what came of that.
    pub(crate) fn ended_commit(&self, host: usize, cluster: &Cluster, begun: &Begun, result: &Result<()>) {
        let committed = cluster.committed(GROUP, TOPIC);
        self.look(|facts| {
            let is_withdrawn = result.as_ref().is_err_and(|error| error.kind() == ErrorKind::TimedOut);
            if let Some(watched) = facts.members.get_mut(&host) {
                watched.no_longer_awaits(begun, is_withdrawn);
            }
            match result {
                Ok(()) => facts.acknowledged(host, begun, &committed),
                Err(error) => facts.refused(host, begun, error.kind()),
            }
        });
    }
}

impl Watched {
    /// What a commit of all means: what its application has been given, or beside handlers what they have finished. What a seek has gone
    /// away from isn't part of it.
    fn all(&self) -> BTreeMap<u32, u64> {
        let held = self.next.iter().filter(|(partition, _)| self.given.contains_key(partition));
        let last = |next: &Next| if self.style == Style::Handlers { next.finished } else { next.last };
        held.filter_map(|(partition, next)| Some((*partition, last(next)? + 1))).collect()
    }
}

impl Watched {
    fn no_longer_awaits(&mut self, begun: &Begun, is_withdrawn: bool) {
        for (partition, offset) in &begun.offsets {
            let key = (*partition, *offset);
            let left = self.awaited.remove(&key).map_or(0, |count| count - 1);
            if left > 0 {
                self.awaited.insert(key, left);
            } else if is_withdrawn {
                self.withdrawn.insert(*partition, *offset);
            }
        }
    }
}

impl Facts {
    fn acknowledged(&mut self, host: usize, begun: &Begun, committed: &BTreeMap<u32, u64>) {
        self.check("what commit says is committed is committed");
        for (partition, offset) in &begun.offsets {
            if committed.get(partition).copied().unwrap_or(0) < *offset {
                let at = format!("{partition}:{offset}");
                self.fail(format_args!("host {host} was told that {at} is committed, and {committed:?} is"));
            }
        }
    }

    /// Only one kind of error leaves open what became of a commit. By all others it was not carried out: each request that it was part
    /// of was refused.
    fn refused(&mut self, host: usize, begun: &Begun, kind: ErrorKind) {
        self.check("what commit says is refused was not carried out");
        let is_foreseen = match kind {
            ErrorKind::Rebalancing
            | ErrorKind::TimedOut
            | ErrorKind::CommitOutcomeUnknown
            | ErrorKind::OffsetRegression
            | ErrorKind::InvalidArgument
            | ErrorKind::Closed => true,
            ErrorKind::Broker => self.commits_fail,
            ErrorKind::UnknownTopic => Instant::now() < self.topic_missed,
            _ => false,
        };
        let Some(watched) = self.members.get(&host) else { return };
        // Of several that wait the highest offsets go out, and what was committed before is left out. A step back is refused at once,
        // and what the broker refuses for good with its answer, whatever of another commit is on its way.
        let is_alone = matches!(kind, ErrorKind::OffsetRegression | ErrorKind::InvalidArgument | ErrorKind::Broker);
        let holds = |sent: &Sent, at: u32, least: u64| {
            sent.offsets
                .iter()
                .any(|(other, offset)| *other == at && (*offset == least || !is_alone && *offset > least))
        };
        let was_committed = |at: u32, offset: u64| {
            watched.sent[..begun.before].iter().any(|sent| sent.taken == Some(true) && holds(sent, at, offset))
        };
        let rest: Vec<_> = begun.offsets.iter().filter(|(at, offset)| !was_committed(**at, **offset)).collect();
        // Once a partition has begun anew, the same offsets are another commit's.
        let anew = watched.begun[begun.assigned..].iter().filter(|(at, _)| begun.offsets.contains_key(at));
        let end = anew.map(|(_, sent)| *sent).min().unwrap_or(watched.sent.len());
        let claims = |sent: &Sent| rest.iter().any(|(at, offset)| holds(sent, **at, **offset));
        // Where this one was sent, so may have been an earlier one of the same, and may count without having been answered.
        let since = |at: u32| watched.begun[..begun.assigned].iter().rev().find(|(other, _)| *other == at);
        let first = if watched.sent[begun.before..end].iter().any(claims) {
            rest.iter().map(|(at, _)| since(**at).map_or(0, |(_, sent)| *sent)).max().unwrap_or(begun.before)
        } else {
            begun.before
        };
        // Who hears that the group is further knows that what wasn't answered doesn't count any more.
        let is_further = kind == ErrorKind::OffsetRegression;
        let may_count = |sent: &&Sent| {
            claims(sent) && if is_further { sent.taken == Some(true) } else { sent.taken != Some(false) }
        };
        let open = watched.sent[first..end].iter().find(may_count).map(|sent| sent.taken);
        if !is_foreseen || (open.is_some() && kind != ErrorKind::CommitOutcomeUnknown) {
            let (offsets, what) = (
                &begun.offsets,
                match open {
                    Some(Some(_)) => "the coordinator took it",
                    Some(None) => "it is on its way",
                    None => "nothing was to fail so",
                },
            );
            self.fail(format_args!("host {host} was told {kind:?} of its commit of {offsets:?}, and {what}"));
        }
    }
}
