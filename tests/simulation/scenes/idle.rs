//! Consumers with many idle partitions, which share requests for the log ends instead of fetching each.

use std::time::Duration;

use cursus_consumer::Consumer;
use cursus_embedded::{Options, WireVersion};
use cursus_simulation::{Scene, play};
use tokio::time::{Instant, sleep};

const PARTITIONS: u32 = 300;
const SECOND: Duration = Duration::from_secs(1);

/// `fetch_wait_ms`, plus the round trips.
const LATENCY: Duration = Duration::from_millis(600);

fn with_idle_consumer(test: impl AsyncFn(&Scene, &Consumer) + Copy) {
    for (version, is_cooperative) in [(WireVersion::V1, false), (WireVersion::V2, false), (WireVersion::V2, true)] {
        let mut config = Options::default();
        (config.wire_version, config.cooperative_groups) = (version, is_cooperative);
        play(config, async |scene| {
            scene.cluster.create_topic("t", PARTITIONS).unwrap();
            let protocol = if is_cooperative { "cooperative" } else { "classic" };
            let consumer = scene.consumer(&[("mode", "polling".into()), ("group_protocol", protocol.into())]);
            assert!(consumer.poll(Some(10 * SECOND)).await.unwrap().is_empty());
            test(scene, &consumer).await;
        });
    }
}

async fn fetches_per_second(scene: &Scene) -> usize {
    scene.cluster.clear_requests();
    sleep(10 * SECOND).await;
    scene.cluster.requests().iter().filter(|request| request.command == "CONSUME").count() / 10
}

/// Writes a record, and returns how long it takes to arrive.
async fn latency(scene: &Scene, consumer: &Consumer, partition: u32) -> Duration {
    scene.cluster.produce("t", partition, [("k", "v")]).unwrap();
    let (begun, batch) = (Instant::now(), consumer.poll(None).await.unwrap());
    assert_eq!((batch.len(), batch.partitions()[0].partition), (1, partition));
    consumer.ack_batch(&batch).unwrap();
    begun.elapsed()
}

#[test]
fn idle_partitions_are_rarely_fetched_but_deliver_as_soon_as_before() {
    with_idle_consumer(async |scene, consumer| {
        let rate = fetches_per_second(scene).await;
        assert!(rate < PARTITIONS as usize / 3, "{rate} fetches per second, against {} without checks", 2 * PARTITIONS);
        for partition in (0..PARTITIONS).step_by(11) {
            sleep(Duration::from_millis(partition.into())).await;
            let took = latency(scene, consumer, partition).await;
            assert!(took < LATENCY, "partition {partition} took {took:?}");
        }
    });
}

#[test]
fn partitions_are_fetched_while_the_log_ends_are_unavailable() {
    with_idle_consumer(async |scene, consumer| {
        scene.cluster.fail_next("LIST_OFFSETS", 1_000, "ERROR: NOT_AUTHORIZED_FOR_OPERATION").unwrap();
        for partition in (0..PARTITIONS).step_by(23) {
            assert!(latency(scene, consumer, partition).await < LATENCY);
        }
        assert!(fetches_per_second(scene).await > PARTITIONS as usize);
        scene.cluster.clear_faults();
        sleep(40 * SECOND).await;
        assert!(fetches_per_second(scene).await < PARTITIONS as usize / 3);
    });
}

#[test]
fn an_idle_partition_follows_its_leader_and_a_seek() {
    with_idle_consumer(async |scene, consumer| {
        let leader = scene.cluster.leader("t", 7).unwrap();
        scene.cluster.move_leader("t", 7, (leader + 1) % scene.cluster.brokers().len()).unwrap();
        assert!(latency(scene, consumer, 7).await < LATENCY);
        sleep(5 * SECOND).await;
        consumer.seek(&consumer.assignment()[7], 0).unwrap();
        assert_eq!(consumer.poll(Some(LATENCY / 4)).await.unwrap().len(), 1);
    });
}
