//! Checks network traffic: commits as they are sent, and the responses that end a member's assignment.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use cursus_consumer::State;
use cursus_wire::command::Command;
use cursus_wire::reply::Subscribed;
use cursus_wire::{BrokerError, Meaning, TextReply};
use tokio::time::Instant;

use super::commits::Sent;
use super::decoder::{Decoder, Reply};
use super::line::Line;
use super::ownership::membership;
use super::{MemberState, Oracle, OracleState};
use crate::network::Tap;
use crate::plan::Style;
use crate::topics::index_of;

/// An in-flight request, with the context needed to interpret its response.
#[derive(Default)]
struct InFlight {
    /// The Wire v2 request id.
    id: Option<u64>,
    /// The member and generation that the response confirms or fences.
    whose: Option<(String, u64)>,
    /// The request's text and send time.
    question: Option<(String, Instant)>,
    /// The index of the member's commit request.
    commit: Option<usize>,
    /// The request's text, if it joins as a new member.
    joins: Option<String>,
    /// The subscription-group member whose assignment the response contains.
    subscribes: Option<String>,
}

#[derive(Default)]
struct Wire {
    host: usize,
    decoder: Decoder,
    asked: VecDeque<InFlight>,
    /// Whether the connection carries a stream, whose frames are not responses.
    streams: bool,
    /// A reply was corrupt, so the client ignores the rest of the connection.
    is_corrupt: bool,
}

#[derive(Default)]
pub(super) struct Wires {
    wires: BTreeMap<u64, Wire>,
    /// When each member first learned that a generation had ended.
    news: BTreeMap<(String, u64), Instant>,
    /// When a request was last answered without an error.
    taken: BTreeMap<String, Instant>,
}

impl Wires {
    /// Whether the member learned before this instant that the generation has ended.
    pub(super) fn has_heard(&self, member: &str, generation: u64) -> bool {
        let later = (member.to_owned(), generation)..=(member.to_owned(), u64::MAX);
        self.news.range(later).any(|(_, at)| *at < Instant::now())
    }

    /// Discards the history of an earlier member with the same id.
    pub(super) fn begin(&mut self, member: &str) {
        self.news.retain(|(other, _), _| other != member);
    }

    fn hear(&mut self, (member, generation): (String, u64), question: Option<(String, Instant)>, answer: &[u8]) {
        let Ok(text) = std::str::from_utf8(answer) else { return };
        let Some(Ok(error)) = BrokerError::parse(text) else {
            self.taken.extend(question.map(|(question, _)| (question, Instant::now())));
            return;
        };
        let is_heartbeat = is_heartbeat(question.as_ref());
        // For a hedged request the first response counts, unless the other reports a later generation.
        let was_taken =
            question.is_some_and(|(question, since)| self.taken.get(&question).is_some_and(|at| *at >= since));
        let over = match error.meaning() {
            Meaning::GenerationMismatch { current } => current > generation,
            Meaning::MemberNotFound => !was_taken,
            _ => is_heartbeat && error.code == "cooperative_fenced" && !was_taken,
        };
        if over {
            self.news.entry((member, generation)).or_insert_with(Instant::now);
        }
    }
}

fn is_heartbeat(question: Option<&(String, Instant)>) -> bool {
    question.is_some_and(|(text, _)| Line(text).command() == "HEARTBEAT")
}

impl Tap for Oracle {
    fn written(&self, host: usize, connection: u64, bytes: &[u8]) {
        self.look(|facts| {
            let wire = facts.wires.wires.entry(connection).or_default();
            wire.host = host;
            wire.decoder.written.extend_from_slice(bytes);
            let requests: Vec<_> = match std::iter::from_fn(|| wire.decoder.next_request().transpose()).collect() {
                Ok(requests) => requests,
                Err(error) => return facts.fail(format_args!("host {host} sent an invalid frame: {error}")),
            };
            for (id, text) in requests {
                facts.note(format_args!("host {host} on {connection} sends {text}"));
                let asked = InFlight { id, ..facts.request(host, &text) };
                let wire = facts.wires.wires.entry(connection).or_default();
                wire.streams |= text.starts_with("STREAM ");
                wire.asked.push_back(asked);
            }
        });
    }

