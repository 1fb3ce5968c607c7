//! Topics that are deleted and recreated while consumers read them.

use std::time::Duration;

use cursus_consumer::{Consumer, ErrorKind, Statistics, Value};
use cursus_embedded::{Options, SubscriptionGroups};
use cursus_simulation::{Scene, play};
use tokio::time::{Instant, sleep};

use crate::lost_tail::finish;

const MODES: [&str; 2] = ["auto", "streaming"];

/// Polls until this many records have arrived, and returns the offsets of one partition.
async fn read(consumer: &Consumer, count: usize, partition: u32) -> Vec<u64> {
    let (mut seen, mut offsets) = (0, Vec::new());
    while seen < count {
        let batch = consumer.poll(Some(Duration::from_secs(120))).await.expect("records");
        assert!(!batch.is_empty(), "only {seen} of {count} records arrived: {:#?}", consumer.statistics());
        let batch = finish(consumer, batch);
        seen += batch.len();
        offsets.extend(batch.iter().filter(|r| r.partition().partition == partition).map(|r| r.offset()));
    }
    offsets
}

fn asked(scene: &Scene) -> usize {
    scene.cluster.requests().iter().filter(|request| request.command == "METADATA").count()
}

#[test]
fn a_deleted_topic_ends_its_readers_in_the_same_time_in_either_mode() {
    // A shorter refresh interval must not increase the number of requests.
    for refresh in [100u64, 10_000] {
        for mode in MODES {
            play(crate::wire_v1(), async |scene: &Scene| {
                scene.cluster.create_topic("t", 3).unwrap();
                scene.cluster.fill("t", 100, 100).unwrap();
                let consumer = scene.consumer(&[("mode", mode.into()), ("metadata_refresh_ms", refresh.into())]);
                read(&consumer, 100, 0).await;
                sleep(Duration::from_secs(33)).await;
                scene.cluster.delete_topic("t").unwrap();
                scene.cluster.clear_requests();
                let begun = Instant::now();
                assert!(consumer.poll(Some(Duration::from_secs(4))).await.unwrap().is_empty());
                let Statistics { last_error, failing_seconds, .. } = consumer.statistics();
                let told = last_error.is_some_and(|error| error.contains("topic_not_found"));
                assert!(told && failing_seconds > Some(2.5), "{mode}: {:#?}", consumer.statistics());
                let error = consumer.poll(Some(Duration::from_secs(60))).await.expect_err("there is no topic");
                assert_eq!(error.kind(), ErrorKind::UnknownTopic, "{mode}: {error}");
                let took = begun.elapsed().as_secs_f64();
                assert!((5.0..6.5).contains(&took), "{mode}: the error took {took} s");
                // Three brokers are asked each time.
                assert!(asked(scene) <= 40, "{mode}: {} METADATA requests in {took} s", asked(scene));
            });
        }
    }
}

#[test]
fn reading_resumes_if_a_topic_is_recreated_in_time() {
    // Cover an absence that the consumer notices and one that it does not. The last case ends the log with a marker, so the
    // position never reaches the end offset.
    for (away, within, marked) in [(3, 10, false), (0, 30, false), (0, 30, true)] {
        for mode in MODES {
            play(crate::wire_v1(), async |scene: &Scene| {
                scene.cluster.create_topic("t", 1).unwrap();
                scene.cluster.fill("t", 10, 100).unwrap();
                if marked {
                    scene.cluster.append_marker("t", 0).unwrap();
                }
                let consumer = scene.consumer(&[("mode", mode.into())]);
                read(&consumer, 10, 0).await;
                sleep(Duration::from_secs(33)).await;
                scene.cluster.delete_topic("t").unwrap();
                sleep(Duration::from_secs(away)).await;
                scene.cluster.create_topic("t", 1).unwrap();
                scene.cluster.fill("t", 30, 100).unwrap();
                let begun = Instant::now();
                let offsets = read(&consumer, 20, 0).await;
                assert_eq!(offsets, (10..30).collect::<Vec<_>>(), "{mode}, deleted for {away} s");
                let took = begun.elapsed().as_secs();
                assert!(took <= within, "{mode}, deleted for {away} s: resumed after {took} s");
                sleep(Duration::from_secs(30)).await;
                let statistics = consumer.statistics();
                assert_eq!(statistics.failing_seconds, None, "{mode}, deleted for {away} s: {statistics:#?}");
            });
        }
    }
}

