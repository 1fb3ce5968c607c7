//! A consumer whose calls are reported to the model. This is the only place that translates between the two.

use std::collections::BTreeMap;
use std::fmt;
use std::future::ready;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use cursus_consumer::driver::parts;
use cursus_consumer::{Batch, Commit, Consumer, Error, ErrorKind, Record, State, TopicPartition};
use cursus_wire::GroupMetadata;

use super::model::{Delivery, Mode, Request};
use super::trial::{Trial, lock};
use super::violation::Fault;

/// Whether a commit has succeeded. Dropping it does not cancel the commit.
type Answer = Pin<Box<dyn Future<Output = bool> + Send>>;

/// The beginnings of the two errors about an unfinished record.
pub(super) const ASKED_TOO_SOON: &str = "more records were requested while offset";
pub(super) const PASSES_UNFINISHED: &str = "nothing was committed: offset";

/// The beginning of the error about a replay that no assignment callback can resume.
const INTERRUPTED_REPLAY: &str = "a rebalance has interrupted the replay";

/// A record in the hands of the application.
#[derive(Clone)]
pub(super) struct Held {
    pub(super) record: Record,
    pub(super) delivery: Delivery,
}

impl fmt::Debug for Held {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.delivery.partition, self.delivery.offset)
    }
}

pub(super) struct Member {
    pub(super) trial: Arc<Trial>,
    pub(super) consumer: Consumer,
    pub(super) id: usize,
    pub(super) mode: Mode,
    /// Per partition, the assignment that the model knows and one of its records, which shows whether it has ended.
    witnesses: Mutex<BTreeMap<u32, (u64, Batch)>>,
    /// The member's generation when it was told to stop.
    stopped_in: Mutex<Option<u64>>,
}

/// Tells the model if the application is interrupted while it waits for a commit.
struct CommitWait {
    trial: Arc<Trial>,
    member: usize,
    is_over: bool,
}

impl CommitWait {
    fn end(&mut self) {
        self.is_over = true;
    }
}

impl Drop for CommitWait {
    fn drop(&mut self) {
        if !self.is_over && !std::thread::panicking() {
            self.trial.note("interrupted commit", format_args!("member {}", self.member));
            self.trial.model().interrupt(self.member);
        }
    }
}

pub(super) fn batch_of<'a>(records: impl IntoIterator<Item = &'a Record>) -> Batch {
    Batch::from_records(records).expect("the records have one consumer")
}

impl Member {
    pub(super) fn new(trial: Arc<Trial>, consumer: Consumer, mode: Mode) -> Self {
        let id = trial.model().join(mode);
        Self { trial, consumer, id, mode, witnesses: Mutex::default(), stopped_in: Mutex::default() }
    }

    pub(super) fn note(&self, kind: &'static str, detail: fmt::Arguments<'_>) {
        self.trial.note(kind, format_args!("member {} {detail}", self.id));
    }

    /// Reports an error as a violation, unless a rebalance, a forgotten record or the end of the consumer explains it.
    pub(super) fn check<T>(&self, result: Result<T, Error>) -> Option<T> {
        if let Err(error) = &result {
            self.note("error", format_args!("{error}"));
            let mut model = self.trial.model();
            match error.kind() {
                ErrorKind::Rebalancing | ErrorKind::Closed => model.interrupt(self.id),
                ErrorKind::InvalidState if error.is_fatal() && error.message().starts_with(ASKED_TOO_SOON) => {
                    model.close_for_unfinished(self.id, error.message());
                }
                ErrorKind::InvalidState if error.is_fatal() && error.message().starts_with(INTERRUPTED_REPLAY) => {
                    model.close_for_replay(self.id, error.message());
                }
                _ => model.report(Fault::Error, format!("member {}: {error}", self.id)),
            }
        }
        result.ok()
    }

    pub(super) fn is_closing(&self) -> bool {
        matches!(self.consumer.state(), State::Closing | State::Closed)
    }

    pub(super) fn group_metadata(&self) -> Option<GroupMetadata> {
        match self.consumer.group_metadata() {
            // It has had no assignment yet.
            Err(error) if error.kind() == ErrorKind::InvalidState && !error.is_fatal() => None,
            result => self.check(result),
        }
    }

    /// Tells the model that a poll or a loop's step has ended.
    pub(super) fn end_request(&self) {
        // Looking for handovers takes the delivery lock, which would keep a correct loop off its lock-free path.
        if self.trial.model().has_forgotten_records(self.id) && !self.is_closing() {
            self.notice_handovers();
            self.trial.model().stay_open(self.id);
        }
    }

