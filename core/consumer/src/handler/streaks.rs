//! Counts each partition's consecutive failures, to tell a broken handler from scattered bad records.
//!
//! Concurrent calls do not end in offset order. Bad records bunch up if they wait for retries or fail faster than good
//! ones succeed, so a failure counts only if nothing suggests that good records lie between it and the previous one.

use std::collections::BTreeMap;

use super::item::{Action, Item};
use super::slots::Slots;
use crate::types::TopicPartition;

/// The failures in a partition since its handler last succeeded.
#[derive(Default)]
struct Streak {
    /// Changes with every success.
    id: u32,
    count: u32,
    /// The offset of the item that last failed its final attempt.
    last_failure: Option<u64>,
    highest_success: Option<u64>,
}

/// Has entries only for the partitions in which a call has failed.
#[derive(Default)]
pub(super) struct Streaks(BTreeMap<TopicPartition, Streak>);

impl Streaks {
    pub(super) fn on_success(&mut self, item: &Item) {
        if let Some(streak) = self.0.get_mut(item.partition()) {
            streak.id = streak.id.wrapping_add(1);
            streak.count = 0;
            streak.highest_success = streak.highest_success.max(Some(item.offset()));
        }
    }

    /// Records a failed attempt. An item belongs to the streak in which it first failed.
    pub(super) fn on_failure(&mut self, item: &mut Item) {
        let streak = self.0.entry(item.partition().clone()).or_default();
        item.streak.get_or_insert(streak.id);
    }

    /// Records that an item has failed its last attempt. Returns the number of consecutive failures before it.
    pub(super) fn on_final_failure(&mut self, item: &Item, running: &Slots) -> u32 {
        let Some(streak) = self.0.get_mut(item.partition()) else { return 0 };
        let offset = item.offset();
        let was_overtaken = item.streak != Some(streak.id) && streak.highest_success > Some(offset);
        let previous = streak.last_failure.replace(offset).unwrap_or(offset);
        let between = previous.min(offset)..previous.max(offset);
        let may_succeed_between = running.iter().map(|slot| &slot.item).any(|other| {
            let has_not_failed = other.action == Action::Handle && other.attempt == 1;
            has_not_failed && other.partition() == item.partition() && between.contains(&other.offset())
        });
        let before = streak.count;
        if !was_overtaken && !may_succeed_between {
            streak.count = before.saturating_add(1);
        }
        before
    }
}
