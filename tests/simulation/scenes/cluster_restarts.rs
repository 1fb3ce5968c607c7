//! A restart of the whole cluster, from which one broker returns before the others, and the cases that resemble it.

use std::ops::Range;
use std::time::Duration;

use cursus_consumer::{Consumer, ErrorKind, Failure, Handler, Record, RunOptions, Value};
use cursus_embedded::{Options, WireVersion};
use cursus_simulation::{Scene, play};
use tokio::time::{Instant, sleep, timeout};

use crate::jobs::{complete, count, job};
use crate::lost_tail::{SECOND, caught_up, config, finish, poll, produce, values};

const NO_ADMIN: &str = "NOT_AUTHORIZED_FOR_OPERATION command=LIST_CLUSTER permission=admin";

/// Brokers that deny every topic after a restart, until they have a quorum and have replayed their logs.
fn without_snapshots() -> Options {
    let mut config = config(3, WireVersion::V1);
    (config.recovery_needs_quorum, config.recovery) = (true, 14 * SECOND);
    config
}

fn play_with_topic(config: Options, scene: impl AsyncFnOnce(&Scene)) {
    play(config, async |it| {
        it.cluster.create_topic("t", 1).unwrap();
        it.cluster.move_leader("t", 0, 0).unwrap();
        scene(it).await;
    });
}

async fn kill(scene: &Scene, brokers: Range<usize>) {
    for broker in brokers {
        scene.cluster.kill_broker(broker).await.unwrap();
    }
}

async fn restart_after(seconds: u32, scene: &Scene, brokers: Range<usize>) {
    sleep(seconds * SECOND).await;
    for broker in brokers {
        scene.cluster.restart_broker(broker).await.unwrap();
    }
}

async fn power_cut(scene: &Scene) {
    kill(scene, 0..3).await;
    restart_after(2, scene, 0..1).await;
}

/// Polls until the consumer fails with this error, and returns how long that took.
async fn time_until(kind: ErrorKind, consumer: &Consumer) -> Duration {
    let started = Instant::now();
    loop {
        match consumer.poll(None).await {
            Err(error) if error.kind() == kind => return started.elapsed(),
            Err(error) => assert_eq!(error.kind(), ErrorKind::Rebalancing, "{error}"),
            Ok(batch) => drop(finish(consumer, batch)),
        }
    }
}

#[test]
fn a_member_waits_while_a_lone_broker_denies_its_topic() {
    for mode in ["auto", "streaming"] {
        play_with_topic(without_snapshots(), async |scene| {
            let consumer = caught_up(scene, &[("mode", mode.into())]).await;
            power_cut(scene).await;
            assert!(poll(&consumer, 60).await.is_empty());
            assert_eq!((consumer.health().live, consumer.health().ready), (true, false));
            restart_after(0, scene, 1..3).await;
            produce(scene, "new", 60..65);
            assert_eq!(poll(&consumer, 30).await, values("new", 60..65));
            assert_eq!(consumer.health().reason, None);
        });
    }
}

#[test]
fn a_job_that_starts_during_the_restart_reads_everything() {
    for template in [Value::Unset, "{group}.{topic}".into()] {
        play_with_topic(without_snapshots(), async |scene| {
            produce(scene, "old", 0..812);
            power_cut(scene).await;
            let settings = [("group_template", template)];
            assert_eq!(tokio::join!(complete(scene, &settings), restart_after(60, scene, 1..3)).0, 812);
        });
    }
}

#[test]
fn a_dead_letter_and_a_query_wait_for_the_other_brokers() {
    play_with_topic(without_snapshots(), async |scene| {
        scene.cluster.create_topic("failed", 1).unwrap();
        produce(scene, "old", 0..1);
        let consumer = scene.consumer(&[]);
        let handler = Handler::each_record(|_: Record| async {
            sleep(3 * SECOND).await;
            Err::<(), _>(Failure::new("a bad record"))
        });
        let options = RunOptions::default().max_retries(0).dead_letter_topic("failed");
        let outage = async {
            sleep(2 * SECOND).await;
            power_cut(scene).await;
            let topic = "t".parse().unwrap();
            let (partitions, ()) = tokio::join!(consumer.partitions_for(&topic, None), restart_after(60, scene, 1..3));
            assert_eq!(partitions.unwrap().len(), 1);
            sleep(40 * SECOND).await;
            consumer.stop(None);
        };
        tokio::join!(consumer.run_with(options, handler), outage).0.unwrap();
        assert_eq!((scene.cluster.end_offsets("failed")[&0], scene.cluster.committed("g", "t")[&0]), (1, 1));
    });
}

