//! Test helpers: bounded waits, and tracking of received records.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use cursus_consumer::{Batch, Consumer, ErrorKind, Record, RecordView, State, TopicPartition};
use tokio::time::timeout;

use crate::fixture::Fixture;

/// The timeout of every wait. It is generous, because only failing tests reach it.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(90);

/// Awaits a future, and panics with `what` on a timeout.
pub(crate) async fn within_timeout<T>(what: &str, future: impl Future<Output = T>) -> T {
    match timeout(TIMEOUT, future).await {
        Ok(value) => value,
        Err(_) => panic!("still waiting after {TIMEOUT:?}: {what}"),
    }
}

/// Waits until the consumer satisfies a condition.
pub(crate) async fn until(what: &str, consumer: &Consumer, condition: impl Fn(&Consumer) -> bool) {
    let waiting = async {
        while !condition(consumer) {
            // Not every statistic wakes pollers: the time limit only bounds how late it is seen.
            let _ = timeout(Duration::from_millis(10), consumer.driver().changed()).await;
        }
    };
    if timeout(TIMEOUT, waiting).await.is_err() {
        panic!("still waiting after {TIMEOUT:?}: {what}; {:#?}", consumer.statistics());
    }
}

pub(crate) async fn started(consumer: &Consumer) {
    let result = within_timeout("the first assignment", consumer.start(Some(TIMEOUT))).await;
    result.unwrap_or_else(|error| panic!("start failed: {error:?}"));
    assert_eq!(consumer.state(), State::Running);
}

pub(crate) async fn closed(consumer: &Consumer) {
    within_timeout("close", consumer.close(None)).await;
    assert_eq!(consumer.state(), State::Closed);
    assert_eq!(consumer.statistics().given_up, Vec::<String>::new());
}

/// Waits for a rebalancing error, and then for the new assignment.
pub(crate) async fn told(consumer: &Consumer) -> usize {
    let stale = within_timeout("the rebalancing error", async {
        loop {
            if let Err(error) = consumer.poll(Some(TIMEOUT)).await {
                assert_eq!(error.kind(), ErrorKind::Rebalancing, "{error:?}");
                return error.stale().len();
            }
        }
    });
    let stale = stale.await;
    until("the consumer to run again", consumer, |consumer| consumer.state() == State::Running).await;
    stale
}

/// The offsets received per partition, in arrival order.
#[derive(Default, Debug)]
pub(crate) struct Seen {
    offsets: BTreeMap<u32, Vec<u64>>,
    distinct: BTreeMap<u32, BTreeSet<u64>>,
    rebalances: u64,
    last: Option<Instant>,
    silence: Duration,
}

impl Seen {
    /// Adds a batch, and checks each record against the position encoded in its value.
    pub(crate) fn add(&mut self, batch: &Batch) {
        let before = self.distinct();
        for record in batch.iter() {
            self.note(record);
        }
        if self.distinct() > before {
            self.heard();
        }
    }

    /// Adds a single record.
    pub(crate) fn add_record(&mut self, record: &Record) {
        let before = self.distinct();
        self.note(record.view());
        if self.distinct() > before {
            self.heard();
        }
    }

    fn note(&mut self, record: RecordView<'_>) {
        let (partition, offset) = (record.partition().partition, record.offset());
        let expected = format!("{partition}:{offset}:");
        assert!(record.value().starts_with(expected.as_bytes()), "{partition}@{offset} has another record's value");
        assert_eq!(record.key(), offset.to_string().as_bytes(), "{partition}@{offset} has another record's key");
        self.offsets.entry(partition).or_default().push(offset);
        self.distinct.entry(partition).or_default().insert(offset);
    }

    fn heard(&mut self) {
        self.silence = self.silence.max(self.silent());
        self.last = Some(Instant::now());
    }

    /// The time since the last new record.
    pub(crate) fn silent(&self) -> Duration {
        self.last.map_or(Duration::ZERO, |last| last.elapsed())
    }

    /// The longest gap between new records since the last call.
    pub(crate) fn longest_stall(&mut self) -> Duration {
        self.last = None;
        std::mem::take(&mut self.silence)
    }

    pub(crate) fn distinct(&self) -> u64 {
        self.distinct.values().map(|offsets| offsets.len() as u64).sum()
    }

    pub(crate) fn duplicates(&self) -> u64 {
        self.offsets.values().map(|offsets| offsets.len() as u64).sum::<u64>() - self.distinct()
    }

