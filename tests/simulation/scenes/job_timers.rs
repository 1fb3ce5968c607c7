//! Jobs that outlast one of the engine's timers, which would take too long in a binding's tests.

use cursus_embedded::{Options, WireVersion};
use cursus_simulation::play;
use tokio::time::sleep;

use crate::jobs::{complete, count, job};
use crate::lost_tail::{SECOND, commit_positions, config, produce};

#[test]
fn a_final_flush_may_outlast_the_default_stop_timeout() {
    play(Options::default(), async |scene| {
        scene.cluster.create_topic("t", 1).unwrap();
        produce(scene, "record", 0..5);
        let job = job(scene, &[("commit_mode", "manual".into())]);
        job.start(None).await.unwrap();
        job.driver().listen_for_changes();
        let flush = async {
            let revocation = loop {
                match job.driver().next_rebalance() {
                    Some(event) => break event,
                    None => sleep(SECOND / 10).await,
                }
            };
            sleep(60 * SECOND).await;
            commit_positions(&job, None).unwrap().await.unwrap();
            revocation.done();
        };
        let (received, ()) = tokio::join!(count(&job), flush);
        assert_eq!((received, job.reached_end()), (5, true));
        assert_eq!(complete(scene, &[]).await, 0, "the flush has committed every record");
    });
}

#[test]
fn a_commit_beyond_a_truncated_log_is_not_the_end() {
    play(Options::default(), async |scene| {
        scene.cluster.create_topic("t", 1).unwrap();
        produce(scene, "old", 0..5);
        assert_eq!(complete(scene, &[]).await, 5);
        scene.cluster.lose_tail("t", 0, 0).unwrap();
        produce(scene, "new", 0..1);
        assert_eq!(count(&job(scene, &[("topic_missing_timeout_ms", 100u64.into())])).await, 1);
    });
}

#[test]
fn a_cooperative_job_that_may_never_describe_its_group_gets_its_share() {
    play(config(3, WireVersion::V2), async |scene| {
        scene.cluster.create_topic("t", 2).unwrap();
        scene.cluster.fill("t", 6, 10).unwrap();
        let settings = [("group_protocol", "cooperative".into()), ("revocation_timeout_ms", 2_000u64.into())];
        let other = scene.consumer(&settings);
        other.start(None).await.unwrap();
        scene.cluster.fail_next("GROUP_STATUS", 10_000, "NOT_AUTHORIZED_FOR_OPERATION class=authorization").unwrap();
        assert_eq!(count(&job(scene, &settings)).await, 3);
    });
}
