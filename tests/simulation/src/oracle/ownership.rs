//! Checks the guarantees of cooperative and multi-topic groups: tokens, the order of a handover, and that nothing permanent
//! happens implicitly.

use std::collections::{BTreeMap, BTreeSet};

use cursus_consumer::{Consumer, State};
use cursus_wire::cooperative::{Acknowledgement, Token};
use cursus_wire::reply::{Grants, TopicAssignment};
use cursus_wire::{GroupMetadata, TextReply};
use tokio::time::{Duration, Instant};

use super::line::Line;
use super::{Oracle, OracleState};
use crate::plan::Style;
use crate::topics::{GROUP, index, index_of};

/// The grants and assignments that one member has received.
#[derive(Default)]
pub(super) struct Received {
    revision: u64,
    tokens: BTreeSet<Token>,
    /// The epoch of each partition's latest grant since the last join.
    epochs: BTreeMap<u32, u64>,
    /// When each revocation first arrived, by partition, grant epoch and revocation revision.
    revocations: BTreeMap<(u32, u64, u64), Instant>,
    /// The partition and epoch of each acknowledged grant.
    released: BTreeSet<(u32, u64)>,
    /// Whether a broker has reported a cooperative group since the member's last session began.
    knows_cooperative: bool,
    /// The partition indexes of each generation of a multi-topic group.
    assignments: BTreeMap<u64, BTreeSet<u32>>,
}

/// The membership of the current assignment. With several topics, only the statistics report it.
pub(super) fn membership(consumer: &Consumer) -> Result<GroupMetadata, String> {
    consumer.group_metadata().or_else(|error| {
        let is_assigned =
            consumer.topics().len() > 1 && (consumer.state() == State::Running || !consumer.assignment().is_empty());
        let identity = is_assigned.then(|| consumer.statistics()).and_then(|all| all.member.zip(all.generation));
        let (member, generation) = identity.ok_or_else(|| error.to_string())?;
        Ok(GroupMetadata { group: GROUP.to_owned(), topic: String::new(), member, generation, ownership: None })
    })
}

impl Oracle {
    /// Whether the group has become cooperative or multi-topic, so that `auto` must join it as such.
    pub(crate) fn is_established(&self) -> bool {
        self.facts().is_established
    }
}

impl OracleState {
    /// Checks a request as it is sent.
    pub(super) fn check_ownership(&mut self, host: usize, line: Line<'_>) -> Result<(), String> {
        match line.command() {
            "REGISTER_GROUP" | "JOIN_GROUP" => self.check_entry(host, line),
            "HEARTBEAT" => {
                let all: Vec<Acknowledgement> = line.json("revoked").unwrap_or_default();
                all.iter().try_for_each(|one| {
                    self.check_release(host, one).map_err(|why| format!("acknowledges {one:?} {why}"))
                })
            }
            "CONSUME" | "STREAM" | "COMMIT_OFFSET" | "BATCH_COMMIT"
                if self.cooperative && line.get("group") == Some(GROUP) =>
            {
                self.check_tokens(host, line)
            }
            _ => Ok(()),
        }
    }

    fn check_entry(&mut self, host: usize, line: Line<'_>) -> Result<(), String> {
        self.check("no group is converted or registered implicitly");
        let Some(watched) = self.members.get_mut(&host) else { return Ok(()) };
        let Some(consumer) = watched.consumer.upgrade() else { return Ok(()) };
        let (setting, received) = (consumer.settings().group_protocol(), &mut watched.received);
        let is_allowed = match (line.command(), line.get("protocol")) {
            // This form only extends a group that exists.
            ("REGISTER_GROUP", _) if line.get("topic").is_some() => !self.multi_topic && setting != "cooperative",
            ("REGISTER_GROUP", _) => setting == "multi_topic",
            (_, Some(_)) => {
                // A joining member owns no partitions.
                received.epochs.clear();
                watched.given.clear();
                setting == "cooperative" || setting == "auto" && received.knows_cooperative
            }
            // A join that names a topic would hold partitions of a multi-topic group without reading them.
            _ => line.get("topic").is_none() == self.multi_topic,
        };
        if is_allowed { Ok(()) } else { Err(format!("sends {} with group_protocol={setting}", line.0)) }
    }

