//! Measures what rare, partial and total failures cost a service with the recommended options. It works through a backlog
//! of 2,000 keys.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use cursus_consumer::{Batch, Batching, Consumer, Failure, Handler, Ordering, RecordView, RunOptions};
use cursus_embedded::{ClusterConfig, WireVersion};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

use crate::draw::Draw;
use crate::scene::{Scene, play};

const KEYS: u64 = 2_000;
const TOPICS: [&str; 2] = ["t", "u"];
const SECOND: Duration = Duration::from_secs(1);

/// When an outage, a bad deploy or the trouble of a topic or partition begins. The other incidents last from the start.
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
    /// The records of the first topic fail as unavailable.
    TopicDown,
    /// Its calls succeed after 2 s.
    TopicSlow,
    /// Its calls fail as unavailable after 2 s.
    TopicTimingOut,
    /// The records of this many partitions fail as unavailable.
    PartitionsDown(u64),
    /// Their calls succeed after 5 s.
    PartitionsSlow(u64),
    /// Their calls fail as unavailable after 5 s.
    PartitionsTimingOut(u64),
}

/// The service's input, and its speed when healthy.
#[derive(Debug, Clone, Copy)]
pub struct Workload {
    /// One or two.
    pub topics: usize,
    /// Of each topic.
    pub partitions: u64,
    /// The run option.
    pub concurrency: usize,
    /// The time that the handler takes.
    pub time_per_record: Duration,
}

impl Workload {
    /// The workload of most incidents.
    pub const USUAL: Self =
        Self { topics: 1, partitions: 6, concurrency: 32, time_per_record: Duration::from_millis(20) };

    /// A faster service with fewer slots, which reads two topics.
    pub const TWO_TOPICS: Self =
        Self { topics: 2, partitions: 6, concurrency: 16, time_per_record: Duration::from_millis(5) };

    fn all_partitions(self) -> u64 {
        self.topics as u64 * self.partitions
    }

    /// Numbers the records across all partitions. The remainder is the partition, counted through the topics.
    fn number_of(self, record: &RecordView<'_>) -> u64 {
        let partition = record.partition();
        let topic = TOPICS.iter().position(|name| *name == partition.topic.as_str()).expect("a subscribed topic");
        record.offset() * self.all_partitions() + topic as u64 * self.partitions + u64::from(partition.partition)
    }

    /// Spreads the records of a partition over its keys, in no regular order.
    fn key_of(self, record: u64) -> u64 {
        let partitions = self.all_partitions();
        let partition = record % partitions;
        Draw::seeded(record).below((KEYS - partition).div_ceil(partitions)) * partitions + partition
    }
}

/// How the service runs.
#[derive(Debug, Clone, Copy)]
pub struct Setup {
    /// The topics and the handler.
    pub workload: Workload,
    /// The run option.
    pub ordering: Ordering,
    /// `None` selects a handler for single records.
    pub batch_size: Option<usize>,
    /// How long it runs.
    pub seconds: u32,
    /// A second member joins after a third of the time, and the first stops after two thirds.
    pub has_handover: bool,
}

impl Setup {
    /// Twelve seconds of one member with key ordering.
    pub const BY_KEY: Self =
        Self { workload: Workload::USUAL, ordering: Ordering::Key, batch_size: None, seconds: 12, has_handover: false };

    /// More records for each partition than the members can handle, even if half of the partitions stop.
    fn backlog(self) -> u64 {
        let Workload { concurrency, time_per_record, .. } = self.workload;
        let mut slots = 2.0 * concurrency as f64 / self.workload.all_partitions() as f64;
        if self.ordering == Ordering::Partition {
            slots = slots.min(1.0);
        }
        (1.1 * slots * f64::from(self.seconds) / time_per_record.as_secs_f64()) as u64
    }
}

/// The incidents of some topics or partitions, each with its setup and the share of a healthy run that it must keep.
pub fn partition_incidents() -> [(Incident, Setup, f64); 7] {
    let by_key = |workload| Setup { workload, ..Setup::BY_KEY };
    let two_topics = by_key(Workload::TWO_TOPICS);
    let by_partition =
        Setup { ordering: Ordering::Partition, ..by_key(Workload { partitions: 24, ..Workload::TWO_TOPICS }) };
    let sharded = by_key(Workload { topics: 1, partitions: 20, ..Workload::TWO_TOPICS });
    let wide = Setup { seconds: 60, ..by_key(Workload { partitions: 120, ..Workload::USUAL }) };
    [
        (Incident::TopicDown, two_topics, 0.9),
        (Incident::TopicSlow, two_topics, 0.45),
        (Incident::TopicTimingOut, two_topics, 0.45),
        (Incident::TopicSlow, by_partition, 0.45),
        (Incident::PartitionsDown(5), sharded, 0.9),
        (Incident::PartitionsSlow(1), Setup::BY_KEY, 0.8),
        (Incident::PartitionsTimingOut(60), wide, 0.4),
    ]
}

