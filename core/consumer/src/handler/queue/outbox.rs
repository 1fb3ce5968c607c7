//! The outputs that the brokers have not acknowledged, in one queue for each output partition.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::ControlFlow;
use std::sync::Arc;

use cursus_wire::Topic;
use cursus_wire::publish::NewEvent;
use tokio::sync::Notify;
use tokio::time::Instant;
use tokio_util::sync::{CancellationToken, DropGuard};

use super::awaited::{AwaitedCalls, Ticket};
use super::deduplication::{Admission, Deduplication, PositionSearch};
use crate::address::Address;
use crate::batch::AssignmentEpoch;
use crate::delivery::OutputWait;
use crate::handler::call::{CheckedOutput, Returned, cost};
use crate::types::TopicPartition;
use crate::writer::{Contents, MAX_REQUEST_BYTES, Position, Producer};

/// A request grows up to this size to keep a deduplicated call's outputs with one key together. As a JSON string, it still
/// fits a cluster's limit. It decides which stamps a call gets, so changing it makes an upgrade repeat outputs.
const MAX_WHOLE_CALL_BYTES: usize = 8 << 20;

/// A partition of one of the run's output topics.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Target {
    /// The topic's index among the run's output topics.
    pub(crate) topic: usize,
    pub(crate) partition: u32,
}

/// A target that has got its first output, so that the run's background task must start a writer for it.
pub(crate) struct OutputWrite {
    pub(crate) target: Target,
    /// The number of partitions from which the target was chosen.
    pub(crate) partitions: u32,
    /// Cancelled once the target has no output left.
    pub(crate) cancellation: CancellationToken,
    /// Notified when outputs that have waited for their position can be sent.
    pub(crate) refilled: Arc<Notify>,
}

/// The outputs of one target. It exists only while it has any, and has one writer for that time.
struct TargetQueue {
    unsent: VecDeque<(Ticket, NewEvent)>,
    /// The last request, until it is acknowledged or the next attempt replaces it.
    sent: Arc<[NewEvent]>,
    sent_tickets: Vec<Ticket>,
    /// When the queue was created, or had its last request acknowledged.
    since: Instant,
    refilled: Arc<Notify>,
    _writer: DropGuard,
}

impl TargetQueue {
    /// Returns how many of the unsent outputs the next request takes. It never ends between stamped ones with one key.
    fn request_length(&self, limit: usize, is_held: impl Fn(Ticket) -> bool) -> usize {
        let mut length = 0;
        let mut bytes = 0;
        let mut last_joined = 0;
        for (index, (ticket, event)) in self.unsent.iter().enumerate() {
            bytes += cost(event);
            let is_full = index >= limit || bytes > MAX_REQUEST_BYTES;
            if is_held(*ticket) || (is_full && length > 0) {
                break;
            }
            if event.producer.is_some() {
                last_joined = last_joined.max(ticket.last_of_key);
            }
            if ticket.stamp.sequence >= last_joined {
                last_joined = 0;
                length = index + 1;
            }
        }
        length
    }
}

/// A call's outputs for one target.
#[derive(Default)]
struct Share {
    count: u64,
    bytes: usize,
    /// The sequence that the last output with each key will get, by the key's hash.
    last_sequences: BTreeMap<u64, u64>,
}

impl Share {
    fn may_split_a_key(&self) -> bool {
        self.bytes > MAX_WHOLE_CALL_BYTES && (self.last_sequences.len() as u64) < self.count
    }
}

struct OutputTopic {
    name: Topic,
    partitions: u32,
    /// The topic has grown to this count, which applies once its earlier outputs are acknowledged. A key's later output
    /// could otherwise be stored in its new partition while an earlier one is lost with the process, and then written
    /// after it.
    grown_to: Option<u32>,
}

/// The result of [`Outbox::on_written`].
pub(crate) struct Written {
    pub(crate) tickets: Vec<Ticket>,
    /// How many of the outputs were written without deduplication, although the run has `exactly_once`.
    pub(crate) repeated: usize,
    /// Breaks if the target has no further output.
    pub(crate) next: ControlFlow<()>,
}

pub(crate) struct Outbox {
    topics: Vec<OutputTopic>,
    queues: BTreeMap<Target, TargetQueue>,
    bytes: usize,
    max_bytes: usize,
    new_writes: Vec<OutputWrite>,
    is_deduplicated: bool,
    deduplication: Deduplication,
    skipped: Vec<Ticket>,
}

impl Outbox {
    pub(crate) fn new(max_bytes: usize, is_deduplicated: bool) -> Self {
        Self {
            topics: Vec::new(),
            queues: BTreeMap::new(),
            bytes: 0,
            max_bytes,
            new_writes: Vec::new(),
            is_deduplicated,
            deduplication: Deduplication::default(),
            skipped: Vec::new(),
        }
    }

