//! The partition assignment of Wire v2 brokers: balanced, with as few moves as possible.

use std::cmp::Reverse;
use std::collections::BTreeSet;

/// Rebalances the members' sorted partition lists, which are given in the order of the member ids.
///
/// Quotas differ by at most one, and the members that had most get the larger ones. Each member keeps its lowest
/// partitions up to its quota; the rest are handed out in order.
pub(super) fn assign(partitions: u32, mut members: Vec<&mut Vec<u32>>) {
    let (total, count) = (partitions as usize, members.len());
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
