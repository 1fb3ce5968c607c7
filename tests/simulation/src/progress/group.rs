//! The course of one sequence: records arrive and members come and go, and then everything must be finished.

use std::sync::Arc;
use std::time::Duration;

use cursus_consumer::Value;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};

use super::callbacks::listen;
use super::member::Member;
use super::model::Mode;
use super::script::Script;
use super::trial::Trial;
use super::violation::Fault;
use crate::scene::Scene;
use crate::topics::{GROUP, TOPIC};

/// The time for a graceful stop or revocation. The random part of a sequence is much shorter, so all work fits.
pub(super) const AMPLE: Duration = Duration::from_secs(10);
/// Too little time for one.
pub(super) const HURRIED: Duration = Duration::from_millis(20);
/// The time after which an unfinished record counts as stalled.
pub(super) const STALL_TIMEOUT: Duration = Duration::from_secs(30);

pub(super) struct Group<'a> {
    scene: &'a Scene,
    trial: Arc<Trial>,
    /// The members that have not been told to leave.
    members: Vec<Arc<Member>>,
    scripts: Vec<JoinHandle<()>>,
}

impl<'a> Group<'a> {
    pub(super) fn new(scene: &'a Scene, trial: Arc<Trial>) -> Self {
        Self { scene, trial, members: Vec::new(), scripts: Vec::new() }
    }

    pub(super) async fn play(mut self) {
        let trial = self.trial.clone();
        (0..trial.partitions).for_each(|partition| self.produce(partition));
        self.join();
        for _ in 0..trial.draw.between(2, 5) {
            trial.spend(&[20, 100, 250]).await;
            self.produce(trial.draw.below(trial.partitions.into()) as u32);
            match trial.draw.below(8) {
                0..3 if self.members.len() < 3 => self.join(),
                3 | 4 => self.remove_any(),
                _ => {}
            }
        }
        trial.spend(&[20, 250]).await;
        trial.settle();
        self.await_all_records().await;
        self.stop_all().await;
    }

    fn produce(&self, partition: u32) {
        let (cluster, draw) = (&self.trial.cluster, &self.trial.draw);
        let most = match self.trial.partitions {
            _ if self.trial.has_bursts => 800,
            ..=4 => 15,
            _ => 3,
        };
        for _ in 0..draw.between(1, 2) {
            let count = draw.between(1, most);
            let records: Vec<_> = (0..count).map(|_| (vec![draw.pick(&[0, 0, 1, 2, 3])], "v")).collect();
            let end = cluster.produce(TOPIC, partition, records).expect("the topic exists");
            self.trial.model().produce(partition, end - count..end);
            self.trial.note("produce", format_args!("partition {partition}, {:?}", end - count..end));
            if draw.one_in(4) {
                cluster.append_marker(TOPIC, partition).expect("the topic exists");
            }
        }
    }

    fn join(&mut self) {
        let (trial, draw) = (&self.trial, &self.trial.draw);
        let (mode, choice): (_, (_, Value)) = match draw.below(12) {
            0 => (Mode::Auto, ("enable_auto_commit", true.into())),
            1 => (Mode::Auto, ("commit_mode", "auto".into())),
            2 => (Mode::Manual, ("enable_auto_commit", false.into())),
            3 => (Mode::Manual, ("commit_mode", "manual".into())),
            4..7 => (Mode::Ack, ("commit_mode", "ack".into())),
            _ => (Mode::Default, ("commit_mode", Value::Unset)),
        };
        let revocation_timeout = if draw.one_in(8) { HURRIED } else { AMPLE };
        let consumer = self.scene.consumer(&[
            choice,
            ("group_protocol", if trial.is_cooperative { "cooperative" } else { "classic" }.into()),
            ("mode", draw.pick(&["auto", "polling"]).into()),
            ("heartbeat_interval_ms", 600u64.into()),
            ("auto_commit_interval_ms", draw.pick(&[50u64, 5_000, 60_000]).into()),
            ("revocation_timeout_ms", (revocation_timeout.as_millis() as u64).into()),
            ("max_poll_records", draw.pick(&[2u64, 5, 10]).into()),
            ("fetch_batch_size", draw.pick(&[6u64, 1_000, 1_000]).into()),
        ]);
        let member = Arc::new(Member::new(trial.clone(), consumer, mode));
        member.note("join", format_args!("{mode:?}, revocation timeout {revocation_timeout:?}"));
        if revocation_timeout == HURRIED || trial.has_refusals {
            trial.model().hurry(member.id);
        }
        if draw.one_in(3) {
            member.consumer.driver().listen();
            tokio::spawn(listen(member.clone()));
        }
        member.check(member.consumer.start_nowait());
        self.scripts.push(tokio::spawn(Script::new(member.clone()).play()));
        self.members.push(member);
    }

    /// Makes a member leave, gracefully or not. The last one is replaced.
    fn remove_any(&mut self) {
        let trial = self.trial.clone();
        let member = self.members.remove(trial.draw.below(self.members.len() as u64) as usize);
        match trial.draw.below(6) {
            0 => {
                trial.model().hurry(member.id);
                member.stop(HURRIED);
            }
            1 => {
                trial.model().hurry(member.id);
                member.note("close", format_args!(""));
                tokio::spawn(async move { member.consumer.close(None).await });
            }
            2 => {
                self.expire(&member);
                self.members.push(member);
            }
            _ => member.stop(AMPLE),
        }
        if self.members.is_empty() {
            self.join();
        }
    }

    fn expire(&self, member: &Member) {
        let Some(group) = member.group_metadata() else { return };
        self.trial.model().hurry(member.id);
        member.note("expire", format_args!(""));
        // This fails if the member has already expired.
        let _ = self.trial.cluster.expire_member(GROUP, &group.member);
    }

    /// Liveness: the members that are left finish every record that was not skipped on purpose.
    async fn await_all_records(&mut self) {
        let deadline = Instant::now() + STALL_TIMEOUT;
        loop {
            let Some((partition, offset)) = self.trial.model().first_owed() else { return };
            if Instant::now() > deadline {
                return self.trial.model().report(Fault::Stalled, format!("{partition}@{offset} was never finished"));
            }
            // A member that forgets a record closes by itself.
            if self.members.iter().all(|member| member.is_closing()) {
                self.join();
            }
            sleep(Duration::from_millis(50)).await;
        }
    }

    async fn stop_all(self) {
        self.members.iter().for_each(|member| member.stop(AMPLE));
        for script in self.scripts {
            match timeout(STALL_TIMEOUT, script).await {
                Ok(Ok(())) => {}
                Ok(Err(panic)) => self.trial.model().report(Fault::Error, panic.to_string()),
                Err(_) => self.trial.model().report(Fault::Stalled, "a member did not close".to_owned()),
            }
        }
    }
}