/// Leaves brokers `0..stale` of five down with 100 records, while their successor gets 1,000 more.
fn play_with_former_leader(stale: usize, scene: impl AsyncFnOnce(&Scene)) {
    let mut config = config(5, WireVersion::V1);
    config.stale_leadership = 70 * SECOND;
    play_with_topic(config, async |it| {
        it.cluster.move_coordinator("g", 4).unwrap();
        produce(it, "old", 0..100);
        kill(it, 0..stale).await;
        sleep(15 * SECOND).await;
        produce(it, "old", 100..1_100);
        scene(it).await;
    });
}

#[test]
fn the_short_log_of_a_lone_former_leader_moves_no_consumer() {
    for reset in ["earliest", "error"] {
        play_with_former_leader(1, async |scene| {
            let consumer = scene.consumer(&[("group_id", Value::Unset), ("auto_offset_reset", reset.into())]);
            consumer.assign([(crate::lost_tail::partition(), Some(0))]).unwrap();
            let member = scene.consumer(&[]);
            assert_eq!((poll(&consumer, 8).await.len(), poll(&member, 8).await.len()), (1_100, 1_100));
            kill(scene, 1..5).await;
            restart_after(2, scene, 0..1).await;
            let recovery = async {
                restart_after(60, scene, 1..5).await;
                produce(scene, "new", 1_100..1_105);
            };
            let (assigned, grouped, ()) = tokio::join!(poll(&consumer, 90), poll(&member, 90), recovery);
            assert_eq!((assigned.len(), grouped.len()), (5, 5));
        });
    }
}

#[test]
fn a_job_takes_no_end_from_a_former_leader_or_from_a_second_broker_that_has_just_started() {
    for (may_list, bootstrap) in [(true, 5), (true, 1), (false, 5), (false, 1)] {
        play_with_former_leader(2, async |scene| {
            if !may_list {
                scene.cluster.fail_next("LIST_CLUSTER", 10_000, NO_ADMIN).unwrap();
            }
            kill(scene, 2..5).await;
            restart_after(2, scene, 0..1).await;
            let brokers = Value::List(scene.cluster.brokers()[..bootstrap].to_vec());
            let job = job(scene, &[("group_id", Value::Unset), ("brokers", brokers)]);
            job.assign([(crate::lost_tail::partition(), Some(0))]).unwrap();
            let recovery = async {
                restart_after(60, scene, 1..2).await;
                restart_after(5, scene, 2..5).await;
            };
            assert_eq!((tokio::join!(count(&job), recovery).0, job.reached_end()), (1_100, true));
        });
    }
}

#[test]
fn a_consumer_outlives_its_only_bootstrap_broker_and_leader() {
    for (version, coordinator) in [(WireVersion::V1, 1), (WireVersion::V2, 1), (WireVersion::V2, 0)] {
        for may_list in [true, false] {
            play_with_topic(config(3, version), async |scene| {
                if !may_list {
                    scene.cluster.fail_next("LIST_CLUSTER", 10_000, NO_ADMIN).unwrap();
                }
                scene.cluster.move_coordinator("g", coordinator).unwrap();
                let consumer = caught_up(scene, &[("brokers", scene.cluster.brokers()[0].as_str().into())]).await;
                kill(scene, 0..1).await;
                produce(scene, "new", 60..65);
                assert_eq!(poll(&consumer, 15).await, values("new", 60..65));
            });
        }
    }
}

#[test]
fn a_rejoining_member_outlasts_a_denial_of_its_group_or_its_protocol() {
    let denials = [
        ("classic", "GROUP_STATUS", "group_not_found group=g"),
        ("cooperative", "GROUP_STATUS", "group_not_found group=g"),
        ("cooperative", "JOIN_GROUP", "cooperative_not_enabled"),
    ];
    for (protocol, command, error) in denials {
        play_with_topic(config(3, WireVersion::V2), async |scene| {
            caught_up(scene, &[("group_protocol", protocol.into())]).await.close(None).await;
            let consumer =
                scene.consumer(&[("group_protocol", protocol.into()), ("require_existing_group", true.into())]);
            consumer.start(None).await.unwrap();
            sleep(SECOND).await;
            scene.cluster.fail_next(command, 10_000, error).unwrap();
            scene.cluster.expire_member("g", &consumer.statistics().member.unwrap()).unwrap();
            kill(scene, 0..3).await;
            restart_after(2, scene, 0..3).await;
            assert!(poll(&consumer, 90).await.is_empty());
            assert!(!consumer.health().ready);
            scene.cluster.clear_faults();
            produce(scene, "new", 60..65);
            assert_eq!(poll(&consumer, 15).await, values("new", 60..65));
        });
    }
}

