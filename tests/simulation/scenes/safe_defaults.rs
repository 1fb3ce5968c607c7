//! What a run does with only a dead-letter topic, or with no options at all.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use cursus_consumer::driver::{Action, Run, RunEvent, Worker};
use cursus_consumer::{Batch, Batching, Consumer, Failure, Handler, HandlerError, Ordering, Record, RunOptions, Value};
use cursus_embedded::Options;
use cursus_simulation::{Scene, play};
use tokio::time::{Instant, sleep, timeout};

use crate::handlers::next_worker;
use crate::warnings::Warnings;

const SECOND: Duration = Duration::from_secs(1);
const CALL: Duration = Duration::from_millis(2);

type IsBad = fn(u64) -> bool;
type KeyOf = fn(u64) -> u64;
/// The offsets of the calls, by key.
pub(crate) type Calls = BTreeMap<u64, Vec<u64>>;

/// The default ordering, and key ordering.
pub(crate) fn services() -> [RunOptions; 2] {
    let options = || RunOptions::default().dead_letter_topic("dead");
    [options(), options().ordering(Ordering::Key)]
}

/// Creates the topics. Records are numbered through the partitions, and the value is that number.
pub(crate) fn fill(scene: &Scene, partitions: u32, records: u64, key_of: KeyOf) {
    scene.cluster.create_topic("t", partitions).unwrap();
    scene.cluster.create_topic("dead", 1).unwrap();
    for partition in 0..partitions {
        let numbers = (u64::from(partition)..records).step_by(partitions as usize);
        let records = numbers.map(|number| (key_of(number).to_string(), number.to_string()));
        scene.cluster.produce("t", partition, records).unwrap();
    }
}

pub(crate) fn number(value: &[u8]) -> u64 {
    str::from_utf8(value).unwrap().parse().unwrap()
}

/// Spreads numbers without a regular order.
pub(crate) fn scatter(number: u64) -> u64 {
    number.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32
}

pub(crate) fn letters(scene: &Scene) -> u64 {
    scene.cluster.end_offsets("dead")[&0]
}

pub(crate) fn committed(scene: &Scene) -> u64 {
    scene.cluster.committed("g", "t").values().sum()
}

pub(crate) fn job(scene: &Scene) -> Consumer {
    scene.consumer(&[("stop_at_end", true.into())])
}

/// Runs a handler for batches of this size, or for records, whose calls fail if `check` does for any of their numbers.
async fn serve(
    consumer: &Consumer,
    options: RunOptions,
    batch_size: Option<usize>,
    check: impl Fn(u64) -> anyhow::Result<()> + Copy + Send + Sync + 'static,
) -> Result<(), HandlerError> {
    let handle = move |batch: Batch| async move {
        sleep(CALL).await;
        batch.iter().try_for_each(|record| check(number(record.value())))
    };
    match batch_size {
        Some(size) => consumer.run_with(options, Handler::each_batch(Batching::new(size, SECOND / 5)?, handle)).await,
        None => {
            let handler = Handler::each_record(move |record| handle(Batch::from_records([&record]).unwrap()));
            consumer.run_with(options, handler).await
        }
    }
}

#[test]
fn refused_connections_and_a_full_disk_cost_no_letter() {
    for kind in [io::ErrorKind::ConnectionRefused, io::ErrorKind::StorageFull] {
        for (options, batch_size) in services().into_iter().flat_map(|it| [(it.clone(), None), (it, Some(500))]) {
            play(Options::default(), async |scene| {
                fill(scene, 6, 6_000, scatter);
                let repair = Instant::now() + 6 * SECOND;
                let check = move |_| match Instant::now() < repair {
                    true => Err(anyhow::Error::new(io::Error::from(kind)).context("cannot save the order")),
                    false => Ok(()),
                };
                serve(&job(scene), options, batch_size, check).await.unwrap();
                assert_eq!((letters(scene), committed(scene)), (0, 6_000), "{kind:?}, {batch_size:?}");
            });
        }
    }
}

#[test]
fn partitions_that_stay_down_leave_the_only_slot_to_the_others() {
    play(Options::default(), async |scene| {
        fill(scene, 24, 24_000, scatter);
        let check = |number| match number % 4 {
            0 => Err(io::Error::from(io::ErrorKind::ConnectionRefused).into()),
            _ => Ok(()),
        };
        let [options, _] = services();
        timeout(50 * SECOND, serve(&scene.consumer(&[]), options, None, check)).await.unwrap_err();
        assert_eq!((letters(scene), committed(scene)), (0, 18_000));
    });
}

