use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use proptest::prelude::*;

use super::{Assignable, Assignor, TargetAssignment};
use crate::topics::{Partition, TopicId};

const ALL: [Assignor; 3] = [Assignor::Range, Assignor::Uniform, Assignor::Sticky];

fn assignable(partitions: &[u32], members: &[&[usize]]) -> Assignable {
    let topic = |at: usize| TopicId(at as u64);
    let topics = |topics: &[usize]| Arc::new(topics.iter().map(|at| topic(*at)).collect::<BTreeSet<_>>());
    Assignable {
        partitions: (0..).zip(partitions).map(|(at, count)| (topic(at), *count)).collect(),
        members: (b'a'..).zip(members).map(|(name, to)| (char::from(name).to_string().into(), topics(to))).collect(),
        previous: BTreeMap::new(),
    }
}

/// Formats an assignment, such as `a: 0-0 0-1, b: 1-0`.
fn describe(assignment: &TargetAssignment) -> String {
    let partitions = |share: &BTreeSet<Partition>| {
        share.iter().map(|partition| format!(" {}-{}", partition.topic.0, partition.number)).collect::<String>()
    };
    let members: Vec<_> = assignment.iter().map(|(member, share)| format!("{member}:{}", partitions(share))).collect();
    members.join(", ")
}

fn counts(assignment: &TargetAssignment) -> Vec<usize> {
    assignment.values().map(BTreeSet::len).collect()
}

/// Measures imbalance as the sum of squares, which is lowest for the most even assignment.
fn unevenness(counts: &[usize]) -> usize {
    counts.iter().map(|count| count * count).sum()
}

#[test]
fn range_co_partitions_topics_of_equal_size() {
    let both: &[usize] = &[0, 1];
    let assignment = Assignor::Range.assign(&assignable(&[4, 4], &[both, both, both]));
    assert_eq!(describe(&assignment), "a: 0-0 0-1 1-0 1-1, b: 0-2 1-2, c: 0-3 1-3");
    let assignment = Assignor::Range.assign(&assignable(&[4, 2], &[both, &[0], &[0, 1]]));
    assert_eq!(describe(&assignment), "a: 0-0 0-1 1-0, b: 0-2, c: 0-3 1-1");
}

#[test]
fn uniform_and_sticky_even_out_over_all_topics() {
    let both: &[usize] = &[0, 1];
    for assignor in [Assignor::Uniform, Assignor::Sticky] {
        assert_eq!(counts(&assignor.assign(&assignable(&[4, 4], &[both, both, both]))), [3, 3, 2]);
        // Only `b` can read topic 1, so the rest is for the others.
        assert_eq!(describe(&assignor.assign(&assignable(&[2, 2], &[&[0], both, &[0]]))), "a: 0-0, b: 1-0 1-1, c: 0-1");
    }
}

#[test]
fn sticky_moves_only_what_a_new_member_needs() {
    let all: &[usize] = &[0];
    let before = Assignor::Sticky.assign(&assignable(&[9], &[all, all]));
    let with_a_third = Assignable { previous: before.clone(), ..assignable(&[9], &[all, all, all]) };
    let after = Assignor::Sticky.assign(&with_a_third);
    assert_eq!(counts(&after), [3, 3, 3]);
    for member in ["a", "b"] {
        assert!(after[member].is_subset(&before[member]), "{} became {}", describe(&before), describe(&after));
    }
}

#[test]
fn no_subscribers_or_no_partitions_give_an_empty_assignment() {
    for assignor in ALL {
        assert_eq!(describe(&assignor.assign(&assignable(&[3], &[]))), "");
        assert_eq!(describe(&assignor.assign(&assignable(&[3], &[&[]]))), "a:");
        assert_eq!(describe(&assignor.assign(&assignable(&[0], &[&[0]]))), "a:");
    }
}

