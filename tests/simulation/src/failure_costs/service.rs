//! A service with the options of its setup, whose handler fails as its incident and backgrounds prescribe.

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use cursus_consumer::{Batch, Batching, Consumer, Failure, Handler, RecordView, RunOptions};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

use super::ledger::{Ending, Ledger};
use super::setup::{Background, Incident, ONSET, Setup, topic_name};
use crate::draw::Draw;
use crate::scene::Scene;

const SECOND: Duration = Duration::from_secs(1);

const HANDLER_TIMEOUT: Duration = Duration::from_secs(30);

/// The delay that the API of `Incident::SharedApi` asks for.
const API_BLOCK: Duration = Duration::from_secs(3);

pub(super) struct Service {
    incident: Incident,
    setup: Setup,
    began: Instant,
    draw: Draw,
    ledger: Mutex<Ledger>,
    /// When the shared API accepts calls again, once it has refused one.
    blocked_until: Mutex<Option<Instant>>,
}

impl Service {
    pub(super) fn new(incident: Incident, setup: Setup) -> Self {
        Self {
            incident,
            setup,
            began: Instant::now(),
            draw: Draw::seeded(1),
            ledger: Mutex::new(Ledger::new(setup)),
            blocked_until: Mutex::new(None),
        }
    }

    pub(super) fn ledger(&self) -> MutexGuard<'_, Ledger> {
        self.ledger.lock().expect("the handler does not panic")
    }

    pub(super) fn is_bad(&self, record: u64) -> bool {
        let is_one_in = |count| Draw::seeded(!record).one_in(count);
        let is_part_of_incident = match self.incident {
            Incident::BadRecords => is_one_in(200),
            Incident::BadPerThousand(count) => is_one_in(1_000 / count),
            Incident::FirstRecordsBad(count) => record < count,
            _ => false,
        };
        is_part_of_incident || self.setup.has(Background::BadRecords) && is_one_in(100)
    }

    /// The incident that applies to a call that starts now.
    fn incident_for(&self, records: &[u64]) -> Incident {
        let is_repaired = self.setup.repair.is_some_and(|repair| self.began.elapsed() >= repair);
        let is_ignored = |record: &u64| {
            let draw = Draw::seeded(record.rotate_left(32));
            self.setup.has(Background::IgnoredRecords) && !draw.one_in(10)
                || self.setup.has(Background::HalfIgnored) && draw.one_in(2)
        };
        if is_repaired || records.iter().all(is_ignored) {
            return Incident::Healthy;
        }
        self.incident
    }

    /// Whether the trouble of the first `count` partitions has begun, and affects these records.
    fn affects(&self, count: u64, records: &[u64]) -> bool {
        self.began.elapsed() >= ONSET && records[0] % self.setup.workload.all_partitions() < count
    }

    fn call_time(&self, records: &[u64], ending: Ending) -> Duration {
        let workload = self.setup.workload;
        match self.incident_for(records) {
            Incident::KeysTimingOut(_) | Incident::PartitionsTimingOut(_) if ending == Ending::Incident => 5 * SECOND,
            Incident::PartitionsSlow(count) if self.affects(count, records) => 5 * SECOND,
            Incident::TopicSlow | Incident::TopicTimingOut if self.affects(workload.partitions, records) => 2 * SECOND,
            _ if self.setup.has(Background::BulkCalls) => workload.time_per_record,
            _ => workload.time_per_record * records.len() as u32,
        }
    }

    fn dependency_failure(&self, records: &[u64]) -> Option<Failure> {
        let has_begun = self.began.elapsed() >= ONSET;
        let is_briefly_down = has_begun && self.began.elapsed() < ONSET + 3 * SECOND;
        let has_key_below = |limit| records.iter().any(|record| self.setup.workload.key_of(*record) < limit);
        let has_one_in = |count| records.iter().any(|record| Draw::seeded(!record).one_in(count));
        let is_first_topic = self.affects(self.setup.workload.partitions, records);
        let is_unavailable = match self.incident_for(records) {
            Incident::Healthy | Incident::TopicSlow | Incident::PartitionsSlow(_) => false,
            Incident::Resets(_) | Incident::BadRecords | Incident::BadPerThousand(_) | Incident::FirstRecordsBad(_) => {
                false
            }
            Incident::UnclassifiedOutage | Incident::HangingOutage => return has_begun.then(|| Failure::new("503")),
            Incident::UnclassifiedOutageFromStart => return Some(Failure::new("503")),
            Incident::RecordDown => records.contains(&500),
            Incident::KeysDown(keys) | Incident::KeysTimingOut(keys) => has_key_below(keys),
            Incident::BriefOutage => is_briefly_down,
            Incident::BriefOutageAndKeyDown => is_briefly_down || has_key_below(1),
            Incident::Outage => has_begun,
            Incident::MostlyIgnoredOutage => has_begun && has_one_in(10),
            Incident::TopicDown | Incident::TopicTimingOut => is_first_topic,
            Incident::PartitionsDown(count) | Incident::PartitionsTimingOut(count) => self.affects(count, records),
            Incident::BadDeploy => return has_begun.then(|| Failure::permanent("bug")),
            Incident::TopicBroken => return is_first_topic.then(|| Failure::new("bug")),
            Incident::TopicThrottled => {
                return is_first_topic.then(|| Failure::unavailable_for(5 * SECOND, "too many requests"));
            }
            Incident::SharedApi if has_begun => return self.call_shared_api(),
            Incident::SharedApi => false,
        };
        is_unavailable.then(|| Failure::unavailable("no connection"))
    }

    fn call_shared_api(&self) -> Option<Failure> {
        let mut blocked_until = self.blocked_until.lock().expect("the handler does not panic");
        let now = Instant::now();
        if blocked_until.is_some_and(|end| end <= now) {
            return None;
        }
        *blocked_until = Some(now + API_BLOCK);
        Some(Failure::unavailable_for(API_BLOCK, "too many requests"))
    }

    fn is_reset(&self) -> bool {
        let resets = match self.incident {
            Incident::Resets(percent) => percent,
            _ => u64::from(self.setup.has(Background::Resets)),
        };
        resets > 0 && self.draw.below(100) < resets
    }

    async fn handle(self: Arc<Self>, batch: Batch) -> Result<(), Failure> {
        let number = |record: RecordView<'_>| {
            let partition = record.partition();
            self.setup.workload.number_of(partition.topic.as_str(), partition.partition, record.offset())
        };
        let records: Vec<_> = batch.iter().map(number).collect();
        let (ending, result) = if let Some(failure) = self.dependency_failure(&records) {
            (Ending::Incident, Err(failure))
        } else if self.is_reset() {
            (Ending::Noise, Err(Failure::unavailable("reset")))
        } else if records.iter().any(|record| self.is_bad(*record)) {
            (Ending::Noise, Err(Failure::new("bad record")))
        } else {
            (Ending::Success, Ok(()))
        };
        let start = self.began.elapsed();
        if self.incident == Incident::HangingOutage && ending == Ending::Incident {
            // The timeout drops this future.
            self.ledger().on_call(&records, start..start + HANDLER_TIMEOUT, ending);
            std::future::pending::<()>().await;
        }
        sleep(self.call_time(&records, ending)).await;
        self.ledger().on_call(&records, start..self.began.elapsed(), ending);
        result
    }

    pub(super) fn member(self: &Arc<Self>, scene: &Scene) -> (Consumer, JoinHandle<()>) {
        let mut options = RunOptions::default()
            .ordering(self.setup.ordering)
            .concurrency(self.setup.workload.concurrency)
            .handler_timeout(HANDLER_TIMEOUT)
            .dead_letter_topic("dead");
        // As the manual advises, because ignored records earn letters too.
        if self.setup.has(Background::IgnoredRecords) {
            options = options.max_failure_ratio(0.02);
        }
        if let Some(duration) = self.setup.assume_outage_for {
            options = options.assume_outage_for(duration);
        }
        if self.setup.has(Background::RateLimit) {
            options = options.max_calls_per_second(200.0);
        }
        let consumer =
            scene.consumer(&[("group_protocol", "cooperative".into()), ("group_template", "{group}.{topic}".into())]);
        let topics = if self.setup.is_alone { 1 } else { self.setup.workload.topics };
        consumer.subscribe((0..topics).map(topic_name)).expect("the names are valid");
        let (service, own) = (self.clone(), consumer.clone());
        let task = tokio::spawn(async move {
            let result = if let Some(size) = service.setup.batch_size {
                let batching = Batching::new(size, SECOND / 10).expect("the size is positive");
                own.run_with(options, Handler::each_batch(batching, move |batch| service.clone().handle(batch))).await
            } else {
                let single = |record| Batch::from_records([&record]).expect("one record has one consumer");
                own.run_with(options, Handler::each_record(move |record| service.clone().handle(single(record)))).await
            };
            result.expect("no incident ends the run");
        });
        (consumer, task)
    }

    /// Lets a third of the time pass.
    pub(super) async fn watch(&self, consumer: &Consumer) {
        let step = SECOND / 10;
        for _ in 0..self.setup.seconds * 10 / 3 {
            sleep(step).await;
            if self.began.elapsed() > SECOND && !consumer.health().ready {
                self.ledger().costs.unready += step;
            }
        }
    }
}
