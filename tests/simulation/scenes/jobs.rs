//! A job with `stop_at_end` must end, and must not look complete when it is not.

use cursus_consumer::{Batch, Consumer, Handler, Record, RunOptions, Value};
use cursus_embedded::WireVersion;
use cursus_simulation::{Scene, play};
use tokio::time::{Instant, sleep, timeout};

use crate::lost_tail::{SECOND, config, finish, play_all, produce};
use crate::restarts::{Settings, commit_all, fail_over};

const DENIED: &str = "NOT_AUTHORIZED_FOR_OPERATION command=GROUP_STATUS permission=group";

pub(crate) fn job(scene: &Scene, settings: Settings<'_>) -> Consumer {
    scene.consumer(&[settings, &[("stop_at_end", true.into())]].concat())
}

/// Returns how many records a job receives before it ends.
pub(crate) async fn count(job: &Consumer) -> usize {
    let (mut records, mut count) = (job.records(), 0);
    while let Some(record) = timeout(120 * SECOND, records.next()).await.expect("the job ends").unwrap() {
        finish(job, Batch::from_records([&record]).unwrap());
        count += 1;
    }
    count
}

/// Runs a job that must reach its end, and returns how many records it has received.
pub(crate) async fn complete(scene: &Scene, settings: Settings<'_>) -> usize {
    let job = job(scene, settings);
    let count = count(&job).await;
    assert!(job.reached_end());
    count
}

