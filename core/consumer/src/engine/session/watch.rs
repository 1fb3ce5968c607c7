//! Looking around from time to time: at leaders that changed without telling, and at what would wait in silence for ever.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use cursus_wire::command::GroupStatus;
use tokio::time::sleep;

use crate::batch::Fence;
use crate::engine::Outcome;
use crate::engine::logs::{Leadership, Log, Unseen};
use crate::health::Part;
use crate::types::TopicPartition;

use super::Session;

/// How many glances there are for each look, where streams are silent.
const GLANCES: u32 = 3;

/// The least time between two of them.
const BLINK: Duration = Duration::from_millis(100);

/// What looks need to know of each other.
#[derive(Default)]
pub(crate) struct Looks {
    /// One is being taken.
    open: bool,
    /// A glance is due.
    glancing: bool,
    /// The positions that looks saw elsewhere than at the ends of their logs.
    apart: BTreeMap<TopicPartition, Apart>,
    /// Partitions that the reset policy took back to before what the group has committed.
    reset: BTreeMap<TopicPartition, Fence>,
}

#[derive(Clone, Copy, Default)]
struct Apart {
    position: u64,
    /// How many looks in a row saw it there.
    times: u32,
    /// Where the log ended when its stream was begun anew for that.
    doubted: Option<u64>,
}

pub(crate) enum Seen {
    /// Whether the topic is there, where its streams are silent.
    Topic(Result<Leadership, Unseen>),
    /// All there is to see.
    Around(Result<Sight, Unseen>),
}

pub(crate) struct Sight {
    leadership: Leadership,
    /// The positions from before the question, so that what was read meanwhile isn't held against them.
    positions: BTreeMap<TopicPartition, u64>,
    logs: BTreeMap<u32, Log>,
    /// How many partitions the group shares out, where it said so.
    shared_out: Option<usize>,
}

impl Session {
    /// Takes a look, unless one is being taken.
    pub(crate) fn watch(&mut self) {
        self.glance();
        // Where the topic is denied it is being asked for already, after pauses that grow.
        if self.looks.open || !self.machine.is_reading() || self.is_topic_doubted() {
            return;
        }
        self.looks.open = true;
        let (logs, coordinator) = (self.logs(), Arc::clone(&self.coordinator));
        let group = self.machine.is_joining().then(|| self.group.clone());
        let positions = self.fetched();
        self.run(async move {
            let leadership = match logs.leadership().await {
                Ok(leadership) => leadership,
                Err(error) => return Outcome::Watched(Some(Seen::Around(Err(error)))),
            };
            let wanted: BTreeSet<u32> = positions.keys().map(|partition| partition.partition).collect();
            let (logs, _) = logs.reported_by(&leadership, &wanted).await;
            let shared_out = match group {
                Some(group) => coordinator.call(&GroupStatus { group }).await.ok().map(|status| status.partition_count),
                None => None,
            };
            Outcome::Watched(Some(Seen::Around(Ok(Sight { leadership, positions, logs, shared_out }))))
        });
    }

    fn fetched(&self) -> BTreeMap<TopicPartition, u64> {
        let owned = self.common.shared.delivery.partitions_of(&self.topic);
        owned.into_iter().map(|(partition, owned)| (partition, owned.fetched)).collect()
    }

    /// Sees to it that the topic is asked for soon where nothing comes of it. Requests for records are refused once it is deleted;
    /// streams stay open, and nothing else would tell.
    pub(super) fn glance(&mut self) {
        let settings = &self.common.shared.settings;
        let wanted = settings.is_streaming() && self.machine.is_reading() && !self.is_topic_doubted();
        if !wanted || std::mem::replace(&mut self.looks.glancing, true) {
            return;
        }
        let pause = BLINK.max(Duration::from_millis(settings.metadata_refresh_ms()) / GLANCES);
        let (logs, delivery, before) = (self.logs(), Arc::clone(&self.common.shared.delivery), self.fetched());
        self.run(async move {
            sleep(pause).await;
            let flows =
                before.iter().any(|(p, fetched)| delivery.partition(p).is_none_or(|now| now.fetched != *fetched));
            Outcome::Watched(if flows { None } else { Some(Seen::Topic(logs.leadership().await)) })
        });
    }

