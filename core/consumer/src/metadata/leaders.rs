//! The leader of each partition of a topic.

use super::client::MetadataSnapshot;
use crate::address::Address;

/// How many consecutive responses with a lower leader epoch are attributed to a lagging broker. After that the epoch is
/// accepted, because a recreated topic restarts its epochs.
const MAX_STALE_RESPONSES: u32 = 3;

#[derive(Default)]
pub(crate) struct Leaders {
    by_partition: Vec<Leader>,
}

#[derive(Default)]
struct Leader {
    address: Option<Address>,
    epoch: u64,
    stale_responses: u32,
}

impl Leaders {
    pub(crate) fn of(&self, partition: u32) -> Option<&Address> {
        self.by_partition.get(partition as usize)?.address.as_ref()
    }

    pub(crate) fn count(&self) -> usize {
        self.by_partition.len()
    }

    pub(crate) fn set(&mut self, partition: u32, address: Address) {
        if let Some(leader) = self.by_partition.get_mut(partition as usize) {
            leader.address = Some(address);
        }
    }

    /// Resets the known leader epochs, so that the next metadata response is accepted even if its epochs are lower.
    pub(crate) fn forget_epochs(&mut self) {
        for leader in &mut self.by_partition {
            leader.epoch = 0;
        }
    }

    /// Stores the leaders from a metadata response, except those whose epoch is lower than the known one.
    pub(super) fn update(&mut self, metadata: &MetadataSnapshot) {
        self.by_partition.resize_with(metadata.leaders.len(), Leader::default);
        for ((known, address), epoch) in self.by_partition.iter_mut().zip(&metadata.leaders).zip(&metadata.epochs) {
            if *epoch < known.epoch && known.stale_responses < MAX_STALE_RESPONSES {
                known.stale_responses += 1;
                continue;
            }
            *known = Leader { address: address.clone(), epoch: *epoch, stale_responses: 0 };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn led_by(port: u16, epoch: u64) -> MetadataSnapshot {
        MetadataSnapshot { leaders: vec![Some(Address::new("h", port))], epochs: vec![epoch] }
    }

    #[test]
    fn a_lower_leader_epoch_is_accepted_only_if_it_persists() {
        let mut leaders = Leaders::default();
        let port = |leaders: &Leaders| leaders.of(0).map(|address| address.port);
        leaders.update(&led_by(1, 4));
        leaders.update(&led_by(2, 5));
        for _ in 0..MAX_STALE_RESPONSES {
            leaders.update(&led_by(1, 4));
            assert_eq!(port(&leaders), Some(2), "the broker may be lagging");
        }
        leaders.update(&led_by(1, 4));
        assert_eq!(port(&leaders), Some(1));
        leaders.update(&led_by(3, 4));
        assert_eq!(port(&leaders), Some(3), "a standalone broker has no epochs");
    }
}
