//! Waiting records together with timeouts, delays, full buffers and other failures.

use std::future::pending;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use cursus_consumer::HandlerContext;

use super::*;

fn spawn<F>(scene: &Scene, options: RunOptions, handle: impl Fn(u64) -> F + Send + Sync + 'static) -> Consumer
where
    F: Future<Output = Result<(), Failure>> + Send + 'static,
{
    let consumer = scene.consumer(&[]);
    let own = consumer.clone();
    tokio::spawn(
        async move { own.run_with(options, Handler::each_record(move |it: Record| handle(it.offset()))).await },
    );
    consumer
}

fn waited() -> Duration {
    HandlerContext::current().unwrap().waited
}

#[test]
fn a_run_with_a_full_buffer_and_a_slow_leader_resumes_after_a_rebalance() {
    with_records(200, 0, async |scene| {
        let produce = |partition| scene.cluster.produce("t", partition, vec![("k", vec![0_u8; 200_000]); 4]).unwrap();
        let settings = [("group_protocol", "classic".into())];
        let end = Instant::now() + 60 * SECOND;
        let database = move |_| (Instant::now() < end).then(|| Failure::unavailable("down"));
        let service = Service::start(scene.consumer(&settings), options(), database);
        produce(0);
        sleep(10 * SECOND).await;
        assert!(!service.take_calls().is_empty());
        scene.cluster.delay(Some(0), 2 * SECOND).unwrap();
        (1..200).for_each(|partition| _ = produce(partition));
        let visitor = scene.consumer(&settings);
        visitor.start(None).await.unwrap();
        visitor.close(None).await;
        tokio::time::sleep_until(end + 120 * SECOND).await;
        assert!(service.consumer.statistics().rebalances > 0);
        assert_eq!(letters_and_committed(scene), (0, 800));
    });
}

#[test]
fn a_call_that_hangs_during_an_outage_holds_only_its_key() {
    with_records(1, 1_000, async |scene| {
        let (began, handled) = (Instant::now(), Arc::new(AtomicU32::new(0)));
        let count = handled.clone();
        spawn(scene, options().concurrency(2), move |offset| {
            let count = count.clone();
            async move {
                if offset == 0 && !waited().is_zero() {
                    pending::<()>().await;
                }
                if began.elapsed() < 5 * SECOND {
                    return Err(Failure::unavailable("down"));
                }
                count.fetch_add(1, Relaxed);
                Ok(())
            }
        });
        sleep(15 * SECOND).await;
        assert_eq!(handled.load(Relaxed), 990);
    });
}

#[test]
fn timeouts_after_one_unavailable_failure_spend_attempts() {
    for ordering in [Ordering::Partition, Ordering::Key, Ordering::None] {
        with_records(1, 300, async |scene| {
            let consumer = spawn(scene, options().ordering(ordering).handler_timeout(SECOND), |offset| async move {
                match offset {
                    5 if waited().is_zero() => Err(Failure::unavailable("reset")),
                    5 => pending().await,
                    _ => Ok(()),
                }
            });
            sleep(15 * SECOND).await;
            // If no call has succeeded since the reset, the first timeout spends no attempt.
            let timeouts = if ordering == Ordering::Partition { 5 } else { 4 };
            assert_eq!((letters_and_committed(scene), consumer.statistics().handler_timeouts), ((1, 300), timeouts));
        });
    }
}

#[test]
fn stray_unclassified_errors_of_an_outage_cause_no_letter() {
    for ordering in [Ordering::Partition, Ordering::Key, Ordering::None] {
        with_records(3, 300, async |scene| {
            let (began, calls) = (Instant::now(), AtomicU32::new(1));
            Service::start(scene.consumer(&[]), options().ordering(ordering), move |_| {
                let is_stray = calls.fetch_add(1, Relaxed).is_multiple_of(10);
                let failure = if is_stray { Failure::new("pool timeout") } else { Failure::unavailable("down") };
                (began.elapsed() < 600 * SECOND).then_some(failure)
            });
            sleep(620 * SECOND).await;
            assert_eq!(letters_and_committed(scene), (0, 900), "{ordering:?}");
        });
    }
}

#[test]
fn records_whose_errors_are_never_classified_wait_out_a_total_outage() {
    for (options, ignores_records) in
        [(options(), false), (options(), true), (options().max_failure_ratio(0.02), false)]
    {
        with_records(3, 300, async |scene| {
            let began = Instant::now();
            Service::start(scene.consumer(&[]), options, move |offset| match offset % 10 {
                _ if began.elapsed() > 300 * SECOND => None,
                0 | 1 => Some(Failure::new("pool timeout")),
                3.. if ignores_records => None,
                _ => Some(Failure::unavailable("down")),
            });
            for _ in 0..300 {
                sleep(SECOND / 20).await;
                scene.cluster.produce("t", 0, [("late", "v")]).unwrap();
            }
            sleep(320 * SECOND).await;
            assert_eq!(letters_and_committed(scene), (0, 1_200));
        });
    }
}

#[test]
fn one_key_that_stays_down_does_not_protect_a_bad_record() {
    with_records(1, 2, async |scene| {
        Service::start(scene.consumer(&[]), options(), |offset| {
            Some(if offset == 0 { Failure::new("bad") } else { Failure::unavailable("down") })
        });
        sleep(10 * SECOND).await;
        assert_eq!(letters_and_committed(scene), (1, 1));
    });
}

#[test]
fn with_a_ratio_several_keys_that_stay_down_do_not_protect_a_bad_record() {
    // With one slot, the run backs off.
    for concurrency in [1, 64] {
        with_records(1, 50, async |scene| {
            let options = options().max_failure_ratio(0.02).concurrency(concurrency);
            Service::start(scene.consumer(&[]), options, |offset| match offset {
                0 if waited().is_zero() => Some(Failure::unavailable("reset")),
                0 => Some(Failure::new("bad")),
                _ => (offset <= 5).then(|| Failure::unavailable("down")),
            });
            for _ in 0..600 {
                sleep(SECOND / 10).await;
                scene.cluster.produce("t", 0, [("working", "v")]).unwrap();
            }
            assert_eq!(letters_and_committed(scene), (1, 1), "{concurrency} slots");
        });
    }
}

#[test]
fn a_handler_gives_up_on_all_queued_records_of_a_key_after_one_wait() {
    with_records(1, 30_000, async |scene| {
        let consumer = spawn(scene, options().max_failure_ratio(0.02), |offset| async move {
            match offset % 100 {
                5 if waited() > 60 * SECOND => Err(Failure::permanent("still down")),
                5 => Err(Failure::unavailable("down")),
                _ => Ok(()),
            }
        });
        sleep(59 * SECOND).await;
        assert_eq!(letters_and_committed(scene), (0, 5));
        assert!(consumer.statistics().last_error.unwrap().contains("offset 5 of t-0, after waiting 5"));
        sleep(60 * SECOND).await;
        assert_eq!((letters_and_committed(scene), consumer.health().ready), ((300, 30_000), true));
    });
}

#[test]
fn an_explicit_delay_holds_every_call_of_its_topic_unless_it_is_zero() {
    for (delay, early_calls) in [(20 * SECOND, 1..2), (Duration::ZERO, 100..110)] {
        with_records(1, 100, async |scene| {
            let end = Instant::now() + 19 * SECOND;
            let service = Service::start(scene.consumer(&[]), options().concurrency(1), move |offset| {
                (offset == 0 && Instant::now() < end).then(|| Failure::unavailable_for(delay, "too many requests"))
            });
            sleep(19 * SECOND).await;
            assert!(early_calls.contains(&service.take_calls().len()));
            sleep(20 * SECOND).await;
            assert_eq!(letters_and_committed(scene), (0, 100));
        });
    }
}

#[test]
fn one_reset_does_not_end_the_readiness_of_a_slow_handler() {
    with_records(1, 1, async |scene| {
        let consumer = spawn(scene, options(), |_| async {
            if waited().is_zero() {
                return Err(Failure::unavailable("reset"));
            }
            sleep(20 * SECOND).await;
            Ok(())
        });
        sleep(15 * SECOND).await;
        let statistics = consumer.statistics();
        assert_eq!((statistics.handler_failures, statistics.handler_backoff_seconds), (1, None));
        assert!(consumer.health().ready);
    });
}

#[test]
fn waiting_records_leave_half_of_a_rate_limit_to_the_others() {
    with_records(1, 1_000, async |scene| {
        let service = Service::start(scene.consumer(&[]), options().max_calls_per_second(2.0), |offset| {
            (offset < 30).then(|| Failure::unavailable("down"))
        });
        sleep(130 * SECOND).await;
        assert!(service.take_calls().iter().filter(|offset| **offset >= 30).count() > 90);
        assert!(service.consumer.health().ready && service.consumer.statistics().handler_backoff_seconds > Some(120.0));
    });
}

#[test]
fn permanent_failures_beyond_the_budget_get_another_call_after_a_repair() {
    with_records(2, 300, async |scene| {
        let options = by_key().max_failure_ratio(0.02);
        Service::start(scene.consumer(&[]), options, down_for(30 * SECOND, Failure::permanent("no schema")));
        sleep(50 * SECOND).await;
        assert_eq!(letters_and_committed(scene), (30, 600));
    });
}

#[test]
fn ignored_records_do_not_end_an_outage_that_hangs() {
    with_records(1, 5, async |scene| {
        let began = Instant::now();
        spawn(scene, options().handler_timeout(SECOND), move |offset| async move {
            match offset {
                0..5 if waited().is_zero() => return Err(Failure::unavailable("reset")),
                0..5 => tokio::time::sleep_until(began + 100 * SECOND).await,
                _ => {}
            }
            Ok(())
        });
        for _ in 0..12 {
            scene.cluster.produce("t", 0, [("ignored", "v")]).unwrap();
            sleep(10 * SECOND).await;
        }
        assert_eq!(letters_and_committed(scene), (0, 17));
    });
}

#[test]
fn one_slow_failure_does_not_delay_the_retries_after_it() {
    with_records(1, 1, async |scene| {
        let began = Instant::now();
        spawn(scene, options().concurrency(1), move |_| async move {
            tokio::time::sleep_until(began + 127 * SECOND).await;
            if began.elapsed() < 128 * SECOND { Err(Failure::unavailable("down")) } else { Ok(()) }
        });
        sleep(140 * SECOND).await;
        assert_eq!(letters_and_committed(scene), (0, 1));
    });
}

#[test]
fn many_recoveries_give_a_bad_record_only_three_more_calls() {
    with_records(1, 50, async |scene| {
        let began = Instant::now();
        let service = Service::start(scene.consumer(&[]), options(), move |offset| match offset {
            49 => Some(Failure::new("bad")),
            _ if began.elapsed() < SECOND * 5 => Some(Failure::retry_after(5 * SECOND, "early")),
            _ => (began.elapsed() < SECOND * (10 + offset as u32)).then(|| Failure::unavailable("down")),
        });
        sleep(80 * SECOND).await;
        assert_eq!(letters_and_committed(scene), (1, 50));
        assert_eq!(service.take_calls().iter().filter(|offset| **offset == 49).count(), 4 + 3);
    });
}

#[test]
fn a_wait_for_the_budget_does_not_pass_to_the_next_record() {
    with_records(1, 3, async |scene| {
        spawn(scene, options().ordering(Ordering::Partition).max_failures_per_minute(1), |offset| async move {
            match offset {
                0 | 1 => Err(Failure::new("bad")),
                _ if waited().is_zero() => Err(Failure::unavailable("reset")),
                _ if waited() > 30 * SECOND => Err(Failure::permanent("still down")),
                _ => Ok(()),
            }
        });
        sleep(80 * SECOND).await;
        assert_eq!(letters_and_committed(scene), (2, 3));
    });
}

#[test]
fn slow_failures_of_several_records_end_readiness_before_their_retries_do() {
    with_records(1, 5, async |scene| {
        let consumer = spawn(scene, options(), |_| async {
            sleep(10 * SECOND).await;
            Err(Failure::unavailable("pool timeout"))
        });
        sleep(14 * SECOND).await;
        assert!(consumer.health().reason.unwrap().contains("The oldest has waited 3 s"));
    });
}

fn with_ratio() -> RunOptions {
    by_key().max_failure_ratio(0.02)
}

#[test]
fn stray_unclassified_errors_cause_no_letter_if_only_one_record_waits() {
    for retries in [0, 3] {
        with_records(1, 300, async |scene| {
            let (began, calls) = (Instant::now(), AtomicU32::new(1));
            let options = with_ratio().ordering(Ordering::Partition).max_retries(retries);
            Service::start(scene.consumer(&[]), options, move |_| {
                let is_stray = calls.fetch_add(1, Relaxed).is_multiple_of(10);
                let failure = if is_stray { Failure::new("pool timeout") } else { Failure::unavailable("down") };
                (began.elapsed() < 600 * SECOND).then_some(failure)
            });
            sleep(620 * SECOND).await;
            assert_eq!(letters_and_committed(scene), (0, 300), "{retries} retries");
        });
    }
}

#[test]
fn two_records_that_hang_after_a_reset_are_given_up_only_if_others_succeed() {
    for (others, expected) in [(60, (2, 62)), (0, (0, 0))] {
        with_records(1, 2, async |scene| {
            spawn(scene, with_ratio().handler_timeout(SECOND), |offset| async move {
                match offset {
                    0 | 1 if waited().is_zero() => Err(Failure::unavailable("reset")),
                    0 | 1 => pending().await,
                    _ => Ok(()),
                }
            });
            for _ in 0..others {
                sleep(SECOND / 2).await;
                scene.cluster.produce("t", 0, [("working", "v")]).unwrap();
            }
            sleep(30 * SECOND).await;
            assert_eq!(letters_and_committed(scene), expected);
        });
    }
}

#[test]
fn a_record_that_is_too_early_spends_its_attempts_while_other_keys_are_down() {
    with_records(1, 3, async |scene| {
        let service = Service::start(scene.consumer(&[]), with_ratio(), |offset| {
            Some(if offset == 0 { Failure::retry_after(SECOND, "early") } else { Failure::unavailable("down") })
        });
        sleep(100 * SECOND).await;
        assert_eq!(service.take_calls().iter().filter(|offset| **offset == 0).count(), 4);
        assert_eq!(letters_and_committed(scene), (1, 1));
    });
}

#[test]
fn recoveries_beyond_the_budget_give_a_permanent_failure_only_three_more_calls() {
    with_records(1, 70, async |scene| {
        let began = Instant::now();
        // The first 30 records use up the budget, and the others recover one after another.
        let service = Service::start(scene.consumer(&[]), with_ratio(), move |offset| match offset {
            69 => Some(Failure::permanent("bad")),
            _ => (began.elapsed() < SECOND * (offset as u32).saturating_sub(15).max(5))
                .then(|| Failure::new("no schema")),
        });
        sleep(50 * SECOND).await;
        assert_eq!(service.take_calls().iter().filter(|offset| **offset == 69).count(), 1 + 3);
        sleep(50 * SECOND).await;
        assert_eq!(letters_and_committed(scene), (31, 70));
    });
}

#[test]
fn pauses_during_an_outage_cause_no_letter() {
    // The slow calls end while their partition is paused.
    for call_time in [SECOND / 100, 8 * SECOND] {
        with_records(1, 4, async |scene| {
            let began = Instant::now();
            let consumer = spawn(scene, with_ratio().max_retries(0), move |offset| async move {
                sleep(call_time).await;
                match offset {
                    _ if began.elapsed() > 300 * SECOND => Ok(()),
                    0 if !waited().is_zero() => Err(Failure::new("pool timeout")),
                    _ => Err(Failure::unavailable("down")),
                }
            });
            for _ in 0..10 {
                sleep(13 * SECOND).await;
                consumer.pause(&consumer.assignment()).unwrap();
                sleep(15 * SECOND).await;
                consumer.resume(&consumer.assignment()).unwrap();
            }
            sleep(60 * SECOND).await;
            assert_eq!(letters_and_committed(scene), (0, 4), "{call_time:?}");
        });
    }
}

#[test]
fn the_outage_of_a_paused_partition_does_not_protect_the_bad_records_of_another() {
    for options in [options(), with_ratio()] {
        with_records(2, 0, async |scene| {
            let began = Instant::now();
            scene.cluster.produce("t", 0, [("a", "v"), ("b", "v")]).unwrap();
            let consumer = spawn(scene, options.handler_timeout(SECOND), move |offset| async move {
                match offset {
                    _ if began.elapsed() < 10 * SECOND => Err(Failure::unavailable("down")),
                    0 => Err(Failure::new("bad")),
                    1 => Ok(()),
                    _ => pending().await,
                }
            });
            sleep(10 * SECOND).await;
            consumer.pause(&consumer.assignment()[..1]).unwrap();
            scene.cluster.produce("t", 1, [("c", "v"); 3]).unwrap();
            sleep(30 * SECOND).await;
            assert_eq!(letters_and_committed(scene), (2, 3));
        });
    }
}

#[test]
fn two_keys_whose_dependency_refuses_and_then_hangs_wait_while_others_succeed() {
    with_records(1, 2, async |scene| {
        let began = Instant::now();
        spawn(scene, with_ratio().handler_timeout(30 * SECOND), move |offset| async move {
            match (offset, began.elapsed().as_secs()) {
                (0 | 1, 0..3) => Err(Failure::unavailable("refused")),
                (0 | 1, 3..300) => pending().await,
                _ => Ok(()),
            }
        });
        for _ in 0..300 {
            sleep(SECOND).await;
            scene.cluster.produce("t", 0, [("working", "v")]).unwrap();
        }
        sleep(60 * SECOND).await;
        assert_eq!(letters_and_committed(scene), (0, 302));
    });
}

#[test]
fn requested_retries_between_reports_of_an_outage_cause_no_letter() {
    with_records(1, 1, async |scene| {
        let (began, calls) = (Instant::now(), AtomicU32::new(0));
        Service::start(scene.consumer(&[]), with_ratio(), move |_| {
            let is_open = !calls.fetch_add(1, Relaxed).is_multiple_of(2);
            let failure =
                if is_open { Failure::retry_after(SECOND, "open circuit") } else { Failure::unavailable("down") };
            (began.elapsed() < 100 * SECOND).then_some(failure)
        });
        sleep(120 * SECOND).await;
        assert_eq!(letters_and_committed(scene), (0, 1));
    });
}

#[test]
fn a_gradual_repair_gives_up_no_record_for_an_outdated_error() {
    with_records(1, 150, async |scene| {
        let began = Instant::now();
        Service::start(scene.consumer(&[]), with_ratio(), move |offset| {
            if (20..120).contains(&offset) {
                // These successes earn further letters.
                return None;
            }
            let repaired = if offset < 20 { 5 + 2 * offset as u32 } else { 43 };
            (began.elapsed() < SECOND * repaired).then(|| Failure::new("no schema"))
        });
        sleep(40 * SECOND).await;
        let (letters, _) = letters_and_committed(scene);
        sleep(100 * SECOND).await;
        assert_eq!(letters_and_committed(scene), (letters, 150));
    });
}
