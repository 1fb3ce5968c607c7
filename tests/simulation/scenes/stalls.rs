//! Batches that are filling at a stop, polls that take too long, and calls that outlast their assignment.

use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use cursus_consumer::driver::{Action, Run, Worker};
use cursus_consumer::{Batch, Batching, Consumer, Handler, Ordering, RunOptions};
use cursus_embedded::Options;
use cursus_simulation::{Scene, play};
use tokio::time::{Instant, sleep, timeout};

use crate::handlers::next_worker;
use crate::safe_defaults::{Calls, committed, finish_calls, lose_a_call};
use crate::warnings::Warnings;

const SECOND: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_secs(60);
const SLOW_RECORD: Duration = Duration::from_millis(650);
const HALVED: &str = "now return at most";
const ORDERINGS: [Ordering; 3] = [Ordering::Partition, Ordering::Key, Ordering::None];

type Sizes = Arc<Mutex<Vec<usize>>>;

/// Creates the topic, with this many records in each partition. A record's key is its offset.
fn fill(scene: &Scene, records: &[u64]) {
    scene.cluster.create_topic("t", records.len() as u32).unwrap();
    for (partition, count) in (0..).zip(records) {
        scene.cluster.produce("t", partition, (0..*count).map(|offset| (offset.to_string(), "v"))).unwrap();
    }
}

fn cooperative_cluster() -> Options {
    Options { cooperative_groups: true, ..Options::default() }
}

fn hourly(max_records: usize) -> Batching {
    Batching::new(max_records, 60 * MINUTE).unwrap()
}

fn stop_after(consumer: &Consumer, time: Duration) {
    let consumer = consumer.clone();
    tokio::spawn(async move {
        sleep(time).await;
        consumer.stop(None);
    });
}

/// Runs a batch handler whose calls take this long, and returns the sizes of its batches.
async fn run_batches(consumer: &Consumer, options: RunOptions, batching: Batching, call: Duration) -> Vec<usize> {
    let sizes = Sizes::default();
    let own = sizes.clone();
    let handle = move |batch: Batch| {
        own.lock().unwrap().push(batch.len());
        async move {
            sleep(call).await;
            io::Result::Ok(())
        }
    };
    consumer.run_with(options, Handler::each_batch(batching, handle)).await.unwrap();
    sizes.lock().unwrap().clone()
}

#[test]
fn a_stop_passes_on_the_batches_of_a_run_that_wait_only_for_their_time() {
    for ordering in ORDERINGS {
        let warnings = Warnings::capture();
        play(Options::default(), async |scene| {
            fill(scene, &[60, 40]);
            let consumer = scene.consumer(&[]);
            stop_after(&consumer, MINUTE);
            let sizes = run_batches(&consumer, RunOptions::default().ordering(ordering), hourly(10_000), SECOND).await;
            assert_eq!((sizes.len(), sizes.iter().sum(), committed(scene)), (2, 100, 100), "{ordering:?}");
            warnings.assert_none();
        });
    }
}

#[test]
fn a_stop_passes_on_only_the_batches_for_which_it_has_time() {
    play(Options::default(), async |scene| {
        fill(scene, &[10; 12]);
        let consumer = scene.consumer(&[]);
        stop_after(&consumer, MINUTE);
        let start = Instant::now();
        let sizes = run_batches(&consumer, RunOptions::default(), hourly(10_000), SECOND).await;
        assert_eq!((sizes.len(), committed(scene)), (7, 70));
        assert!(start.elapsed() < MINUTE + 10 * SECOND);
    });
}

#[test]
fn a_stop_does_not_work_off_a_backlog_for_the_batch_of_a_rare_key() {
    play(Options::default(), async |scene| {
        fill(scene, &[0]);
        scene.cluster.produce("t", 0, (0..500).map(|_| ("frequent", "v"))).unwrap();
        scene.cluster.produce("t", 0, (0..8).map(|key| (key.to_string(), "v"))).unwrap();
        let consumer = scene.consumer(&[]);
        stop_after(&consumer, 20 * SECOND);
        let sizes = run_batches(&consumer, RunOptions::default().ordering(Ordering::Key), hourly(10), SECOND).await;
        assert!(sizes.len() <= 20, "{sizes:?}");
        assert_eq!(sizes.iter().sum::<usize>() as u64, committed(scene));
    });
}

