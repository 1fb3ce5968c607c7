//! Services that fall behind, each for a known reason, and healthy ones that look like them.
//!
//! The right cause must appear within 40 s, stay for 80 s, and end once its advice is followed. Each scene runs three
//! times: alone, and with bad records and a rebalance in a classic and a cooperative group.

mod advice;
mod loops;
mod reports;
mod service;
mod trial;

use std::time::Duration;

use cursus_consumer::{Ordering, RunOptions};

use service::{Description, Keys, SECOND, Trouble, Way};
use trial::{Remedy, check_healthy, check_slow};

fn ms(milliseconds: u64) -> Duration {
    Duration::from_millis(milliseconds)
}

fn by_partition() -> RunOptions {
    RunOptions::default().ordering(Ordering::Partition)
}

fn by_key() -> RunOptions {
    RunOptions::default().ordering(Ordering::Key)
}

fn with_options(options: RunOptions) -> Description {
    Description { options, ..Description::default() }
}

fn with_calls_of(call_time: Duration, options: RunOptions) -> Description {
    Description { call_time, ..with_options(options) }
}

fn with_trouble(trouble: Trouble, options: RunOptions) -> Description {
    Description { trouble, ..with_options(options) }
}

fn advised_slots(detail: &str) -> usize {
    let (_, rest) = detail.split_once("concurrency to about ").unwrap();
    rest.split(',').next().unwrap().parse().unwrap()
}

const END_TROUBLE: Remedy = Remedy::Repair(|service, _| service.trouble = Trouble::None);

const USE_RUN: Remedy = Remedy::Redeploy(|service, _| {
    service.way = Way::Run;
    service.options = by_key();
});

#[test]
fn an_outage_is_waiting() {
    for options in [by_partition(), by_key()] {
        check_slow(&with_trouble(Trouble::Outage, options), "waiting", &["unavailable dependency"], END_TROUBLE);
    }
}

#[test]
fn a_spent_failure_budget_is_waiting() {
    let service = with_trouble(Trouble::BadDeploy, by_key().max_failures_per_minute(10));
    let remedy = Remedy::Redeploy(|service, _| service.options = by_key().max_failures_per_minute(1_000_000));
    check_slow(&service, "waiting", &["failure budget", "are bad, raise max_failures_per_minute"], remedy);
}

#[test]
fn a_hung_call_is_stuck_even_if_lag_is_0() {
    let remedy = Remedy::Redeploy(|service, _| service.options = service.options.clone().handler_timeout(2 * SECOND));
    for options in [by_partition(), by_key()] {
        let parts = ["the call for offset ", " of t-0 has run for ", "Give the handler's requests timeouts"];
        check_slow(&with_trouble(Trouble::OneRecord, options), "stuck", &parts, remedy);
    }
}

#[test]
fn a_hung_call_stays_stuck_through_its_timeouts_and_retries() {
    let service = with_trouble(Trouble::OneRecord, by_key().handler_timeout(30 * SECOND).max_retries(10));
    let remedy = Remedy::Redeploy(|service, _| service.options = by_key().handler_timeout(30 * SECOND).max_retries(0));
    check_slow(
        &service,
        "stuck",
        &["in attempts that time out", "give its requests timeouts", "lower max_retries"],
        remedy,
    );
}

#[test]
fn a_hung_record_gets_older_across_attempts_that_are_each_too_short_to_be_stuck() {
    let options = by_partition().handler_timeout(10 * SECOND).retry_backoff(ms(100)).max_retry_backoff(SECOND);
    let service = with_trouble(Trouble::OneRecord, options.max_retries(100));
    let remedy = Remedy::Redeploy(|service, _| service.options = service.options.clone().max_retries(0));
    check_slow(&service, "stuck", &["of t-0 has run for ", "in attempts that time out"], remedy);
}

#[test]
fn calls_that_time_out_in_most_slots_are_retries() {
    let options = by_key().handler_timeout(3 * SECOND).retry_backoff(ms(10)).max_retries(2);
    let service = Description { trouble: Trouble::HangingRecords(10), ..with_calls_of(ms(500), options) };
    let remedy = Remedy::Redeploy(|service, _| service.options = by_key().handler_timeout(SECOND).max_retries(0));
    check_slow(&service, "retries", &["time out take ", " % of the slots' time", "lower max_retries"], remedy);
}

#[test]
fn a_quota_that_asks_for_delays_throttles_the_service() {
    let service = with_trouble(Trouble::Quota(8), by_key());
    let remedy = Remedy::Repair(|service, _| service.trouble = Trouble::Quota(1_000));
    check_slow(&service, "waiting", &["is throttled", " calls succeed per second", "20 records arrive"], remedy);
}

