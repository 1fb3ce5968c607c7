//! A weak consumer handle for exporters and background tasks, which must not keep a dropped consumer alive and in its group.

#[cfg(feature = "monitoring")]
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};

use super::{Consumer, Handle};

#[derive(Clone)]
pub(crate) struct WeakConsumer(Weak<Handle>);

impl WeakConsumer {
    pub(crate) fn upgrade(&self) -> Option<Consumer> {
        self.0.upgrade().map(Consumer)
    }

    #[cfg(any(feature = "monitoring", feature = "signals"))]
    pub(crate) fn refers_to(&self, consumer: &Consumer) -> bool {
        self.0.as_ptr() == Arc::as_ptr(&consumer.0)
    }
}

impl Consumer {
    pub(crate) fn downgrade(&self) -> WeakConsumer {
        WeakConsumer(Arc::downgrade(&self.0))
    }

    #[cfg(feature = "monitoring")]
    pub(crate) fn has_ended_as_planned(&self) -> bool {
        self.0.has_ended_as_planned()
    }

    /// Returns a flag that outlives the consumer, whose drop sets it to `has_ended_as_planned`.
    #[cfg(feature = "monitoring")]
    pub(crate) fn planned_end_flag(&self) -> Arc<AtomicBool> {
        Arc::clone(&self.0.ended_as_planned)
    }
}

impl Handle {
    /// Whether a signal has stopped the consumer, or it is a job that has reached its end. A call of `stop` proves nothing,
    /// because applications also make it in their cleanup after an error.
    fn has_ended_as_planned(&self) -> bool {
        if self.stop_signal.get().is_some() {
            return true;
        }
        self.shared.settings.stop_at_end() && self.shared.delivery.end.is_reached()
    }
}

impl Drop for Handle {
    fn drop(&mut self) {
        self.ended_as_planned.store(self.has_ended_as_planned(), Ordering::Release);
        self.shared.delivery.lifecycle.warn_of_drop();
    }
}
