//! Decides whether an output of a run with `exactly_once` is written, skipped or repeated.
//!
//! Each input partition is a producer, whose outputs leave in offset order with rising [`Stamp`]s. The broker stores the
//! last stamp with the outputs, and refuses any that lies behind it, also from a former owner of the input partition.
//!
//! A stamp behind that position does not prove that its output is stored, because an earlier call may have chosen other
//! keys. Such an output is skipped only if it was found in the log. Otherwise it is *repeated*: written without a stamp.
//!
//! A call's outputs with one key differ only in their contents, whose order a later call may change. If the log has only
//! the first of them, a stamp does not tell which ones are missing, so each is skipped only if its contents are stored too.
//!
//! A later call may also give the same contents to other keys, as when it numbers the members of a set. The first call's
//! outputs may be stored in only some partitions, so an output is not skipped if another one's contents have its place.
//!
//! A former owner may store the beginning of a key's outputs after the probe, and the broker would silently drop as
//! many of this call's outputs. So a key's outputs travel in one request, and a leader that may have crashed since is probed
//! again before it. If they are too large for a request, their stamps cover their contents instead.
//!
//! The position in an output partition is unknown at first, and again after a failed write. Its outputs wait meanwhile.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use cursus_wire::publish::{NewEvent, ProducerFields};
use tokio::time::{Duration, Instant};
use tokio_util::sync::{CancellationToken, DropGuard};

use super::awaited::{AwaitedCalls, Ticket};
use super::outbox::Target;
use crate::address::Address;
use crate::batch::AssignmentEpoch;
use crate::transport::ConnectionWatch;
use crate::writer::{Contents, Position, PositionRequest, Producer, SharedTail, Stamp, StoredOutputs};

/// For how long after the last search the tails are kept, for the other partitions of a takeover.
const TAIL_RETENTION: Duration = Duration::from_secs(30);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Decision {
    Write,
    Skip,
    Repeat,
}

/// A producer's state in an output partition, as it will be once the queued outputs are stored.
struct KnownPosition {
    producer_id: Arc<str>,
    /// Its sequence is 0 if no output of its epoch was found.
    last: Option<Stamp>,
    stored: StoredOutputs,
    /// An output was repeated. The later ones behind the position must be repeated too, or they would precede it.
    is_repeating: bool,
}

impl KnownPosition {
    fn new(producer_id: Arc<str>, epoch: Option<i64>, stored: StoredOutputs, is_repeating: bool) -> Self {
        let last_found = |epoch| stored.keys().rfind(|stamp| stamp.epoch == epoch).copied();
        let last = epoch.map(|epoch| last_found(epoch).unwrap_or(Stamp { epoch, sequence: 0 }));
        Self { producer_id, last, stored, is_repeating }
    }

    fn is_stored(&self, ticket: Ticket, event: &NewEvent, calls: &AwaitedCalls) -> bool {
        let Some(&stored) = self.stored.get(&ticket.stamp) else { return false };
        let is_key_complete = self.stored.contains_key(&Stamp { sequence: ticket.last_of_key, ..ticket.stamp });
        let has_moved = calls.fans_out(ticket, stored);
        (is_key_complete && !has_moved) || stored == Contents::of(event.contents())
    }

    fn decide(&mut self, stamp: Stamp, is_stored: bool) -> Decision {
        let is_later_input = self.last.is_none_or(|last| last.input_offset() < stamp.input_offset());
        let is_next_output = self.last == Some(Stamp { sequence: stamp.sequence - 1, ..stamp });
        if (is_later_input && stamp.sequence == 1) || (is_next_output && !self.is_repeating) {
            self.last = Some(stamp);
            self.stored.clear();
            self.is_repeating = false;
            Decision::Write
        } else if !self.is_repeating && is_stored {
            Decision::Skip
        } else {
            self.is_repeating = true;
            Decision::Repeat
        }
    }

    fn admit(&mut self, ticket: Ticket, mut event: NewEvent, calls: &AwaitedCalls) -> Admission {
        let stamp = ticket.stamp;
        event.producer = match self.decide(stamp, self.is_stored(ticket, &event, calls)) {
            Decision::Skip => return Admission::Skip(ticket, event),
            Decision::Repeat => None,
            Decision::Write => {
                Some(ProducerFields { id: self.producer_id.clone(), epoch: stamp.epoch, sequence: stamp.sequence })
            }
        };
        Admission::Send(ticket, event)
    }
}

enum Knowledge {
    Known { position: KnownPosition, probed_on: ConnectionWatch },
    Unknown { waiting: VecDeque<(Ticket, NewEvent)>, was_repeating: bool, _search: DropGuard },
}

