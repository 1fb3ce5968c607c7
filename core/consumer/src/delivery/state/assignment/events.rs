//! The assignment changes that the application has not seen yet: errors for the next poll, and events for callbacks.

use std::collections::{BTreeSet, VecDeque};

use tokio::time::{Duration, Instant};

use crate::error::Error;
use crate::types::{Rebalance, TopicPartition};

/// The event for a rebalance callback that is about to run.
#[derive(Clone)]
pub(crate) struct CallbackEvent {
    pub(crate) rebalance: Rebalance,
    /// The revoked partitions were removed without a chance to commit.
    pub(crate) is_lost: bool,
}

/// The rebalance callback that has begun and not returned.
pub(crate) struct RunningCallback {
    pub(crate) event: CallbackEvent,
    pub(crate) since: Instant,
    /// A warning has said that it takes too long.
    pub(crate) is_reported: bool,
    /// It is an assignment callback that has failed, and so must be repeated.
    must_repeat: bool,
}

/// The failures in a row of assignment callbacks that a run has waited out.
#[derive(Clone, Copy)]
pub(crate) struct CallbackOutage {
    pub(crate) since: Instant,
    pub(crate) failures: u32,
}

#[derive(Default)]
pub(crate) struct PendingEvents {
    /// The partitions whose assignment has ended, to be named in the next rebalancing error.
    stale: BTreeSet<TopicPartition>,
    is_urgent: bool,
    /// The error for an exceeded `max_poll_interval_ms`, which the next poll returns.
    timeout: Option<Error>,
    /// The assignments and revocations that wait for their callbacks. No record is delivered until the callbacks have
    /// been given all of them.
    rebalances: VecDeque<Rebalance>,
    /// The assignment whose callback has failed. It follows all other events, so that it cannot hold up a revocation.
    failed: Option<Rebalance>,
    /// That callback may start again. A new poll or run allows that, because the one that has failed must end first.
    may_repeat: bool,
    pub(crate) outage: Option<CallbackOutage>,
    /// The partitions that were removed before their revocation callback started. That callback reports them as lost.
    lost: BTreeSet<TopicPartition>,
    has_callbacks: bool,
    has_assignment_callback: bool,
    has_had_assignment: bool,
    running: Option<RunningCallback>,
    /// The partitions of the assignment callback that is running.
    assigning: BTreeSet<TopicPartition>,
    /// The error of a callback is about to end the run, whose handlers must take no further partitions meanwhile.
    pub(crate) is_ending_run: bool,
    /// An error has become urgent, so a waiting poll must return it, or has been taken, so an assignment callback may start.
    pub(in crate::delivery::state) wakes_waiters: bool,
}

impl PendingEvents {
    pub(crate) fn stale(&self) -> &BTreeSet<TopicPartition> {
        &self.stale
    }

    pub(crate) fn add_stale(&mut self, partition: &TopicPartition) {
        self.stale.insert(partition.clone());
    }

    pub(crate) fn take_stale(&mut self) -> BTreeSet<TopicPartition> {
        self.is_urgent = false;
        self.wakes_waiters |= !self.stale.is_empty();
        std::mem::take(&mut self.stale)
    }

    /// Makes the next poll return the pending rebalancing error without waiting for other revocations. Call it when a
    /// commit or seek fails with an error that tells the application to poll.
    pub(crate) fn mark_urgent(&mut self) {
        self.is_urgent = !self.stale.is_empty();
        self.wakes_waiters = true;
    }

    pub(in crate::delivery::state) fn is_urgent(&self) -> bool {
        self.is_urgent
    }

    /// Replaces the pending rebalancing and poll-timeout errors with one poll-timeout error that names all their
    /// partitions.
    pub(crate) fn set_timeout(&mut self, error: impl FnOnce(Vec<TopicPartition>) -> Error) {
        let mut stale = self.take_stale();
        stale.extend(self.timeout.iter().flat_map(Error::stale).cloned());
        self.timeout = Some(error(stale.into_iter().collect()));
    }

    pub(crate) fn has_timeout(&self) -> bool {
        self.timeout.is_some()
    }

    pub(crate) fn take_timeout(&mut self) -> Option<Error> {
        self.wakes_waiters |= self.timeout.is_some();
        self.timeout.take()
    }

