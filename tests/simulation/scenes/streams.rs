//! Paced streams, keep-alives, and the coordinator that a Wire v2 leader consults for every read.

use std::time::Duration;

use cursus_consumer::Consumer;
use cursus_embedded::{Options, TransactionalWriter};
use cursus_simulation::{Scene, play};
use tokio::time::{Instant, sleep};

use crate::lost_tail::finish;

const SECOND: Duration = Duration::from_secs(1);

fn v2(brokers: usize) -> Options {
    Options { brokers, ..Options::default() }
}

/// Polls `count` records, and returns how long that took on the simulated clock.
async fn read(consumer: &Consumer, count: usize) -> Duration {
    let (start, mut received) = (Instant::now(), 0);
    while received < count {
        received += finish(consumer, consumer.poll(None).await.unwrap()).len();
    }
    start.elapsed()
}

fn received(scene: &Scene, command: &str) -> usize {
    scene.cluster.requests().iter().filter(|request| request.command == command).count()
}

/// The broker and the group name of the last stream that was opened.
fn last_stream(scene: &Scene) -> (usize, String) {
    let request = scene.cluster.requests().into_iter().rfind(|request| request.command == "STREAM").unwrap();
    (request.broker, request.text.split(' ').find_map(|word| word.strip_prefix("group=")).unwrap().to_owned())
}

/// Returns the simulated time in which a consumer that has caught up reads a burst.
fn burst(mode: &str, count: usize, size: usize) -> Duration {
    play(v2(1), async |scene| {
        scene.cluster.create_topic("t", 1).unwrap();
        scene.cluster.pace_streams(SECOND / 10).unwrap();
        let consumer = scene.consumer(&[("mode", mode.into()), ("fetch_batch_size", 100u64.into())]);
        scene.cluster.fill("t", 1, size).unwrap();
        read(&consumer, 1).await;
        sleep(10 * SECOND).await;
        scene.cluster.fill("t", count as u64, size).unwrap();
        let time = read(&consumer, count).await;
        sleep(10 * SECOND).await;
        scene.cluster.clear_requests();
        scene.cluster.fill("t", 1, size).unwrap();
        read(&consumer, 1).await;
        sleep(10 * SECOND).await;
        let streams = received(scene, "CONSUME") == 0;
        assert_eq!(streams, mode != "polling", "{mode}, {size} bytes: a consumer that has caught up streams");
        time
    })
}

#[test]
fn a_burst_on_a_paced_stream_is_read_almost_as_fast_as_by_polling() {
    for (count, size) in [(8_000, 100), (40, 1 << 20)] {
        let polling = burst("polling", count, size);
        let time = burst("streaming", count, size);
        assert!(time < polling + SECOND, "{size} bytes: {time:?}, against {polling:?}");
    }
}

#[test]
fn single_records_that_fill_their_frames_are_no_backlog() {
    play(v2(1), async |scene| {
        scene.cluster.create_topic("t", 1).unwrap();
        let consumer = scene.consumer(&[("mode", "streaming".into()), ("fetch_batch_size", 1u64.into())]);
        consumer.start(None).await.unwrap();
        for _ in 0..20 {
            sleep(SECOND).await;
            scene.cluster.fill("t", 1, 100).unwrap();
            read(&consumer, 1).await;
        }
        assert_eq!(received(scene, "STREAM"), 1);
    });
}

#[test]
fn reads_name_a_group_that_the_leader_coordinates_also_after_a_coordinator_error() {
    for leader in 0..3 {
        play(v2(3), async |scene| {
            scene.cluster.create_topic("t", 1).unwrap();
            scene.cluster.move_leader("t", 0, leader).unwrap();
            scene.cluster.move_coordinator("g", leader).unwrap();
            let consumer = scene.consumer(&[("mode", "streaming".into())]);
            consumer.start(None).await.unwrap();
            sleep(SECOND).await;
            let (broker, group) = last_stream(scene);
            assert_eq!((broker, scene.cluster.coordinator(&group)), (leader, leader));

            let other = (leader + 1) % 3;
            scene.cluster.move_coordinator(&group, other).unwrap();
            scene.cluster.kill_broker(other).await.unwrap();
            sleep(10 * SECOND).await;
            scene.cluster.fill("t", 1, 100).unwrap();
            assert!(read(&consumer, 1).await < SECOND);
            assert_eq!(scene.cluster.coordinator(&last_stream(scene).1), leader);
        });
    }
}

#[test]
fn a_leader_that_coordinates_no_group_is_asked_a_bounded_number_of_times() {
    play(v2(3), async |scene| {
        scene.cluster.create_topic("t", 40).unwrap();
        (0..40).for_each(|partition| scene.cluster.move_leader("t", partition, 0).unwrap());
        (0..4).for_each(|partition| scene.cluster.move_leader("__consumer_offsets", partition, 1).unwrap());
        scene.cluster.fill("t", 40, 100).unwrap();
        let consumer = scene.consumer(&[]);
        read(&consumer, 40).await;
        sleep(10 * SECOND).await;
        assert!(received(scene, "FIND_COORDINATOR") <= 40, "{}", received(scene, "FIND_COORDINATOR"));
    });
}

