//! `assume_outage_for`: outages that no error is classified as, and bad records that must not look like one.

use std::time::Duration;

use cursus_consumer::{Batch, Batching, Failure, Handler, HandlerError, Ordering, RunOptions};
use cursus_simulation::failure_costs::assumed_outages::{
    HANDLERS, bad_records, bulk_inserts, total_outages, without_option,
};
use cursus_simulation::failure_costs::{Incident, Setup, Workload, measure};
use tokio::time::{Instant, sleep};

use super::{SECOND, Service, by_key, letters_and_committed, unbudgeted, with_records};

const LIMIT: Duration = Duration::from_secs(300);

/// A smaller service than that of `failure-costs --assumed`, which prints these tables.
fn services() -> [Setup; 5] {
    let workload = Workload { concurrency: 16, time_per_record: SECOND / 10, ..Workload::USUAL };
    HANDLERS.map(|(ordering, batch_size)| Setup { workload, ordering, batch_size, seconds: 30, ..Setup::BY_KEY })
}

fn assuming_outages() -> RunOptions {
    by_key().max_failure_ratio(0.02).assume_outage_for(LIMIT)
}

/// Every call fails with an unclassified error for this long.
fn failing_for(time: Duration) -> impl Fn(u64) -> Option<Failure> + Clone {
    let end = Instant::now() + time;
    move |_| (Instant::now() < end).then(|| Failure::new("503"))
}

#[test]
fn an_outage_costs_at_most_six_good_letters_for_each_member() {
    for outage in services().into_iter().flat_map(total_outages) {
        let costs = measure(outage.incident, outage.setup);
        let members = 1 + u64::from(outage.setup.has_handover);
        assert!(costs.good_letters <= 6 * members && costs.resumption.is_some(), "{outage:?}: {costs:?}");
    }
}

#[test]
fn rare_bad_records_cost_no_throughput() {
    let bulk = [10, 100].map(|size| bulk_inserts(services()[0], size));
    for (incident, setup) in services().into_iter().chain(bulk).flat_map(bad_records) {
        let handled = measure(incident, setup).handled;
        let control = measure(incident, without_option(setup)).handled;
        assert!(handled as f64 >= 0.98 * control as f64, "{incident:?}, {setup:?}: {handled} of {control}");
    }
}

#[test]
fn five_bad_records_are_not_delayed() {
    for service in services() {
        for partitions in [1, 6] {
            let setup = Setup { workload: Workload { partitions, ..service.workload }, seconds: 120, ..service };
            let costs = measure(Incident::FirstRecordsBad(5), setup);
            let control = measure(Incident::FirstRecordsBad(5), without_option(setup));
            assert_eq!((costs.letters, costs.handled, costs.failed_calls), (5, control.handled, control.failed_calls));
        }
    }
}

#[test]
fn the_remaining_records_of_one_bad_key_do_not_look_like_an_outage() {
    with_records(1, 2_000, async |scene| {
        Service::start(scene.consumer(&[]), assuming_outages(), |offset| {
            (offset % 100 == 7).then(|| Failure::new("bad"))
        });
        sleep(30 * SECOND).await;
        assert_eq!(letters_and_committed(scene), (20, 2_000));
    });
}

#[test]
fn the_budget_applies_once_the_assumption_has_expired() {
    for ordering in [Ordering::Partition, Ordering::Key, Ordering::None] {
        with_records(6, 10, async |scene| {
            let options = assuming_outages().ordering(ordering);
            let service = Service::start(scene.consumer(&[]), options, |_| Some(Failure::new("bad")));
            sleep(LIMIT).await;
            assert_eq!(letters_and_committed(scene), (0, 0));
            sleep(50 * SECOND).await;
            assert_eq!(letters_and_committed(scene), (30, 30));
            assert!(service.consumer.health().reason.unwrap().contains("max_failures_per_minute=10"));
            sleep(400 * SECOND).await;
            assert_eq!(letters_and_committed(scene), (60, 60));
        });
    }
}

#[test]
fn health_and_the_diagnosis_name_the_assumption_and_its_remedy() {
    with_records(6, 2_000, async |scene| {
        let service = Service::start(scene.consumer(&[]), assuming_outages(), failing_for(200 * SECOND));
        sleep(100 * SECOND).await;
        let reason = service.consumer.health().reason.unwrap();
        assert!(reason.contains("assumes an outage, for up to 20") && reason.contains("permanent_on"), "{reason}");
        let detail = service.consumer.statistics().bottleneck_detail.unwrap();
        assert!(detail.contains("assumes an outage, for up to 3") && detail.contains("permanent_on"), "{detail}");
        sleep(150 * SECOND).await;
        assert_eq!((letters_and_committed(scene), service.consumer.health().ready), ((0, 12_000), true));
    });
}

#[test]
fn the_diagnosis_names_an_assumed_outage_whose_calls_hang() {
    with_records(3, 2_000, async |scene| {
        let consumer = scene.consumer(&[]);
        let own = consumer.clone();
        let options = assuming_outages().ordering(Ordering::Partition).handler_timeout(3 * SECOND);
        let handler = Handler::each_record(|_| std::future::pending::<Result<(), Failure>>());
        tokio::spawn(async move { own.run_with(options, handler).await });
        sleep(45 * SECOND).await;
        for _ in 0..30 {
            sleep(SECOND).await;
            let detail = consumer.statistics().bottleneck_detail.unwrap();
            assert!(detail.contains("assumes an outage"), "{detail}");
        }
    });
}

