//! How a background task tells an event loop that it has finished: through a pipe that the loop's tasks share or, on
//! Windows, whose event loops cannot watch pipes, through a queue that all tasks share.

use std::sync::atomic::{AtomicI64, Ordering};

#[cfg(unix)]
pub use pipe::CompletionPipe;
#[cfg(windows)]
pub use queue::next_completed;

/// Identifies a task, and reports its completion.
#[derive(Debug)]
pub(super) struct Completion {
    pub(super) number: i64,
    #[cfg(unix)]
    pub(super) pipe: std::sync::OnceLock<std::sync::Arc<CompletionPipe>>,
}

impl Completion {
    pub(super) fn new() -> Self {
        static NEXT: AtomicI64 = AtomicI64::new(0);
        Self {
            number: NEXT.fetch_add(1, Ordering::Relaxed),
            #[cfg(unix)]
            pipe: std::sync::OnceLock::new(),
        }
    }

    pub(super) fn report(&self) {
        #[cfg(unix)]
        if let Some(pipe) = self.pipe.get() {
            pipe.push(self.number);
        }
        #[cfg(windows)]
        queue::push(self.number);
    }
}

#[cfg(unix)]
mod pipe {
    use std::io::{self, PipeReader, PipeWriter, Read as _, Write as _};
    use std::mem;
    use std::os::fd::{AsRawFd as _, RawFd};

    use cursus_consumer::Result;
    use cursus_nonpoison::Mutex;

    use crate::{fork, resources::resource_exhausted};

    /// The finished tasks of one event loop. Only the first of them writes a byte, so the pipe never fills.
    #[derive(Debug)]
    pub struct CompletionPipe {
        reader: PipeReader,
        writer: PipeWriter,
        completed: Mutex<Vec<i64>>,
        process: u32,
    }

    impl CompletionPipe {
        /// Opens the pipe, which fails if the process has no free descriptors.
        pub fn new() -> Result<Self> {
            let (reader, writer) = io::pipe().map_err(|error| resource_exhausted("files", &error))?;
            Ok(Self { reader, writer, completed: Mutex::default(), process: fork::process_id() })
        }

        /// Returns a descriptor that is readable while [`take`](Self::take) has something to return.
        pub fn descriptor(&self) -> RawFd {
            self.reader.as_raw_fd()
        }

        /// Returns the numbers of the tasks that have finished since the last call.
        pub fn take(&self) -> Vec<i64> {
            // A forked child must leave the byte to its parent.
            if self.process != fork::process_id() {
                return Vec::new();
            }
            let completed = mem::take(&mut *self.completed.lock());
            if !completed.is_empty() {
                let _ = (&self.reader).read_exact(&mut [0]);
            }
            completed
        }

        pub(super) fn push(&self, number: i64) {
            let mut completed = self.completed.lock();
            let is_first = completed.is_empty();
            completed.push(number);
            // Unlock first, because the write wakes a thread that needs the lock.
            drop(completed);
            if is_first {
                let _ = (&self.writer).write_all(&[1]);
            }
        }
    }
}

#[cfg(windows)]
mod queue {
    use std::mem;

    use cursus_nonpoison::{Condvar, Mutex};

    static COMPLETED: Mutex<Vec<i64>> = Mutex::new(Vec::new());
    static ARRIVED: Condvar = Condvar::new();

    /// Blocks until tasks have finished, and returns their numbers. Only one thread may call this.
    pub fn next_completed() -> Vec<i64> {
        let completed = COMPLETED.lock();
        let mut completed = ARRIVED.wait_while(completed, |all| all.is_empty());
        mem::take(&mut completed)
    }

    pub(super) fn push(number: i64) {
        COMPLETED.lock().push(number);
        ARRIVED.notify_one();
    }
}
