//! Commits after a broker has lost the end of a log. They cannot be lowered, so none may cover a lost record.

use std::collections::BTreeMap;
use std::time::Duration;

use cursus_consumer::{Commit, Handler, Record, RunOptions};
use cursus_embedded::WireVersion;
use cursus_simulation::play;
use tokio::time::sleep;

use crate::lost_tail::{SECOND, caught_up, commit_positions, config, partition, play_all, poll, produce, values};

#[test]
fn a_stop_commits_nothing_past_the_lowest_end_although_the_log_has_grown() {
    play_all(async |scene, settings| {
        produce(scene, "old", 0..1_000);
        let consumer = scene.consumer(settings);
        let handler = Handler::each_record(|record: Record| async move {
            sleep(if record.offset() == 400 { 4 * SECOND } else { Duration::ZERO }).await;
            Ok::<_, &str>(())
        });
        let incident = async {
            sleep(2 * SECOND).await;
            scene.cluster.lose_tail("t", 0, 500).unwrap();
            sleep(SECOND).await;
            produce(scene, "new", 500..540);
            sleep(5 * SECOND).await;
            consumer.close(None).await;
        };
        let (result, ()) = tokio::join!(consumer.run_with(RunOptions::default(), handler), incident);
        result.unwrap();
        let committed = scene.cluster.committed("g", "t")[&0];
        assert!(committed <= 500, "{committed}");
        let statistics = consumer.statistics();
        assert!(statistics.log_truncations == 1 || statistics.given_up[0].contains("truncated"), "{statistics:?}");
        assert!(poll(&scene.consumer(settings), 5).await.ends_with(&values("new", 500..540)));
    });
}

#[test]
fn a_commit_that_waits_for_the_coordinator_is_withdrawn_once_its_records_are_lost() {
    for (commit_mode, end) in [("auto", 50), ("auto", 55), ("manual", 50), ("manual", 55)] {
        play(config(3, WireVersion::V2), async |scene| {
            scene.cluster.create_topic("t", 1).unwrap();
            scene.cluster.fail_next("BATCH_COMMIT", 1_000, "consumer_metadata_recovering").unwrap();
            produce(scene, "old", 0..60);
            let consumer = scene.consumer(&[("commit_mode", commit_mode.into())]);
            assert_eq!(poll(&consumer, 2).await.len(), 60);
            let incident = async {
                sleep(3 * SECOND).await;
                scene.cluster.lose_tail("t", 0, 50).unwrap();
                produce(scene, "new", 50..end);
                sleep(3 * SECOND).await;
                scene.cluster.clear_faults();
            };
            let (result, ()) = tokio::join!(commit_positions(&consumer, None).unwrap(), incident);
            result.unwrap();
            sleep(20 * SECOND).await;
            let committed = scene.cluster.committed("g", "t");
            assert!(committed.get(&0) <= Some(&50), "{commit_mode}, {end}: {committed:?}");
        });
    }
}

#[test]
fn a_commit_made_while_the_leader_lags_is_stored_once_it_has_caught_up() {
    for stop_at_end in [false, true] {
        play(config(1, WireVersion::V2), async |scene| {
            scene.cluster.create_topic("t", 1).unwrap();
            produce(scene, "old", 0..8);
            let consumer = scene.consumer(&[
                ("commit_mode", "manual".into()),
                ("stop_at_end", stop_at_end.into()),
                ("metadata_refresh_ms", 1_000u64.into()),
            ]);
            let batch = consumer.poll(None).await.unwrap();
            scene.cluster.lose_tail("t", 0, 5).unwrap();
            sleep(3 * SECOND).await;
            consumer.commit(&batch, None).await.unwrap();
            assert!(scene.cluster.committed("g", "t").get(&0) <= Some(&5));
            produce(scene, "old", 5..8);
            sleep(15 * SECOND).await;
            assert_eq!(scene.cluster.committed("g", "t").get(&0), Some(&8), "stop_at_end={stop_at_end}");
            assert_eq!(consumer.statistics().log_truncations, 0);
        });
    }
}