/// The outputs of one input partition for one target.
struct Route {
    producer: Arc<Producer>,
    /// The ticket of the last output.
    last: Ticket,
    knowledge: Knowledge,
}

/// A search for a position that the run's background task must start.
pub(crate) struct PositionSearch {
    pub(crate) target: Target,
    pub(crate) epoch: AssignmentEpoch,
    pub(crate) request: PositionRequest,
    pub(crate) cancellation: CancellationToken,
}

pub(super) enum Admission {
    Send(Ticket, NewEvent),
    /// The output is stored already.
    Skip(Ticket, NewEvent),
    /// The output waits for its position.
    Wait,
}

#[derive(Default)]
pub(super) struct Deduplication {
    routes: BTreeMap<(Target, AssignmentEpoch), Route>,
    searches: Searches,
}

#[derive(Default)]
struct Searches {
    new: Vec<PositionSearch>,
    tails: BTreeMap<Target, Arc<SharedTail>>,
    last_start: Option<Instant>,
}

impl Searches {
    /// `waiting` must not be empty.
    fn start(
        &mut self,
        target: Target,
        producer: &Arc<Producer>,
        waiting: VecDeque<(Ticket, NewEvent)>,
        was_repeating: bool,
        now: Instant,
    ) -> Knowledge {
        let (first, _) = waiting[0];
        let request = PositionRequest {
            producer: producer.clone(),
            partition: target.partition,
            from: first.stamp.input_offset(),
            tail: self.tails.entry(target).or_default().clone(),
        };
        let cancellation = CancellationToken::new();
        self.new.push(PositionSearch { target, epoch: first.epoch, request, cancellation: cancellation.clone() });
        self.last_start = Some(now);
        Knowledge::Unknown { waiting, was_repeating, _search: cancellation.drop_guard() }
    }
}

impl Deduplication {
    /// Takes an input partition's next output. The ticket has its epoch, and gets its sequence here.
    pub(super) fn admit(
        &mut self,
        target: Target,
        producer: &Arc<Producer>,
        mut ticket: Ticket,
        event: NewEvent,
        calls: &AwaitedCalls,
        now: Instant,
    ) -> Admission {
        ticket.stamp.sequence = 1;
        let Some(route) = self.routes.get_mut(&(target, ticket.epoch)) else {
            let knowledge = self.searches.start(target, producer, [(ticket, event)].into(), false, now);
            self.routes.insert((target, ticket.epoch), Route { producer: producer.clone(), last: ticket, knowledge });
            return Admission::Wait;
        };
        if route.last.is_of_same_call(ticket) {
            ticket.stamp.sequence += route.last.stamp.sequence;
        }
        route.last = ticket;

        match &mut route.knowledge {
            Knowledge::Known { position, .. } => position.admit(ticket, event, calls),
            Knowledge::Unknown { waiting, .. } => {
                waiting.push_back((ticket, event));
                Admission::Wait
            }
        }
    }

    /// Decides on the outputs that have waited for this position, in their order.
    pub(super) fn on_position(
        &mut self,
        target: Target,
        epoch: AssignmentEpoch,
        found: Position,
        calls: &AwaitedCalls,
    ) -> Vec<Admission> {
        let Some(route) = self.routes.get_mut(&(target, epoch)) else { return Vec::new() };
        let Knowledge::Unknown { waiting, was_repeating, .. } = &mut route.knowledge else { return Vec::new() };
        let Position { producer_id, epoch, stored, probed_on } = found;
        let mut position = KnownPosition::new(producer_id, epoch, stored, *was_repeating);
        let admissions = waiting.drain(..).map(|(ticket, event)| position.admit(ticket, event, calls)).collect();
        route.knowledge = Knowledge::Known { position, probed_on };
        admissions
    }

    /// Whether this leader has reported the position, and has run ever since.
    pub(super) fn is_position_current(&self, target: Target, epoch: AssignmentEpoch, leader: &Address) -> bool {
        let knowledge = self.routes.get(&(target, epoch)).map(|route| &route.knowledge);
        matches!(knowledge, Some(Knowledge::Known { probed_on, .. }) if probed_on.still_reaches(leader))
    }

    /// Takes back a target's unacknowledged outputs of the `doubted` input partitions, and searches for their positions.
    /// Sending them blindly could make the broker refuse them, or scan its whole log for duplicates.
    pub(super) fn doubt(
        &mut self,
        target: Target,
        doubted: &BTreeSet<AssignmentEpoch>,
        unsent: &mut VecDeque<(Ticket, NewEvent)>,
        now: Instant,
    ) {
        let mut taken = BTreeMap::<AssignmentEpoch, VecDeque<_>>::new();
        for (ticket, event) in std::mem::take(unsent) {
            let queue =
                if doubted.contains(&ticket.epoch) { taken.entry(ticket.epoch).or_default() } else { &mut *unsent };
            queue.push_back((ticket, event));
        }
        for (epoch, waiting) in taken {
            let route = self.routes.get_mut(&(target, epoch)).expect("an awaited output has a route");
            let was_repeating = waiting[0].1.producer.is_none();
            route.knowledge = self.searches.start(target, &route.producer, waiting, was_repeating, now);
        }
    }

