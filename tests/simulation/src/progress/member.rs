//! A consumer whose calls are reported to the model. This is the only place that translates between the two.

use std::collections::BTreeMap;
use std::fmt;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use cursus_consumer::driver::parts;
use cursus_consumer::{Batch, Commit, Consumer, Error, ErrorKind, Record, State, TopicPartition};

use super::model::{Delivery, Mode, Model};
use super::trial::{Trial, lock};
use super::violation::Fault;

/// Completes when a commit has succeeded or failed. Dropping it does not cancel the commit.
type Answer = Pin<Box<dyn Future<Output = ()> + Send>>;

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

    /// Reports an error as a violation, unless a rebalance or the end of the consumer explains it.
    pub(super) fn check<T>(&self, result: Result<T, Error>) -> Option<T> {
        if let Err(error) = &result {
            self.note("error", format_args!("{error}"));
            if !matches!(error.kind(), ErrorKind::Rebalancing | ErrorKind::Closed) {
                self.trial.model().report(Fault::Error, format!("member {}: {error}", self.id));
            }
        }
        result.ok()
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
        self.note("commit", format_args!("all"));
        self.commit(Commit::All, |model| model.commit_all(self.id))
    }

    /// Commits everything, some of these records, or a partition's position.
    pub(super) fn commit_somehow(&self, held: &[Held]) -> Answer {
        self.notice_handovers();
        let draw = &self.trial.draw;
        match (draw.below(4), self.any_partition()) {
            (0 | 1, _) if !held.is_empty() => {
                let first = draw.below(held.len() as u64) as usize;
                let chosen = &held[first..held.len().min(first + draw.pick(&[1, 1, 5]))];
                self.note("commit", format_args!("{chosen:?}"));
                let batch = batch_of(chosen.iter().map(|held| &held.record));
                let what = if let [one] = chosen { Commit::Record(&one.record) } else { Commit::Batch(&batch) };
                self.commit(what, |model| chosen.iter().for_each(|held| model.commit_record(held.delivery)))
            }
            (2, Some((name, position))) => {
                let partition = name.partition;
                self.note("commit", format_args!("position {position} of partition {partition}"));
                let offsets = BTreeMap::from([(name, position)]);
                self.commit(Commit::Offsets(&offsets), |model| model.commit_offset(self.id, partition, position))
            }
            _ => self.commit_all(),
        }
    }

    /// The records are finished once the consumer accepts the commit, whatever the brokers answer.
    fn commit(&self, what: Commit<'_>, report: impl FnOnce(&mut Model)) -> Answer {
        let answer = self.check(self.consumer.commit_async(what, Some(Duration::from_millis(200))));
        if answer.is_some() {
            report(&mut self.trial.model());
        }
        Box::pin(async move {
            if let Some(answer) = answer {
                let _ = answer.await;
            }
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
        *lock(&self.stopped_in) = self.consumer.group_metadata().ok().map(|group| group.generation);
        self.trial.model().stop(self.id);
        self.consumer.stop(Some(timeout));
    }
}
