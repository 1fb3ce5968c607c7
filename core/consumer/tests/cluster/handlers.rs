//! Record handlers: ordering, commits, cancellation and failures.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use crate::common::*;
use cursus_consumer::driver::IteratorState;
use cursus_consumer::{Consumer, Environment, ErrorKind, Handler, HandlerError, Record, RunOptions, State};
use cursus_embedded::Cluster;
use futures_util::FutureExt;
use tokio::sync::Notify;

type Handled = Arc<Mutex<BTreeMap<u32, Vec<u64>>>>;

fn note(handled: &Handled, record: &Record) {
    handled.lock().unwrap().entry(record.partition().partition).or_default().push(record.offset());
}

fn total(handled: &Handled) -> usize {
    handled.lock().unwrap().values().map(Vec::len).sum()
}

/// Closes the consumer once its running calls have ended. A close does not wait for them before its last commit.
async fn closed_after_calls(consumer: &Consumer) {
    wait_until("the calls to end", consumer, |c| c.statistics().oldest_unacknowledged_seconds.is_none()).await;
    closed(consumer).await;
}

/// Runs a handler for all partitions at once, on a task of its own.
fn run<F>(
    consumer: &Arc<Consumer>,
    handler: impl Fn(Record) -> F + Send + Sync + 'static,
) -> tokio::task::JoinHandle<Result<(), HandlerError>>
where
    F: Future<Output = Result<(), String>> + Send + 'static,
{
    let consumer = Arc::clone(consumer);
    let options = RunOptions::default().ordering(cursus_consumer::Ordering::Partition);
    tokio::spawn(async move { consumer.run_with(options, Handler::each_record(handler)).await })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_record_is_handled_once_in_order_and_committed_at_close() {
    for auto_commit in [true, false] {
        let cluster = cluster_with(3, 6, 6_000).await;
        let consumer = consumer_with(&cluster, &[("enable_auto_commit", auto_commit.into())]);
        let handled = Handled::default();
        let noting = Arc::clone(&handled);
        let running = run(&consumer, move |record| {
            note(&noting, &record);
            async { Ok(()) }
        });
        wait_until("all to be handled", &consumer, |_| total(&handled) == 6_000).await;
        closed_after_calls(&consumer).await;
        within_timeout("the run to end", running).await.unwrap().unwrap();
        for (partition, offsets) in &*handled.lock().unwrap() {
            assert_eq!(offsets, &(0..1000).collect::<Vec<_>>(), "partition {partition}");
            assert_eq!(cluster.committed("g", "t")[partition], 1000);
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn partitions_run_independently_and_only_handled_records_are_committed() {
    let cluster = cluster_with(1, 2, 200).await;
    let consumer = consumer_with(&cluster, &[("auto_commit_interval_ms", 20u64.into())]);
    let handled = Handled::default();
    let noting = Arc::clone(&handled);
    let running = run(&consumer, move |record| {
        let stuck = record.partition().partition == 0 && record.offset() == 3;
        note(&noting, &record);
        async move {
            if stuck {
                std::future::pending::<()>().await;
            }
            Ok(())
        }
    });
    within_timeout(
        "the unblocked partitions to be committed",
        cluster.wait_for("commits", |cluster| cluster.committed("g", "t") == BTreeMap::from([(0, 3), (1, 100)])),
    )
    .await;
    // Close cancels the running handler at its await, so its record is not committed.
    closed(&consumer).await;
    within_timeout("the run to end", running).await.unwrap().unwrap();
    assert_eq!(cluster.committed("g", "t")[&0], 3);
    assert_eq!(handled.lock().unwrap()[&0], [0, 1, 2, 3]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn handlers_continue_when_another_topic_is_rebalanced() {
    let cluster = cluster_with(1, 2, 100).await;
    cluster.create_topic("u", 2).unwrap();
    let template = [("group_template", "{group}.{topic}".into())];
    let (consumer, other) = (consumer_with(&cluster, &template), consumer_with(&cluster, &template));
    consumer.subscribe(["t", "u"]).unwrap();
    let (handled, begun, go) = (Handled::default(), Arc::new(AtomicUsize::new(0)), Arc::new(Notify::new()));
    let (noting, beginning, going) = (Arc::clone(&handled), Arc::clone(&begun), Arc::clone(&go));
    let running = run(&consumer, move |record| {
        let is_first = record.offset() == 0;
        beginning.fetch_add(usize::from(is_first), Ordering::SeqCst);
        let (handled, go) = (Arc::clone(&noting), Arc::clone(&going));
        async move {
            if is_first {
                go.notified().await;
            }
            note(&handled, &record);
            Ok(())
        }
    });
    wait_until("both partitions to be running", &consumer, |_| begun.load(Ordering::SeqCst) == 2).await;
    other.subscribe(["u"]).unwrap();
    started(&other).await;
    wait_until("the rebalance of u", &consumer, |c| c.state() == State::Running && c.assignment().len() == 3).await;
    go.notify_waiters();
    wait_until("all of t to be handled", &consumer, |_| total(&handled) >= 100).await;
    closed_after_calls(&consumer).await;
    within_timeout("the run to end", running).await.unwrap().unwrap();
    assert_eq!(begun.load(Ordering::SeqCst), 2, "no handler was restarted");
    for partition in 0..2 {
        assert_eq!(handled.lock().unwrap()[&partition], (0..50).collect::<Vec<_>>(), "partition {partition}");
    }
    assert_eq!(cluster.committed("g.t", "t"), BTreeMap::from([(0, 50), (1, 50)]));
    closed(&other).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn failed_handler_stops_the_run_and_the_next_run_retries_its_record() {
    let cluster = cluster_with(1, 2, 200).await;
    let consumer = consumer(&cluster);
    let handled = Handled::default();
    let noting = Arc::clone(&handled);
    let running = run(&consumer, move |record| {
        let fails = record.partition().partition == 1 && record.offset() == 42;
        if !fails {
            note(&noting, &record);
        }
        async move { if fails { Err("no".to_owned()) } else { Ok(()) } }
    });
    let error = within_timeout("the failure", running).await.unwrap().expect_err("it failed");
    assert_eq!(error.to_string(), "the handler failed at offset 42 of t-1, on attempt 1: no");
    let HandlerError::Failed { records, cause, .. } = error else { panic!("{error}") };
    assert_eq!((records.next_offsets(), cause.to_string()), ([(tp(1), 43)].into(), "no".to_owned()));
    assert_eq!(consumer.position(&tp(1)), Some(42));
    assert_eq!(consumer.paused(), []);
    let noting = Arc::clone(&handled);
    let running = run(&consumer, move |record| {
        note(&noting, &record);
        async { Ok(()) }
    });
    wait_until("the rest", &consumer, |_| total(&handled) >= 200).await;
    closed_after_calls(&consumer).await;
    within_timeout("the run to end", running).await.unwrap().unwrap();
    for offsets in handled.lock().unwrap().values() {
        assert_eq!(offsets, &(0..100).collect::<Vec<_>>(), "no gaps and no duplicates");
    }
    assert_eq!(cluster.committed("g", "t"), BTreeMap::from([(0, 100), (1, 100)]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rebalance_ends_the_old_handlers_before_a_record_of_the_new_assignment_is_handled() {
    let cluster = cluster_with(1, 2, 20).await;
    let first = consumer(&cluster);
    let (at_work, ended) = (Arc::new(AtomicUsize::new(0)), Arc::new(Notify::new()));
    struct AtWork(Arc<AtomicUsize>);
    impl Drop for AtWork {
        fn drop(&mut self) {
            self.0.fetch_sub(1, Ordering::SeqCst);
        }
    }
    let (counter, notify) = (Arc::clone(&at_work), Arc::clone(&ended));
    let most = Arc::new(AtomicUsize::new(0));
    let highest = Arc::clone(&most);
    let running = run(&first, move |_| {
        let now = counter.fetch_add(1, Ordering::SeqCst) + 1;
        highest.fetch_max(now, Ordering::SeqCst);
        let guard = AtWork(Arc::clone(&counter));
        let notify = Arc::clone(&notify);
        async move {
            let _guard = guard;
            notify.notify_one();
            std::future::pending::<Result<(), String>>().await
        }
    });
    wait_until("both to be running", &first, |_| at_work.load(Ordering::SeqCst) == 2).await;
    let second = consumer(&cluster);
    started(&second).await;
    wait_until("one handler to be running", &first, |c| {
        c.assignment().len() == 1 && at_work.load(Ordering::SeqCst) == 1
    })
    .await;
    assert_eq!(most.load(Ordering::SeqCst), 2, "the old handlers end before the new one starts");
    assert!(cluster.committed("g", "t").is_empty());
    closed(&first).await;
    within_timeout("the run to end", running).await.unwrap().unwrap();
    assert_eq!(at_work.load(Ordering::SeqCst), 0, "no handler may outlive close");
    closed(&second).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn slow_handler_exceeds_the_poll_interval_and_rejoins() {
    let cluster = cluster_with(1, 1, 3).await;
    let consumer = consumer_with(&cluster, &[("max_poll_interval_ms", SHORT_TIMEOUT_MS.into())]);
    let tries = Arc::new(AtomicUsize::new(0));
    let counter = Arc::clone(&tries);
    let running = run(&consumer, move |record| {
        let stuck = record.offset() == 0 && counter.fetch_add(1, Ordering::SeqCst) == 0;
        async move {
            if stuck {
                std::future::pending::<()>().await;
            }
            Ok(())
        }
    });
    wait_until("the second try", &consumer, |c| tries.load(Ordering::SeqCst) == 2 && c.position(&tp(0)) == Some(3))
        .await;
    closed_after_calls(&consumer).await;
    within_timeout("the run to end", running).await.unwrap().unwrap();
    assert_eq!(cluster.committed("g", "t")[&0], 3);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn handler_panic_propagates_and_fatal_error_ends_the_run() {
    let cluster = cluster_with(1, 1, 3).await;
    let consumer = consumer(&cluster);
    let running = run(&consumer, |_| async { panic!("a defect of the handler") });
    assert!(within_timeout("the panic", running).await.expect_err("it panicked").is_panic());
    closed(&consumer).await;
    let lost = consumer_with(&cluster, &[("topic", "nowhere".into()), ("topic_missing_timeout_ms", 50u64.into())]);
    let running = run(&lost, |_| async { Ok(()) });
    let error = within_timeout("the error", running).await.unwrap().expect_err("there is no such topic");
    let HandlerError::Consumer(error) = error else { panic!("{error}") };
    assert_eq!(error.kind(), ErrorKind::UnknownTopic);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn slow_handler_throttles_only_its_partition_and_bounds_memory() {
    let cluster = cluster_with(1, 2, 0).await;
    for partition in 0..2 {
        cluster.produce("t", partition, (0..2_000).map(|i| (i.to_string(), vec![0; 1_000]))).unwrap();
    }
    let small = [("max_buffered_bytes", 200_000u64.into()), ("max_poll_records", 50u64.into())];
    let consumer = consumer_with(&cluster, &small);
    let handled = Handled::default();
    let noting = Arc::clone(&handled);
    let go = Arc::new(Notify::new());
    let gate = Arc::clone(&go);
    let running = run(&consumer, move |record| {
        let (slow, gate) = (record.partition().partition == 0 && record.offset() == 0, Arc::clone(&gate));
        note(&noting, &record);
        async move {
            if slow {
                gate.notified().await;
            }
            Ok(())
        }
    });
    wait_until("the other partition to be handled", &consumer, |_| {
        let handled = handled.lock().unwrap();
        handled.contains_key(&0) && handled.get(&1).is_some_and(|o| o.len() == 2_000)
    })
    .await;
    assert_eq!(handled.lock().unwrap()[&0], [0], "later records wait for the blocked one");
    let statistics = consumer.statistics();
    assert!(statistics.held_bytes < 1_000_000, "{} bytes are held for a throttled worker", statistics.held_bytes);
    go.notify_one();
    wait_until("everything", &consumer, |_| total(&handled) == 4_000).await;
    closed(&consumer).await;
    within_timeout("the run to end", running).await.unwrap().unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dropped_run_rewinds_each_partition_to_its_first_unhandled_record() {
    let cluster = cluster_with(1, 2, 200).await;
    let small = [("enable_auto_commit", true.into()), ("max_poll_records", 20u64.into())];
    let consumer = consumer_with(&cluster, &small);
    let handled = Handled::default();
    let noting = Arc::clone(&handled);
    let handler = Handler::each_record(move |record| {
        let stuck = record.offset() == 3;
        note(&noting, &record);
        async move {
            if stuck {
                std::future::pending::<()>().await;
            }
            Ok::<(), String>(())
        }
    });
    let run = consumer.run_with(RunOptions::default().concurrency(2), handler);
    tokio::select! {
        ended = run => panic!("{ended:?}"),
        () = wait_until("both to be stuck", &consumer, |_| total(&handled) == 8) => {}
    }
    assert_eq!((consumer.position(&tp(0)), consumer.position(&tp(1)), consumer.paused()), (Some(3), Some(3), vec![]));
    let mut seen = Seen::default();
    read(&consumer, &mut seen, 194).await;
    for partition in 0..2 {
        assert_eq!(seen.0[&tp(partition)], (3..100).collect::<Vec<_>>());
    }
    closed(&consumer).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn polls_and_a_second_run_are_rejected_while_handlers_run() {
    let cluster = cluster_with(1, 1, 10).await;
    let consumer = consumer(&cluster);
    let running = run(&consumer, |_| std::future::pending());
    wait_until("the run", &consumer, |c| c.driver().begin_poll(None).is_err()).await;
    for error in [
        consumer.poll(Some(Duration::ZERO)).await.map(drop).unwrap_err(),
        consumer.driver().try_next_record(&IteratorState::default()).map(drop).unwrap_err(),
        consumer.driver().try_next_batch(&IteratorState::default()).map(drop).unwrap_err(),
    ] {
        assert_eq!(error.kind(), ErrorKind::InvalidState, "{error}");
    }
    let second = consumer.run(|_| async { Ok::<(), String>(()) }).await.expect_err("one at a time");
    assert!(matches!(second, HandlerError::Consumer(error) if error.kind() == ErrorKind::InvalidState));
    closed(&consumer).await;
    within_timeout("the run to end", running).await.unwrap().unwrap();
    assert!(cluster.committed("g", "t").is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn handler_can_pause_its_own_partition() {
    let cluster = cluster_with(1, 1, 400).await;
    let consumer = consumer_with(&cluster, &[("max_poll_records", 40u64.into())]);
    let handled = Handled::default();
    let (noting, weak) = (Arc::clone(&handled), Arc::downgrade(&consumer));
    let running = run(&consumer, move |record| {
        note(&noting, &record);
        if record.offset() == 50 {
            weak.upgrade().unwrap().pause(&[tp(0)]).unwrap();
        }
        async { Ok(()) }
    });
    wait_until("the dispatched records to be handled", &consumer, |c| {
        c.paused() == [tp(0)] && c.position(&tp(0)) == Some(total(&handled) as u64)
    })
    .await;
    assert!(total(&handled) < 400, "the pause was undone");
    consumer.resume(&[tp(0)]).unwrap();
    wait_until("the rest", &consumer, |_| total(&handled) == 400).await;
    closed(&consumer).await;
    within_timeout("the run to end", running).await.unwrap().unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn hung_handler_does_not_block_close_after_another_failed() {
    let cluster = cluster_with(1, 2, 20).await;
    let consumer = consumer(&cluster);
    let stuck = Arc::new(AtomicUsize::new(0));
    let counter = Arc::clone(&stuck);
    let running = run(&consumer, move |record| {
        let fails = record.partition().partition == 1;
        if !fails {
            counter.fetch_add(1, Ordering::SeqCst);
        }
        let other = Arc::clone(&counter);
        async move {
            if !fails {
                std::future::pending::<()>().await;
            }
            while other.load(Ordering::SeqCst) == 0 {
                tokio::task::yield_now().await;
            }
            Err("no".to_owned())
        }
    });
    wait_until("a handler to hang", &consumer, |_| stuck.load(Ordering::SeqCst) == 1).await;
    closed(&consumer).await;
    let _ = within_timeout("the run to end", running).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn seek_discards_records_already_queued_for_a_handler() {
    let cluster = cluster_with(1, 1, 400).await;
    let consumer = consumer_with(&cluster, &[("auto_commit_interval_ms", 100u64.into())]);
    let handled = Handled::default();
    let (noting, weak) = (Arc::clone(&handled), Arc::downgrade(&consumer));
    let running = run(&consumer, move |record| {
        note(&noting, &record);
        if record.offset() == 10 {
            weak.upgrade().unwrap().seek(&tp(0), 300).unwrap();
        }
        async { Ok(()) }
    });
    wait_until("all records from the seek position", &consumer, |_| total(&handled) == 111).await;
    assert_eq!(handled.lock().unwrap()[&0], (0..=10).chain(300..400).collect::<Vec<_>>());
    within_timeout(
        "the commit to pass the discarded records",
        cluster.wait_for("400", |c| c.committed("g", "t").get(&0) == Some(&400)),
    )
    .await;
    closed(&consumer).await;
    within_timeout("the run to end", running).await.unwrap().unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn queued_records_are_handled_after_retention_resets_the_position() {
    let cluster = cluster_with(1, 1, 10).await;
    let consumer = consumer_with(&cluster, &[("auto_commit_interval_ms", 100u64.into())]);
    let (handled, gate) = (Handled::default(), Arc::new(Notify::new()));
    let (noting, waiting) = (Arc::clone(&handled), Arc::clone(&gate));
    let running = run(&consumer, move |record| {
        let (noting, waiting) = (Arc::clone(&noting), Arc::clone(&waiting));
        async move {
            note(&noting, &record);
            if record.offset() == 0 {
                waiting.notified().await;
            }
            Ok(())
        }
    });
    wait_until("the first record", &consumer, |_| total(&handled) == 1).await;
    overtake_by_retention(&cluster, &consumer).await;
    gate.notify_one();
    wait_until("the dispatched and the retained records", &consumer, |_| total(&handled) == 30).await;
    assert_eq!(handled.lock().unwrap()[&0], (0..10).chain(40..60).collect::<Vec<_>>());
    within_timeout("the commit", cluster.wait_for("60", |c| c.committed("g", "t").get(&0) == Some(&60))).await;
    closed(&consumer).await;
    within_timeout("the run to end", running).await.unwrap().unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 3)]
async fn close_waits_for_a_running_handler() {
    let cluster = cluster_with(1, 1, 10).await;
    let consumer = consumer(&cluster);
    let (release, waits) = std::sync::mpsc::channel::<()>();
    let (begun, waits) = (Arc::new(Notify::new()), Mutex::new(waits));
    let begins = Arc::clone(&begun);
    let running = run(&consumer, move |_| {
        begins.notify_one();
        // Block without an await point, so that the handler cannot be cancelled.
        let _ = waits.lock().unwrap().recv();
        async { Ok(()) }
    });
    within_timeout("the handler", begun.notified()).await;
    let mut ended = std::pin::pin!(consumer.close(None));
    within_timeout("the rest to end", async {
        while consumer.state() != State::Closed {
            let changed = consumer.driver().changed();
            assert!(futures_util::poll!(&mut ended).is_pending());
            let _ = tokio::time::timeout(Duration::from_millis(10), changed).await;
        }
    })
    .await;
    assert!(futures_util::poll!(&mut ended).is_pending(), "the handler still works");
    drop(release);
    within_timeout("close", ended).await;
    within_timeout("the run to end", running).await.unwrap().unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commit_all_covers_only_handled_records() {
    let cluster = cluster_with(1, 1, 100).await;
    let consumer = consumer_with(&cluster, &[("auto_commit_interval_ms", 3_600_000u64.into())]);
    for last in [0, 7] {
        let gate = Arc::new(Notify::new());
        let waiting = Arc::clone(&gate);
        let running = run(&consumer, move |record| {
            let waiting = Arc::clone(&waiting);
            async move {
                if record.offset() < last {
                    return Ok(());
                }
                waiting.notified().await;
                Err("injected failure".to_owned())
            }
        });
        let handed = |c: &Consumer| c.position(&tp(0)) == Some(last + 1);
        wait_until("the failing call", &consumer, handed).await;
        if last == 0 {
            consumer.commit(&polled(&consumer), Some(TIMEOUT)).await.unwrap();
        }
        gate.notify_one();
        within_timeout("the run to end", running).await.unwrap().expect_err("a handler failed");
        consumer.commit(&polled(&consumer), Some(TIMEOUT)).await.unwrap();
        assert_eq!(cluster.committed("g", "t").get(&0), (last > 0).then_some(&last), "{last} records were handled");
    }
    closed(&consumer).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn seeks_during_a_run_do_not_block_commits() {
    let cluster = cluster_with(1, 1, 100).await;
    let consumer = consumer_with(&cluster, &[("auto_commit_interval_ms", 20u64.into())]);
    let running = run(&consumer, |_| async { Ok(()) });
    let mut end = 100;
    let committed = |end| cluster.wait_for("the end", move |c| c.committed("g", "t").get(&0) == Some(&end));
    within_timeout("the first commit", committed(end)).await;
    for _ in 0..30 {
        consumer.seek(&tp(0), end - 10).unwrap();
        // Alternate between seeking again immediately and after the records are dispatched.
        if end % 2 == 0 {
            wait_until("the records to be dispatched", &consumer, |c| c.position(&tp(0)) == Some(end)).await;
        }
        consumer.seek(&tp(0), end).unwrap();
        cluster.fill("t", 5, 10).unwrap();
        end += 5;
        within_timeout("a commit of the end", committed(end)).await;
    }
    closed(&consumer).await;
    within_timeout("the run to end", running).await.unwrap().unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn seek_survives_a_handler_failure_or_a_dropped_run() {
    for (fails, seeks) in [(true, vec![300]), (true, vec![5, 300]), (true, vec![5]), (false, vec![300])] {
        let cluster = cluster_with(1, 1, 400).await;
        let consumer = consumer(&cluster);
        let (at_ten, gate) = (Arc::new(Notify::new()), Arc::new(Notify::new()));
        let (reported, waiting) = (Arc::clone(&at_ten), Arc::clone(&gate));
        let calls = AtomicUsize::new(0);
        let running = run(&consumer, move |_| {
            let (reported, waiting) = (Arc::clone(&reported), Arc::clone(&waiting));
            let call = calls.fetch_add(1, Ordering::Relaxed);
            async move {
                if call < 10 {
                    return Ok(());
                }
                if call == 10 {
                    reported.notify_one();
                    waiting.notified().await;
                }
                Err("injected failure".to_owned())
            }
        });
        within_timeout("the eleventh record", at_ten.notified()).await;
        for seek in &seeks {
            consumer.seek(&tp(0), *seek).unwrap();
        }
        let there = seeks.last().copied();
        if fails {
            gate.notify_one();
            // The eleventh call's failure does not count, because the seek has passed its record.
            let result = within_timeout("the run to end", running).await.unwrap();
            let Err(HandlerError::Failed { records, .. }) = result else { panic!("no handler failed: {result:?}") };
            assert_eq!(records.get(0).map(|record| record.offset()), there);
        } else {
            running.abort();
            let _ = within_timeout("the run to end", running).await;
        }
        assert_eq!(consumer.position(&tp(0)), there, "fails: {fails}, seeks: {seeks:?}");
        let batch = within_timeout("records at the seek position", consumer.poll(None)).await.unwrap();
        assert_eq!(batch.get(0).map(|record| record.offset()), there);
        closed(&consumer).await;
    }
}

#[test]
fn blocking_handlers_on_another_runtime_do_not_delay_heartbeats() {
    let runtime = || tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap();
    let (engine, application) = (runtime(), runtime());
    let cluster = engine.block_on(cluster_with(1, 2, 2));
    let consumer = Arc::new(Consumer::new(
        settings(&cluster, &[("auto_commit_interval_ms", 20u64.into())]),
        Environment::on(engine.handle().clone()),
    ));
    // The two partitions' handlers block both threads of the application's runtime.
    let (blocked, blocks) = std::sync::mpsc::channel();
    let (go, wait) = std::sync::mpsc::channel::<()>();
    let wait = Arc::new(Mutex::new(wait));
    let running = {
        let _entered = application.enter();
        run(&consumer, move |_| {
            let (blocked, wait) = (blocked.clone(), Arc::clone(&wait));
            async move {
                blocked.send(()).unwrap();
                let _ = wait.lock().unwrap().recv();
                Ok(())
            }
        })
    };
    for _ in 0..2 {
        blocks.recv_timeout(TIMEOUT).expect("both partitions are handled side by side");
    }
    let before = received(&cluster, "HEARTBEAT");
    let more = |cluster: &Cluster| received(cluster, "HEARTBEAT") > before + 3;
    engine.block_on(within_timeout("heartbeats while handlers block", cluster.wait_for("heartbeats", more)));
    drop(go);
    let handled = |cluster: &Cluster| cluster.committed("g", "t") == BTreeMap::from([(0, 1), (1, 1)]);
    engine.block_on(within_timeout("both to be committed", cluster.wait_for("the commits", handled)));
    engine.block_on(closed(&consumer));
    engine.block_on(within_timeout("the run to end", running)).unwrap().unwrap();
}

#[test]
fn a_run_outside_a_runtime_says_that_it_needs_one() {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let cluster = runtime.block_on(cluster_with(1, 1, 0));
    let consumer = Consumer::new(settings(&cluster, &[]), Environment::on(runtime.handle().clone()));
    let ended = consumer.run(|_| async { Ok::<(), String>(()) }).now_or_never();
    let Some(Err(HandlerError::Consumer(error))) = ended else { panic!("expected a consumer error") };
    assert!(error.kind() == ErrorKind::InvalidState && error.message().contains("needs a tokio runtime"), "{error}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn assignment_event_precedes_handler_calls() {
    let cluster = cluster_with(1, 1, 10).await;
    let consumer = consumer(&cluster);
    let steps = consumer.driver();
    steps.listen();
    let handled = Handled::default();
    let noting = Arc::clone(&handled);
    let running = run(&consumer, move |record| {
        note(&noting, &record);
        async { Ok(()) }
    });
    let event = within_timeout("the assignment", async {
        loop {
            let changed = steps.changed();
            match steps.next_rebalance() {
                Some(event) => break event,
                None => changed.await,
            }
        }
    })
    .await;
    // Simulate a slow assignment callback that seeks.
    wait_until("all to be fetched", &consumer, |c| c.statistics().partitions[&tp(0)].fetched == 10).await;
    consumer.seek(&tp(0), 4).unwrap();
    event.done();
    wait_until("the rest to be handled", &consumer, |_| total(&handled) == 6).await;
    closed(&consumer).await;
    within_timeout("the run to end", running).await.unwrap().unwrap();
    assert_eq!(handled.lock().unwrap()[&0], [4, 5, 6, 7, 8, 9]);
}

#[tokio::test]
async fn the_diagnosis_does_not_wake_the_event_loop_of_a_paused_run() {
    let cluster = cluster_with(1, 1, 5).await;
    let consumer = consumer(&cluster);
    fetched(&cluster, &consumer).await;
    consumer.pause(&[tp(0)]).unwrap();
    let driver = consumer.driver();
    let run = driver.run(&RunOptions::default(), None, false).unwrap();
    run.watch_event_loop();
    let step = async || {
        let changed = driver.changed();
        assert!(run.try_next().unwrap().is_none());
        skip_time(Duration::from_millis(100)).await;
        tokio::time::sleep(Duration::from_millis(1)).await;
        changed.now_or_never().is_some()
    };
    let fall_behind = async {
        while consumer.statistics().bottleneck.as_deref() != Some("paused") {
            step().await;
        }
    };
    tokio::time::timeout(Duration::from_secs(120), fall_behind).await.unwrap();

    let mut wake_ups = 0;
    for _ in 0..40 {
        wake_ups += u32::from(step().await);
    }
    assert!(wake_ups < 10, "{wake_ups} wake-ups");
}
