//! Handler calls that outlast the default poll interval are not repeated for ever.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use cursus_consumer::driver::Action;
use cursus_consumer::{Batch, Batching, Consumer, Failure, Handler, HandlerContext, HandlerError, Record, RunOptions};
use cursus_embedded::Options;
use cursus_simulation::{Scene, play};
use tokio::time::{sleep, timeout};

use crate::handlers::next_worker;
use crate::safe_defaults::{committed, fill, job, letters, scatter, services};
use crate::warnings::Warnings;

const SECOND: Duration = Duration::from_secs(1);
const TOO_LONG: Duration = Duration::from_secs(310);

/// Makes one call at a time, as a thread that ignores cancellation would. Returns the attempts of record 3, whose call
/// takes too long and then has this result.
async fn serve_blocking(scene: &Scene, consumer: &Consumer, options: &RunOptions, result: Option<Failure>) -> Vec<u32> {
    let run = consumer.driver().run(options, None, false).unwrap();
    let mut attempts = Vec::new();
    let work = async {
        loop {
            let mut worker = next_worker(consumer, &run).await;
            let mut action = worker.begin();
            while action == Action::Handle {
                if worker.record().offset() != 3 {
                    action = worker.finish(true);
                    continue;
                }
                attempts.push(worker.attempt());
                sleep(TOO_LONG).await;
                action = match &result {
                    Some(failure) => worker.fail(failure.clone()),
                    None => worker.finish(true),
                };
            }
        }
    };
    timeout(6 * TOO_LONG, work).await.unwrap_err();
    assert!(committed(scene) >= 3);
    attempts
}

#[test]
fn a_record_is_given_up_at_its_fourth_overrun() {
    for options in services() {
        play(Options::default(), async |scene| {
            fill(scene, 1, 10, scatter);
            let attempts = serve_blocking(scene, &scene.consumer(&[]), &options.concurrency(1), None).await;
            assert_eq!((attempts, letters(scene), committed(scene)), (vec![1, 2, 3, 4], 1, 10));

            let reader = scene.consumer(&[("topic", "dead".into()), ("group_id", "readers".into())]);
            let batch = reader.poll(None).await.unwrap();
            let metadata = batch.iter().next().unwrap().details().metadata.unwrap().to_vec();
            assert!(String::from_utf8(metadata).unwrap().contains("max_poll_interval_ms=300000"));
        });
    }
}

#[test]
fn a_slow_call_that_reports_an_outage_is_no_overrun() {
    play(Options::default(), async |scene| {
        fill(scene, 1, 10, scatter);
        let ([options, _], outage) = (services(), Failure::new("timed out").suspecting_outage());
        let attempts = serve_blocking(scene, &scene.consumer(&[]), &options, Some(outage)).await;
        assert_eq!((attempts, letters(scene)), (vec![1; 6], 0));
    });
}

#[test]
fn the_fourth_overrun_ends_a_run_without_a_destination() {
    play(Options::default(), async |scene| {
        fill(scene, 1, 10, scatter);
        let handler = Handler::each_record(async |record| {
            sleep(if record.offset() == 3 { TOO_LONG } else { SECOND }).await;
            Ok::<_, Failure>(())
        });
        let error = job(scene).run_with(RunOptions::default(), handler).await.unwrap_err();
        assert!(matches!(error, HandlerError::Failed { attempts: 4, .. }), "{error:?}");
        assert!(format!("{error:?}").contains("max_poll_interval_ms"), "{error:?}");
        assert_eq!(committed(scene), 3);
    });
}

#[test]
fn the_records_that_wait_for_a_slow_calls_lock_are_not_given_up_with_it() {
    play(Options::default(), async |scene| {
        fill(scene, 1, 100, |number| number);
        let lock = Arc::new(tokio::sync::Mutex::new(()));
        let handler = Handler::each_record(move |record: Record| {
            let lock = lock.clone();
            async move {
                let _held = lock.lock().await;
                sleep(if record.offset() == 0 { TOO_LONG } else { SECOND }).await;
                Ok::<_, Failure>(())
            }
        });
        let [_, by_key] = services();
        job(scene).run_with(by_key, handler).await.unwrap();
        assert_eq!((letters(scene), committed(scene)), (1, 100));
    });
}

/// Runs a job whose batches take this long for each offset, and returns the sizes of its calls.
async fn batch_sizes(scene: &Scene, max_records: usize, time_of: fn(u64) -> Duration) -> Vec<usize> {
    let sizes = Arc::new(Mutex::new(Vec::new()));
    let own = sizes.clone();
    let handler = Handler::each_batch(Batching::new(max_records, SECOND).unwrap(), move |batch: Batch| {
        own.lock().unwrap().push(batch.len());
        async move {
            sleep(batch.iter().map(|record| time_of(record.offset())).sum()).await;
            Ok::<_, Failure>(())
        }
    });
    let [options, _] = services();
    job(scene).run_with(options, handler).await.unwrap();
    sizes.lock().unwrap().clone()
}

#[test]
fn the_batches_of_all_partitions_are_halved_after_two_overruns() {
    play(Options::default(), async |scene| {
        fill(scene, 2, 1_000, scatter);
        let warnings = Warnings::capture();
        let sizes = batch_sizes(scene, 500, |_| SECOND * 65 / 100).await;
        assert_eq!((sizes, letters(scene), committed(scene)), (vec![500, 500, 250, 250, 250, 250], 0, 1_000));
        assert_eq!(warnings.of_handlers("batches are halved").len(), 1);
    });
}

