//! Tracks graceful revocations. Each waits until the application has finished its partitions' records and their offsets
//! are committed, or until its deadline.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures_util::{FutureExt, future::BoxFuture};
use tokio::time::{Instant, timeout_at};

use crate::{context::Spawner, delivery::Delivery, types::TopicPartition};

/// The shares of a revocation's time after which it commits the finished records even if others are unfinished. A commit
/// at the deadline would be too late, and a brief stall of the process can delay the last one until then.
const COMMIT_SHARES: [f64; 2] = [0.5, 0.95];

/// An event of the revocation with this id.
#[derive(Clone, Copy)]
pub(crate) enum Response {
    /// Its partitions have no fetchers and no records in progress left, or its deadline has passed.
    Drained(u64),
    /// One of the [`COMMIT_SHARES`] of its time has passed.
    CommitDue(u64),
}

struct Revocation {
    partitions: BTreeSet<TopicPartition>,
    deadline: Instant,
    is_drained: bool,
}

pub(crate) struct Revocations {
    delivery: Arc<Delivery>,
    spawner: Spawner<Response>,
    pending: BTreeMap<u64, Revocation>,
    last_id: u64,
}

impl Revocations {
    pub(crate) fn new(delivery: Arc<Delivery>, spawner: Spawner<Response>) -> Self {
        Self { delivery, spawner, pending: BTreeMap::new(), last_id: 0 }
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
        let id = self.last_id;
        self.pending.insert(id, Revocation { partitions: partitions.clone(), deadline, is_drained: false });
        self.delivery.assignment.set_release_time(&partitions, deadline);

        for share in COMMIT_SHARES {
            let delay = deadline.duration_since(Instant::now()).mul_f64(share);
            self.spawner.after(delay, Response::CommitDue(id));
        }

        let delivery = Arc::clone(&self.delivery);
        let drained = async move {
            stopped.await;
            delivery.assignment.drained(&partitions).await;
        };
        self.spawner.spawn(timeout_at(deadline, drained).map(move |_| Response::Drained(id)));
    }

    /// Returns true if the revocation is still pending, in which case the caller should commit the processed offsets.
    pub(crate) fn on_response(&mut self, response: Response) -> bool {
        let (Response::Drained(id) | Response::CommitDue(id)) = response;
        let Some(revocation) = self.pending.get_mut(&id) else { return false };
        revocation.is_drained |= matches!(response, Response::Drained(_));
        true
    }

    /// Removes the next revocation that is complete or overdue, and returns its partitions.
    pub(crate) fn pop_finished(
        &mut self,
        now: Instant,
        is_committing: impl Fn(&TopicPartition) -> bool,
    ) -> Option<BTreeSet<TopicPartition>> {
        let mut finished = self.pending.extract_if(.., |_, Revocation { partitions, deadline, is_drained }| {
            let is_complete = *is_drained && !partitions.iter().any(&is_committing);
            is_complete || now >= *deadline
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