    pub(super) fn on_watched(&mut self, seen: Option<Seen>) {
        match seen {
            Some(Seen::Around(seen)) => {
                self.looks.open = false;
                match seen {
                    Ok(sight) => self.on_sight(sight),
                    Err(error) => self.on_unseen(error),
                }
            }
            Some(Seen::Topic(seen)) => {
                self.looks.glancing = false;
                match seen {
                    Ok(leadership) => self.follow_leaders(&leadership),
                    Err(error) => self.on_unseen(error),
                }
                self.glance();
            }
            // Records have come: the topic is there.
            None => {
                self.looks.glancing = false;
                self.glance();
            }
        }
    }

    fn on_sight(&mut self, Sight { leadership, positions, logs, shared_out }: Sight) {
        let count = leadership.leaders.len();
        self.follow_leaders(&leadership);
        let before = std::mem::take(&mut self.looks.apart);
        for (partition, position) in positions {
            let Some(log) = logs.get(&partition.partition) else { continue };
            let (end, health) = (log.bounds.log_end, Arc::clone(&self.common.shared.health));
            let part = Part::Position(partition.clone());
            if position <= end && !self.tell_reset(&partition) {
                health.recovered(&part);
            }
            if position == end {
                continue;
            }
            let seen = before.get(&partition).filter(|seen| seen.position == position);
            let Apart { times, mut doubted, .. } = seen.copied().unwrap_or_default();
            // A log may end with what is never sent, and only more of it says that there is something to read.
            let has_grown = doubted.is_none_or(|before| before != end && position < end);
            if times > 0 && has_grown && self.doubt_stream(&partition, position) {
                doubted = Some(end);
            }
            self.looks.apart.insert(partition.clone(), Apart { position, times: times + 1, doubted });
            // Seen once it may be a broker that was asked in the moment in which it became leader, and is behind.
            if position > end && times > 0 {
                let why = format!(
                    "{partition} is read from {position}, and its log ends at {end}: the topic was made anew, or somebody \
                     committed beyond the end. Nothing comes before the log gets there; seek, or use another group"
                );
                health.trouble(part, &why);
            }
        }
        self.note_growth(count, shared_out);
    }

    /// A position hasn't moved between two looks, and isn't where its log ends. An idle stream may be one of a log that is no more,
    /// whose topic was made anew before anybody missed it: a new one tells. True where it was asked for one.
    fn doubt_stream(&mut self, partition: &TopicPartition, position: u64) -> bool {
        let now = self.common.shared.delivery.partition(partition);
        let Some(now) = now.filter(|now| now.fetched == position && now.buffered == 0) else { return false };
        let idle = self.readings.of(partition, now.fence).is_some_and(|reading| reading.is_idle_stream());
        if idle {
            self.read_anew(partition, now.fence);
        }
        idle
    }

    /// The reset policy has moved a partition.
    pub(super) fn note_reset(&mut self, partition: &TopicPartition, fence: Fence) {
        self.looks.reset.insert(partition.clone(), fence);
        self.tell_reset(partition);
    }

    /// Says so for as long as a partition is read below what its group has committed because the log ended before that: what is
    /// processed there can't be committed. False where that is over, or never was.
    fn tell_reset(&mut self, partition: &TopicPartition) -> bool {
        let now = self.common.shared.delivery.partition(partition);
        let now = now.filter(|now| self.looks.reset.get(partition) == Some(&now.fence));
        let Some(committed) = now.and_then(|now| now.committed.filter(|committed| now.fetched < *committed)) else {
            self.looks.reset.remove(partition);
            return false;
        };
        let policy = self.common.shared.settings.spelled("auto_offset_reset");
        let why = format!(
            "group {} has committed {partition} up to {committed}, beyond the end of its log: the topic was made anew, or somebody \
             committed beyond the end. New records are read, and none can be committed before {committed}: until then each restart \
             and rebalance begins where {policy} says. Use another group",
            self.group
        );
        self.common.shared.health.trouble(Part::Position(partition.clone()), &why);
        true
    }

    fn note_growth(&self, count: usize, shared_out: Option<usize>) {
        let health = &self.common.shared.health;
        match shared_out {
            Some(known) if known > 0 && known < count => {
                let why = format!(
                    "topic {} has {count} partitions, and group {} shares out the {known} that it had when the group was \
                     made: nobody reads the others. Use another group to read them",
                    self.topic, self.group
                );
                health.trouble(Part::Growth(self.topic.clone()), &why);
            }
            Some(_) => health.recovered(&Part::Growth(self.topic.clone())),
            None => {}
        }
    }
}
