//! A thread that runs Python code for the engine, so that the engine's threads never wait for the GIL.

use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Arc, Barrier, Weak};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use cursus_bindings_common::signals::with_signals_blocked;
use cursus_bindings_common::{ForkGuard, fork};
use cursus_nonpoison::Mutex;
use pyo3::prelude::*;

use super::runtime::detached;

/// How long interpreter shutdown waits for the queued items.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(2);

/// Handles items of type `T` in order. Each process has at most one such thread.
pub(crate) struct BackgroundThread<T> {
    name: &'static str,
    max_queued: usize,
    handle: fn(Python<'_>, T),
    /// The id of the process in which the thread was started.
    started_in: AtomicU32,
    running: Mutex<Option<ForkGuard<Running<T>>>>,
}

/// The thread ends once `sender` is dropped.
struct Running<T> {
    sender: Arc<SyncSender<T>>,
    worker: JoinHandle<()>,
}

/// The queue of a [`BackgroundThread`]. A forked child inherits it without the thread, and discards the items.
pub(crate) struct Queue<T>(ForkGuard<Weak<SyncSender<T>>>);

impl<T> Queue<T> {
    /// Whether the thread belongs to this process.
    pub(crate) fn is_local(&self) -> bool {
        self.0.get().is_ok()
    }

    /// Never waits. Drops the item if the queue is full, or the thread has stopped.
    pub(crate) fn send(&self, item: T) {
        if let Some(sender) = self.0.get().ok().and_then(Weak::upgrade) {
            let _ = sender.try_send(item);
        }
    }
}

impl<T: Send + 'static> BackgroundThread<T> {
    pub(crate) const fn new(name: &'static str, max_queued: usize, handle: fn(Python<'_>, T)) -> Self {
        Self { name, max_queued, handle, started_in: AtomicU32::new(0), running: Mutex::new(None) }
    }

    /// Starts the thread, once per process. Returns its queue, unless it could not start or has stopped.
    ///
    /// `stop_function` names a function of the module that calls [`stop`](Self::stop). It runs at exit, so that the thread
    /// runs no Python code while the interpreter shuts down.
    pub(crate) fn start(&self, py: Python<'_>, stop_function: &str) -> PyResult<Option<Queue<T>>> {
        let started_in = self.started_in.swap(fork::process_id(), Ordering::Relaxed);
        if started_in != fork::process_id() && self.spawn(py) {
            let stop = py.import("cursus_consumer._native")?.getattr(stop_function)?;
            py.import("atexit")?.call_method1("register", (stop,))?;
        }

        let running = self.running.lock();
        let running = running.as_ref().and_then(|running| running.get().ok());
        Ok(running.map(|running| Queue(ForkGuard::new(Arc::downgrade(&running.sender)))))
    }

    /// Returns false if no thread can be spawned.
    fn spawn(&self, py: Python<'_>) -> bool {
        let (sender, items) = sync_channel(self.max_queued);
        // A channel would park this thread, which aborts a forked child on macOS.
        let started = Arc::new(Barrier::new(2));
        let starting = Arc::clone(&started);
        let handle = self.handle;
        let builder = thread::Builder::new().name(self.name.to_owned());
        let Ok(worker) = with_signals_blocked(|| builder.spawn(move || run(&starting, items, handle))) else {
            return false;
        };

        let running = ForkGuard::new(Running { sender: Arc::new(sender), worker });
        let before = self.running.lock().replace(running);
        drop(before);

        // Return only once the thread has its Python thread state, because the caller may fork next.
        py.detach(move || started.wait());
        true
    }

    /// Lets the thread handle its queued items and end.
    pub(crate) fn stop(&self, py: Python<'_>) -> PyResult<()> {
        let running = self.running.lock().take();
        // Do nothing if the thread is not running, or if it belongs to the parent of this forked process.
        let Some(Ok(Running { sender, worker })) = running.map(ForkGuard::into_inner) else { return Ok(()) };
        detached(py, || {
            drop(sender);
            // Bound the wait, because a log handler may block indefinitely.
            let until = Instant::now() + SHUTDOWN_TIMEOUT;
            while !worker.is_finished() && Instant::now() < until {
                thread::sleep(Duration::from_millis(1));
            }
            Ok(())
        })
    }
}

/// The body of the thread. It creates its Python thread state once, and then passes `starting`.
fn run<T: Send>(starting: &Barrier, items: Receiver<T>, handle: fn(Python<'_>, T)) {
    let attached = Python::try_attach(|py| {
        py.detach(|| {
            starting.wait();
            for item in items {
                if Python::try_attach(|py| handle(py, item)).is_none() {
                    return;
                }
            }
        });
    });
    if attached.is_none() {
        starting.wait();
    }
}
