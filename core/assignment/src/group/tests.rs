use std::collections::BTreeSet;
use std::sync::Arc;

use super::{Group, GroupSettings, Heartbeat, Refusal};
use crate::current::{Epoch, MemberState};
use crate::pattern::Pattern;
use crate::subscription::Subscription;
use crate::topics::{Partition, TopicId, Topics};

const ORDERS: TopicId = TopicId(1);
const CLICKS: TopicId = TopicId(2);

fn topics() -> Topics {
    let mut topics = Topics::default();
    topics.insert(ORDERS, "orders", 2);
    topics.insert(CLICKS, "clicks", 2);
    topics
}

/// A group, with helpers to send it heartbeats.
struct Fixture {
    group: Group,
    sequence: u64,
}

impl Fixture {
    fn new() -> Self {
        Self { group: Group::new(GroupSettings::default(), Arc::new(topics())), sequence: 0 }
    }

    /// Sends a heartbeat, and returns the member's epoch and assignment.
    fn beat(
        &mut self,
        member: &str,
        epoch: Epoch,
        subscription: &Subscription,
        owned: &[(TopicId, u32)],
    ) -> Result<(Epoch, Vec<(TopicId, u32)>), Refusal> {
        self.sequence += 1;
        let owned = owned.iter().map(|(topic, number)| Partition { topic: *topic, number: *number }).collect();
        let (sequence, subscription) = (self.sequence, subscription.clone());
        let member = self.group.heartbeat(member, Heartbeat { epoch, sequence, subscription, owned: Some(owned) })?;
        let assigned = member.current().assigned.keys().map(|partition| (partition.topic, partition.number));
        Ok((member.current().epoch, assigned.collect()))
    }

    /// Joins member `a`, and returns its epoch and assignment once the target is computed.
    fn joined(&mut self, subscription: &Subscription) -> (Epoch, Vec<(TopicId, u32)>) {
        self.beat("a", 0, subscription, &[]).expect("it joins");
        self.settle();
        self.beat("a", 1, subscription, &[]).expect("it is a member")
    }

    fn settle(&mut self) {
        while let Some(task) = self.group.resolution_due() {
            self.group.resolved(task.compute());
        }
        while let Some(task) = self.group.assignment_due() {
            self.group.assigned(task.compute());
        }
    }
}

#[test]
fn new_member_gets_its_assignment_on_the_next_heartbeat() {
    let (mut fixture, both) = (Fixture::new(), Subscription::to(["orders", "clicks"]));
    assert_eq!(fixture.beat("a", 0, &both, &[]), Ok((1, vec![])), "no target was made yet");
    fixture.settle();
    let all = vec![(ORDERS, 0), (ORDERS, 1), (CLICKS, 0), (CLICKS, 1)];
    assert_eq!(fixture.beat("a", 1, &both, &[]), Ok((2, all)));
}

#[test]
fn unsubscribed_topic_is_revoked_before_the_target_changes() {
    let (mut fixture, both) = (Fixture::new(), Subscription::to(["orders", "clicks"]));
    let (epoch, all) = fixture.joined(&both);
    let answer = fixture.beat("a", epoch, &Subscription::to(["orders"]), &all);
    assert_eq!(answer, Ok((epoch, vec![(ORDERS, 0), (ORDERS, 1)])));
    let member = &fixture.group.members()["a"];
    assert_eq!(member.current().state, MemberState::UnrevokedPartitions);
    assert_eq!(member.revocations(), 1, "a revocation must have started");
}

#[test]
fn a_pattern_raises_the_epoch_once_it_is_resolved() {
    let (mut fixture, names) = (Fixture::new(), Subscription::to(["orders"]));
    let (epoch, owned) = fixture.joined(&names);
    let pattern = Subscription::matching(Pattern::new("cl.*").expect("a pattern"));
    assert_eq!(
        fixture.beat("a", epoch, &pattern, &owned),
        Ok((epoch, owned.clone())),
        "unresolved patterns revoke nothing"
    );
    assert_eq!(fixture.group.epoch(), epoch);
    let task = fixture.group.resolution_due().expect("there is a pattern to resolve");
    fixture.group.resolved(task.compute());
    assert_eq!(fixture.group.epoch(), epoch + 1);
    assert_eq!(fixture.beat("a", epoch, &pattern, &owned), Ok((epoch, vec![])), "before there is a new target");
}

