//! The diagnosis in the metrics and the log, and the failures that leave a consumer ready.

use cursus_consumer::metrics::SampleValue;
use cursus_consumer::{Consumer, Failure, Handler, Record, RunOptions};
use cursus_embedded::Options;
use cursus_simulation::play;
use tokio::time::sleep;

use super::service::SECOND;
use crate::warnings::Warnings;

/// The value of a gauge, for the given cause if it has one.
pub(super) fn gauge(consumer: &Consumer, name: &str, cause: Option<&str>) -> f64 {
    let metrics = consumer.metrics();
    let family = metrics.iter().find(|family| family.metric.name == format!("cursus_consumer_{name}")).unwrap();
    let has_cause = |labels: &[(&str, String)]| cause.is_none_or(|cause| labels.contains(&("cause", cause.to_owned())));
    match family.samples.iter().find(|sample| has_cause(&sample.labels)).unwrap().value {
        SampleValue::Number(value) => value,
        SampleValue::Histogram(_) => panic!("{name} is no gauge"),
    }
}

#[test]
fn a_backlog_shows_in_the_metrics_and_after_a_minute_in_one_line_of_the_log() {
    play(Options::default(), async |scene| {
        let log = Warnings::capture();
        scene.cluster.create_topic("t", 1).unwrap();
        scene.cluster.fill("t", 2_000, 10).unwrap();
        let consumer = scene.consumer(&[]);
        let handler = Handler::each_record(|_: Record| async {
            sleep(SECOND / 10).await;
            Ok::<_, Failure>(())
        });
        let checks = async {
            sleep(60 * SECOND).await;
            assert!((55.0..=60.0).contains(&gauge(&consumer, "backlog_seconds", None)));
            assert_eq!(["ordering", "cpu"].map(|cause| gauge(&consumer, "bottleneck", Some(cause))), [1.0, 0.0]);
            assert!(consumer.health().ready && log.hints_containing("bottleneck").is_empty());

            sleep(150 * SECOND).await;
            assert_eq!(gauge(&consumer, "bottleneck", Some("ordering")), 0.0);
            assert_eq!(consumer.statistics().backlog_seconds, None);
            consumer.close(None).await;
        };
        let (result, ()) = tokio::join!(consumer.run_with(RunOptions::default().concurrency(16), handler), checks);
        result.unwrap();
        assert_eq!(log.hints_containing("its bottleneck is `ordering`. Slots are free").len(), 1);
        log.assert_none();
    });
}

#[test]
fn a_job_is_not_behind_because_of_records_after_its_end() {
    play(Options::default(), async |scene| {
        scene.cluster.create_topic("t", 2).unwrap();
        scene.cluster.produce("t", 0, [("k", "v")]).unwrap();
        let consumer = scene.consumer(&[("stop_at_end", true.into()), ("commit_mode", "manual".into())]);
        consumer.start(None).await.unwrap();
        consumer.pause(&consumer.assignment()[..1]).unwrap();
        sleep(SECOND).await;
        scene.cluster.produce("t", 1, [("k", "later"); 100]).unwrap();
        assert!(consumer.poll(Some(40 * SECOND)).await.unwrap().is_empty());
        assert_eq!(consumer.statistics().bottleneck.as_deref(), Some("paused"));
    });
}

#[test]
fn a_missing_topic_and_an_unread_partition_are_warnings_of_a_ready_consumer() {
    // On Wire v2, the group is extended to an added partition.
    play(crate::wire_v1(), async |scene| {
        scene.cluster.create_topic("t", 1).unwrap();
        let consumer = scene.consumer(&[("group_template", "{group}.{topic}".into())]);
        consumer.subscribe(["t", "refunds"]).unwrap();
        let warnings_after_a_while = async || {
            for _ in 0..3 {
                assert!(consumer.poll(Some(30 * SECOND)).await.unwrap().is_empty());
            }
            assert_eq!(consumer.health().reason, None);
            gauge(&consumer, "warnings", None)
        };
        assert_eq!(warnings_after_a_while().await, 1.0);
        scene.cluster.create_topic("refunds", 1).unwrap();
        assert_eq!(warnings_after_a_while().await, 0.0);
        scene.cluster.create_topic("t", 2).unwrap();
        assert_eq!(warnings_after_a_while().await, 1.0);
    });
}
