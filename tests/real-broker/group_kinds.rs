//! A handover, a stop, a broker restart and added partitions in cooperative and in multi-topic groups.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use cursus_consumer::{Consumer, ErrorKind, Topic, TopicPartition};
use tokio::task::JoinHandle;
use tokio::time::sleep;

use crate::consumers::{TIMEOUT, closed, until, within_timeout};
use crate::fixture::{CONTROL, Fixture, unique, variable};
use crate::harness::ignore;

/// The partitions of each topic.
const PARTITIONS: u32 = 4;

/// The records that each call of [`Group::write`] adds to a partition.
const RECORDS: u64 = 200;

#[derive(Clone, Copy, PartialEq)]
enum Kind {
    Cooperative,
    MultiTopic,
}

struct Group {
    fixture: Fixture,
    kind: Kind,
    topics: Vec<Topic>,
    /// The end offset of every partition.
    end: u64,
    /// The records that all members have processed, in order.
    processed: Arc<Mutex<Vec<(TopicPartition, u64)>>>,
}

/// A loop with auto-commit. Its task returns the number of records that it has processed.
struct Member {
    consumer: Arc<Consumer>,
    task: JoinHandle<usize>,
}

impl Member {
    async fn stop(self) -> usize {
        self.consumer.stop(Some(TIMEOUT));
        self.ended().await
    }

    async fn ended(self) -> usize {
        let count = within_timeout("the loop to end", self.task).await.unwrap();
        closed(&self.consumer).await;
        count
    }
}

impl Group {
    /// Creates the group and its topics, or ignores the test if the brokers lack this kind of group.
    async fn new(mut fixture: Fixture, kind: Kind) -> Self {
        if !fixture.is_v2() {
            drop(fixture);
            ignore("this kind of group needs Wire v2");
        }
        if let Some(broker) = fixture.broker.as_mut().filter(|_| kind == Kind::Cooperative) {
            broker.reconfigure(&["consumer_cooperative_enabled: true"]);
            broker.restart().await;
        }
        let count = if kind == Kind::MultiTopic { 2 } else { 1 };
        let topics: Vec<Topic> = (0..count).map(|_| unique("topic").parse().unwrap()).collect();
        for topic in &topics {
            fixture.create_topic(topic, PARTITIONS).await;
        }
        let group = Self { fixture, kind, topics, end: 0, processed: Arc::default() };
        let founder = group.consumer();
        match founder.start(Some(TIMEOUT)).await {
            Err(error) if error.kind() == ErrorKind::Unsupported => {
                drop(group);
                ignore(error.to_string());
            }
            other => other.unwrap(),
        }
        closed(&founder).await;
        group
    }

    fn consumer(&self) -> Arc<Consumer> {
        let protocol = if self.kind == Kind::MultiTopic { "multi_topic" } else { "cooperative" };
        let consumer = self.fixture.consumer(&[
            ("topic", self.topics[0].as_str().into()),
            ("group_protocol", protocol.into()),
            ("enable_auto_commit", true.into()),
        ]);
        if self.kind == Kind::MultiTopic {
            consumer.subscribe(self.topics.iter().map(Topic::as_str)).unwrap();
        }
        consumer
    }

    /// Starts a member, which stops by itself after `limit` records.
    fn join(&self, limit: Option<usize>) -> Member {
        let (consumer, processed) = (self.consumer(), Arc::clone(&self.processed));
        let own = Arc::clone(&consumer);
        let task = tokio::spawn(async move {
            let (mut records, mut count) = (own.records(), 0);
            while let Some(record) = records.next().await.unwrap() {
                let (partition, offset) = (record.partition().clone(), record.offset());
                assert!(record.value().starts_with(format!("{}:{offset}:", partition.partition).as_bytes()));
                sleep(Duration::from_millis(2)).await;
                processed.lock().unwrap().push((partition, offset));
                count += 1;
                if Some(count) == limit {
                    own.stop(Some(TIMEOUT));
                }
            }
            count
        });
        Member { consumer, task }
    }

    async fn write(&mut self) {
        for topic in &self.topics {
            self.fixture.topic = topic.clone();
            self.fixture.fill(PARTITIONS, self.end..self.end + RECORDS, 50).await;
        }
        self.end += RECORDS;
    }

    fn partitions(&self) -> usize {
        self.topics.len() * PARTITIONS as usize
    }

    fn written(&self) -> usize {
        self.partitions() * self.end as usize
    }

    fn distinct(&self) -> usize {
        self.processed.lock().unwrap().iter().collect::<BTreeSet<_>>().len()
    }

    fn repeats(&self) -> usize {
        let distinct = self.distinct();
        self.processed.lock().unwrap().len() - distinct
    }