    fn check_tokens(&mut self, host: usize, line: Line<'_>) -> Result<(), String> {
        self.check("fetches and commits carry their partitions' tokens");
        let Some(Received { tokens: granted, released, .. }) = self.members.get(&host).map(|watched| &watched.received)
        else {
            return Ok(());
        };
        let tokens: Vec<Token> = line.json("ownerships").unwrap_or_else(|| Vec::from_iter(line.json("ownership")));
        let is_held = |token: &Token| {
            granted.contains(token) && !released.contains(&(token.grant.partition.partition, token.grant.epoch))
        };
        let (held, offsets) =
            (tokens.iter().map(|token| is_held(token).then_some(token.grant.partition.partition)), line.offsets());
        if held.eq(offsets.iter().map(|(number, _)| Some(*number))) {
            return Ok(());
        }
        Err(format!("sends {} of {offsets:?} with {tokens:?}, and has released {released:?}", line.command()))
    }

    /// Until the revocation timeout, a release must follow the end of processing and any automatic commit.
    fn check_release(&mut self, host: usize, acknowledgement: &Acknowledgement) -> Result<(), String> {
        self.check("a revocation is acknowledged only after the release");
        let (number, epoch) = (acknowledgement.partition.partition, acknowledgement.grant_epoch);
        let Some(watched) = self.members.get_mut(&host) else { return Ok(()) };
        let revoked =
            *watched.received.revocations.get(&(number, epoch, acknowledgement.revoke_revision)).ok_or("unasked")?;
        let is_first = watched.received.released.insert((number, epoch));
        let Some(consumer) = watched.consumer.upgrade().filter(|_| is_first) else { return Ok(()) };
        if consumer.assignment().iter().any(|name| index_of(name) == number) {
            return Err("while the partition is assigned".to_owned());
        }
        let is_in_time = revoked.elapsed() < Duration::from_millis(consumer.settings().revocation_timeout_ms());
        let Some(next) = watched.next.get(&number).filter(|_| is_in_time) else { return Ok(()) };
        let is_busy = match watched.style {
            Style::Handlers => watched.handling.contains(&number),
            // The workers finish in any order, and a poll does not wait for them.
            Style::Acks => false,
            _ => next.last != next.finished,
        };
        if is_busy {
            return Err("while its records are being processed".to_owned());
        }
        let log = &self.logs[number as usize];
        let must_commit = !matches!(watched.style, Style::Commit | Style::Acks) && !self.commits_fail;
        match next.finished.filter(|offset| must_commit && !log.is_committed(*offset)) {
            Some(offset) => Err(format!("after processing offset {offset}, and the partition {log}")),
            None => Ok(()),
        }
    }

    /// Checks that a delivered record's partition was assigned to the member, and has not been released.
    pub(super) fn check_received(&mut self, host: usize, generation: u64, partition: u32) {
        self.check("only assigned partitions are delivered");
        let Some(received) = self.members.get(&host).map(|watched| &watched.received) else { return };
        let is_granted =
            received.epochs.get(&partition).is_some_and(|epoch| !received.released.contains(&(partition, *epoch)));
        if !is_granted && !received.assignments.get(&generation).is_some_and(|all| all.contains(&partition)) {
            self.fail(format_args!(
                "host {host} delivered partition {partition}, which it does not own at {generation}"
            ));
        }
    }

    /// Records a response.
    pub(super) fn receive_ownership(&mut self, host: usize, is_join: bool, text: &str) {
        let Some(watched) = self.members.get_mut(&host) else { return };
        watched.received.knows_cooperative |= text.contains("cooperative_protocol_required");
        if let Ok(TopicAssignment { generation, partitions, .. }) = TopicAssignment::from_text(text) {
            let all =
                partitions.iter().flat_map(|(topic, all)| all.iter().map(|number| index(topic.as_str(), *number)));
            watched.received.assignments.insert(generation, all.collect());
            self.is_established = true;
        }
        let Ok(reply) = Grants::from_text(text) else { return };
        self.is_established = true;
        if is_join {
            (watched.member, watched.received.knows_cooperative) = (Some(reply.member.clone()), false);
        }
        let is_current = is_join || reply.revision >= watched.received.revision;
        watched.received.revision = watched.received.revision.max(reply.revision);
        for grant in &reply.grants {
            let number = grant.partition.partition;
            watched.received.tokens.insert(reply.token(grant));
            if is_current && watched.received.epochs.insert(number, grant.epoch) != Some(grant.epoch) {
                watched.give(number);
            }
            if let Some(revision) = grant.revoke_revision {
                watched.received.revocations.entry((number, grant.epoch, revision)).or_insert_with(Instant::now);
                watched.given.retain(|other, _| !is_current || *other != number);
            }
        }
        self.note(format_args!("host {host} has {reply:?}"));
    }
}