/// Plays a scene for each kind of group, with 600 records and this session timeout on the brokers.
fn play_groups(partitions: u32, session_seconds: u32, scene: impl AsyncFn(&Scene, Settings<'_>) + Copy) {
    use WireVersion::{V1, V2};
    for (version, protocol) in [(V1, "classic"), (V2, "classic"), (V2, "cooperative"), (V2, "multi_topic")] {
        let mut config = config(3, version);
        (config.session_timeout, config.expiry_check) = (session_seconds * SECOND, 5 * SECOND);
        play(config, async |it| {
            it.cluster.create_topic("t", partitions).unwrap();
            it.cluster.fill("t", 600, 10).unwrap();
            scene(it, &[("group_protocol", protocol.into())]).await;
        });
    }
}

/// Returns the scene's first consumer, which has joined the group and no longer reaches any broker.
async fn crashed(scene: &Scene, settings: Settings<'_>) -> Consumer {
    let consumer = job(scene, settings);
    consumer.start(None).await.unwrap();
    (0..3).for_each(|broker| scene.cut_off(0, broker));
    consumer
}

#[test]
fn a_job_takes_over_from_its_crashed_predecessor() {
    // The consumer expects sessions of 10 s.
    for (partitions, session_seconds) in [(2, 10), (1, 10), (2, 45)] {
        play_groups(partitions, session_seconds, async |scene, settings| {
            let _crashed = crashed(scene, settings).await;
            assert_eq!(complete(scene, settings).await, 600, "{settings:?}");
        });
    }
}

#[test]
fn a_job_outlasts_the_member_of_a_lost_join_reply() {
    play_groups(2, 10, async |scene, settings| {
        scene.cluster.lose_reply("JOIN_GROUP", 1).unwrap();
        assert_eq!(complete(scene, settings).await, 600, "{settings:?}");
    });
}

#[test]
fn a_job_that_may_not_describe_its_group_waits_for_a_session_timeout() {
    for (is_crashed, expected) in [(true, 600), (false, 300)] {
        play_groups(2, 10, async |scene, settings| {
            let other = if is_crashed { crashed(scene, settings).await } else { scene.consumer(settings) };
            other.start(None).await.unwrap();
            let job = job(scene, settings);
            job.start(None).await.unwrap();
            scene.cluster.fail_next("GROUP_STATUS", 10_000, DENIED).unwrap();
            assert_eq!((count(&job).await, job.reached_end()), (expected, true), "{settings:?}");
        });
    }
}

#[test]
fn a_job_leaves_a_live_member_its_partitions() {
    play_groups(2, 10, async |scene, settings| {
        let (other, start) = (scene.consumer(settings), Instant::now());
        other.start(None).await.unwrap();
        assert_eq!(complete(scene, settings).await, 300, "{settings:?}");
        assert!(start.elapsed() < 10 * SECOND, "{settings:?}: {:?}", start.elapsed());
    });
}

#[test]
fn a_job_does_not_wait_for_a_member_whose_partitions_are_finished() {
    play_groups(2, 10, async |scene, settings| {
        let other = scene.consumer(settings);
        assert_eq!(crate::lost_tail::poll(&other, 8).await.len(), 600);
        (0..3).for_each(|broker| scene.cut_off(0, broker));
        let start = Instant::now();
        assert_eq!(complete(scene, settings).await, 0);
        assert!(start.elapsed() < SECOND, "{settings:?}: {:?}", start.elapsed());
    });
}

#[test]
fn a_job_has_not_reached_the_end_of_partitions_that_its_group_never_assigns() {
    play(config(1, WireVersion::V1), async |scene| {
        scene.cluster.create_topic("t", 1).unwrap();
        assert_eq!(complete(scene, &[]).await, 0);
        scene.cluster.create_topic("t", 2).unwrap();
        scene.cluster.produce("t", 1, [("", "unassigned")]).unwrap();
        let job = job(scene, &[]);
        assert_eq!((count(&job).await, job.reached_end()), (0, false));
    });
}

#[test]
fn a_job_does_not_take_its_end_from_a_former_leader() {
    for known_brokers in [3, 1] {
        play_all(async |scene, settings| {
            fail_over(scene).await;
            scene.cluster.restart_broker(0).await.unwrap();
            let brokers = Value::List(scene.cluster.brokers()[..known_brokers].to_vec());
            assert_eq!(complete(scene, &[settings, &[("brokers", brokers)]].concat()).await, 60);
        });
    }
}

#[test]
fn a_job_waits_for_a_stale_watermark() {
    for watermark in [200, 0] {
        play_all(async |scene, settings| {
            produce(scene, "old", 0..341);
            scene.cluster.hold_watermark("t", 0, Some(watermark)).unwrap();
            let recovery = async {
                sleep(20 * SECOND).await;
                produce(scene, "new", 341..350);
                scene.cluster.hold_watermark("t", 0, None).unwrap();
            };
            assert_eq!(tokio::join!(complete(scene, settings), recovery).0, 341);
        });
    }
}

#[test]
fn a_job_whose_last_records_stay_unreadable_ends_as_incomplete() {
    play(config(3, WireVersion::V2), async |scene| {
        scene.cluster.create_topic("t", 1).unwrap();
        produce(scene, "old", 0..341);
        scene.cluster.hold_watermark("t", 0, Some(200)).unwrap();
        let job = job(scene, &[]);
        assert_eq!((count(&job).await, job.reached_end()), (200, false));
        assert_eq!(scene.cluster.committed("g", "t")[&0], 200);
    });
}

#[test]
fn a_job_does_not_keep_the_end_of_a_leader_that_was_behind_the_committed_offset() {
    play_all(async |scene, settings| {
        produce(scene, "old", 0..60);
        commit_all(scene, settings, 60).await;
        scene.cluster.lose_tail("t", 0, 55).unwrap();
        let recovery = async {
            sleep(SECOND).await;
            produce(scene, "old", 55..70);
        };
        assert_eq!(tokio::join!(complete(scene, settings), recovery).0, 15);
    });
}

#[test]
fn a_job_replaces_an_end_below_the_committed_offset_even_if_no_fetcher_sees_the_short_log() {
    play_groups(1, 10, async |scene, settings| {
        let holder = scene.consumer(settings);
        assert_eq!(crate::lost_tail::poll(&holder, 8).await.len(), 600);
        (0..3).for_each(|broker| scene.cut_off(0, broker));
        scene.cluster.lose_tail("t", 0, 595).unwrap();
        let recovery = async {
            sleep(SECOND).await;
            produce(scene, "old", 595..700);
        };
        // A job that is assigned the partition at once also repeats the five records that it saw missing.
        let count = tokio::join!(complete(scene, settings), recovery).0;
        assert!([100, 105].contains(&count), "{count}");
    });
}

#[test]
fn a_job_notices_a_member_that_dies_while_it_waits_for_another() {
    play_groups(3, 60, async |scene, settings| {
        let (dying, slow) = (scene.consumer(settings), scene.consumer(settings));
        dying.start(None).await.unwrap();
        slow.start(None).await.unwrap();
        sleep(40 * SECOND).await;
        (0..3).for_each(|broker| scene.cut_off(1, broker));
        let job = job(scene, settings);
        let faults = async {
            sleep(10 * SECOND).await;
            (0..3).for_each(|broker| scene.cut_off(0, broker));
            sleep(10 * SECOND).await;
            scene.heal();
            (0..3).for_each(|broker| scene.cut_off(0, broker));
        };
        tokio::join!(count(&job), faults);
        job.close(None).await;
        assert_eq!(scene.members("g"), 1, "the dead member has expired");
    });
}

#[test]
fn a_job_ends_although_a_partition_of_a_recreated_topic_stays_empty() {
    play(config(3, WireVersion::V1), async |scene| {
        scene.cluster.create_topic("t", 2).unwrap();
        scene.cluster.fill("t", 100, 10).unwrap();
        assert_eq!(complete(scene, &[]).await, 100);
        scene.cluster.delete_topic("t").unwrap();
        scene.cluster.create_topic("t", 2).unwrap();
        produce(scene, "new", 0..10);
        assert_eq!(complete(scene, &[]).await, 10);
    });
}

#[test]
fn a_job_that_cannot_locate_a_loss_ends_as_incomplete() {
    play(config(1, WireVersion::V1), async |scene| {
        scene.cluster.create_topic("t", 1).unwrap();
        produce(scene, "old", 0..1_000);
        assert_eq!(complete(scene, &[]).await, 1_000);
        scene.cluster.lose_tail("t", 0, 0).unwrap();
        produce(scene, "new", 0..600);
        let job = job(scene, &[]);
        assert_eq!((count(&job).await, job.reached_end()), (500, false));
    });
}

#[test]
fn a_job_checks_the_log_of_a_crashed_leader_before_its_last_commit() {
    play(config(1, WireVersion::V2), async |scene| {
        scene.cluster.create_topic("t", 1).unwrap();
        produce(scene, "old", 0..1_000);
        let job = job(scene, &[("auto_commit_interval_ms", 3_600_000u64.into())]);
        job.start(None).await.unwrap();
        sleep(SECOND).await;
        scene.cluster.kill_broker(0).await.unwrap();
        scene.cluster.lose_tail("t", 0, 500).unwrap();
        let restart = async {
            sleep(2 * SECOND).await;
            scene.cluster.restart_broker(0).await.unwrap();
        };
        tokio::join!(count(&job), restart);
        assert_eq!(scene.cluster.committed("g", "t")[&0], 500);
    });
}

#[test]
fn a_job_that_is_stopped_during_an_outage_has_not_reached_its_end() {
    play(config(1, WireVersion::V2), async |scene| {
        scene.cluster.create_topic("t", 1).unwrap();
        produce(scene, "old", 0..10);
        scene.cluster.kill_broker(0).await.unwrap();
        let job = job(scene, &[]);
        let signal = async {
            sleep(3 * SECOND).await;
            job.stop(None);
        };
        let handler = Handler::each_record(|_: Record| async { Ok::<_, &str>(()) });
        tokio::join!(job.run_with(RunOptions::default(), handler), signal).0.unwrap();
        assert!(!job.reached_end());
    });
}

#[test]
fn a_pipeline_reaches_its_end_only_if_its_last_records_are_acknowledged_and_committed() {
    for (acknowledges, is_down) in [(true, false), (false, false), (true, true)] {
        play(config(1, WireVersion::V2), async |scene| {
            scene.cluster.create_topic("t", 1).unwrap();
            produce(scene, "old", 0..1);
            let job = job(scene, &[("commit_mode", "ack".into())]);
            job.driver().set_acks_follow_stop(true);
            let record = job.poll(None).await.unwrap().get(0).unwrap();
            drop(timeout(SECOND, job.poll(None)).await);
            assert!(job.driver().was_stopped());
            if is_down {
                scene.cluster.kill_broker(0).await.unwrap();
            }
            if acknowledges {
                job.ack(&record).unwrap();
            }
            job.close(None).await;
            assert_eq!(job.reached_end(), acknowledges && !is_down);
        });
    }
}

#[test]
fn outages_do_not_restart_the_wait_for_unreadable_records() {
    play(config(1, WireVersion::V1), async |scene| {
        scene.cluster.create_topic("t", 1).unwrap();
        produce(scene, "old", 0..341);
        scene.cluster.hold_watermark("t", 0, Some(200)).unwrap();
        let (job, started) = (job(scene, &[]), Instant::now());
        let outages = async {
            loop {
                sleep(20 * SECOND).await;
                scene.cluster.kill_broker(0).await.unwrap();
                sleep(25 * SECOND).await;
                scene.cluster.restart_broker(0).await.unwrap();
            }
        };
        tokio::select! {
            count = count(&job) => assert_eq!((count, job.reached_end()), (200, false)),
            () = outages => {}
        }
        assert!(started.elapsed() < 60 * SECOND, "{:?}", started.elapsed());
    });
}

#[test]
fn a_job_that_skips_a_named_topic_is_incomplete_and_names_it() {
    play(config(3, WireVersion::V1), async |scene| {
        scene.cluster.create_topic("t", 1).unwrap();
        produce(scene, "old", 0..10);
        let job = job(scene, &[("group_template", "{group}.{topic}".into())]);
        job.subscribe(["t", "absent"]).unwrap();
        assert_eq!((count(&job).await, job.reached_end()), (10, false));
        assert!(job.statistics().last_error.unwrap().contains("absent"));
    });
}