    fn read(&self, host: usize, connection: u64, bytes: &[u8]) {
        let mut facts = self.facts();
        let facts = &mut *facts;
        let wire = facts.wires.wires.entry(connection).or_default();
        wire.decoder.read.extend_from_slice(bytes);
        let mut answers = Vec::new();
        while !wire.is_corrupt {
            let reply = wire.decoder.next_reply();
            wire.is_corrupt = reply.is_err();
            let Ok(Some(Reply { id, body, size })) = reply else { break };
            let position = wire.asked.iter().position(|asked| asked.id == id).filter(|_| !wire.streams);
            let mut asked = position.and_then(|position| wire.asked.remove(position)).unwrap_or_default();
            wire.is_corrupt = asked.question.is_some() && std::str::from_utf8(&body).is_err();
            // If the member repeated the request on this connection, it waits for the later response.
            asked.whose.take_if(|whose| wire.asked.iter().any(|again| again.whose.as_ref() == Some(whose)));
            answers.push((asked, body, size));
        }
        for (asked, body, size) in answers {
            if let Some(watched) = facts.members.get_mut(&host) {
                watched.longest_frame = watched.longest_frame.max(size as u64);
                if let Some(sent) = asked.commit.and_then(|commit| watched.sent.get_mut(commit)) {
                    sent.answered(&body, asked.id.is_some());
                }
            }
            let text = String::from_utf8_lossy(&body[..body.len().min(200)]);
            facts.note(format_args!("host {host} on {connection} receives {text:?}"));
            if let member @ Some(_) = asked.subscribes {
                facts.told_assignment(host, member.filter(|_| asked.joins.is_some()), &String::from_utf8_lossy(&body));
            }
            if facts.cooperative || facts.multi_topic {
                facts.receive_ownership(host, asked.joins.is_some(), std::str::from_utf8(&body).unwrap_or_default());
            }
            facts.is_told(host, is_heartbeat(asked.question.as_ref()), &body);
            if asked.joins.is_some() {
                facts.joined(host, &body);
            }
            if let Some(whose) = asked.whose {
                facts.wires.hear(whose, asked.question, &body);
            }
        }
    }

    fn closed(&self, connection: u64) {
        self.facts().wires.wires.remove(&connection);
    }
}

impl Wires {
    /// A host's in-flight join requests.
    pub(super) fn joining(&self, host: usize) -> impl Iterator<Item = &str> {
        let asked = self.wires.values().filter(move |wire| wire.host == host).flat_map(|wire| &wire.asked);
        asked.filter_map(|asked| asked.joins.as_deref())
    }
}

impl OracleState {
    /// Checks a request as it is sent.
    fn request(&mut self, host: usize, text: &str) -> InFlight {
        if let Err(why) = self.check_ownership(host, Line(text)) {
            self.fail(format_args!("host {host} {why}"));
        }
        let classic = (self.cooperative || self.multi_topic).then(|| Line(text).to_classic()).flatten();
        let Ok(command) = Command::parse(classic.as_deref().unwrap_or(text)) else { return InFlight::default() };
        let (mut commits, mut starts, mut joins, mut subscribes) = (Vec::new(), false, None, None);
        let whose = match command {
            Command::Heartbeat(request) => request.generation.map(|generation| (request.member, generation)),
            Command::JoinGroup(request) => {
                self.joins += 1;
                joins = request.generation.is_none().then(|| text.to_owned());
                if joins.is_some() {
                    self.joins_as_new(host);
                } else {
                    self.asks_for_assignment(host);
                }
                None
            }
            Command::LeaveGroup(_) | Command::Unsubscribe(_) => {
                self.gone(host);
                None
            }
            Command::SyncGroup(request) => {
                self.asks_for_assignment(host);
                request.generation.map(|generation| (request.member, generation))
            }
            Command::Subscribe(request) => {
                joins = (request.epoch == 0).then(|| text.to_owned());
                // Heartbeats are numbered, so a hedged copy takes effect only once.
                if joins.is_some() && !self.wires.joining(host).any(|other| other == text) {
                    self.joins += 1;
                    self.joins_as_new(host);
                    // A joining member owns no partitions.
                    self.members.entry(host).and_modify(|watched| watched.given.clear());
                }
                subscribes = Some(request.member.to_string());
                (request.epoch > 0).then_some((request.member, request.epoch))
            }
            Command::BatchCommit(request) => {
                commits = request.commits.0;
                starts = self.latest && self.may_be_batch_of_starts(host, &commits);
                request.generation.map(|generation| (request.member, generation))
            }
            Command::CommitOffset(request) => {
                commits = vec![(request.partition, request.offset)];
                starts = self.latest;
                request.generation.map(|generation| (request.member, generation))
            }
            _ => None,
        };
        let whose = whose.map(|(member, generation)| (member.to_string(), generation));
        let mut commit = None;
        if let Some((member, generation)) = whose.as_ref().filter(|_| !commits.is_empty()) {
            // With `latest`, a member may send its start offset before it learns that it was fenced. Only accepted offsets are
            // checked.
            let proven = if starts { &[][..] } else { &commits };
            self.commit_sent(host, member, *generation, &commits, proven);
            commit = self.members.get_mut(&host).map(|watched| {
                watched.sent.push(Sent { offsets: commits, taken: None });
                watched.sent.len() - 1
            });
        }
        let question = whose.is_some().then(|| (text.to_owned(), Instant::now()));
        InFlight { id: None, whose, question, commit, joins, subscribes }
    }

