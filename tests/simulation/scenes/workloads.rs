//! Checks the rows of the table of workloads: each against the oracle, and the uneven ones against their controls.

use std::time::Duration;

use cursus_simulation::workloads::{Costs, Row, Workload, even_workload, rows, run_catch_up};

fn group(name: &str) -> Vec<Row> {
    let mut rows = rows();
    rows.retain(|row| row.name.starts_with(name));
    assert!(!rows.is_empty(), "no row's name starts with {name:?}");
    rows
}

fn costs(name: &str, workload: Workload) -> Costs {
    let costs = workload.check().unwrap_or_else(|violation| panic!("{name}: {violation}"));
    assert!(costs.sent_per_byte() >= 0.99, "{name}: the backlog's size is overstated: {costs:?}");
    costs
}

fn assert_bounded(name: &str) {
    for row in group(name) {
        costs(row.name, row.workload);
    }
}

/// Checks a group's rows, and compares the costs of each with those of its control.
fn assert_beside_control(name: &str, is_expected: impl Fn(Costs, Costs) -> bool) {
    for Row { name, workload, control } in group(name) {
        let (uneven, control) = (costs(name, workload), costs(name, control.expect("the row has a control")));
        assert!(is_expected(uneven, control), "{name}: {uneven:#?}, against {control:#?}");
    }
}

#[test]
fn a_slow_handler_downloads_its_backlog_once() {
    assert_bounded("slow handler");
}

#[test]
fn an_outage_of_some_partitions_adds_no_traffic() {
    assert_bounded("outage");
}

#[test]
fn a_nack_costs_at_most_two_batches() {
    assert_bounded("nack");
}

#[test]
fn pausing_all_partitions_adds_no_traffic() {
    assert_bounded("pause all");
}

#[test]
fn pausing_each_partition_for_its_worker_adds_no_traffic() {
    assert_bounded("pause each");
}

#[test]
fn a_streamed_backlog_is_downloaded_once() {
    assert_bounded("streamed backlog");
}

#[test]
fn streams_that_fall_behind_add_no_traffic() {
    assert_bounded("falling behind");
}

#[test]
fn recurring_bursts_do_not_keep_reopening_streams() {
    assert_bounded("bursts");
}

#[test]
fn uneven_sizes_at_most_double_the_fetches() {
    assert_beside_control("sizes", |uneven, even| uneven.fetches <= 2 * even.fetches);
}

#[test]
fn runs_of_large_records_are_rarely_refused() {
    assert_beside_control("runs", |uneven, even| {
        uneven.fetches <= 4 * even.fetches && uneven.refused_per_byte() <= 1.7
    });
}

#[test]
fn a_hot_partition_is_fast_and_does_not_delay_a_thousand_others() {
    assert_beside_control("hot partition", |hot, with_large_buffer| {
        hot.records_per_second() >= 0.7 * with_large_buffer.records_per_second()
            && hot.longest_delay <= Duration::from_millis(1_500)
    });
}

#[test]
fn a_skewed_backlog_at_most_doubles_the_fetches_of_records() {
    // The partitions that finish early poll in vain meanwhile, as idle ones do.
    let with_records = |costs: Costs| costs.fetches - costs.empty_fetches;
    assert_beside_control("skew", |skewed, even| with_records(skewed) <= 2 * with_records(even));
}

#[test]
fn a_producer_batch_fits_into_one_frame_of_a_stream() {
    assert_beside_control("producer batches", |batches, _| {
        batches.connections == 0 && batches.longest_delay < Duration::from_millis(100)
    });
}

#[test]
fn a_batch_that_needs_two_frames_does_not_end_its_stream() {
    assert_beside_control("larger batches", |batches, _| batches.connections == 0);
}

#[test]
fn a_stream_of_an_empty_partition_adapts_to_its_first_records() {
    // A second frame would come 100 ms after the first.
    assert_beside_control("empty partition", |empty, _| {
        empty.connections <= 2 && empty.longest_delay < Duration::from_millis(100)
    });
}

#[test]
fn a_slow_broker_delivers_records_that_have_suddenly_grown() {
    // Each partition may waste two replies of 64 MiB, which together are twice its records.
    assert_beside_control("slow broker", |jump, even| jump.time <= 3 * even.time);
}

#[test]
fn silence_that_no_large_reply_has_caused_costs_little_more_than_itself() {
    assert_beside_control("false alarm", |silent, healthy| silent.time <= healthy.time + Duration::from_secs(10));
}

#[test]
fn a_seek_at_most_doubles_the_fetches() {
    assert_beside_control("seek", |after_seek, first_read| after_seek.fetches <= 2 * first_read.fetches);
}

#[test]
fn a_live_record_waits_for_one_record_of_each_backlog() {
    // Thirteen records of 10 ms, and the network's delays. Once, those include verifying the connection of a long poll.
    assert_beside_control("single records", |live, _| live.longest_delay <= Duration::from_millis(350));
}

#[test]
fn seeded_services_stay_within_the_bounds() {
    for seed in (0..20).chain([20, 52, 289, 309, 318, 753]) {
        run_catch_up(seed).unwrap_or_else(|violation| panic!("seed {seed}: {violation}"));
    }
}

#[test]
fn even_workloads_that_once_failed_stay_within_the_bounds() {
    for seed in [136, 144, 278, 461, 578, 599, 650] {
        costs(&format!("seed {seed}"), even_workload(seed));
    }
}
