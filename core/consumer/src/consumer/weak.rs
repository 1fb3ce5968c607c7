//! A weak consumer handle for exporters and background tasks, which must not keep a dropped consumer alive and in its group.

#[cfg(feature = "monitoring")]
use std::sync::atomic::AtomicBool;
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

    /// Returns a flag that outlives the consumer. A signal or the stop of a job sets it.
    #[cfg(feature = "monitoring")]
    pub(crate) fn stopped_flag(&self) -> Arc<AtomicBool> {
        Arc::clone(&self.0.was_stopped)
    }
}
