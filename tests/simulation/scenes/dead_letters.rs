//! Dead letters and other handler failures, on the simulated clock.

use std::future::ready;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use cursus_consumer::{
    Batching, Consumer, ErrorKind, Failure, Handler, HandlerError, Ordering, Record, RunOptions, State,
};
use cursus_embedded::{Options, WireVersion};
use cursus_simulation::{Scene, play};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

const SECOND: Duration = Duration::from_secs(1);

fn config(version: WireVersion) -> Options {
    let mut config = Options::default();
    (config.wire_version, config.cooperative_groups) = (version, version == WireVersion::V2);
    config
}

/// Creates the topics. A record's key is its offset.
fn fill(scene: &Scene, partitions: u32, records: u64) {
    scene.cluster.create_topic("t", partitions).unwrap();
    scene.cluster.create_topic("dead", 1).unwrap();
    for partition in 0..partitions {
        scene.cluster.produce("t", partition, (0..records).map(|i| (i.to_string(), &b" \0\xff\n"[..]))).unwrap();
    }
}

fn committed(scene: &Scene) -> Vec<u64> {
    scene.cluster.committed("g", "t").into_values().collect()
}

fn letters(scene: &Scene) -> u64 {
    scene.cluster.end_offsets("dead")[&0]
}

/// Gives up a failed record or batch at once, without a budget.
fn options() -> RunOptions {
    RunOptions::default().dead_letter_topic("dead").max_retries(0).split_on_failure(false).max_consecutive_failures(10)
}

/// Runs a handler that fails at offset 2.
fn spawn(consumer: &Consumer, options: RunOptions) -> JoinHandle<Result<(), HandlerError>> {
    let handle =
        |record: Record| ready(if record.offset() == 2 { Err(Failure::new("bad").with_location("")) } else { Ok(()) });
    let consumer = consumer.clone();
    tokio::spawn(async move { consumer.run_with(options, Handler::each_record(handle)).await })
}

async fn consumer_error(run: JoinHandle<Result<(), HandlerError>>) -> cursus_consumer::Error {
    match run.await.unwrap() {
        Err(HandlerError::Consumer(error)) => error,
        other => panic!("the run ended with {other:?}"),
    }
}

#[test]
fn a_standalone_broker_that_refuses_acks_all_gets_acks_1_and_is_asked_for_its_high_watermark() {
    let mut config = config(WireVersion::V2);
    (config.brokers, config.min_in_sync_replicas) = (1, 2);
    play(config, async |scene| {
        fill(scene, 1, 4);
        let consumer = scene.consumer(&[]);
        consumer.start(None).await.unwrap();
        sleep(SECOND).await;
        let watermark = scene.cluster.hold("LIST_OFFSETS");
        spawn(&consumer, options());
        sleep(8 * SECOND).await;
        assert_eq!((letters(scene), committed(scene)), (1, vec![2]));
        drop(watermark);
        sleep(8 * SECOND).await;
        assert_eq!((letters(scene), committed(scene)), (1, vec![4]));

        let reader = scene.consumer(&[("topic", "dead".into()), ("group_id", "readers".into())]);
        let letter = reader.poll(None).await.unwrap().get(0).unwrap();
        let original = letter.dead_letter().unwrap().original;
        assert_eq!((original.key(), original.value()), (&b"2"[..], &b" \0\xff\n"[..]));
        let metadata: serde_json::Value = serde_json::from_slice(letter.details().metadata.unwrap()).unwrap();
        let released = ["topic", "partition", "offset", "group", "attempts", "cause"].map(|key| &metadata[key]);
        assert_eq!(serde_json::json!(released), serde_json::json!(["t", 0, 2, "g", 1, "bad"]));
    });
}

