//! The warning that retention has deleted the offset 0 that `auto_offset_reset=latest` committed.

use cursus_embedded::WireVersion::{V1, V2};
use cursus_simulation::play;

use crate::lost_tail::{config, poll};
use crate::warnings::Warnings;

#[test]
fn a_committed_zero_warns_only_if_it_has_been_deleted() {
    for version in [V1, V2] {
        for (reset, earliest) in [("latest", 0), ("latest", 6), ("latest", 10), ("error", 6)] {
            play(config(3, version), async |scene| {
                let warnings = Warnings::capture();
                scene.cluster.create_topic("t", 1).unwrap();
                let first = scene.consumer(&[("auto_offset_reset", "latest".into())]);
                first.start(None).await.unwrap();
                first.close(None).await;
                scene.cluster.fill("t", 10, 10).unwrap();
                scene.cluster.delete_records("t", 0, earliest).unwrap();

                let second = scene.consumer(&[("auto_offset_reset", reset.into())]);
                assert_eq!(poll(&second, 5).await.len() as u64, 10 - earliest);
                let found = warnings.containing(&format!("{earliest} unread offsets"));
                assert_eq!(found.len(), usize::from(earliest > 0), "{version}, {reset}, {earliest}");
            });
        }
    }
}

#[test]
fn a_new_group_does_not_warn_of_deleted_records() {
    for version in [V1, V2] {
        for (reset, records) in [("earliest", 4), ("latest", 0)] {
            play(config(3, version), async |scene| {
                let warnings = Warnings::capture();
                scene.cluster.create_topic("t", 1).unwrap();
                scene.cluster.fill("t", 10, 10).unwrap();
                scene.cluster.delete_records("t", 0, 6).unwrap();
                let consumer = scene.consumer(&[("auto_offset_reset", reset.into())]);
                assert_eq!((poll(&consumer, 5).await.len(), warnings.containing("")), (records, vec![]));
            });
        }
    }
}

#[test]
fn a_stale_watermark_is_not_reported_as_a_deleted_commit() {
    for (version, watermark) in [(V1, 0), (V1, 3), (V2, 0)] {
        play(config(3, version), async |scene| {
            let warnings = Warnings::capture();
            scene.cluster.create_topic("t", 1).unwrap();
            scene.cluster.fill("t", 10, 10).unwrap();
            scene.cluster.delete_records("t", 0, 6).unwrap();
            scene.cluster.hold_watermark("t", 0, Some(watermark)).unwrap();
            scene.consumer(&[("auto_offset_reset", "latest".into())]).start(None).await.unwrap();
            assert!(warnings.containing("the committed offset 0").is_empty(), "{version}, {watermark}");
        });
    }
}
