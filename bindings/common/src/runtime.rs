//! The Tokio runtime that all consumers and clusters of a process share. It is created on first use and never dropped.

use std::sync::{Arc, Mutex};
use std::time::Duration;
use std::{mem, thread};

use arc_swap::ArcSwapOption;
use cursus_consumer::{Environment, Result};
use tokio::runtime::{Builder, Handle, Runtime};

use crate::fork;
use crate::network::SystemNetwork;
use crate::resources::resource_exhausted;
use crate::signals::{block_signals, with_signals_blocked};

/// Two threads are enough for network I/O and decoding, and leave the other cores to the application.
const WORKERS: usize = 2;

struct ProcessRuntime {
    process: u32,
    runtime: Runtime,
}

/// The runtime and the id of the process that created it. Access is lock-free, because a lock held by another thread
/// during a fork would stay locked in the child.
static SLOT: ArcSwapOption<ProcessRuntime> = ArcSwapOption::const_empty();

/// Returns the runtime of this process. A forked child gets a new one.
pub fn handle() -> Result<Handle> {
    loop {
        let found = SLOT.load();
        if let Some(slot) = found.as_ref()
            && slot.process == fork::process_id()
        {
            return Ok(slot.runtime.handle().clone());
        }

        let created = Arc::new(ProcessRuntime { process: fork::process_id(), runtime: with_signals_blocked(build)? });
        let before = SLOT.compare_and_swap(&found, Some(Arc::clone(&created)));
        let installed = match (before.as_ref(), found.as_ref()) {
            (None, None) => true,
            (Some(before), Some(found)) => Arc::ptr_eq(before, found),
            _ => false,
        };
        if installed {
            // Leak an inherited runtime: its threads do not exist here, and its sockets belong to the parent.
            mem::forget(found.clone());
        } else if let Ok(lost) = Arc::try_unwrap(created).map_err(drop) {
            // Another thread installed its runtime first.
            lost.runtime.shutdown_background();
        }
    }
}

/// Returns the `Environment` to create a consumer with: it uses the real network and the shared Tokio runtime.
pub fn environment() -> Result<Environment> {
    Ok(Environment::on(handle()?).with_network(Arc::new(SystemNetwork)))
}

fn build() -> Result<Runtime> {
    // The threads live as long as the process, so `FreeLibrary` must not unmap their code.
    #[cfg(windows)]
    crate::windows::pin_library();
    check_threads()?;
    Builder::new_multi_thread()
        .worker_threads(WORKERS)
        .thread_name("cursus")
        // A thread for file reads inherits the mask of whichever thread first needs it.
        .on_thread_start(block_signals)
        // Keep those threads. Tokio joins the last one to exit only at shutdown, which ThreadSanitizer reports as a leak.
        .thread_keep_alive(Duration::MAX)
        .enable_all()
        .build()
        .map_err(|error| resource_exhausted("files", &error))
}

/// Checks that the worker threads can be spawned, because Tokio panics if they cannot.
fn check_threads() -> Result<()> {
    let gate = Mutex::new(());
    let outcome = thread::scope(|threads| {
        let closed = gate.lock();
        let wait = || drop(gate.lock());
        let spawned = [(); WORKERS].map(|()| thread::Builder::new().spawn_scoped(threads, wait));
        drop(closed);

        // Join them all here. The scope would park this thread instead, which aborts a forked child on macOS.
        let mut outcome = Ok(());
        for thread in spawned {
            match thread {
                Ok(thread) => drop(thread.join()),
                Err(error) if outcome.is_ok() => outcome = Err(error),
                Err(_) => {}
            }
        }
        outcome
    });
    outcome.map_err(|error| resource_exhausted("threads", &error))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn concurrent_threads_get_the_same_runtime() {
        let ids: Vec<_> = thread::scope(|scope| {
            let threads: Vec<_> = (0..8).map(|_| scope.spawn(|| handle().unwrap().id())).collect();
            threads.into_iter().map(|thread| thread.join().unwrap()).collect()
        });
        assert!(ids.iter().all(|id| *id == ids[0]), "{ids:?}");
    }

    #[test]
    fn tasks_run_on_named_threads() {
        let name = handle().unwrap().spawn(async { thread::current().name().map(str::to_owned) });
        let name = std::pin::pin!(name);
        let name = crate::future::blocking::block_for(name, Duration::from_secs(10)).expect("it ends");
        assert_eq!(name.unwrap().as_deref(), Some("cursus"));
    }
}