#[test]
fn a_cluster_that_is_short_of_replicas_is_waited_for_and_the_consumer_is_not_ready() {
    let mut config = config(WireVersion::V2);
    config.min_in_sync_replicas = 3;
    play(config, async |scene| {
        fill(scene, 1, 4);
        let spare = (scene.cluster.coordinator("g") + 1) % 3;
        scene.cluster.kill_broker(spare).await.unwrap();
        let consumer = scene.consumer(&[]);
        spawn(&consumer, options());
        sleep(60 * SECOND).await;
        assert_eq!((letters(scene), committed(scene)), (0, vec![2]));
        let reason = consumer.health().reason.unwrap();
        assert!(reason.contains("dead letters from t-0") && reason.contains("insufficient_in_sync"), "{reason}");
        scene.cluster.restart_broker(spare).await.unwrap();
        sleep(20 * SECOND).await;
        assert_eq!((letters(scene), committed(scene), consumer.health().reason), (1, vec![4], None));
    });
}

/// Selects the bad records by offset.
type IsBad = fn(u64) -> bool;

/// Runs 64 concurrent calls of up to 50 ms, in each ordering, with and without retries. With `fails_fast`, a bad record
/// takes no time. `check` receives the run.
fn play_concurrently(
    is_bad: IsBad,
    fails_fast: bool,
    check: impl AsyncFn(&Scene, JoinHandle<Result<(), HandlerError>>) + Copy,
) {
    for ordering in [Ordering::Partition, Ordering::Key, Ordering::None] {
        for retries in [0, 3] {
            play(config(WireVersion::V2), async |scene| {
                fill(scene, 1, 1_000);
                let handle = move |record: Record| async move {
                    let offset = record.offset();
                    if !(fails_fast && is_bad(offset)) {
                        sleep(Duration::from_millis(1 + offset * 37 % 50)).await;
                    }
                    if is_bad(offset) { Err(Failure::new("bad")) } else { Ok(()) }
                };
                let options = options().ordering(ordering).concurrency(64).max_retries(retries);
                let consumer = scene.consumer(&[]);
                let run = tokio::spawn(async move { consumer.run_with(options, Handler::each_record(handle)).await });
                check(scene, run).await;
            });
        }
    }
}

#[test]
fn scattered_bad_records_are_not_consecutive_failures_although_they_end_together() {
    let rules: [(IsBad, u64); 2] = [(|offset| offset % 50 == 0, 20), (|offset| offset % 3 == 0, 334)];
    for (is_bad, count) in rules {
        for fails_fast in [false, true] {
            play_concurrently(is_bad, fails_fast, async |scene, run| {
                sleep(600 * SECOND).await;
                assert!(!run.is_finished());
                assert_eq!((letters(scene), committed(scene)), (count, vec![1_000]));
            });
        }
    }
}

#[test]
fn a_handler_that_breaks_ends_the_run_at_the_limit_whatever_the_concurrency() {
    let rules: [IsBad; 2] = [|_| true, |offset| offset >= 300];
    for is_bad in rules {
        for fails_fast in [false, true] {
            play_concurrently(is_bad, fails_fast, async |scene, run| {
                sleep(600 * SECOND).await;
                assert!(run.is_finished() && letters(scene) == 10, "{} letters", letters(scene));
                assert!(matches!(run.await.unwrap(), Err(HandlerError::Failed { .. })));
            });
        }
    }
}

#[test]
fn a_missing_permission_is_fatal_before_any_call() {
    for version in WireVersion::ALL {
        for (permissions, writers) in [(&["topic.read", "group"][..], "*"), (&["*"], "bob")] {
            play(config(version), async |scene| {
                fill(scene, 1, 4);
                scene.cluster.set_user("alice", "secret", permissions.iter().copied()).unwrap();
                scene.cluster.restrict_topic("dead", "*", writers).unwrap();
                let consumer = scene.consumer(&[
                    ("principal", "alice".into()),
                    ("auth_token", "secret".into()),
                    ("send_token_unencrypted", true.into()),
                ]);
                let error = consumer_error(spawn(&consumer, options())).await;
                assert!(error.kind() == ErrorKind::Authorization && error.message().contains("\"dead\""), "{error:?}");
                sleep(5 * SECOND).await;
                assert_eq!((consumer.statistics().handler_seconds.count(), consumer.state()), (0, State::Closed));
                assert!(committed(scene).is_empty());
            });
        }
    }
}

