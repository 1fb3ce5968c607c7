//! A job's verdict when topics vanish and its last commits are late, and the reasons that it logs.

use cursus_consumer::driver::RebalanceEvent;
use cursus_consumer::{Batching, Consumer, ErrorKind, Rebalance};
use cursus_embedded::WireVersion::{V1, V2};
use cursus_simulation::{Scene, play};
use tokio::time::{Instant, sleep, timeout};

use crate::jobs::{count, job};
use crate::lost_tail::{SECOND, commit_positions, config, finish};
use crate::patterns::{create, subscriber};
use crate::warnings::Warnings;

fn play_both(scene: impl AsyncFn(&Scene, Warnings) + Copy) {
    for version in [V1, V2] {
        play(config(3, version), async |it| {
            create(it, "t", 1, 5);
            scene(it, Warnings::capture()).await;
        });
    }
}

/// Polls until the job's last revocation callback is due, and returns its event.
async fn until_flush(job: &Consumer) -> RebalanceEvent {
    job.driver().listen();
    loop {
        finish(job, job.poll(Some(SECOND)).await.unwrap());
        match job.driver().next_rebalance() {
            Some(event) if matches!(event.rebalance(), Rebalance::Revoked(_)) => return event,
            event => drop(event.map(RebalanceEvent::done)),
        }
    }
}

/// Polls until the job closes. Checks that each poll keeps its timeout, and that the verdict is final.
async fn verdict(job: &Consumer) -> bool {
    loop {
        match timeout(2 * SECOND, job.poll(Some(SECOND))).await.expect("the poll's timeout holds") {
            Err(error) if error.kind() == ErrorKind::Closed => break,
            Err(error) => assert!(error.is_retryable(), "{error}"),
            Ok(batch) => drop(finish(job, batch)),
        }
    }
    let verdict = job.reached_end();
    job.close(None).await;
    assert_eq!(job.reached_end(), verdict);
    verdict
}

async fn fail_commits(scene: &Scene, seconds: u32) {
    scene.cluster.fail_next("BATCH_COMMIT", 10_000, "coordinator_not_available").unwrap();
    sleep(seconds * SECOND).await;
    scene.cluster.clear_faults();
}

#[test]
fn a_deleted_topic_makes_a_job_incomplete_only_if_it_was_named() {
    for mode in ["auto", "streaming"] {
        for is_named in [false, true] {
            play_both(async |scene, warnings| {
                for topic in ["t", "t-deleted"] {
                    scene.cluster.create_topic(topic, 2).unwrap();
                    scene.cluster.fill(topic, 300, 10_000).unwrap();
                }
                let settings =
                    [("stop_at_end", true.into()), ("mode", mode.into()), ("max_buffered_bytes", (1u64 << 20).into())];
                let job = subscriber(scene, &settings);
                if is_named {
                    job.subscribe(["t", "t-deleted"]).unwrap();
                }
                let mut records = job.records();
                let mut next = async || records.next().await.unwrap().inspect(|record| job.ack(record).unwrap());
                while next().await.unwrap().partition().topic.as_str() != "t-deleted" {}
                scene.cluster.delete_topic("t-deleted").unwrap();
                let deleted = Instant::now();
                let mut unread = 299;
                while let Some(record) = next().await {
                    unread -= u32::from(record.partition().topic.as_str() == "t-deleted");
                }
                // An open stream keeps delivering the deleted log.
                assert!(unread > 0 || mode == "streaming");
                let is_incomplete = is_named && unread > 0;
                assert!(deleted.elapsed() < 30 * SECOND, "{mode}: {:?}", deleted.elapsed());
                assert_eq!(job.reached_end(), !is_incomplete, "{mode}: {:?}", warnings.containing(""));
                assert_eq!(warnings.containing("without topic t-deleted").len(), usize::from(is_incomplete));
                assert_eq!(scene.cluster.committed("g.t", "t"), scene.cluster.end_offsets("t"));
            });
        }
    }
}

#[test]
fn the_last_batch_does_not_wait_for_a_deleted_topic() {
    play_both(async |scene, _| {
        create(scene, "t-deleted", 1, 5);
        scene.cluster.hold_watermark("t-deleted", 0, Some(0)).unwrap();
        let job = subscriber(scene, &[("stop_at_end", true.into())]);
        job.subscribe(["t", "t-deleted"]).unwrap();
        job.start(None).await.unwrap();
        scene.cluster.delete_topic("t-deleted").unwrap();
        let mut batches = job.batches_of(Batching::new(100, 200 * SECOND).unwrap());
        let batch = timeout(30 * SECOND, batches.next()).await.expect("the batch comes early");
        assert_eq!(batch.unwrap().unwrap().len(), 5);
    });
}