#[test]
fn pattern_follows_created_and_deleted_topics() {
    let mut fixture = Fixture::new();
    let all = Subscription::matching(Pattern::new(".*").expect("a pattern"));
    let (epoch, owned) = fixture.joined(&all);
    let mut topics = topics();
    topics.remove("clicks");
    topics.insert(TopicId(3), "audit", 1);
    topics.insert(TopicId(4), "__offsets", 1);
    fixture.group.set_topics(Arc::new(topics));
    let orders = vec![(ORDERS, 0), (ORDERS, 1)];
    assert_eq!(fixture.beat("a", epoch, &all, &owned), Ok((epoch, orders.clone())));
    fixture.settle();
    let audit = orders.iter().copied().chain([(TopicId(3), 0)]).collect();
    assert_eq!(fixture.beat("a", epoch, &all, &orders), Ok((fixture.group.target_epoch(), audit)));
}

#[test]
fn expired_member_is_fenced_after_a_late_join_recreates_its_id() {
    let (mut fixture, both) = (Fixture::new(), Subscription::to(["orders", "clicks"]));
    let (epoch, owned) = fixture.joined(&both);
    assert!(fixture.group.remove("a"));
    assert_eq!(fixture.beat("a", epoch, &both, &owned), Err(Refusal::UnknownMember));
    fixture.beat("a", 0, &both, &[]).expect("a heartbeat from before it was a member arrives late");
    assert_eq!(fixture.group.members()["a"].current().epoch, epoch);
    assert_eq!(fixture.beat("a", epoch, &both, &owned), Err(Refusal::FencedEpoch));
}

#[test]
fn commit_requires_ownership_since_its_epoch() {
    let (mut fixture, both) = (Fixture::new(), Subscription::to(["orders", "clicks"]));
    let (epoch, owned) = fixture.joined(&both);
    let partition = Partition { topic: ORDERS, number: 0 };
    let check = |fixture: &Fixture, epoch| {
        (fixture.group.check_commit("a", epoch, partition), fixture.group.check_fetch("a", epoch, partition))
    };
    assert_eq!(check(&fixture, epoch), (Ok(()), Ok(())));
    assert_eq!(check(&fixture, epoch - 1), (Err(Refusal::StaleEpoch), Err(Refusal::StaleEpoch)));
    assert_eq!(check(&fixture, epoch + 1), (Err(Refusal::FencedEpoch), Err(Refusal::FencedEpoch)));
    assert_eq!(fixture.group.check_commit("b", epoch, partition), Err(Refusal::UnknownMember));

    let clicks = Subscription::to(["clicks"]);
    let (epoch, rest) = fixture.beat("a", epoch, &clicks, &owned).expect("it shrinks");
    assert_eq!(check(&fixture, epoch), (Ok(()), Err(Refusal::StaleEpoch)), "commits are valid until the release");
    fixture.beat("a", epoch, &clicks, &rest).expect("the release is accepted");
    assert_eq!(check(&fixture, epoch), (Err(Refusal::StaleEpoch), Err(Refusal::StaleEpoch)));
}

#[test]
fn without_consistency_an_unsubscribed_topic_stays_assigned() {
    let mut fixture = Fixture::new();
    let settings = GroupSettings { subscription_consistency: false, ..GroupSettings::default() };
    fixture.group = Group::new(settings, Arc::new(topics()));
    let both = Subscription::to(["orders", "clicks"]);
    let (epoch, all) = fixture.joined(&both);
    assert_eq!(fixture.beat("a", epoch, &Subscription::to(["orders"]), &all), Ok((epoch, all.clone())));
    let dropped: BTreeSet<_> = all.iter().map(|(topic, _)| *topic).collect();
    assert!(dropped.contains(&CLICKS));
}
