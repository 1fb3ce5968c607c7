//! Committing: one BATCH_COMMIT at a time carries everything that waits.

use std::sync::Arc;

use cursus_wire::command::{BatchCommit, Commits as Pairs};
use cursus_wire::reply::BatchCommitted;
use cursus_wire::{BrokerError, Meaning, Member};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep};

use crate::batch::Fence;
use crate::brokers::{CallError, Still, is_passing};
use crate::engine::Outcome;
use crate::error::{Error, ErrorKind, Result};
use crate::health::Part;
use crate::membership::{Event, Failure};
use crate::protocol::CommitOutcome;
use crate::types::{State, TopicPartition, listed};

use super::Session;
use super::commits::{Claims, Pending, Sent};

/// How many times in a row a coordinator may take fewer offsets than it was sent before who waits is told.
const MOST_SHORT: u32 = 5;

/// A request with commits: its number, and in whose name it was sent.
pub(crate) struct Request {
    number: u64,
    member: Member,
    generation: u64,
    /// Some of its offsets may be stored although the result is an error, or a hedged copy is still in flight.
    is_open: bool,
}

/// Whether a request may have been carried out, wholly or in part, though that isn't what came back.
fn leaves_open(result: &Result<BatchCommitted, CallError>, sent: &Sent) -> bool {
    match result {
        Ok(reply) => reply.count < sent.claims.len(),
        Err(CallError::Withdrawn(_) | CallError::Unsent(_)) => false,
        Err(CallError::Refused(error)) => error.is_undecided(),
        Err(_) => true,
    }
}

impl Session {
    /// An application's commit.
    pub(crate) fn commit(
        &mut self,
        claims: Claims,
        all: bool,
        deadline: Option<Instant>,
        answer: oneshot::Sender<Result<()>>,
    ) {
        match self.admit(claims, all) {
            Ok(claims) if claims.is_empty() => drop(answer.send(Ok(()))),
            Ok(claims) => {
                self.commits.add(Pending::new(claims, deadline, Some(answer)));
                self.send_commits();
            }
            Err(error) => drop(answer.send(Err(error))),
        }
    }

    /// The engine's own commit of what is proven processed.
    pub(crate) fn auto_commit(&mut self) {
        if self.machine.is_alone() {
            return;
        }
        // What waits of our own is part of what is proven now.
        self.commits.withdraw_own();
        let mut claims = self.common.shared.delivery.uncommitted(&self.topic);
        claims.retain(|partition, (fence, offset)| {
            self.commits.floor(partition, *fence).is_none_or(|floor| floor < *offset)
        });
        if !claims.is_empty() {
            self.commits.add_own(claims);
            self.send_commits();
        }
    }

    /// Refuses what is stale or a step back, and leaves out what is committed already. A commit of all names no offset, and takes none
    /// back: where more is on its way, it waits for that.
    fn admit(&self, mut claims: Claims, all: bool) -> Result<Claims> {
        let delivery = &self.common.shared.delivery;
        delivery.check_claims(&claims)?;
        for (partition, (fence, offset)) in &mut claims {
            let own = delivery.partition(partition).and_then(|owned| owned.own_floor());
            let floor = own.max(self.commits.floor(partition, *fence));
            let Some(floor) = floor.filter(|floor| *offset < *floor) else { continue };
            if all {
                *offset = floor;
            } else {
                let message = format!(
                    "{partition} is committed up to {floor}: committing {offset} would be a step back. Nothing was changed"
                );
                return Err(Error::new(ErrorKind::OffsetRegression, message));
            }
        }
        let committed = |partition: &TopicPartition| delivery.partition(partition).and_then(|owned| owned.committed);
        claims.retain(|partition, (_, offset)| committed(partition) < Some(*offset));
        Ok(claims)
    }

    /// Sends what waits, unless something is on its way already or the membership can't commit now.
    pub(super) fn send_commits(&mut self) {
        self.check_commits_wait();
        if self.commits.is_open() || self.commits.pausing || !self.machine.may_commit() {
            return;
        }
        let Some((member, generation)) =
            self.machine.identity().map(|(member, generation)| (member.clone(), generation))
        else {
            return;
        };
        let Some((number, claims)) = self.commits.next() else { return };
        let request = BatchCommit {
            topic: self.topic.clone(),
            group: self.group.clone(),
            member: member.clone(),
            generation: Some(generation),
            commits: Pairs(claims.iter().map(|(partition, (_, offset))| (partition.partition, *offset)).collect()),
        };
        let (coordinator, delivery) = (Arc::clone(&self.coordinator), Arc::clone(&self.common.shared.delivery));
        let protocol = self.common.negotiator.protocol();
        // Until it is written, which may take a connection first, its fences may have ended.
        let still = Arc::new(Still::new(move || delivery.check_claims(&claims).is_ok()));
        self.run(async move {
            let CommitOutcome { result, may_be_stored } = protocol.commit(&coordinator, request, &still).await;
            let is_open = may_be_stored || still.is_open();
            Outcome::Committed { request: Request { number, member, generation, is_open }, result }
        });
    }