#[test]
fn an_access_list_on_a_cluster_without_authentication_is_fatal_before_the_join() {
    for version in WireVersion::ALL {
        play(config(version), async |scene| {
            fill(scene, 1, 4);
            scene.cluster.restrict_topic("dead", "*", "*").unwrap();
            let consumer = scene.consumer(&[]);
            let error = consumer_error(spawn(&consumer, options())).await;
            assert!(
                error.kind() == ErrorKind::Authorization && error.message().contains("auth_policy=acl"),
                "{error:?}"
            );
            assert_eq!(consumer.statistics().handler_seconds.count(), 0);
        });
    }
}

#[test]
fn a_topic_that_becomes_unusable_ends_the_run_and_its_record_is_not_committed() {
    for kind in [ErrorKind::UnknownTopic, ErrorKind::Authorization, ErrorKind::Broker] {
        play(config(WireVersion::V2), async |scene| {
            fill(scene, 1, 2);
            let consumer = scene.consumer(&[]);
            let run = spawn(&consumer, options());
            sleep(5 * SECOND).await;
            match kind {
                ErrorKind::UnknownTopic => scene.cluster.delete_topic("dead").unwrap(),
                ErrorKind::Authorization => scene.cluster.restrict_topic("dead", "*", "bob").unwrap(),
                _ => scene.cluster.fail_next("BATCH", 1, "invalid_acks").unwrap(),
            }
            scene.cluster.produce("t", 0, [("k", "v"); 2]).unwrap();
            assert_eq!(consumer_error(run).await.kind(), kind);
            assert!(consumer.health().reason.unwrap().contains("dead_letter_topic"));
            consumer.close(None).await;
            assert_eq!(committed(scene), [2]);
        });
    }
}

#[test]
fn a_glob_that_includes_the_dead_letter_topic_ends_the_run() {
    play(config(WireVersion::V2), async |scene| {
        fill(scene, 1, 4);
        let settings = cursus_consumer::Settings::builder().brokers(scene.cluster.brokers().join(",")).group_id("g");
        let consumer = scene.consumer_with(settings.topic_glob("*").group_protocol("multi_topic").build().unwrap());
        let error = consumer_error(spawn(&consumer, options())).await;
        assert_eq!((error.kind(), consumer.statistics().handler_seconds.count()), (ErrorKind::InvalidArgument, 0));
    });
}

#[test]
fn a_pending_write_delays_a_close_not_at_all_and_a_revocation_only_for_its_timeout() {
    play(config(WireVersion::V2), async |scene| {
        fill(scene, 2, 4);
        let settings = [("group_protocol", "cooperative".into()), ("revocation_timeout_ms", 5_000u64.into())];
        let (first, second) = (scene.consumer(&settings), scene.consumer(&settings));
        let write = scene.cluster.hold("BATCH");
        let run = spawn(&first, options());
        write.reached().await;
        second.start_nowait().unwrap();
        let began = Instant::now();
        assert_eq!(second.poll(None).await.unwrap().get(0).unwrap().offset(), 2);
        assert!(began.elapsed() < 15 * SECOND, "{:?}", began.elapsed());

        let began = Instant::now();
        first.close(None).await;
        run.await.unwrap().unwrap();
        assert!(began.elapsed() < SECOND);
        assert_eq!(committed(scene), [2, 2]);
    });
}

#[test]
fn every_commit_mode_and_ordering_dead_letters_a_hundred_partitions() {
    for (mode, ordering) in [("auto", Ordering::Partition), ("manual", Ordering::Key), ("ack", Ordering::None)] {
        play(config(WireVersion::V1), async |scene| {
            fill(scene, 100, 5);
            spawn(&scene.consumer(&[("commit_mode", mode.into())]), options().ordering(ordering));
            sleep(30 * SECOND).await;
            assert_eq!((letters(scene), committed(scene)), (100, vec![5; 100]), "{mode}");
        });
    }
}

