//! A rolling restart of a cluster, while members and jobs keep starting. A restarted broker briefly names former leaders,
//! and serves its outdated copies of their logs.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use cursus_consumer::{Consumer, Value};
use cursus_wire::command::Metadata;
use futures_util::future::join_all;
use tokio::time::{sleep, timeout};

use crate::client::ask;
use crate::consumers::{Seen, within_timeout};
use crate::fixture::{Fixture, mode, unique};

const PARTITIONS: u32 = 6;
const GROUPS: usize = 6;
const RESTARTS: usize = 18;
const RECORDS_PER_WRITE: u64 = 100;
const OUTAGE: Duration = Duration::from_secs(15);
const MEMBER_LIFETIME: Duration = Duration::from_secs(2);

/// One restart of each broker, with a topic of its own.
struct Round {
    fixture: Fixture,
    /// The number of acknowledged records in each partition.
    written: Cell<u64>,
    is_over: Cell<bool>,
    members: Cell<u64>,
    jobs: Cell<u64>,
    problems: RefCell<Vec<String>>,
}

impl Round {
    async fn write(&self) {
        let start = self.written.get();
        self.fixture.fill(PARTITIONS, start..start + RECORDS_PER_WRITE, 50).await;
        self.written.set(start + RECORDS_PER_WRITE);
    }

    /// Writes only during the first outage, after its failover. A Wire v1 replica that has missed records refuses later
    /// ones, so a write during another outage would lack its second replica.
    async fn restart_brokers(&self, first: usize) {
        let (cluster, brokers) = (self.fixture.cluster(), &self.fixture.brokers);
        for (index, broker) in brokers.iter().cycle().skip(first).take(brokers.len()).enumerate() {
            cluster.kill(broker);
            sleep(OUTAGE - 2 * MEMBER_LIFETIME).await;
            if index == 0 {
                let failover = async {
                    while self.fixture.leaders().await.contains(broker) {
                        sleep(Duration::from_millis(100)).await;
                    }
                };
                within_timeout("other leaders", failover).await;
                self.write().await;
            }
            sleep(2 * MEMBER_LIFETIME).await;
            cluster.heal(broker).await;
            within_timeout("the broker to know the topic", self.recovery(broker)).await;
            sleep(5 * MEMBER_LIFETIME).await;
        }
        self.is_over.set(true);
    }

    /// A Wire v1 broker answers while it replays its Raft log, which takes longer with each round.
    async fn recovery(&self, broker: &str) {
        while ask(broker, &Metadata { topic: self.fixture.topic.clone() }).await.is_err() {
            sleep(Duration::from_millis(100)).await;
        }
    }

    /// Returns a consumer that asks the broker with this index first.
    fn consumer(&self, index: usize, group: Value, is_job: bool) -> Arc<Consumer> {
        let mut brokers = self.fixture.brokers.clone();
        brokers.rotate_left(index % self.fixture.brokers.len());
        self.fixture.alone(&[("brokers", Value::List(brokers)), ("group_id", group), ("stop_at_end", is_job.into())])
    }

    async fn close(&self, consumer: &Consumer) {
        consumer.close(Some(MEMBER_LIFETIME)).await;
        let statistics = consumer.statistics();
        if statistics.log_truncations > 0 {
            self.problems.borrow_mut().push(format!("a false truncation: {:?}", statistics.last_error));
        }
    }

    /// Keeps replacing a group's only member, and returns what the group has received.
    async fn replace_members(&self, index: usize) -> Seen {
        let (group, mut seen) = (unique("rolling"), Seen::default());
        let mut committed = BTreeMap::new();
        sleep(MEMBER_LIFETIME * index as u32 / GROUPS as u32).await;
        while !self.is_over.get() {
            let member = self.consumer(index, group.as_str().into(), false);
            let reading = self.read_and_commit(&member, &mut seen, &mut committed);
            timeout(MEMBER_LIFETIME, reading).await.expect_err("a member does not end");
            self.close(&member).await;
            self.members.update(|count| count + 1);
        }
        self.run_job(&self.consumer(index, group.as_str().into(), true), &mut seen).await;
        seen
    }

