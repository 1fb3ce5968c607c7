//! How a background task tells an event loop that it has finished: through a pipe of its own or, on Windows, whose
//! event loops cannot watch pipes, through a queue that all tasks share.

#[cfg(unix)]
pub(super) use pipe::{Receiver, Sender, channel};
#[cfg(windows)]
pub use queue::next_completed;
#[cfg(windows)]
pub(super) use queue::{Receiver, Sender, channel};

#[cfg(unix)]
mod pipe {
    use std::io::{self, PipeReader, PipeWriter, Write as _};
    use std::os::fd::AsRawFd as _;
    use std::sync::Arc;

    #[derive(Debug)]
    pub(crate) struct Receiver(Arc<PipeReader>);

    pub(crate) struct Sender {
        writer: PipeWriter,
        /// Keeps the read end open until after the write, to avoid SIGPIPE.
        _reader: Arc<PipeReader>,
    }

    pub(crate) fn channel() -> io::Result<(Sender, Receiver)> {
        let (reader, writer) = io::pipe()?;
        let reader = Arc::new(reader);
        Ok((Sender { writer, _reader: Arc::clone(&reader) }, Receiver(reader)))
    }

    impl Sender {
        pub(crate) fn send(mut self) {
            // Write a byte instead of closing the pipe: a forked child may hold a copy of the write end, and the reader
            // would then see no end of file.
            let _ = self.writer.write_all(&[1]);
        }
    }

    impl Receiver {
        pub(crate) fn descriptor(&self) -> i64 {
            self.0.as_raw_fd().into()
        }

        #[cfg(test)]
        pub(crate) fn wait(&self) {
            io::Read::read_exact(&mut &*self.0, &mut [0]).unwrap();
        }
    }
}

#[cfg(windows)]
mod queue {
    use std::sync::atomic::{AtomicI64, Ordering};
    use std::sync::{Condvar, Mutex, PoisonError};
    use std::{io, mem};

    static COMPLETED: Mutex<Vec<i64>> = Mutex::new(Vec::new());
    static ARRIVED: Condvar = Condvar::new();

    #[derive(Debug)]
    pub(crate) struct Receiver(i64);

    pub(crate) struct Sender(i64);

    pub(crate) fn channel() -> io::Result<(Sender, Receiver)> {
        static NEXT: AtomicI64 = AtomicI64::new(0);
        let number = NEXT.fetch_add(1, Ordering::Relaxed);
        Ok((Sender(number), Receiver(number)))
    }

    /// Blocks until tasks have finished, and returns their descriptors. Only one thread may call this.
    pub fn next_completed() -> Vec<i64> {
        let completed = COMPLETED.lock().unwrap_or_else(PoisonError::into_inner);
        let mut completed = ARRIVED.wait_while(completed, |all| all.is_empty()).unwrap_or_else(PoisonError::into_inner);
        mem::take(&mut completed)
    }

    impl Sender {
        pub(crate) fn send(self) {
            COMPLETED.lock().unwrap_or_else(PoisonError::into_inner).push(self.0);
            ARRIVED.notify_one();
        }
    }

    impl Receiver {
        pub(crate) fn descriptor(&self) -> i64 {
            self.0
        }

        #[cfg(test)]
        pub(crate) fn wait(&self) {
            while !next_completed().contains(&self.0) {}
        }
    }
}
