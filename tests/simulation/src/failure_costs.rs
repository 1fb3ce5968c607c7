//! Measures what rare, partial and total failures cost a service with the recommended options. It works through a backlog
//! of 2,000 keys on 6 partitions, with 32 calls at a time that take 20 ms for each record.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use cursus_consumer::{Batch, Batching, Consumer, Failure, Handler, Ordering, RunOptions};
use cursus_embedded::{ClusterConfig, WireVersion};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

use crate::draw::Draw;
use crate::scene::{Scene, play};

const KEYS: u64 = 2_000;
const PARTITIONS: u64 = 6;
const CONCURRENCY: usize = 32;
const TIME_PER_RECORD: Duration = Duration::from_millis(20);
const SECOND: Duration = Duration::from_secs(1);

/// When an outage or a bad deploy begins. The other incidents last from the start.
const ONSET: Duration = Duration::from_secs(2);

/// The failure to simulate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Incident {
    /// Nothing.
    Healthy,
    /// This percentage of the calls fail as unavailable.
    Resets(u64),
    /// One record always fails as unavailable.
    RecordDown,
    /// This many keys always fail as unavailable.
    KeysDown(u64),
    /// The same, but each failed call takes 5 s.
    KeysTimingOut(u64),
    /// Everything is down for 3 s.
    BriefOutage,
    /// The same, while one key stays down.
    BriefOutageAndKeyDown,
    /// Everything stays down.
    Outage,
    /// The same, but the handler ignores nine records in ten.
    MostlyIgnoredOutage,
    /// One record in 200 fails with an unclassified error.
    BadRecords,
    /// Every record fails permanently.
    BadDeploy,
}

/// How the service runs.
#[derive(Debug, Clone, Copy)]
pub struct Setup {
    /// The run option.
    pub ordering: Ordering,
    /// `None` selects a handler for single records.
    pub batch_size: Option<usize>,
    /// How long it runs.
    pub seconds: u32,
    /// A second member joins after a third of the time, and the first stops after two thirds.
    pub has_handover: bool,
}

/// The result of one measurement.
#[derive(Debug, Clone, Default)]
pub struct Costs {
    /// Distinct records.
    pub handled: u64,
    /// Records that were handled again.
    pub duplicates: u64,
    /// Over the whole time.
    pub failed_calls: u64,
    /// In the last quarter of the time.
    pub late_failed_calls_per_second: f64,
    /// Records in the dead-letter topic.
    pub letters: u64,
    /// How long the oldest member was not ready, after its first second.
    pub unready: Duration,
}

struct Service {
    incident: Incident,
    setup: Setup,
    began: Instant,
    draw: Draw,
    /// With the numbers of the handled records.
    costs: Mutex<(Costs, BTreeSet<u64>)>,
}

/// Spreads the records of a partition over its keys, in no regular order.
fn key_of(record: u64) -> u64 {
    let partition = record % PARTITIONS;
    Draw::seeded(record).below((KEYS - partition).div_ceil(PARTITIONS)) * PARTITIONS + partition
}

