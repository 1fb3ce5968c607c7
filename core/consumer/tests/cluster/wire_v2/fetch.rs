//! Limits, cursors, streams and backpressure.

use std::time::Duration;

use cursus_consumer::ErrorKind;

use super::support::*;
use crate::common::*;

#[tokio::test]
async fn fetch_settings_are_clamped_to_the_brokers_limits() {
    let cluster = start(options(), 1, 30_000).await;
    for (mode, command) in [("polling", "CONSUME"), ("streaming", "STREAM")] {
        let given = [
            ("mode", mode.into()),
            ("fetch_batch_size", 100_000u64.into()),
            ("fetch_wait_ms", 0u64.into()),
            ("max_poll_records", 30_000u64.into()),
        ];
        let consumer = consumer_with(&cluster, &given);
        offsets(&consumer, 30_000).await;
        // Only a distant broker gets the largest fetches, which the simulation tests.
        assert!(mode == "polling" || requests(&cluster, command).iter().any(|request| request.contains(" batch=8192")));
        assert!(requests(&cluster, command).iter().all(|request| request.contains(" group=g~")));
        assert_eq!(consumer.statistics().last_error, None);
        closed(&consumer).await;
    }
    cluster.stop().await;
}

#[tokio::test]
async fn a_rejected_fetch_is_fatal_and_names_the_setting() {
    let cluster = start(options(), 1, 1).await;
    cluster.fail_next("CONSUME", 1, "fetch_batch_too_large maximum=4").unwrap();
    let error = fatal_error(&consumer(&cluster)).await;
    assert!(error.message().contains("maximum=4") && error.message().contains("fetch_batch_size"), "{error}");
    cluster.stop().await;
}

#[tokio::test]
async fn a_fetch_reads_a_response_above_16_mib_and_a_stream_reopens_for_smaller_ones() {
    let cluster = start(options(), 1, 0).await;
    cluster.fill("t", 3, 7 << 20).unwrap();
    for (mode, mebibytes) in [("polling", 21), ("streaming", 7)] {
        let consumer = consumer_with(&cluster, &[("mode", mode.into())]);
        let batch = within_timeout("records", consumer.poll(None)).await.unwrap();
        assert_eq!((batch.get(0).unwrap().offset(), batch.bytes() >> 20), (0, mebibytes));
        closed(&consumer).await;
    }
    cluster.stop().await;
}

#[tokio::test]
async fn decompressed_bytes_count_against_the_buffer() {
    let cluster = start(options(), 8, 0).await;
    cluster.fill("t", 16, 400_000).unwrap();
    for mode in ["polling", "streaming"] {
        let given =
            [("mode", mode), ("compression", "snappy"), ("max_buffered_bytes", "2000000"), ("max_poll_records", "1")];
        let consumer = consumer_with(&cluster, &given.map(|(name, value)| (name, value.into())));
        for _ in 0..16 {
            assert_eq!(within_timeout("a record", consumer.poll(None)).await.unwrap().len(), 1);
            // A round trip gives the fetchers time to fill the buffer.
            within_timeout("an offset", consumer.committed(&tp(0), None)).await.unwrap();
            assert!(consumer.statistics().buffered_bytes <= 2_000_000);
        }
        closed(&consumer).await;
    }
    cluster.stop().await;
}

#[tokio::test]
async fn a_seek_uses_a_new_connection_because_early_brokers_have_one_cursor_per_partition() {
    let cluster = start(options(), 2, 20).await;
    let consumer = consumer_with(&cluster, &[("max_connections_per_broker", 1u64.into())]);
    offsets(&consumer, 20).await;
    for offset in [7, 2, 7] {
        let connections = received(&cluster, "NEGOTIATE");
        consumer.seek(&tp(0), offset).unwrap();
        assert_eq!(offsets(&consumer, 10 - offset).await, Vec::from_iter(offset..10));
        assert!(received(&cluster, "NEGOTIATE") > connections);
    }
    closed(&consumer).await;
    cluster.stop().await;
}

#[tokio::test]
async fn at_most_two_long_polls_are_in_flight_to_a_broker() {
    let cluster = start(options(), 8, 0).await;
    let given = [("max_connections_per_broker", 8u64), ("fetch_wait_ms", 29_000), ("request_timeout_ms", 60_000)];
    let consumer = consumer_with(&cluster, &given.map(|(name, value)| (name, value.into())));
    started(&consumer).await;
    wait_for_requests(&cluster, "CONSUME", 8).await;
    wait_for_requests(&cluster, "LIST_OFFSETS", 10).await;
    assert_eq!(requests(&cluster, "CONSUME").iter().filter(|request| request.contains("wait_ms=")).count(), 2);
    cluster.fill("t", 8, 1).unwrap();
    offsets(&consumer, 8).await;
    closed(&consumer).await;
    cluster.stop().await;
}

#[tokio::test]
async fn after_a_stream_error_an_idle_partition_is_streamed_again_with_full_batches() {
    let cluster = start(options(), 1, 100).await;
    let consumer = consumer_with(&cluster, &[("mode", "streaming".into())]);
    offsets(&consumer, 100).await;
    cluster.clear_requests();
    cluster.close_streams("error").unwrap();
    wait_for_requests(&cluster, "STREAM", 1).await;
    cluster.fill("t", 1, 100).unwrap();
    assert_eq!(offsets(&consumer, 1).await, [100]);
    assert!(requests(&cluster, "STREAM")[0].contains(" batch=8192"), "{:?}", requests(&cluster, "STREAM"));
    closed(&consumer).await;
    cluster.stop().await;
}

#[tokio::test]
async fn a_disconnect_during_backpressure_is_not_a_failure() {
    let cluster = start(options_with(|config| config.request_timeout = Duration::from_secs(2)), 1, 0).await;
    let given = [("mode", "streaming".into()), ("max_buffered_bytes", 1u64.into()), ("fetch_batch_size", 1u64.into())];
    let consumer = consumer_with(&cluster, &given);
    started(&consumer).await;
    wait_for_requests(&cluster, "STREAM", 1).await;
    consumer.pause(&consumer.assignment()).unwrap();
    let open = cluster.connections(0);
    cluster.fill("t", 64, 1 << 20).unwrap();
    cluster.wait_for("the write timeout", |cluster| cluster.connections(0) < open).await;
    consumer.resume(&consumer.assignment()).unwrap();
    assert_eq!(offsets(&consumer, 64).await, Vec::from_iter(0..64));
    wait_for_requests(&cluster, "STREAM", 2).await;
    assert_eq!((consumer.statistics().reconnects, consumer.statistics().last_error), (0, None));
    closed(&consumer).await;
    cluster.stop().await;
}

#[tokio::test]
async fn a_manual_assignment_restarts_after_truncation() {
    for (mode, reset) in [("polling", "earliest"), ("streaming", "latest"), ("auto", "error")] {
        let cluster = start(options(), 1, 10).await;
        let consumer = manual(&cluster.brokers()[0], mode, reset);
        offsets(&consumer, 10).await;
        cluster.truncate_topic("t").unwrap();
        cluster.fill("t", 3, 1).unwrap();
        if reset == "error" {
            assert_eq!(fatal_error(&consumer).await.kind(), ErrorKind::OffsetGap);
        } else {
            assert_eq!(offsets(&consumer, 3).await, [0, 1, 2]);
        }
        closed(&consumer).await;
        cluster.stop().await;
    }
}
