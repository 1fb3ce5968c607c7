//! The warning about a record that rebalances keep cutting off.

use std::time::Duration;

use cursus_consumer::{Consumer, Failure, Handler, RunOptions};
use cursus_embedded::Options;
use cursus_simulation::{Scene, play};
use tokio::time::sleep;

use crate::warnings::Warnings;

const SECOND: Duration = Duration::from_secs(1);
const WARNING: &str = "rebalances in a row";

#[derive(Debug, Clone, Copy)]
enum Style {
    Loop,
    Run,
}

fn member(scene: &Scene) -> Consumer {
    scene.consumer(&[
        ("group_protocol", "classic".into()),
        ("commit_mode", "auto".into()),
        ("heartbeat_interval_ms", 100u64.into()),
    ])
}

fn fill(scene: &Scene) {
    scene.cluster.create_topic("t", 1).unwrap();
    scene.cluster.fill("t", 1_000, 10).unwrap();
}

/// Starts a member that takes this long for each record.
fn consume(scene: &Scene, style: Style, time: Duration) {
    let consumer = member(scene);
    tokio::spawn(async move {
        if let Style::Run = style {
            let handler = move |_| async move {
                sleep(time).await;
                Ok::<_, &str>(())
            };
            return consumer.run_with(RunOptions::default(), Handler::each_record(handler)).await.unwrap();
        }
        let mut records = consumer.records();
        while records.next().await.unwrap().is_some() {
            sleep(time).await;
        }
    });
}

/// Lets another member join and leave every three seconds.
async fn rebalance(scene: &Scene, times: u32) {
    for _ in 0..times {
        sleep(3 * SECOND).await;
        let visitor = member(scene);
        visitor.start(None).await.unwrap();
        visitor.close(None).await;
    }
    sleep(SECOND / 2).await;
}

#[test]
fn a_record_that_three_rebalances_cut_off_causes_one_warning_with_the_remedies() {
    for style in [Style::Loop, Style::Run] {
        let warnings = Warnings::capture();
        play(Options::default(), async |scene| {
            fill(scene);
            consume(scene, style, 5 * SECOND);
            rebalance(scene, 2).await;
            warnings.assert_none();
            rebalance(scene, 8).await;
            assert!(scene.cluster.committed("g", "t").is_empty(), "{style:?}");
            warnings.assert_one(&["3 rebalances in a row", "offset 0 of t-0", "group_protocol=cooperative"]);
        });
    }
}

#[test]
fn rebalances_between_which_records_finish_cause_no_warning() {
    for style in [Style::Loop, Style::Run] {
        let warnings = Warnings::capture();
        play(Options::default(), async |scene| {
            fill(scene);
            consume(scene, style, SECOND * 7 / 10);
            rebalance(scene, 10).await;
            assert!(scene.cluster.committed("g", "t")[&0] > 10, "{style:?}");
            warnings.assert_none();
        });
    }
}

#[test]
fn rebalances_are_not_blamed_for_a_record_that_waits_for_a_dependency() {
    let warnings = Warnings::capture();
    play(Options::default(), async |scene| {
        fill(scene);
        let consumer = member(scene);
        let (own, handler) = (consumer.clone(), Handler::each_record(|_| async { Err(Failure::unavailable("down")) }));
        tokio::spawn(async move { own.run_with(RunOptions::default(), handler).await });
        rebalance(scene, 10).await;
        assert!(consumer.statistics().rebalances >= 10);
        assert_eq!(warnings.containing(WARNING), Vec::<String>::new());
    });
}
