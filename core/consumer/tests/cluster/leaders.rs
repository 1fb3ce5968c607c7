//! Reading continues without loss when partition leaders move, fail or are reported wrongly.

use crate::common::*;
use cursus_embedded::Cluster;

/// Fails the next fetch requests. Open streams send none, so their connections are cut.
fn fail_reads(cluster: &Cluster, times: usize, error: &str) {
    cluster.fail_next(fetch_command(), times, error).unwrap();
    if streams() {
        cluster.cut_connections(Some(0)).unwrap();
    }
}

/// Counts the fetch or stream requests that a broker has received.
fn reads_at(cluster: &Cluster, broker: usize) -> usize {
    cluster.requests().iter().filter(|request| request.command == fetch_command() && request.broker == broker).count()
}

#[tokio::test]
async fn leader_redirect_is_followed_without_a_metadata_request() {
    for form in ["NOT_LEADER LEADER_IS", "NOT_LEADER leader=", "NOT_PARTITION_LEADER leader="] {
        let cluster = cluster_with(3, 1, 10).await;
        // Disable the periodic metadata refresh.
        let consumer = consumer_with(&cluster, &[("metadata_refresh_ms", 600_000u64.into())]);
        let mut seen = Seen::default();
        read(&consumer, &mut seen, 10).await;
        cluster.clear_requests();
        let separator = if form.ends_with('=') { "" } else { " " };
        fail_reads(&cluster, 1, &format!("{form}{separator}{}", cluster.brokers()[1]));
        // Broker 1 is not the leader, and redirects the consumer back.
        within_timeout("a read at broker 1", cluster.wait_for("a read", |c| reads_at(c, 1) == 1)).await;
        cluster.fill("t", 10, 10).unwrap();
        read(&consumer, &mut seen, 20).await;
        // A disconnected stream refreshes the metadata once before it reopens.
        let most = usize::from(streams());
        assert!(received(&cluster, "METADATA") <= most, "{form}");
        seen.assert_exactly_in_order();
        closed(&consumer).await;
    }
}

#[tokio::test]
async fn redirect_to_itself_or_without_an_address_triggers_a_metadata_refresh() {
    let cluster = cluster_with(3, 1, 10).await;
    let consumer = consumer(&cluster);
    let mut seen = Seen::default();
    read(&consumer, &mut seen, 10).await;
    let (itself, dead) = (cluster.brokers()[0].clone(), dead_address());
    let mut count = 10;
    for redirect in [
        format!("NOT_LEADER LEADER_IS {itself}"),
        format!("NOT_LEADER leader={itself}"),
        format!("NOT_LEADER LEADER_IS {dead}"),
        format!("NOT_LEADER leader={dead}"),
        "NOT_LEADER".to_owned(),
        "NOT_LEADER LEADER_IS nonsense".to_owned(),
    ] {
        cluster.clear_requests();
        fail_reads(&cluster, 6, &redirect);
        within_timeout("the redirects", cluster.wait_for("redirects", |c| received(c, fetch_command()) > 6)).await;
        cluster.fill("t", 10, 10).unwrap();
        count += 10;
        read(&consumer, &mut seen, count).await;
        assert!(received(&cluster, "METADATA") > 0, "{redirect}: metadata must be refreshed");
    }
    assert_eq!(consumer.statistics().rebalances, 0);
    seen.assert_exactly_in_order();
    closed(&consumer).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn full_cluster_restart_loses_no_records() {
    for version in [V1, V2] {
        let cluster = cluster_on(version, 3, 6, 600).await;
        let consumer = consumer(&cluster);
        let mut seen = Seen::default();
        read(&consumer, &mut seen, 600).await;
        let before = consumer.statistics();
        for broker in 0..3 {
            cluster.kill_broker(broker).await.unwrap();
        }
        wait_until("the consumer to notice", &consumer, |c| c.statistics().failing_seconds.is_some()).await;
        cluster.fill("t", 600, 10).unwrap();
        for broker in 0..3 {
            cluster.restart_broker(broker).await.unwrap();
        }
        read(&consumer, &mut seen, 1200).await;
        seen.assert_exactly_in_order();
        consumer.commit(&polled(&consumer), Some(TIMEOUT)).await.unwrap();
        let after = consumer.statistics();
        assert_eq!((after.member, after.rebalances), (before.member, 0));
        closed(&consumer).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_moved_leader_is_followed() {
    for version in [V1, V2] {
        let cluster = cluster_on(version, 3, 3, 300).await;
        let consumer = consumer(&cluster);
        let mut seen = Seen::default();
        read(&consumer, &mut seen, 300).await;
        for partition in 0..3 {
            let leader = cluster.leader("t", partition).unwrap();
            cluster.move_leader("t", partition, (leader + 1) % 3).unwrap();
        }
        cluster.fill("t", 300, 10).unwrap();
        read(&consumer, &mut seen, 600).await;
        seen.assert_exactly_in_order();
        closed(&consumer).await;
    }
}

#[tokio::test]
async fn redirect_loops_are_bounded() {
    let cluster = cluster_with(3, 1, 10).await;
    let brokers = cluster.brokers();
    cluster.fail_next(fetch_command(), 20, &format!("NOT_LEADER LEADER_IS {}", brokers[1])).unwrap();
    cluster.fail_next("JOIN_GROUP", 6, "NOT_COORDINATOR").unwrap();
    let consumer = consumer(&cluster);
    let mut seen = Seen::default();
    read(&consumer, &mut seen, 10).await;
    assert!(received(&cluster, fetch_command()) < 60, "{}", received(&cluster, fetch_command()));
    closed(&consumer).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dead_leader_is_replaced_while_the_buffer_is_full() {
    let cluster = cluster_with(3, 2, 0).await;
    for _ in 0..200 {
        cluster.produce("t", 0, [("k", vec![0; 20_000])]).unwrap();
    }
    let more = [
        ("max_poll_records", 1u64.into()),
        ("max_buffered_bytes", (1u64 << 18).into()),
        ("metadata_refresh_ms", 600_000u64.into()),
    ];
    let consumer = consumer_with(&cluster, &more);
    started(&consumer).await;
    wait_until("a full share", &consumer, |c| c.statistics().buffered_bytes > 60_000).await;
    let dead = cluster.leader("t", 1).unwrap();
    assert_ne!(dead, cluster.leader("t", 0).unwrap());
    cluster.kill_broker(dead).await.unwrap();
    within_timeout("another leader", cluster.wait_for("it", |c| c.leader("t", 1).unwrap() != dead)).await;
    cluster.produce("t", 1, [("k", "v")]).unwrap();
    // Poll one record at a time, so that the buffer stays full and every fetch waits for memory.
    within_timeout("the other partition's record", async {
        loop {
            let batch = consumer.poll(Some(TIMEOUT)).await.unwrap();
            if batch.iter().any(|record| record.partition().partition == 1) {
                break;
            }
            assert!(!batch.is_empty());
            if consumer.position(&tp(0)) > Some(190) {
                consumer.seek(&tp(0), 0).unwrap();
            }
        }
    })
    .await;
    closed(&consumer).await;
}
