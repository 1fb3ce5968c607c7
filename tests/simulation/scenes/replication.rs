//! A new leader whose copies of binary records are damaged.

use std::ops::Range;

use cursus_simulation::Scene;

use crate::lost_tail::{partition, play_all, poll, produce, values};
use crate::warnings::Warnings;

/// Writes records with binary keys, and values of which the odd ones are longer than what a fingerprint covers.
fn produce_binary(scene: &Scene, offsets: Range<u64>) {
    let record = |offset: u64| {
        let unit = [b"\x08\x96\x01", format!("old{offset}").as_bytes()].concat();
        (offset.to_be_bytes().to_vec(), unit.repeat(1 + 200 * (offset % 2) as usize))
    };
    scene.cluster.produce("t", 0, offsets.map(record)).unwrap();
}

fn elect_follower(scene: &Scene) {
    scene.cluster.damage_binary_records("t", 0).unwrap();
    scene.cluster.move_leader("t", 0, 1).unwrap();
}

#[test]
fn a_leader_with_damaged_records_causes_one_warning_and_no_repeats() {
    play_all(async |scene, settings| {
        let warnings = Warnings::capture();
        produce_binary(scene, 0..1_000);
        let consumer = scene.consumer(settings);
        assert_eq!(poll(&consumer, 8).await.len(), 1_000);
        elect_follower(scene);
        assert!(poll(&consumer, 40).await.is_empty());
        scene.cluster.cut_connections(None).unwrap();
        produce(scene, "new", 1_000..1_005);
        assert_eq!(poll(&consumer, 15).await, values("new", 1_000..1_005));
        assert_eq!((consumer.statistics().log_truncations, consumer.health().reason), (0, None));
        let leader = &consumer.statistics().partitions[&partition()].leader;
        warnings.assert_one(&["binary records of t-0 are damaged", leader.as_ref().unwrap()]);
    });
}

#[test]
fn a_tail_that_a_leader_with_damaged_records_lacks_is_located() {
    play_all(async |scene, settings| {
        produce_binary(scene, 0..60);
        let consumer = scene.consumer(settings);
        assert_eq!(poll(&consumer, 2).await.len(), 60);
        elect_follower(scene);
        scene.cluster.lose_tail("t", 0, 50).unwrap();
        produce(scene, "new", 50..65);
        assert_eq!(poll(&consumer, 15).await, values("new", 50..65));
    });
}

#[test]
fn a_lost_tail_is_noticed_if_the_new_records_differ_only_in_bytes_that_are_not_text() {
    play_all(async |scene, settings| {
        let write = |bytes: Range<u8>| scene.cluster.produce("t", 0, bytes.map(|byte| ("", vec![byte]))).unwrap();
        write(128..188);
        let consumer = scene.consumer(settings);
        assert_eq!(poll(&consumer, 2).await.len(), 60);
        scene.cluster.lose_tail("t", 0, 50).unwrap();
        write(200..215);
        assert_eq!(poll(&consumer, 15).await.len(), 15);
    });
}

#[test]
fn text_with_replacement_characters_causes_no_warning() {
    play_all(async |scene, settings| {
        let warnings = Warnings::capture();
        produce(scene, "\u{fffd}", 0..60);
        let consumer = scene.consumer(settings);
        assert_eq!(poll(&consumer, 2).await.len(), 60);
        elect_follower(scene);
        assert!(poll(&consumer, 40).await.is_empty());
        warnings.assert_none();
    });
}