    /// Fences have ended: what waits is over with them. What is on its way may be answered late, and nobody waits for that: neither
    /// other commits, nor what is asked next.
    pub(super) fn set_commits_aside(&mut self) {
        self.end_stale_commits();
        if self.commits.set_aside() {
            self.coordinator.set_questions_aside();
        }
    }

    /// Ends every waiting commit that touches a partition whose fence has ended.
    pub(super) fn end_stale_commits(&mut self) {
        let delivery = Arc::clone(&self.common.shared.delivery);
        let owned = delivery.partitions_of(&self.topic);
        let stale =
            self.commits.take_stale(|partition, fence| owned.get(partition).is_some_and(|owned| owned.fence == fence));
        for pending in stale {
            if let Err(error) = delivery.check_claims(&pending.claims()) {
                pending.end_stale(error);
            }
        }
    }

    /// The coordinator has taken an offset of this consumer's.
    fn note_own_commit(&mut self, partition: &TopicPartition, (fence, offset): (Fence, u64)) {
        self.common.shared.delivery.set_committed(partition, fence, offset);
        self.handover.note_committed(partition, offset);
    }

    /// The coordinator has told how far the group is. Where that is further than this consumer knew, and nothing was sought
    /// since, it goes on from there.
    pub(super) fn learn_committed(&mut self, partition: &TopicPartition, fence: Fence, offset: u64) {
        self.handover.note_committed(partition, offset);
        if self.common.shared.delivery.learn_committed(partition, fence, offset) {
            tracing::info!(target: "cursus_consumer::group", %partition, offset, "the group is further than this assignment began: reading goes on from there");
            self.read_anew(partition, fence);
        }
    }

    pub(super) fn on_committed(&mut self, request: Request, result: Result<BatchCommitted, CallError>) {
        let sent = self.commits.answered(request.number);
        if request.is_open || leaves_open(&result, &sent) {
            self.commits.doubt(&sent);
        }
        match result {
            Ok(reply) if reply.count < sent.claims.len() => self.took_fewer(&sent, reply.count),
            Ok(_) => {
                self.common.shared.health.facts().commits += 1;
                self.common.shared.health.recovered(&Part::Commits(self.topic.clone()));
                self.commits.backoff.reset();
                self.commits.short = 0;
                for (partition, claim) in &sent.claims {
                    self.note_own_commit(partition, *claim);
                }
                self.commits.taken(&sent.claims);
                self.feed(Event::Alive { member: request.member, generation: request.generation });
            }
            Err(CallError::Refused(error)) => self.refused_commits(request, &sent, error),
            // Those that may no longer be sent are told so; what else was with them goes again.
            Err(CallError::Withdrawn(_)) => self.wait_again(&sent),
            Err(unsent @ CallError::Unsent(_)) => {
                self.commit_later(&sent);
                self.fenced(request.member, request.generation, unsent);
            }
            Err(lost) => {
                self.commit_later(&sent);
                self.fenced(request.member, request.generation, lost);
            }
        }
        self.send_commits();
    }

    fn refused_commits(&mut self, request: Request, sent: &Sent, error: BrokerError) {
        match error.meaning() {
            meaning if is_passing(&meaning) => {
                self.common.shared.health.trouble(Part::Commits(self.topic.clone()), &error.to_string());
                self.commit_later(sent);
            }
            Meaning::OffsetRegression => self.regressed(sent, &error),
            Meaning::GroupNotFound => {
                // Whether that is to be believed is the membership's to judge; until then the commits wait.
                self.commit_later(sent);
                self.fenced(request.member, request.generation, CallError::Refused(error));
            }
            Meaning::NotOwner if self.may_be_of_one(sent) => {
                // One partition of these may have gone. The group says which, and what touches that ends; the others go again.
                self.common.shared.health.trouble(Part::Commits(self.topic.clone()), &error.to_string());
                self.commit_later(sent);
                self.share.doubted = true;
            }
            meaning @ (Meaning::GenerationMismatch { .. } | Meaning::MemberNotFound | Meaning::NotOwner) => {
                let ended = self.commits.take(sent);
                // Fences end before anybody is told: whoever polls right after must not get a record from before.
                if meaning == Meaning::NotOwner {
                    // Our picture of the assignment is wrong: the group's own is asked for.
                    let failure = Failure::GenerationMismatch { current: request.generation };
                    self.feed(Event::Fenced { member: request.member, generation: request.generation, failure });
                } else {
                    self.fenced(request.member, request.generation, CallError::Refused(error));
                }
                for pending in ended {
                    let stale = pending.claims().into_keys().collect::<Vec<_>>();
                    let message = format!(
                        "nothing was committed: a rebalance ended the assignment of {}. Poll to go on",
                        listed(&stale)
                    );
                    // One that was sent before, and not answered then, may have counted.
                    pending.end_stale(Error::rebalancing(message, stale, Vec::new()));
                }
            }
            meaning => {
                let kind = match meaning {
                    Meaning::Unauthenticated => ErrorKind::Authentication,
                    Meaning::Unauthorized => ErrorKind::Authorization,
                    _ => ErrorKind::Broker,
                };
                self.common.shared.health.trouble(Part::Commits(self.topic.clone()), &error.to_string());
                self.end_refused(sent, kind, &error, "the broker refuses the commit of");
            }
        }
    }

