//! The core's monitoring server, for processes that fork and for languages with a garbage collector.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

use cursus_consumer::{Result, serve_monitoring};
use cursus_nonpoison::Mutex;

use crate::signals::with_signals_blocked;
use crate::{Client, guard};

type Servers = BTreeMap<u64, cursus_consumer::MonitoringServer>;

/// This process's open servers. A fork takes the lock too, so a child never inherits a port that is not listed here.
static SERVERS: Mutex<Servers> = Mutex::new(BTreeMap::new());

/// A handle to a monitoring server. Dropping it does not stop the server.
#[derive(Debug)]
pub struct MonitoringServer {
    id: u64,
    address: String,
}

impl MonitoringServer {
    /// Serves the consumers' probes, metrics, statistics and status page on `address`. It first closes a server that
    /// holds the address for closed consumers, such as that of a retry loop's last attempt.
    pub fn start(clients: &[&Client], address: &str) -> Result<Self> {
        static NEXT_ID: AtomicU64 = AtomicU64::new(0);
        guard(|| {
            let consumers = clients.iter().map(|client| client.consumer()).collect::<Result<Vec<_>>>()?;
            #[cfg(unix)]
            forks::install_handlers();
            with_signals_blocked(|| {
                let mut servers = SERVERS.lock();
                servers.retain(|_, server| !server.yields_to(address));
                let server = serve_monitoring(consumers, address)?;
                let address = server.address().to_string();
                let id = NEXT_ID.fetch_add(1, Ordering::Relaxed);
                servers.insert(id, server);
                Ok(Self { id, address })
            })
        })
    }

    /// Returns `host:port`, with the real port if port 0 was requested.
    pub fn address(&self) -> &str {
        &self.address
    }

    /// Stops the server and frees its port. It does nothing after the first call, or in a forked child.
    pub fn close(&self) {
        let mut servers = SERVERS.lock();
        if let Some(server) = servers.remove(&self.id) {
            server.close();
        }
    }
}

/// Closes the ports in a forked child, which would otherwise keep the service from restarting.
#[cfg(unix)]
#[allow(unsafe_code)]
mod forks {
    use std::cell::Cell;
    use std::mem::{self, ManuallyDrop};
    use std::os::fd::AsRawFd;
    use std::sync::Once;

    use cursus_nonpoison::MutexGuard;

    use super::{SERVERS, Servers};

    thread_local! {
        /// The lock, while this thread forks. Without a destructor, the variable is also usable while a thread exits.
        static HELD: Cell<Option<ManuallyDrop<MutexGuard<'static, Servers>>>> = const { Cell::new(None) };
    }

    pub(super) fn install_handlers() {
        static INSTALL: Once = Once::new();
        INSTALL.call_once(|| {
            // SAFETY: the child's handler only closes descriptors and releases a lock that its own thread holds.
            unsafe { libc::pthread_atfork(Some(before_fork), Some(in_parent), Some(in_child)) };
        });
    }

    fn take_lock() -> Option<MutexGuard<'static, Servers>> {
        HELD.take().map(ManuallyDrop::into_inner)
    }

    extern "C" fn before_fork() {
        HELD.set(Some(ManuallyDrop::new(SERVERS.lock())));
    }

    extern "C" fn in_parent() {
        drop(take_lock());
    }

    extern "C" fn in_child() {
        let Some(mut servers) = take_lock() else { return };
        let inherited = ManuallyDrop::new(mem::take(&mut *servers));
        for server in inherited.values() {
            // SAFETY: the descriptor's owner is the server's thread, which does not exist in the child.
            unsafe { libc::close(server.as_raw_fd()) };
        }
    }
}