#[test]
fn a_refused_connection_ends_a_run_without_a_destination_at_once() {
    play(Options::default(), async |scene| {
        fill(scene, 1, 1, scatter);
        let refuse = |_| Err(io::Error::from(io::ErrorKind::ConnectionRefused).into());
        let result = serve(&job(scene), RunOptions::default(), None, refuse).await;
        assert!(matches!(result, Err(HandlerError::Failed { attempts: 1, .. })), "{result:?}");
    });
}

#[test]
fn permanent_on_overrides_a_default_outage() {
    play(Options::default(), async |scene| {
        fill(scene, 1, 3, scatter);
        let handler = Handler::each_record(async |_| Err(io::Error::from(io::ErrorKind::ConnectionReset)));
        let [options, _] = services();
        job(scene).run_with(options, handler.permanent_on(|error| error.is::<io::Error>())).await.unwrap();
        assert_eq!(letters(scene), 3);
    });
}

#[test]
fn a_call_that_fails_with_a_timeout_of_its_own_after_the_handler_timeout_does_not_wait() {
    play(Options::default(), async |scene| {
        fill(scene, 1, 1, scatter);
        let ([options, _], consumer) = (services(), scene.consumer(&[]));
        let run = consumer.driver().run(&options.handler_timeout(SECOND).max_retries(0), None, false).unwrap();
        let mut worker = next_worker(&consumer, &run).await;
        worker.begin();
        worker.cancellation().cancelled().await;
        worker.fail(Failure::new("TimeoutError").suspecting_outage());
        sleep(10 * SECOND).await;
        assert_eq!(letters(scene), 1);
    });
}

#[test]
fn jobs_with_bad_records_finish_and_give_up_only_those() {
    let jobs: [(u32, u64, IsBad); 6] = [
        (1, 5, |_| true),
        (1, 100, |number| number % 5 == 0),
        (6, 100, |number| number < 20),
        (1, 600, |number| number < 30),
        (6, 600, |number| number < 30),
        (1, 500, |number| number == 123),
    ];
    for (partitions, records, is_bad) in jobs {
        for (options, batch_size) in services().into_iter().flat_map(|it| [(it.clone(), None), (it, Some(500))]) {
            play(Options::default(), async |scene| {
                fill(scene, partitions, records, scatter);
                let check = move |number| if is_bad(number) { anyhow::bail!("no amount") } else { Ok(()) };
                let consumer = job(scene);
                let case = format!("{partitions} partitions, {records} records, batches of {batch_size:?}");
                timeout(40 * SECOND, serve(&consumer, options, batch_size, check)).await.expect(&case).unwrap();
                let bad = (0..records).filter(|number| is_bad(*number)).count() as u64;
                assert_eq!((letters(scene), committed(scene)), (bad, records), "{case}");
            });
        }
    }
}

#[test]
fn a_fifth_of_the_records_may_be_bad_also_if_they_have_the_same_keys() {
    let bad_records: [IsBad; 2] = [|number| number % 25 < 5, |number| scatter(number) % 1_000 < 180];
    for is_bad in bad_records {
        play(Options::default(), async |scene| {
            fill(scene, 1, 20_000, |number| number % 25);
            let check = move |number| if is_bad(number) { Err(Failure::permanent("bad").into()) } else { Ok(()) };
            let [_, by_key] = services();
            timeout(50 * SECOND, serve(&job(scene), by_key, None, check)).await.unwrap().unwrap();
            assert_eq!(letters(scene), (0..20_000).filter(|number| is_bad(*number)).count() as u64);
        });
    }
}

#[test]
fn the_records_of_a_bad_key_are_given_up_after_all_others_have_finished() {
    play(Options::default(), async |scene| {
        fill(scene, 1, 2_000, |number| number % 10);
        let check = |number| if number % 10 == 3 { anyhow::bail!("no amount") } else { Ok(()) };
        let [_, by_key] = services();
        // Each of the 200 records waits up to 0.7 s for its retries.
        timeout(150 * SECOND, serve(&job(scene), by_key, None, check)).await.unwrap().unwrap();
        assert_eq!(letters(scene), 200);
    });
}

