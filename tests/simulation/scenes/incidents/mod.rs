//! The application's own incidents, with the options of the example services.

mod assumed_outages;
mod combinations;
mod costs;
mod isolation;
mod neighbours;
mod waiting;

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use cursus_consumer::driver::{Action, RunEvent};
use cursus_consumer::{
    Batch, Batching, Consumer, ErrorKind, Failure, Handler, HandlerError, Ordering, Record, RunOptions,
};
use cursus_embedded::Options;
use cursus_simulation::{Scene, play, run_incidents};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

const SECOND: Duration = Duration::from_secs(1);

/// Plays a scene with this many records in each partition. Their keys repeat after 100.
fn with_records(partitions: u32, records: u64, test: impl AsyncFnOnce(&Scene)) {
    let config = Options { cooperative_groups: true, ..Options::default() };
    play(config, async |scene| {
        scene.cluster.create_topic("t", partitions).unwrap();
        scene.cluster.create_topic("dead", 1).unwrap();
        for partition in 0..partitions {
            scene.cluster.produce("t", partition, (0..records).map(|i| ((i % 100).to_string(), "v"))).unwrap();
        }
        test(scene).await;
    });
}

fn by_key() -> RunOptions {
    RunOptions::default().ordering(Ordering::Key).concurrency(64).dead_letter_topic("dead")
}

fn unbudgeted() -> RunOptions {
    by_key().max_consecutive_failures(10)
}

fn options() -> RunOptions {
    by_key().max_failures_per_minute(10)
}

fn letters_and_committed(scene: &Scene) -> (u64, u64) {
    (scene.cluster.end_offsets("dead")[&0], scene.cluster.committed("g", "t").values().sum())
}

struct Service {
    consumer: Consumer,
    run: JoinHandle<Result<(), HandlerError>>,
    calls: Arc<Mutex<Vec<Record>>>,
}

impl Service {
    /// Each call takes a few milliseconds, and has the result that `decide` gives for its offset.
    fn start(
        consumer: Consumer,
        options: RunOptions,
        decide: impl Fn(u64) -> Option<Failure> + Send + Sync + 'static,
    ) -> Self {
        let calls = Arc::new(Mutex::new(Vec::new()));
        let (own, log) = (consumer.clone(), calls.clone());
        let handle = move |record: Record| {
            let (failure, time) = (decide(record.offset()), Duration::from_millis(1 + record.offset() * 7 % 5));
            log.lock().unwrap().push(record);
            async move {
                sleep(time).await;
                failure.map_or(Ok(()), Err)
            }
        };
        Self {
            consumer,
            calls,
            run: tokio::spawn(async move { own.run_with(options, Handler::each_record(handle)).await }),
        }
    }

    fn take_calls(&self) -> Vec<u64> {
        self.calls.lock().unwrap().drain(..).map(|record| record.offset()).collect()
    }
}

/// A database that is down for this long, and a handler that ignores every third record.
fn down_for(time: Duration, failure: Failure) -> impl Fn(u64) -> Option<Failure> + Clone {
    let end = Instant::now() + time;
    move |offset| (offset % 3 != 0 && Instant::now() < end).then(|| failure.clone())
}