#[test]
fn a_topic_that_was_deleted_during_the_outage_is_missing_after_15_minutes_or_the_given_time() {
    for (timeout, expected) in [(Value::Unset, 900..920), (5_000u64.into(), 5..20)] {
        play_with_topic(without_snapshots(), async |scene| {
            let consumer = caught_up(scene, &[("topic_missing_timeout_ms", timeout)]).await;
            power_cut(scene).await;
            scene.cluster.delete_topic("t").unwrap();
            let (time, ()) =
                tokio::join!(time_until(ErrorKind::UnknownTopic, &consumer), restart_after(60, scene, 1..3));
            assert!(expected.contains(&time.as_secs()), "{time:?}");
        });
    }
}

#[test]
fn a_dead_address_or_one_dead_broker_delays_no_job_and_no_error() {
    for (count, dead) in [(1, 0..0), (3, 0..0), (3, 2..3)] {
        play_with_topic(config(count, WireVersion::V1), async |scene| {
            scene.cluster.move_coordinator("g", 0).unwrap();
            kill(scene, dead).await;
            let brokers = ("brokers", Value::List(vec!["127.0.0.1:1".to_owned(), scene.cluster.brokers()[0].clone()]));
            let typo = scene.consumer(&[brokers.clone(), ("topic", "typo".into())]);
            assert_eq!(time_until(ErrorKind::UnknownTopic, &typo).await.as_secs(), 5);

            let (settings, started) = ([brokers], Instant::now());
            produce(scene, "old", 0..10);
            assert_eq!(complete(scene, &settings).await, 10);
            assert!(started.elapsed() < 2 * SECOND, "{:?}", started.elapsed());

            let consumer = scene.consumer(&settings);
            assert!(poll(&consumer, 5).await.is_empty());
            scene.cluster.delete_topic("t").unwrap();
            assert!(time_until(ErrorKind::UnknownTopic, &consumer).await < 10 * SECOND);
        });
    }
}

#[test]
fn a_lag_query_without_a_quorum_says_what_it_waits_for() {
    play_with_topic(config(3, WireVersion::V1), async |scene| {
        scene.cluster.move_coordinator("g", 0).unwrap();
        let consumer = caught_up(scene, &[]).await;
        kill(scene, 1..3).await;
        let error = consumer.lag(Some(5 * SECOND)).await.unwrap_err().to_string();
        assert!(error.contains("second broker") && error.contains(&scene.cluster.brokers()[2]), "{error}");
    });
}

#[test]
fn one_reachable_broker_of_a_healthy_cluster_is_enough() {
    // Broker 0 is the Raft leader. The other brokers either refuse connections or are silent.
    for (reachable, are_silent) in [(0, false), (1, false), (1, true)] {
        for version in [WireVersion::V1, WireVersion::V2] {
            play_with_topic(config(3, version), async |scene| {
                scene.cluster.move_leader("t", 0, reachable).unwrap();
                scene.cluster.move_coordinator("g", reachable).unwrap();
                produce(scene, "old", 0..10);
                let brokers = ("brokers", Value::from(scene.cluster.brokers()[reachable].as_str()));
                let typo = scene.consumer(&[brokers.clone(), ("topic", "typo".into())]);
                let job = job(scene, &[brokers]);
                for other in (0..3).filter(|broker| *broker != reachable) {
                    if are_silent {
                        (0..2).for_each(|consumer| scene.cut_off(consumer, other as u16));
                    } else {
                        scene.cluster.advertise(other, Some(&format!("127.0.0.1:{}", other + 1))).unwrap();
                    }
                }
                let (started, limit) = (Instant::now(), if are_silent { 20 } else { 6 } * SECOND);
                assert_eq!((count(&job).await, job.reached_end()), (10, true));
                assert!(started.elapsed() < limit, "{:?}", started.elapsed());
                let time = time_until(ErrorKind::UnknownTopic, &typo).await;
                assert!(time < limit, "{time:?}");
            });
        }
    }
}

