//! A run with checkpoints, while a standalone broker restarts, loses the end of a log, or deletes old records.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use cursus_consumer::{Batch, Batching, Consumer, ErrorKind, Handler, HandlerContext, HandlerError, RunOptions};
use tokio::task::JoinHandle;

use crate::consumers::{closed, until, within_timeout};
use crate::fixture::Fixture;
use crate::starting::truncated_topic;

/// The destination of one partition.
#[derive(Clone, Default)]
struct Table {
    checkpoint: Option<String>,
    offsets: Vec<u64>,
}

type SharedTable = Arc<Mutex<Table>>;

fn write(table: &mut Table, batch: &Batch) -> Result<(), &'static str> {
    let call = HandlerContext::current().unwrap();
    if table.checkpoint != call.previous_checkpoint.map(|previous| previous.to_string()) {
        return Err("another checkpoint is stored");
    }
    table.checkpoint = call.checkpoint.map(|checkpoint| checkpoint.to_string());
    table.offsets.extend(batch.iter().map(|record| record.offset()));
    Ok(())
}

fn run(consumer: &Arc<Consumer>, table: &SharedTable) -> JoinHandle<Result<(), HandlerError>> {
    let (consumer, written, loaded) = (consumer.clone(), table.clone(), table.clone());
    let batching = Batching::new(7, Duration::ZERO).unwrap();
    let handler = Handler::each_batch(batching, move |batch| {
        let table = written.clone();
        async move { write(&mut table.lock().unwrap(), &batch) }
    });
    let load = move |_| std::future::ready(Ok::<_, &str>(loaded.lock().unwrap().checkpoint.clone()));
    tokio::spawn(async move { consumer.run_with(RunOptions::default(), handler.load_checkpoint(load)).await })
}

async fn job(fixture: &Fixture, table: &SharedTable) -> Result<(), HandlerError> {
    let consumer = fixture.consumer(&[("stop_at_end", true.into())]);
    let result = within_timeout("the job", run(&consumer, table)).await.unwrap();
    closed(&consumer).await;
    result
}

fn offsets(table: &SharedTable) -> Vec<u64> {
    table.lock().unwrap().offsets.clone()
}

fn assert_gap(result: Result<(), HandlerError>, cause: &str) {
    let Err(HandlerError::Consumer(error)) = result else { panic!("{result:?}") };
    assert!(error.kind() == ErrorKind::OffsetGap && error.message().contains(cause), "{error}");
}

async fn a_run_outlasts_a_restart_refills_its_destination_and_ends_at_a_replaced_tail() {
    let mut fixture = Fixture::own(&[]).await;
    fixture.create(1).await;
    fixture.fill(1, 0..50, 50).await;
    let table = SharedTable::default();
    job(&fixture, &table).await.unwrap();
    let backup = table.lock().unwrap().clone();

    let consumer = fixture.consumer(&[]);
    let running = run(&consumer, &table);
    fixture.broker().terminate().await;
    fixture.broker().copy_data("data", "backup");
    fixture.broker().restart().await;
    fixture.fill(1, 50..60, 50).await;
    until("the records after the restart", &consumer, |_| offsets(&table).len() == 60).await;

    *table.lock().unwrap() = backup;
    fixture.fill(1, 60..70, 50).await;
    until("the refill", &consumer, |_| offsets(&table).len() == 70).await;

    fixture.broker().kill();
    fixture.broker().copy_data("backup", "data");
    fixture.broker().restart().await;
    fixture.fill(1, 50..90, 80).await;
    assert_gap(within_timeout("the run to end", running).await.unwrap(), "the record at offset 69 is not the one");
    assert_eq!(offsets(&table), Vec::from_iter(0..70));
    closed(&consumer).await;
}

async fn a_run_starts_at_the_oldest_record_but_not_at_a_deleted_checkpoint() {
    let fixture = truncated_topic().await;
    let table = SharedTable::default();
    table.lock().unwrap().checkpoint = Some("5".to_owned());
    assert_gap(job(&fixture, &table).await, "the unread offsets 5 to");

    let earliest = fixture.earliest(0).await;
    for checkpoint in [None, Some(earliest.to_string())] {
        *table.lock().unwrap() = Table { checkpoint, offsets: Vec::new() };
        job(&fixture, &table).await.unwrap();
        assert_eq!(offsets(&table), Vec::from_iter(earliest..100));
    }
}

crate::harness::tests! {
    one thread:
        a_run_outlasts_a_restart_refills_its_destination_and_ends_at_a_replaced_tail,
        a_run_starts_at_the_oldest_record_but_not_at_a_deleted_checkpoint;
}