#[test]
fn an_outage_is_waited_out_through_a_rebalance() {
    for protocol in ["classic", "cooperative"] {
        for ordering in [Ordering::Partition, Ordering::Key, Ordering::None] {
            with_records(2, 300, async |scene| {
                let settings = [("group_protocol", protocol.into()), ("max_poll_interval_ms", 20_000u64.into())];
                let database = down_for(200 * SECOND, Failure::unavailable("no database"));
                let start =
                    || Service::start(scene.consumer(&settings), options().ordering(ordering), database.clone());
                let first = start();
                sleep(30 * SECOND).await;
                let calls = first.calls.lock().unwrap().clone();
                let has_failed =
                    |partition| calls.iter().any(|it| *it.partition() == partition && it.offset() % 3 != 0);
                first.take_calls();
                sleep(60 * SECOND).await;
                let failed = first.take_calls().iter().filter(|offset| *offset % 3 != 0).count();
                // Fewer than 256 records wait unless ordering is off, and each is retried every 5 to 10 s.
                let expected = match ordering {
                    Ordering::Partition => 12..=24,
                    Ordering::Key => 1_200..=2_400,
                    Ordering::None => 290..=600,
                };
                assert!(expected.contains(&failed), "{ordering:?}: {failed}");
                assert_eq!(first.consumer.assignment().len(), 2);

                let second = start();
                sleep(100 * SECOND).await;
                // If all failed calls have moved with their partition, a new backoff has begun.
                let least = if first.consumer.assignment().into_iter().any(has_failed) { 180.0 } else { 80.0 };
                assert!(first.consumer.statistics().handler_backoff_seconds > Some(least), "{protocol} {ordering:?}");
                for health in [first.consumer.health(), second.consumer.health()] {
                    assert!(health.live && health.reason.unwrap().contains("no database"));
                }
                sleep(30 * SECOND).await;
                assert_eq!(letters_and_committed(scene), (0, 600));
                assert!(first.consumer.health().ready && second.consumer.health().ready);
            });
        }
    }
}

#[test]
fn an_outage_that_is_not_classified_costs_only_the_budget() {
    with_records(1, 600, async |scene| {
        let service = Service::start(scene.consumer(&[]), options(), down_for(100 * SECOND, Failure::new("refused")));
        sleep(50 * SECOND).await;
        assert_eq!(letters_and_committed(scene), (10, 16));
        assert!(service.consumer.health().reason.unwrap().contains("max_failures_per_minute=10"));
        sleep(70 * SECOND).await;
        assert_eq!((letters_and_committed(scene), service.consumer.health().ready), ((20, 600), true));
    });
}

#[test]
fn the_letters_of_a_bad_deploy_are_not_processed_by_the_next() {
    for options in [options(), unbudgeted()] {
        with_records(1, 300, async |scene| {
            for _ in 0..4 {
                let broken = Service::start(scene.consumer(&[]), options.clone(), |_| Some(Failure::new("bug")));
                sleep(10 * SECOND).await;
                broken.consumer.close(None).await;
            }
            let fixed = Service::start(scene.consumer(&[]), options, |_| None);
            sleep(10 * SECOND).await;
            assert_eq!(letters_and_committed(scene), (40, 300));
            assert_eq!(BTreeSet::from_iter(fixed.take_calls()), (40..300).collect());
        });
    }
}

#[test]
fn one_bad_key_repeats_no_good_record_and_does_not_end_the_run() {
    for options in [options(), unbudgeted()] {
        with_records(1, 10_000, async |scene| {
            let service =
                Service::start(scene.consumer(&[]), options, |offset| (offset % 100 == 5).then(|| Failure::new("bad")));
            sleep(700 * SECOND).await;
            assert_eq!((letters_and_committed(scene), service.run.is_finished()), ((100, 10_000), false));
            assert_eq!(service.take_calls().iter().filter(|offset| *offset % 100 != 5).count(), 9_900);
        });
    }
}

#[test]
fn permanent_failures_in_a_row_need_no_restart() {
    with_records(1, 300, async |scene| {
        let service =
            Service::start(scene.consumer(&[]), options(), |offset| (offset < 200).then(|| Failure::permanent("bad")));
        sleep(10 * SECOND).await;
        assert_eq!((letters_and_committed(scene), service.take_calls().len()), ((200, 300), 300));
    });
}

#[test]
fn a_rate_limit_keeps_a_downstream_from_refusing_calls_and_serves_all_partitions() {
    with_records(4, 100, async |scene| {
        let times = Mutex::new(Vec::<Instant>::new());
        let service = Service::start(scene.consumer(&[]), options().max_calls_per_second(20.0), move |_| {
            let mut times = times.lock().unwrap();
            times.retain(|time| time.elapsed() < SECOND);
            times.push(Instant::now());
            (times.len() > 20).then(|| Failure::retry_after(SECOND, "too many requests"))
        });
        sleep(11 * SECOND).await;
        let early = service.take_calls();
        assert!(early.len() >= 200 && early.iter().all(|offset| *offset < 60), "{early:?}");
        sleep(20 * SECOND).await;
        assert_eq!((letters_and_committed(scene), service.consumer.statistics().handler_failures), ((0, 400), 0));
    });
}

