//! Checks reported commit outcomes against the requests on the wire and the cluster's offsets.

use std::collections::BTreeMap;

use cursus_consumer::{Batch, Commit, ErrorKind, Result};
use cursus_embedded::Cluster;
use cursus_wire::BrokerError;
use tokio::time::Instant;

use super::{MemberState, Oracle, OracleState};
use crate::topics::{self, index_of};

/// A commit request that a member sent.
pub(super) struct Sent {
    pub(super) offsets: Vec<(u32, u64)>,
    /// Whether the coordinator accepted it, once the member has read the response.
    pub(super) taken: Option<bool>,
}

/// A commit that an application has started.
pub(crate) struct PendingCommit {
    offsets: BTreeMap<u32, u64>,
    /// The number of commit requests that the member had sent earlier.
    before: usize,
    /// The number of partition assignments that the member had started by then.
    assigned: usize,
}

impl Sent {
    /// Records the response. A corrupt response or a replication failure leaves the outcome unknown.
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
    /// Records the start of an application's commit.
    pub(crate) fn begins_commit(&self, host: usize, what: Commit<'_>) -> PendingCommit {
        let mut facts = self.facts();
        let mut watched = facts.members.get_mut(&host);
        let named = |offsets: &BTreeMap<cursus_consumer::TopicPartition, u64>| {
            offsets.iter().map(|(name, offset)| (index_of(name), *offset)).collect()
        };
        let mut offsets: BTreeMap<u32, u64> = match what {
            Commit::Batch(batch) => named(&batch.next_offsets()),
            Commit::Record(record) => BTreeMap::from([(index_of(record.partition()), record.offset() + 1)]),
            Commit::Records(records) => named(&Batch::from_records(records).unwrap_or_default().next_offsets()),
            Commit::Offsets(offsets) => named(offsets),
            _ => watched.as_deref().map(MemberState::all).unwrap_or_default(),
        };
        if let Some(watched) = &mut watched {
            if matches!(what, Commit::Batch(_) | Commit::Record(_) | Commit::Records(_)) {
                for (partition, offset) in &mut offsets {
                    *offset = watched.void_from.get(partition).map_or(*offset, |target| *target.min(offset));
                }
            }
            if matches!(what, Commit::All) {
                // This includes partitions being revoked, which may still be committed.
                watched.withdrawn.clear();
            }
            for (partition, offset) in &offsets {
                *watched.awaited.entry((*partition, *offset)).or_default() += 1;
                watched.withdrawn.remove(partition);
            }
        }
        let (before, assigned) = watched.map_or((0, 0), |watched| (watched.sent.len(), watched.begun.len()));
        PendingCommit { offsets, before, assigned }
    }

