//! Stores and runs the rebalance callbacks of one consumer.

use std::sync::{Mutex, PoisonError};

use cursus_c_pointers::UserData;
use cursus_consumer::Rebalance;

use crate::values::partitions::cursus_partition_t;

/// A rebalance callback. `partitions` has `count` entries and is valid during the call. `user_data` must stay valid
/// until the consumer is freed, because a replaced callback may still be running on another thread.
///
/// The callback must not poll, iterate or free the consumer. It may call any other function.
pub type cursus_rebalance_callback_t =
    Option<extern "C" fn(partitions: *const cursus_partition_t<'static>, count: usize, user_data: UserData)>;

/// The application's rebalance callbacks.
#[derive(Default)]
pub(crate) struct RebalanceCallbacks {
    pub(crate) assigned: CallbackSlot,
    pub(crate) revoked: CallbackSlot,
    pub(crate) lost: CallbackSlot,
}

pub(crate) type CallbackSlot = Mutex<Option<(cursus_rebalance_callback_t, UserData)>>;

impl RebalanceCallbacks {
    /// Runs the callback for a rebalance without holding a lock.
    pub(crate) fn call(&self, rebalance: &Rebalance, is_lost: bool) {
        let get =
            |slot: &CallbackSlot| slot.lock().unwrap_or_else(PoisonError::into_inner).filter(|set| set.0.is_some());
        let (set, partitions) = match rebalance {
            Rebalance::Revoked(partitions) if is_lost => (get(&self.lost).or_else(|| get(&self.revoked)), partitions),
            Rebalance::Revoked(partitions) => (get(&self.revoked), partitions),
            Rebalance::Assigned(partitions) => (get(&self.assigned), partitions),
            // Ignore any kind of event that is added to the non-exhaustive `Rebalance` enum later.
            _ => return,
        };
        if let Some((Some(callback), user_data)) = set {
            let partitions = cursus_partition_t::all(partitions);
            callback(partitions.as_ptr(), partitions.len(), user_data);
        }
    }
}
