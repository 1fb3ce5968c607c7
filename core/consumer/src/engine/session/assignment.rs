//! Assignments: how one ends and the next one begins, and what passes from one to the other.

use std::collections::BTreeMap;
use std::time::Duration;

use cursus_wire::{Group, Topic};
use futures_util::future::join_all;

use crate::engine::Outcome;
use crate::engine::starts::{Preparation, Starts};
use crate::error::{Error, ErrorKind};
use crate::health::Part;
use crate::membership::{Event, Failure};
use crate::settings::Reset;
use crate::shared::Shared;
use crate::types::{State, TopicPartition, listed};

use super::Session;

/// What of offsets passes from one assignment to the next. Fences and positions don't: they end with theirs.
#[derive(Default)]
pub(crate) struct Handover {
    /// What was proven processed under fences that ended: committed under the next generation.
    carried: BTreeMap<TopicPartition, u64>,
    /// The group no longer exists, so the offsets of the assignment that is ending must not be carried either.
    is_group_gone: bool,
    /// Processed offsets to commit before the member leaves after a poll timeout.
    pub(super) parting: BTreeMap<TopicPartition, u64>,
    /// What this consumer knows to be committed, over assignments: a follower's answer may be older.
    known: BTreeMap<TopicPartition, u64>,
    /// Where to begin on the partitions that the application assigned itself.
    chosen: BTreeMap<u32, u64>,
    /// Where to read on, for the assignment that is about to be installed.
    prepared: Starts,
    /// An assignment has begun or ended, whole or in part.
    pub(super) has_changed: bool,
}

impl Handover {
    /// Whether something waits to be committed under the next generation.
    pub(super) fn is_carrying(&self) -> bool {
        !self.carried.is_empty()
    }

    pub(super) fn carry(&mut self, processed: BTreeMap<TopicPartition, u64>) {
        self.carried.extend(processed);
    }

    /// This is all that was processed of a partition.
    pub(super) fn carry_only(&mut self, partition: TopicPartition, processed: Option<u64>) {
        match processed {
            Some(offset) => self.carried.insert(partition, offset),
            None => self.carried.remove(&partition),
        };
    }

    fn choose(&mut self, chosen: BTreeMap<TopicPartition, Option<u64>>) {
        self.chosen = chosen.into_iter().filter_map(|(p, offset)| Some((p.partition, offset?))).collect();
    }

    /// Takes where to read on. What was carried is committed by then, or never will be: gives what others have to do again.
    pub(super) fn set_prepared(&mut self, starts: Starts) -> BTreeMap<TopicPartition, u64> {
        let mut carried = self.take_carried();
        carried.retain(|partition, _| !starts.contains_key(partition));
        self.prepared = starts;
        carried
    }

    /// Takes what was never committed.
    pub(super) fn take_carried(&mut self) -> BTreeMap<TopicPartition, u64> {
        let known = &self.known;
        let mut carried = std::mem::take(&mut self.carried);
        carried.retain(|partition, offset| known.get(partition).is_none_or(|known| known < offset));
        carried
    }

    /// Gives where to read on. What is committed there is known from now on.
    fn take_prepared(&mut self) -> Starts {
        let starts = std::mem::take(&mut self.prepared);
        for (partition, start) in &starts {
            match start.committed {
                Some(committed) => self.known.insert(partition.clone(), committed),
                None => self.known.remove(partition),
            };
        }
        starts
    }

    /// The broker has taken a commit, or has told what is committed. It never falls.
    pub(super) fn note_committed(&mut self, partition: &TopicPartition, offset: u64) {
        let known = self.known.entry(partition.clone()).or_insert(offset);
        *known = (*known).max(offset);
    }

    /// The group is gone, and what it had committed.
    pub(super) fn forget(&mut self) {
        self.known.clear();
        self.carried.clear();
        self.is_group_gone = true;
    }

    /// The membership has ended. Discards its offsets if the next one may be in a new group, whose log they would skip.
    pub(super) fn end_membership(&mut self, may_be_recreated: bool) {
        if self.is_group_gone || may_be_recreated {
            self.forget();
            self.is_group_gone = false;
        }
    }
}