/// Finds by brute force the lowest imbalance, and the fewest partition moves that achieve it.
fn best(assignable: &Assignable) -> (usize, usize) {
    let members: Vec<_> = assignable.members.iter().collect();
    let mut ways = vec![(vec![0usize; members.len()], 0usize)];
    for (topic, count) in &assignable.partitions {
        for number in 0..*count {
            let partition = Partition { topic: *topic, number };
            let before = members
                .iter()
                .position(|(name, _)| assignable.previous.get(*name).is_some_and(|share| share.contains(&partition)));
            let able: Vec<_> = (0..members.len()).filter(|at| members[*at].1.contains(topic)).collect();
            let stays = before.is_some_and(|before| able.contains(&before));
            if able.is_empty() {
                continue;
            }
            let mut next = BTreeMap::new();
            for (counts, moved) in &ways {
                for at in &able {
                    let mut counts = counts.clone();
                    counts[*at] += 1;
                    let moved = moved + usize::from(stays && before != Some(*at));
                    next.entry(counts).and_modify(|least: &mut usize| *least = moved.min(*least)).or_insert(moved);
                }
            }
            ways = next.into_iter().collect();
        }
    }
    ways.iter().map(|(counts, moved)| (unevenness(counts), *moved)).min().unwrap_or_default()
}

fn worlds() -> impl Strategy<Value = Assignable> {
    let partitions = prop::collection::vec(0u32..5, 1..4);
    let subscriptions = prop::collection::vec(prop::collection::btree_set(0usize..4, 0..4), 1..5);
    let before = prop::collection::vec(prop::collection::btree_set(0usize..4, 0..4), 1..5);
    (partitions, subscriptions, before).prop_map(|(partitions, now, before)| {
        let world = |subscriptions: &[BTreeSet<usize>]| {
            let of_these = |topics: &BTreeSet<usize>| {
                topics.iter().copied().filter(|topic| *topic < partitions.len()).collect::<Vec<_>>()
            };
            let members: Vec<_> = subscriptions.iter().map(of_these).collect();
            assignable(&partitions, &members.iter().map(Vec::as_slice).collect::<Vec<_>>())
        };
        Assignable { previous: Assignor::Uniform.assign(&world(&before)), ..world(&now) }
    })
}

proptest! {
    #[test]
    fn each_subscribed_partition_is_assigned_once_to_a_subscriber(world in worlds()) {
        for assignor in ALL {
            let assignment = assignor.assign(&world);
            let wanted: BTreeSet<_> = world.members.values().flat_map(|topics| topics.iter().copied()).collect();
            let count: u32 = wanted.iter().map(|topic| world.partitions[topic]).sum();
            let given: BTreeSet<_> = assignment.values().flatten().collect();
            prop_assert_eq!(given.len(), count as usize, "{}", describe(&assignment));
            prop_assert_eq!(counts(&assignment).iter().sum::<usize>(), count as usize, "{}", describe(&assignment));
            for (member, share) in &assignment {
                prop_assert!(share.iter().all(|partition| world.members[member].contains(&partition.topic)));
            }
        }
    }

    #[test]
    fn uniform_and_sticky_are_optimally_balanced(world in worlds()) {
        let (evenest, _) = best(&world);
        for assignor in [Assignor::Uniform, Assignor::Sticky] {
            let assignment = assignor.assign(&world);
            prop_assert_eq!(unevenness(&counts(&assignment)), evenest, "{:?}: {}", assignor, describe(&assignment));
        }
    }

    #[test]
    fn sticky_moves_nothing_where_nothing_changed(world in worlds()) {
        let first = Assignor::Sticky.assign(&world);
        let again = Assignor::Sticky.assign(&Assignable { previous: first.clone(), ..world });
        prop_assert_eq!(first, again);
    }

    #[test]
    fn sticky_minimizes_moves_for_equal_subscriptions(partitions in 0u32..12, before in 1usize..5, now in 1usize..5) {
        let all: &[usize] = &[0];
        let previous = Assignor::Uniform.assign(&assignable(&[partitions], &vec![all; before]));
        let world = Assignable { previous: previous.clone(), ..assignable(&[partitions], &vec![all; now]) };
        let assignment = Assignor::Sticky.assign(&world);
        let moved = previous
            .iter()
            .filter_map(|(member, share)| assignment.get(member).map(|now| share.difference(now).count()))
            .sum::<usize>();
        prop_assert_eq!(moved, best(&world).1, "{} became {}", describe(&previous), describe(&assignment));
    }
}
