//! The range assignor: gives each subscriber of a topic one contiguous range of its partitions.

use std::collections::BTreeSet;

use super::{Assignable, TargetAssignment};
use crate::topics::Partition;

pub(super) fn assign(assignable: &Assignable) -> TargetAssignment {
    let mut shares = vec![BTreeSet::new(); assignable.members.len()];
    for (topic, subscribers) in assignable.subscribers() {
        let partitions = assignable.partitions.get(&topic).copied().unwrap_or_default() as usize;
        for number in 0..partitions {
            // If the partitions do not divide evenly, the first subscribers each get one extra.
            let each = partitions / subscribers.len();
            let more = partitions % subscribers.len();
            let at = if number < more * (each + 1) { number / (each + 1) } else { (number - more) / each };
            let number = u32::try_from(number).expect("partitions are counted in 32 bits");
            shares[subscribers[at]].insert(Partition { topic, number });
        }
    }
    assignable.named(shares)
}