    /// Checks the outcome that the application received.
    pub(crate) fn ended_commit(&self, host: usize, cluster: &Cluster, begun: &PendingCommit, result: &Result<()>) {
        let committed = topics::committed(cluster, self.facts().multi_topic);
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

impl MemberState {
    /// The offsets of `Commit::All`: the records that were finished since the last seek.
    fn all(&self) -> BTreeMap<u32, u64> {
        let held = self.next.iter().filter(|(partition, _)| self.given.contains_key(partition));
        held.filter_map(|(partition, next)| Some((*partition, next.finished? + 1))).collect()
    }

    /// Returns the index of a request that may have stored a commit that failed with `kind`.
    fn contradiction(&self, begun: &PendingCommit, kind: ErrorKind) -> Option<usize> {
        // Queued commits are merged to their highest offsets, without those already committed. Regressions and fatal errors are
        // reported regardless of other commits in flight.
        let is_alone = matches!(kind, ErrorKind::OffsetRegression | ErrorKind::InvalidArgument | ErrorKind::Broker);
        let holds = |sent: &Sent, at: u32, least: u64| {
            sent.offsets
                .iter()
                .any(|(other, offset)| *other == at && (*offset == least || !is_alone && *offset > least))
        };
        let was_committed = |at: u32, offset: u64| {
            self.sent[..begun.before].iter().any(|sent| sent.taken == Some(true) && holds(sent, at, offset))
        };
        // The consumer commits an acknowledged record by itself, whatever happens to the application's commit.
        let is_acknowledged = |at: u32, offset: u64| self.acknowledged.contains(&(at, offset.saturating_sub(1)));
        let is_own = |at: u32, offset: u64| !was_committed(at, offset) && !is_acknowledged(at, offset);
        let rest: Vec<_> = begun.offsets.iter().filter(|(at, offset)| is_own(**at, **offset)).collect();
        // After a partition is reassigned, the same offsets belong to a different commit.
        let reassigned = self.begun[begun.assigned..].iter().filter(|(at, _)| begun.offsets.contains_key(at));
        let end = reassigned.map(|(_, sent)| *sent).min().unwrap_or(self.sent.len());
        // After a rebalance, it also commits a later acknowledged record, without any commit of the application's.
        let is_carried = |sent: &Sent, at: u32| {
            let is_later = |offset: u64| offset > begun.offsets[&at] && is_acknowledged(at, offset);
            kind == ErrorKind::Rebalancing && sent.offsets.iter().any(|(other, end)| *other == at && is_later(*end))
        };
        let claims =
            |sent: &Sent| rest.iter().any(|(at, offset)| holds(sent, **at, **offset) && !is_carried(sent, **at));
        // An earlier request with the same offsets may have been applied without a response.
        let since = |at: u32| self.begun[..begun.assigned].iter().rev().find(|(other, _)| *other == at);
        let first = if self.sent[begun.before..end].iter().any(claims) {
            rest.iter().map(|(at, _)| since(**at).map_or(0, |(_, sent)| *sent)).max().unwrap_or(begun.before)
        } else {
            begun.before
        };
        // A regression error supersedes any unanswered request.
        let is_further = kind == ErrorKind::OffsetRegression;
        let may_count =
            |sent: &Sent| claims(sent) && if is_further { sent.taken == Some(true) } else { sent.taken != Some(false) };
        (first..end).find(|index| may_count(&self.sent[*index]))
    }

    fn no_longer_awaits(&mut self, begun: &PendingCommit, is_withdrawn: bool) {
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

impl OracleState {
    fn acknowledged(&mut self, host: usize, begun: &PendingCommit, committed: &BTreeMap<u32, u64>) {
        self.check("successful commits are stored");
        for (partition, offset) in &begun.offsets {
            if committed.get(partition).copied().unwrap_or(0) < *offset {
                let at = format!("{partition}:{offset}");
                self.fail(format_args!("host {host} committed {at}, but the cluster has {committed:?}"));
            }
        }
    }

    /// Checks a failed commit. Unless the error reports an unknown outcome, every request that contained the commit must have
    /// been rejected.
    fn refused(&mut self, host: usize, begun: &PendingCommit, kind: ErrorKind) {
        self.check("rejected commits are not stored");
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
        // A commit is atomic only within a topic, so the error must be true of at least one.
        let mut parts = BTreeMap::<_, BTreeMap<_, _>>::new();
        for (index, offset) in &begun.offsets {
            parts.entry(topics::locate(self.multi_topic, *index).0).or_default().insert(*index, *offset);
        }
        let open = parts
            .into_values()
            .map(|offsets| watched.contradiction(&PendingCommit { offsets, ..*begun }, kind))
            .min()
            .flatten()
            .map(|sent| watched.sent[sent].taken);
        if !is_foreseen || (open.is_some() && kind != ErrorKind::CommitOutcomeUnknown) {
            let (offsets, what) = (
                &begun.offsets,
                match open {
                    Some(Some(_)) => "the coordinator accepted it",
                    Some(None) => "it is still in flight",
                    None => "no such failure was injected",
                },
            );
            self.fail(format_args!("host {host} got {kind:?} for its commit of {offsets:?}, but {what}"));
        }
    }
}
