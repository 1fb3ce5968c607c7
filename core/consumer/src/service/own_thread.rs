//! Runs a future on a thread and a runtime of its own, where it neither delays the engine nor waits for the application.

use std::io;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use tokio::runtime::{Builder, Runtime};

/// A runtime that has not reached its thread. Unlike a plain one, it can be dropped in asynchronous code.
struct UnstartedRuntime(Option<Runtime>);

impl UnstartedRuntime {
    fn run(mut self, future: impl Future<Output = ()>) {
        if let Some(runtime) = self.0.take() {
            runtime.block_on(future);
        }
    }
}

impl Drop for UnstartedRuntime {
    fn drop(&mut self) {
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}

/// Calls `prepare` in the context of a new runtime, and then runs the future that it returns on a new thread.
pub(super) fn spawn<F>(name: &str, prepare: impl FnOnce() -> io::Result<F>) -> io::Result<JoinHandle<()>>
where
    F: Future<Output = ()> + Send + 'static,
{
    let runtime = Builder::new_current_thread()
        .thread_name(name)
        .max_blocking_threads(1)
        .thread_keep_alive(Duration::MAX)
        .enable_all()
        .build()?;
    let handle = runtime.handle().clone();
    let runtime = UnstartedRuntime(Some(runtime));
    let future = {
        let _context = handle.enter();
        prepare()?
    };
    thread::Builder::new().name(name.to_owned()).spawn(move || runtime.run(future))
}
