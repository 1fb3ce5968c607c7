//! The table of each incident on each background.

use std::time::Duration;

use super::setup::{Background, Incident, ONSET, Setup, Workload};

/// The columns. The first is the plain background, and the last has the two that leave few successes between failures.
pub const BACKGROUNDS: [&[Background]; 9] = [
    &[],
    &[Background::BadRecords],
    &[Background::Resets],
    &[Background::IgnoredRecords],
    &[Background::RateLimit],
    &[Background::LiveTraffic],
    &[Background::ManyPartitions],
    &[Background::SmallTopics, Background::BadRecords],
    &[Background::LiveTraffic, Background::BadRecords],
];

/// The rows. `MostlyIgnoredOutage` is the cell of `Outage` and `IgnoredRecords`.
pub const COMBINED_INCIDENTS: [Incident; 20] = [
    Incident::Resets(10),
    Incident::BadRecords,
    Incident::RecordDown,
    Incident::KeysDown(1),
    Incident::KeysDown(100),
    Incident::KeysDown(200),
    Incident::KeysTimingOut(100),
    Incident::BriefOutage,
    Incident::BriefOutageAndKeyDown,
    Incident::Outage,
    Incident::BadDeploy,
    Incident::TopicDown,
    Incident::TopicSlow,
    Incident::TopicTimingOut,
    Incident::TopicBroken,
    Incident::TopicThrottled,
    Incident::SharedApi,
    Incident::PartitionsDown(5),
    Incident::PartitionsSlow(1),
    Incident::PartitionsTimingOut(5),
];

/// The service of one cell, or `None` if the cell means nothing.
///
/// It has 16 slots and calls of 20 ms, and reads two topics of 6 partitions, or one of 20 if the incident concerns
/// partitions, or three for `SharedApi`. The repair comes 25 s after the onset, or 3 s after that of `BriefOutage`.
pub fn combine(incident: Incident, backgrounds: &'static [Background]) -> Option<Setup> {
    let mut workload = Workload { time_per_record: Duration::from_millis(20), ..Workload::TWO_TOPICS };
    let mut duration = Duration::from_secs(25);
    match incident {
        Incident::Resets(_) if backgrounds.contains(&Background::Resets) => return None,
        Incident::BadRecords if backgrounds.contains(&Background::BadRecords) => return None,
        // The handler ignores the one record that would fail.
        Incident::RecordDown if backgrounds.contains(&Background::IgnoredRecords) => return None,
        Incident::BriefOutage => duration = Duration::from_secs(3),
        Incident::SharedApi => workload.topics = 3,
        Incident::PartitionsDown(_) | Incident::PartitionsSlow(_) | Incident::PartitionsTimingOut(_) => {
            workload = Workload { topics: 1, partitions: 20, ..workload };
        }
        _ => {}
    }
    let repair = ONSET + duration;
    // One of 60 topics gets few calls, so it takes longer to reach the last record that has failed.
    let is_one_topic = matches!(incident, Incident::TopicDown | Incident::TopicBroken);
    let recovery = if is_one_topic && backgrounds.contains(&Background::SmallTopics) { 30 } else { 15 };
    let seconds = repair.as_secs() as u32 + recovery;
    Some(Setup { workload, seconds, repair: Some(repair), ..Setup::BY_KEY }.on(backgrounds))
}