#[test]
fn a_job_still_owes_the_commit_of_a_named_topic_that_vanishes_in_the_flush() {
    play_both(async |scene, _| {
        scene.cluster.create_topic("t-empty", 1).unwrap();
        let job = subscriber(scene, &[("stop_at_end", true.into()), ("commit_mode", "manual".into())]);
        job.subscribe(["t", "t-empty"]).unwrap();
        let flush = until_flush(&job).await;
        scene.cluster.delete_topic("t").unwrap();
        sleep(30 * SECOND).await;
        drop(commit_positions(&job, None));
        flush.done();
        assert!(!tokio::join!(fail_commits(scene, 30), job.close(None), verdict(&job)).2);
    });
}

#[test]
fn a_denied_probe_is_retried_until_the_denial_has_lasted() {
    for error in ["partition_not_found partition=0", "topic_not_found topic=t"] {
        for (times, is_complete) in [(2, true), (10_000, false)] {
            play_both(async |scene, warnings| {
                scene.cluster.append_marker("t", 0).unwrap();
                let job = job(scene, &[]);
                job.start(None).await.unwrap();
                scene.cluster.fail_next("LIST_OFFSETS", times, error).unwrap();
                assert_eq!((count(&job).await, job.reached_end()), (5, is_complete));
                assert_eq!(warnings.containing("keep reporting it as unknown").is_empty(), is_complete);
            });
        }
    }
}

#[test]
fn a_denied_probe_is_retried_until_the_next_metadata_refresh() {
    play_both(async |scene, _| {
        scene.cluster.append_marker("t", 0).unwrap();
        let job = job(scene, &[("metadata_refresh_ms", 120_000u64.into())]);
        job.start(None).await.unwrap();
        scene.cluster.fail_next("LIST_OFFSETS", 10_000, "topic_not_found topic=t").unwrap();
        let recovery = async {
            sleep(100 * SECOND).await;
            scene.cluster.clear_faults();
        };
        assert_eq!((tokio::join!(count(&job), recovery).0, job.reached_end()), (5, true));
    });
}

#[test]
fn a_job_waits_for_a_queued_commit() {
    for is_in_flush in [false, true] {
        play_both(async |scene, _| {
            let job = job(scene, &[("commit_mode", "manual".into())]);
            let flush =
                if is_in_flush { Some(until_flush(&job).await) } else { job.poll(None).await.map(|_| None).unwrap() };
            drop(commit_positions(&job, None).unwrap());
            drop(flush.map(RebalanceEvent::done));
            assert!(tokio::join!(fail_commits(scene, 15), verdict(&job)).1);
            assert_eq!(scene.cluster.committed("g", "t")[&0], 5);
        });
    }
}

#[test]
fn a_poll_reports_a_close_only_after_the_verdict() {
    for (outage_seconds, is_complete) in [(3, true), (30, false)] {
        play_both(async |scene, warnings| {
            let job = job(scene, &[("commit_mode", "manual".into())]);
            let flush = until_flush(&job).await;
            drop(commit_positions(&job, None).unwrap());
            flush.done();
            assert_eq!(
                tokio::join!(fail_commits(scene, outage_seconds), job.close(None), verdict(&job)).2,
                is_complete
            );
            assert_eq!(warnings.containing("last commit of t-0 was not confirmed").is_empty(), is_complete);
        });
    }
}

#[test]
fn a_job_says_that_a_rebalance_interrupted_its_flush() {
    play_both(async |scene, warnings| {
        let job = job(scene, &[("commit_mode", "manual".into())]);
        let flush = until_flush(&job).await;
        scene.cluster.expire_member("g", &job.statistics().member.unwrap()).unwrap();
        sleep(5 * SECOND).await;
        flush.done();
        assert!(!verdict(&job).await);
        assert_eq!(warnings.containing("a rebalance interrupted the flush").len(), 1);
    });
}

#[test]
fn a_callback_can_tell_the_last_flush_from_a_stop() {
    for is_stopped in [false, true] {
        play_both(async |scene, _| {
            let job = job(scene, &[]);
            finish(&job, job.poll(None).await.unwrap());
            if is_stopped {
                job.stop(None);
            }
            let _flush = until_flush(&job).await;
            assert_eq!(job.reached_end(), !is_stopped);
        });
    }
}

#[test]
fn a_broker_error_is_fatal_only_if_it_closes_the_consumer() {
    play_both(async |scene, _| {
        let job = job(scene, &[("commit_mode", "auto".into())]);
        let batch = job.poll(None).await.unwrap();
        scene.cluster.fail_next("BATCH_COMMIT", 1_000, "coordinator_error").unwrap();
        let errors = [job.commit(&batch, None).await.unwrap_err(), job.poll(None).await.unwrap_err()];
        let expected = [(ErrorKind::Broker, false), (ErrorKind::Broker, true)];
        assert_eq!(errors.map(|error| (error.kind(), error.is_fatal())), expected);
    });
}
