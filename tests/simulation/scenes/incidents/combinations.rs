//! Each incident on each background: the failed partitions are retried, recover, and cost few calls and good records.

use std::sync::LazyLock;
use std::time::Duration;

use cursus_simulation::failure_costs::{Background, COMBINED_INCIDENTS, Costs, Incident, Setup, combine, measure};

const SECOND: Duration = Duration::from_secs(1);

/// The longest delay of a waiting record, and a second for its turn.
const RETRY: Duration = Duration::from_secs(11);

/// The savings of a run, and its ten letters a minute.
const LETTER_LIMIT: u64 = 30;

static PLAIN: LazyLock<[Costs; COMBINED_INCIDENTS.len()]> =
    LazyLock::new(|| COMBINED_INCIDENTS.map(|incident| measure(incident, combine(incident, &[]).unwrap())));

/// Whether the incident fails enough records for a backoff on every background, and does so at once.
fn causes_backoff(incident: Incident) -> bool {
    use Incident::*;
    matches!(incident, Outage | BadDeploy | TopicDown | TopicBroken | PartitionsDown(_))
}

/// The rules that a cell breaks.
fn broken_rules(incident: Incident, setup: Setup, costs: &Costs, plain: &Costs) -> Vec<&'static str> {
    let has = |background| setup.backgrounds.contains(&background);
    // Such a topic has too few keys for a backoff, and works through them with a sixtieth of the slots.
    let is_one_small_topic =
        has(Background::SmallTopics) && matches!(incident, Incident::TopicDown | Incident::TopicBroken);
    let (silence, resumption, rate) =
        if causes_backoff(incident) && !is_one_small_topic { (SECOND, SECOND, 12.0) } else { (RETRY, RETRY, 20.0) };
    // The bad records of many troubled topics can leave the pace's debt of 2 s.
    let silence = if has(Background::SmallTopics) { silence.max(2 * SECOND) } else { silence };
    let recovery = plain.recovery.unwrap() + SECOND + if is_one_small_topic { 2 * RETRY } else { RETRY };
    // Partitions take turns, so with slow failures or a delay, a round of 100 outlasts the incident.
    let pause = match incident {
        // So does a round of 60 in which bad records wait too.
        Incident::KeysDown(100 | 200) | Incident::KeysTimingOut(_) if has(Background::SmallTopics) => Duration::MAX,
        _ if !has(Background::ManyPartitions) => RETRY,
        Incident::KeysTimingOut(_) | Incident::TopicThrottled => Duration::MAX,
        _ => 2 * RETRY,
    };
    let good_letters = match incident {
        // Each ignored record earns a fiftieth of a letter.
        Incident::BadDeploy => LETTER_LIMIT + costs.handled_after_onset / 50,
        Incident::TopicBroken => measure(incident, Setup { is_alone: true, ..setup }).good_letters.max(LETTER_LIMIT),
        _ => 0,
    };
    // Live traffic has no backlog with which the healthy partitions could fill the slots.
    let throughput = match incident {
        Incident::TopicDown | Incident::TopicBroken | Incident::TopicThrottled if has(Background::LiveTraffic) => 0.45,
        Incident::PartitionsDown(_) if has(Background::LiveTraffic) => 0.7,
        Incident::TopicDown | Incident::TopicBroken | Incident::TopicThrottled | Incident::PartitionsDown(_) => 0.8,
        Incident::SharedApi => 0.75,
        Incident::KeysDown(100) if has(Background::ManyPartitions) => 0.4,
        _ => 0.0,
    };
    let calls_per_second = match setup.backgrounds.first() {
        Some(Background::LiveTraffic) => 100.0,
        Some(Background::RateLimit) => 200.0,
        _ => 800.0,
    };
    let rules = [
        ("the dependency is retried throughout", costs.longest_silence <= silence),
        ("each partition is retried throughout", costs.longest_pause <= pause),
        ("it resumes soon", costs.resumption <= Some(resumption)),
        ("it recovers", costs.recovery.is_some_and(|time| time <= recovery)),
        ("few calls fail", costs.late_failed_calls_per_second <= rate),
        ("few good records are given up", costs.good_letters <= good_letters),
        ("the others continue", costs.handled_after_onset as f64 >= throughput * calls_per_second * 25.0),
        ("no record repeats", costs.duplicates == 0),
    ];
    rules.into_iter().filter(|(_, holds)| !holds).map(|(rule, _)| rule).collect()
}

fn assert_cells(backgrounds: &'static [Background]) {
    let mut failures = Vec::new();
    for (index, incident) in COMBINED_INCIDENTS.into_iter().enumerate() {
        let Some(setup) = combine(incident, backgrounds) else { continue };
        let costs = if backgrounds.is_empty() { PLAIN[index].clone() } else { measure(incident, setup) };
        let rules = broken_rules(incident, setup, &costs, &PLAIN[index]);
        if !rules.is_empty() {
            failures.push(format!("{incident:?} breaks {rules:?}: {costs:?}"));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn every_incident_ends_on_a_plain_background() {
    assert_cells(&[]);
}

#[test]
fn every_incident_ends_beside_bad_records() {
    assert_cells(&[Background::BadRecords]);
}

#[test]
fn every_incident_ends_beside_resets() {
    assert_cells(&[Background::Resets]);
}

#[test]
fn every_incident_ends_beside_ignored_records() {
    assert_cells(&[Background::IgnoredRecords]);
}

#[test]
fn every_incident_ends_under_a_rate_limit() {
    assert_cells(&[Background::RateLimit]);
}

#[test]
fn every_incident_ends_with_live_traffic() {
    assert_cells(&[Background::LiveTraffic]);
}

#[test]
fn every_incident_ends_with_many_partitions() {
    assert_cells(&[Background::ManyPartitions]);
}

#[test]
fn every_incident_ends_with_bad_records_in_many_small_topics() {
    assert_cells(&[Background::SmallTopics, Background::BadRecords]);
}

#[test]
fn every_incident_ends_with_bad_records_in_live_traffic() {
    assert_cells(&[Background::LiveTraffic, Background::BadRecords]);
}

#[test]
fn the_many_resets_of_a_fast_service_neither_stop_nor_multiply_the_retries_of_an_outage() {
    let mut setup = combine(Incident::TopicDown, &[Background::Resets]).unwrap();
    (setup.workload.time_per_record, setup.repair, setup.seconds) = (SECOND / 250, Some(10 * SECOND), 12);
    let costs = measure(Incident::TopicDown, setup);
    assert!(costs.longest_silence < 3 * SECOND && costs.late_failed_calls_per_second <= 20.0, "{costs:?}");
    assert!(costs.resumption.is_some_and(|time| time < 2 * SECOND), "{costs:?}");
}
