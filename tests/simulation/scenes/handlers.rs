//! Handlers, batches and stops, whose timing is exact on the simulated clock.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use cursus_consumer::driver::{Action, Run, RunEvent, Worker};
use cursus_consumer::{Batching, Commit, Consumer, ErrorKind, Handler, Ordering, RunOptions, State};
use cursus_embedded::{Options, SubscriptionGroups};
use cursus_simulation::{Scene, play, run_handlers};
use tokio::time::{Instant, sleep, timeout};

const SECOND: Duration = Duration::from_secs(1);

/// Creates the topic. A record's key is its offset modulo `keys`.
fn fill(scene: &Scene, partitions: u32, records: u64, keys: u64) {
    scene.cluster.create_topic("t", partitions).unwrap();
    for partition in 0..partitions {
        scene.cluster.produce("t", partition, (0..records).map(|i| ((i % keys).to_string(), "v"))).unwrap();
    }
}

fn committed(scene: &Scene) -> Vec<u64> {
    scene.cluster.committed("g", "t").into_values().collect()
}

fn cooperative() -> Options {
    Options { cooperative_groups: true, ..Options::default() }
}

fn by_key() -> RunOptions {
    RunOptions::default().ordering(Ordering::Key)
}

type Finished = Arc<Mutex<Vec<(u32, u64)>>>;

/// Runs a handler that takes the given number of milliseconds for each offset.
fn spawn(consumer: &Consumer, options: RunOptions, finished: &Finished, millis: fn(u64) -> u64) {
    let (consumer, finished) = (consumer.clone(), finished.clone());
    let handler = Handler::each_record(move |record| {
        let finished = finished.clone();
        async move {
            sleep(Duration::from_millis(millis(record.offset()))).await;
            finished.lock().unwrap().push((record.partition().partition, record.offset()));
            Ok::<_, &str>(())
        }
    });
    tokio::spawn(async move { consumer.run_with(options, handler).await });
}

pub(crate) async fn next_worker(consumer: &Consumer, run: &Run) -> Worker {
    loop {
        let changed = consumer.driver().changed();
        match run.try_next().unwrap() {
            Some(RunEvent::Start(worker)) => return worker,
            Some(event) => assert!(matches!(event, RunEvent::Cancel(_))),
            None => changed.await,
        }
    }
}

#[test]
fn seeded_handlers_keep_their_order_and_lose_nothing() {
    let counts: BTreeMap<_, _> =
        (0..100).flat_map(|seed| run_handlers(seed).unwrap_or_else(|error| panic!("seed {seed}: {error}"))).collect();
    assert_eq!(counts.len(), 22, "some kinds of event never occurred: {counts:?}");
}

#[test]
fn a_stuck_key_blocks_commits_and_causes_backpressure() {
    play(Options::default(), async |scene| {
        fill(scene, 1, 1_000, 10);
        let (consumer, finished) = (scene.consumer(&[]), Finished::default());
        spawn(&consumer, by_key().max_pending(80), &finished, |offset| if offset == 3 { 60_000 } else { 1 });
        sleep(30 * SECOND).await;
        assert_eq!(consumer.position(&consumer.assignment()[0]), Some(13), "the stuck key's next record is queued");
        let end = finished.lock().unwrap().iter().map(|(_, offset)| offset + 1).max().unwrap();
        assert!((70..=80).contains(&end));
        assert_eq!(finished.lock().unwrap().len(), (0..end).filter(|offset| offset % 10 != 3).count());
        consumer.commit(Commit::Offsets(&[(consumer.assignment()[0].clone(), end)].into()), None).await.unwrap();
        assert_eq!(committed(scene), [3]);
        sleep(60 * SECOND).await;
        assert_eq!((finished.lock().unwrap().len(), committed(scene)), (1_000, vec![1_000]));
    });
}

#[test]
fn stops_and_cooperative_revocations_repeat_no_record() {
    play(cooperative(), async |scene| {
        fill(scene, 2, 3_000, 20);
        let finished = Finished::default();
        let members = [(); 2].map(|()| scene.consumer(&[("group_protocol", "cooperative".into())]));
        for member in &members {
            spawn(member, by_key().max_pending(200), &finished, |offset| if offset % 20 == 0 { 200 } else { 20 });
            sleep(8 * SECOND).await;
        }
        assert_eq!(members[0].assignment().len(), 1);
        assert!(finished.lock().unwrap().len() < 5_000);
        members[0].stop(None);
        sleep(90 * SECOND).await;
        assert_eq!((finished.lock().unwrap().len(), committed(scene)), (6_000, vec![3_000, 3_000]));
    });
}

