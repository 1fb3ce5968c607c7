//! Commits that the broker keeps refusing show in the default log, even if the application ignores their results.

use cursus_consumer::{Consumer, State, Value};
use cursus_embedded::WireVersion::V2;
use cursus_simulation::{Scene, play};
use tokio::time::sleep;

use crate::lost_tail::{SECOND, commit_positions, config, partition, poll};
use crate::patterns::create;
use crate::warnings::Warnings;

const FINAL: &str = "disk_full";
const RETRIED: &str = "coordinator_error reason=\"sync publish failed: disk_full\"";

async fn started(scene: &Scene, protocol: &str, commit_mode: Value) -> Consumer {
    create(scene, "t", 1, 0);
    let consumer = scene.consumer(&[
        ("group_protocol", protocol.into()),
        ("commit_mode", commit_mode),
        ("auto_commit_interval_ms", 1_000u64.into()),
    ]);
    consumer.start(None).await.unwrap();
    consumer
}

/// Processes a record a second. With `commit_mode=manual`, it starts a commit for each, and ignores the result.
async fn process(scene: &Scene, consumer: &Consumer, seconds: u32) {
    for _ in 0..seconds {
        scene.cluster.fill("t", 1, 10).unwrap();
        assert_eq!(poll(consumer, 1).await.len(), 1);
        if consumer.settings().commit_mode() == Some("manual") {
            drop(commit_positions(consumer, None).unwrap());
        }
    }
}

async fn stop(consumer: &Consumer) {
    consumer.stop(None);
    while consumer.state() != State::Closed {
        let _ = consumer.poll(Some(SECOND)).await;
        sleep(SECOND).await;
    }
}

/// Plays a scene for each kind of group, of commit and of refusal.
fn play_refusals(test: impl AsyncFn(&Scene, Consumer, &str) + Copy) {
    for protocol in ["classic", "cooperative", "multi_topic"] {
        for (commit_mode, error) in
            [Some("manual"), Some("auto"), None].into_iter().flat_map(|it| [(it, FINAL), (it, RETRIED)])
        {
            let commit_mode = commit_mode.map_or(Value::Unset, Value::from);
            let mut config = config(1, V2);
            config.cooperative_groups = true;
            play(config, async |scene| test(scene, started(scene, protocol, commit_mode).await, error).await);
        }
    }
}

#[test]
fn refusals_warn_after_ten_seconds_and_then_once_a_minute() {
    play_refusals(async |scene, consumer, error| {
        let warnings = Warnings::capture();
        scene.cluster.fail_next("BATCH_COMMIT", 100_000, error).unwrap();
        process(scene, &consumer, 9).await;
        warnings.assert_none();
        process(scene, &consumer, 56).await;
        warnings.assert_one(&["refused commits", "t-0", "disk_full"]);
        process(scene, &consumer, 20).await;
        assert_eq!(warnings.containing("refused commits").len(), 2);
    });
}

#[test]
fn brief_refusals_leave_no_warning_at_a_stop() {
    play_refusals(async |scene, consumer, error| {
        let warnings = Warnings::capture();
        for _ in 0..5 {
            scene.cluster.fail_next("BATCH_COMMIT", 2, error).unwrap();
            process(scene, &consumer, 6).await;
        }
        stop(&consumer).await;
        warnings.assert_none();
        assert_eq!(consumer.statistics().given_up, [""; 0]);
        assert_eq!(scene.cluster.committed("g", "t")[&0], 30);
    });
}

#[test]
fn a_stop_whose_last_commit_is_refused_is_incomplete() {
    play_refusals(async |scene, consumer, error| {
        let warnings = Warnings::capture();
        scene.cluster.fail_next("BATCH_COMMIT", 100_000, error).unwrap();
        process(scene, &consumer, 1).await;
        stop(&consumer).await;
        warnings.assert_one(&["the shutdown was incomplete", "committing t-0 at 1", "disk_full"]);
        assert_eq!(consumer.statistics().given_up.len(), 1);
    });
}

#[test]
fn refusals_of_the_applications_own_commits_leave_it_ready() {
    play(config(1, V2), async |scene| {
        let consumer = started(scene, "classic", "manual".into()).await;
        scene.cluster.fail_next("BATCH_COMMIT", 100_000, FINAL).unwrap();
        process(scene, &consumer, 15).await;
        assert_eq!(consumer.health().reason, None);
    });
}

#[test]
fn two_isolated_refusals_on_a_quiet_topic_cause_no_warning() {
    play(config(1, V2), async |scene| {
        let warnings = Warnings::capture();
        let consumer = started(scene, "classic", "manual".into()).await;
        for error in [FINAL, RETRIED] {
            scene.cluster.fail_next("BATCH_COMMIT", 1, error).unwrap();
            process(scene, &consumer, 1).await;
            poll(&consumer, 20).await;
        }
        assert_eq!(scene.cluster.committed("g", "t")[&0], 2);
        warnings.assert_none();
    });
}

#[test]
fn a_seek_back_makes_a_refused_commit_obsolete() {
    play(config(1, V2), async |scene| {
        let warnings = Warnings::capture();
        let consumer = started(scene, "classic", "manual".into()).await;
        scene.cluster.fail_next("BATCH_COMMIT", 1, FINAL).unwrap();
        process(scene, &consumer, 1).await;
        sleep(SECOND).await;
        consumer.seek(&partition(), 0).unwrap();
        stop(&consumer).await;
        warnings.assert_none();
    });
}
