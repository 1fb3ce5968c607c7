//! A destination in memory, which stores rows and their checkpoint together, and the runs that write to it.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use cursus_consumer::{Batch, Batching, Consumer, Failure, Handler, HandlerContext, HandlerError, RunOptions, Value};
use cursus_embedded::Cluster;
use tokio::sync::Semaphore;
use tokio::task::JoinHandle;

use crate::common::*;

pub(super) type Running = JoinHandle<Result<(), HandlerError>>;

#[derive(Clone, Default, Debug, PartialEq, Eq)]
pub(super) struct Table {
    pub(super) checkpoint: Option<String>,
    pub(super) offsets: Vec<u64>,
}

#[derive(Default)]
pub(super) struct State {
    pub(super) tables: BTreeMap<u32, Table>,
    /// Every checkpoint that was stored, in order.
    pub(super) history: Vec<String>,
    pub(super) loads: usize,
    /// The number of each call's attempt.
    pub(super) attempts: Vec<u32>,
    /// Fails every load while it is set.
    pub(super) load_failure: Option<Failure>,
    /// Fails every write while it is set.
    pub(super) write_failure: Option<Failure>,
    /// How many of the next writes fail after they have stored their rows.
    pub(super) lost_replies: usize,
    /// The next write waits for a permit.
    pub(super) stall: Option<Arc<Semaphore>>,
    /// Runs after each stored batch.
    pub(super) after_write: Option<fn(&mut State)>,
}

#[derive(Clone, Default)]
pub(super) struct Store(Arc<Mutex<State>>);

impl Store {
    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap()
    }

    pub(super) fn offsets(&self, partition: u32) -> Vec<u64> {
        self.state().tables.entry(partition).or_default().offsets.clone()
    }

    pub(super) fn set_checkpoint(&self, partition: u32, text: &str) {
        self.state().tables.entry(partition).or_default().checkpoint = Some(text.to_owned());
    }

    pub(super) async fn wait_for_rows(&self, consumer: &Consumer, count: usize) {
        let rows = || self.state().tables.values().map(|table| table.offsets.len()).sum::<usize>();
        wait_until(&format!("{count} rows"), consumer, |_| rows() >= count).await;
    }

    /// Asserts that the store has each record of topic `t` once, and in order.
    pub(super) fn assert_complete(&self, cluster: &Cluster) {
        for (partition, end) in cluster.end_offsets("t") {
            assert_eq!(self.offsets(partition), Vec::from_iter(0..end), "partition {partition}");
        }
    }

    pub(super) fn load(&self, partition: u32) -> Result<Option<String>, Failure> {
        let mut state = self.state();
        state.loads += 1;
        match state.load_failure.clone() {
            Some(failure) => Err(failure),
            None => Ok(state.tables.entry(partition).or_default().checkpoint.clone()),
        }
    }

    /// Writes on a task of its own, which outlasts a cancelled call as a database's transaction can.
    pub(super) async fn write(self, batch: Batch) -> Result<(), Failure> {
        let call = HandlerContext::current().unwrap();
        let stall = self.state().stall.take();
        self.state().attempts.push(call.attempt);
        let transaction = async move {
            if let Some(stall) = stall {
                stall.acquire().await.unwrap().forget();
            }
            self.commit(&batch, call)
        };
        tokio::spawn(transaction).await.unwrap()
    }

    fn commit(&self, batch: &Batch, call: HandlerContext) -> Result<(), Failure> {
        let state = &mut *self.state();
        if let Some(failure) = state.write_failure.clone() {
            return Err(failure);
        }
        let partition = batch.iter().next().unwrap().partition().partition;
        let table = state.tables.entry(partition).or_default();
        if table.checkpoint != call.previous_checkpoint.map(|previous| previous.to_string()) {
            return Err(Failure::new("another checkpoint is stored"));
        }

        let checkpoint = call.checkpoint.unwrap().to_string();
        table.checkpoint = Some(checkpoint.clone());
        table.offsets.extend(batch.iter().map(|record| record.offset()));
        state.history.push(checkpoint);
        if let Some(after_write) = state.after_write {
            after_write(state);
        }
        if state.lost_replies > 0 {
            state.lost_replies -= 1;
            return Err(Failure::new("the reply was lost"));
        }
        Ok(())
    }

    /// Starts a run whose batches are all full, except at a job's end.
    pub(super) fn spawn_with(&self, consumer: &Arc<Consumer>, options: RunOptions, max_records: usize) -> Running {
        let (writer, loader, consumer) = (self.clone(), self.clone(), consumer.clone());
        let batching = Batching::new(max_records, Duration::from_secs(3_600)).unwrap();
        let handler = Handler::each_batch(batching, move |batch| writer.clone().write(batch))
            .load_checkpoint(move |partition| std::future::ready(loader.load(partition.partition)));
        tokio::spawn(async move { consumer.run_with(options, handler).await })
    }

    pub(super) fn spawn(&self, consumer: &Arc<Consumer>) -> Running {
        self.spawn_with(consumer, RunOptions::default().retry_backoff(Duration::from_millis(10)), 10)
    }

    /// Runs a job, which must reach its end unless it fails.
    pub(super) async fn run_job(&self, cluster: &Cluster) -> Result<(), HandlerError> {
        let consumer = member(cluster, &[("stop_at_end", true.into())]);
        let result = ended(self.spawn(&consumer)).await;
        closed(&consumer).await;
        assert_eq!(consumer.reached_end(), result.is_ok(), "{result:?}");
        result
    }
}

pub(super) fn member(cluster: &Cluster, more: &[(&str, Value)]) -> Arc<Consumer> {
    consumer_with(cluster, &[&[("auto_commit_interval_ms", 20u64.into())], more].concat())
}

/// A consumer of partition 0 without a group.
pub(super) fn reader(cluster: &Cluster) -> Arc<Consumer> {
    let consumer = without_group(cluster, &[]);
    consumer.assign([(tp(0), None)]).unwrap();
    consumer
}

pub(super) async fn ended(run: Running) -> Result<(), HandlerError> {
    within_timeout("the run to end", run).await.unwrap()
}

pub(super) async fn stopped(consumer: &Consumer, run: Running) {
    consumer.stop(None);
    ended(run).await.unwrap();
}

/// Writes records to partition 0 whose values start with `prefix`.
pub(super) fn produce(cluster: &Cluster, prefix: &str, count: u64) {
    let first = cluster.end_offsets("t")[&0];
    cluster.produce("t", 0, (first..first + count).map(|offset| ("", format!("{prefix} {offset}")))).unwrap();
}

pub(super) async fn all_committed(cluster: &Cluster) {
    let is_committed = |cluster: &Cluster| cluster.committed("g", "t") == cluster.end_offsets("t");
    within_timeout("the commits", cluster.wait_for("the commits", is_committed)).await;
}
