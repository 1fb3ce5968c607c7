//! A restarted broker that has not learned yet which partitions it lost while it was down.

use std::sync::Arc;

use crate::state::topics::{Partition, PartitionLog};
use crate::state::{At, State};

impl State {
    /// Saves the logs that a broker leads as it goes down.
    pub(crate) fn copy_led_logs(&mut self, broker: usize) {
        if self.options.stale_leadership.is_zero() {
            return;
        }
        for partition in self.topics.iter_mut().flat_map(|(_, topic)| &mut topic.partitions) {
            partition.copies.remove(&broker);
            if partition.leader == broker {
                partition.copies.insert(broker, Arc::new(partition.log_handle.copy()));
            }
        }
    }

    pub(in crate::state) fn has_stale_leaders(&self, at: At) -> bool {
        let elapsed = self.recovered(at.broker).and_then(|recovered| at.now.checked_duration_since(recovered));
        elapsed.is_some_and(|elapsed| elapsed < self.options.stale_leadership)
    }

    /// Returns the broker's outdated copy of a log, if it wrongly takes itself for the leader.
    pub(crate) fn stale_copy(&self, partition: &Partition, at: At) -> Option<Arc<PartitionLog>> {
        let copy = partition.copies.get(&at.broker)?;
        let is_mistaken = partition.leader != at.broker && self.has_stale_leaders(at);
        is_mistaken.then(|| copy.clone())
    }
}