/// The result of one measurement.
#[derive(Debug, Clone, Default)]
pub struct Costs {
    /// Distinct records.
    pub handled: u64,
    /// Those that were handled after the first two seconds, before which many incidents have not begun.
    pub handled_after_onset: u64,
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

impl Service {
    fn costs(&self) -> MutexGuard<'_, (Costs, BTreeSet<u64>)> {
        self.costs.lock().expect("the handler does not panic")
    }

    /// Whether the trouble of the first `count` partitions has begun, and affects these records.
    fn affects(&self, count: u64, records: &[u64]) -> bool {
        self.began.elapsed() >= ONSET && records[0] % self.setup.workload.all_partitions() < count
    }

    fn call_time(&self, records: &[u64], fails: bool) -> Duration {
        let workload = self.setup.workload;
        match self.incident {
            Incident::KeysTimingOut(_) | Incident::PartitionsTimingOut(_) if fails => 5 * SECOND,
            Incident::PartitionsSlow(count) if self.affects(count, records) => 5 * SECOND,
            Incident::TopicSlow | Incident::TopicTimingOut if self.affects(workload.partitions, records) => 2 * SECOND,
            _ => workload.time_per_record * records.len() as u32,
        }
    }

    fn failure(&self, records: &[u64]) -> Option<Failure> {
        let has_begun = self.began.elapsed() >= ONSET;
        let is_briefly_down = has_begun && self.began.elapsed() < ONSET + 3 * SECOND;
        let has_key_below = |limit| records.iter().any(|record| self.setup.workload.key_of(*record) < limit);
        let has_one_in = |count| records.iter().any(|record| Draw::seeded(!record).one_in(count));
        let is_unavailable = match self.incident {
            Incident::Healthy | Incident::TopicSlow | Incident::PartitionsSlow(_) => false,
            Incident::Resets(percent) => self.draw.below(100) < percent,
            Incident::RecordDown => records.contains(&500),
            Incident::KeysDown(keys) | Incident::KeysTimingOut(keys) => has_key_below(keys),
            Incident::BriefOutage => is_briefly_down,
            Incident::BriefOutageAndKeyDown => is_briefly_down || has_key_below(1),
            Incident::Outage => has_begun,
            Incident::MostlyIgnoredOutage => has_begun && has_one_in(10),
            Incident::TopicDown | Incident::TopicTimingOut => self.affects(self.setup.workload.partitions, records),
            Incident::PartitionsDown(count) | Incident::PartitionsTimingOut(count) => self.affects(count, records),
            Incident::BadRecords => return has_one_in(200).then(|| Failure::new("bad record")),
            Incident::BadDeploy => return has_begun.then(|| Failure::permanent("bug")),
        };
        is_unavailable.then(|| Failure::unavailable("no connection"))
    }

    async fn handle(self: Arc<Self>, batch: Batch) -> Result<(), Failure> {
        let records: Vec<_> = batch.iter().map(|record| self.setup.workload.number_of(&record)).collect();
        let failure = self.failure(&records);
        sleep(self.call_time(&records, failure.is_some())).await;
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
                costs.handled_after_onset += u64::from(self.began.elapsed() >= ONSET);
            } else {
                costs.duplicates += 1;
            }
        }
        Ok(())
    }

    fn member(self: &Arc<Self>, scene: &Scene) -> (Consumer, JoinHandle<()>) {
        let options = RunOptions::default()
            .ordering(self.setup.ordering)
            .concurrency(self.setup.workload.concurrency)
            .max_retries(3)
            .handler_timeout(30 * SECOND)
            .dead_letter_topic("dead")
            .max_failure_ratio(0.02);
        let consumer =
            scene.consumer(&[("group_protocol", "cooperative".into()), ("group_template", "{group}.{topic}".into())]);
        consumer.subscribe(TOPICS.into_iter().take(self.setup.workload.topics)).expect("the names are valid");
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

fn fill(scene: &Scene, setup: Setup) {
    let workload = setup.workload;
    for (index, topic) in (0..).zip(&TOPICS[..workload.topics]) {
        scene.cluster.create_topic(topic, workload.partitions as u32).expect("the topic is new");
        for partition in 0..workload.partitions {
            let first = index * workload.partitions + partition;
            let numbers = (0..setup.backlog()).map(|offset| first + offset * workload.all_partitions());
            let records = numbers.map(|record| (workload.key_of(record).to_string(), "v"));
            scene.cluster.produce(topic, partition as u32, records).expect("the topic exists");
        }
    }
}

/// Runs the service through an incident.
pub fn measure(incident: Incident, setup: Setup) -> Costs {
    let mut config = ClusterConfig::default();
    (config.wire_version, config.cooperative_groups) = (WireVersion::V2, true);
    play(config, async |scene| {
        scene.cluster.create_topic("dead", 1).expect("the topic is new");
        fill(scene, setup);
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