#[test]
fn a_revocation_leaves_a_filling_batch_to_the_next_owner() {
    play(cooperative_cluster(), async |scene| {
        fill(scene, &[50, 50]);
        let member = || scene.consumer(&[("group_protocol", "cooperative".into())]);
        let (first, second) = (member(), member());
        let rebalance = async {
            sleep(MINUTE).await;
            second.start(None).await.unwrap();
            sleep(MINUTE).await;
            assert_eq!((second.assignment().len(), committed(scene)), (1, 0));
            first.stop(None);
        };
        let (sizes, ()) = tokio::join!(run_batches(&first, RunOptions::default(), hourly(10_000), SECOND), rebalance);
        assert_eq!((sizes, committed(scene)), (vec![50], 50));
    });
}

#[test]
fn a_stop_gives_a_loop_the_batch_that_was_filling_and_waits_for_it() {
    for mode in [None, Some("auto"), Some("ack"), Some("manual")] {
        let warnings = Warnings::capture();
        play(Options::default(), async |scene| {
            fill(scene, &[60, 40]);
            let consumer = scene.consumer(&Vec::from_iter(mode.map(|mode| ("commit_mode", mode.into()))));
            stop_after(&consumer, MINUTE);
            let mut batches = consumer.batches_of(hourly(10_000));
            let mut sizes = Vec::new();
            while let Some(batch) = batches.next().await.unwrap() {
                sizes.push(batch.len());
                scene.cluster.produce("t", 0, [("later", "v")]).unwrap();
                sleep(5 * SECOND).await;
                match mode {
                    Some("auto") => {}
                    Some("manual") => consumer.commit(&batch, None).await.unwrap(),
                    _ => consumer.ack_batch(&batch).unwrap(),
                }
            }
            assert_eq!((sizes, committed(scene)), (vec![100], 100), "{mode:?}");
            warnings.assert_none();
        });
    }
}

#[test]
fn a_loop_that_stops_in_its_body_gets_no_further_batch() {
    play(Options::default(), async |scene| {
        fill(scene, &[150]);
        let consumer = scene.consumer(&[]);
        let mut batches = consumer.batches_of(hourly(100));
        while let Some(batch) = batches.next().await.unwrap() {
            consumer.ack_batch(&batch).unwrap();
            consumer.stop(None);
        }
        assert_eq!(committed(scene), 100);
    });
}

#[test]
fn a_stop_hardly_waits_for_a_loop_that_was_left_while_its_batch_was_filling() {
    for (is_dropped, limit) in [(true, SECOND / 2), (false, 2 * SECOND)] {
        let warnings = Warnings::capture();
        play(Options::default(), async |scene| {
            fill(scene, &[100]);
            let consumer = scene.consumer(&[]);
            let mut batches = consumer.batches_of(hourly(10_000));
            timeout(MINUTE, batches.next()).await.unwrap_err();
            let _kept = (!is_dropped).then_some(batches);
            consumer.stop(None);
            sleep(limit).await;
            assert_eq!((scene.members("g"), committed(scene)), (0, 0));
            warnings.assert_none();
        });
    }
}

/// The manual's poll program, or a loop with `batching`, until `records` are committed. `time` gives the duration of a
/// record from the number of earlier batches. Returns the sizes of the batches.
async fn consume(
    consumer: &Consumer,
    batching: Option<Batching>,
    records: usize,
    time: impl Fn(usize) -> Duration,
) -> Vec<usize> {
    let mut batches = batching.map(|batching| consumer.batches_of(batching));
    let mut sizes = Vec::new();
    let mut done = 0;
    while done < records {
        let polled = match &mut batches {
            Some(batches) => batches.next().await.map(Option::unwrap),
            None => consumer.poll(None).await,
        };
        let result = match polled {
            Ok(batch) => {
                sleep(time(sizes.len()) * batch.len() as u32).await;
                sizes.push(batch.len());
                consumer.commit(&batch, None).await.map(|()| batch.len())
            }
            Err(error) => Err(error),
        };
        match result {
            Ok(count) => done += count,
            Err(error) => assert!(error.is_retryable(), "{error}"),
        }
    }
    sizes
}

#[test]
fn two_overruns_halve_polls_and_batches() {
    for protocol in ["classic", "cooperative"] {
        for batching in [None, Some(hourly(500))] {
            let warnings = Warnings::capture();
            play(cooperative_cluster(), async |scene| {
                fill(scene, &[1_000]);
                let consumer = scene.consumer(&[("group_protocol", protocol.into())]);
                let sizes = consume(&consumer, batching, 1_000, |_| SLOW_RECORD).await;
                // A poll does not wait for its batch to fill, so the first and the last are smaller.
                let large = Vec::from_iter(sizes.iter().copied().filter(|size| *size >= 250));
                assert!(large.starts_with(&[500, 500, 250, 250, 250]), "{protocol}, {batching:?}: {sizes:?}");
                assert_eq!(warnings.containing(HALVED).len(), 1);
            });
        }
    }
}