#[test]
fn a_stop_waits_for_a_retry_only_if_it_is_due_soon_and_lets_finished_records_be_committed() {
    // The failing offset, its failures, the backoff in seconds, then the committed offset and whether the stop waits.
    let cases = [(5, 1, 2, 100, true), (5, 9, 1, 100, true), (5, 1, 60, 5, false), (99, 1, 2, 99, false)];
    for (failing, failures, backoff, expected, waits) in cases {
        play(Options::default(), async |scene| {
            fill(scene, 1, 100, 100);
            let (consumer, calls) = (scene.consumer(&[]), Arc::new(Mutex::new(Vec::new())));
            let seen = calls.clone();
            let handler = Handler::each_record(move |record| {
                let mut calls = seen.lock().unwrap();
                calls.push(record.offset());
                let fails = record.offset() == failing && calls.iter().filter(|it| **it == failing).count() <= failures;
                std::future::ready(if fails { Err("failed") } else { Ok(()) })
            });
            let options = by_key().max_retries(2).retry_backoff(backoff * SECOND);
            let stop = async {
                while calls.lock().unwrap().len() < 100 {
                    sleep(Duration::from_millis(1)).await;
                }
                consumer.stop(None);
                Instant::now()
            };
            let handler = handler.on_failure(|_, _| std::future::ready(Ok(())));
            let (result, began) = tokio::join!(consumer.run_with(options, handler), stop);
            result.unwrap();
            assert_eq!(
                (committed(scene), began.elapsed() > SECOND / 2),
                (vec![expected], waits),
                "{failing} {backoff}"
            );
        });
    }
}

#[test]
fn a_stop_runs_the_retry_of_a_batch_that_surrounds_finished_ones() {
    play(Options::default(), async |scene| {
        fill(scene, 1, 99, 14);
        let consumer = scene.consumer(&[]);
        let (options, batching) =
            (by_key().concurrency(2).max_retries(1).retry_backoff(2 * SECOND), Batching::new(99, SECOND));
        let run = consumer.driver().run(&options, Some(batching.unwrap()), false).unwrap();
        let mut workers = [next_worker(&consumer, &run).await, next_worker(&consumer, &run).await];
        // Offsets 0 and 98 have the same key, so the first batch has both.
        assert_eq!(workers.each_mut().map(Worker::begin), [Action::Handle; 2]);
        assert_eq!((workers[1].finish(true), workers[0].finish(false)), (Action::Exit, Action::Exit));
        consumer.stop(None);
        let mut retry = next_worker(&consumer, &run).await;
        assert_eq!((retry.begin(), retry.attempt(), retry.finish(true)), (Action::Handle, 2, Action::Exit));
        sleep(SECOND).await;
        assert_eq!(committed(scene), [99]);
    });
}

#[test]
fn a_stop_skips_the_retry_of_a_timed_out_call_and_one_that_a_shorter_stop_has_no_time_for() {
    for timed_out in [true, false] {
        play(Options::default(), async |scene| {
            fill(scene, 1, 2, 2);
            let consumer = scene.consumer(&[]);
            let options = by_key().max_retries(1).retry_backoff(4 * SECOND).handler_timeout(SECOND);
            let run = consumer.driver().run(&options, None, false).unwrap();
            let mut workers = [next_worker(&consumer, &run).await, next_worker(&consumer, &run).await];
            assert_eq!(
                (workers.each_mut().map(Worker::begin), workers[1].finish(true)),
                ([Action::Handle; 2], Action::Exit)
            );
            if timed_out {
                workers[0].cancellation().cancelled().await;
            }
            workers[0].finish(false);
            consumer.stop(None);
            if !timed_out {
                sleep(SECOND / 10).await;
                consumer.stop(Some(2 * SECOND));
            }
            sleep(SECOND / 2).await;
            assert_eq!(consumer.state(), State::Closed, "{timed_out}");
        });
    }
}

