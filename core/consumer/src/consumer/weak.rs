//! A weak consumer handle for exporters and background tasks, which must not keep a dropped consumer alive and in its group.

use std::sync::{Arc, Weak};

use super::{Consumer, Handle};

#[derive(Clone)]
pub(crate) struct WeakConsumer(Weak<Handle>);

impl WeakConsumer {
    pub(crate) fn upgrade(&self) -> Option<Consumer> {
        self.0.upgrade().map(Consumer)
    }

    #[cfg(feature = "signals")]
    pub(crate) fn is_alive(&self) -> bool {
        self.0.strong_count() > 0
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
}
