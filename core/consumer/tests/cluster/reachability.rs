//! Statistics distinguish an unreachable coordinator from one that returns errors.

use crate::common::*;

#[tokio::test]
async fn coordinator_that_returns_errors_is_not_unreachable() {
    for refusal in ["coordinator_not_available", "raft_apply_failed reason=\"loading\""] {
        let cluster = cluster_with(3, 3, 0).await;
        cluster.fail_next("JOIN_GROUP", 100_000, refusal).unwrap();
        let consumer = consumer(&cluster);
        consumer.start_nowait().unwrap();
        wait_until("the errors to be reported", &consumer, |c| c.statistics().failing_seconds.is_some_and(|s| s > 0.2))
            .await;
        let refused = received(&cluster, "JOIN_GROUP");
        wait_until("more rejected joins", &consumer, |c| {
            let unreachable = c.statistics().coordinator_unreachable_seconds;
            assert_eq!(unreachable, None, "the coordinator responds: {refusal}");
            received(&cluster, "JOIN_GROUP") > refused + 2
        })
        .await;
        cluster.kill_broker(cluster.coordinator("g")).await.unwrap();
        wait_until("the outage to be detected", &consumer, |c| {
            c.statistics().coordinator_unreachable_seconds.is_some()
        })
        .await;
        let statistics = consumer.statistics();
        let (away, failing) =
            (statistics.coordinator_unreachable_seconds.unwrap(), statistics.failing_seconds.unwrap());
        assert!(
            away + 0.2 < failing,
            "{refusal}: error replies were counted as unreachable time: {away} s of {failing} s"
        );
        closed(&consumer).await;
    }
}
