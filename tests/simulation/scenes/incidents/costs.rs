//! Limits on the cost of each incident for a service with key ordering, in simulated time.

use std::sync::LazyLock;
use std::time::Duration;

use cursus_simulation::failure_costs::{Costs, Incident, Setup, Workload, measure, partition_incidents};

const BY_KEY: Setup = Setup::BY_KEY;

fn assert_throughput(incident: Incident, seconds: u32, least: f64) -> Costs {
    static HEALTHY: LazyLock<f64> = LazyLock::new(|| measure(Incident::Healthy, BY_KEY).handled as f64 / 12.0);
    let costs = measure(incident, Setup { seconds, ..BY_KEY });
    let share = costs.handled as f64 / f64::from(seconds) / *HEALTHY;
    assert!(share >= least && costs.duplicates == 0, "{incident:?}: {share:.2} of the throughput, {costs:?}");
    costs
}

#[test]
fn partial_failures_cost_little_throughput_and_no_readiness() {
    for (incident, least) in [
        (Incident::Resets(1), 0.9),
        (Incident::Resets(10), 0.75),
        (Incident::RecordDown, 0.9),
        (Incident::KeysDown(1), 0.9),
        (Incident::KeysDown(100), 0.75),
    ] {
        let costs = assert_throughput(incident, 12, least);
        assert_eq!((costs.letters, costs.unready), (0, Duration::ZERO), "{incident:?}");
    }
}

#[test]
fn neither_many_nor_slow_waiting_records_stop_the_others() {
    for incident in [Incident::KeysDown(200), Incident::KeysTimingOut(100)] {
        assert_eq!(assert_throughput(incident, 60, 0.25).letters, 0);
    }
}

#[test]
fn a_run_resumes_soon_after_an_outage() {
    for incident in [Incident::BriefOutage, Incident::BriefOutageAndKeyDown] {
        assert_eq!(assert_throughput(incident, 12, 0.55).letters, 0);
    }
}

#[test]
fn a_total_outage_has_ten_failed_calls_a_second() {
    for incident in [Incident::Outage, Incident::MostlyIgnoredOutage] {
        let costs = measure(incident, BY_KEY);
        assert!((8.0..12.0).contains(&costs.late_failed_calls_per_second), "{incident:?}: {costs:?}");
        assert!(costs.letters == 0 && costs.unready > Duration::from_secs(5), "{incident:?}: {costs:?}");
    }
}

#[test]
fn ignored_records_of_many_partitions_do_not_defeat_the_backoff() {
    let setup = Setup { workload: Workload { partitions: 600, ..Workload::USUAL }, seconds: 30, ..BY_KEY };
    let costs = measure(Incident::MostlyIgnoredOutage, setup);
    assert!(costs.late_failed_calls_per_second <= 15.0 && costs.letters == 0, "{costs:?}");
}

#[test]
fn slow_or_failed_topics_and_partitions_leave_the_others_their_share() {
    for (incident, setup, least) in partition_incidents() {
        let costs = measure(incident, setup);
        let share = costs.handled_after_onset as f64 / measure(Incident::Healthy, setup).handled_after_onset as f64;
        assert!(share >= least, "{incident:?}: {share:.2} of the throughput, {setup:?}");
        assert!(costs.late_failed_calls_per_second < 12.0, "{incident:?}: {costs:?}");
        assert_eq!((costs.letters, costs.duplicates), (0, 0), "{incident:?}");
    }
}

#[test]
fn the_ratio_passes_rare_bad_records_and_stops_a_bad_deploy() {
    let costs = assert_throughput(Incident::BadRecords, 60, 0.9);
    assert!(costs.letters > 400 && costs.unready.is_zero(), "{costs:?}");
    let costs = measure(Incident::BadDeploy, Setup { seconds: 60, ..BY_KEY });
    assert!(costs.letters == 30 && costs.unready > Duration::from_secs(50), "{costs:?}");
    assert!(costs.late_failed_calls_per_second < 12.0, "{costs:?}");
}

#[test]
fn resets_cause_no_duplicates_in_a_rebalance_or_a_stop() {
    assert_eq!(measure(Incident::Resets(10), Setup { has_handover: true, ..BY_KEY }).duplicates, 0);
}