    /// Adds the run's next output topic, before the first call.
    pub(crate) fn add_topic(&mut self, name: Topic, partitions: u32) {
        self.topics.push(OutputTopic { name, partitions, grown_to: None });
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Whether no call may start until outputs have been acknowledged.
    pub(crate) fn holds_calls(&self) -> bool {
        self.bytes >= self.max_bytes || self.topics.iter().any(|topic| topic.grown_to.is_some())
    }

    /// Queues a call's outputs. A run with `exactly_once` must pass its calls in offset order, with their producer.
    pub(crate) fn push(
        &mut self,
        mut ticket: Ticket,
        offset: u64,
        Returned { outputs, digest, .. }: Returned,
        producer: Option<&Arc<Producer>>,
        calls: &AwaitedCalls,
        now: Instant,
    ) {
        let mut shares = (producer.is_some() && outputs.len() > 1).then(|| self.shares(&outputs));
        if let Some(mut digest) = digest {
            if shares.take_if(|shares| shares.values().any(Share::may_split_a_key)).is_some() {
                digest = digest.with_contents(outputs.iter().map(|output| Contents::of(output.event.contents())));
                ticket.last_of_key = 0;
            }
            ticket.stamp.epoch =
                digest.epoch(offset, outputs.iter().map(|output| self.topics[output.topic].partitions));
        }
        for CheckedOutput { topic, hash, event } in outputs {
            let target = self.target(topic, hash);
            if let Some(shares) = &shares {
                ticket.last_of_key = shares[&target].last_sequences[&hash];
            }
            self.bytes += cost(&event);
            let admission = match producer {
                Some(producer) => self.deduplication.admit(target, producer, ticket, event, calls, now),
                None => Admission::Send(ticket, event),
            };
            self.apply(target, admission, now);
        }
    }

    fn target(&self, topic: usize, hash: u64) -> Target {
        Target { topic, partition: (hash % u64::from(self.topics[topic].partitions)) as u32 }
    }

    fn shares(&self, outputs: &[CheckedOutput]) -> BTreeMap<Target, Share> {
        let mut shares = BTreeMap::<Target, Share>::new();
        for output in outputs {
            let share = shares.entry(self.target(output.topic, output.hash)).or_default();
            share.count += 1;
            share.bytes += cost(&output.event);
            share.last_sequences.insert(output.hash, share.count);
        }
        shares
    }

    fn apply(&mut self, target: Target, admission: Admission, now: Instant) {
        match admission {
            Admission::Send(ticket, event) => self.queue(target, now).unsent.push_back((ticket, event)),
            Admission::Wait => {
                self.queue(target, now);
            }
            Admission::Skip(ticket, event) => {
                self.bytes -= cost(&event);
                self.skipped.push(ticket);
            }
        }
    }

    /// Returns a target's queue, and asks for a writer if that is new.
    fn queue(&mut self, target: Target, now: Instant) -> &mut TargetQueue {
        self.queues.entry(target).or_insert_with(|| {
            let cancellation = CancellationToken::new();
            let partitions = self.topics[target.topic].partitions;
            let refilled = Arc::new(Notify::new());
            let write =
                OutputWrite { target, partitions, cancellation: cancellation.clone(), refilled: refilled.clone() };
            self.new_writes.push(write);
            TargetQueue {
                unsent: VecDeque::new(),
                sent: Arc::default(),
                sent_tickets: Vec::new(),
                since: now,
                refilled,
                _writer: cancellation.drop_guard(),
            }
        })
    }

    pub(crate) fn on_position(
        &mut self,
        target: Target,
        epoch: AssignmentEpoch,
        position: Position,
        calls: &AwaitedCalls,
        now: Instant,
    ) {
        for admission in self.deduplication.on_position(target, epoch, position, calls) {
            self.apply(target, admission, now);
        }
        self.remove_if_empty(target);
        if let Some(queue) = self.queues.get(&target) {
            queue.refilled.notify_one();
        }
    }

    /// Ends a target's writer if it has nothing left to do. Returns true then.
    fn remove_if_empty(&mut self, target: Target) -> bool {
        let is_empty = |queue: &TargetQueue| queue.unsent.is_empty() && queue.sent.is_empty();
        if !self.queues.get(&target).is_none_or(is_empty) || self.deduplication.has_waiting(target) {
            return false;
        }
        self.queues.remove(&target);
        self.apply_growth();
        true
    }

    /// Whether the run's background task must start a writer or a search.
    pub(crate) fn has_new_requests(&self) -> bool {
        !self.new_writes.is_empty() || self.deduplication.has_new_searches()
    }

    pub(crate) fn take_searches(&mut self, now: Instant) -> Vec<PositionSearch> {
        self.deduplication.take_searches(now)
    }

    /// Takes the tickets of the outputs that the log already had.
    pub(crate) fn take_skipped(&mut self) -> Vec<Ticket> {
        std::mem::take(&mut self.skipped)
    }

    pub(crate) fn partition(&self, target: Target) -> TopicPartition {
        TopicPartition::new(self.topics[target.topic].name.clone(), target.partition)
    }

    pub(crate) fn take_writes(&mut self) -> Vec<OutputWrite> {
        std::mem::take(&mut self.new_writes)
    }

    pub(crate) fn on_growth(&mut self, topic: usize, partitions: u32) {
        let topic = &mut self.topics[topic];
        if partitions > topic.grown_to.unwrap_or(topic.partitions) {
            topic.grown_to = Some(partitions);
        }
    }

    /// Returns a target's first outputs that are still awaited, for a request to `leader`. It ends before one that is held.
    pub(crate) fn next_request(
        &mut self,
        target: Target,
        limit: usize,
        leader: &Address,
        is_awaited: impl Fn(Ticket) -> bool,
        is_held: impl Fn(Ticket) -> bool,
        now: Instant,
    ) -> Arc<[NewEvent]> {
        let Some(queue) = self.queues.get_mut(&target) else { return Arc::default() };
        // The previous request has failed, unless it is empty.
        let failed = std::mem::take(&mut queue.sent);
        let doubted: BTreeSet<_> = queue.sent_tickets.iter().map(|ticket| ticket.epoch).collect();
        for (ticket, event) in queue.sent_tickets.drain(..).zip(failed.iter()).rev() {
            if is_awaited(ticket) {
                queue.unsent.push_front((ticket, event.clone()));
            } else {
                self.bytes -= cost(event);
            }
        }

        if self.is_deduplicated && !doubted.is_empty() {
            self.deduplication.doubt(target, &doubted, &mut queue.unsent, now);
        }

        let count = loop {
            let count = queue.request_length(limit, &is_held);
            // A crash since the probe may have left the beginning of a former owner's outputs with one key.
            let is_outdated = |(ticket, event): &&(Ticket, NewEvent)| {
                let shares_key = event.producer.is_some() && ticket.stamp.sequence < ticket.last_of_key;
                shares_key && !self.deduplication.is_position_current(target, ticket.epoch, leader)
            };
            let Some((ticket, _)) = queue.unsent.range(..count).find(is_outdated) else { break count };
            self.deduplication.doubt(target, &[ticket.epoch].into(), &mut queue.unsent, now);
        };
        queue.sent_tickets.extend(queue.unsent.range(..count).map(|(ticket, _)| *ticket));
        if count == 0 && !queue.unsent.is_empty() {
            // The output topic is not the cause of this wait.
            queue.since = now;
        }
        queue.sent = queue.unsent.drain(..count).map(|(_, event)| event).collect();
        queue.sent.clone()
    }

    /// Notes that a target's last request is durable.
    pub(crate) fn on_written(&mut self, target: Target, now: Instant) -> Written {
        let queue = self.queues.get_mut(&target).expect("a writer ends with its queue");
        let events = std::mem::take(&mut queue.sent);
        let tickets = std::mem::take(&mut queue.sent_tickets);
        queue.since = now;
        self.bytes -= events.iter().map(cost).sum::<usize>();

        let unstamped = events.iter().filter(|event| event.producer.is_none()).count();
        let next = if self.remove_if_empty(target) { ControlFlow::Break(()) } else { ControlFlow::Continue(()) };
        Written { tickets, repeated: if self.is_deduplicated { unstamped } else { 0 }, next }
    }

    /// Drops the unsent outputs that no record waits for any longer, and ends the writers that have no others.
    pub(crate) fn retain(&mut self, is_awaited: impl Fn(Ticket) -> bool) {
        self.bytes -= self.deduplication.retain(&is_awaited).iter().map(cost).sum::<usize>();
        let bytes = &mut self.bytes;
        self.queues.retain(|target, queue| {
            queue.unsent.retain(|(ticket, event)| {
                let keeps = is_awaited(*ticket);
                if !keeps {
                    *bytes -= cost(event);
                }
                keeps
            });
            let awaits_request = queue.sent_tickets.iter().any(|ticket| is_awaited(*ticket));
            let keeps = !queue.unsent.is_empty() || awaits_request || self.deduplication.has_waiting(*target);
            if !keeps {
                *bytes -= queue.sent.iter().map(cost).sum::<usize>();
            }
            keeps
        });
        self.apply_growth();
    }

    fn apply_growth(&mut self) {
        for (index, topic) in self.topics.iter_mut().enumerate() {
            if let Some(partitions) = topic.grown_to
                && !self.queues.keys().any(|target| target.topic == index)
            {
                topic.partitions = partitions;
                topic.grown_to = None;
            }
        }
    }

    /// The target whose outputs have gone longest without an acknowledgement.
    pub(crate) fn longest_wait(&self) -> Option<OutputWait> {
        let (target, queue) = self.queues.iter().min_by_key(|(_, queue)| queue.since)?;
        Some(OutputWait { partition: self.partition(*target), since: queue.since })
    }
}
