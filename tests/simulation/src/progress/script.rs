//! The application of one member: random polls, loops, runs and calls, until the sequence settles.

use std::sync::Arc;
use std::time::Duration;

use cursus_consumer::{Batch, Batching, Commit};
use futures_util::FutureExt;
use tokio::time::{sleep, timeout};

use super::member::{Held, Member, batch_of};
use super::model::Mode;
use super::run::run;

pub(super) struct Script {
    member: Arc<Member>,
    /// In the default mode, it sometimes asks for more without having finished its records.
    is_careless: bool,
    /// The records that the application has received and not acknowledged, including outdated copies.
    held: Vec<Held>,
    /// The latest batch, for as long as the manual allows a `nack` of its records.
    latest: Vec<Held>,
    /// The latest batch, until the application turns to finishing it.
    unfinished: Vec<Held>,
}

impl Script {
    pub(super) fn new(member: Arc<Member>) -> Self {
        let is_careless = member.trial.draw.one_in(3);
        Self { member, is_careless, held: Vec::new(), latest: Vec::new(), unfinished: Vec::new() }
    }

    /// Returns when the consumer has closed.
    pub(super) async fn play(mut self) {
        let member = self.member.clone();
        while !member.is_closing() {
            if member.trial.is_settling() {
                self.consume().await;
            } else {
                self.step().await;
                member.trial.spend(&[0, 0, 5, 30, 80]).await;
            }
        }
        member.consumer.close(None).await;
        member.notice_handovers();
        if let Some(fatal) = member.consumer.poll(Some(Duration::ZERO)).await.err().filter(|error| error.is_fatal()) {
            member.note("fatal error", format_args!(""));
            member.check::<()>(Err(fatal));
        }
    }

    async fn step(&mut self) {
        let member = self.member.clone();
        match member.trial.draw.below(20) {
            0..5 => self.poll(member.trial.millis(&[0, 20, 100])).await,
            5..8 => self.iterate().await,
            8..12 => self.ack_some(),
            12 => self.nack(),
            13 | 14 => self.commit_somehow().await,
            15 => {
                self.latest.clear();
                member.seek_anywhere();
            }
            16 => member.pause_any(),
            17 => member.resume_all(),
            _ => {
                self.latest.clear();
                self.unfinished.clear();
                run(&member, &self.held).await;
            }
        }
    }

    /// One turn of an application that finishes everything it receives.
    async fn consume(&mut self) {
        let member = self.member.clone();
        member.resume_all();
        let mut held = std::mem::take(&mut self.held);
        match member.mode {
            // Without a later record, nothing else sends those of a failed commit.
            Mode::Default if held.is_empty() => drop(member.commit_all().await),
            Mode::Default | Mode::Auto => {}
            Mode::Ack => held.chunks(1).for_each(|one| member.ack(one)),
            Mode::Manual => {
                held.retain(|held| self.is_owned(held));
                self.unfinished.clear();
                // A commit of records that a run has overtaken always fails, so commit each partition separately.
                held.sort_by_key(|held| held.delivery.partition);
                for part in held.chunk_by(|one, other| one.delivery.partition == other.delivery.partition) {
                    if !member.commit_records(part).await {
                        self.held.extend_from_slice(part);
                    }
                }
            }
        }
        self.poll(Duration::from_millis(500)).await;
    }

    async fn poll(&mut self, limit: Duration) {
        self.finish_batch().await;
        self.member.notice_handovers();
        self.ask_for_more();
        let polled = self.member.consumer.poll(Some(limit)).await;
        self.member.end_request();
        let Some(batch) = self.member.check(polled) else { return };
        let trial = &self.member.trial;
        if !trial.is_settling() && trial.draw.one_in(8) {
            self.member.lose_to_interrupt(&batch);
        } else {
            self.receive("poll", &batch);
        }
    }

    /// Does what the mode requires before the application asks for more, except if it is careless.
    async fn finish_batch(&mut self) {
        let member = self.member.clone();
        let (trial, draw) = (&member.trial, &member.trial.draw);
        let batch = std::mem::take(&mut self.unfinished);
        if batch.is_empty() || matches!(member.mode, Mode::Auto | Mode::Ack) {
            return;
        }
        if self.is_careless && !trial.is_settling() && draw.one_in(3) {
            member.note("batch neglected", format_args!("{batch:?}"));
            return trial.model().neglect(member.id);
        }

        if !trial.is_settling() && draw.one_in(6) {
            member.note("seek back before finishing", format_args!("{batch:?}"));
            self.latest.clear();
            member.seek_back(&batch[draw.below(batch.len() as u64) as usize]);
        }

        // A commit for each record of a burst would take too long.
        let is_hasty = trial.has_bursts && trial.is_settling();
        let uses_ack = member.mode == Mode::Default && (is_hasty || draw.one_in(2));
        match draw.below(6) {
            0..3 if uses_ack => batch.chunks(1).for_each(|one| member.ack(one)),
            _ if uses_ack => member.ack(&batch),
            0 => self.commit_each(&batch).await,
            1 => self.commit_by_partition(&batch).await,
            2 => drop(tokio::spawn(member.commit_records(&batch))),
            3 if !self.latest.is_empty() => {
                let offsets = batch_of(batch.iter().map(|held| &held.record)).next_offsets();
                member.commit_offsets(&offsets).await;
            }
            _ => drop(member.commit_records(&batch).await),
        }
    }

