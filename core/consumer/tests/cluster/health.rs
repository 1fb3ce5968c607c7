//! Health and timings that need a custom handler or every fetch mode. The shared cases cover the rest.

use std::convert::Infallible;
use std::time::Duration;

use cursus_embedded::Cluster;
use tokio_util::sync::CancellationToken;

use crate::common::*;

#[tokio::test]
async fn stuck_handlers_end_liveness_across_a_rejoin_until_a_call_returns() {
    let cluster = cluster_with(1, 1, 1).await;
    let consumer = consumer_with(&cluster, &[("max_poll_interval_ms", SHORT_TIMEOUT_MS.into())]);
    let (release, (called, mut calls)) = (CancellationToken::new(), tokio::sync::mpsc::unbounded_channel());
    let released = release.clone();
    let run = consumer.run(move |_| {
        called.send(()).unwrap();
        let released = released.clone();
        async move {
            released.cancelled().await;
            Ok::<_, Infallible>(())
        }
    });
    let check = async {
        within_timeout("the first call", calls.recv()).await;
        skip_time(SHORT_TIMEOUT).await;
        within_timeout("the call after the rejoin", calls.recv()).await;
        let health = consumer.health();
        assert!(!health.live && health.reason.unwrap().contains(&format!("max_poll_interval_ms={SHORT_TIMEOUT_MS}")));
        release.cancel();
        wait_until("readiness", &consumer, |consumer| consumer.health().ready).await;
        closed(&consumer).await;
    };
    tokio::join!(run, check).0.unwrap();
}

#[tokio::test]
async fn a_slow_rebalance_callback_ends_the_liveness_of_a_run_until_it_returns_but_not_its_membership() {
    let cluster = cluster_with(1, 1, 1).await;
    let consumer = consumer_with(&cluster, &[("max_poll_interval_ms", SHORT_TIMEOUT_MS.into())]);
    consumer.driver().listen();
    let run = consumer.run(|_| async { Ok::<_, Infallible>(()) });
    let check = async {
        let assigned = next_event(&consumer).await;
        assert!(consumer.health().live);
        skip_time(SHORT_TIMEOUT).await;
        wait_until("liveness to end", &consumer, |consumer| !consumer.health().live).await;
        skip_time(SHORT_TIMEOUT).await;
        let heartbeats = received(&cluster, "HEARTBEAT");
        let has_reacted =
            |cluster: &Cluster| received(cluster, "HEARTBEAT") > heartbeats + 1 || received(cluster, "LEAVE_GROUP") > 0;
        cluster.wait_for("two heartbeats or a departure", has_reacted).await;
        assert_eq!(received(&cluster, "LEAVE_GROUP"), 0);

        assigned.done();
        let has_recovered =
            |consumer: &cursus_consumer::Consumer| consumer.health().live && consumer.position(&tp(0)) == Some(1);
        wait_until("the record to be handled", &consumer, has_recovered).await;
        assert_eq!(received(&cluster, "JOIN_GROUP"), 1);
        closed(&consumer).await;
    };
    tokio::join!(run, check).0.unwrap();
}

#[tokio::test]
async fn a_stuck_handler_gives_up_its_partition_even_during_a_rebalance_callback() {
    let cluster = cluster_with(1, 1, 1).await;
    cluster.create_topic("u", 1).unwrap();
    let settings = [("max_poll_interval_ms", SHORT_TIMEOUT_MS.into()), ("group_template", "{group}.{topic}".into())];
    let consumer = consumer_with(&cluster, &settings);
    consumer.driver().listen();
    let (called, mut calls) = tokio::sync::mpsc::unbounded_channel();
    let run = consumer.run(move |_| {
        called.send(()).unwrap();
        std::future::pending::<Result<(), Infallible>>()
    });
    let check = async {
        next_event(&consumer).await.done();
        within_timeout("the first call", calls.recv()).await;
        consumer.subscribe(["t", "u"]).unwrap();
        let assigned = next_event(&consumer).await;
        assert_eq!(received(&cluster, "LEAVE_GROUP"), 0);

        skip_time(SHORT_TIMEOUT).await;
        cluster.wait_for("a departure", |cluster| received(cluster, "LEAVE_GROUP") > 0).await;
        assigned.done();
        closed(&consumer).await;
    };
    tokio::join!(run, check).0.unwrap();
}

#[tokio::test]
async fn a_run_that_cannot_start_its_next_call_is_not_live() {
    let cluster = cluster_with(1, 1, 0).await;
    let consumer = consumer_with(&cluster, &[("max_poll_interval_ms", SHORT_TIMEOUT_MS.into())]);
    let mut run = std::pin::pin!(consumer.run(|_| async { Ok::<_, Infallible>(()) }));
    let idle = async {
        started(&consumer).await;
        skip_time(2 * SHORT_TIMEOUT).await;
        assert!(consumer.health().live);
    };
    tokio::select! {
        result = &mut run => panic!("{result:?}"),
        () = idle => {}
    }
    // Nothing polls the run now, as on a blocked event loop.
    cluster.fill("t", 1, 10).unwrap();
    wait_until("liveness to end", &consumer, |consumer| !consumer.health().live).await;
    let recover = async {
        wait_until("the record", &consumer, |it| it.health().live && it.position(&tp(0)) == Some(1)).await;
        closed(&consumer).await;
    };
    tokio::join!(run, recover).0.unwrap();
}

#[tokio::test]
async fn handler_time_includes_a_slow_call_among_fast_ones() {
    const DELAY: Duration = Duration::from_millis(50);
    let cluster = cluster_with(1, 1, 1000).await;
    let consumer = consumer(&cluster);
    let stopper = consumer.clone();
    let run = consumer.run(move |record| {
        if record.offset() == 999 {
            stopper.stop(None);
        }
        async move {
            if record.offset() == 700 {
                tokio::time::sleep(DELAY).await;
            }
            Ok::<_, Infallible>(())
        }
    });
    within_timeout("the run", run).await.unwrap();
    let calls = consumer.statistics().handler_seconds;
    assert!(calls.count() == 1000 && calls.sum() >= DELAY.as_secs_f64(), "{calls:?}");
}

#[tokio::test]
async fn an_empty_fetch_or_a_keep_alive_clears_the_lag_of_a_trailing_marker() {
    let cluster = cluster_with(1, 1, 10).await;
    cluster.append_marker("t", 0).unwrap();
    let consumer = consumer(&cluster);
    read(&consumer, &mut Seen::default(), 10).await;
    wait_until("a lag of 0", &consumer, |consumer| consumer.statistics().partitions[&tp(0)].lag == Some(0)).await;
    assert_eq!(consumer.statistics().partitions[&tp(0)].end_offset, Some(11));
    closed(&consumer).await;
}
