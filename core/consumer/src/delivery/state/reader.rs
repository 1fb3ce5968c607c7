//! Identifies who runs a loop, so that a `close` does not wait for a loop that it blocks.

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reader {
    Task(tokio::task::Id),
    /// The address of a thread-local value. `thread::current` would panic in the destructor of a C++ global.
    Thread(usize),
}

impl Reader {
    pub(crate) fn current() -> Self {
        thread_local!(static MARKER: u8 = const { 0 });
        match tokio::task::try_id() {
            Some(task) => Self::Task(task),
            None => Self::Thread(MARKER.with(|marker| std::ptr::from_ref(marker).addr())),
        }
    }
}
