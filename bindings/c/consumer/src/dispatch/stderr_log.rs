//! Writes the default warnings to stderr. A thread writes them, because stderr may be a full pipe, which would block the
//! engine. That thread exists only while warnings are queued.

use std::collections::VecDeque;
use std::io::{self, Write as _};
use std::sync::Arc;
use std::thread;

use arc_swap::ArcSwapOption;
use cursus_bindings_common::fork;
use cursus_bindings_common::signals::with_signals_blocked;
use cursus_nonpoison::Mutex;

/// The maximum number of warnings that wait for stderr. Further ones are dropped.
const MAX_QUEUED: usize = 1000;

/// The warnings of one process.
struct Queue {
    process: u32,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    lines: VecDeque<String>,
    has_writer: bool,
    /// A close has waited in vain for the write in progress.
    is_stalled: bool,
}

/// A forked child replaces this queue, because it has no writer and a thread of the parent may have held the lock.
static QUEUE: ArcSwapOption<Queue> = ArcSwapOption::const_empty();

fn queue() -> Arc<Queue> {
    loop {
        let found = QUEUE.load();
        if let Some(queue) = found.as_ref()
            && queue.process == fork::process_id()
        {
            return Arc::clone(queue);
        }

        // Leak an inherited queue, which the fork may have copied in the middle of a change.
        std::mem::forget(found.clone());
        let own = Queue { process: fork::process_id(), state: Mutex::default() };
        QUEUE.compare_and_swap(&found, Some(Arc::new(own)));
    }
}

impl Queue {
    fn write_until_empty(&self) {
        loop {
            let mut state = self.state.lock();
            state.is_stalled = false;
            let Some(line) = state.lines.pop_front() else {
                state.has_writer = false;
                return;
            };
            drop(state);
            let _ = stderr().write_all(line.as_bytes());
        }
    }
}

/// Queues a warning without blocking.
pub(super) fn enqueue(message: &str) {
    let queue = queue();
    let mut state = queue.state.lock();
    if state.lines.len() < MAX_QUEUED {
        state.lines.push_back(format!("cursus: {message}\n"));
    }
    if state.has_writer {
        return;
    }

    let for_writer = Arc::clone(&queue);
    let writer = thread::Builder::new().name("cursus-log".to_owned());
    let spawned = with_signals_blocked(|| writer.spawn(move || for_writer.write_until_empty()));
    // If no thread can start, the next warning tries again.
    state.has_writer = spawned.is_ok();
}

/// Returns true while a warning is about to be written, or is being written, unless that write is known to be stalled.
pub(super) fn is_writing() -> bool {
    let queue = queue();
    let state = queue.state.lock();
    state.has_writer && !state.is_stalled
}

/// Keeps later closes from waiting for the write in progress.
pub(super) fn mark_stalled() {
    let queue = queue();
    let mut state = queue.state.lock();
    state.is_stalled = state.has_writer;
}

/// Returns true if a write to stderr would wait for its reader.
#[cfg(unix)]
pub(super) fn is_full() -> bool {
    use rustix::event::{PollFd, PollFlags, Timespec, poll};

    let stderr = io::stderr();
    let mut descriptors = [PollFd::new(&stderr, PollFlags::OUT)];
    poll(&mut descriptors, Some(&Timespec::default())) == Ok(0)
}

/// Windows cannot tell whether a write would block.
#[cfg(not(unix))]
pub(super) fn is_full() -> bool {
    false
}

/// Bypasses the lock of `io::stderr`. It would stay locked in a child that was forked during a write.
#[cfg(unix)]
fn stderr() -> impl io::Write {
    struct Unlocked;

    impl io::Write for Unlocked {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            Ok(rustix::io::write(io::stderr(), bytes)?)
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    Unlocked
}

#[cfg(not(unix))]
fn stderr() -> impl io::Write {
    io::stderr()
}