#[test]
fn a_batch_of_large_records_takes_several_requests() {
    play(config(WireVersion::V1), async |scene| {
        fill(scene, 1, 0);
        scene.cluster.produce("t", 0, (0..9).map(|_| ("k", vec![b'x'; 400_000]))).unwrap();
        let consumer = scene.consumer(&[]);
        let handler = Handler::each_batch(Batching::new(9, 5 * SECOND).unwrap(), |_| ready(Err("bad")));
        tokio::spawn(async move { consumer.run_with(options(), handler).await });
        sleep(20 * SECOND).await;
        let requests = scene.cluster.requests().iter().filter(|request| request.command == "BATCH").count();
        assert_eq!((letters(scene), committed(scene), requests), (9, vec![9], 5));
    });
}

#[test]
fn the_records_that_a_stop_starts_are_not_dead_lettered() {
    play(config(WireVersion::V2), async |scene| {
        fill(scene, 1, 0);
        let keys = (0..300).map(|i| (if i == 299 { "last" } else { "busy" }, "v"));
        scene.cluster.produce("t", 0, keys).unwrap();
        let (consumer, is_pool_open) = (scene.consumer(&[]), Arc::new(Mutex::new(true)));
        let pool = is_pool_open.clone();
        let handler = Handler::each_record(move |_| {
            let is_open = *pool.lock().unwrap();
            async move {
                sleep(SECOND).await;
                if is_open { Ok(()) } else { Err("the pool is closed") }
            }
        });
        consumer.start(None).await.unwrap();
        let stop = async {
            sleep(SECOND * 5 / 2).await;
            consumer.stop(None);
            *is_pool_open.lock().unwrap() = false;
        };
        let (result, ()) = tokio::join!(consumer.run_with(options().ordering(Ordering::Key), handler), stop);
        result.unwrap();
        assert_eq!((letters(scene), committed(scene), consumer.statistics().handler_failures), (0, vec![3], 1));
    });
}

#[test]
fn a_call_that_the_shutdown_breaks_is_redelivered_unless_it_fails_permanently_or_has_no_destination() {
    // The failure and the options, then whether the run ends normally, the letters and the committed offset.
    let cases = [
        (Failure::new("aborted"), options(), (true, 0, 0)),
        (Failure::permanent("malformed"), options(), (true, 8, 8)),
        (Failure::new("aborted"), RunOptions::default(), (false, 0, 0)),
    ];
    for (failure, options, expected) in cases {
        play(config(WireVersion::V2), async |scene| {
            fill(scene, 1, 8);
            let (consumer, result) = (scene.consumer(&[]), Err(failure.clone()));
            let own = consumer.clone();
            let handler = Handler::each_record(move |_| {
                let (stopping, result) = (own.driver().stopping(), result.clone());
                async move {
                    stopping.await;
                    result
                }
            });
            let stop = async {
                while consumer.statistics().handlers_in_flight < 8 {
                    sleep(SECOND / 10).await;
                }
                consumer.stop(None);
            };
            let (result, ()) = tokio::join!(consumer.run_with(options.ordering(Ordering::None), handler), stop);
            let committed = committed(scene).into_iter().sum::<u64>();
            assert_eq!((result.is_ok(), letters(scene), committed), expected, "{failure}");
        });
    }
}

#[test]
fn the_count_of_consecutive_failures_survives_a_rebalance() {
    play(config(WireVersion::V1), async |scene| {
        fill(scene, 1, 2);
        let (consumer, own) = (scene.consumer(&[]), options().max_consecutive_failures(3));
        let fail = Handler::each_record(|_| ready(Err("broken")));
        let rebalance = async {
            sleep(10 * SECOND).await;
            scene.cluster.expire_member("g", &consumer.statistics().member.unwrap()).unwrap();
            sleep(10 * SECOND).await;
            scene.cluster.produce("t", 0, [("k", "v"); 5]).unwrap();
        };
        let (result, ()) = tokio::join!(consumer.run_with(own, fail), rebalance);
        assert!(matches!(result, Err(HandlerError::Failed { records, .. }) if records.get(0).unwrap().offset() == 3));
        assert_eq!(letters(scene), 3);
    });
}
