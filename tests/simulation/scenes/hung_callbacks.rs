//! A rebalance callback that does not return shows in the default log and in the health report.

use std::convert::Infallible;

use cursus_consumer::driver::RebalanceEvent;
use cursus_consumer::{Consumer, Value};
use cursus_embedded::SubscriptionGroups;
use cursus_embedded::WireVersion::{V1, V2};
use cursus_simulation::{Scene, play};
use tokio::time::sleep;

use crate::lost_tail::{SECOND, config};
use crate::patterns::create;
use crate::warnings::Warnings;

fn member(scene: &Scene, protocol: &str) -> Consumer {
    scene.consumer(&[("group_protocol", protocol.into()), ("max_poll_interval_ms", Value::from(20_000u64))])
}

async fn next_event(consumer: &Consumer) -> RebalanceEvent {
    loop {
        let changed = consumer.driver().changed();
        if let Some(event) = consumer.driver().next_rebalance() {
            return event;
        }
        changed.await;
    }
}

/// Keeps the handlers of every partition busy.
async fn produce(scene: &Scene, seconds: u32) {
    for _ in 0..seconds {
        scene.cluster.fill("t", 4, 10).unwrap();
        sleep(SECOND).await;
    }
}

#[test]
fn a_hung_assignment_callback_ends_readiness_while_other_partitions_keep_working() {
    play(config(1, V2), async |scene| {
        let warnings = Warnings::capture();
        create(scene, "t", 4, 0);
        let [consumer, peer] = [(); 2].map(|()| member(scene, "cooperative"));
        peer.start(None).await.unwrap();
        consumer.driver().listen();
        let check = async {
            while consumer.assignment().len() < 2 {
                tokio::select! {
                    event = next_event(&consumer) => drop(event.done()),
                    _ = peer.poll(None) => {}
                }
            }
            if let Some(event) = consumer.driver().next_rebalance() {
                event.done();
            }
            produce(scene, 2).await;
            peer.close(None).await;
            let hung = next_event(&consumer).await;
            produce(scene, 19).await;
            assert_eq!(consumer.health().reason, None);
            warnings.assert_none();

            produce(scene, 60).await;
            let health = consumer.health();
            assert!(health.live && health.reason.as_ref().unwrap().contains("on_assigned"), "{health:?}");
            warnings.assert_one(&["on_assigned", "max_poll_interval_ms=20000"]);
            assert_eq!(consumer.assignment().len(), 4);

            hung.done();
            assert_eq!(consumer.health().reason, None);
            consumer.stop(None);
            next_event(&consumer).await.done();
        };
        tokio::join!(consumer.run(|_| async { Ok::<_, Infallible>(()) }), check).0.unwrap();
    });
}

#[test]
fn the_reason_and_a_warning_name_a_hung_callback_in_every_kind_of_group() {
    for (version, protocol) in [(V2, "classic"), (V2, "cooperative"), (V2, "multi_topic"), (V1, "subscription")] {
        for has_run in [true, false] {
            let mut config = config(1, version);
            config.subscription_groups = (protocol == "subscription").then(SubscriptionGroups::default);
            play(config, async |scene| {
                let warnings = Warnings::capture();
                create(scene, "t", 1, 1);
                let consumer = member(scene, protocol);
                consumer.driver().listen();
                let consume = async {
                    if has_run {
                        consumer.run(|_| async { Ok::<_, Infallible>(()) }).await.unwrap();
                    } else {
                        consumer.start(None).await.unwrap();
                    }
                    std::future::pending::<()>().await;
                };
                let check = async {
                    let _hung = next_event(&consumer).await;
                    sleep(70 * SECOND).await;
                    let reason = consumer.health().reason.unwrap();
                    assert!(reason.contains("on_assigned, called for t-0"), "{protocol}: {reason}");
                    warnings.assert_one(&["on_assigned, called for t-0"]);
                };
                tokio::select! {
                    () = consume => {}
                    () = check => {}
                }
            });
        }
    }
}
