//! Asks the leaders why a job's partitions deliver no more records, and decides how long to wait for those out of reach.

use std::collections::BTreeMap;

use tokio::time::{Duration, Instant};

use crate::absence::Absence;
use crate::consumer::Consumer;
use crate::end_outcome::{Event, Obstacle, Reason};
use crate::engine::{Message, Query};
use crate::sightings::{REPLAY_TIME, Subject};
use crate::types::{OffsetMap, TopicPartition};
use crate::{error::Result, health::Operation, offsets::Exhausted, shared::Shared};

/// How long a high watermark may stay below the end offset. A hung follower can hold it back for this long.
const WATERMARK_TIMEOUT: Duration = Duration::from_secs(30);

/// How much longer than for a missing topic a job waits for a denied request. In that time, the metadata of a deleted
/// topic takes it out of the job.
const DENIAL_GRACE: Duration = Duration::from_secs(30);

/// How long the partial result of probes that have run out of time may take to arrive.
const RESULT_MARGIN: Duration = Duration::from_secs(1);

/// The position at which a high watermark holds a partition, and since when.
struct Hold {
    position: u64,
    since: Instant,
}

/// The obstacles that earlier probes have found.
#[derive(Default)]
pub(super) struct EndProbe {
    /// Since when the logs of these partitions have ended before their end offsets, in consecutive probes.
    short_since: BTreeMap<TopicPartition, Instant>,
    /// The partitions that consecutive probes did not find.
    denials: BTreeMap<TopicPartition, Absence>,
    /// The partitions that high watermarks have held. Only progress restarts their time, so that outages and
    /// rebalances cannot extend the wait.
    holds: BTreeMap<TopicPartition, Hold>,
}

impl EndProbe {
    /// Ends the series of consecutive probes.
    pub(super) fn on_status_changed(&mut self) {
        self.short_since.clear();
        self.denials.clear();
    }

    /// Finishes the partitions that have nothing left to fetch from these positions.
    pub(super) async fn run(&mut self, consumer: &Consumer, positions: &OffsetMap, timeout: Duration) -> Result<()> {
        let shared = consumer.shared();
        let requested = Instant::now();
        let query = |responder| Query::Exhausted(positions.clone(), requested + timeout, responder);
        let limit = timeout + RESULT_MARGIN;
        let result = consumer.query(query, Some(limit), "the leaders did not return their end offsets").await;

        let cause_of = |partition: &TopicPartition| result.as_ref().ok()?.get(partition);
        self.short_since.retain(|partition, _| cause_of(partition) == Some(&Exhausted::Missing));
        self.denials.retain(|partition, _| cause_of(partition) == Some(&Exhausted::Denied));

        for (partition, cause) in result? {
            let position = positions[&partition];
            let obstacle = match cause {
                Exhausted::Finished => None,
                Exhausted::Unreadable if self.stays_held(&partition, position) => Some(Obstacle::Watermark),
                Exhausted::Missing if self.stays_short(shared, &partition) => Some(Obstacle::ShortLog),
                Exhausted::Denied if self.stays_denied(shared, &partition, requested) => {
                    shared.delivery.end.abandon(&partition);
                    Some(Obstacle::Denied)
                }
                // The leader gets more time to recover.
                Exhausted::Unreadable | Exhausted::Missing | Exhausted::Denied => continue,
                Exhausted::Short { leader, end } => {
                    consumer.send(Message::ShortLog(partition, leader, end))?;
                    continue;
                }
            };

            if let Some(obstacle) = obstacle {
                let end = shared.delivery.end.offset(&partition).unwrap_or(position);
                let reason = Reason::OutOfReach { partition: partition.clone(), position, end, obstacle };
                shared.delivery.end.report(Event::Skipped(reason));
            }
            shared.delivery.end.set_exhausted(&partition, position);
            shared.health.cancelled(&Operation::Partition(partition));
        }
        Ok(())
    }

    fn stays_held(&mut self, partition: &TopicPartition, position: u64) -> bool {
        let hold = self.holds.entry(partition.clone()).or_insert(Hold { position, since: Instant::now() });
        if position > hold.position {
            *hold = Hold { position, since: Instant::now() };
        }
        hold.since.elapsed() >= WATERMARK_TIMEOUT
    }

    fn stays_short(&mut self, shared: &Shared, partition: &TopicPartition) -> bool {
        let since = self.short_since.entry(partition.clone()).or_insert_with(Instant::now);
        since.elapsed() >= missing_timeout(shared)
    }

    fn stays_denied(&mut self, shared: &Shared, partition: &TopicPartition, requested: Instant) -> bool {
        let subject = Subject::Topic(partition.topic.clone());
        let absence = self.denials.entry(partition.clone()).or_insert_with(|| Absence::of(subject));
        let counts_as_missing = absence.on_denial(shared, requested);
        counts_as_missing && absence.duration() >= Some(denial_timeout(shared))
    }
}

/// How long a job repeats a request that fails because a topic or partition is unknown.
pub(super) fn denial_timeout(shared: &Shared) -> Duration {
    let may_recover = shared.health.sightings.may_have_been_replaying(Instant::now());
    let next_refresh = Duration::from_millis(shared.settings.metadata_refresh_ms());
    let replay_time = if may_recover { REPLAY_TIME } else { Duration::ZERO };
    next_refresh + missing_timeout(shared) + DENIAL_GRACE + replay_time
}

fn missing_timeout(shared: &Shared) -> Duration {
    Duration::from_millis(shared.settings.topic_missing_timeout_ms())
}
