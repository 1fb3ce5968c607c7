//! A consumer's connections are bounded, however many calls and topics it has, and slow probes delay nothing else.

use cursus_consumer::{Consumer, TopicPartition, Value};
use cursus_embedded::WireVersion::{V1, V2};
use cursus_simulation::{Scene, connection_limit, play};
use futures_util::future::join_all;
use tokio::time::{Duration, sleep, timeout};

use crate::jobs::{complete, count};
use crate::lost_tail::{SECOND, commit_positions, config, partition, poll};
use crate::patterns::{admin, create, pattern_job, subscriber};

/// Returns a consumer that has read the one record of three partitions.
async fn idle_consumer(scene: &Scene) -> Consumer {
    create(scene, "t", 3, 1);
    let consumer = scene.consumer(&[("commit_mode", "manual".into())]);
    assert_eq!(poll(&consumer, 5).await.len(), 1);
    consumer
}

#[test]
fn offset_queries_share_connections_that_close_when_idle() {
    play(config(3, V2), async |scene| {
        let consumer = idle_consumer(scene).await;
        let (opened, open) = (scene.opened_connections(), scene.connections());
        let query = async || {
            assert_eq!(consumer.end_offsets(&consumer.assignment(), None).await.unwrap().values().sum::<u64>(), 1);
            assert_eq!(Vec::from_iter(consumer.lag(None).await.unwrap().into_values()), [0; 3]);
        };
        join_all((0..100).map(|_| query())).await;
        for _ in 0..100 {
            query().await;
        }
        assert!(scene.opened_connections() - opened <= 6, "{}", scene.opened_connections() - opened);
        sleep(5 * SECOND).await;
        assert_eq!(scene.connections(), open);
    });
}

#[test]
fn probes_that_need_new_connections_take_turns() {
    play(config(1, V1), async |scene| {
        let consumer = idle_consumer(scene).await;
        scene.cluster.append_marker("t", 0).unwrap();
        let peak = scene.peak_connections(0);
        for lag in join_all((0..100).map(|_| consumer.lag(None))).await {
            assert_eq!(Vec::from_iter(lag.unwrap().into_values()), [0; 3]);
        }
        assert!(scene.peak_connections(0) <= peak + 2, "{}", scene.peak_connections(0));
    });
}

#[test]
fn a_job_over_100_topics_needs_few_connections() {
    for version in [V1, V2] {
        play(config(3, version), async |scene| {
            (0..100).for_each(|number| create(scene, &format!("t{number}"), 3, 2));
            let job = pattern_job(scene);
            assert_eq!((count(&job).await, job.reached_end()), (200, true));
            assert!(scene.peak_connections(0) <= 16, "{}", scene.peak_connections(0));
        });
    }
}

#[test]
fn a_member_of_100_groups_recovers_from_half_open_connections_within_the_limit() {
    play(config(1, V2), async |scene| {
        (0..100).for_each(|number| create(scene, &format!("t{number}"), 1, 1));
        let consumer = subscriber(scene, &[]);
        assert_eq!(poll(&consumer, 3).await.len(), 100);
        scene.forget_connections();
        (0..100).for_each(|number| scene.cluster.fill(&format!("t{number}"), 1, 10).unwrap());
        assert_eq!((poll(&consumer, 15).await.len(), consumer.statistics().rebalances), (100, 0));
        assert!(scene.peak_connections(0) <= connection_limit(consumer.settings()), "{}", scene.peak_connections(0));
    });
}

/// Seeks each partition until the pooled connections are used up, so that the pool evicts those of other partitions.
fn seek_every_partition(max_connections: u64, max_streams: u64, is_paused: bool, round_trip: Duration) {
    play(config(1, V1), async |scene| {
        create(scene, "t", 60, 60);
        let consumer = scene.consumer(&[
            ("max_connections_per_broker", max_connections.into()),
            ("max_streams_per_broker", max_streams.into()),
        ]);
        assert_eq!(poll(&consumer, 3).await.len(), 60);
        let partitions = consumer.assignment();
        scene.add_round_trip(round_trip);
        if is_paused {
            consumer.pause(&partitions).unwrap();
        }
        for partition in &partitions {
            for _ in 0..=max_connections {
                consumer.seek(partition, 0).unwrap();
                sleep(SECOND / 100).await;
            }
        }
        consumer.resume(&partitions).unwrap();
        assert_eq!(poll(&consumer, 5).await.len(), 60);
        let (peak, limit) = (scene.peak_connections(0), connection_limit(consumer.settings()));
        assert!(peak <= limit, "{peak} of {limit} connections; paused: {is_paused}, {round_trip:?}");
    });
}

#[test]
fn seeks_beside_paused_or_idle_partitions_stay_within_the_limit() {
    for (max_connections, max_streams) in [(1, 1), (4, 32)] {
        for is_paused in [true, false] {
            for round_trip in [Duration::ZERO, SECOND / 5] {
                seek_every_partition(max_connections, max_streams, is_paused, round_trip);
            }
        }
    }
}

#[test]
fn repeated_seeks_cause_no_fetches_for_paused_partitions() {
    play(config(1, V1), async |scene| {
        create(scene, "t", 60, 60);
        let consumer = scene.consumer(&[("mode", "polling".into())]);
        assert_eq!(poll(&consumer, 3).await.len(), 60);
        let partitions = consumer.assignment();
        consumer.pause(&partitions[1..]).unwrap();
        sleep(2 * SECOND).await;
        scene.cluster.clear_requests();
        for _ in 0..10 {
            consumer.seek(&partitions[0], 0).unwrap();
            assert_eq!(poll(&consumer, 1).await.len(), 1);
        }
        for request in scene.cluster.requests().iter().filter(|request| request.command == "CONSUME") {
            assert!(request.text.contains(" partition=0 "), "{}", request.text);
        }
        scene.cluster.fill("t", 60, 10).unwrap();
        consumer.resume(&partitions).unwrap();
        assert_eq!(poll(&consumer, 3).await.len(), 60);
    });
}

