//! The sink that the documentation of `on_revoked` shows.

use std::cell::{Cell, RefCell};
use std::hash::{BuildHasher, RandomState};

use cursus_embedded::Cluster;
use tokio::time::{sleep, timeout};

use super::{cooperative_cluster, member};
use crate::common::*;

include!("sink_flush.rs");
include!("sink_loop.rs");

/// The same sink, but it empties its buffer before the write.
mod clearing_first {
    use super::*;

    async fn flush(consumer: Consumer, buffer: Buffer) -> anyhow::Result<()> {
        let mut records = buffer.lock().await;
        let batch = Batch::from_records(&std::mem::take(&mut *records))?;
        insert(&batch).await?;
        let _ = consumer.commit(&consumer.owned(&batch), None).await;
        Ok(())
    }

    include!("sink_loop.rs");

    pub(super) async fn run(consumer: &Consumer) -> anyhow::Result<()> {
        consume(consumer).await
    }
}

// Each test has a thread of its own, on which all its tasks run.
thread_local! {
    static WRITTEN: RefCell<Seen> = RefCell::default();
    static IS_FULL: Cell<bool> = const { Cell::new(false) };
}

async fn insert(batch: &Batch) -> anyhow::Result<()> {
    // This outlasts several of the cancelled polls.
    sleep(Duration::from_millis(20)).await;
    anyhow::ensure!(batch.is_empty() || !IS_FULL.get(), "the disk is full");
    WRITTEN.with_borrow_mut(|written| written.add(batch));
    Ok(())
}

/// Like `consume`, but cancels its polls at random, and flushes only in the callback.
async fn consume_with_cancellations(consumer: Arc<Consumer>) -> anyhow::Result<()> {
    let buffer = Buffer::default();
    let shared = buffer.clone();
    consumer.on_revoked(move |consumer, _| flush(consumer, shared.clone()))?;
    loop {
        let limit = Duration::from_millis(RandomState::new().hash_one(()) % 4);
        match timeout(limit, consumer.poll_at_most(7, None)).await {
            Ok(Err(error)) if error.kind() == ErrorKind::Closed => return Ok(()),
            Ok(Err(error)) if error.is_retryable() => {}
            Ok(result) => {
                let batch = result?;
                buffer.lock().await.extend((0..batch.len()).filter_map(|i| batch.get(i)));
            }
            // A loop body may need the lock that the interrupted callback holds.
            Err(_) if limit.is_zero() => drop(buffer.lock().await),
            Err(_) => {}
        }
    }
}

async fn wait_for_position(consumer: &Consumer, partition: u32, offset: u64) {
    wait_until("the records", consumer, |consumer| consumer.position(&tp(partition)) == Some(offset)).await;
}

#[derive(Debug, Clone, Copy)]
enum Trigger {
    Size,
    Time,
    Handover,
    Stop,
}

impl Trigger {
    /// Makes the sink flush once it has buffered the first records. Returns the member that it has added, if any.
    async fn fire(self, cluster: &Cluster, sink: &Consumer) -> Option<Arc<Consumer>> {
        wait_for_position(sink, 0, 10).await;
        wait_for_position(sink, 1, 10).await;
        match self {
            Self::Size => cluster.fill("t", 1000, 10).unwrap(),
            Self::Time => skip_time(Duration::from_secs(5)).await,
            Self::Stop => sink.stop(None),
            Self::Handover => {
                let other = member(cluster, &[]);
                started(&other).await;
                return Some(other);
            }
        }
        None
    }
}

#[tokio::test]
async fn a_failed_flush_commits_nothing_in_either_order_of_its_lines() {
    for trigger in [Trigger::Size, Trigger::Time, Trigger::Handover, Trigger::Stop] {
        for clears_first in [false, true] {
            IS_FULL.set(true);
            let cluster = cooperative_cluster().await;
            let sink = member(&cluster, &[]);
            let program = async {
                let result = if clears_first { clearing_first::run(&sink).await } else { consume(&sink).await };
                // A second flush during the close would now succeed.
                IS_FULL.set(false);
                closed(&sink).await;
                result
            };
            let (result, _other) = tokio::join!(within_timeout("the sink", program), trigger.fire(&cluster, &sink));
            assert_eq!(result.unwrap_err().root_cause().to_string(), "the disk is full", "{trigger:?}");
            assert!(cluster.committed("g", "t").is_empty(), "{trigger:?}, clears first: {clears_first}");
            assert_eq!(WRITTEN.with_borrow(Seen::total), 0, "{trigger:?}, clears first: {clears_first}");
        }
    }
}