#[test]
fn a_stop_does_not_retry_a_record_that_no_other_depends_on() {
    play(Options::default(), async |scene| {
        fill(scene, 1, 2, 1);
        let consumer = scene.consumer(&[]);
        let options = RunOptions::default().max_retries(9).retry_backoff(Duration::ZERO);
        let run = consumer.driver().run(&options, None, false).unwrap();
        let mut worker = next_worker(&consumer, &run).await;
        worker.begin();
        consumer.stop(None);
        assert_eq!(worker.finish(false), Action::Exit);
    });
}

#[test]
fn a_retry_waits_for_its_backoff_without_occupying_a_slot() {
    play(Options::default(), async |scene| {
        fill(scene, 1, 4, 2);
        let consumer = scene.consumer(&[]);
        let run =
            consumer.driver().run(&by_key().concurrency(1).max_retries(2).retry_backoff(SECOND), None, true).unwrap();
        let mut worker = next_worker(&consumer, &run).await;
        assert_eq!((worker.finish(false), worker.record().offset()), (Action::Handle, 1));
        assert_eq!(
            (worker.finish(true), worker.record().offset(), worker.finish(true)),
            (Action::Handle, 3, Action::Exit)
        );
        for (attempt, next) in [(2, Action::Exit), (3, Action::Report)] {
            let (began, longest) = (Instant::now(), SECOND * (attempt - 1));
            worker = next_worker(&consumer, &run).await;
            assert!((longest / 2..=longest).contains(&began.elapsed()));
            assert_eq!((worker.record().offset(), worker.attempt(), worker.finish(false)), (0, attempt, next));
        }
        sleep(10 * SECOND).await;
        assert!(committed(scene).is_empty(), "the failure callback has not returned");
        assert_eq!((worker.finish(true), worker.record().offset()), (Action::Handle, 2));
        sleep(10 * SECOND).await;
        assert_eq!(committed(scene), [2]);
    });
}

#[test]
fn a_call_that_ignores_its_timeout_is_abandoned_and_never_counts() {
    play(Options::default(), async |scene| {
        fill(scene, 1, 4, 1);
        let consumer = scene.consumer(&[]);
        let run = consumer.driver().run(&by_key().concurrency(1).handler_timeout(3 * SECOND), None, false).unwrap();
        let (mut stuck, began) = (next_worker(&consumer, &run).await, Instant::now());
        stuck.begin();
        let failed = next_worker(&consumer, &run).await;
        assert_eq!((began.elapsed(), stuck.is_cancelled(), stuck.finish(true)), (4 * SECOND, true, Action::Exit));
        assert_eq!((failed.action(), failed.timeout_error().unwrap().kind()), (Action::Fail, ErrorKind::TimedOut));
        drop(failed);
        assert_eq!(run.try_next().unwrap_err().kind(), ErrorKind::HandlerFailed);
        assert_eq!(consumer.poll(None).await.unwrap().get(0).unwrap().offset(), 0);
    });
}

#[test]
fn a_timeout_warns_if_it_is_too_close_to_the_poll_interval_for_a_hung_call_to_spend_an_attempt() {
    for (milliseconds, is_too_close) in [(298_000, false), (298_900, false), (299_000, true), (299_500, true)] {
        play(Options::default(), async |scene| {
            let warnings = crate::warnings::Warnings::capture();
            fill(scene, 1, 1, 1);
            let consumer = scene.consumer(&[]);
            let options = RunOptions::default().handler_timeout(Duration::from_millis(milliseconds));
            let run = consumer.driver().run(&options, None, false).unwrap();
            if is_too_close {
                return warnings.assert_one(&["too close", "lower it to 298s"]);
            }
            warnings.assert_none();
            let mut hung = next_worker(&consumer, &run).await;
            hung.begin();
            assert_eq!(next_worker(&consumer, &run).await.action(), Action::Fail);
        });
    }
}

#[test]
fn a_pause_or_commit_is_exact_for_a_fast_handler() {
    play(Options::default(), async |scene| {
        fill(scene, 1, 400, 1);
        let consumer = scene.consumer(&[]);
        let run = consumer.driver().run(&RunOptions::default(), None, false).unwrap();
        let mut worker = next_worker(&consumer, &run).await;
        sleep(SECOND).await;
        (1..=50)
            .for_each(|offset| assert_eq!((worker.finish(true), worker.record().offset()), (Action::Handle, offset)));
        consumer.pause(&consumer.assignment()).unwrap();
        consumer.commit(Commit::All, None).await.unwrap();
        assert_eq!((committed(scene), worker.finish(true)), (vec![50], Action::Exit));
        consumer.resume(&consumer.assignment()).unwrap();
        assert_eq!(next_worker(&consumer, &run).await.record().offset(), 51);
    });
}