#[test]
fn permanent_and_unavailable_errors_do_not_count() {
    with_records(1, 21, async |scene| {
        let down_until = Instant::now() + 5 * SECOND;
        let decide = move |offset| match offset {
            0 => Some(Failure::new("bad")),
            1..=8 => Some(Failure::permanent("malformed")),
            _ => (Instant::now() < down_until).then(|| Failure::unavailable("down")),
        };
        Service::start(scene.consumer(&[]), assuming_outages(), decide);
        sleep(30 * SECOND).await;
        assert_eq!(letters_and_committed(scene), (9, 21));
    });
}

#[test]
fn a_permanent_failure_does_not_wait_for_an_assumed_outage() {
    with_records(1, 20, async |scene| {
        let decide = |offset| Some(if offset == 0 { Failure::permanent("malformed") } else { Failure::new("503") });
        Service::start(scene.consumer(&[]), assuming_outages(), decide);
        sleep(30 * SECOND).await;
        assert_eq!(letters_and_committed(scene), (1, 1));
    });
}

#[test]
fn a_run_without_a_budget_or_a_destination_waits_and_ends_only_after_the_limit() {
    let without_destination = RunOptions::default().ordering(Ordering::Key).max_retries(3);
    for (options, letters) in [(unbudgeted(), 10), (without_destination, 0)] {
        for (outage, is_ridden_out) in [(LIMIT / 2, true), (2 * LIMIT, false)] {
            with_records(1, 200, async |scene| {
                let options = options.clone().assume_outage_for(LIMIT);
                let service = Service::start(scene.consumer(&[]), options, failing_for(outage));
                sleep(LIMIT - SECOND).await;
                assert!(!service.run.is_finished());
                assert_eq!(letters_and_committed(scene), (0, if is_ridden_out { 200 } else { 0 }));
                sleep(30 * SECOND).await;
                assert_eq!(service.run.is_finished(), !is_ridden_out);
                if !is_ridden_out {
                    assert!(matches!(service.run.await.unwrap(), Err(HandlerError::Failed { .. })));
                    assert_eq!(letters_and_committed(scene).0, letters);
                }
            });
        }
    }
}

#[test]
fn a_batch_that_is_not_split_counts_once() {
    with_records(1, 200, async |scene| {
        let (consumer, decide) = (scene.consumer(&[]), failing_for(60 * SECOND));
        let options = unbudgeted().ordering(Ordering::Partition).split_on_failure(false).assume_outage_for(LIMIT);
        let handle = move |_: Batch| std::future::ready(decide(0).map_or(Ok(()), Err));
        let handler = Handler::each_batch(Batching::new(10, SECOND).unwrap(), handle);
        tokio::spawn(async move { consumer.run_with(options, handler).await });
        sleep(90 * SECOND).await;
        assert_eq!(letters_and_committed(scene), (50, 200));
    });
}

#[test]
fn a_stop_leaves_the_waiting_records_uncommitted_and_a_job_waits() {
    with_records(2, 100, async |scene| {
        let database = failing_for(100 * SECOND);
        let first = Service::start(scene.consumer(&[]), assuming_outages(), database.clone());
        sleep(20 * SECOND).await;
        let stopped = Instant::now();
        first.consumer.stop(None);
        first.run.await.unwrap().unwrap();
        assert!(stopped.elapsed() < 2 * SECOND && letters_and_committed(scene) == (0, 0));

        let job = Service::start(scene.consumer(&[("stop_at_end", true.into())]), assuming_outages(), database);
        job.run.await.unwrap().unwrap();
        assert!(job.consumer.reached_end() && letters_and_committed(scene) == (0, 200));
    });
}

#[test]
fn a_rebalance_neither_restarts_the_clock_nor_counts_a_record_twice() {
    for (bad_records, waits) in [(4, false), (8, true)] {
        with_records(1, bad_records, async |scene| {
            let options = assuming_outages().retry_backoff(5 * SECOND);
            Service::start(scene.consumer(&[("group_protocol", "classic".into())]), options, failing_for(2 * LIMIT));
            for _ in 0..3 {
                sleep(3 * SECOND).await;
                let visitor = scene.consumer(&[("group_protocol", "classic".into())]);
                visitor.start(None).await.unwrap();
                visitor.close(None).await;
            }
            sleep(100 * SECOND).await;
            assert_eq!(letters_and_committed(scene).0, if waits { 0 } else { bad_records });
            let visitor = scene.consumer(&[("group_protocol", "classic".into())]);
            visitor.start(None).await.unwrap();
            visitor.close(None).await;
            sleep(LIMIT - 40 * SECOND).await;
            assert_eq!(letters_and_committed(scene).0, bad_records);
        });
    }
}

#[test]
fn a_bad_first_record_does_not_take_the_outages_records_with_it() {
    with_records(1, 50, async |scene| {
        let database = failing_for(60 * SECOND);
        let decide = move |offset| if offset == 0 { Some(Failure::new("bad")) } else { database(offset) };
        Service::start(scene.consumer(&[]), assuming_outages(), decide);
        sleep(61 * SECOND).await;
        scene.cluster.produce("t", 0, (50..70).map(|key| (key.to_string(), "v"))).unwrap();
        sleep(30 * SECOND).await;
        assert_eq!(letters_and_committed(scene), (1, 70));
    });
}

#[test]
fn the_runbooks_settings_let_a_burst_of_bad_records_through() {
    with_records(4, 500, async |scene| {
        let brokers = scene.cluster.brokers().join(",");
        let mut builder = cursus_consumer::Settings::builder().brokers(brokers).topic("t").group_id("g");
        builder.set("max_failures_per_minute", "1000000").unwrap();
        builder.set("assume_outage_for_ms", "0").unwrap();
        let consumer = scene.consumer_with(builder.build().unwrap());
        Service::start(consumer, assuming_outages(), |offset| (offset % 50 < 30).then(|| Failure::new("bad")));
        sleep(30 * SECOND).await;
        assert_eq!(letters_and_committed(scene), (1_200, 2_000));
    });
}