    /// Tells the model which assignments have ended.
    pub(super) fn notice_handovers(&self) {
        // The final commit may follow the end of the assignment.
        if self.consumer.state() == State::Closing {
            return;
        }
        let mut witnesses = lock(&self.witnesses);
        for (partition, _) in witnesses.extract_if(.., |_, (_, witness)| self.consumer.owned(witness).is_empty()) {
            self.end_assignment(partition);
        }
    }

    /// A classic group has one graceful handover: a stop during which nobody else joins or leaves.
    fn end_assignment(&self, partition: u32) {
        let left_alone = lock(&self.stopped_in).is_some_and(|generation| self.trial.generation() <= generation + 1);
        let is_lost = !(self.trial.is_cooperative || left_alone && self.consumer.state() == State::Closed);
        let was_graceful = self.trial.model().end_assignment(self.id, partition, is_lost);
        let kind = if was_graceful { "graceful handover" } else { "abrupt handover" };
        self.note(kind, format_args!("partition {partition}"));
    }

    pub(super) fn receive(&self, kind: &'static str, batch: &Batch) -> Vec<Held> {
        let records = (0..batch.len()).filter_map(|index| batch.get(index));
        let held: Vec<_> = records.map(|record| self.receive_record(record)).collect();
        self.note(kind, format_args!("{held:?}"));
        held
    }

    /// Does what a binding does with a poll's batch that an interrupt has kept from the application. The model never
    /// hears of those records, so they must come again.
    pub(super) fn lose_to_interrupt(&self, batch: &Batch) {
        self.note("interrupted poll", format_args!("up to {:?}", batch.next_offsets()));
        self.consumer.driver().requeue(batch);
    }

    fn receive_record(&self, record: Record) -> Held {
        crate::fingerprint::add_record(&record);
        let (partition, witness) = (record.partition().partition, batch_of([&record]));
        let [_, assignment, _] = parts(&witness).next().expect("a batch with a record").origin().into();
        let previous = lock(&self.witnesses).insert(partition, (assignment, witness));
        if previous.is_some_and(|(previous, _)| previous != assignment) {
            self.end_assignment(partition);
        }
        let delivery = self.trial.model().deliver(self.id, partition, record.offset(), assignment);
        Held { record, delivery }
    }

    pub(super) fn ack(&self, held: &[Held]) {
        self.notice_handovers();
        self.ack_at_once(held);
    }

    /// Acknowledges records that have only just arrived. It takes no lock by itself, so leases stay in use.
    pub(super) fn ack_at_once(&self, held: &[Held]) {
        self.note("ack", format_args!("{held:?}"));
        let result = match held {
            [one] => self.consumer.ack(&one.record),
            _ => self.consumer.ack_batch(&batch_of(held.iter().map(|held| &held.record))),
        };
        if self.check(result).is_some() {
            let mut model = self.trial.model();
            held.iter().for_each(|held| model.ack(held.delivery));
        }
    }

    /// `rest` is the failed record and the later ones of its batch.
    pub(super) fn nack(&self, rest: &[Held]) {
        self.notice_handovers();
        self.note("nack", format_args!("{rest:?}"));
        if self.check(self.consumer.nack(&rest[0].record)).is_some() {
            self.trial.model().nack(&rest.iter().map(|held| held.delivery).collect::<Vec<_>>());
        }
    }

    pub(super) fn commit_all(&self) -> Answer {
        self.notice_handovers();
        self.note("commit without arguments", format_args!(""));
        if self.mode == Mode::Manual && !self.trial.model().is_in_run(self.id) && !self.is_closing() {
            let error = self.consumer.commit_async(Commit::All, None).err();
            let is_refused = error.as_ref().is_some_and(|error| error.kind() == ErrorKind::InvalidArgument);
            if !is_refused && !self.trial.model().follows_run(self.id) {
                let detail = format!("member {} got {error:?} for a commit without arguments", self.id);
                self.trial.model().report(Fault::Error, detail);
            }
            return Box::pin(ready(false));
        }
        let request = self.trial.model().request_finished(self.id);
        self.commit(Commit::All, request)
    }

    pub(super) fn commit_records(&self, held: &[Held]) -> Answer {
        match held {
            [one] => self.commit_named(Commit::Record(&one.record), held),
            _ => self.commit_named(Commit::Batch(&batch_of(held.iter().map(|held| &held.record))), held),
        }
    }

    /// Commits `what`, which consists of the records `held`.
    pub(super) fn commit_named(&self, what: Commit<'_>, held: &[Held]) -> Answer {
        self.notice_handovers();
        self.note("commit of records", format_args!("{held:?}"));
        let deliveries: Vec<_> = held.iter().map(|held| held.delivery).collect();
        let request = self.trial.model().request_records(self.id, &deliveries);
        self.commit(what, request)
    }

