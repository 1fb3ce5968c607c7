//! Brokers that restart or lag, and the bounds on what a consumer repeats because of them.

use std::time::Duration;

use cursus_consumer::{Consumer, Value};
use cursus_embedded::WireVersion;
use cursus_simulation::{Scene, run_lost_tails};
use tokio::time::sleep;

use crate::lost_tail::{SECOND, commit_positions, partition, play_all, poll, produce, values};

pub(crate) type Settings<'a> = &'a [(&'a str, Value)];

/// Writes 20 records, and kills their leader, which is the first bootstrap broker. Its successor gets 40 more.
pub(crate) async fn fail_over(scene: &Scene) {
    scene.cluster.move_leader("t", 0, 0).unwrap();
    scene.cluster.move_coordinator("g", 1).unwrap();
    produce(scene, "old", 0..20);
    scene.cluster.kill_broker(0).await.unwrap();
    sleep(15 * SECOND).await;
    produce(scene, "old", 20..60);
}

/// Has a member read and commit all `count` records, and leave.
pub(crate) async fn commit_all(scene: &Scene, settings: Settings<'_>, count: usize) {
    let consumer = scene.consumer(settings);
    assert_eq!(poll(&consumer, 8).await.len(), count);
    consumer.close(None).await;
}

fn with_reset(scene: &Scene, settings: Settings<'_>, reset: &str) -> Consumer {
    scene.consumer(&[settings, &[("auto_offset_reset", reset.into())]].concat())
}

#[test]
fn the_short_log_of_a_former_leader_is_no_truncation() {
    for known_brokers in [3, 1] {
        play_all(async |scene, settings| {
            fail_over(scene).await;
            commit_all(scene, settings, 60).await;
            scene.cluster.restart_broker(0).await.unwrap();
            let brokers = Value::List(scene.cluster.brokers()[..known_brokers].to_vec());
            let consumer = scene.consumer(&[settings, &[("brokers", brokers)]].concat());
            produce(scene, "new", 60..65);
            assert_eq!(poll(&consumer, 15).await, values("new", 60..65));
            assert_eq!((consumer.statistics().log_truncations, consumer.health().reason), (0, None));
            assert_eq!(scene.cluster.committed("g", "t")[&0], 65);
        });
    }
}

#[test]
fn a_new_group_does_not_start_at_the_end_that_a_former_leader_reports() {
    play_all(async |scene, settings| {
        fail_over(scene).await;
        scene.cluster.restart_broker(0).await.unwrap();
        assert_eq!(poll(&with_reset(scene, settings, "latest"), 15).await, [""; 0]);
        assert_eq!(scene.cluster.committed("g", "t")[&0], 60);
    });
}

#[test]
fn a_new_member_whose_leader_catches_up_continues_from_the_lowest_end() {
    for reset in ["earliest", "latest", "error"] {
        play_all(async |scene, settings| {
            produce(scene, "old", 0..2_000);
            commit_all(scene, settings, 2_000).await;
            scene.cluster.lose_tail("t", 0, 1_995).unwrap();
            let consumer = with_reset(scene, settings, reset);
            assert!(poll(&consumer, 1).await.is_empty());
            produce(scene, "old", 1_995..2_001);
            assert_eq!(poll(&consumer, 15).await, values("old", 1_995..2_001));
            assert_eq!((scene.cluster.committed("g", "t")[&0], consumer.health().reason), (2_001, None));
        });
    }
}

#[test]
fn a_lasting_loss_that_no_record_locates_repeats_500_records() {
    play_all(async |scene, settings| {
        produce(scene, "old", 0..2_000);
        commit_all(scene, settings, 2_000).await;
        scene.cluster.lose_tail("t", 0, 1_900).unwrap();
        assert_eq!(poll(&scene.consumer(settings), 15).await, values("old", 1_400..1_900));
    });
}

#[test]
fn a_long_series_of_identical_records_is_not_repeated_in_full() {
    for (unique, reset) in [(0, "earliest"), (0, "latest"), (1, "earliest")] {
        play_all(async |scene, settings| {
            let consumer = with_reset(scene, settings, reset);
            consumer.start(None).await.unwrap();
            produce(scene, "old", 0..unique);
            scene.cluster.produce("t", 0, (unique..2_000).map(|_| ("", "ping"))).unwrap();
            assert_eq!(poll(&consumer, 8).await.len(), 2_000);
            scene.cluster.lose_tail("t", 0, 1_995).unwrap();
            assert_eq!(poll(&consumer, 15).await.len(), 500);
        });
    }
}

/// Takes 1,000 records, of which the log loses 500 while the fetcher waits because of `block`, and commits them.
fn commit_after_a_loss(more: Settings<'_>, block: fn(&Scene, &Consumer)) {
    play_all(async |scene, settings| {
        produce(scene, "old", 0..1_000);
        let manual = [("commit_mode", "manual".into()), ("metadata_refresh_ms", 3_600_000u64.into())];
        let consumer = scene.consumer(&[settings, &manual, more].concat());
        let mut count = 0;
        while count < 1_000 {
            count += consumer.poll(None).await.unwrap().len();
        }
        sleep(3 * SECOND).await;
        block(scene, &consumer);
        sleep(6 * SECOND).await;
        scene.cluster.lose_tail("t", 0, 500).unwrap();
        sleep(Duration::from_millis(500)).await;
        commit_positions(&consumer, None).unwrap().await.unwrap();
        consumer.close(None).await;
        produce(scene, "new", 500..1_100);
        let received = poll(&scene.consumer(settings), 5).await;
        assert!(received.ends_with(&values("new", 500..1_100)), "the next member began at {}", received[0]);
    });
}

#[test]
fn a_job_that_has_fetched_everything_notices_a_loss() {
    commit_after_a_loss(&[("stop_at_end", true.into())], |_, _| ());
}

#[test]
fn a_paused_partition_notices_a_loss() {
    commit_after_a_loss(&[], |_, consumer| consumer.pause(&[partition()]).unwrap());
}

#[test]
fn a_consumer_with_a_full_buffer_notices_a_loss() {
    commit_after_a_loss(&[("max_buffered_bytes", 20_000u64.into())], |scene, _| produce(scene, "old", 1_000..3_000));
}

#[test]
fn a_consumer_whose_response_waits_for_memory_notices_a_loss() {
    commit_after_a_loss(&[("max_buffered_bytes", 20_000u64.into()), ("fetch_batch_size", 50u64.into())], |scene, _| {
        produce(scene, "old", 1_000..1_050);
        scene.cluster.fill("t", 1, 30_000).unwrap();
    });
}

#[test]
fn a_paused_consumer_is_ready_again_after_a_restart_and_repeats_nothing() {
    play_all(async |scene, settings| {
        scene.cluster.move_leader("t", 0, 0).unwrap();
        scene.cluster.move_coordinator("g", 1).unwrap();
        produce(scene, "old", 0..60);
        let consumer = scene.consumer(settings);
        assert_eq!(poll(&consumer, 2).await.len(), 60);
        consumer.pause(&[partition()]).unwrap();
        poll(&consumer, 6).await;
        scene.cluster.kill_broker(0).await.unwrap();
        poll(&consumer, 3).await;
        scene.cluster.restart_broker(0).await.unwrap();
        poll(&consumer, 15).await;
        assert_eq!(consumer.health().reason, None);
        produce(scene, "new", 60..65);
        consumer.resume(&[partition()]).unwrap();
        assert_eq!(poll(&consumer, 2).await, values("new", 60..65));
    });
}

#[test]
fn a_former_leader_that_soon_leads_again_is_not_held_to_its_outdated_end() {
    for seed in [270, 2_170] {
        run_lost_tails(seed, WireVersion::V2, true, false).unwrap();
    }
}