#[test]
fn a_bad_deploy_after_a_healthy_start_costs_at_most_fifty_letters_in_its_first_minute() {
    let keys: [(&str, KeyOf); 3] = [
        ("many keys", |number| scatter(number) % 2_000),
        ("few keys", |number| scatter(number) % 20),
        ("a hot key", |number| if scatter(number).is_multiple_of(7) { 0 } else { scatter(number) % 2_000 }),
    ];
    for (name, key_of) in keys {
        for (partitions, is_permanent, has_bad_records) in
            [(1, false, false), (1, true, true), (3, false, true), (3, true, false), (6, false, false)]
        {
            play(Options::default(), async |scene| {
                fill(scene, partitions, 120_000, key_of);
                let deploy = Instant::now() + 8 * SECOND;
                let check = move |number| match number {
                    _ if Instant::now() >= deploy && is_permanent => Err(Failure::permanent("no column").into()),
                    _ if Instant::now() >= deploy => anyhow::bail!("no column"),
                    _ if has_bad_records && scatter(number + 1).is_multiple_of(997) => anyhow::bail!("no amount"),
                    _ => Ok(()),
                };
                let ([_, by_key], consumer) = (services(), scene.consumer(&[]));
                tokio::spawn(async move { serve(&consumer, by_key, None, check).await });
                sleep(67 * SECOND).await;

                let reader = scene.consumer(&[("topic", "dead".into()), ("group_id", "readers".into())]);
                let (mut read, mut good) = (0, 0);
                while read < letters(scene) {
                    let batch = reader.poll(None).await.unwrap();
                    let is_good = |cause: &[u8]| String::from_utf8_lossy(cause).contains("no column");
                    good += batch.iter().filter(|it| is_good(it.details().metadata.unwrap())).count();
                    read += batch.len() as u64;
                    reader.ack_batch(&batch).unwrap();
                }
                assert!((10..=50).contains(&good), "{good} letters: {name}, {partitions} partitions, {is_permanent}");
            });
        }
    }
}

/// Loads, changes and saves a counter.
async fn count(counter: Arc<AtomicU64>, _: Record) -> io::Result<()> {
    let value = counter.load(Relaxed);
    sleep(CALL).await;
    counter.store(value + 1, Relaxed);
    Ok(())
}

#[test]
fn a_run_without_options_makes_one_call_at_a_time() {
    for has_options in [false, true] {
        play(Options::default(), async |scene| {
            fill(scene, 6, 3_000, scatter);
            let counter = Arc::new(AtomicU64::new(0));
            let own = counter.clone();
            let handler = move |record| count(own.clone(), record);
            if has_options {
                job(scene).run_with(RunOptions::default(), Handler::each_record(handler)).await.unwrap();
            } else {
                job(scene).run(handler).await.unwrap();
            }
            assert_eq!(counter.load(Relaxed), 3_000);
        });
    }
}

#[test]
fn the_diagnosis_of_a_run_without_options_names_the_ordering() {
    play(Options::default(), async |scene| {
        fill(scene, 6, 60_000, scatter);
        let consumer = scene.consumer(&[]);
        timeout(40 * SECOND, serve(&consumer, RunOptions::default(), None, |_| Ok(()))).await.unwrap_err();
        let detail = consumer.statistics().bottleneck_detail.unwrap();
        assert!(detail.contains("A run without ordering makes one call at a time"), "{detail}");
    });
}

/// Finishes every call that starts in this time, as threads would, and returns the offsets by key.
pub(crate) async fn finish_calls(consumer: &Consumer, run: &Run, time: Duration) -> Calls {
    let mut calls = Calls::new();
    let work = async {
        loop {
            let mut worker = next_worker(consumer, run).await;
            let mut action = worker.begin();
            while action == Action::Handle {
                calls.entry(number(worker.record().key())).or_default().push(worker.record().offset());
                action = worker.finish(true);
            }
        }
    };
    timeout(time, work).await.unwrap_err();
    calls
}

/// Starts a run whose first call stalls, while the partition is lost and comes back.
pub(crate) async fn lose_a_call(scene: &Scene, options: &RunOptions) -> (Consumer, Run, Worker) {
    fill(scene, 1, 4, |number| number % 2);
    let consumer = scene.consumer(&[("max_poll_interval_ms", Value::from(100_000u64))]);
    let run = consumer.driver().run(options, None, false).unwrap();
    let mut stalled = next_worker(&consumer, &run).await;
    stalled.begin();
    scene.isolate(0);
    scene.isolate(1);
    scene.isolate(2);
    while !stalled.is_cancelled() {
        sleep(SECOND).await;
    }
    scene.heal();
    (consumer, run, stalled)
}

#[test]
fn the_next_call_of_a_key_or_partition_waits_until_the_lost_one_returns() {
    let ordered = |ordering| RunOptions::default().ordering(ordering);
    let [first, second] = [(0, vec![0, 2]), (1, vec![1, 3])];
    for (options, meanwhile, afterwards) in [
        (RunOptions::default(), vec![], vec![first.clone(), second.clone()]),
        (ordered(Ordering::Partition), vec![], vec![first.clone(), second.clone()]),
        (ordered(Ordering::Key), vec![second.clone()], vec![first]),
        (ordered(Ordering::None), vec![(0, vec![2]), second], vec![(0, vec![0])]),
    ] {
        play(Options::default(), async |scene| {
            let (consumer, run, mut stalled) = lose_a_call(scene, &options).await;
            assert_eq!(finish_calls(&consumer, &run, 50 * SECOND).await, Calls::from_iter(meanwhile), "{options:?}");
            stalled.finish(true);
            assert_eq!(finish_calls(&consumer, &run, 10 * SECOND).await, Calls::from_iter(afterwards), "{options:?}");
            assert_eq!(committed(scene), 4);
        });
    }
}