impl Session {
    /// Nothing of the old assignment is delivered or committed any more; what runs for it ends.
    pub(super) fn fences_ended(&mut self) {
        self.handover.has_changed = true;
        self.set_commits_aside();
        let old = self.stop_reading();
        self.run(async move {
            for reader in old {
                // It was cancelled; whether it ended by that or by itself is all the same.
                let _ = reader.await;
            }
            Outcome::Stopped
        });
    }

    /// Leaves the group where nobody has polled for too long. Returns how long that can't happen again.
    pub(crate) fn check_activity(&mut self) -> Duration {
        let limit = self.common.shared.settings.max_poll_interval();
        match self.common.shared.delivery.silent_for() {
            Some(silent) if silent >= limit => {
                if self.machine.is_joining() {
                    self.feed(Event::Overdue);
                }
                limit
            }
            Some(silent) => limit - silent,
            None => limit,
        }
    }

    /// Where an assignment has begun or ended since this was asked last: about how many members there are.
    pub(crate) fn take_rebalanced(&mut self) -> Option<u32> {
        std::mem::take(&mut self.handover.has_changed).then(|| self.members())
    }

    /// About how many members there are, judged by this one's share of the partitions.
    pub(super) fn members(&self) -> u32 {
        let share = self.common.shared.delivery.partitions_of(&self.topic).len().max(1);
        u32::try_from(self.leaders.count().div_ceil(share)).unwrap_or(u32::MAX)
    }

    /// Nobody polls: others had better read what this member doesn't.
    pub(super) fn expel(&mut self) {
        self.handover.parting = expel(&self.common.shared, &self.group, Some(&self.topic));
        self.fences_ended();
    }

    /// Finds out where to read on.
    pub(super) fn prepare(&mut self, ticket: u64, partitions: Vec<u32>) {
        let Some(policy) = self.policy() else { return };
        let preparation = Preparation {
            policy,
            partitions,
            carried: self.handover.carried.clone(),
            known: self.handover.known.clone(),
            chosen: self.handover.chosen.clone(),
        };
        self.run(async move { Outcome::Prepared { ticket, result: preparation.run().await } });
    }

    /// Gives what was prepared to the delivery, under new fences, and reads it.
    pub(super) fn install(&mut self) {
        let starts = self.handover.take_prepared();
        let is_whole = self.machine.is_joining();
        if starts.is_empty() && is_whole {
            tracing::info!(target: "cursus_consumer::group", group = %self.group, "nothing is assigned: there are more members than partitions, and this one waits to take over");
        }
        let more = self.machine.is_sharing();
        self.common.shared.delivery.install(&self.topic, &starts, self.metadata(), more);
        self.share.installing.clear();
        self.share.moved = true;
        self.handover.has_changed = true;
        if self.common.shared.delivery.state() == State::Closing {
            // A subscription group's partitions are still there, and their readers have ended for good.
            return;
        }
        self.begin_reading();
        self.watch();
    }

    /// Looks up again what is committed, after a membership was resumed. Positions stay where they are.
    pub(super) fn refresh_committed(&mut self) {
        let Some(offsets) = self.policy().and_then(|policy| policy.offsets) else { return };
        let owned: Vec<_> = self
            .common
            .shared
            .delivery
            .partitions_of(&self.topic)
            .into_iter()
            .map(|(name, owned)| (name, owned.fence))
            .collect();
        self.run(async move {
            let offsets = &offsets;
            let fetched = join_all(owned.into_iter().map(|(partition, fence)| async move {
                Some((offsets.fetch(partition.partition).await.ok()??, partition, fence))
            }));
            // One that failed stays as it was known; the membership notices a lost coordinator by itself.
            let known = fetched.await.into_iter().flatten();
            Outcome::Refreshed(known.map(|(offset, partition, fence)| (partition, (fence, offset))).collect())
        });
    }

