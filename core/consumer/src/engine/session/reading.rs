//! The readers of a session: one for each partition, started where its leader is. Where to go on once one has ended is for
//! `resuming` to decide.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};
use tracing::Instrument;

use crate::batch::Fence;
use crate::brokers::Address;
use crate::engine::reader::{Kept, Reader, Sizing, Source};
use crate::engine::starts::Late;
use crate::engine::{Outcome, ReaderEnd};
use crate::health::Part;
use crate::protocol::scratch_group;
use crate::types::TopicPartition;

use super::Session;

#[derive(Default)]
pub(crate) struct Readings {
    by_partition: BTreeMap<TopicPartition, Reading>,
    /// How large the topic's records are, as its readers see them: what one assignment has learned serves the next.
    record_bytes: Arc<AtomicU64>,
    /// What the next assignment has that had no leader when it was prepared.
    pub(super) late: Late,
}

/// Whether it is known where a partition begins.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Place {
    Known,
    /// It had no leader.
    Unknown,
    Asked,
}

pub(super) struct Reading {
    fence: Fence,
    pub(super) task: Option<JoinHandle<()>>,
    /// Which of this partition's readers is the current one: the end of any other means nothing any more.
    pub(super) run: u64,
    /// Readers that were cancelled in favour of others, and may not have ended yet.
    old: Vec<JoinHandle<()>>,
    pub(super) sizing: Sizing,
    pub(super) leader: Option<Address>,
    pub(super) streams: bool,
    /// How many signs of life its stream has given since the last record began to come.
    idle: Arc<AtomicU32>,
    /// Another reader has taken the group's stream, and there is no point in taking turns.
    pub(super) replaced: bool,
    /// How many streams ended without a word. A second one may be that, too.
    pub(super) lost: u32,
    /// It was read to its end, and what comes from now on is streamed.
    pub(super) caught_up: bool,
    /// Where it was asked until now, to go on there if there is no stream to be had.
    pub(super) kept: Option<Kept>,
    /// Until when it is asked, since there was none, and how often that was so.
    asks_until: Option<Instant>,
    unstreamed: u32,
    /// The next record can't be streamed: the reply to a request says why, or passes it.
    pub(super) stuck: bool,
    /// Readers that ended since the last reply.
    pub(super) failures: Arc<AtomicU32>,
    /// When the last reader was started.
    begun: Instant,
    /// The next one is to come in a moment.
    due: bool,
    place: Arc<Mutex<Place>>,
}

/// After how long a partition for which there was no stream tries to have one, at first: it isn't read meanwhile where a broker just doesn't
/// answer.
const UNSTREAMED: Duration = Duration::from_secs(60);

/// How soon a reader may be replaced because its partition was moved. Each takes a connection of its own, and an application may
/// seek as often as it likes.
const PACE: Duration = Duration::from_millis(10);

impl Reading {
    /// Whether it is a stream on which nothing is on its way. A large record may take long to come.
    pub(super) fn is_idle_stream(&self) -> bool {
        self.streams && self.task.is_some() && self.idle.load(Ordering::Relaxed) > 1
    }

    /// It is asked for a while, a longer one each time.
    pub(super) fn ask(&mut self) {
        self.asks_until = Some(Instant::now() + UNSTREAMED * (1 << self.unstreamed.min(5)));
        self.unstreamed += 1;
    }

    fn is_contested(&self) -> bool {
        self.replaced || self.lost > 1
    }
}

impl Readings {
    pub(super) fn fence(&self, partition: &TopicPartition) -> Option<Fence> {
        self.by_partition.get(partition).map(|reading| reading.fence)
    }

    pub(super) fn streaming(&self) -> Vec<(TopicPartition, Fence, Address)> {
        let streaming = self.by_partition.iter().filter(|(_, reading)| reading.streams && reading.task.is_some());
        streaming.filter_map(|(p, reading)| Some((p.clone(), reading.fence, reading.leader.clone()?))).collect()
    }

    pub(super) fn of(&mut self, partition: &TopicPartition, fence: Fence) -> Option<&mut Reading> {
        self.by_partition.get_mut(partition).filter(|reading| reading.fence == fence)
    }
}

