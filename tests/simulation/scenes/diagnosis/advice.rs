//! Runs that start with a backlog, so that only their first calls show how long a call takes without a queue.

use std::sync::Arc;
use std::time::Duration;

use cursus_consumer::{Consumer, Failure, Handler, Record, RunOptions};
use cursus_embedded::Options;
use cursus_simulation::{Scene, play};
use tokio::sync::Semaphore;
use tokio::time::sleep;

use super::service::SECOND;
use super::{advised_slots, by_key, ms};

fn fill(scene: &Scene, topic: &str, records: u64) {
    scene.cluster.create_topic(topic, 2).unwrap();
    for partition in 0..2 {
        scene.cluster.produce(topic, partition, (0..records / 2).map(|key| (key.to_string(), "v"))).unwrap();
    }
}

/// Returns the detail of `concurrency` after half a minute of a run.
async fn diagnose<F>(
    consumer: &Consumer,
    options: RunOptions,
    call: impl Fn(Record) -> F + Send + Sync + 'static,
) -> String
where
    F: Future<Output = Result<(), Failure>> + Send + 'static,
{
    let statistics = tokio::select! {
        result = consumer.run_with(options, Handler::each_record(call)) => panic!("the run has ended: {result:?}"),
        () = sleep(30 * SECOND) => consumer.statistics(),
    };
    consumer.close(None).await;
    assert_eq!(statistics.bottleneck.as_deref(), Some("concurrency"), "{:?}", statistics.bottleneck_detail);
    statistics.bottleneck_detail.unwrap()
}

#[test]
fn a_pool_a_lock_and_a_saturated_server_get_no_number_of_slots() {
    for (connections, call_time) in [(4, ms(100)), (1, ms(50)), (1, ms(33))] {
        play(Options::default(), async |scene| {
            fill(scene, "t", 4_000);
            let pool = Arc::new(Semaphore::new(connections));
            let call = move |_| {
                let pool = Arc::clone(&pool);
                async move {
                    let _connection = pool.acquire().await;
                    sleep(call_time).await;
                    Ok(())
                }
            };
            let detail = diagnose(&scene.consumer(&[]), by_key(), call).await;
            assert!(detail.starts_with("Calls have slowed down") && !detail.contains("concurrency"), "{detail}");
        });
    }
}

#[test]
fn a_mix_of_quick_and_slow_records_is_no_slowdown() {
    // The first records are quick, or the quick ones are too rare for a tenth but finish first.
    let mixes: [fn(u64) -> Duration; 2] = [
        |offset| if offset % 8 < 2 { ms(20) } else { SECOND },
        |offset| if offset % 20 == 7 { Duration::ZERO } else { SECOND },
    ];
    for call_time in mixes {
        play(Options::default(), async |scene| {
            fill(scene, "t", 10_000);
            let call = move |record: Record| async move {
                sleep(call_time(record.offset())).await;
                Ok(())
            };
            let detail = diagnose(&scene.consumer(&[]), by_key().concurrency(100), call).await;
            assert_eq!(advised_slots(&detail), 200, "{detail}");
        });
    }
}

#[test]
fn duplicates_that_are_skipped_after_a_restart_are_no_measure_for_later_calls() {
    play(Options::default(), async |scene| {
        fill(scene, "t", 10_000);
        let call = |record: Record| async move {
            sleep(if record.offset() < 20 { ms(1) } else { ms(100) }).await;
            Ok(())
        };
        let detail = diagnose(&scene.consumer(&[]), by_key(), call).await;
        assert_eq!(advised_slots(&detail), 32, "{detail}");
    });
}

#[test]
fn slots_are_not_advised_while_no_call_succeeds() {
    play(Options::default(), async |scene| {
        fill(scene, "t", 1_000);
        let consumer = scene.consumer(&[]);
        let handler = Handler::each_record(|_: Record| async {
            sleep(15 * SECOND).await;
            Err::<(), _>(Failure::new("refused"))
        });
        let running = consumer.run_with(by_key().max_retries(100), handler);
        let watching = async {
            let mut causes = 0;
            for _ in 0..120 {
                sleep(SECOND).await;
                let Some(detail) = consumer.statistics().bottleneck_detail else { continue };
                assert!(!detail.contains("aise concurrency"), "{detail}");
                causes += 1;
            }
            assert!(causes > 30);
        };
        tokio::select! {
            result = running => panic!("the run has ended: {result:?}"),
            () = watching => {}
        }
    });
}

#[test]
fn a_slow_topic_beside_a_quick_one_has_its_own_figures() {
    play(Options::default(), async |scene| {
        fill(scene, "t", 20_000);
        fill(scene, "emails", 1_000);
        let consumer = scene.consumer(&[("group_template", "{group}.{topic}".into())]);
        consumer.subscribe(["t", "emails"]).unwrap();
        let call = |record: Record| async move {
            sleep(if record.partition().topic.as_str() == "emails" { 2 * SECOND } else { ms(5) }).await;
            Ok(())
        };
        let detail = diagnose(&consumer, by_key(), call).await;
        assert!(detail.contains("The topic emails has ") && detail.contains("its calls take 2.0 s"), "{detail}");
        assert_eq!(advised_slots(&detail), 32);
    });
}