#[test]
fn a_seek_pause_or_close_is_exact_for_a_fast_loop() {
    play(Options::default(), async |scene| {
        fill(scene, 1, 400, 1);
        let consumer = scene.consumer(&[]);
        let mut records = consumer.records();
        let mut read = async |offsets: std::ops::Range<u64>| {
            for offset in offsets {
                let record = records.next().await.unwrap().unwrap();
                assert_eq!(record.offset(), offset);
                if offset < 119 {
                    consumer.ack(&record).unwrap();
                }
            }
        };
        read(0..10).await;
        let all = consumer.assignment();
        assert_eq!(consumer.position(&all[0]), Some(10));
        read(10..20).await;
        consumer.seek(&all[0], 100).unwrap();
        read(100..110).await;
        consumer.pause(&all).unwrap();
        timeout(SECOND, read(110..111)).await.unwrap_err();
        consumer.resume(&all).unwrap();
        read(110..120).await;
        consumer.close(None).await;
        assert_eq!(committed(scene), [119], "the last record was still in progress");
    });
}

#[test]
fn a_batch_is_delivered_when_it_is_full_or_due() {
    play(Options::default(), async |scene| {
        fill(scene, 2, 350, 1);
        let mut batches =
            scene.consumer(&[("commit_mode", "auto".into())]).batches_of(Batching::new(600, 20 * SECOND).unwrap());
        for expected in [(600, 0), (100, 20)] {
            let began = Instant::now();
            assert_eq!((batches.next().await.unwrap().unwrap().len(), began.elapsed().as_secs()), expected);
        }
    });
}

#[test]
fn a_stop_waits_for_the_current_record_of_a_loop_until_its_deadline() {
    for (mode, seconds, expected) in [("auto", 5, 2), ("ack", 5, 2), ("auto", 20, 1)] {
        play(Options::default(), async |scene| {
            fill(scene, 1, 10, 1);
            let consumer = scene.consumer(&[("commit_mode", mode.into())]);
            let mut records = consumer.records();
            while let Some(record) = records.next().await.unwrap() {
                if record.offset() == 1 {
                    consumer.stop(None);
                }
                let (consumer, work) = (consumer.clone(), sleep(seconds * SECOND));
                match mode {
                    "ack" => drop(tokio::spawn(async move { (work.await, consumer.ack(&record)) })),
                    _ => work.await,
                }
            }
            assert_eq!((consumer.state(), committed(scene), scene.members("g")), (State::Closed, vec![expected], 0));
        });
    }
}

#[test]
fn a_run_that_starts_after_a_stop_ends_normally() {
    play(Options::default(), async |scene| {
        fill(scene, 1, 10, 1);
        let consumer = scene.consumer(&[]);
        consumer.stop(None);
        for _ in 0..2 {
            consumer.run(|_| async { Err("no record is expected") }).await.unwrap();
            assert_eq!(consumer.state(), State::Closed);
        }
    });
}

#[test]
fn a_worker_that_waits_for_its_turn_neither_times_out_nor_starts_after_a_stop() {
    play(Options::default(), async |scene| {
        fill(scene, 1, 4, 4);
        let consumer = scene.consumer(&[]);
        let run = consumer.driver().run(&by_key().concurrency(1).handler_timeout(SECOND), None, true).unwrap();
        let mut worker = next_worker(&consumer, &run).await;
        for offset in 0..2 {
            sleep(5 * SECOND).await;
            assert_eq!((worker.begin(), worker.record().offset(), worker.attempt()), (Action::Handle, offset, 1));
            worker.finish(true);
            worker.suspend();
        }
        consumer.stop(None);
        assert_eq!(worker.begin(), Action::Exit);
    });
}

#[test]
fn a_seek_backwards_keeps_the_unfinished_records_of_other_keys() {
    play(Options::default(), async |scene| {
        fill(scene, 1, 4, 4);
        let consumer = scene.consumer(&[]);
        let run = consumer.driver().run(&by_key(), None, true).unwrap();
        let (mut slow, mut seeking) = (next_worker(&consumer, &run).await, next_worker(&consumer, &run).await);
        consumer.seek(seeking.record().partition(), 1).unwrap();
        assert_eq!((seeking.finish(false), slow.finish(true)), (Action::Exit, Action::Exit));
        assert_eq!(next_worker(&consumer, &run).await.record().offset(), 0);
    });
}