    pub(crate) fn enable_callbacks(&mut self) {
        self.has_callbacks = true;
    }

    /// Returns true if this is the first assignment callback, and an assignment has preceded it.
    pub(crate) fn enable_assignment_callback(&mut self) -> bool {
        self.enable_callbacks();
        let is_first = !self.has_assignment_callback;
        self.has_assignment_callback = true;
        is_first && self.has_had_assignment
    }

    pub(crate) fn has_assignment_callback(&self) -> bool {
        self.has_assignment_callback
    }

    /// The partitions whose assignment callback is queued.
    pub(crate) fn queued_assignments(&self) -> BTreeSet<&TopicPartition> {
        let assignments = self.rebalances.iter().filter_map(|event| match event {
            Rebalance::Assigned(partitions) => Some(partitions),
            Rebalance::Revoked(_) => None,
        });
        assignments.flatten().collect()
    }

    pub(crate) fn are_enabled(&self) -> bool {
        self.has_callbacks
    }

    /// Whether a callback is queued or running.
    pub(crate) fn has_callback(&self) -> bool {
        self.is_in_callback() || self.peek().is_some()
    }

    pub(crate) fn peek(&self) -> Option<&Rebalance> {
        self.rebalances.front().or(self.failed.as_ref())
    }

    /// Whether the next event is a failed assignment whose callback may not start again yet.
    pub(in crate::delivery::state) fn is_next_delayed(&self) -> bool {
        self.rebalances.is_empty() && !self.may_repeat
    }

    /// Notes that the running callback has failed. Returns true if it is an assignment callback, which is then repeated
    /// after [`allow_repeat`](Self::allow_repeat).
    pub(crate) fn set_failed(&mut self) -> bool {
        let Some(callback) = &mut self.running else { return false };
        callback.must_repeat = matches!(callback.event.rebalance, Rebalance::Assigned(_));
        self.may_repeat &= !callback.must_repeat;
        callback.must_repeat
    }

    pub(crate) fn allow_repeat(&mut self) {
        self.wakes_waiters |= self.failed.is_some() && !self.may_repeat;
        self.may_repeat = true;
    }

    /// Keeps the partitions of a failed assignment callback for another call, except those that were revoked meanwhile.
    fn keep_failed(&mut self) {
        let mut partitions = Vec::from_iter(self.assigning.iter().filter(|it| !self.is_callback_outdated(it)).cloned());
        if let Some(Rebalance::Assigned(earlier)) = self.failed.take() {
            partitions.extend(earlier);
        }
        self.failed = (!partitions.is_empty()).then_some(Rebalance::Assigned(partitions));
    }

    fn forget_failed(&mut self, revoked: &[TopicPartition]) {
        let Some(Rebalance::Assigned(partitions)) = &mut self.failed else { return };
        let revoked = BTreeSet::from_iter(revoked);
        partitions.retain(|partition| !revoked.contains(partition));
        if partitions.is_empty() {
            self.failed = None;
        }
    }

    /// Marks these partitions as lost (removed without a chance to commit) if their revocation callback is still
    /// queued.
    pub(crate) fn mark_lost(&mut self, is_lost: impl Fn(&TopicPartition) -> bool) {
        for event in &self.rebalances {
            if let Rebalance::Revoked(partitions) = event {
                self.lost.extend(partitions.iter().filter(|partition| is_lost(partition)).cloned());
            }
        }
    }

    /// Dequeues the next event for a callback.
    pub(crate) fn begin_callback(&mut self) -> Option<CallbackEvent> {
        let event = self.next_event()?;
        let since = Instant::now();
        self.running = Some(RunningCallback { event: event.clone(), since, is_reported: false, must_repeat: false });
        Some(event)
    }