impl Session {
    /// Reads every partition that was just installed.
    pub(super) fn begin_reading(&mut self) {
        let settings = &self.common.shared.settings;
        let (most, buffer) = (settings.fetch_batch_size(), settings.max_buffered_bytes());
        let mut owned = self.common.shared.delivery.partitions_of(&self.topic);
        owned.retain(|partition, owned| self.readings.fence(partition) != Some(owned.fence) && !owned.revoking);
        let (late, count) = (self.readings.late.take(), owned.len());
        for (partition, owned) in &owned {
            let place = if late.contains(&partition.partition) { Place::Unknown } else { Place::Known };
            let reading = Reading {
                fence: owned.fence,
                task: None,
                run: 0,
                old: Vec::new(),
                sizing: Sizing::new(most, buffer, Arc::clone(&self.readings.record_bytes)).among(count),
                leader: None,
                streams: false,
                idle: Arc::default(),
                replaced: false,
                lost: 0,
                caught_up: !settings.is_catching_up(),
                kept: None,
                asks_until: None,
                unstreamed: 0,
                stuck: false,
                failures: Arc::default(),
                begun: Instant::now(),
                due: false,
                place: Arc::new(Mutex::new(place)),
            };
            self.readings.by_partition.insert(partition.clone(), reading);
        }
        for (partition, owned) in owned {
            self.read(&partition, owned.fence);
        }
    }

    /// Cancels all readers; what is returned ends when they have.
    pub(crate) fn stop_reading(&mut self) -> Vec<JoinHandle<()>> {
        self.forget_waiting_readers();
        self.common.links.retire_reading(&self.topic);
        self.stop_readers(|_| true)
    }

    /// The same for some of them.
    pub(super) fn stop_readers(&mut self, which: impl Fn(&TopicPartition) -> bool) -> Vec<JoinHandle<()>> {
        let readings: BTreeMap<_, _> =
            self.readings.by_partition.extract_if(.., |partition, _| which(partition)).collect();
        let health = &self.common.shared.health;
        for partition in readings.keys() {
            health.facts().leaders.remove(partition);
            health.dropped(&Part::Partition(partition.clone()));
            health.dropped(&Part::Position(partition.clone()));
        }
        let old: Vec<_> =
            readings.into_values().flat_map(|reading| reading.old.into_iter().chain(reading.task)).collect();
        old.iter().for_each(JoinHandle::abort);
        old
    }

    /// Reads a partition from where its position is now, whatever its reader is at.
    pub(crate) fn read_anew(&mut self, partition: &TopicPartition, fence: Fence) {
        let catches_up = self.common.shared.settings.is_catching_up();
        let Some(reading) = self.readings.of(partition, fence) else { return };
        // There may be any number of records from there on.
        reading.caught_up &= !catches_up;
        reading.old.retain(|old| !old.is_finished());
        if let Some(task) = reading.task.take() {
            task.abort();
            reading.old.push(task);
            // Whatever it ends with, it isn't the current one any more.
            reading.run += 1;
        }
        let pause = PACE.saturating_sub(reading.begun.elapsed());
        if reading.run == 0 || pause.is_zero() {
            self.read(partition, fence);
        } else if !std::mem::replace(&mut reading.due, true) {
            let partition = partition.clone();
            self.run(async move {
                sleep(pause).await;
                Outcome::ReaderDue { partition, fence }
            });
        }
    }

