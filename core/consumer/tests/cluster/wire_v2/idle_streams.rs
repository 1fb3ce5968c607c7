//! Streams whose leader would have to ask another broker for the group's committed offset.

use std::sync::Arc;

use cursus_consumer::Consumer;
use cursus_embedded::Cluster;

use super::support::*;
use crate::common::*;

async fn idle_member(brokers: usize, partitions: u32, protocol: &str, mode: &str) -> (Cluster, Arc<Consumer>) {
    let mut config = cooperative_options();
    config.brokers = brokers;
    let cluster = start(config, partitions, 0).await;
    let given = [("group_protocol", protocol), ("mode", mode), ("metadata_refresh_ms", "500")];
    let consumer = consumer_with(&cluster, &given.map(|(name, value)| (name, value.into())));
    started(&consumer).await;
    (cluster, consumer)
}

/// Waits for `count` STREAM requests, and returns the broker and the group of the last.
async fn stream(cluster: &Cluster, count: usize) -> (usize, String) {
    within_timeout("a stream", wait_for_requests(cluster, "STREAM", count)).await;
    let request = cluster.requests().into_iter().rfind(|request| request.command == "STREAM").unwrap();
    let group = request.text.split(' ').find_map(|word| word.strip_prefix("group=")).unwrap();
    (request.broker, group.to_owned())
}

/// Runs both modes side by side on 200 idle partitions, of which about `remote` need lookups.
async fn assert_auto_costs_at_most_twice_polling(brokers: usize, protocol: &str, remote: u64) {
    let (auto, streamer) = idle_member(brokers, 200, protocol, "auto").await;
    let (polling, poller) = idle_member(brokers, 200, protocol, "polling").await;
    let lookups = || (auto.remote_offset_lookups(), polling.remote_offset_lookups());
    wait_until("the fetches to slow down", &poller, |_| lookups().1 >= 5 * remote).await;
    let before = lookups();
    wait_until("more fetches", &poller, |_| lookups().1 >= before.1 + 2 * remote).await;
    let (of_auto, of_polling) = (lookups().0 - before.0, lookups().1 - before.1);
    assert!(of_auto <= 2 * of_polling, "{protocol}: {of_auto} lookups in auto mode, and {of_polling} when polling");
    assert!(received(&auto, "STREAM") > 0, "the other partitions are streamed");

    auto.fill("t", 200, 1).unwrap();
    assert_eq!(offsets(&streamer, 200).await, [0]);
    finish(&auto, &[streamer]).await;
    finish(&polling, &[poller]).await;
}

#[tokio::test]
async fn auto_causes_few_lookups_in_a_cooperative_group() {
    assert_auto_costs_at_most_twice_polling(3, "cooperative", 133).await;
}

#[tokio::test]
async fn auto_causes_few_lookups_on_a_broker_that_coordinates_no_group() {
    // The offsets topic has only four partitions.
    assert_auto_costs_at_most_twice_polling(5, "classic", 40).await;
}

#[tokio::test]
async fn a_stream_changes_its_scratch_group_when_the_coordinator_moves_away() {
    let (cluster, consumer) = idle_member(3, 1, "classic", "auto").await;
    let (leader, group) = stream(&cluster, 1).await;
    cluster.move_coordinator(&group, (leader + 1) % 3).unwrap();
    let (_, group) = stream(&cluster, 2).await;
    assert_eq!(cluster.coordinator(&group), leader);
    cluster.fill("t", 1, 1).unwrap();
    assert_eq!(offsets(&consumer, 1).await, [0]);
    finish(&cluster, &[consumer]).await;
}

#[tokio::test]
async fn a_cooperative_stream_gives_way_to_fetches_when_the_coordinator_moves_away() {
    let (cluster, consumer) = idle_member(3, 3, "cooperative", "auto").await;
    let (leader, _) = stream(&cluster, 1).await;
    cluster.clear_requests();
    cluster.move_coordinator("g", (leader + 1) % 3).unwrap();
    wait_until("a long poll", &consumer, |_| {
        cluster.requests().iter().any(|request| request.broker == leader && request.text.contains(" wait_ms="))
    })
    .await;
    cluster.fill("t", 3, 1).unwrap();
    assert_eq!(offsets(&consumer, 3).await, [0]);
    finish(&cluster, &[consumer]).await;
}

#[tokio::test]
async fn every_partition_is_streamed_in_streaming_mode_and_on_a_standalone_broker() {
    for (brokers, mode) in [(3, "streaming"), (1, "auto")] {
        let (cluster, consumer) = idle_member(brokers, 6, "cooperative", mode).await;
        assert_eq!(stream(&cluster, 6).await.1, "g");
        finish(&cluster, &[consumer]).await;
    }
}

#[tokio::test]
async fn a_failed_coordinator_lookup_opens_no_stream_unless_it_is_forbidden() {
    for (error, streams) in [("request_timeout outcome=not_accepted", 0), ("NOT_AUTHORIZED_FOR_OPERATION", 3)] {
        let mut config = cooperative_options();
        config.brokers = 3;
        let cluster = start(config, 3, 0).await;
        let consumer = consumer_with(&cluster, &[("group_protocol", "cooperative".into()), ("mode", "auto".into())]);
        let joined = cluster.hold("FETCH_OFFSET");
        consumer.start_nowait().unwrap();
        within_timeout("the join", joined.reached()).await;
        cluster.fail_next("FIND_COORDINATOR", usize::MAX, error).unwrap();
        joined.release();
        wait_until("streams or repeated fetches", &consumer, |_| {
            received(&cluster, "STREAM") == 3 || received(&cluster, "CONSUME") >= 15
        })
        .await;
        assert_eq!(received(&cluster, "STREAM"), streams, "{error}");
        cluster.fill("t", 3, 1).unwrap();
        assert_eq!(offsets(&consumer, 3).await, [0]);
        finish(&cluster, &[consumer]).await;
    }
}
