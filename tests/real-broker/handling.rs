//! Per-partition handlers and their commits.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use cursus_consumer::{Consumer, HandlerError, Record};
use tokio::time::sleep;

use crate::consumers::{Seen, closed, started, until, within_timeout};
use crate::fixture::Fixture;

type SharedSeen = Arc<Mutex<Seen>>;

/// Runs a handler that tracks its records, until the consumer is closed.
fn run(consumer: &Arc<Consumer>, seen: &SharedSeen) -> tokio::task::JoinHandle<Result<(), HandlerError>> {
    let (consumer, seen) = (Arc::clone(consumer), Arc::clone(seen));
    tokio::spawn(async move {
        let handle = move |record: Record| {
            let seen = Arc::clone(&seen);
            async move {
                tokio::task::yield_now().await;
                seen.lock().unwrap().add_record(&record);
                Ok::<_, &str>(())
            }
        };
        consumer.run(handle).await
    })
}

async fn handled(seen: &SharedSeen, count: u64) {
    within_timeout(&format!("{count} records to be handled"), async {
        while seen.lock().unwrap().distinct() < count {
            sleep(Duration::from_millis(10)).await;
        }
    })
    .await;
}

async fn a_handler_gets_all_records_in_order_and_finished_ones_are_committed() {
    let fixture = Fixture::any().await;
    fixture.create(6).await;
    fixture.fill(6, 0..500, 100).await;
    let consumer = fixture.consumer(&[("auto_commit_interval_ms", 200u64.into())]);
    let seen = SharedSeen::default();
    let running = run(&consumer, &seen);
    handled(&seen, 3000).await;
    let ends = fixture.ends().await;
    fixture.wait_committed(&ends).await;
    fixture.fill(6, 500..510, 100).await;
    handled(&seen, 3060).await;
    closed(&consumer).await;
    running.await.unwrap().expect("closed");
    let ends = fixture.ends().await;
    seen.lock().unwrap().assert_each_once_in_order(&ends);
    fixture.wait_committed(&ends).await;
}

async fn a_record_is_redelivered_after_its_handler_fails() {
    let fixture = Fixture::any().await;
    fixture.create(1).await;
    fixture.fill(1, 0..50, 50).await;
    let consumer = fixture.consumer(&[("auto_commit_interval_ms", 100u64.into())]);
    let failing = |record: Record| async move { if record.offset() == 20 { Err("no") } else { Ok(()) } };
    let error = within_timeout("the failure", consumer.run(failing)).await.expect_err("a handler fails");
    assert!(error.to_string().contains("failed at offset 20 "), "{error:?}");
    fixture.wait_committed(&BTreeMap::from([(0, 20)])).await;
    let seen = SharedSeen::default();
    let running = run(&consumer, &seen);
    handled(&seen, 30).await;
    closed(&consumer).await;
    running.await.unwrap().expect("closed");
    seen.lock().unwrap().assert_exactly(0, 20..50);
    fixture.wait_committed(&BTreeMap::from([(0, 50)])).await;
}

async fn handlers_of_two_members_share_the_work_through_a_rebalance() {
    let fixture = Fixture::any().await;
    fixture.create(4).await;
    fixture.fill(4, 0..300, 50).await;
    let auto = [("auto_commit_interval_ms", 100u64.into())];
    let (first, second) = (fixture.consumer(&auto), fixture.consumer(&auto));
    let (one, two) = (SharedSeen::default(), SharedSeen::default());
    let first_runs = run(&first, &one);
    handled(&one, 100).await;
    started(&second).await;
    let second_runs = run(&second, &two);
    until("the rebalance", &first, |first| first.assignment().len() == 2).await;
    fixture.fill(4, 300..350, 50).await;
    let total = || [&one, &two].map(|seen| seen.lock().unwrap().distinct()).iter().sum::<u64>();
    let ends = fixture.ends().await;
    within_timeout("everything", async {
        while total() < 1400 {
            sleep(Duration::from_millis(20)).await;
        }
    })
    .await;
    fixture.wait_committed(&ends).await;
    for (consumer, running) in [(first, first_runs), (second, second_runs)] {
        closed(&consumer).await;
        running.await.unwrap().expect("closed");
    }
    let (one, two) = (one.lock().unwrap(), two.lock().unwrap());
    Seen::assert_nothing_lost(&[&one, &two], &ends);
    assert!(two.distinct() >= 100, "{}", two.distinct());
}

crate::harness::tests! {
    one thread:
        a_record_is_redelivered_after_its_handler_fails;
    two threads:
        a_handler_gets_all_records_in_order_and_finished_ones_are_committed,
        handlers_of_two_members_share_the_work_through_a_rebalance;
}