    /// Stops at the first error or interrupt, as a program does that continues with its next poll.
    async fn commit_each(&self, batch: &[Held]) {
        let trial = &self.member.trial;
        for one in batch.chunks(1) {
            let answer = self.member.commit_records(one);
            let is_interrupted = !trial.is_settling() && trial.draw.one_in(4);
            let has_succeeded = if is_interrupted { answer.now_or_never() == Some(true) } else { answer.await };
            if !has_succeeded {
                return;
            }
        }
    }

    /// Stops at the first error too.
    async fn commit_by_partition(&self, batch: &[Held]) {
        for (name, part) in batch_of(batch.iter().map(|held| &held.record)).by_partition() {
            let held: Vec<_> = batch.iter().filter(|held| *held.record.partition() == name).cloned().collect();
            if !self.member.commit_named(Commit::Batch(&part), &held).await {
                return;
            }
        }
    }

    /// Makes any commit, and sometimes continues while it is pending.
    async fn commit_somehow(&self) {
        let answer = self.member.commit_somehow(&self.held);
        if self.member.trial.draw.one_in(3) {
            tokio::spawn(answer);
        } else {
            answer.await;
        }
    }

    /// Takes a few records or batches from a new iterator, and then leaves the loop.
    async fn iterate(&mut self) {
        let member = self.member.clone();
        let (consumer, trial) = (&member.consumer, &member.trial);
        let batching = Batching::new(4, trial.millis(&[0, 10])).expect("valid limits");
        let mut records = trial.draw.one_in(2).then(|| consumer.records());
        let mut batches = records.is_none().then(|| match trial.draw.one_in(2) {
            true => consumer.batches(),
            false => consumer.batches_of(batching),
        });
        let pace: &[u64] = if trial.draw.one_in(2) { &[0] } else { &[0, 2, 10] };
        // Only a loop that makes no other call stays on the lock-free path.
        let is_plain = member.mode == Mode::Default && trial.draw.one_in(3);
        member.notice_handovers();
        for _ in 0..trial.draw.between(1, 8) {
            self.finish_batch().await;
            self.ask_for_more();
            let next = async {
                match (&mut records, &mut batches) {
                    (Some(records), _) => Ok(records.next().await?.map(|record| batch_of([&record]))),
                    (_, Some(batches)) => batches.next().await,
                    (None, None) => Ok(None),
                }
            };
            let result = timeout(Duration::from_millis(50), next).await;
            trial.model().redeliver_if_interrupted(member.id);
            member.end_request();
            let Ok(result) = result else { break };
            let Some(batch) = member.check(result).flatten() else { break };
            self.receive("loop step", &batch);
            if is_plain && !trial.draw.one_in(8) {
                member.ack_at_once(&std::mem::take(&mut self.unfinished));
                continue;
            }
            trial.spend(pace).await;
            match trial.draw.below(20) {
                0 => self.nack(),
                1 => self.commit_somehow().await,
                2 => {
                    self.latest.clear();
                    member.seek_anywhere();
                }
                3..12 => self.ack_some(),
                _ => {}
            }
        }
        member.note("loop left", format_args!(""));
        self.latest.clear();
        if trial.draw.one_in(2) {
            self.unfinished.clear();
        }
        trial.model().leave_loop(member.id);
    }

    fn ask_for_more(&mut self) {
        self.latest.clear();
        self.member.trial.model().ask_for_more(self.member.id);
    }

    fn receive(&mut self, kind: &'static str, batch: &Batch) {
        self.latest = self.member.receive(kind, batch);
        self.unfinished.clone_from(&self.latest);
        self.held.extend(self.latest.iter().cloned());
    }

    fn is_owned(&self, held: &Held) -> bool {
        !self.member.consumer.owned(&batch_of([&held.record])).is_empty()
    }

    /// Acknowledges most of the held records: one by one, as a batch, or a little later as a thread pool would.
    fn ack_some(&mut self) {
        if matches!(self.member.mode, Mode::Auto | Mode::Manual) {
            return;
        }
        let member = self.member.clone();
        let draw = &member.trial.draw;
        let chosen: Vec<_> = self.held.extract_if(.., |_| !draw.one_in(5)).collect();
        match draw.below(3) {
            0 => chosen.chunks(1).rev().for_each(|one| member.ack(one)),
            1 => member.ack(&chosen),
            _ => {
                tokio::spawn(async move {
                    sleep(member.trial.millis(&[3, 40, 200])).await;
                    chosen.chunks(1).for_each(|one| member.ack(one));
                });
            }
        }
    }

    fn nack(&mut self) {
        let latest = std::mem::take(&mut self.latest);
        if !latest.is_empty() {
            self.member.nack(&latest[self.member.trial.draw.below(latest.len() as u64) as usize..]);
        }
    }
}