    /// Starts the reader of a partition, if the fence is still its own and it has none.
    pub(super) fn read(&mut self, partition: &TopicPartition, fence: Fence) {
        let Some((member, generation)) =
            self.machine.identity().map(|(member, generation)| (member.clone(), generation))
        else {
            return;
        };
        let shared = Arc::clone(&self.common.shared);
        let owned = shared.delivery.partition(partition);
        let Some(owned) = owned.filter(|owned| owned.fence == fence && !owned.revoking) else {
            return;
        };
        if self.readings.of(partition, fence).is_none_or(|reading| reading.task.is_some()) {
            return;
        }
        let Some(leader) = self.leaders.of(partition.partition).cloned() else {
            shared.health.trouble(Part::Partition(partition.clone()), &leaderless(partition, self.leaders.count()));
            return self.read_after_metadata(partition.clone());
        };
        // What the application has moved itself is where it should be.
        if owned.placed == 0 && !self.place(partition, fence, owned.turn) {
            return;
        }
        let (links, protocol) = (Arc::clone(&self.common.links), self.common.negotiator.protocol());
        let Some(reading) = self.readings.of(partition, fence) else { return };
        let now = Instant::now();
        let asks_until = reading.asks_until.filter(|until| *until > now);
        let may_stream = shared.settings.is_streaming() && reading.caught_up && !reading.stuck && asks_until.is_none();
        let is_good = |kept: &Kept| kept.turn == owned.turn && kept.seat.works() && *kept.seat.link.address() == leader;
        let kept = reading.kept.take().filter(is_good);
        let (source, kept) = match may_stream.then(|| links.stream_at(&leader)).flatten() {
            Some(at) => {
                reading.idle = Arc::clone(&at.idle);
                (Source::Streaming(at), kept)
            }
            None => (Source::Polling(kept.map_or_else(|| links.seat(&leader, partition), |kept| kept.seat)), None),
        };
        reading.streams = matches!(source, Source::Streaming(_));
        let (is_streaming, catches_up) = (shared.settings.is_streaming(), shared.settings.is_catching_up());
        let changes = match reading.caught_up && !reading.streams {
            // There was no stream for it. Perhaps there is one later.
            true => is_streaming.then(|| asks_until.unwrap_or(now + UNSTREAMED)),
            false => catches_up.then_some(now),
        };
        // After a seek the known committed offset may be stale: a transaction may have committed further.
        let at_committed = owned.placed == 0 && owned.fetched == owned.committed.unwrap_or(0);
        let is_group_usable = at_committed && !(reading.streams && reading.is_contested());
        let scratch_group = scratch_group(&self.group, &member);
        let group = protocol.fetch_group(is_group_usable.then_some(&self.group), &scratch_group).clone();
        reading.sizing.clamp_to(protocol.limits());
        let health = Arc::clone(&shared.health);
        let (part, failures) = (Part::Partition(partition.clone()), Arc::clone(&reading.failures));
        let reader = Reader {
            delivery: Arc::clone(&shared.delivery),
            partition: partition.clone(),
            fence,
            turn: owned.turn,
            position: owned.fetched,
            group,
            scratch_group,
            max_long_polls: protocol.limits().long_polls,
            member,
            generation,
            isolation: shared.settings.isolation(),
            wait: Duration::from_millis(shared.settings.fetch_wait_ms()),
            patience: shared.settings.request_timeout(),
            soon: shared.settings.heartbeat_patience(),
            sizing: reading.sizing.clone(),
            once: std::mem::take(&mut reading.stuck),
            changes,
            kept,
            on_answer: Some(Box::new(move || {
                failures.store(0, Ordering::Relaxed);
                health.recovered(&part);
            })),
        };
        shared.health.facts().leaders.insert(partition.clone(), leader.to_string());
        reading.leader = Some(leader);
        reading.run += 1;
        (reading.begun, reading.due) = (Instant::now(), false);
        let (ends, session, run, partition) = (self.common.ends.clone(), self.id, reading.run, partition.clone());
        let task = async move {
            let (end, sizing) = reader.run(source).await;
            let _ = ends.send(ReaderEnd { session, partition, fence, run, end, sizing });
        };
        reading.task = Some(self.common.tasks.spawn_on(task.in_current_span(), &shared.environment.runtime));
    }

    /// Finds out where a partition begins that had no leader before. True where that is known.
    fn place(&mut self, partition: &TopicPartition, fence: Fence, turn: u64) -> bool {
        let Some(place) = self.readings.of(partition, fence).map(|reading| Arc::clone(&reading.place)) else {
            return false;
        };
        let mut known = place.lock().unwrap_or_else(PoisonError::into_inner);
        if *known != Place::Unknown {
            return *known == Place::Known;
        }
        let Some(policy) = self.policy() else { return false };
        *known = Place::Asked;
        drop(known);
        let (delivery, partition) = (Arc::clone(&self.common.shared.delivery), partition.clone());
        self.run(async move {
            let found = policy.place(partition.partition).await;
            let mut known = place.lock().unwrap_or_else(PoisonError::into_inner);
            match found {
                Ok(start) => {
                    *known = Place::Known;
                    let begins = delivery.reset_position(&partition, fence, turn, start.position);
                    match start.committed {
                        // As if its assignment had begun with it.
                        Some(committed) if begins => delivery.set_committed(&partition, fence, committed),
                        Some(committed) => drop(delivery.learn_committed(&partition, fence, committed)),
                        None => {}
                    }
                    Outcome::ReaderDue { partition, fence }
                }
                Err(error) => {
                    *known = Place::Unknown;
                    Outcome::Replaced { whose: policy.whose(), partition, fence, turn, result: Err(error) }
                }
            }
        });
        false
    }
}

/// Why a partition of a topic with so many can't be read from anybody.
fn leaderless(partition: &TopicPartition, count: usize) -> String {
    if (partition.partition as usize) < count {
        format!("no broker leads {partition}")
    } else {
        format!("there is no {partition} yet: topic {} has {count} partitions", partition.topic)
    }
}

#[cfg(test)]
mod tests {
    use cursus_wire::Topic;

    use super::*;

    #[test]
    fn a_partition_without_a_leader_is_told_from_one_that_does_not_exist() {
        let why = |number| leaderless(&TopicPartition::new(Topic::new("t").unwrap(), number), 2);
        assert_eq!(why(1), "no broker leads t-1");
        assert_eq!(why(2), "there is no t-2 yet: topic t has 2 partitions");
    }
}