#[test]
fn a_record_that_makes_its_batch_overrun_is_isolated_and_the_batches_grow_again() {
    play(Options::default(), async |scene| {
        fill(scene, 1, 20, scatter);
        let sizes = batch_sizes(scene, 4, |offset| if offset == 0 { TOO_LONG } else { SECOND }).await;
        assert_eq!(sizes, [4, 4, 2, 1, 1, 1, 1, 1, 2, 4, 4, 4, 4]);
        assert_eq!((letters(scene), committed(scene)), (1, 20));
    });
}

#[test]
fn the_quick_batches_of_other_partitions_do_not_keep_a_slow_record_from_being_isolated() {
    play(Options::default(), async |scene| {
        fill(scene, 4, 4_000, scatter);
        let handler = Handler::each_batch(Batching::new(8, SECOND).unwrap(), async |batch: Batch| {
            let is_slow = batch.iter().any(|record| record.value() == b"3");
            sleep(if is_slow { TOO_LONG } else { SECOND / 10 }).await;
            Ok::<_, Failure>(())
        });
        let [options, _] = services();
        job(scene).run_with(options, handler).await.unwrap();
        assert_eq!((letters(scene), committed(scene)), (1, 4_000));
    });
}

/// Runs a job whose first loads take too long. Returns its result and the number of those loads.
async fn load_slowly(scene: &Scene, slow_loads: usize) -> (Result<(), HandlerError>, usize) {
    fill(scene, 1, 10, scatter);
    let loads = Arc::new(Mutex::new(0));
    let stored = Arc::new(Mutex::new(None));
    let own_stored = stored.clone();
    let handler = Handler::each_batch(Batching::new(5, SECOND).unwrap(), move |_: Batch| {
        let stored = own_stored.clone();
        async move {
            *stored.lock().unwrap() = HandlerContext::current().unwrap().checkpoint;
            Ok::<_, Failure>(())
        }
    });
    let own_loads = loads.clone();
    let handler = handler.load_checkpoint(move |_| {
        let mut loads = own_loads.lock().unwrap();
        let is_slow = *loads < slow_loads;
        *loads += usize::from(is_slow);
        let checkpoint = stored.lock().unwrap().map(|checkpoint| checkpoint.to_string());
        async move {
            sleep(if is_slow { TOO_LONG } else { SECOND }).await;
            Ok::<_, Failure>(checkpoint)
        }
    });
    let result = timeout(6 * TOO_LONG, job(scene).run_with(RunOptions::default(), handler)).await;
    (result.expect("the run ends"), *loads.lock().unwrap())
}

#[test]
fn the_fourth_overrun_of_a_load_ends_the_run() {
    play(Options::default(), async |scene| {
        let (result, loads) = load_slowly(scene, usize::MAX).await;
        let message = result.unwrap_err().to_string();
        assert!(message.contains("loading the checkpoint failed for t-0, on attempt 4"), "{message}");
        assert!(message.contains("max_poll_interval_ms=300000"), "{message}");
        assert_eq!((loads, committed(scene)), (4, 0));
    });
}

#[test]
fn a_run_continues_after_three_overruns_of_a_load() {
    play(Options::default(), async |scene| {
        let (result, loads) = load_slowly(scene, 3).await;
        assert!(result.is_ok(), "{result:?}");
        assert_eq!((loads, committed(scene)), (3, 10));
    });
}

/// Runs each worker on a task of its own that ignores cancellation, as threads do. `call` gets a record and its attempt.
async fn serve_on_threads<F>(consumer: &Consumer, call: impl Fn(Record, u32) -> F + Clone + Send + 'static)
where
    F: Future<Output = ()> + Send,
{
    let [options, _] = services();
    let run = consumer.driver().run(&options.concurrency(4), None, false).unwrap();
    loop {
        let mut worker = next_worker(consumer, &run).await;
        let call = call.clone();
        tokio::spawn(async move {
            let mut action = worker.begin();
            while action == Action::Handle {
                call(worker.record(), worker.attempt()).await;
                action = worker.finish(true);
            }
        });
    }
}

#[test]
fn other_partitions_continue_if_a_call_never_returns_after_two_overruns() {
    play(Options::default(), async |scene| {
        fill(scene, 2, 2, scatter);
        let call = async |record: Record, attempt| match (record.value(), attempt) {
            (b"0", 1 | 2) => sleep(TOO_LONG).await,
            (b"0", _) => std::future::pending().await,
            _ => {}
        };
        let check = async {
            sleep(3 * TOO_LONG + 30 * SECOND).await;
            scene.cluster.produce("t", 1, [("k", "v"); 5]).unwrap();
            sleep(30 * SECOND).await;
        };
        let consumer = scene.consumer(&[]);
        tokio::select! {
            () = serve_on_threads(&consumer, call) => {}
            () = check => {}
        }
        assert_eq!((letters(scene), committed(scene)), (0, 6));
    });
}

#[test]
fn a_record_that_waits_for_the_lock_of_a_cancelled_call_is_not_given_up() {
    play(Options::default(), async |scene| {
        fill(scene, 2, 20, scatter);
        let lock = Arc::new(tokio::sync::Mutex::new(()));
        let call = move |record: Record, _| {
            let lock = lock.clone();
            async move {
                let _held = lock.lock().await;
                sleep(if record.value() == b"0" { 700 * SECOND } else { SECOND }).await;
            }
        };
        timeout(3_000 * SECOND, serve_on_threads(&scene.consumer(&[]), call)).await.unwrap_err();
        assert_eq!((letters(scene), committed(scene)), (1, 20));
    });
}