#[test]
fn a_missing_partition_is_reported_and_the_others_are_read() {
    for mode in MODES {
        play(crate::wire_v1(), async |scene: &Scene| {
            scene.cluster.create_topic("t", 2).unwrap();
            scene.cluster.produce("t", 0, [("", "v"); 10]).unwrap();
            scene.cluster.produce("t", 1, [("", "v"); 10]).unwrap();
            let consumer = scene.consumer(&[("mode", mode.into())]);
            read(&consumer, 20, 0).await;
            scene.cluster.delete_topic("t").unwrap();
            scene.cluster.create_topic("t", 1).unwrap();
            scene.cluster.produce("t", 0, [("", "v"); 30]).unwrap();
            assert_eq!(read(&consumer, 20, 0).await, (10..30).collect::<Vec<_>>(), "{mode}");
            sleep(Duration::from_secs(60)).await;
            let statistics = consumer.statistics();
            let told = statistics.last_error.as_ref().is_some_and(|error| error.contains("there is no t-1 yet"));
            assert!(told && statistics.failing_seconds.is_some(), "{mode}: {statistics:#?}");
        });
    }
}

#[test]
fn a_missing_topic_is_retried_until_it_appears() {
    let template = ("group_template", Value::from("{group}.{topic}"));
    for (shared, more) in [(true, None), (false, Some(template))] {
        for mode in MODES {
            for was_there in [false, true] {
                let options =
                    Options { subscription_groups: shared.then(SubscriptionGroups::default), ..crate::wire_v1() };
                let what = format!("{mode}, subscription group: {shared}, topic existed: {was_there}");
                play(options, async |scene: &Scene| {
                    scene.cluster.create_topic("t", 1).unwrap();
                    scene.cluster.fill("t", 10, 100).unwrap();
                    let mut settings = vec![("mode", mode.into())];
                    settings.extend(more.clone());
                    let consumer = scene.consumer(&settings);
                    consumer.subscribe(["t", "u"]).unwrap();
                    if was_there {
                        scene.cluster.create_topic("u", 1).unwrap();
                        scene.cluster.fill("u", 10, 100).unwrap();
                        read(&consumer, 20, 0).await;
                        scene.cluster.delete_topic("u").unwrap();
                    } else {
                        read(&consumer, 10, 0).await;
                    }
                    let until = Instant::now() + Duration::from_secs(30);
                    while let Some(time) = until.checked_duration_since(Instant::now()).filter(|time| !time.is_zero()) {
                        // Deleting a topic may cause a rebalance.
                        let polled = consumer.poll(Some(time)).await;
                        assert!(polled.is_ok_and(|batch| batch.is_empty()) || was_there, "{what}");
                    }
                    scene.cluster.clear_requests();
                    assert!(consumer.poll(Some(Duration::from_secs(60))).await.unwrap().is_empty(), "{what}");
                    // Three brokers are asked each time.
                    assert!(asked(scene) <= 100, "{what}: {} METADATA requests in a minute", asked(scene));
                    scene.cluster.create_topic("u", 1).unwrap();
                    scene.cluster.fill("u", 30, 100).unwrap();
                    let begun = Instant::now();
                    read(&consumer, 20, 0).await;
                    assert!(begun.elapsed() < Duration::from_secs(13), "{what}: found after {:?}", begun.elapsed());
                });
            }
        }
    }
}
