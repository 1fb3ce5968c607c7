//! A pattern finds every topic, also while the brokers restart, and says when it cannot.

use cursus_consumer::admin::Admin;
use cursus_consumer::{Consumer, Environment, Value};
use cursus_embedded::WireVersion::{V1, V2};
use cursus_simulation::{Scene, play, run_pattern_jobs};
use tokio::time::{Instant, sleep, timeout};

use crate::jobs::count;
use crate::lost_tail::{SECOND, config, poll};
use crate::{restarts::Settings, warnings::Warnings};

/// Returns a consumer of the topics whose names begin with `t`.
pub(crate) fn subscriber(scene: &Scene, settings: Settings<'_>) -> Consumer {
    let usual = [("topic", Value::Unset), ("group_template", "{group}.{topic}".into())];
    let consumer = scene.consumer(&[&usual, settings].concat());
    consumer.subscribe_pattern("t.*").unwrap();
    consumer
}

pub(crate) fn pattern_job(scene: &Scene) -> Consumer {
    subscriber(scene, &[("stop_at_end", true.into())])
}

pub(crate) fn create(scene: &Scene, topic: &str, partitions: u32, records: u64) {
    scene.cluster.create_topic(topic, partitions).unwrap();
    scene.cluster.fill(topic, records, 10).unwrap();
}

/// Returns the command line's client, with its default timeout and this consumer's settings.
pub(crate) fn admin(scene: &Scene, consumer: &Consumer) -> Admin {
    Admin::new(consumer.settings().clone(), Environment::current().with_network(scene.network()), 10 * SECOND)
}

#[test]
fn a_job_reads_the_topics_that_a_replaying_leader_did_not_list() {
    // In the last two, the job starts during a replay that lists another topic first.
    for seed in (0..40).chain([159, 254]) {
        assert_eq!(run_pattern_jobs(seed).err(), None, "`make simulate SEED={seed} ARGS=--pattern-jobs`");
    }
}

#[test]
fn consumers_that_found_no_broker_wait_for_a_topic_although_the_cluster_looks_healthy() {
    play(config(1, V1), async |scene| {
        scene.cluster.kill_broker(0).await.unwrap();
        let (job, service) = (pattern_job(scene), scene.consumer(&[]));
        let recovery = async {
            sleep(3 * SECOND).await;
            scene.cluster.restart_broker(0).await.unwrap();
            sleep(20 * SECOND).await;
            create(scene, "t", 1, 10);
        };
        let (read, served, ()) = tokio::join!(count(&job), poll(&service, 30), recovery);
        assert_eq!((read, job.reached_end(), served.len()), (10, true, 10));
    });
}

#[test]
fn a_job_keeps_listing_after_a_replay_has_deleted_its_only_topic() {
    play(config(1, V1), async |scene| {
        create(scene, "t-deleted", 1, 0);
        scene.cluster.kill_broker(0).await.unwrap();
        let job = subscriber(scene, &[("stop_at_end", true.into()), ("topic_missing_timeout_ms", 1_000u64.into())]);
        let replay = async {
            sleep(3 * SECOND).await;
            scene.cluster.restart_broker(0).await.unwrap();
            let lookup = scene.cluster.hold("METADATA");
            lookup.reached().await;
            scene.cluster.delete_topic("t-deleted").unwrap();
            lookup.release();
            sleep(20 * SECOND).await;
            create(scene, "t", 1, 10);
        };
        // The job is incomplete, because the restart could also explain the missing topic.
        assert_eq!((tokio::join!(count(&job), replay).0, job.reached_end()), (10, false));
    });
}

#[test]
fn a_healthy_cluster_delays_no_job_and_no_typo() {
    for version in [V1, V2] {
        for (topic, records, seconds) in [("t", 10, 0), ("other", 0, 5)] {
            play(config(3, version), async |scene| {
                create(scene, topic, 1, 10);
                let (job, started) = (pattern_job(scene), Instant::now());
                assert_eq!(
                    (count(&job).await, job.reached_end(), started.elapsed().as_secs()),
                    (records, true, seconds)
                );
            });
        }
    }
}

#[test]
fn a_job_ends_although_topics_appear_faster_than_it_reads_them() {
    play(config(3, V1), async |scene| {
        let job = pattern_job(scene);
        let producer = async {
            for number in 0..100 {
                create(scene, &format!("t{number}"), 1, 15);
                sleep(3 * SECOND).await;
            }
        };
        let reader = async {
            let mut records = job.records();
            while let Some(record) = records.next().await.unwrap() {
                sleep(SECOND).await;
                job.ack(&record).unwrap();
            }
        };
        tokio::select! {
            biased;
            () = producer => panic!("the job does not end"),
            () = reader => assert!(job.reached_end()),
        }
    });
}

#[test]
fn a_job_with_a_typo_ends_although_other_topics_keep_appearing() {
    play(config(3, V1), async |scene| {
        let job = pattern_job(scene);
        let producer = async {
            for number in 0..70 {
                create(scene, &format!("other{number}"), 1, 1);
                sleep(SECOND).await;
            }
        };
        tokio::select! {
            biased;
            () = producer => panic!("the job does not end"),
            count = count(&job) => assert_eq!(count, 0),
        }
    });
}

#[test]
fn topics_are_listed_through_a_follower_without_the_admin_permission() {
    for (version, brokers) in [(V1, 3), (V2, 3), (V1, 7)] {
        play(config(brokers, version), async |scene| {
            create(scene, "t", 1, 10);
            scene.cluster.set_user("reader", "secret", ["topic.read", "group"]).unwrap();
            let follower = ("brokers", scene.cluster.brokers()[1].as_str().into());
            let consumer =
                subscriber(scene, &[follower, ("principal", "reader".into()), ("auth_token", "secret".into())]);
            assert_eq!(poll(&consumer, 3).await.len(), 10);
            assert_eq!(admin(scene, &consumer).topics().await.unwrap()["t"], Some(1));
        });
    }
}

#[test]
fn a_pattern_warns_once_if_it_stays_unresolved() {
    for (failures, expected) in [(3, 0), (10_000, 1)] {
        play(config(1, V1), async |scene| {
            let warnings = Warnings::capture();
            scene.cluster.fail_next("LIST", failures, "internal_error").unwrap();
            let _ = timeout(60 * SECOND, subscriber(scene, &[]).poll(None)).await;
            assert_eq!(warnings.containing("cannot find the topics that match").len(), expected);
        });
    }
}

#[test]
fn latest_warns_once_of_the_records_that_it_skips_in_a_new_topic() {
    for version in [V1, V2] {
        play(config(3, version), async |scene| {
            let warnings = Warnings::capture();
            create(scene, "t-old", 3, 50);
            let consumer = subscriber(scene, &[("auto_offset_reset", "latest".into())]);
            consumer.start(None).await.unwrap();
            create(scene, "t-new", 3, 100);
            scene.cluster.create_topic("t-empty", 3).unwrap();
            assert!(poll(&consumer, 40).await.is_empty());
            let [warning] = &warnings.containing("")[..] else { panic!("{:?}", warnings.containing("")) };
            assert!(warning.contains("first 100 offsets of topic t-new") && warning.contains("earliest"), "{warning}");
        });
    }
}