#[test]
fn streaming_resumes_as_soon_as_an_outage_that_also_fails_fetch_requests_ends() {
    play(v2(1), async |scene| {
        scene.cluster.create_topic("t", 1).unwrap();
        let consumer = scene.consumer(&[("mode", "streaming".into())]);
        consumer.start(None).await.unwrap();
        sleep(SECOND).await;
        for _ in 0..3 {
            for command in ["STREAM", "CONSUME"] {
                scene.cluster.fail_next(command, 1_000, "coordinator_not_available").unwrap();
            }
            scene.cluster.close_streams("error").unwrap();
            sleep(20 * SECOND).await;
            scene.cluster.clear_faults();
            scene.cluster.clear_requests();
            sleep(10 * SECOND).await;
            assert_eq!(received(scene, "STREAM"), 1);
        }
    });
}

#[test]
fn a_stream_that_works_resets_the_delay_before_the_next_attempt() {
    play(v2(1), async |scene| {
        scene.cluster.create_topic("t", 1).unwrap();
        let consumer = scene.consumer(&[("mode", "streaming".into())]);
        consumer.start(None).await.unwrap();
        sleep(SECOND).await;
        for _ in 0..3 {
            scene.cluster.fail_next("STREAM", 1_000, "coordinator_not_available").unwrap();
            scene.cluster.close_streams("stopped").unwrap();
            sleep(20 * SECOND).await;
            scene.cluster.clear_faults();
            scene.cluster.clear_requests();
            sleep(60 * SECOND).await;
            assert_eq!(received(scene, "STREAM"), 1);
        }
    });
}

#[test]
fn a_stream_that_never_sends_a_frame_is_replaced_by_fetch_requests() {
    play(v2(1), async |scene| {
        scene.cluster.create_topic("t", 1).unwrap();
        let _holds = [(); 10].map(|()| scene.cluster.hold("STREAM"));
        let consumer = scene.consumer(&[("mode", "streaming".into())]);
        consumer.start(None).await.unwrap();
        sleep(10 * SECOND).await;
        for _ in 0..4 {
            scene.cluster.fill("t", 1, 100).unwrap();
            assert!(read(&consumer, 1).await < SECOND);
            sleep(10 * SECOND).await;
        }
        assert_eq!(received(scene, "STREAM"), 1);
    });
}

fn lag(consumer: &Consumer) -> Option<u64> {
    consumer.statistics().partitions.into_values().next().unwrap().lag
}

#[test]
fn a_keep_alive_between_full_frames_does_not_clear_the_lag() {
    play(v2(1), async |scene| {
        scene.cluster.create_topic("t", 1).unwrap();
        scene.cluster.fill("t", 100, 100).unwrap();
        scene.cluster.pace_streams(60 * SECOND).unwrap();
        let consumer = scene.consumer(&[("mode", "streaming".into()), ("fetch_batch_size", 5u64.into())]);
        read(&consumer, 5).await;
        sleep(11 * SECOND).await;
        assert_eq!(lag(&consumer), Some(95));
    });
}

#[test]
fn keep_alives_while_a_transaction_reserves_the_offset_do_not_hide_the_waiting_records() {
    let mut config = v2(3);
    (config.cooperative_groups, config.leader_election) = (true, 600 * SECOND);
    play(config, async |scene| {
        let cluster = &scene.cluster;
        cluster.create_topic("t", 1).unwrap();
        cluster.create_topic("out", 2).unwrap();
        ["g", "txn:x"].into_iter().for_each(|name| cluster.move_coordinator(name, 0).unwrap());
        let given = [("mode", "streaming"), ("group_protocol", "cooperative"), ("commit_mode", "manual")];
        let consumer = scene.consumer(&given.map(|(name, value)| (name, value.into())));
        cluster.fill("t", 1, 100).unwrap();
        read(&consumer, 1).await;
        sleep(SECOND).await;
        let metadata = consumer.group_metadata().unwrap();
        let writer = TransactionalWriter::new(cluster.brokers(), "x").unwrap();
        let mut writer = writer.with_network(scene.network()).with_timeout(SECOND);
        writer.begin().await.unwrap();
        writer.publish("out", "", "value", Some(1)).await.unwrap();
        writer.send_offsets(&metadata, [(0, 1)]).await.unwrap();
        cluster.kill_broker(1).await.unwrap();
        writer.commit().await.unwrap_err();
        cluster.fill("t", 10, 100).unwrap();
        sleep(15 * SECOND).await;
        assert_eq!(lag(&consumer), Some(10));
        assert!(read(&consumer, 10).await < 20 * SECOND, "a fetch request reads past the reservation");
    });
}