#[test]
fn a_seek_does_not_make_the_lost_records_committable() {
    play(config(1, WireVersion::V2), async |scene| {
        scene.cluster.create_topic("t", 1).unwrap();
        produce(scene, "old", 0..8);
        let consumer = scene.consumer(&[("commit_mode", "manual".into())]);
        let old = consumer.poll(None).await.unwrap();
        scene.cluster.lose_tail("t", 0, 5).unwrap();
        sleep(2 * SECOND).await;
        consumer.seek(&partition(), 3).unwrap();
        assert_eq!(poll(&consumer, 2).await, values("old", 3..5));
        consumer.commit(&old, None).await.unwrap();
        let committed = scene.cluster.committed("g", "t");
        assert!(old.len() == 8 && committed.get(&0) <= Some(&5), "{committed:?}");
    });
}

#[test]
fn nothing_is_committed_past_the_end_of_a_log_that_may_be_truncated() {
    for commit_mode in ["auto", "manual"] {
        play(config(1, WireVersion::V2), async |scene| {
            scene.cluster.create_topic("t", 1).unwrap();
            produce(scene, "old", 0..60);
            let consumer = scene.consumer(&[("commit_mode", commit_mode.into())]);
            let first = consumer.poll(None).await.unwrap().len();
            sleep(SECOND).await;
            assert_eq!(first + consumer.poll(None).await.unwrap().len(), 60);
            scene.cluster.lose_tail("t", 0, 50).unwrap();
            sleep(2 * SECOND).await;
            let all = BTreeMap::from([(partition(), 60)]);
            // The second round comes after the consumer has gone back.
            for round in 0..2 {
                poll(&consumer, 7).await;
                consumer.commit(Commit::Offsets(&all), None).await.unwrap();
                let committed = scene.cluster.committed("g", "t");
                assert!(committed.get(&0) <= Some(&50), "{commit_mode}, round {round}: {committed:?}");
            }
            assert_eq!((consumer.statistics().log_truncations, consumer.health().reason), (1, None));
        });
    }
}

#[test]
fn commits_below_the_offset_that_was_committed_for_the_lost_records_succeed() {
    play(config(1, WireVersion::V2), async |scene| {
        scene.cluster.create_topic("t", 1).unwrap();
        produce(scene, "old", 0..60);
        let consumer = scene.consumer(&[("commit_mode", "manual".into())]);
        assert_eq!(poll(&consumer, 2).await.len(), 60);
        commit_positions(&consumer, None).unwrap().await.unwrap();
        scene.cluster.lose_tail("t", 0, 50).unwrap();
        produce(scene, "new", 50..55);
        let batch = consumer.poll(None).await.unwrap();
        consumer.commit(&batch, None).await.unwrap();
        consumer.commit(Commit::Offsets(&BTreeMap::from([(partition(), 55)])), None).await.unwrap();
    });
}

#[test]
fn closing_below_the_offset_that_was_committed_for_the_lost_records_is_reported() {
    for (end, reports) in [(55, 1), (65, 0)] {
        play_all(async |scene, settings| {
            let consumer = caught_up(scene, settings).await;
            scene.cluster.lose_tail("t", 0, 50).unwrap();
            produce(scene, "new", 50..end);
            assert_eq!(poll(&consumer, 5).await, values("new", 50..end));
            consumer.close(None).await;
            let given_up = consumer.statistics().given_up;
            assert_eq!(given_up.len(), reports, "{given_up:?}");
            assert!(given_up.iter().all(|note| note.contains("offset 60") && note.contains("from 55")), "{given_up:?}");
        });
    }
}

#[test]
fn acknowledging_a_lost_record_does_not_finish_the_one_that_replaces_it() {
    play(config(1, WireVersion::V2), async |scene| {
        scene.cluster.create_topic("t", 1).unwrap();
        produce(scene, "old", 0..8);
        let consumer = scene.consumer(&[("commit_mode", "ack".into())]);
        let old = consumer.poll(None).await.unwrap();
        scene.cluster.lose_tail("t", 0, 5).unwrap();
        produce(scene, "new", 5..10);
        let new = consumer.poll(None).await.unwrap();
        consumer.ack_batch(&old).unwrap();
        sleep(6 * SECOND).await;
        assert_eq!((old.len(), scene.cluster.committed("g", "t")[&0]), (8, 5));
        consumer.ack_batch(&new).unwrap();
        sleep(6 * SECOND).await;
        assert_eq!(scene.cluster.committed("g", "t")[&0], 10);
    });
}