#[test]
fn a_retry_keeps_its_delay_and_attempt_through_a_classic_rebalance() {
    with_records(1, 1, async |scene| {
        let consumer = scene.consumer(&[("group_protocol", "classic".into())]);
        let service =
            Service::start(consumer, options().max_retries(1), |_| Some(Failure::retry_after(60 * SECOND, "later")));
        sleep(5 * SECOND).await;
        let visitor = scene.consumer(&[("group_protocol", "classic".into())]);
        visitor.start(None).await.unwrap();
        visitor.close(None).await;
        sleep(50 * SECOND).await;
        assert!(service.consumer.statistics().rebalances > 0);
        assert_eq!(service.take_calls(), [0]);
        sleep(10 * SECOND).await;
        assert_eq!((service.take_calls(), letters_and_committed(scene)), (vec![0], (1, 1)));
    });
}

#[test]
fn a_backoff_ends_when_its_partition_is_paused_and_does_not_delay_a_stop() {
    with_records(1, 10, async |scene| {
        let service = Service::start(scene.consumer(&[]), options(), |_| Some(Failure::unavailable("down")));
        sleep(30 * SECOND).await;
        service.consumer.pause(&service.consumer.assignment()).unwrap();
        sleep(11 * SECOND).await;
        assert!(service.consumer.health().ready);
        service.consumer.resume(&service.consumer.assignment()).unwrap();
        sleep(30 * SECOND).await;
        assert!(!service.consumer.health().ready);
        service.consumer.stop(None);
        tokio::time::timeout(SECOND, service.run).await.unwrap().unwrap().unwrap();
        assert_eq!(letters_and_committed(scene), (0, 0));
    });
}

#[test]
fn frequent_short_outages_do_not_protect_a_slow_bad_record() {
    with_records(1, 2_000, async |scene| {
        let (consumer, refused) = (scene.consumer(&[]), Mutex::new(BTreeSet::new()));
        let handler = Handler::each_record(move |record: Record| {
            let is_refused = record.offset() % 5 == 1 && refused.lock().unwrap().insert(record.offset());
            async move {
                if record.offset() == 0 {
                    sleep(SECOND / 20).await;
                    return Err(Failure::new("bad"));
                }
                if is_refused { Err(Failure::unavailable_for(SECOND / 5, "too many requests")) } else { Ok(()) }
            }
        });
        tokio::spawn(async move { consumer.run_with(options().concurrency(4), handler).await });
        sleep(10 * SECOND).await;
        assert_eq!(letters_and_committed(scene).0, 1);
    });
}

#[test]
fn one_records_delay_does_not_outlast_the_budgets_minute() {
    with_records(1, 2, async |scene| {
        let options = options().max_retries(0).max_failures_per_minute(1);
        Service::start(scene.consumer(&[]), options, |_| Some(Failure::retry_after(3_600 * SECOND, "early")));
        sleep(65 * SECOND).await;
        assert_eq!(letters_and_committed(scene), (2, 2));
    });
}

#[test]
fn retries_that_time_out_continue_the_outage() {
    with_records(1, 5, async |scene| {
        let (consumer, began) = (scene.consumer(&[]), Instant::now());
        let handler = Handler::each_record(move |_| async move {
            if began.elapsed() < 5 * SECOND {
                return Err(Failure::unavailable("refused"));
            }
            tokio::time::sleep_until(began + 100 * SECOND).await;
            Ok(())
        });
        tokio::spawn(async move { consumer.run_with(options().handler_timeout(SECOND), handler).await });
        sleep(120 * SECOND).await;
        assert_eq!(letters_and_committed(scene), (0, 5));
    });
}

