//! A weak consumer handle for exporters and background tasks, which must not keep a dropped consumer alive and in its group.

use std::sync::{Arc, Weak};

use super::{Consumer, Handle};

#[derive(Clone)]
pub(crate) struct WeakConsumer(Weak<Handle>);

impl WeakConsumer {
    pub(crate) fn upgrade(&self) -> Option<Consumer> {
        self.0.upgrade().map(Consumer)
    }
}

impl Consumer {
    pub(crate) fn downgrade(&self) -> WeakConsumer {
        WeakConsumer(Arc::downgrade(&self.0))
    }
}
