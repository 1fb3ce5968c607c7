//! Tracks graceful revocations. Each waits until the application has finished its partitions' records and their offsets
//! are committed, or until its deadline.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures_util::{FutureExt, future::BoxFuture};
use tokio::time::{Instant, timeout_at};

use crate::{context::Scheduler, delivery::Delivery, types::TopicPartition};

/// Signals that the partitions of the revocation with this id have no fetchers and no records in progress left, or that
/// its deadline has passed.
pub(crate) struct Drained(u64);

struct Revocation {
    partitions: BTreeSet<TopicPartition>,
    deadline: Instant,
    is_drained: bool,
}

pub(crate) struct Revocations {
    delivery: Arc<Delivery>,
    scheduler: Scheduler<Drained>,
    pending: BTreeMap<u64, Revocation>,
    last_id: u64,
}

impl Revocations {
    pub(crate) fn new(delivery: Arc<Delivery>, scheduler: Scheduler<Drained>) -> Self {
        Self { delivery, scheduler, pending: BTreeMap::new(), last_id: 0 }
    }

    /// Starts a revocation. Delivery of the partitions must already have stopped. `stopped` completes when their
    /// fetchers have exited.
    pub(crate) fn begin(
        &mut self,
        partitions: BTreeSet<TopicPartition>,
        deadline: Instant,
        stopped: BoxFuture<'static, ()>,
    ) {
        self.last_id += 1;
        let (id, delivery) = (self.last_id, Arc::clone(&self.delivery));
        self.pending.insert(id, Revocation { partitions: partitions.clone(), deadline, is_drained: false });
        let drained = async move {
            stopped.await;
            delivery.assignment.drained(&partitions).await;
        };
        self.scheduler.spawn(timeout_at(deadline, drained).map(move |_| Drained(id)));
    }

    /// Notes that the application has finished the records of a revocation's partitions, or that its deadline has
    /// passed. Returns true if the revocation is still pending, in which case the caller should commit the processed
    /// offsets.
    pub(crate) fn on_drained(&mut self, Drained(id): Drained) -> bool {
        self.pending.get_mut(&id).map(|revocation| revocation.is_drained = true).is_some()
    }

    /// Removes the next revocation that is complete or overdue, and returns its partitions.
    pub(crate) fn pop_finished(
        &mut self,
        now: Instant,
        is_committing: impl Fn(&TopicPartition) -> bool,
    ) -> Option<BTreeSet<TopicPartition>> {
        let mut finished = self.pending.extract_if(.., |_, Revocation { partitions, deadline, is_drained }| {
            *is_drained && !partitions.iter().any(&is_committing) || now >= *deadline
        });
        finished.next().map(|(_, revocation)| revocation.partitions)
    }

    /// Returns the earliest deadline of the pending revocations, or `None` if there are none.
    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        self.pending.values().map(|revocation| revocation.deadline).min()
    }

    pub(crate) fn clear(&mut self) {
        self.pending.clear();
    }
}
