//! Bounds the brokers' bytes and connections while a service works off a backlog.

use std::time::Duration;

use cursus_consumer::Ordering;
use cursus_embedded::WireVersion;
use cursus_simulation::catch_up::{CatchUp, Onset, Service, run_catch_up};

const MS: Duration = Duration::from_millis(1);

/// Most scenes have a quarter of the default buffer, because the cluster keeps their backlogs in memory.
const USUAL: CatchUp = CatchUp {
    service: Service::Handler(Ordering::Partition, Duration::from_millis(10)),
    partitions: 20,
    value_bytes: 1_000,
    buffer: 16 << 20,
    mode: "auto",
    onset: Onset::Before,
    wire_version: WireVersion::V2,
    round_trip: Duration::ZERO,
};

fn assert_bounded(plan: CatchUp) {
    let traffic = plan.check().unwrap_or_else(|violation| panic!("{violation}, in {plan:?}"));
    assert!(traffic.sent >= traffic.backlog * 99 / 100, "the backlog's size is overstated: {traffic:?}");
}

#[test]
fn a_slow_handler_with_default_settings_downloads_its_backlog_once() {
    assert_bounded(CatchUp { buffer: 64 << 20, ..USUAL });
}

#[test]
fn small_records_are_downloaded_once() {
    let service = Service::Handler(Ordering::Partition, 20 * MS);
    assert_bounded(CatchUp { service, partitions: 6, value_bytes: 100, buffer: 12 << 20, ..USUAL });
}

#[test]
fn records_larger_than_a_share_are_downloaded_once() {
    let service = Service::Handler(Ordering::Partition, 1_000 * MS);
    assert_bounded(CatchUp { service, partitions: 100, value_bytes: 250_000, ..USUAL });
}

#[test]
fn slow_batches_are_downloaded_once() {
    assert_bounded(CatchUp { service: Service::Batches(1_000 * MS), ..USUAL });
}

#[test]
fn a_rate_limit_adds_no_traffic() {
    assert_bounded(CatchUp { service: Service::RateLimited(500), ..USUAL });
}

#[test]
fn an_outage_of_some_partitions_adds_no_traffic() {
    assert_bounded(CatchUp { service: Service::PartlyUnavailable(10 * MS), buffer: 64 << 20, ..USUAL });
}

#[test]
fn pausing_all_partitions_adds_no_traffic() {
    assert_bounded(CatchUp { service: Service::PausesAll(MS), ..USUAL });
}

#[test]
fn pausing_200_partitions_adds_no_traffic() {
    assert_bounded(CatchUp { service: Service::PausesAll(MS), partitions: 200, ..USUAL });
}

#[test]
fn pausing_each_partition_for_its_worker_adds_no_traffic() {
    for (partitions, ahead) in [(20, 1_000), (200, 100)] {
        assert_bounded(CatchUp { service: Service::PausesEach(10 * MS, ahead), partitions, ..USUAL });
    }
}

#[test]
fn a_nack_costs_at_most_two_batches() {
    for (one_in, mode) in [(100, "auto"), (100, "streaming"), (5_000, "auto")] {
        assert_bounded(CatchUp { service: Service::Nacks(MS, one_in), mode, ..USUAL });
    }
}

#[test]
fn a_streamed_backlog_is_downloaded_once() {
    assert_bounded(CatchUp { mode: "streaming", partitions: 60, buffer: 64 << 20, ..USUAL });
}

#[test]
fn streams_that_fall_behind_add_no_traffic() {
    for mode in ["streaming", "auto"] {
        for onset in [Onset::Within(0), Onset::Within(30)] {
            assert_bounded(CatchUp { mode, onset, partitions: 60, ..USUAL });
        }
    }
}

#[test]
fn recurring_bursts_do_not_keep_reopening_streams() {
    for mode in ["streaming", "auto"] {
        assert_bounded(CatchUp { service: Service::Loop(MS), mode, onset: Onset::Bursts(25), ..USUAL });
    }
}

#[test]
fn a_service_at_its_capacity_does_not_keep_reopening_streams() {
    assert_bounded(CatchUp {
        service: Service::Loop(10 * MS),
        value_bytes: 16_000,
        onset: Onset::Within(100),
        ..USUAL
    });
}

#[test]
fn seeded_services_stay_within_the_bounds() {
    for seed in (0..20).chain([136, 144, 278, 461, 578, 599, 650]) {
        run_catch_up(seed).unwrap_or_else(|violation| panic!("seed {seed}: {violation}"));
    }
}
