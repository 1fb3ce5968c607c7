//! Half-open connections, which stay open but carry no data.

use std::time::Duration;

use cursus_consumer::{Consumer, ErrorKind};
use cursus_embedded::Options;
use cursus_simulation::{Scene, play};
use tokio::time::{Instant, sleep};

use crate::lost_tail::finish;

/// Returns the time needed to poll `count` records.
async fn read(consumer: &Consumer, count: usize) -> Duration {
    let (begun, mut seen) = (Instant::now(), 0);
    while seen < count {
        match consumer.poll(Some(Duration::from_secs(1))).await {
            Ok(batch) => seen += finish(consumer, batch).len(),
            Err(error) if error.kind() == ErrorKind::Rebalancing => {}
            Err(error) => panic!("{error}"),
        }
    }
    begun.elapsed()
}

#[test]
fn half_open_connections_are_replaced_within_a_session() {
    for (mode, partitions) in [("auto", 1), ("auto", 100), ("streaming", 1), ("streaming", 100)] {
        play(Options::default(), async |scene: &Scene| {
            let all = partitions as usize;
            scene.cluster.create_topic("t", partitions).unwrap();
            scene.cluster.fill("t", all as u64, 100).unwrap();
            let consumer = scene.consumer(&[("mode", mode.into())]);
            read(&consumer, all).await;
            // Inject the fault at different phases. By the last one, suspended streams have opened again.
            for (round, after) in [0, 1_100, 5_300, 20_700, 130_000].into_iter().enumerate() {
                sleep(Duration::from_millis(after)).await;
                let before = scene.connections();
                scene.forget_connections();
                scene.cluster.fill("t", all as u64, 100).unwrap();
                let took = read(&consumer, all).await;
                let what = format!("{mode}, {partitions} partitions, round {round}: {took:?}");
                let statistics = consumer.statistics();
                let failing = (statistics.reconnects, statistics.last_error);
                // A stream that is still opening fails only when its handshake times out.
                let most = if mode != "polling" && round == 0 { 11 } else { 9 };
                assert!(took < Duration::from_secs(most), "{what} until all records arrived: {failing:?}");
                let opened = scene.connections().saturating_sub(before);
                assert!(
                    opened <= before.max(3 * 6),
                    "{what}: {opened} connections were opened in addition to {before}"
                );
            }
            let statistics = consumer.statistics();
            assert_eq!((statistics.rebalances, statistics.generation), (0, Some(1)), "{mode}: {statistics:#?}");
            consumer.close(None).await;
            assert_eq!(consumer.statistics().given_up, Vec::<String>::new(), "{mode}, {partitions} partitions");
            let committed: u64 = scene.cluster.committed("g", "t").values().sum();
            assert!(committed >= 5 * all as u64, "{mode}, {partitions} partitions: {committed} are committed");
        });
    }
}

#[test]
fn a_query_is_retried_if_its_connection_is_dead() {
    play(Options::default(), async |scene: &Scene| {
        scene.cluster.create_topic("t", 2).unwrap();
        let consumer = scene.consumer(&[]);
        consumer.start(None).await.unwrap();
        consumer.end_offsets(&[], None).await.unwrap();
        scene.forget_connections();
        let begun = Instant::now();
        consumer.end_offsets(&[], Some(Duration::from_secs(60))).await.unwrap();
        assert!(begun.elapsed() < Duration::from_secs(8), "answered after {:?}", begun.elapsed());
        consumer.close(None).await;
    });
}
