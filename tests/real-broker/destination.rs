//! The destination of a run with checkpoints, and the runs that write to it.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use cursus_consumer::{Batch, Batching, Consumer, ErrorKind, Handler, HandlerContext, HandlerError, RunOptions};
use tokio::task::JoinHandle;

use crate::consumers::{closed, within_timeout};
use crate::fixture::Fixture;

/// The rows and the checkpoint of one partition.
#[derive(Clone, Default)]
pub(crate) struct Table {
    pub(crate) checkpoint: Option<String>,
    pub(crate) offsets: Vec<u64>,
}

#[derive(Clone, Default)]
pub(crate) struct Destination(Arc<Mutex<BTreeMap<u32, Table>>>);

impl Destination {
    fn tables(&self) -> MutexGuard<'_, BTreeMap<u32, Table>> {
        self.0.lock().unwrap()
    }

    pub(crate) fn table(&self, partition: u32) -> Table {
        self.tables().entry(partition).or_default().clone()
    }

    pub(crate) fn offsets(&self, partition: u32) -> Vec<u64> {
        self.table(partition).offsets
    }

    pub(crate) fn restore(&self, partition: u32, table: Table) {
        self.tables().insert(partition, table);
    }

    fn write(&self, batch: &Batch) -> Result<(), &'static str> {
        let call = HandlerContext::current().unwrap();
        let mut tables = self.tables();
        let table = tables.entry(batch.iter().next().unwrap().partition().partition).or_default();
        if table.checkpoint != call.previous_checkpoint.map(|previous| previous.to_string()) {
            return Err("another checkpoint is stored");
        }
        table.checkpoint = call.checkpoint.map(|checkpoint| checkpoint.to_string());
        table.offsets.extend(batch.iter().map(|record| record.offset()));
        Ok(())
    }

    pub(crate) fn run(&self, consumer: &Arc<Consumer>) -> JoinHandle<Result<(), HandlerError>> {
        let (consumer, written, loaded) = (consumer.clone(), self.clone(), self.clone());
        let batching = Batching::new(7, Duration::ZERO).unwrap();
        let handler = Handler::each_batch(batching, move |batch| {
            let destination = written.clone();
            async move { destination.write(&batch) }
        });
        let handler = handler.load_checkpoint(move |partition| {
            std::future::ready(Ok::<_, &str>(loaded.table(partition.partition).checkpoint))
        });
        tokio::spawn(async move { consumer.run_with(RunOptions::default(), handler).await })
    }

    /// Runs a job, which must reach its end unless it fails.
    pub(crate) async fn job(&self, fixture: &Fixture) -> Result<(), HandlerError> {
        let consumer = fixture.consumer(&[("stop_at_end", true.into())]);
        let result = within_timeout("the job", self.run(&consumer)).await.unwrap();
        closed(&consumer).await;
        assert_eq!(consumer.reached_end(), result.is_ok(), "{result:?}");
        result
    }
}

pub(crate) fn assert_gap(result: Result<(), HandlerError>, cause: &str) {
    let Err(HandlerError::Consumer(error)) = result else { panic!("{result:?}") };
    assert!(error.kind() == ErrorKind::OffsetGap && error.message().contains(cause), "{error}");
}