#[test]
fn a_lost_call_that_never_returns_ends_readiness_although_other_keys_flow() {
    play(Options::default(), async |scene| {
        let (consumer, run, _stalled) = lose_a_call(scene, &RunOptions::default().ordering(Ordering::Key)).await;
        while consumer.health().reason.is_none_or(|reason| !reason.contains("the call for")) {
            scene.cluster.produce("t", 0, [("1", "v")]).unwrap();
            finish_calls(&consumer, &run, SECOND).await;
        }
        assert!(consumer.health().live);
        let reason = consumer.health().reason.unwrap();
        assert!(reason.contains("the call for offset 0 of t-0 has run for"), "{reason}");
        assert_eq!(committed(scene), 0);
    });
}

#[test]
fn a_hung_call_in_the_only_slot_leaves_the_partitions_to_other_members_and_does_not_hang_a_stop() {
    play(Options::default(), async |scene| {
        let (consumer, run, _stalled) = lose_a_call(scene, &RunOptions::default()).await;
        assert_eq!(finish_calls(&consumer, &run, 250 * SECOND).await, Calls::new());
        assert_eq!((consumer.health().live, scene.members("g")), (false, 0));

        consumer.stop(None);
        let end = async {
            while !matches!(run.try_next(), Ok(Some(RunEvent::End))) {
                sleep(SECOND / 10).await;
            }
        };
        timeout(30 * SECOND, end).await.unwrap();
    });
}

#[test]
fn a_call_that_hangs_gets_one_warning() {
    play(Options::default(), async |scene| {
        fill(scene, 1, 1, scatter);
        let (warnings, consumer) = (Warnings::capture(), scene.consumer(&[]));
        let run = consumer.run(async |_| std::future::pending::<io::Result<()>>().await);
        tokio::pin!(run);
        timeout(70 * SECOND, &mut run).await.unwrap_err();
        warnings.assert_one(&["the call for offset 0 of t-0 has run for", "Give the handler's requests timeouts"]);
        timeout(100 * SECOND, &mut run).await.unwrap_err();
        warnings.assert_one(&[]);
    });
}

#[test]
fn a_record_may_be_causing_an_outage_that_is_guessed_or_that_only_it_reports() {
    for (is_guessed, records, is_suspect) in [(true, 2, true), (false, 1, true), (false, 2, false)] {
        play(Options::default(), async |scene| {
            fill(scene, 2, records, scatter);
            let ([options, _], consumer) = (services(), scene.consumer(&[]));
            let run = serve(&consumer, options, None, move |_| {
                let guessed = io::Error::from(io::ErrorKind::BrokenPipe);
                Err(if is_guessed { guessed.into() } else { Failure::unavailable("down").into() })
            });
            tokio::pin!(run);
            timeout(10 * SECOND, &mut run).await.unwrap_err();
            let reason = consumer.health().reason.unwrap();
            assert!(reason.contains("a dependency is unavailable"), "{reason}");
            assert_eq!(reason.contains("may be causing the error itself"), is_suspect, "{reason}");
            assert_eq!(reason.contains("permanent_on"), is_suspect, "{reason}");
        });
    }
}

#[test]
fn a_stop_gives_up_a_record_only_if_it_fails_with_the_message_that_it_had_before() {
    for (is_client_closed, expected) in [(false, (1, 3_000)), (true, (0, 100))] {
        play(Options::default(), async |scene| {
            fill(scene, 1, 3_000, |number| number);
            let consumer = scene.consumer(&[]);
            let (own, [_, by_key]) = (consumer.clone(), services());
            let is_stopped = Arc::new(AtomicBool::new(false));
            let handler = Handler::each_record(move |record: Record| {
                let (consumer, is_stopped) = (own.clone(), is_stopped.clone());
                async move {
                    if record.offset() == 2_999 {
                        is_stopped.store(true, Relaxed);
                        consumer.stop(None);
                    } else if record.offset() == 100 {
                        let is_closed = is_client_closed && is_stopped.load(Relaxed);
                        anyhow::bail!(if is_closed { "the client is closed" } else { "no amount" });
                    }
                    Ok(())
                }
            });
            consumer.run_with(by_key, handler).await.unwrap();
            assert_eq!((letters(scene), committed(scene)), expected);
        });
    }
}
