//! Stores and runs the rebalance callbacks of one consumer.

use cursus_c_pointers::UserData;
use cursus_consumer::Rebalance;
use cursus_nonpoison::Mutex;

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

/// One rebalance callback, which a thread may replace while another calls it.
#[derive(Default)]
pub(crate) struct CallbackSlot(Mutex<Option<Registered>>);

#[derive(Clone, Copy)]
struct Registered {
    callback: extern "C" fn(*const cursus_partition_t<'static>, usize, UserData),
    user_data: UserData,
}

impl CallbackSlot {
    /// Replaces the callback. NULL removes it.
    pub(crate) fn set(&self, callback: cursus_rebalance_callback_t, user_data: UserData) {
        let registered = callback.map(|callback| Registered { callback, user_data });
        *self.0.lock() = registered;
    }

    fn get(&self) -> Option<Registered> {
        *self.0.lock()
    }
}

impl RebalanceCallbacks {
    /// Runs the callback for a rebalance without holding a lock.
    pub(crate) fn call(&self, rebalance: &Rebalance, is_lost: bool) {
        let (registered, partitions) = match rebalance {
            Rebalance::Revoked(partitions) if is_lost => (self.lost.get().or_else(|| self.revoked.get()), partitions),
            Rebalance::Revoked(partitions) => (self.revoked.get(), partitions),
            Rebalance::Assigned(partitions) => (self.assigned.get(), partitions),
            // Ignore any kind of event that is added to the non-exhaustive `Rebalance` enum later.
            _ => return,
        };
        if let Some(Registered { callback, user_data }) = registered {
            let partitions = cursus_partition_t::all(partitions);
            callback(partitions.as_ptr(), partitions.len(), user_data);
        }
    }
}