impl Service {
    fn costs(&self) -> MutexGuard<'_, (Costs, BTreeSet<u64>)> {
        self.costs.lock().expect("the handler does not panic")
    }

    fn failure(&self, records: &[u64]) -> Option<Failure> {
        let has_begun = self.began.elapsed() >= ONSET;
        let is_briefly_down = has_begun && self.began.elapsed() < ONSET + 3 * SECOND;
        let has_key_below = |limit| records.iter().any(|record| key_of(*record) < limit);
        let has_one_in = |count| records.iter().any(|record| Draw::seeded(!record).one_in(count));
        let is_unavailable = match self.incident {
            Incident::Healthy => false,
            Incident::Resets(percent) => self.draw.below(100) < percent,
            Incident::RecordDown => records.contains(&500),
            Incident::KeysDown(keys) | Incident::KeysTimingOut(keys) => has_key_below(keys),
            Incident::BriefOutage => is_briefly_down,
            Incident::BriefOutageAndKeyDown => is_briefly_down || has_key_below(1),
            Incident::Outage => has_begun,
            Incident::MostlyIgnoredOutage => has_begun && has_one_in(10),
            Incident::BadRecords => return has_one_in(200).then(|| Failure::new("bad record")),
            Incident::BadDeploy => return has_begun.then(|| Failure::permanent("bug")),
        };
        is_unavailable.then(|| Failure::unavailable("no connection"))
    }

    async fn handle(self: Arc<Self>, batch: Batch) -> Result<(), Failure> {
        let records: Vec<_> =
            batch.iter().map(|it| it.offset() * PARTITIONS + u64::from(it.partition().partition)).collect();
        let failure = self.failure(&records);
        let times_out = failure.is_some() && matches!(self.incident, Incident::KeysTimingOut(_));
        sleep(if times_out { 5 * SECOND } else { TIME_PER_RECORD * records.len() as u32 }).await;
        let (costs, handled) = &mut *self.costs();
        if let Some(failure) = failure {
            costs.failed_calls += 1;
            let quarter = SECOND * self.setup.seconds / 4;
            if self.began.elapsed() > 3 * quarter {
                costs.late_failed_calls_per_second += 1.0 / quarter.as_secs_f64();
            }
            return Err(failure);
        }
        for record in records {
            if handled.insert(record) {
                costs.handled += 1;
            } else {
                costs.duplicates += 1;
            }
        }
        Ok(())
    }

    fn member(self: &Arc<Self>, scene: &Scene) -> (Consumer, JoinHandle<()>) {
        let options = RunOptions::default()
            .ordering(self.setup.ordering)
            .concurrency(CONCURRENCY)
            .max_retries(3)
            .handler_timeout(30 * SECOND)
            .dead_letter_topic("dead")
            .max_failure_ratio(0.02);
        let consumer = scene.consumer(&[("group_protocol", "cooperative".into())]);
        let (service, own) = (self.clone(), consumer.clone());
        let task = tokio::spawn(async move {
            let result = if let Some(size) = service.setup.batch_size {
                let batching = Batching::new(size, SECOND / 10).expect("the size is positive");
                own.run_with(options, Handler::batches(batching, move |batch| service.clone().handle(batch))).await
            } else {
                let single = |record| Batch::from_records([&record]).expect("one record has one consumer");
                own.run_with(options, Handler::records(move |record| service.clone().handle(single(record)))).await
            };
            result.expect("no incident ends the run");
        });
        (consumer, task)
    }

    /// Lets a third of the time pass.
    async fn watch(&self, consumer: &Consumer) {
        let step = SECOND / 10;
        for _ in 0..self.setup.seconds * 10 / 3 {
            sleep(step).await;
            if self.began.elapsed() > SECOND && !consumer.health().ready {
                self.costs().0.unready += step;
            }
        }
    }
}

/// Runs the service through an incident.
pub fn measure(incident: Incident, setup: Setup) -> Costs {
    let mut config = ClusterConfig::default();
    (config.wire_version, config.cooperative_groups) = (WireVersion::V2, true);
    play(config, async |scene| {
        scene.cluster.create_topic("t", PARTITIONS as u32).expect("the topic is new");
        scene.cluster.create_topic("dead", 1).expect("the topic is new");
        // More than the members can handle, even if some partitions stop.
        let backlog = u64::from(setup.seconds) * if setup.ordering == Ordering::Partition { 60 } else { 500 };
        for partition in 0..PARTITIONS {
            let records = (0..backlog).map(|offset| (key_of(offset * PARTITIONS + partition).to_string(), "v"));
            scene.cluster.produce("t", partition as u32, records).expect("the topic exists");
        }
        let service = Arc::new(Service {
            incident,
            setup,
            began: Instant::now(),
            draw: Draw::seeded(1),
            costs: Mutex::default(),
        });
        let mut members = vec![service.member(scene)];
        service.watch(&members[0].0).await;
        if setup.has_handover {
            members.push(service.member(scene));
        }
        service.watch(&members[0].0).await;
        if setup.has_handover {
            members[0].0.stop(None);
            members.reverse();
        }
        service.watch(&members[0].0).await;
        let costs = Costs { letters: scene.cluster.end_offsets("dead")[&0], ..service.costs().0.clone() };
        for (consumer, task) in members {
            consumer.stop(None);
            task.await.expect("the run ends normally");
        }
        costs
    })
}