    /// Discards every offset, because the brokers now speak another wire version and so have other data.
    pub(crate) fn on_cluster_replaced(&mut self) {
        self.leaders.forget_epochs();
        if self.machine.is_alone() {
            return self.restart_manual_assignment("the cluster was replaced");
        }
        if let Some((member, generation)) = self.machine.identity() {
            self.feed(Event::Fenced { member: member.clone(), generation, failure: Failure::UnknownMember });
        }
        self.handover.end_membership(true);
    }

    /// Reads manually assigned partitions from the beginning after their offsets restarted at 0. Every record there is
    /// newer than the assignment, so `latest` must not skip it either.
    pub(super) fn restart_manual_assignment(&mut self, cause: &str) {
        let shared = std::sync::Arc::clone(&self.common.shared);
        for (partition, owned) in shared.delivery.partitions_of(&self.topic) {
            let position = owned.position;
            if owned.fetched > 0 && shared.settings.reset() == Reset::Error {
                let policy = shared.settings.spelled("auto_offset_reset");
                let message = format!(
                    "{cause}, so offset {position} of {partition} is gone, and {policy} is error: assign it from offset 0"
                );
                return self.fail(Error::new(ErrorKind::OffsetGap, message));
            }
            tracing::warn!(target: "cursus_consumer::reading", %partition, position, "{cause}; reading from offset 0");
            shared.delivery.reset_position(&partition, owned.fence, owned.turn, 0);
            self.read_anew(&partition, owned.fence);
        }
    }

    /// Reads these partitions, without a group, from where the application chose or the reset policy says.
    pub(crate) fn assign(&mut self, chosen: BTreeMap<TopicPartition, Option<u64>>) {
        let partitions = chosen.keys().map(|partition| partition.partition).collect();
        self.handover.choose(chosen);
        self.feed(Event::Assigned(partitions));
    }
}

/// Ends the assignment of a topic, or all, of a member that leaves its group because nobody polls. Returns what it has still to commit.
pub(crate) fn expel(shared: &Shared, group: &Group, topic: Option<&Topic>) -> BTreeMap<TopicPartition, u64> {
    let settings = &shared.settings;
    let limit = format!("{}={}", settings.spelled("max_poll_interval_ms"), settings.max_poll_interval_ms());
    let fewer = settings.spelled("max_poll_records");
    tracing::warn!(target: "cursus_consumer::group", %group, limit, "nobody polled for longer: leaving the group");
    let processed = shared.delivery.expel(topic, |stale| {
        let message = format!(
            "nobody polled for more than {limit}, so this member left group {:?}: what it held of {} \
             can't be committed any more. Poll to join again; poll more often, take fewer records \
             ({fewer}), or raise the limit",
            group.as_str(),
            listed(&stale)
        );
        Error::overdue(message, stale)
    });
    shared.health.facts().rebalances += 1;
    // It stays in the statistics until somebody polls.
    let why = format!("nobody polled for more than {limit}, so this member left its group");
    shared.health.trouble(Part::Membership(group.clone()), &why);
    processed
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_processed_is_handed_over_until_it_is_committed() {
        let [a, b, c] = [0, 1, 2].map(|number| TopicPartition::new(Topic::new("t").unwrap(), number));
        let mut handover = Handover::default();
        handover.carry([(&a, 5), (&b, 5), (&c, 5)].map(|(name, offset)| (name.clone(), offset)).into());
        handover.carry_only(b, None);
        handover.carry_only(c.clone(), Some(7));
        handover.note_committed(&a, 5);
        handover.note_committed(&a, 3);
        handover.note_committed(&c, 6);
        assert!(handover.is_carrying());
        assert_eq!(handover.take_carried(), [(c.clone(), 7)].into());
        assert!(!handover.is_carrying());
        handover.carry([(a.clone(), 4), (c, 8)].into());
        handover.forget();
        assert!(!handover.is_carrying(), "the group is gone");
        handover.carry([(a.clone(), 4)].into());
        assert_eq!(handover.take_carried(), [(a, 4)].into(), "and with it what it had committed");
    }
}