    pub(super) fn commit_offsets(&self, offsets: &BTreeMap<TopicPartition, u64>) -> Answer {
        self.notice_handovers();
        let ends = offsets.iter().map(|(name, offset)| (name.partition, *offset)).collect();
        self.note("commit of offsets", format_args!("{ends:?}"));
        let request = self.trial.model().request_offsets(self.id, ends);
        self.commit(Commit::Offsets(offsets), request)
    }

    /// Commits what is finished, some of these records, or a partition's position.
    pub(super) fn commit_somehow(&self, held: &[Held]) -> Answer {
        let draw = &self.trial.draw;
        match (draw.below(4), self.any_partition()) {
            (0 | 1, _) if !held.is_empty() => {
                let first = draw.below(held.len() as u64) as usize;
                self.commit_records(&held[first..held.len().min(first + draw.pick(&[1, 1, 5]))])
            }
            (2, Some(position)) => self.commit_offsets(&BTreeMap::from([position])),
            _ => self.commit_all(),
        }
    }

    fn commit(&self, what: Commit<'_>, request: Request) -> Answer {
        let queued = self.consumer.commit_async(what, Some(self.trial.prepare_commit()));
        if let Err(error) = &queued
            && error.kind() == ErrorKind::InvalidState
            && error.message().starts_with(PASSES_UNFINISHED)
        {
            self.note("refused commit", format_args!("{error}"));
            self.trial.model().refuse(&request, error.message());
            return Box::pin(ready(false));
        }
        let Some(answer) = self.check(queued) else { return Box::pin(ready(false)) };

        let ticket = self.trial.model().accept(request);
        let (trial, id) = (self.trial.clone(), self.id);
        Box::pin(async move {
            let mut wait = CommitWait { trial: trial.clone(), member: id, is_over: false };
            let result = answer.await;
            wait.end();
            let Err(error) = result else {
                trial.model().confirm(&ticket);
                return true;
            };
            trial.note("failed commit", format_args!("member {id} {error}"));
            let mut model = trial.model();
            if !error.is_fatal() {
                model.interrupt(id);
            }
            if error.kind() != ErrorKind::CommitOutcomeUnknown {
                model.withdraw(&ticket);
            }
            false
        })
    }

    /// An assigned partition and its position.
    pub(super) fn any_partition(&self) -> Option<(TopicPartition, u64)> {
        let assigned = self.consumer.assignment();
        let name = assigned.get(self.trial.draw.below(assigned.len().max(1) as u64) as usize)?;
        Some((name.clone(), self.consumer.position(name)?))
    }

    /// Seeks back or forward from the position, but not past the end of the log.
    pub(super) fn seek(&self, name: &TopicPartition) {
        self.notice_handovers();
        let Some(position) = self.consumer.position(name) else { return };
        let end = self.trial.cluster.end_offsets(name.topic.as_str())[&name.partition];
        let target = position.saturating_add_signed(self.trial.draw.pick(&[-10, -3, -1, 0, 1, 2, 6])).min(end);
        self.seek_to(name, position, target);
    }

    /// Seeks to a record that has failed, as a retry does with Kafka's clients.
    pub(super) fn seek_back(&self, failed: &Held) {
        self.notice_handovers();
        let name = failed.record.partition();
        let is_owned = !self.consumer.owned(&batch_of([&failed.record])).is_empty();
        if is_owned
            && self.consumer.assignment().contains(name)
            && let Some(position) = self.consumer.position(name)
        {
            self.seek_to(name, position, failed.record.offset().min(position));
        }
    }

    fn seek_to(&self, name: &TopicPartition, position: u64, target: u64) {
        self.note("seek", format_args!("partition {} from {position} to {target}", name.partition));
        if self.check(self.consumer.seek(name, target)).is_some() {
            self.trial.model().seek(self.id, name.partition, target, position);
        }
    }

    pub(super) fn seek_anywhere(&self) {
        if let Some((name, _)) = self.any_partition() {
            self.seek(&name);
        }
    }

    pub(super) fn pause_any(&self) {
        let Some((name, _)) = self.any_partition() else { return };
        self.note("pause", format_args!("partition {}", name.partition));
        self.trial.model().interrupt_run(self.id);
        self.check(self.consumer.pause(&[name]));
    }

    pub(super) fn resume_all(&self) {
        let paused = self.consumer.paused();
        if !paused.is_empty() {
            self.note("resume", format_args!("all"));
            self.check(self.consumer.resume(&paused));
        }
    }

    pub(super) fn is_stopping(&self) -> bool {
        self.trial.model().is_stopping(self.id)
    }

    pub(super) fn stop(&self, timeout: Duration) {
        self.notice_handovers();
        self.note("stop", format_args!("within {timeout:?}"));
        *lock(&self.stopped_in) = self.group_metadata().map(|group| group.generation);
        self.trial.model().stop(self.id);
        self.consumer.stop(Some(timeout));
    }
}