    /// A revocation with both lost and gracefully revoked partitions is split into two events, the lost ones first.
    fn next_event(&mut self) -> Option<CallbackEvent> {
        let event = self.rebalances.pop_front().or_else(|| self.failed.take())?;
        let partitions = match event {
            Rebalance::Revoked(partitions) => partitions,
            Rebalance::Assigned(ref partitions) => {
                self.assigning = partitions.iter().cloned().collect();
                return Some(CallbackEvent { rebalance: event, is_lost: false });
            }
        };

        let (lost, revoked): (Vec<_>, Vec<_>) = partitions.into_iter().partition(|name| self.lost.contains(name));
        if lost.is_empty() {
            return Some(CallbackEvent { rebalance: Rebalance::Revoked(revoked), is_lost: false });
        }
        if !revoked.is_empty() {
            self.rebalances.push_front(Rebalance::Revoked(revoked));
        }
        Some(CallbackEvent { rebalance: Rebalance::Revoked(lost), is_lost: true })
    }

    /// Returns the partitions whose assignment callback has succeeded, and could still seek in them.
    pub(crate) fn end_callback(&mut self, unhandled: Option<Rebalance>) -> BTreeSet<TopicPartition> {
        let mut assigned = BTreeSet::new();
        let must_repeat = self.running.take().is_some_and(|callback| callback.must_repeat);
        if must_repeat {
            self.keep_failed();
        } else if unhandled.is_none() && !self.assigning.is_empty() {
            self.outage = None;
            assigned = self.assigning.clone();
            for event in &self.rebalances {
                if let Rebalance::Revoked(revoked) = event {
                    for partition in revoked {
                        assigned.remove(partition);
                    }
                }
            }
        }
        self.assigning.clear();
        if let Some(event) = unhandled {
            self.rebalances.push_front(event);
        }

        // Keep only the marks of partitions whose revocation callback is still queued.
        let lost = std::mem::take(&mut self.lost);
        self.mark_lost(|partition| lost.contains(partition));
        assigned
    }

    pub(crate) fn is_in_callback(&self) -> bool {
        self.running.is_some()
    }

    /// The running callback, if it has taken at least `limit`.
    pub(crate) fn overdue_callback(&mut self, limit: Duration) -> Option<&mut RunningCallback> {
        self.running.as_mut().filter(|callback| callback.since.elapsed() >= limit)
    }

    /// Whether the running callback is for an assignment of this partition that has ended meanwhile.
    pub(crate) fn is_callback_outdated(&self, partition: &TopicPartition) -> bool {
        let revokes = |event: &Rebalance| matches!(event, Rebalance::Revoked(revoked) if revoked.contains(partition));
        self.assigning.contains(partition) && self.rebalances.iter().any(revokes)
    }

    /// Queues an event if rebalance callbacks are enabled. If the last queued event is of the same kind, the two are
    /// merged.
    pub(crate) fn push(&mut self, rebalance: Rebalance) {
        self.has_had_assignment |= matches!(rebalance, Rebalance::Assigned(_));
        if !self.has_callbacks {
            return;
        }
        if let Rebalance::Revoked(revoked) = &rebalance {
            self.forget_failed(revoked);
        }
        match (self.rebalances.back_mut(), rebalance) {
            (Some(Rebalance::Revoked(queued)), Rebalance::Revoked(more))
            | (Some(Rebalance::Assigned(queued)), Rebalance::Assigned(more)) => queued.extend(more),
            (_, rebalance) => self.rebalances.push_back(rebalance),
        }
    }

    /// Whether a revocation callback for any of these partitions is queued or may be running.
    pub(crate) fn has_revocation(&self, revoked: &BTreeSet<TopicPartition>) -> bool {
        let overlaps = |rebalance: &Rebalance| match rebalance {
            Rebalance::Revoked(partitions) => partitions.iter().any(|partition| revoked.contains(partition)),
            Rebalance::Assigned(_) => false,
        };
        !revoked.is_empty() && (self.is_in_callback() || self.rebalances.iter().any(overlaps))
    }

    /// Drops the queued assignment events, and removes their partitions from later revocation events, because no
    /// callback has seen those partitions assigned.
    pub(crate) fn drop_unseen_assignments(&mut self) {
        self.failed = None;
        let mut unseen = BTreeSet::new();
        self.rebalances.retain_mut(|rebalance| match rebalance {
            Rebalance::Assigned(partitions) => {
                unseen.extend(partitions.drain(..));
                false
            }
            Rebalance::Revoked(partitions) => {
                partitions.retain(|partition| !unseen.remove(partition));
                !partitions.is_empty()
            }
        });
    }
}
