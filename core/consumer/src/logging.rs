//! Logging that never happens under a lock.
//!
//! A `tracing` subscriber is application code: it may block, or call the consumer.

type Event = Box<dyn FnOnce() + Send>;

/// The events that arose under a lock, to be logged once it is released.
#[derive(Default)]
pub(crate) struct DeferredLog(Vec<Event>);

impl DeferredLog {
    #[cold]
    pub(crate) fn defer(&mut self, event: impl FnOnce() + Send + 'static) {
        self.0.push(Box::new(event));
    }

    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn flush(self) {
        for event in self.0 {
            event();
        }
    }
}