    async fn wait_processed(&self, count: usize) {
        within_timeout(&format!("{count} different records"), async {
            while self.distinct() < count {
                sleep(Duration::from_millis(20)).await;
            }
        })
        .await;
    }

    async fn wait_all_committed(&mut self) {
        for topic in &self.topics {
            self.fixture.topic = topic.clone();
            self.fixture.wait_committed(&(0..PARTITIONS).map(|partition| (partition, self.end)).collect()).await;
        }
    }
}

/// A second member joins during a backlog, and later the first one leaves.
async fn handover(kind: Kind) -> Group {
    let mut group = Group::new(Fixture::any().await, kind).await;
    group.write().await;
    let first = group.join(None);
    group.wait_processed(50).await;
    let second = group.join(None);
    let half = group.partitions() / 2;
    until("each member to own half of the partitions", &second.consumer, |second| {
        let (own, others) = (second.assignment(), first.consumer.assignment());
        own.len() == half && others.len() == half && own.iter().all(|partition| !others.contains(partition))
    })
    .await;
    group.write().await;
    group.wait_processed(group.written()).await;
    first.stop().await;
    group.write().await;
    group.wait_processed(group.written()).await;
    assert!(second.stop().await >= 3 * half * RECORDS as usize);
    group.wait_all_committed().await;
    group
}

async fn a_cooperative_handover_loses_and_repeats_nothing() {
    assert_eq!(handover(Kind::Cooperative).await.repeats(), 0);
}

async fn a_multi_topic_rebalance_loses_nothing() {
    handover(Kind::MultiTopic).await;
}

async fn stop(kind: Kind) {
    let mut group = Group::new(Fixture::any().await, kind).await;
    group.write().await;
    assert_eq!(group.join(Some(300)).ended().await, 300);
    let successor = group.join(None);
    group.wait_processed(group.written()).await;
    successor.stop().await;
    assert_eq!(group.repeats(), 0);
    group.wait_all_committed().await;
}

async fn a_stopped_cooperative_member_commits_exactly_its_records() {
    stop(Kind::Cooperative).await;
}

async fn a_stopped_multi_topic_member_commits_exactly_its_records() {
    stop(Kind::MultiTopic).await;
}

/// Kills and restarts the coordinator during a backlog.
async fn restart(kind: Kind) {
    let fixture = if variable(CONTROL).is_some() { Fixture::with_faults().await } else { Fixture::own(&[]).await };
    let mut group = Group::new(fixture, kind).await;
    group.write().await;
    let member = group.join(None);
    group.wait_processed(50).await;
    let fixture = &mut group.fixture;
    if let Some(broker) = &mut fixture.broker {
        broker.restart().await;
    } else {
        let coordinator = fixture.coordinator(&fixture.group).await;
        fixture.cluster().kill(&coordinator);
        fixture.cluster().heal(&coordinator).await;
        fixture.cluster().settled(fixture).await;
    }
    group.write().await;
    group.wait_processed(group.written()).await;
    group.wait_all_committed().await;
    member.stop().await;
}

async fn a_cooperative_member_outlasts_a_restart_of_its_coordinator() {
    restart(Kind::Cooperative).await;
}

async fn a_multi_topic_member_outlasts_a_restart_of_its_coordinator() {
    restart(Kind::MultiTopic).await;
}

async fn a_cooperative_group_reads_added_partitions_from_their_start() {
    let mut group = Group::new(Fixture::any().await, Kind::Cooperative).await;
    group.write().await;
    let members = [group.join(None), group.join(None)];
    group.wait_processed(group.written()).await;

    let grown = PARTITIONS + 2;
    group.fixture.create(grown).await;
    for partition in PARTITIONS..grown {
        let record = |offset| (Vec::new(), format!("{partition}:{offset}:").into_bytes());
        group.fixture.publish(partition, &Vec::from_iter((0..RECORDS).map(record))).await;
    }
    group.fixture.wait_committed(&(0..grown).map(|partition| (partition, RECORDS)).collect()).await;
    for member in members {
        member.stop().await;
    }
    assert_eq!((group.distinct(), group.repeats()), (grown as usize * RECORDS as usize, 0));
}

crate::harness::tests! {
    two threads:
        a_cooperative_handover_loses_and_repeats_nothing,
        a_cooperative_group_reads_added_partitions_from_their_start,
        a_multi_topic_rebalance_loses_nothing,
        a_stopped_cooperative_member_commits_exactly_its_records,
        a_stopped_multi_topic_member_commits_exactly_its_records,
        a_cooperative_member_outlasts_a_restart_of_its_coordinator,
        a_multi_topic_member_outlasts_a_restart_of_its_coordinator;
}