#[test]
fn a_call_that_returns_after_the_last_revocation_callback_is_not_committed() {
    play(cooperative(), async |scene| {
        fill(scene, 1, 4, 4);
        let consumer = scene.consumer(&[("group_protocol", "cooperative".into())]);
        let run = consumer.driver().run(&by_key(), None, false).unwrap();
        let mut worker = next_worker(&consumer, &run).await;
        worker.finish(true);
        consumer.driver().listen();
        assert!(consumer.driver().revoke_before_close(None));
        consumer.driver().next_rebalance().unwrap().done();
        assert_eq!((worker.finish(true), worker.is_cancelled()), (Action::Exit, true));
        consumer.close(None).await;
        assert_eq!(committed(scene), [1]);
    });
}

#[test]
fn a_stuck_call_causes_one_rebalance_per_poll_interval() {
    play(Options::default(), async |scene| {
        fill(scene, 1, 4, 4);
        let consumer = scene.consumer(&[("max_poll_interval_ms", 4_000u64.into())]);
        let run = consumer.driver().run(&by_key(), None, false).unwrap();
        let stuck = next_worker(&consumer, &run).await;
        sleep(7 * SECOND).await;
        assert_eq!((stuck.is_cancelled(), consumer.statistics().rebalances, consumer.health().live), (true, 1, false));
    });
}

#[test]
fn rejected_commits_end_readiness_until_one_succeeds() {
    play(Options::default(), async |scene| {
        fill(scene, 1, 4, 4);
        scene.cluster.fail_next("BATCH_COMMIT", 1_000, "disk_full").unwrap();
        let consumer = scene.consumer(&[]);
        spawn(&consumer, by_key(), &Finished::default(), |_| 1);
        sleep(18 * SECOND).await;
        assert!(consumer.health().reason.unwrap().contains("disk_full"));
        scene.cluster.clear_faults();
        sleep(6 * SECOND).await;
        assert_eq!((consumer.health().ready, committed(scene)), (true, vec![4]));
    });
}

#[test]
fn a_drain_ends_within_the_revocation_timeout_of_a_subscription_group() {
    let groups = SubscriptionGroups { revocation_timeout: 8 * SECOND, ..SubscriptionGroups::default() };
    play(Options { subscription_groups: Some(groups), ..crate::wire_v1() }, async |scene| {
        fill(scene, 2, 2_000, 2);
        let settings = [("revocation_timeout_ms", 600_000u64.into()), ("heartbeat_interval_ms", 100u64.into())];
        let (first, second) = (scene.consumer(&settings), scene.consumer(&settings));
        first.subscribe(["t"]).unwrap();
        second.subscribe(["t"]).unwrap();
        // The slow key falls so far behind that a complete drain would take minutes.
        let (begun, cancelled) = (Arc::new(Mutex::new(Vec::new())), Finished::default());
        let (noting, running, consumer) = (begun.clone(), cancelled.clone(), first.clone());
        let handler = Handler::each_record(move |record| {
            let (name, running) = ((record.partition().partition, record.offset()), running.clone());
            noting.lock().unwrap().push((name.0, Instant::now()));
            running.lock().unwrap().push(name);
            async move {
                sleep(Duration::from_millis(if name.1 % 2 == 0 { 300 } else { 1 })).await;
                running.lock().unwrap().retain(|other| *other != name);
                Ok::<_, &str>(())
            }
        });
        tokio::spawn(async move { consumer.run_with(by_key(), handler).await });
        sleep(5 * SECOND).await;
        let joined = Instant::now();
        second.start(None).await.unwrap();
        sleep(10 * SECOND).await;

        let moved = second.assignment()[0].partition;
        let last = begun.lock().unwrap().iter().rfind(|(partition, _)| *partition == moved).unwrap().1 - joined;
        assert!((3 * SECOND..4 * SECOND).contains(&last), "the drain has half of the coordinator's time: {last:?}");
        assert!(cancelled.lock().unwrap().iter().all(|(partition, _)| *partition != moved), "a call was cancelled");
        assert_eq!(first.assignment().len(), 1);
    });
}
