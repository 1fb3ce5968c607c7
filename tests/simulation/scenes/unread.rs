//! A consumer that leaves topics or partitions unread says so once, and a healthy one says nothing.

use cursus_consumer::{Consumer, Value};
use cursus_embedded::SubscriptionGroups;
use cursus_embedded::WireVersion::{V1, V2};
use cursus_simulation::{Scene, play};
use tokio::time::{Instant, sleep};

use crate::jobs::count;
use crate::lost_tail::{SECOND, config, poll};
use crate::patterns::{create, pattern_job, subscriber};
use crate::warnings::Warnings;

/// Plays a scene for each kind of group whose topics can change, with a consumer that has not subscribed yet.
fn play_services(test: impl AsyncFn(&Scene, Consumer, Warnings) + Copy) {
    let template = ("group_template", "{group}.{topic}");
    for (version, (name, value)) in [(V1, template), (V2, template), (V1, ("group_protocol", "subscription"))] {
        let mut config = config(3, version);
        config.subscription_groups = (value == "subscription").then(SubscriptionGroups::default);
        play(config, async |scene| {
            test(scene, scene.consumer(&[("topic", Value::Unset), (name, value.into())]), Warnings::capture()).await;
        });
    }
}

async fn restart_soon(scene: &Scene) {
    sleep(2 * SECOND).await;
    scene.cluster.restart_broker(0).await.unwrap();
}

#[test]
fn a_pattern_that_matches_nothing_warns_once() {
    play_services(async |scene, consumer, _| {
        create(scene, "orders-eu", 1, 10);
        for pattern in ["orders-*", "^orders"] {
            let warnings = Warnings::capture();
            consumer.subscribe_pattern(pattern).unwrap();
            for seconds in [12, 40] {
                assert!(poll(&consumer, seconds).await.is_empty());
                warnings.assert_one(&[pattern, "regular expression for the whole name"]);
            }
        }
    });
}

#[test]
fn a_pattern_whose_topic_comes_soon_and_is_deleted_later_does_not_warn() {
    play_services(async |scene, consumer, warnings| {
        create(scene, "other.message=topic", 1, 10);
        consumer.subscribe_pattern("t.*").unwrap();
        poll(&consumer, 8).await;
        create(scene, "t", 2, 10);
        assert_eq!(poll(&consumer, 30).await.len(), 10);
        scene.cluster.delete_topic("t").unwrap();
        poll(&consumer, 60).await;
        warnings.assert_none();
    });
}

#[test]
fn a_missing_topic_in_a_list_warns_once_unless_it_comes_soon() {
    play_services(async |scene, consumer, warnings| {
        create(scene, "t", 1, 10);
        consumer.subscribe(["t", "late", "typo"]).unwrap();
        let first = poll(&consumer, 2).await.len();
        create(scene, "late", 1, 10);
        assert_eq!(first + poll(&consumer, 20).await.len(), 20);
        scene.cluster.fail_next("METADATA", 30, "internal_error").unwrap();
        poll(&consumer, 90).await;
        warnings.assert_one(&["topic \"typo\"", "Check its name"]);
        assert!(consumer.health().ready);
    });
}

#[test]
fn a_long_wait_for_a_missing_topic_warns_once() {
    play(config(1, V2), async |scene| {
        let warnings = Warnings::capture();
        poll(&scene.consumer(&[("topic_missing_timeout_ms", 600_000u64.into())]), 40).await;
        warnings.assert_one(&["topic \"t\"", "Check its name"]);
    });
}

#[test]
fn partitions_that_the_group_never_assigns_warn_once() {
    for (version, protocol, topics) in [(V1, "classic", &["t"][..]), (V2, "multi_topic", &["t", "u"])] {
        play(config(3, version), async |scene| {
            let warnings = Warnings::capture();
            create(scene, "t", 2, 0);
            create(scene, "u", 3, 0);
            let [consumer, peer] = [(); 2].map(|()| scene.consumer(&[("group_protocol", protocol.into())]));
            consumer.subscribe(topics).unwrap();
            peer.subscribe(topics).unwrap();
            tokio::join!(poll(&consumer, 25), poll(&peer, 25));
            drop(peer);
            warnings.assert_none();
            scene.cluster.create_topic("t", 4).unwrap();
            poll(&consumer, 45).await;
            warnings.assert_one(&["topic t has 4 partitions", "assigns only the 2"]);
            assert!(consumer.health().ready);
        });
    }
}

#[test]
fn a_classic_group_takes_on_added_partitions_without_a_warning() {
    play(config(3, V2), async |scene| {
        let warnings = Warnings::capture();
        create(scene, "t", 2, 0);
        let [first, second] = [(); 2].map(|()| scene.consumer(&[]));
        // Their metadata refreshes are 5 s apart, and their heartbeats have slowed down again.
        poll(&first, 5).await;
        tokio::join!(poll(&first, 45), poll(&second, 45));
        scene.cluster.create_topic("t", 4).unwrap();
        tokio::join!(poll(&first, 18), poll(&second, 18));
        assert_eq!((first.assignment().len(), second.assignment().len()), (2, 2));
        warnings.assert_none();
    });
}

#[test]
fn a_service_warns_once_of_a_matching_topic_whose_name_is_rejected() {
    play_services(async |scene, consumer, warnings| {
        create(scene, "t", 1, 10);
        create(scene, "t.message=eu", 1, 10);
        consumer.subscribe_pattern("t.*").unwrap();
        assert_eq!(poll(&consumer, 40).await.len(), 10);
        warnings.assert_one(&["t.message=eu", "'='"]);
    });
}

