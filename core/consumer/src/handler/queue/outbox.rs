//! The outputs that the brokers have not acknowledged, in one queue for each output partition.

use std::collections::{BTreeMap, VecDeque};
use std::ops::ControlFlow;
use std::sync::Arc;

use cursus_wire::Topic;
use cursus_wire::publish::NewEvent;
use tokio::time::Instant;
use tokio_util::sync::{CancellationToken, DropGuard};

use super::awaited::Ticket;
use crate::delivery::OutputWait;
use crate::handler::call::CheckedOutput;
use crate::types::TopicPartition;
use crate::writer::MAX_REQUEST_BYTES;

/// The memory that an output needs besides its fields, rounded up. It also limits the records of a request.
const BYTES_PER_OUTPUT: usize = 256;

fn cost(event: &NewEvent) -> usize {
    event.size() + BYTES_PER_OUTPUT
}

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
}

/// The outputs of one target. It exists only while it has any, and has one writer for that time.
struct TargetQueue {
    unsent: VecDeque<(Ticket, NewEvent)>,
    /// The last request, until it is acknowledged or the next attempt replaces it.
    sent: Arc<[NewEvent]>,
    sent_tickets: Vec<Ticket>,
    /// When the queue was created, or had its last request acknowledged.
    since: Instant,
    _writer: DropGuard,
}

struct OutputTopic {
    name: Topic,
    partitions: u32,
    /// The topic has grown to this count, which applies once its earlier outputs are acknowledged. A key's later output
    /// could otherwise be stored in its new partition while an earlier one is lost with the process, and then written
    /// after it.
    grown_to: Option<u32>,
}

pub(crate) struct Outbox {
    topics: Vec<OutputTopic>,
    queues: BTreeMap<Target, TargetQueue>,
    bytes: usize,
    max_bytes: usize,
    new_writes: Vec<OutputWrite>,
}

impl Outbox {
    pub(crate) fn new(max_bytes: usize) -> Self {
        Self { topics: Vec::new(), queues: BTreeMap::new(), bytes: 0, max_bytes, new_writes: Vec::new() }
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

    /// Queues a call's outputs. Returns true if a writer must be started.
    pub(crate) fn push(&mut self, ticket: Ticket, outputs: Vec<CheckedOutput>, now: Instant) -> bool {
        let earlier_writes = self.new_writes.len();
        for CheckedOutput { topic, hash, event } in outputs {
            let partitions = self.topics[topic].partitions;
            let target = Target { topic, partition: (hash % u64::from(partitions)) as u32 };
            let queue = self.queues.entry(target).or_insert_with(|| {
                let cancellation = CancellationToken::new();
                self.new_writes.push(OutputWrite { target, partitions, cancellation: cancellation.clone() });
                TargetQueue {
                    unsent: VecDeque::new(),
                    sent: Arc::default(),
                    sent_tickets: Vec::new(),
                    since: now,
                    _writer: cancellation.drop_guard(),
                }
            });
            self.bytes += cost(&event);
            queue.unsent.push_back((ticket, event));
        }
        self.new_writes.len() > earlier_writes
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

    /// Returns a target's first outputs that are still awaited, at most `limit` of them. It ends before one that is held.
    pub(crate) fn next_request(
        &mut self,
        target: Target,
        limit: usize,
        is_awaited: impl Fn(Ticket) -> bool,
        is_held: impl Fn(Ticket) -> bool,
        now: Instant,
    ) -> Arc<[NewEvent]> {
        let Some(queue) = self.queues.get_mut(&target) else { return Arc::default() };
        // The previous request has failed, unless it is empty.
        let failed = std::mem::take(&mut queue.sent);
        for (ticket, event) in queue.sent_tickets.drain(..).zip(failed.iter()).rev() {
            if is_awaited(ticket) {
                queue.unsent.push_front((ticket, event.clone()));
            } else {
                self.bytes -= cost(event);
            }
        }

        let mut count = 0;
        let mut bytes = 0;
        for (ticket, event) in queue.unsent.iter().take(limit) {
            bytes += cost(event);
            if is_held(*ticket) || (bytes > MAX_REQUEST_BYTES && count > 0) {
                break;
            }
            queue.sent_tickets.push(*ticket);
            count += 1;
        }
        if count == 0 {
            // The output topic is not the cause of this wait.
            queue.since = now;
        }
        queue.sent = queue.unsent.drain(..count).map(|(_, event)| event).collect();
        queue.sent.clone()
    }

    /// Notes that a target's last request is durable, and returns its tickets. Also says whether the target has more.
    pub(crate) fn on_written(&mut self, target: Target, now: Instant) -> (Vec<Ticket>, ControlFlow<()>) {
        let Some(queue) = self.queues.get_mut(&target) else { return (Vec::new(), ControlFlow::Break(())) };
        self.bytes -= std::mem::take(&mut queue.sent).iter().map(cost).sum::<usize>();
        let tickets = std::mem::take(&mut queue.sent_tickets);
        queue.since = now;
        if !queue.unsent.is_empty() {
            return (tickets, ControlFlow::Continue(()));
        }
        self.queues.remove(&target);
        self.apply_growth();
        (tickets, ControlFlow::Break(()))
    }

    /// Drops the unsent outputs that no record waits for any longer, and ends the writers that have no others.
    pub(crate) fn retain(&mut self, is_awaited: impl Fn(Ticket) -> bool) {
        let bytes = &mut self.bytes;
        self.queues.retain(|_, queue| {
            queue.unsent.retain(|(ticket, event)| {
                let keeps = is_awaited(*ticket);
                if !keeps {
                    *bytes -= cost(event);
                }
                keeps
            });
            let keeps = !queue.unsent.is_empty() || queue.sent_tickets.iter().any(|ticket| is_awaited(*ticket));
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
        let partition = TopicPartition::new(self.topics[target.topic].name.clone(), target.partition);
        Some(OutputWait { partition, since: queue.since })
    }
}
