//! Jobs that cannot read all their records, because retention deletes some or a rebalance interrupts a replay, and
//! jobs whose commit mode refuses their calls.

use std::collections::BTreeMap;
use std::time::Duration;

use cursus_consumer::{Commit, Consumer, ErrorKind, Result};
use cursus_embedded::Options;
use cursus_simulation::{Scene, play};
use tokio::time::sleep;

use crate::warnings::Warnings;

fn job(scene: &Scene, group: &str) -> Consumer {
    scene.consumer(&[("stop_at_end", true.into()), ("group_id", group.into())])
}

/// Reads to the end, and returns the number of records.
async fn read(consumer: &Consumer) -> Result<u64> {
    let mut records = consumer.records();
    let mut count = 0;
    while let Some(record) = records.next().await? {
        consumer.ack(&record)?;
        count += 1;
    }
    Ok(count)
}

/// Creates a topic whose first 5 records the group `g` has committed, and appends more.
async fn committed_and_more(scene: &Scene, more: u64) {
    scene.cluster.create_topic("t", 1).unwrap();
    scene.cluster.fill("t", 5, 10).unwrap();
    assert_eq!(read(&job(scene, "g")).await.unwrap(), 5);
    scene.cluster.fill("t", more, 10).unwrap();
}

#[test]
fn a_job_that_has_lost_records_to_retention_commits_the_rest_and_is_incomplete() {
    let log = Warnings::capture();
    play(Options::default(), async |scene| {
        committed_and_more(scene, 95).await;
        scene.cluster.delete_records("t", 0, 60).unwrap();

        let late = job(scene, "g");
        assert_eq!((read(&late).await.unwrap(), late.reached_end()), (40, false));
        assert_eq!(scene.cluster.committed("g", "t")[&0], 100);
        assert_eq!(log.containing("the job is incomplete, because 55 of its offsets were deleted").len(), 1);

        for (group, records) in [("new", 40), ("g", 0)] {
            let complete = job(scene, group);
            assert_eq!((read(&complete).await.unwrap(), complete.reached_end()), (records, true), "{group}");
        }
    });
}

#[test]
fn a_job_whose_records_were_all_deleted_is_incomplete() {
    play(Options::default(), async |scene| {
        committed_and_more(scene, 95).await;
        scene.cluster.delete_records("t", 0, 100).unwrap();
        let late = job(scene, "g");
        assert_eq!((read(&late).await.unwrap(), late.reached_end(), late.statistics().lost_records), (0, false, 95));
    });
}

/// Makes the member lose its partition and get it back.
async fn rebalance(scene: &Scene, consumer: &Consumer) {
    scene.cluster.expire_member("g", &consumer.statistics().member.unwrap()).unwrap();
    sleep(Duration::from_secs(10)).await;
}

#[test]
fn a_job_whose_refused_calls_nobody_notices_is_incomplete_unless_it_also_commits() {
    for (call, commits) in [("ack", false), ("commit", false), ("ack", true)] {
        let warnings = Warnings::capture();
        play(Options::default(), async |scene| {
            crate::patterns::create(scene, "t", 1, 10);
            let job = scene.consumer(&[("stop_at_end", true.into()), ("enable_auto_commit", false.into())]);
            let mut records = job.records();
            while let Some(record) = records.next().await.unwrap() {
                let result = if call == "ack" { job.ack(&record) } else { job.commit(Commit::All, None).await };
                result.unwrap_err();
                if commits {
                    job.commit(&record, None).await.unwrap();
                }
            }
            assert_eq!(job.reached_end(), commits);
        });
        if commits {
            warnings.assert_none();
        } else {
            warnings.assert_one(&["the job is incomplete", "enable_auto_commit=false"]);
        }
    }
}

#[test]
fn a_rebalance_that_interrupts_a_replay_from_the_beginning_fails_the_loop() {
    play(Options::default(), async |scene| {
        committed_and_more(scene, 10).await;
        let replay = job(scene, "g");
        replay.seek_to_beginning(None, None).await.unwrap();
        rebalance(scene, &replay).await;

        let error = read(&replay).await.unwrap_err();
        assert_eq!((error.kind(), replay.reached_end()), (ErrorKind::InvalidState, false));
        assert!(error.message().contains("the replay of t-0") && error.message().contains("on_assigned"), "{error}");
    });
}

#[test]
fn a_rebalance_that_interrupts_a_replay_from_an_offset_fails_the_loop_too() {
    play(Options::default(), async |scene| {
        committed_and_more(scene, 10).await;
        let replay = job(scene, "g");
        replay.start(None).await.unwrap();
        replay.seek(&replay.assignment()[0], 2).unwrap();
        rebalance(scene, &replay).await;

        let error = read(&replay).await.unwrap_err();
        assert_eq!((error.kind(), replay.reached_end()), (ErrorKind::InvalidState, false));
        assert!(error.message().contains("the replay of t-0"), "{error}");
    });
}

#[test]
fn a_replay_is_complete_although_a_marker_precedes_the_committed_offset() {
    play(Options::default(), async |scene| {
        crate::patterns::create(scene, "t", 1, 5);
        scene.cluster.append_marker("t", 0).unwrap();
        let consumer = scene.consumer(&[]);
        consumer.start(None).await.unwrap();
        let partition = consumer.assignment().remove(0);
        consumer.seek(&partition, 6).unwrap();
        consumer.commit(&BTreeMap::from([(partition.clone(), 6)]), None).await.unwrap();

        consumer.seek(&partition, 2).unwrap();
        consumer.ack_batch(&consumer.poll(None).await.unwrap()).unwrap();
        assert!(consumer.poll(Some(Duration::from_secs(60))).await.unwrap().is_empty());
        rebalance(scene, &consumer).await;
        assert_eq!(consumer.poll(None).await.unwrap_err().kind(), ErrorKind::Rebalancing);
    });
}

#[test]
fn an_on_assigned_that_does_not_seek_again_leaves_the_replay_incomplete() {
    play(Options::default(), async |scene| {
        committed_and_more(scene, 10).await;
        let replay = job(scene, "g");
        replay.on_assigned(async |_, _| Ok::<_, &str>(())).unwrap();
        replay.seek_to_beginning(None, None).await.unwrap();
        rebalance(scene, &replay).await;
        assert_eq!((read(&replay).await.unwrap(), replay.reached_end()), (10, false));
    });
}

#[test]
fn a_replay_survives_a_rebalance_if_it_seeks_in_on_assigned() {
    play(Options::default(), async |scene| {
        committed_and_more(scene, 10).await;
        let replay = job(scene, "g");
        replay
            .on_assigned(async |consumer, partitions| consumer.seek_to_beginning(Some(&partitions), None).await)
            .unwrap();
        replay.ack_batch(&replay.poll_at_most(1, None).await.unwrap()).unwrap();
        rebalance(scene, &replay).await;
        assert_eq!((read(&replay).await.unwrap(), replay.reached_end()), (15, true));
    });
}

#[test]
fn a_rebalance_after_a_replay_has_passed_the_committed_offset_is_no_error() {
    play(Options::default(), async |scene| {
        committed_and_more(scene, 10).await;
        let replay = job(scene, "g");
        replay.seek_to_beginning(None, None).await.unwrap();
        assert_eq!(replay.poll_at_most(5, None).await.unwrap().len(), 5);
        rebalance(scene, &replay).await;
        assert_eq!((read(&replay).await.unwrap(), replay.reached_end()), (10, true));
    });
}
