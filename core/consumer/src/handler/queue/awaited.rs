//! The calls of one input partition whose records stay unfinished until the brokers have acknowledged their outputs. The
//! outputs themselves are in the [`Outbox`](super::Outbox), and a [`Ticket`] leads from each to its call.

use std::collections::VecDeque;
use std::sync::Arc;

use tokio::time::Instant;

use super::letters::MIN_DRAIN;
use crate::batch::{AssignmentEpoch, Slice};
use crate::delivery::{HandlerView, Progress};
use crate::handler::call::{FanOut, Returned};
use crate::writer::{Contents, Producer, Stamp};

/// Identifies the call that has returned an output.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Ticket {
    pub(crate) epoch: AssignmentEpoch,
    call: u64,
    /// Only a run with `exactly_once` sets it.
    pub(super) stamp: Stamp,
    /// The sequence of the call's last output with the same topic and key. It is set with the stamp, and is 0 if the
    /// stamp covers the outputs' contents.
    pub(super) last_of_key: u64,
}

impl Ticket {
    pub(super) fn is_of_same_call(self, other: Self) -> bool {
        (self.epoch, self.call) == (other.epoch, other.call)
    }
}

struct HeldCall {
    offset: u64,
    slices: Arc<[Slice]>,
    returned: Returned,
}

/// With `exactly_once`, the calls of one input partition whose outputs must not leave yet, because an earlier record may
/// still have some, or waits for its dead letter.
pub(crate) struct HeldCalls {
    pub(crate) producer: Arc<Producer>,
    /// Sorted by offset. Calls start in that order, so nearly all are inserted at one of its ends.
    calls: VecDeque<HeldCall>,
    /// The offset after the last record whose outputs have left.
    released_end: u64,
    bytes: usize,
}

impl HeldCalls {
    pub(super) fn new(producer: Producer) -> Self {
        Self { producer: Arc::new(producer), calls: VecDeque::new(), released_end: 0, bytes: 0 }
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn push(&mut self, slices: Arc<[Slice]>, returned: Returned) {
        self.bytes += returned.cost();
        let offset = slices[0].first_offset();
        let index = if offset >= self.end() { self.calls.len() } else { self.count_below(offset) };
        self.calls.insert(index, HeldCall { offset, slices, returned });
    }

    fn count_below(&self, offset: u64) -> usize {
        self.calls.partition_point(|call| call.offset < offset)
    }

    /// The offset of the record that all held calls wait for.
    pub(crate) fn first_missing(&self, progress: &Progress) -> u64 {
        progress.next_unfinished(self.released_end)
    }

    /// Takes the next call whose outputs may leave.
    pub(crate) fn release(&mut self, progress: &Progress) -> Option<(Arc<[Slice]>, Returned)> {
        let first = self.calls.front()?.offset;
        if first > self.released_end && first > self.first_missing(progress) {
            return None;
        }
        let HeldCall { offset, slices, returned } = self.calls.pop_front()?;
        self.released_end = offset + 1;
        self.bytes -= returned.cost();
        Some((slices, returned))
    }

    /// The offset after the highest held record, or 0.
    pub(super) fn end(&self) -> u64 {
        self.calls.back().map_or(0, |call| call.offset + 1)
    }

    /// Forgets the records from this offset on, because the log has lost its tail and they will come again.
    pub(super) fn void_from(&mut self, offset: u64) {
        self.released_end = self.released_end.min(offset);
        for call in self.calls.drain(self.count_below(offset)..) {
            self.bytes -= call.returned.cost();
        }
    }
}

struct AwaitedCall {
    slices: Arc<[Slice]>,
    unacknowledged: usize,
    fan_out: FanOut,
}

/// The calls of one input partition whose records wait for their outputs. They finish in the order in which they
/// returned, so that adjacent records finish together.
#[derive(Default)]
pub(crate) struct AwaitedCalls {
    calls: VecDeque<AwaitedCall>,
    /// The number of the first of `calls`.
    first: u64,
    records: u64,
    abandon_at: Option<Instant>,
    /// Outputs were dropped, so those of later calls would be out of order.
    is_abandoned: bool,
}

impl AwaitedCalls {
    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.calls.is_empty()
    }

    pub(super) fn records(&self) -> u64 {
        self.records
    }

    /// The offset after the highest of their records, or 0.
    pub(super) fn end(&self) -> u64 {
        self.calls.iter().filter_map(|call| call.slices.last()).map(Slice::next_offset).max().unwrap_or(0)
    }

    /// Takes the call's [`FanOut`]. Returns `None` if its outputs must be dropped.
    pub(crate) fn push(&mut self, slices: Arc<[Slice]>, returned: &mut Returned, now: Instant) -> Option<Ticket> {
        if self.is_abandoned {
            return None;
        }
        // A call that returns late in a drain still gets time for its outputs.
        self.abandon_at = self.abandon_at.map(|time| time.max(now + MIN_DRAIN));

        let call = self.first + self.calls.len() as u64;
        let ticket = Ticket { epoch: slices[0].epoch, call, stamp: Stamp::default(), last_of_key: 1 };
        self.records += slices.iter().map(|slice| slice.records.len() as u64).sum::<u64>();
        let fan_out = std::mem::take(&mut returned.fan_out);
        self.calls.push_back(AwaitedCall { slices, unacknowledged: returned.outputs.len(), fan_out });
        Some(ticket)
    }

    /// Whether the ticket's call has several keys, and has returned these contents for one of them.
    pub(super) fn fans_out(&self, ticket: Ticket, contents: Contents) -> bool {
        !self.is_abandoned && self.calls[(ticket.call - self.first) as usize].fan_out.contains(contents)
    }

    pub(super) fn is_abandoned(&self) -> bool {
        self.is_abandoned
    }

    pub(crate) fn on_acknowledged(&mut self, ticket: Ticket) {
        if !self.is_abandoned {
            self.calls[(ticket.call - self.first) as usize].unacknowledged -= 1;
        }
    }

    /// Finishes the records of the first calls, as far as all their outputs are acknowledged.
    pub(crate) fn finish_acknowledged(&mut self, view: &mut HandlerView<'_>) {
        let mut adjacent: Option<Slice> = None;
        while let Some(call) = self.calls.pop_front_if(|call| call.unacknowledged == 0) {
            self.first += 1;
            for slice in call.slices.iter() {
                self.records -= slice.records.len() as u64;
                if let Some(earlier) = &mut adjacent
                    && is_continued_by(earlier, slice)
                {
                    earlier.records.end = slice.records.end;
                } else if let Some(earlier) = adjacent.replace(slice.clone()) {
                    view.finish(&earlier);
                }
            }
        }
        if let Some(last) = adjacent {
            view.finish(&last);
        }
    }

    /// Limits the time for writes, because the handlers must give up the partition.
    pub(super) fn drain(&mut self, until: Instant, now: Instant) {
        let until = until.max(now + MIN_DRAIN);
        self.abandon_at = Some(self.abandon_at.map_or(until, |earlier| earlier.min(until)));
    }

    /// When to [abandon](Self::abandon) the calls, if there are any and their time is limited.
    #[inline]
    pub(super) fn deadline(&self) -> Option<Instant> {
        if self.is_empty() { None } else { self.abandon_at }
    }

    /// Leaves all records unfinished. No further call may start in the partition.
    pub(crate) fn abandon(&mut self) {
        *self = Self { is_abandoned: true, ..Self::default() };
    }
}

fn is_continued_by(earlier: &Slice, later: &Slice) -> bool {
    earlier.shares_frame(later) && earlier.records.end == later.records.start && earlier.seek_epoch == later.seek_epoch
}