#[test]
fn a_matching_topic_whose_name_is_rejected_makes_a_job_incomplete() {
    // This name is valid, but too long for the name of its group.
    let long = "t".repeat(249);
    for version in [V1, V2] {
        for (topics, records) in
            [(["t.message=eu", "t"], 10), (["t.message=eu", "t.message=us"], 0), ([&long, "t"], 10)]
        {
            play(config(1, version), async |scene| {
                let warnings = Warnings::capture();
                topics.iter().for_each(|topic| create(scene, topic, 1, 10));
                let job = subscriber(scene, &[("stop_at_end", true.into()), ("group_id", "accounting".into())]);
                assert_eq!((count(&job).await, job.reached_end()), (records, false));
                warnings.assert_one(&["incomplete", topics[0]]);
            });
        }
    }
}

#[test]
fn a_job_that_gives_up_on_a_long_replay_is_incomplete() {
    for (limit, seconds) in [(Value::Unset, 60), (90_000u64.into(), 90)] {
        play(config(1, V1), async |scene| {
            let (warnings, started) = (Warnings::capture(), Instant::now());
            scene.cluster.kill_broker(0).await.unwrap();
            let job = subscriber(scene, &[("stop_at_end", true.into()), ("topic_missing_timeout_ms", limit)]);
            assert_eq!((tokio::join!(count(&job), restart_soon(scene)).0, job.reached_end()), (0, false));
            assert!((seconds..seconds + 10).contains(&started.elapsed().as_secs()), "{:?}", started.elapsed());
            assert_eq!(warnings.containing(&format!("waits for {seconds} s")).len(), 1);
            assert_eq!(warnings.containing("the job is incomplete").len(), 1);
            assert!(warnings.containing("no usable broker").is_empty());
        });
    }
}

#[test]
fn a_job_that_loses_a_connection_after_its_join_warns_only_if_it_has_to_wait() {
    for records in [0, 10] {
        play(config(1, V1), async |scene| {
            let warnings = Warnings::capture();
            create(scene, "t", 1, records);
            let (job, lookup) = (pattern_job(scene), scene.cluster.hold("FETCH_OFFSET"));
            let cut = async {
                lookup.reached().await;
                scene.cluster.cut_connections(None).unwrap();
                lookup.release();
            };
            assert_eq!((tokio::join!(count(&job), cut).0 as u64, job.reached_end()), (records, true));
            match records {
                0 => warnings.assert_one(&["lost a connection", "60 s"]),
                _ => warnings.assert_none(),
            }
        });
    }
}

#[test]
fn a_consumer_that_starts_before_its_broker_names_the_missing_topic() {
    for (version, brokers) in [(V1, 1), (V2, 1), (V2, 3)] {
        for limit in [Value::Unset, 90_000u64.into()] {
            play(config(brokers, version), async |scene| {
                let warnings = Warnings::capture();
                for broker in 0..brokers {
                    scene.cluster.kill_broker(broker).await.unwrap();
                }
                let consumer = scene.consumer(&[("topic_missing_timeout_ms", limit)]);
                poll(&consumer, 2).await;
                // The third broker keeps refusing connections.
                for broker in 0..brokers.min(2) {
                    scene.cluster.restart_broker(broker).await.unwrap();
                }
                poll(&consumer, 30).await;
                warnings.assert_one(&["topic \"t\" as missing"]);
            });
        }
    }
}

#[test]
fn a_missing_topic_does_not_hide_an_unreachable_coordinator() {
    play(config(3, V2), async |scene| {
        let warnings = Warnings::capture();
        create(scene, "t", 1, 10);
        scene.cluster.move_coordinator("g.t", 1).unwrap();
        let consumer = subscriber(scene, &[("topic_missing_timeout_ms", 600_000u64.into())]);
        consumer.subscribe(["t", "typo"]).unwrap();
        scene.cut_off(0, 1);
        poll(&consumer, 40).await;
        assert_eq!(warnings.containing("no usable broker").len(), 1);
    });
}

#[test]
fn a_missing_topic_does_not_hide_an_unavailable_coordinator() {
    for (setting, value) in [("metadata_refresh_ms", 1_000u64), ("topic_missing_timeout_ms", 600_000)] {
        play(config(3, V2), async |scene| {
            let warnings = Warnings::capture();
            create(scene, "t", 1, 10);
            let consumer = subscriber(scene, &[(setting, value.into()), ("mode", "polling".into())]);
            consumer.subscribe(["t", "typo"]).unwrap();
            assert_eq!(poll(&consumer, 20).await.len(), 10);
            for command in ["HEARTBEAT", "JOIN_GROUP", "SYNC_GROUP", "FETCH_OFFSET", "LIST_OFFSETS", "CONSUME"] {
                scene.cluster.fail_next(command, 10_000, "coordinator_not_available").unwrap();
            }
            poll(&consumer, 15).await;
            assert_eq!(warnings.containing("no usable broker").len(), 1, "{setting}");
        });
    }
}

#[test]
fn a_missing_topic_and_a_briefly_unavailable_coordinator_are_no_outage() {
    for topics in [&["typo"][..], &["t", "typo"]] {
        for (command, after_seconds) in [("FIND_COORDINATOR", 0), ("JOIN_GROUP", 0), ("JOIN_GROUP", 20)] {
            play_services(async |scene, consumer, warnings| {
                create(scene, "t", 1, 10);
                consumer.subscribe(topics.iter().copied()).unwrap();
                poll(&consumer, after_seconds).await;
                scene.cluster.fail_next(command, 1, "coordinator_not_available").unwrap();
                poll(&consumer, 40).await;
                warnings.assert_one(&["topic \"typo\""]);
            });
        }
    }
}