#[test]
fn a_dependency_that_has_slowed_down_gets_no_number_of_slots() {
    let service = Description { earlier_call_time: Some(ms(100)), ..with_calls_of(2 * SECOND, by_key()) };
    let remedy = Remedy::Repair(|service, detail| {
        assert!(detail.starts_with("Calls have slowed down") && !detail.contains("concurrency"), "{detail}");
        service.call_time = ms(100);
    });
    check_slow(&service, "concurrency", &["even the quickest take 2.0 s, instead of 100 ms"], remedy);
}

#[test]
fn calls_that_queue_for_a_fair_pool_get_no_number_of_slots() {
    let service = Description { pool: 4, is_pool_fair: true, ..with_calls_of(ms(400), by_key()) };
    let remedy = Remedy::Redeploy(|service, detail| {
        assert!(!detail.contains("concurrency"), "{detail}");
        service.pool = 16;
    });
    check_slow(&service, "concurrency", &["instead of 400 ms", "connection pool"], remedy);
}

#[test]
fn calls_that_starve_in_an_unfair_pool_are_stuck_in_busy_slots() {
    let service = Description { pool: 4, ..with_calls_of(ms(400), by_key()) };
    let remedy = Remedy::Redeploy(|service, _| service.pool = 16);
    check_slow(&service, "stuck", &["All 16 slots are busy too", "connection pool"], remedy);
}

#[test]
fn a_forgotten_ack_is_stuck() {
    let service = Description { way: Way::Acks, trouble: Trouble::OneRecord, ..Description::default() };
    let remedy = Remedy::Redeploy(|service, _| service.trouble = Trouble::None);
    check_slow(&service, "stuck", &["of t-0 has been unacknowledged for "], remedy);
}

#[test]
fn paused_partitions_are_named() {
    for way in [Way::Run, Way::Poll] {
        let service = Description { way, trouble: Trouble::Paused(2), ..Description::default() };
        check_slow(&service, "paused", &["has paused t-0, t-1, and"], END_TROUBLE);
    }
}

#[test]
fn a_slow_network_is_fetching() {
    for way in [Way::Run, Way::Poll, Way::RunBatches(100, 2 * SECOND)] {
        let service = Description { way, value_size: 15_000, bandwidth: Some(120_000), ..Description::default() };
        check_slow(
            &service,
            "fetching",
            &["roker 127.0.0.1:900"],
            Remedy::Repair(|service, _| service.bandwidth = None),
        );
    }
}

#[test]
fn small_fetches_from_a_distant_broker_are_fetching() {
    let settings = vec![("fetch_batch_size", 1_u64.into()), ("mode", "polling".into())];
    let service = Description { round_trip: ms(600), settings, ..Description::default() };
    let remedy = Remedy::Redeploy(|service, _| service.settings.clear());
    check_slow(&service, "fetching", &["took 6", " ms to answer", "raise fetch_batch_size"], remedy);
}

#[test]
fn a_rate_limit_is_named() {
    let remedy = Remedy::Redeploy(|service, _| service.options = service.options.clone().max_calls_per_second(50.0));
    for options in [by_partition(), by_key()] {
        let service = with_options(options.max_calls_per_second(8.0));
        check_slow(&service, "rate_limit", &["max_calls_per_second=8 allows", "20 records arrive"], remedy);
    }
}

#[test]
fn busy_slots_get_the_concurrency_that_the_arrivals_need_in_steps_of_at_most_twice_as_many() {
    let remedy = Remedy::RedeployInSteps(|service, detail| {
        let slots = advised_slots(detail);
        let expected = if detail.starts_with("All 16 slots") { 32..=32 } else { 41..=60 };
        assert!(expected.contains(&slots), "{detail}");
        service.options = by_key().concurrency(slots);
    });
    check_slow(
        &with_calls_of(2 * SECOND, by_key()),
        "concurrency",
        &["All 16 slots are busy, and a call takes ", "If the rate does not rise, go back"],
        remedy,
    );
}

#[test]
fn busy_slots_that_would_soon_lack_partitions_get_both_remedies() {
    let service = with_calls_of(ms(500), by_partition().concurrency(3));
    let remedy =
        Remedy::RedeployInSteps(|service, detail| service.options = by_key().concurrency(advised_slots(detail)));
    check_slow(&service, "concurrency", &["All 3 slots", "Order by key too"], remedy);
}

#[test]
fn delays_before_retries_are_named_with_the_share_of_failures() {
    let service = with_trouble(Trouble::Flaky(3), by_partition().max_retries(3).retry_backoff(2 * SECOND));
    let remedy = Remedy::Redeploy(|service, _| service.options = service.options.clone().retry_backoff(ms(50)));
    check_slow(&service, "retries", &[" % of the calls fail", "lower retry_backoff"], remedy);
}

#[test]
fn few_partitions_are_ordering() {
    let service = with_calls_of(ms(500), by_partition());
    check_slow(&service, "ordering", &["too few partitions", "Use ordering by key"], USE_RUN);
}

#[test]
fn records_without_keys_are_ordering() {
    let remedy = Remedy::Redeploy(|service, _| service.options = RunOptions::default().ordering(Ordering::None));
    for options in [by_partition(), by_key()] {
        let service = Description { keys: Keys::None, ..with_calls_of(ms(500), options) };
        check_slow(&service, "ordering", &["100 % of the queued records", "have no key"], remedy);
    }
}

