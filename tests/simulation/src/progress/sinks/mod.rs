//! Sequences of buffered sinks, which collect rows, write them to a store, and then commit or acknowledge them. Their
//! loop, their timer and their revocation callbacks can each fail to write, and then keep, `nack` or silently discard
//! their rows. Nothing coordinates the three. A record counts as finished only once it is in the store.

mod callback;
mod program;
mod sink;

use std::sync::Arc;
use std::time::Duration;

use cursus_consumer::Value;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};

use self::sink::Sink;
use super::group::{AMPLE, HURRIED, STALL_TIMEOUT};
use super::model::Mode;
use super::trial::Trial;
use super::violation::Fault;
use crate::scene::Scene;
use crate::topics::{GROUP, TOPIC};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Service,
    Job,
}

pub(super) struct SinkGroup<'a> {
    scene: &'a Scene,
    trial: Arc<Trial>,
    sinks: Vec<Arc<Sink>>,
    programs: Vec<JoinHandle<()>>,
}

impl<'a> SinkGroup<'a> {
    pub(super) fn new(scene: &'a Scene, trial: Arc<Trial>) -> Self {
        Self { scene, trial, sinks: Vec::new(), programs: Vec::new() }
    }

    pub(super) async fn play(mut self) {
        let trial = self.trial.clone();
        let kind = trial.draw.pick(&[Kind::Service, Kind::Service, Kind::Job]);
        self.join(kind);
        for _ in 0..trial.draw.between(2, 5) {
            self.produce();
            trial.spend(&[20, 100, 250, 700]).await;
            let chosen = &self.sinks[trial.draw.below(self.sinks.len() as u64) as usize];
            match trial.draw.below(8) {
                0..4 => self.join(kind),
                4 | 5 => chosen.stop(trial.draw.pick(&[AMPLE, AMPLE, AMPLE, HURRIED])),
                6 => self.expire(chosen),
                _ => {}
            }
        }
        trial.spend(&[250, 1_000]).await;

        trial.settle();
        self.await_all_commits().await;
        self.stop_all().await;
    }

    fn produce(&self) {
        for partition in 0..self.trial.partitions {
            let count = self.trial.draw.between(1, 8);
            let records: Vec<_> = (0..count).map(|_| ("k", "v")).collect();
            let end = self.trial.cluster.produce(TOPIC, partition, records).expect("the topic exists");
            self.trial.model().produce(partition, end - count..end);
        }
    }

    fn join(&mut self, kind: Kind) {
        let draw = &self.trial.draw;
        let (mode, commit_mode): (_, Value) = match draw.below(4) {
            0 => (Mode::Default, Value::Unset),
            1 => (Mode::Ack, "ack".into()),
            _ => (Mode::Manual, "manual".into()),
        };
        let revocation_timeout = if draw.one_in(8) { HURRIED } else { AMPLE };
        let consumer = self.scene.consumer(&[
            ("commit_mode", commit_mode),
            ("auto_commit_interval_ms", draw.pick(&[50u64, 1_000]).into()),
            ("group_protocol", if self.trial.is_cooperative { "cooperative" } else { "classic" }.into()),
            ("stop_at_end", (kind == Kind::Job).into()),
            ("heartbeat_interval_ms", 100u64.into()),
            ("revocation_timeout_ms", (revocation_timeout.as_millis() as u64).into()),
            ("max_poll_records", draw.pick(&[2u64, 10]).into()),
        ]);
        let sink = Arc::new(Sink::new(self.trial.clone(), consumer, mode, self.sinks.len()));
        sink.note("sink joins", format_args!("as a {kind:?}, {mode:?}, revocation timeout {revocation_timeout:?}"));
        self.programs.push(tokio::spawn(program::play(sink.clone())));
        self.sinks.push(sink);
    }

    fn expire(&self, sink: &Sink) {
        let Ok(group) = sink.consumer.group_metadata() else { return };
        sink.note("expire", format_args!(""));
        // This fails if the member has already expired.
        let _ = self.trial.cluster.expire_member(GROUP, &group.member);
    }

    /// Liveness: once nothing fails any more, every record is written and committed.
    async fn await_all_commits(&mut self) {
        let deadline = Instant::now() + STALL_TIMEOUT;
        while self.trial.committed() != self.trial.cluster.end_offsets(TOPIC) {
            if Instant::now() > deadline {
                return self.trial.model().report(Fault::Stalled, "the sinks did not commit every record".to_owned());
            }
            if self.sinks.iter().all(|sink| sink.is_closing()) {
                self.join(Kind::Service);
            }
            sleep(Duration::from_millis(50)).await;
        }
    }

    async fn stop_all(self) {
        for sink in &self.sinks {
            sink.stop(AMPLE);
        }
        for program in self.programs {
            match timeout(STALL_TIMEOUT, program).await {
                Ok(Ok(())) => {}
                Ok(Err(panic)) => self.trial.model().report(Fault::Error, panic.to_string()),
                Err(_) => self.trial.model().report(Fault::Stalled, "a sink did not close".to_owned()),
            }
        }
    }
}