#[test]
fn a_query_avoids_the_connection_of_a_stuck_probe() {
    play(config(1, V2), async |scene| {
        let consumer = idle_consumer(scene).await;
        let (_hold, partitions) = (scene.cluster.hold("BROWSE_MESSAGES"), consumer.assignment());
        let later = async {
            sleep(5 * SECOND).await;
            consumer.end_offsets(&partitions, Some(SECOND)).await.unwrap()
        };
        tokio::select! {
            biased;
            _ = consumer.end_offsets(&partitions, None) => panic!("the first probe is not stuck"),
            ends = later => assert_eq!(ends.values().sum::<u64>(), 1),
        }
    });
}

#[test]
fn a_query_of_an_emptied_log_ignores_the_read_position_of_an_earlier_probe() {
    play(config(1, V2), async |scene| {
        create(scene, "t", 1, 0);
        let consumer = scene.consumer(&[("mode", "polling".into()), ("group_id", Value::Unset)]);
        consumer.assign([(partition(), Some(0))]).unwrap();
        consumer.start(None).await.unwrap();
        let partitions = consumer.assignment();
        consumer.pause(&partitions).unwrap();
        sleep(5 * SECOND).await;
        let end = async || consumer.end_offsets(&partitions, Some(SECOND)).await.unwrap()[&partitions[0]];
        let probe = scene.cluster.hold("CONSUME");
        let write = async {
            probe.reached().await;
            scene.cluster.fill("t", 1, 10).unwrap();
            probe.release();
        };
        assert_eq!(tokio::join!(end(), write).0, 1);
        scene.cluster.truncate_topic("t").unwrap();
        scene.cluster.clear_requests();
        // The embedded cluster would answer a fetch beyond the end with an empty batch.
        scene.cluster.fail_next("CONSUME", 1, "OFFSET_OUT_OF_RANGE requested=1 earliest=0 latest=0").unwrap();
        assert_eq!(end().await, 0);
        let fetches = Vec::from_iter(scene.cluster.requests().into_iter().filter(|it| it.command == "CONSUME"));
        assert_ne!(fetches[0].connection, fetches[1].connection, "the retry needs a new read position");
    });
}

#[test]
fn a_stuck_probe_delays_no_commit_or_heartbeat() {
    play(config(1, V2), async |scene| {
        let consumer = idle_consumer(scene).await;
        let (_holds, partitions) = ([(); 3].map(|()| scene.cluster.hold("BROWSE_MESSAGES")), consumer.assignment());
        let commit = async {
            sleep(SECOND).await;
            commit_positions(&consumer, Some(SECOND / 2)).unwrap().await.unwrap();
        };
        assert!(tokio::join!(consumer.end_offsets(&partitions, Some(30 * SECOND)), commit).0.is_err());
        assert_eq!(consumer.statistics().rebalances, 0);
    });
}

#[test]
fn a_silent_broker_delays_no_query_to_another() {
    play(config(3, V2), async |scene| {
        let consumer = idle_consumer(scene).await;
        let is_silent = |it: &TopicPartition| scene.cluster.leader("t", it.partition).unwrap() == 2;
        let (silent, others): (Vec<_>, Vec<_>) = consumer.assignment().into_iter().partition(is_silent);
        scene.cut_off(0, 2);
        let stuck = timeout(5 * SECOND, join_all((0..20).map(|_| consumer.end_offsets(&silent, None))));
        let (stuck, answered) = tokio::join!(stuck, consumer.end_offsets(&others, Some(2 * SECOND)));
        assert_eq!((stuck.is_err(), answered.unwrap().len()), (true, 2));
    });
}

#[test]
fn lag_is_the_difference_of_offsets_where_probes_run_out_of_time() {
    for version in [V1, V2] {
        for (partitions, size) in [(800, 10), (60, 200_000)] {
            play(config(1, version), async |scene| {
                scene.cluster.create_topic("t", partitions).unwrap();
                scene.cluster.fill("t", 2 * u64::from(partitions), size).unwrap();
                scene.cluster.create_topic("t", partitions + 1).unwrap();
                scene.cluster.append_marker("t", partitions).unwrap();
                let member = scene.consumer(&[]);
                member.start(None).await.unwrap();
                member.close(None).await;
                scene.add_round_trip(SECOND / 10);
                scene.bandwidth_limit(1_000_000);
                let group = admin(scene, &member).describe_group("g", "t").await.unwrap();
                let mut lags = Vec::from_iter(group.partitions.into_values().map(|partition| partition.lag.unwrap()));
                assert_eq!((lags.pop(), lags), (Some(0), vec![2; partitions as usize]));
            });
        }
    }
}

#[test]
fn a_job_does_not_take_unfinished_probes_for_its_end() {
    play(config(1, V1), async |scene| {
        scene.cluster.create_topic("t", 60).unwrap();
        scene.cluster.fill("t", 120, 200_000).unwrap();
        (0..60).for_each(|partition| _ = scene.cluster.append_marker("t", partition).unwrap());
        scene.bandwidth_limit(1_000_000);
        assert_eq!(complete(scene, &[]).await, 120);
    });
}
