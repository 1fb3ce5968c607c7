//! Keeps the callbacks of one topic's commits in the order of submission. Topics are independent, so that one stalled
//! coordinator does not delay the callbacks of the others.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cursus_bindings_common::client::{CommitTarget, PartitionRef};
use cursus_bindings_common::timeout::Deadline;
use cursus_consumer::{Consumer, Topic};
use tokio::sync::watch;

/// How long a ticket is still awaited after its commit's deadline, so that commits which time out together stay in order.
const DEADLINE_GRACE: Duration = Duration::from_millis(100);

/// For each topic, the ticket of its latest commit that has a callback. The channel closes when that ticket ends.
#[derive(Default)]
pub(super) struct CommitOrder(BTreeMap<Topic, watch::Receiver<()>>);

/// A commit's place in the order. Dropping it lets the next commits of its topics proceed.
pub(super) struct Ticket {
    earlier: Vec<watch::Receiver<()>>,
    _open: watch::Sender<()>,
}

impl CommitOrder {
    /// Places a commit after all earlier ones that share a topic with it.
    pub(super) fn next_ticket(&mut self, topics: BTreeSet<Topic>) -> Ticket {
        self.0.retain(|_, ticket| ticket.has_changed().is_ok());

        let (open, ticket) = watch::channel(());
        let mut earlier = Vec::new();
        for topic in topics {
            if let Some(previous) = self.0.insert(topic, ticket.clone()) {
                earlier.push(previous);
            }
        }
        Ticket { earlier, _open: open }
    }
}

impl Ticket {
    /// Like [`wait`](Self::wait), but gives up just after the deadline. In an outage, an earlier commit without a timeout
    /// would otherwise hold back the report of a later one's timeout.
    pub(super) async fn wait_until(&mut self, deadline: Deadline) {
        match deadline.remaining() {
            Some(remaining) => _ = tokio::time::timeout(remaining.saturating_add(DEADLINE_GRACE), self.wait()).await,
            None => self.wait().await,
        }
    }

    /// Waits until the earlier turns have ended.
    pub(super) async fn wait(&mut self) {
        for ticket in &mut self.earlier {
            // Nothing is ever sent, so this returns when the channel closes.
            let _ = ticket.changed().await;
        }
    }
}

/// Returns the topics by which a commit is ordered. One that names no topic, such as that of an empty poll, counts as
/// a commit of the whole subscription.
pub(crate) fn topics_of(target: &CommitTarget<'_>, consumer: &Consumer) -> BTreeSet<Topic> {
    let mut topics = BTreeSet::new();
    match target {
        CommitTarget::All => {}
        CommitTarget::Batch(batch) => topics.extend(batch.partitions().into_iter().map(|partition| partition.topic)),
        CommitTarget::Record(record) => topics.extend([record.partition().topic.clone()]),
        CommitTarget::Offsets(entries) => {
            for (partition, _) in entries {
                if let PartitionRef::Full(partition) = partition {
                    topics.insert(partition.topic.clone());
                }
            }
        }
    }
    if topics.is_empty() {
        topics.extend(consumer.topics());
    }
    topics
}