    /// Commits each batch. A record may be repeated only if no commit has been acknowledged for it.
    async fn read_and_commit(&self, member: &Consumer, seen: &mut Seen, committed: &mut BTreeMap<u32, u64>) {
        let mut batches = member.batches();
        while let Some(batch) = batches.next().await.unwrap() {
            seen.add(&batch);
            let ends = Vec::from_iter(batch.iter().map(|record| (record.partition().partition, record.offset() + 1)));
            let repeats = ends.iter().filter(|(partition, end)| Some(end) <= committed.get(partition)).count();
            if repeats > 0 {
                self.problems.borrow_mut().push(format!("{repeats} committed records were repeated"));
            }
            if member.commit(&batch, None).await.is_ok() {
                committed.extend(ends);
            }
        }
    }

    async fn run_job(&self, job: &Consumer, seen: &mut Seen) {
        let expected = self.written.get();
        within_timeout("the end of a job", read_all(job, seen)).await;
        self.close(job).await;
        let counts =
            Vec::from_iter((0..PARTITIONS).map(|partition| seen.of(partition).range(..expected).count() as u64));
        if !job.reached_end() || counts.iter().any(|count| *count < expected) {
            let (reached_end, ends) = (job.reached_end(), self.fixture.ends().await);
            self.problems.borrow_mut().push(format!(
                "a job ended with {counts:?} of {expected} records each and reached_end={reached_end}; \
                 the leaders' logs end at {ends:?}"
            ));
        }
        self.jobs.update(|count| count + 1);
    }

    /// Keeps running jobs that read the whole topic. They have no group, so that no coordinator's outage delays them.
    async fn repeat_jobs(&self, index: usize) {
        while !self.is_over.get() {
            let job = self.consumer(index, Value::Unset, true);
            job.assign((0..PARTITIONS).map(|partition| (self.fixture.tp(partition), Some(0)))).unwrap();
            self.run_job(&job, &mut Seen::default()).await;
            sleep(Duration::from_millis(500)).await;
        }
    }
}

async fn read_all(consumer: &Consumer, seen: &mut Seen) {
    let mut batches = consumer.batches();
    while let Some(batch) = batches.next().await.unwrap() {
        seen.add(&batch);
        if consumer.settings().group_id().is_some() {
            consumer.ack_batch(&batch).unwrap();
        }
    }
}

#[allow(clippy::print_stdout)]
async fn a_rolling_restart_causes_no_truncation_no_early_job_and_no_loss() {
    let (mut restarts, mut all_problems) = (0, Vec::new());
    while restarts < RESTARTS {
        let (written, is_over, members, jobs, problems) = Default::default();
        let round = Round { fixture: Fixture::with_faults().await, written, is_over, members, jobs, problems };
        let brokers = round.fixture.brokers.len();
        round.fixture.create(PARTITIONS).await;
        round.write().await;
        let (groups, ..) = tokio::join!(
            join_all((0..GROUPS).map(|index| round.replace_members(index))),
            join_all((0..brokers).map(|index| round.repeat_jobs(index))),
            round.restart_brokers(restarts / brokers),
        );
        restarts += brokers;
        let duplicates: u64 = groups.iter().map(Seen::duplicates).sum();
        let (members, jobs, problems) = (round.members.get(), round.jobs.get(), round.problems.take());
        println!(
            "{}: {restarts} restarts: {members} members, {jobs} jobs, {duplicates} duplicates, {problems:?}",
            mode()
        );
        all_problems.extend(problems);
    }
    assert_eq!(all_problems, [""; 0]);
}

crate::harness::tests! {
    two threads: a_rolling_restart_causes_no_truncation_no_early_job_and_no_loss;
}
