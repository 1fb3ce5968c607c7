//! Logs whose records are hard to compare with those fetched earlier: repeated values and compacted keys.

use std::ops::Range;

use cursus_simulation::Scene;

use crate::lost_tail::{play_all, poll, produce, values};

/// Writes records of which some are the same `ping`, and returns their values.
fn produce_with_pings(scene: &Scene, prefix: &str, offsets: Range<u64>, is_ping: fn(u64) -> bool) -> Vec<String> {
    let value = |offset| if is_ping(offset) { "ping".to_owned() } else { format!("{prefix}{offset}") };
    let values: Vec<_> = offsets.map(value).collect();
    scene.cluster.produce("t", 0, values.iter().map(|value| ("", value.clone()))).unwrap();
    values
}

/// Writes records with one key, so that compaction keeps only the last.
fn produce_updates(scene: &Scene, offsets: Range<u64>) {
    scene.cluster.produce("t", 0, values("update", offsets).into_iter().map(|value| ("key", value))).unwrap();
}

#[test]
fn a_repeated_value_does_not_vouch_for_the_records_before_it() {
    let patterns: [fn(u64) -> bool; 5] =
        [|it| it % 4 == 0, |it| it % 4 == 1, |it| it % 4 == 2, |it| it % 4 == 3, |it| it > 60];
    for is_ping in patterns {
        play_all(async |scene, settings| {
            produce_with_pings(scene, "old", 0..100, is_ping);
            let consumer = scene.consumer(settings);
            assert_eq!(poll(&consumer, 2).await.len(), 100);
            scene.cluster.lose_tail("t", 0, 60).unwrap();
            let new = produce_with_pings(scene, "new", 60..110, is_ping);
            let received = poll(&consumer, 5).await;
            assert!(received.ends_with(&new) && received.len() <= new.len() + 1, "{received:?}");
        });
    }
}

#[test]
fn identical_records_are_repeated_only_if_the_log_was_seen_without_them() {
    play_all(async |scene, settings| {
        produce_with_pings(scene, "old", 0..60, |offset| offset >= 50);
        let consumer = scene.consumer(settings);
        assert_eq!(poll(&consumer, 2).await.len(), 60);
        scene.cluster.cut_connections(None).unwrap();
        assert!(poll(&consumer, 15).await.is_empty());
        scene.cluster.lose_tail("t", 0, 55).unwrap();
        assert!(poll(&consumer, 2).await.is_empty());
        produce_with_pings(scene, "new", 55..60, |_| true);
        assert_eq!(poll(&consumer, 5).await, ["ping"; 10]);
    });
}

#[test]
fn compaction_of_the_compared_records_is_no_truncation() {
    play_all(async |scene, settings| {
        produce_updates(scene, 0..200);
        let consumer = scene.consumer(settings);
        assert_eq!(poll(&consumer, 2).await.len(), 200);
        scene.cluster.cut_connections(None).unwrap();
        produce_updates(scene, 200..205);
        scene.cluster.compact("t", 0).unwrap();
        assert_eq!(poll(&consumer, 15).await, ["update204"]);
        assert_eq!((consumer.statistics().log_truncations, consumer.health().reason), (0, None));
    });
}

#[test]
fn a_lost_tail_of_a_compacted_log_does_not_replay_the_partition() {
    play_all(async |scene, settings| {
        produce(scene, "old", 0..10);
        produce_updates(scene, 10..40);
        produce(scene, "old", 40..60);
        let consumer = scene.consumer(settings);
        assert_eq!(poll(&consumer, 2).await.len(), 60);
        scene.cluster.compact("t", 0).unwrap();
        scene.cluster.lose_tail("t", 0, 50).unwrap();
        produce(scene, "new", 50..65);
        assert_eq!(poll(&consumer, 5).await, values("new", 50..65));
    });
}

#[test]
fn compaction_of_the_last_compared_record_does_not_hide_a_lost_tail() {
    play_all(async |scene, settings| {
        produce(scene, "old", 0..60);
        let consumer = scene.consumer(settings);
        assert_eq!(poll(&consumer, 2).await.len(), 60);
        scene.cluster.lose_tail("t", 0, 50).unwrap();
        produce(scene, "new", 50..52);
        produce_updates(scene, 52..65);
        scene.cluster.compact("t", 0).unwrap();
        assert_eq!(poll(&consumer, 5).await, ["new50", "new51", "update64"]);
    });
}