#[tokio::test]
async fn a_job_is_complete_only_if_its_last_flush_succeeds() {
    let cluster = cooperative_cluster().await;
    for (is_full, count) in [(true, 0), (false, 20)] {
        IS_FULL.set(is_full);
        let job = member(&cluster, &[("stop_at_end", true.into())]);
        let result = within_timeout("the job", consume(&job)).await;
        closed(&job).await;
        assert_eq!((result.is_err(), job.reached_end()), (is_full, !is_full));
        assert_eq!(WRITTEN.with_borrow(Seen::total), count);
        assert_eq!(cluster.committed("g", "t").values().sum::<u64>(), count);
    }
}

#[tokio::test]
async fn a_classic_rebalance_repeats_no_row() {
    let cluster = cluster_with(1, 2, 20).await;
    let [first, second] = [(); 2].map(|()| consumer_with(&cluster, &[("commit_mode", "manual".into())]));
    let start = |sink: Arc<Consumer>| tokio::spawn(async move { consume(&sink).await });
    let first_sink = start(first.clone());
    wait_for_position(&first, 0, 10).await;
    wait_for_position(&first, 1, 10).await;

    let second_sink = start(second.clone());
    for sink in [&second, &first] {
        let has_read_its_partition = |sink: &Consumer| match &sink.assignment()[..] {
            [partition] => sink.position(partition) == Some(10),
            _ => false,
        };
        wait_until("the records after the rebalance", sink, has_read_its_partition).await;
    }
    // The first member to leave would start another rebalance, so let the timer flush.
    skip_time(Duration::from_secs(5)).await;
    wait_until("the commits", &first, |_| cluster.committed("g", "t") == cluster.end_offsets("t")).await;
    for (consumer, sink) in [(first, first_sink), (second, second_sink)] {
        consumer.stop(None);
        within_timeout("the stop", sink).await.unwrap().unwrap();
    }
    assert_eq!(WRITTEN.with_borrow(|written| (written.distinct(), written.total())), (20, 20));
}

#[tokio::test]
async fn cancelled_polls_lose_nothing_through_a_handover_a_failed_flush_and_a_stop() {
    let cluster = cooperative_cluster().await;
    let first = member(&cluster, &[]);
    let first_sink = tokio::spawn(consume_with_cancellations(first.clone()));
    wait_for_position(&first, 0, 10).await;
    wait_for_position(&first, 1, 10).await;

    let second = member(&cluster, &[]);
    let second_sink = tokio::spawn(consume_with_cancellations(second.clone()));
    wait_until("the handover", &second, has(1)).await;
    assert_eq!(cluster.committed("g", "t"), cluster.end_offsets("t"));

    cluster.fill("t", 20, 10).unwrap();
    wait_for_position(&first, 0, 20).await;
    IS_FULL.set(true);
    first.stop(None);
    let error = within_timeout("the failure", first_sink).await.unwrap().unwrap_err();
    assert_eq!(error.root_cause().to_string(), "the disk is full");
    closed(&first).await;
    assert_eq!(cluster.committed("g", "t")[&0], 10);

    IS_FULL.set(false);
    wait_for_position(&second, 0, 20).await;
    wait_for_position(&second, 1, 20).await;
    second.stop(None);
    within_timeout("the stop", second_sink).await.unwrap().unwrap();
    assert_eq!(WRITTEN.with_borrow(|written| (written.distinct(), written.total())), (40, 40));
    assert_eq!(cluster.committed("g", "t"), cluster.end_offsets("t"));
}