#[test]
fn overruns_with_commits_between_them_change_nothing() {
    let warnings = Warnings::capture();
    play(Options::default(), async |scene| {
        fill(scene, &[1_500]);
        let time = |batch| if batch % 2 == 0 { SLOW_RECORD } else { Duration::ZERO };
        assert_eq!(consume(&scene.consumer(&[]), Some(hourly(500)), 1_500, time).await, [500; 6]);
        assert_eq!(warnings.containing(HALVED).len(), 0);
    });
}

#[test]
fn each_further_overrun_halves_again_and_quick_batches_double() {
    play(Options::default(), async |scene| {
        fill(scene, &[1_375]);
        let time = |batch| if batch < 3 { 2 * SLOW_RECORD } else { SLOW_RECORD / 10 };
        let sizes = consume(&scene.consumer(&[]), Some(hourly(500)), 1_375, time).await;
        assert_eq!(sizes, [500, 500, 250, 125, 250, 500, 500]);
    });
}

#[test]
fn the_commits_of_a_quiet_partition_do_not_hide_the_overruns_of_a_busy_one() {
    play(Options::default(), async |scene| {
        fill(scene, &[500, 0]);
        let consumer = scene.consumer(&[]);
        let mut sizes = Vec::new();
        while sizes.len() < 3 {
            scene.cluster.produce("t", 1, [("k", "v")]).unwrap();
            let mut batches = consumer.batches_of(Batching::new(600, 10 * SECOND).unwrap());
            let Ok(Some(batch)) = batches.next().await else { continue };
            let records = (0..batch.len()).filter_map(|index| batch.get(index));
            let quiet: Vec<_> = records.filter(|record| record.partition().partition == 1).collect();
            if !quiet.is_empty() {
                consumer.commit(&Batch::from_records(&quiet).unwrap(), None).await.unwrap();
            }
            sleep(SLOW_RECORD * batch.len() as u32).await;
            sizes.push(batch.len());
        }
        assert!(sizes[1] >= 500 && sizes[2] == sizes[1] / 2, "{sizes:?}");
    });
}

#[test]
fn the_topics_of_a_consumer_count_one_overrun_once() {
    let warnings = Warnings::capture();
    play(Options::default(), async |scene| {
        fill(scene, &[1_000]);
        scene.cluster.create_topic("u", 1).unwrap();
        let consumer = scene.consumer(&[("group_template", "{group}.{topic}".into())]);
        consumer.subscribe(["t", "u"]).unwrap();
        let sizes = consume(&consumer, Some(hourly(500)), 500, |_| SLOW_RECORD).await;
        assert_eq!((sizes, warnings.containing(HALVED).len()), (vec![500, 500, 250, 250], 1));
    });
}

/// Lets a record of another key, or of this partition, be handled every ten seconds.
async fn work(scene: &Scene, consumer: &Consumer, run: &Run, partition: u32, time: Duration) {
    let end = Instant::now() + time;
    while Instant::now() < end {
        scene.cluster.produce("t", partition, [("1", "v")]).unwrap();
        finish_calls(consumer, run, 10 * SECOND).await;
    }
}

/// Starts a run whose call for the first record of partition 0 hangs, and lets another member join and leave.
async fn hang_through_a_rebalance(scene: &Scene, options: RunOptions) -> (Consumer, Run, Worker) {
    fill(scene, &[1, 0]);
    let member = || scene.consumer(&[("group_protocol", "classic".into())]);
    let consumer = member();
    let run = consumer.driver().run(&options, None, false).unwrap();
    let mut hung = next_worker(&consumer, &run).await;
    hung.begin();
    work(scene, &consumer, &run, 1, MINUTE).await;

    let visitor = member();
    visitor.start(None).await.unwrap();
    visitor.close(None).await;
    work(scene, &consumer, &run, 1, MINUTE / 2).await;
    assert!(hung.is_cancelled());
    (consumer, run, hung)
}