    pub(crate) fn rebalances(&self) -> u64 {
        self.rebalances
    }

    /// The offsets of a partition, each once.
    pub(crate) fn of(&self, partition: u32) -> BTreeSet<u64> {
        self.distinct.get(&partition).cloned().unwrap_or_default()
    }

    /// Asserts that each partition's records arrived once and in order, from offset 0 up to the given end.
    pub(crate) fn assert_each_once_in_order(&self, ends: &BTreeMap<u32, u64>) {
        ends.iter().for_each(|(partition, end)| self.assert_exactly(*partition, 0..*end));
    }

    /// Asserts that exactly these offsets of a partition arrived, once and in order.
    pub(crate) fn assert_exactly(&self, partition: u32, expected: std::ops::Range<u64>) {
        let offsets = self.offsets.get(&partition).cloned().unwrap_or_default();
        assert!(
            offsets.iter().copied().eq(expected.clone()),
            "partition {partition}, {expected:?} was expected: {}",
            runs(&offsets)
        );
    }

    /// Asserts that the consumers together received every record.
    pub(crate) fn assert_nothing_lost(all: &[&Self], ends: &BTreeMap<u32, u64>) {
        for (partition, end) in ends {
            let offsets: BTreeSet<u64> = all.iter().flat_map(|seen| seen.of(*partition)).collect();
            let read: Vec<u64> = offsets.into_iter().collect();
            assert!(read.iter().copied().eq(0..*end), "partition {partition} up to {end}: {}", runs(&read));
        }
    }
}

/// Offsets as runs of consecutive ones: `0-99 200-299`.
fn runs(offsets: &[u64]) -> String {
    let mut runs: Vec<(u64, u64)> = Vec::new();
    for offset in offsets {
        match runs.last_mut() {
            Some((_, last)) if *last + 1 == *offset => *last = *offset,
            _ => runs.push((*offset, *offset)),
        }
    }
    runs.iter().map(|(first, last)| format!("{first}-{last}")).collect::<Vec<_>>().join(" ")
}

/// Polls once, going through a rebalance.
pub(crate) async fn poll(consumer: &Consumer, seen: &mut Seen) -> Batch {
    match consumer.poll(Some(Duration::from_secs(1))).await {
        Ok(batch) => {
            seen.add(&batch);
            batch
        }
        Err(error) if error.kind() == ErrorKind::Rebalancing => {
            seen.rebalances += 1;
            Batch::default()
        }
        Err(error) => panic!("poll failed: {error:?}; {:#?}", consumer.statistics()),
    }
}

/// Polls until `count` distinct records have arrived.
pub(crate) async fn read(consumer: &Consumer, seen: &mut Seen, count: u64) {
    let reading = async {
        while seen.distinct() < count {
            poll(consumer, seen).await;
        }
    };
    if timeout(TIMEOUT, reading).await.is_err() {
        panic!("{} of {count} records after {TIMEOUT:?}; {:#?}", seen.distinct(), consumer.statistics());
    }
}

/// Reads and commits to the end of every partition. After a rebalance, this may read records again.
pub(crate) async fn read_and_commit_all(fixture: &Fixture, consumer: &Consumer, seen: &mut Seen) {
    let ends = fixture.ends().await;
    let positions = || consumer.statistics().partitions.into_iter().map(|(tp, owned)| (tp.partition, owned.position));
    let reading = async {
        loop {
            while !positions().eq(ends.clone()) {
                poll(consumer, seen).await;
            }
            match consumer.commit(&polled(consumer), Some(TIMEOUT)).await {
                Err(error) if error.kind() == ErrorKind::Rebalancing => drop(poll(consumer, seen).await),
                // A coordinator that was paused may expire the member while a commit is unanswered.
                Err(error) if error.kind() == ErrorKind::CommitOutcomeUnknown => drop(poll(consumer, seen).await),
                other => return other.unwrap(),
            }
        }
    };
    if timeout(TIMEOUT, reading).await.is_err() {
        panic!("not at the ends {ends:?} after {TIMEOUT:?}; {:#?}", consumer.statistics());
    }
    fixture.wait_committed(&ends).await;
}

/// The offsets that commit every polled record.
pub(crate) fn polled(consumer: &Consumer) -> BTreeMap<TopicPartition, u64> {
    let partitions = consumer.statistics().partitions.into_iter();
    let uncommitted = partitions.filter(|(_, partition)| partition.position > partition.committed.unwrap_or(0));
    uncommitted.map(|(name, partition)| (name, partition.position)).collect()
}