    /// Whether a commit has several partitions and precedes their assignment, as a start at `latest` does.
    fn may_be_batch_of_starts(&self, host: usize, commits: &[(u32, u64)]) -> bool {
        let Some(consumer) = self.members.get(&host).and_then(|watched| watched.consumer.upgrade()) else {
            return false;
        };
        let assigned: BTreeSet<u32> = consumer.assignment().iter().map(index_of).collect();
        commits.len() > 1
            && consumer.state() != State::Closing
            && commits.iter().all(|(partition, _)| !assigned.contains(partition))
    }

    /// Records an assignment request, which precedes the offset fetch. An existing assignment stays valid.
    fn asks_for_assignment(&mut self, host: usize) {
        let Some(watched) = self.members.get_mut(&host) else { return };
        if watched.consumer.upgrade().is_some_and(|consumer| membership(&consumer).is_err()) {
            (0..self.logs.len() as u32).for_each(|partition| watched.give(partition));
        }
    }

    /// Records a subscription-group assignment. The member fetches the offsets of new partitions afterwards.
    fn told_assignment(&mut self, host: usize, joined: Option<String>, answer: &str) {
        let (Some(watched), Ok(told)) = (self.members.get_mut(&host), Subscribed::from_text(answer)) else { return };
        if joined.is_some() {
            watched.member = joined;
        }
        let told: BTreeSet<u32> = told.assigned.into_iter().flat_map(|topic| topic.partitions).collect();
        watched.given.retain(|partition, _| told.contains(partition));
        for partition in told {
            if !watched.given.contains_key(&partition) {
                watched.give(partition);
            }
        }
    }

    fn commit_sent(
        &mut self,
        host: usize,
        member: &str,
        generation: u64,
        commits: &[(u32, u64)],
        proven: &[(u32, u64)],
    ) {
        self.check("no commit is sent under an assignment that has ended");
        self.check("no commit is sent for unprocessed records");
        if self.wires.has_heard(member, generation) {
            self.fail(format_args!(
                "host {host} commits {commits:?} as {member} at {generation}, which it knows has ended"
            ));
        }
        // A subscription group advances the epoch without ending the assignment.
        let is_fixed = !self.subscription;
        let newer = self.members.get(&host).and_then(|watched| membership(&*watched.consumer.upgrade()?).ok());
        if let Some(newer) = newer.filter(|newer| is_fixed && newer.member == member && newer.generation > generation) {
            self.fail(format_args!("host {host} commits {commits:?} as {member} at {generation}, but is {newer:?}"));
        }
        // The engine commits before installing an assignment in two cases: offsets stored earlier, and a start at `latest`.
        // Otherwise the assignment must be installed.
        let watched = self.members.get(&host).filter(|watched| watched.is_manual && !self.latest);
        if let Some(consumer) = watched.and_then(|watched| watched.consumer.upgrade())
            && matches!(consumer.state(), State::Running | State::Rebalancing)
        {
            let now = membership(&consumer);
            if !now.as_ref().is_ok_and(|now| now.member == member && (now.generation == generation || !is_fixed)) {
                self.fail(format_args!("host {host} commits {commits:?} as {member} at {generation}, but is {now:?}"));
            }
        }
        self.check("withdrawn commits are not sent");
        for (partition, offset) in proven {
            // An automatic commit may send the same offset, but only for a record that no commit had to finish.
            let is_told = |watched: &MemberState| {
                let is_acknowledged = watched.acknowledged.contains(&(*partition, offset.saturating_sub(1)));
                watched.style == Style::Commit && !is_acknowledged && watched.withdrawn.get(partition) == Some(offset)
            };
            if self.members.get(&host).is_some_and(is_told) {
                self.fail(format_args!("host {host} commits {partition}:{offset}, which was reported as withdrawn"));
            }
            let latest = self.latest;
            let Some(log) = self.logs.get_mut(*partition as usize) else { continue };
            if let Err(why) = log.may_commit(*offset, latest) {
                self.fail(format_args!("host {host} commits {partition}:{offset}, but the partition {why}"));
            }
        }
    }
}
