//! Remembers the commits that the coordinator has refused. The application may never see those errors: automatic commits
//! have no caller, and a program can ignore the results of `commit_async`.

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::time::{Duration, Instant};

use crate::batch::{FencedOffset, FencedOffsets};
use crate::context::Context;
use crate::types::{TopicPartition, listed};

/// How long commits must have been refused before a warning is logged.
const WARN_AFTER: Duration = Duration::from_secs(10);

/// How many refusals that takes. Two could be isolated ones on a quiet topic.
const WARN_AT_COUNT: u32 = 3;

/// The highest refused offset of a partition.
pub(crate) struct Refusal {
    pub(crate) fenced: FencedOffset,
    pub(crate) reason: Arc<str>,
}

/// The refusals since a commit last succeeded.
struct Streak {
    since: Instant,
    count: u32,
}

#[derive(Default)]
pub(super) struct Refusals {
    partitions: BTreeMap<TopicPartition, Refusal>,
    streak: Option<Streak>,
}

impl Refusals {
    /// Notes a refused request, whether or not it is retried, and warns if the refusals have lasted.
    pub(super) fn record(&mut self, cx: &Context, offsets: &FencedOffsets, reason: &str) {
        self.forget_settled(cx);
        if self.partitions.is_empty() {
            self.streak = None;
        }

        let reason = Arc::<str>::from(reason);
        for (partition, &fenced) in offsets {
            let earlier = self.partitions.get(partition).map(|refusal| refusal.fenced);
            let fenced = earlier.map_or(fenced, |earlier| earlier.max(fenced));
            self.partitions.insert(partition.clone(), Refusal { fenced, reason: Arc::clone(&reason) });
        }

        let streak = self.streak.get_or_insert_with(|| Streak { since: Instant::now(), count: 0 });
        streak.count = streak.count.saturating_add(1);
        let lasted = streak.since.elapsed();
        if lasted >= WARN_AFTER && streak.count >= WARN_AT_COUNT {
            cx.health.warn_of_refused_commits(&listed(offsets.keys()), lasted, &reason);
        }
    }

    pub(super) fn on_accepted(&mut self) {
        self.streak = None;
    }

    /// Removes and returns the refused offsets that are still uncommitted.
    pub(super) fn take(&mut self, cx: &Context) -> BTreeMap<TopicPartition, Refusal> {
        self.forget_settled(cx);
        std::mem::take(&mut self.partitions)
    }

    /// Forgets the offsets that have been committed since, or that a seek back or a rebalance has made obsolete.
    fn forget_settled(&mut self, cx: &Context) {
        self.partitions.retain(|partition, Refusal { fenced, .. }| {
            let Some(state) = cx.delivery.assignment.get(partition) else { return false };
            let is_current = state.epoch == fenced.epoch && fenced.offset <= state.position;
            is_current && state.committed < Some(fenced.offset)
        });
    }
}