#[test]
fn a_hot_key_is_ordering() {
    let use_batches = Remedy::Redeploy(|service, _| service.way = Way::RunBatches(50, ms(100)));
    let use_finer_key = Remedy::Repair(|service, _| service.keys = Keys::Distinct);
    for (options, remedy) in [(by_key(), use_batches), (by_key(), use_finer_key), (by_partition(), use_batches)] {
        let service = Description { keys: Keys::Hot, ..with_calls_of(ms(600), options) };
        check_slow(
            &service,
            "ordering",
            &["One key has ", "starting at offset ", "a batch handler, or a finer key"],
            remedy,
        );
    }
}

#[test]
fn a_small_window_behind_slow_calls_is_ordering() {
    let service = with_trouble(Trouble::SlowRecords(8, 4 * SECOND), by_key().max_pending(8));
    let remedy = Remedy::Redeploy(|service, _| service.options = by_key().max_pending(1_000));
    check_slow(&service, "ordering", &["max_pending=8"], remedy);
}

#[test]
fn a_slow_loop_is_application() {
    for way in [Way::Poll, Way::Records, Way::Acks] {
        let service =
            Description { way, call_time: ms(125), earlier_call_time: Some(ms(10)), ..Description::default() };
        check_slow(&service, "application", &[" 12", " ms per record", "se run"], USE_RUN);
    }
}

#[test]
fn of_two_causes_the_one_that_holds_back_more_records_is_named() {
    // At this rate, the other partitions are late soon after the paused one.
    let slow = Description { rate: 40.0, ..with_calls_of(4 * SECOND, by_key()) };
    let service = Description { partitions: 8, trouble: Trouble::Paused(1), ..slow };
    let remedy = Remedy::Redeploy(|service, _| {
        service.options = by_key().concurrency(512);
        service.trouble = Trouble::None;
    });
    check_slow(&service, "concurrency", &["All 16 slots"], remedy);

    let service = Description { partitions: 8, trouble: Trouble::Paused(7), ..with_calls_of(ms(600), by_partition()) };
    let remedy =
        Remedy::Redeploy(|service, _| *service = Description { partitions: 8, ..with_calls_of(ms(600), by_key()) });
    check_slow(&service, "paused", &["has paused t-", " and 2 more"], remedy);
}

#[test]
fn a_stuck_call_is_mentioned_beside_a_greater_cause() {
    let slowed = Description { earlier_call_time: Some(ms(10)), ..with_calls_of(3 * SECOND, by_key()) };
    let service = Description { partitions: 8, trouble: Trouble::OneRecord, ..slowed };
    let remedy = Remedy::Redeploy(|service, _| {
        service.call_time = ms(100);
        service.options = by_key().handler_timeout(10 * SECOND).max_retries(0);
    });
    check_slow(&service, "concurrency", &["Also, the call for offset "], remedy);
}

#[test]
fn idle_and_steady_services_are_healthy() {
    for way in [Way::Run, Way::Poll, Way::Acks] {
        for rate in [0.0, 20.0] {
            check_healthy(&Description { way, rate, ..Description::default() });
        }
    }
}

#[test]
fn bursts_that_are_worked_off_in_8_s_are_healthy() {
    for (way, call_time) in [(Way::Run, ms(200)), (Way::Poll, ms(50)), (Way::Records, ms(50))] {
        check_healthy(&Description { way, call_time, rate: 4.0, interval: 40 * SECOND, ..Description::default() });
    }
}

#[test]
fn batches_that_fill_for_45_s_are_healthy() {
    for way in [Way::RunBatches(10_000, 45 * SECOND), Way::Batches(10_000, 45 * SECOND), Way::Sink(45 * SECOND)] {
        check_healthy(&Description { way, rate: 5.0, ..Description::default() });
    }
}

#[test]
fn a_loop_that_acknowledges_every_two_minutes_is_healthy() {
    check_healthy(&Description { way: Way::Sink(120 * SECOND), rate: 5.0, ..Description::default() });
}

#[test]
fn calls_of_30_s_are_healthy() {
    // Some records arrive in pairs, so that the second waits for the first.
    let paired = Description {
        partitions: 1,
        rate: 0.02,
        interval: 100 * SECOND,
        call_time: 30 * SECOND,
        ..Description::default()
    };
    check_healthy(&paired);
    check_healthy(&Description { way: Way::Records, ..paired });
    check_healthy(&Description { rate: 0.3, ..with_calls_of(30 * SECOND, by_key()) });
}

#[test]
fn logs_that_end_with_aborted_records_and_markers_are_healthy() {
    for mode in ["auto", "streaming"] {
        let settings = vec![("mode", mode.into())];
        check_healthy(&Description { has_transactions: true, rate: 0.05, settings, ..Description::default() });
    }
}