#[test]
fn silent_brokers_of_a_healthy_cluster_delay_a_lag_query_only_briefly() {
    play_with_topic(config(5, WireVersion::V1), async |scene| {
        scene.cluster.move_coordinator("g", 0).unwrap();
        let consumer = caught_up(scene, &[("brokers", scene.cluster.brokers()[0].as_str().into())]).await;
        (1..5).for_each(|broker| scene.cut_off(0, broker));
        assert_eq!(Vec::from_iter(consumer.lag(Some(5 * SECOND)).await.unwrap().into_values()), [0]);
    });
}

#[test]
fn a_former_leader_that_fails_to_list_the_brokers_does_not_confirm_itself() {
    play_with_former_leader(1, async |scene| {
        kill(scene, 1..5).await;
        restart_after(2, scene, 0..1).await;
        scene.cluster.fail_next("LIST_CLUSTER", 10_000, "no_raft_leader").unwrap();
        let job = job(scene, &[("group_id", Value::Unset), ("brokers", scene.cluster.brokers()[0].as_str().into())]);
        job.assign([(crate::lost_tail::partition(), Some(0))]).unwrap();
        let recovery = async {
            restart_after(60, scene, 1..5).await;
            scene.cluster.clear_faults();
        };
        assert_eq!((tokio::join!(count(&job), recovery).0, job.reached_end()), (1_100, true));
    });
}

fn job_with_pattern(scene: &Scene, pattern: &str, missing_timeout: Value) -> Consumer {
    let template = ("group_template", "{group}.{topic}".into());
    let job = job(scene, &[("topic", Value::Unset), template, ("topic_missing_timeout_ms", missing_timeout)]);
    job.subscribe_pattern(pattern).unwrap();
    job
}

#[test]
fn a_job_whose_pattern_matches_nothing_on_starting_brokers_is_incomplete() {
    play_with_topic(without_snapshots(), async |scene| {
        produce(scene, "old", 0..10);
        kill(scene, 0..3).await;
        restart_after(2, scene, 0..3).await;
        let job = job_with_pattern(scene, "t.*", 5_000u64.into());
        assert_eq!((count(&job).await, job.reached_end()), (0, false));
    });
}

#[test]
fn a_job_that_skips_a_listed_topic_is_complete_only_if_no_restart_can_explain_that() {
    for is_starting in [false, true] {
        play_with_topic(config(3, WireVersion::V1), async |scene| {
            produce(scene, "old", 0..10);
            scene.cluster.fail_next("METADATA", 10_000, "topic_not_found topic=t").unwrap();
            if is_starting {
                scene.cluster.fail_next("FIND_COORDINATOR", 10_000, "no_raft_leader").unwrap();
            }
            let job = job_with_pattern(scene, "t.*", 5_000u64.into());
            assert_eq!((count(&job).await, job.reached_end()), (0, !is_starting));
        });
    }
}

#[test]
fn a_job_with_a_pattern_waits_until_the_brokers_list_their_topics_again() {
    for (pattern, expected) in [("t.*", 10), ("other.*", 0)] {
        play_with_topic(without_snapshots(), async |scene| {
            produce(scene, "old", 0..10);
            kill(scene, 0..3).await;
            restart_after(2, scene, 0..3).await;
            let job = job_with_pattern(scene, pattern, Value::Unset);
            // Without a match, the job cannot tell a typo from a long replay.
            assert_eq!((count(&job).await, job.reached_end()), (expected, expected > 0));
        });
    }
}

#[test]
fn a_deletion_on_a_healthy_wire_v2_cluster_ends_a_member() {
    for protocol in ["auto", "classic", "cooperative"] {
        for mode in ["auto", "streaming"] {
            play_with_topic(config(3, WireVersion::V2), async |scene| {
                let consumer = caught_up(scene, &[("group_protocol", protocol.into()), ("mode", mode.into())]).await;
                scene.cluster.delete_topic("t").unwrap();
                let ended = timeout(15 * SECOND, time_until(ErrorKind::UnknownTopic, &consumer)).await;
                assert!(ended.is_ok(), "{protocol}, {mode}: {:?}", consumer.health());
            });
        }
    }
}

#[test]
fn a_query_that_waits_for_the_brokers_does_not_hide_a_stuck_loop() {
    play_with_topic(config(3, WireVersion::V1), async |scene| {
        let consumer = caught_up(scene, &[]).await;
        scene.cluster.fail_next("LIST_OFFSETS", 100_000, "no_raft_leader").unwrap();
        assert_eq!(consumer.lag(Some(310 * SECOND)).await.unwrap_err().kind(), ErrorKind::TimedOut);
        assert_eq!(scene.members("g"), 0);
    });
}