#[test]
fn a_cancelled_call_that_holds_its_partition_for_an_interval_ends_liveness_until_it_returns() {
    for ordering in ORDERINGS {
        play(Options::default(), async |scene| {
            let options = RunOptions::default().ordering(ordering);
            let (consumer, run, mut hung) = hang_through_a_rebalance(scene, options).await;
            work(scene, &consumer, &run, 1, 4 * MINUTE).await;
            assert!(consumer.health().live, "{ordering:?}");

            work(scene, &consumer, &run, 1, MINUTE + 10 * SECOND).await;
            let health = consumer.health();
            assert!(!health.live, "{ordering:?}");
            assert!(health.reason.unwrap().contains("the call for offset 0 of t-0 has held up that partition"));

            hung.finish(true);
            work(scene, &consumer, &run, 1, 10 * SECOND).await;
            assert_eq!((consumer.health().reason, scene.cluster.committed("g", "t")[&0]), (None, 1));
        });
    }
}

#[test]
fn an_abandoned_call_holds_nothing() {
    for ordering in ORDERINGS {
        play(Options::default(), async |scene| {
            let options = RunOptions::default().ordering(ordering).handler_timeout(3 * MINUTE);
            let (consumer, run, _hung) = hang_through_a_rebalance(scene, options).await;
            work(scene, &consumer, &run, 1, 10 * MINUTE).await;
            assert_eq!((consumer.health().reason, scene.cluster.committed("g", "t")[&0]), (None, 1), "{ordering:?}");
        });
    }
}

#[test]
fn a_cancelled_call_whose_partition_has_gone_to_another_member_leaves_the_consumer_live() {
    play(Options::default(), async |scene| {
        fill(scene, &[1, 1]);
        let member = || scene.consumer(&[("group_protocol", "classic".into())]);
        let (consumer, other) = (member(), member());
        let run = consumer.driver().run(&RunOptions::default().ordering(Ordering::Partition), None, false).unwrap();
        let mut workers = [next_worker(&consumer, &run).await, next_worker(&consumer, &run).await];
        for worker in &mut workers {
            worker.begin();
        }
        let other_run = other.clone();
        tokio::spawn(async move { other_run.run(async |_| io::Result::Ok(())).await });
        finish_calls(&consumer, &run, MINUTE).await;

        let kept = consumer.assignment().into_iter().next().unwrap();
        workers.iter_mut().find(|worker| *worker.record().partition() == kept).unwrap().finish(true);
        work(scene, &consumer, &run, kept.partition, 10 * MINUTE).await;
        let health = consumer.health();
        assert_eq!((health.live, health.ready), (true, false));
    });
}

#[test]
fn a_record_that_waits_for_its_lost_call_follows_seeks() {
    for (target, afterwards) in [(0, vec![(0, vec![0])]), (5, vec![])] {
        play(Options::default(), async |scene| {
            let (consumer, run, mut lost) = lose_a_call(scene, &RunOptions::default().ordering(Ordering::None)).await;
            finish_calls(&consumer, &run, 40 * SECOND).await;
            consumer.pause(&consumer.assignment()).unwrap();
            scene.cluster.produce("t", 0, [("1", "skipped")]).unwrap();
            let partition = consumer.assignment().into_iter().next().unwrap();
            consumer.seek(&partition, target).unwrap();
            consumer.resume(&consumer.assignment()).unwrap();
            let meanwhile = finish_calls(&consumer, &run, 10 * SECOND).await;
            assert!(meanwhile.values().flatten().all(|offset| *offset > 0), "{meanwhile:?}");
            lost.finish(true);
            assert_eq!(finish_calls(&consumer, &run, 10 * SECOND).await, Calls::from_iter(afterwards), "{target}");
        });
    }
}

#[test]
fn no_lease_passes_a_lost_call_amid_quick_ones() {
    play(Options::default(), async |scene| {
        fill(scene, &[2_000]);
        let member = || scene.consumer(&[("group_protocol", "classic".into())]);
        let consumer = member();
        let run = consumer.driver().run(&RunOptions::default().ordering(Ordering::None), None, false).unwrap();
        let mut first = next_worker(&consumer, &run).await;
        first.begin();
        sleep(SECOND).await;
        let mut hung = next_worker(&consumer, &run).await;
        let mut action = hung.begin();
        while action == Action::Handle && hung.record().offset() < 1_500 {
            action = hung.finish(true);
        }
        assert_eq!(action, Action::Handle);

        let visitor = member();
        visitor.start(None).await.unwrap();
        visitor.close(None).await;
        while !first.is_cancelled() {
            sleep(SECOND).await;
        }
        first.finish(true);
        let calls = finish_calls(&consumer, &run, MINUTE).await;
        assert_eq!((calls.len(), calls.get(&1_500), committed(scene)), (1_999, None, 1_500));
    });
}
