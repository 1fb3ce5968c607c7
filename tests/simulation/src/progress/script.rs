//! The application of one member: random polls, loops, runs and calls, until the sequence settles.

use std::sync::Arc;
use std::time::Duration;

use cursus_consumer::{Batch, Batching, State};
use tokio::time::{sleep, timeout};

use super::member::{Held, Member, batch_of};
use super::model::Mode;
use super::run::run;

pub(super) struct Script {
    member: Arc<Member>,
    /// Some applications with optional acks never use them.
    acks: bool,
    /// The records that the application has received and not acknowledged, including outdated copies.
    held: Vec<Held>,
    /// The latest batch, for as long as the manual allows a `nack` of its records.
    latest: Vec<Held>,
}

impl Script {
    pub(super) fn new(member: Arc<Member>) -> Self {
        let acks = member.mode == Mode::Ack || member.mode == Mode::OptionalAck && !member.trial.draw.one_in(4);
        Self { member, acks, held: Vec::new(), latest: Vec::new() }
    }

    /// Returns when the consumer has closed.
    pub(super) async fn play(mut self) {
        let member = self.member.clone();
        while !matches!(member.consumer.state(), State::Closing | State::Closed) {
            if member.trial.is_settling() {
                self.consume().await;
            } else {
                self.step().await;
                member.trial.spend(&[0, 0, 5, 30, 80]).await;
            }
        }
        member.consumer.close(None).await;
        member.notice_handovers();
    }

    async fn step(&mut self) {
        let member = self.member.clone();
        match member.trial.draw.below(20) {
            0..5 => self.poll(member.trial.millis(&[0, 20, 100])).await,
            5..8 => self.iterate().await,
            8..12 => self.ack_some(),
            12 => self.nack(),
            13 | 14 => member.commit_somehow(&self.held).await,
            15 => {
                self.latest.clear();
                member.seek_anywhere();
            }
            16 => member.pause_any(),
            17 => member.resume_all(),
            _ => {
                self.latest.clear();
                run(&member, &self.held).await;
            }
        }
    }

    /// One turn of an application that finishes everything it receives.
    async fn consume(&mut self) {
        self.member.resume_all();
        let held = std::mem::take(&mut self.held);
        if self.acks {
            held.chunks(1).for_each(|one| self.member.ack(one));
        } else if self.member.mode != Mode::Auto {
            self.member.commit_all().await;
        }
        self.poll(Duration::from_millis(500)).await;
    }

    async fn poll(&mut self, limit: Duration) {
        self.member.notice_handovers();
        self.ask_for_more();
        let polled = self.member.consumer.poll(Some(limit)).await;
        if let Some(batch) = self.member.check(polled) {
            self.receive("poll", &batch);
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
        member.notice_handovers();
        for _ in 0..trial.draw.between(1, 8) {
            self.ask_for_more();
            let next = async {
                match (&mut records, &mut batches) {
                    (Some(records), _) => Ok(records.next().await?.map(|record| batch_of([&record]))),
                    (_, Some(batches)) => batches.next().await,
                    (None, None) => Ok(None),
                }
            };
            let Ok(result) = timeout(Duration::from_millis(50), next).await else { break };
            let Some(batch) = member.check(result).flatten() else { break };
            self.receive("loop step", &batch);
            trial.spend(pace).await;
            match trial.draw.below(20) {
                0 => self.nack(),
                1 => member.commit_somehow(&self.held).await,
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
        trial.model().leave_loop(member.id);
    }

    fn ask_for_more(&mut self) {
        self.latest.clear();
        self.member.trial.model().ask_for_more(self.member.id);
    }

    fn receive(&mut self, kind: &'static str, batch: &Batch) {
        self.latest = self.member.receive(kind, batch);
        self.held.extend(self.latest.iter().cloned());
    }

    /// Acknowledges most of the held records: one by one, as a batch, or a little later as a thread pool would.
    fn ack_some(&mut self) {
        if !self.acks {
            return;
        }
        let member = self.member.clone();
        let draw = &member.trial.draw;
        let chosen: Vec<_> = self.held.extract_if(.., |_| !draw.one_in(5)).collect();
        match draw.below(3) {
            0 => chosen.chunks(1).rev().for_each(|one| member.ack(one)),
            1 => {
                let is_owned = |held: &Held| !member.consumer.owned(&batch_of([&held.record])).is_empty();
                member.ack(&chosen.into_iter().filter(is_owned).collect::<Vec<_>>());
            }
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