#[test]
fn an_outage_in_the_failure_callback_is_waited_out_and_spends_the_budget_once() {
    with_records(1, 2, async |scene| {
        let (consumer, database) = (scene.consumer(&[]), down_for(30 * SECOND, Failure::unavailable("down")));
        let handler = Handler::each_record(|_| async { Err(Failure::new("bad")) })
            .on_failure(move |_, _| std::future::ready(database(1).map_or(Ok(()), |down| Err(down.into()))));
        let own = consumer.clone();
        tokio::spawn(async move { own.run_with(options().max_failures_per_minute(2), handler).await });
        sleep(29 * SECOND).await;
        assert!(consumer.statistics().handler_backoff_seconds > Some(25.0) && letters_and_committed(scene) == (0, 0));
        sleep(15 * SECOND).await;
        assert_eq!(letters_and_committed(scene), (2, 2));
    });
}

#[test]
fn a_batch_that_exceeds_the_budget_is_split_into_single_records() {
    with_records(1, 2_000, async |scene| {
        let handler = Handler::each_batch(Batching::new(500, SECOND).unwrap(), |batch: Batch| async move {
            if batch.iter().any(|record| record.offset() % 1_000 == 20) { Err(Failure::new("bad")) } else { Ok(()) }
        });
        let consumer = scene.consumer(&[]);
        tokio::spawn(async move { consumer.run_with(options().ordering(Ordering::Partition), handler).await });
        sleep(20 * SECOND).await;
        assert_eq!(letters_and_committed(scene), (2, 2_000));
    });
}

#[test]
fn a_job_waits_out_an_outage_but_not_for_its_last_batch_to_fill() {
    with_records(2, 25, async |scene| {
        let database = down_for(30 * SECOND, Failure::unavailable("down"));
        let batching = Batching::new(10, 600 * SECOND).unwrap();
        let handler = Handler::each_batch(batching, move |_| std::future::ready(database(1).map_or(Ok(()), Err)));
        let consumer = scene.consumer(&[("stop_at_end", true.into())]);
        tokio::time::timeout(45 * SECOND, consumer.run_with(options(), handler)).await.unwrap().unwrap();
        assert_eq!(letters_and_committed(scene), (0, 50));
    });
}

#[test]
fn a_driver_that_keeps_no_errors_gets_the_text_of_another_jobs_failure() {
    with_records(1, 2, async |scene| {
        let consumer = scene.consumer(&[]);
        let run =
            consumer.driver().run(&RunOptions::default().ordering(Ordering::Key).max_retries(0), None, true).unwrap();
        sleep(5 * SECOND).await;
        let [mut first, mut second] = [(); 2].map(|()| match run.try_next() {
            Ok(Some(RunEvent::Start(job))) => job,
            other => panic!("{other:?}"),
        });
        assert_eq!([first.begin(), second.begin()], [Action::Handle; 2]);
        assert_eq!(second.fail(Failure::new("second")), Action::Exit);
        assert!(first.fail(Failure::new("first")) == Action::Report && first.timeout_error().is_none());
        assert_eq!((first.finish(true), first.record().offset()), (Action::Report, 1));
        let cause = first.timeout_error().unwrap();
        assert_eq!((cause.kind(), cause.message()), (ErrorKind::HandlerFailed, "second"));
    });
}

#[test]
fn seeded_incidents_leave_each_record_handled_or_with_one_letter() {
    let mut kinds = BTreeSet::new();
    for seed in 0..40 {
        kinds.extend(run_incidents(seed).unwrap_or_else(|violation| panic!("seed {seed}: {violation}")).into_keys());
    }
    assert!(
        ["unavailable", "unavailable key", "unavailable once", "broken", "bad key", "malformed", "dead letter"]
            .iter()
            .all(|kind| kinds.contains(kind))
    );
    assert!(kinds.contains("unavailable partition") && kinds.contains("slow partition"), "{kinds:?}");
    assert!(kinds.contains("bad record during an outage"), "{kinds:?}");
}