    /// Whether a refusal may be for one partition of several that a subscription group has given. For one that is on its way out it is final,
    /// and behind close nobody learns more.
    fn may_be_of_one(&self, sent: &Sent) -> bool {
        let delivery = &self.common.shared.delivery;
        let is_going = |partition| delivery.partition(partition).is_some_and(|owned| owned.revoking);
        self.machine.is_sharing() && delivery.state() != State::Closing && !sent.claims.keys().any(is_going)
    }

    fn end_refused(&mut self, sent: &Sent, kind: ErrorKind, error: &BrokerError, what: &str) {
        for pending in self.commits.take(sent) {
            let message = format!("{what} {}: {error}", listed(pending.claims().keys()));
            pending.end_refused(Error::from_broker(kind, message, error.clone()));
        }
    }

    /// One of the offsets is below what the group has committed, and nothing was carried out. The refusal says which, and how far
    /// the group is: what isn't the application's own step back counts as carried out, and the others go again.
    fn regressed(&mut self, sent: &Sent, error: &BrokerError) {
        let delivery = Arc::clone(&self.common.shared.delivery);
        let told = error.regression().and_then(|(partition, current)| {
            let found = sent.claims.iter().find(|(name, _)| name.partition == partition)?;
            found.1.1.lt(&current).then_some((found.0, found.1.0, current))
        });
        let Some((partition, fence, current)) = told else {
            self.end_refused(sent, ErrorKind::OffsetRegression, error, "the group is further than this commit of");
            return self.refresh_committed();
        };
        let sought = delivery.partition(partition).is_some_and(|owned| owned.sought);
        self.learn_committed(partition, fence, current);
        self.common.shared.health.facts().overtaken_commits += u64::from(!sought);
        for pending in self.commits.overtake(sent, partition, current, sought) {
            let message =
                format!("{partition} is committed up to {current}: committing below would be a step back. {error}");
            pending.end(Err(Error::from_broker(ErrorKind::OffsetRegression, message, error.clone())));
        }
        self.wait_again(sent);
    }

    /// The coordinator has taken fewer offsets than it was sent, and doesn't say which.
    fn took_fewer(&mut self, sent: &Sent, count: usize) {
        let why = format!("of {} offsets the coordinator took {count}", sent.claims.len());
        self.common.shared.health.trouble(Part::Commits(self.topic.clone()), &why);
        self.commits.short += 1;
        if self.commits.short < MOST_SHORT {
            return self.commit_later(sent);
        }
        self.commits.short = 0;
        for pending in self.commits.take(sent) {
            let message =
                format!("{why}, each time: whether {} are among them isn't known", listed(pending.claims().keys()));
            pending.end(Err(Error::new(ErrorKind::CommitOutcomeUnknown, message)));
        }
    }

    /// The cluster is in transition: the same commits again, after a pause. The same value twice does no harm.
    fn commit_later(&mut self, sent: &Sent) {
        self.wait_again(sent);
        if !std::mem::replace(&mut self.commits.pausing, true) {
            let pause = self.commits.backoff.next();
            self.run(async move {
                sleep(pause).await;
                Outcome::CommitDue
            });
        }
    }

    fn wait_again(&mut self, sent: &Sent) {
        self.commits.wait_again(sent);
        // Their fences may have ended while they were on their way.
        self.end_stale_commits();
    }

    pub(crate) fn next_commit_deadline(&self) -> Option<Instant> {
        self.commits.next_deadline()
    }

    pub(crate) fn expire_commits(&mut self, now: Instant) {
        self.commits.expire(now);
        self.check_commits_wait();
    }

    /// Where no commit waits any more, none fails.
    fn check_commits_wait(&self) {
        if self.commits.is_empty() {
            self.common.shared.health.recovered(&Part::Commits(self.topic.clone()));
        }
    }
}
