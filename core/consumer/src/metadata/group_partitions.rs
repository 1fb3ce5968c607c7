//! Asks the coordinator how many of a topic's partitions a group assigns.

use std::collections::BTreeMap;
use std::sync::Arc;

use cursus_nonpoison::Mutex;
use cursus_wire::{Topic, reply::GroupStatus};
use futures_util::future::{BoxFuture, FutureExt, Shared, WeakShared};

use crate::transport::Coordinator;

type Request = BoxFuture<'static, Option<Arc<Description>>>;

/// How many partitions of one topic a group assigns, and how many members it has in which generation.
#[derive(Clone, Copy)]
pub(crate) struct GroupSize {
    pub(crate) partitions: usize,
    pub(crate) members: usize,
    pub(crate) generation: u64,
}

/// The topics of a multi-topic group share this and its request in flight, because each description lists them all.
pub(crate) struct GroupPartitions {
    coordinator: Arc<Coordinator>,
    in_flight: Mutex<Option<WeakShared<Request>>>,
}

impl GroupPartitions {
    pub(crate) fn new(coordinator: Arc<Coordinator>) -> Self {
        Self { coordinator, in_flight: Mutex::default() }
    }

    /// Returns `None` if the request fails, or the group's assignments are incomplete.
    pub(super) async fn size(&self, topic: &Topic) -> Option<GroupSize> {
        let description = self.request().await?;
        let partitions = match &description.counts {
            Counts::OnlyTopic(count) => *count,
            Counts::ByTopic(counts) => counts.get(topic.as_str()).copied().unwrap_or(0),
        };
        Some(GroupSize { partitions, members: description.members, generation: description.generation })
    }

    fn request(&self) -> Shared<Request> {
        let mut in_flight = self.in_flight.lock();
        if let Some(request) = in_flight.as_ref().and_then(WeakShared::upgrade) {
            return request;
        }

        let coordinator = Arc::clone(&self.coordinator);
        let request = async move {
            let status = coordinator.status().await.ok()?;
            let members = status.members.len();
            let generation = status.generation;
            Some(Arc::new(Description { counts: Counts::new(status)?, members, generation }))
        };
        let request = request.boxed().shared();
        *in_flight = request.downgrade();
        request
    }
}

struct Description {
    counts: Counts,
    members: usize,
    generation: u64,
}

enum Counts {
    OnlyTopic(usize),
    ByTopic(BTreeMap<String, usize>),
}

impl Counts {
    /// A multi-topic group shows its counts only in its members' assignments, once they are complete.
    fn new(status: GroupStatus) -> Option<Self> {
        if status.topics.is_empty() && status.topic_pattern.is_empty() {
            return Some(Self::OnlyTopic(status.partition_count));
        }

        let mut counts = BTreeMap::new();
        for (topic, _) in status.topic_assignments.into_values().flatten() {
            *counts.entry(topic).or_default() += 1;
        }
        let is_complete = counts.values().sum::<usize>() >= status.partition_count;
        is_complete.then_some(Self::ByTopic(counts))
    }
}