    /// Whether outputs wait for a position in this target.
    pub(super) fn has_waiting(&self, target: Target) -> bool {
        let mut routes = self.routes.range((target, AssignmentEpoch(0))..=(target, AssignmentEpoch(u64::MAX)));
        routes.any(|(_, route)| matches!(route.knowledge, Knowledge::Unknown { .. }))
    }

    /// Forgets the input partitions that no longer await their outputs, and returns the outputs that were waiting.
    pub(super) fn retain(&mut self, is_awaited: impl Fn(Ticket) -> bool) -> Vec<NewEvent> {
        let mut dropped = Vec::new();
        for (_, route) in self.routes.extract_if(.., |_, route| !is_awaited(route.last)) {
            if let Knowledge::Unknown { waiting, .. } = route.knowledge {
                dropped.extend(waiting.into_iter().map(|(_, event)| event));
            }
        }
        dropped
    }

    pub(super) fn has_new_searches(&self) -> bool {
        !self.searches.new.is_empty()
    }

    pub(super) fn take_searches(&mut self, now: Instant) -> Vec<PositionSearch> {
        if self.searches.last_start.take_if(|start| *start + TAIL_RETENTION < now).is_some() {
            self.searches.tails.clear();
        }
        std::mem::take(&mut self.searches.new)
    }
}

#[cfg(test)]
mod tests {
    use super::Decision::{Repeat, Skip, Write};
    use super::*;

    /// An input's offset, its digest and a sequence.
    type Short = (i64, i64, u64);

    fn decisions(position: Option<(i64, i64)>, stored: &[Short], outputs: &[Short]) -> Vec<Decision> {
        let stamp = |(offset, digest, sequence): &Short| Stamp { epoch: (offset << 16) + digest, sequence: *sequence };
        let epoch = position.map(|(offset, digest)| (offset << 16) + digest);
        let event = NewEvent::default();
        let stored = stored.iter().map(|output| (stamp(output), Contents::of(event.contents()))).collect();
        let mut position = KnownPosition::new("p".into(), epoch, stored, false);
        outputs
            .iter()
            .map(|output| position.decide(stamp(output), position.stored.contains_key(&stamp(output))))
            .collect()
    }

    #[test]
    fn stored_outputs_are_skipped_and_a_torn_record_is_completed() {
        let outputs = [(4, 9, 1), (5, 7, 1), (5, 7, 2), (6, 0, 1)];
        assert_eq!(decisions(None, &[], &outputs), [Write; 4]);
        assert_eq!(decisions(Some((3, 99)), &[], &outputs), [Write; 4]);
        assert_eq!(decisions(Some((5, 7)), &outputs[..2], &outputs), [Skip, Skip, Write, Write]);
        assert_eq!(decisions(Some((6, 0)), &outputs, &outputs), [Skip; 4]);
    }

    #[test]
    fn an_output_that_is_not_found_is_repeated_with_the_later_ones_behind_the_position() {
        let stored = [(4, 1, 1), (5, 7, 1)];
        let outputs = [(4, 2, 1), (5, 7, 1), (5, 7, 2), (6, 0, 1)];
        assert_eq!(decisions(Some((5, 7)), &stored, &outputs), [Repeat, Repeat, Repeat, Write]);
        // The broker would accept this higher epoch, and a later owner could then not tell which outputs are missing.
        assert_eq!(decisions(Some((5, 7)), &stored[1..], &[(5, 8, 1)]), [Repeat]);
    }

    #[test]
    fn a_stamp_that_the_broker_would_refuse_is_never_sent() {
        // The partition has lost the first outputs of a record.
        assert_eq!(decisions(None, &[], &[(5, 7, 3), (5, 7, 4), (6, 0, 1)]), [Repeat, Repeat, Write]);
        assert_eq!(decisions(Some((5, 7)), &[(5, 7, 1)], &[(5, 7, 3)]), [Repeat]);
        // The input has lost its tail, so its offsets come again.
        assert_eq!(decisions(None, &[], &[(5, 7, 1), (5, 7, 1), (4, 0, 1), (6, 0, 1)]), [Write, Repeat, Repeat, Write]);
    }
}
