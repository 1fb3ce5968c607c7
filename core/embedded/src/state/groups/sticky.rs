//! The partition assignment of Wire v2 brokers: balanced, with as few moves as possible.

use std::cmp::Reverse;
use std::collections::BTreeSet;

/// Rebalances the members' sorted partition lists, which are given in the order of the member ids.
///
/// Each member gets a quota of partitions. Quotas differ by at most one, and the members that had the most partitions
/// get the larger ones. Each member keeps its lowest-numbered partitions up to its quota; the rest are handed out in
/// order.
pub(super) fn assign(partitions: u32, mut members: Vec<&mut Vec<u32>>) {
    let total = partitions as usize;
    let count = members.len();
    let mut ranked: Vec<usize> = (0..count).collect();
    ranked.sort_by_key(|index| Reverse(members[*index].len()));
    let mut missing = vec![0; count];
    for (rank, index) in ranked.into_iter().enumerate() {
        let quota = total / count + usize::from(rank < total % count);
        members[index].truncate(quota);
        missing[index] = quota - members[index].len();
    }

    let kept: BTreeSet<u32> = members.iter().flat_map(|owned| owned.iter().copied()).collect();
    let mut free = (0..partitions).filter(|partition| !kept.contains(partition));
    for (owned, missing) in members.into_iter().zip(missing) {
        owned.extend(free.by_ref().take(missing));
        owned.sort_unstable();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_small_assignment_is_balanced_with_the_fewest_moves() {
        for (count, partitions) in (1..=4usize).flat_map(|count| (0..=6).map(move |partitions| (count, partitions))) {
            // Each digit names one partition's previous owner. The highest digit stands for none.
            for digits in 0..(count + 1).pow(partitions) {
                let owner = |partition: u32| digits / (count + 1).pow(partition) % (count + 1);
                let before = Vec::from_iter(
                    (0..count).map(|member| Vec::from_iter((0..partitions).filter(|number| owner(*number) == member))),
                );
                let mut after = before.clone();
                assign(partitions, after.iter_mut().collect());
                let (share, mut all) = (partitions as usize / count, after.concat());
                all.sort_unstable();
                assert!(all.into_iter().eq(0..partitions), "{after:?}");
                assert!(
                    after.iter().all(|owned| owned.is_sorted() && (share..=share + 1).contains(&owned.len())),
                    "{after:?}"
                );
                // A move is avoidable if a member both loses and gains, or loses while a larger quota goes to one that gains.
                let loses = |member: &usize| before[*member].iter().any(|number| !after[*member].contains(number));
                let gains = |member: &usize| after[*member].iter().any(|number| owner(*number) != *member);
                for loser in (0..count).filter(loses) {
                    let is_needed = |other: usize| other != loser && after[other].len() <= after[loser].len();
                    assert!((0..count).filter(gains).all(is_needed), "{before:?} became {after:?}");
                }
            }
        }
    }
}
