//! A broker's lifecycle: listening, accepting connections and shutting down.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use cursus_net::{Listener, Network, Socket};
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsAcceptor;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::connection::Connection;
use super::switch::run_unless_suspended;
use super::{binary, text};
use crate::shared::Shared;
use crate::state::{ConnectionHandle, Running, SharedListener};
use crate::watch;

/// The connection limit per broker. Further clients can connect, but are served only when a slot becomes free.
const MAX_CONNECTIONS: usize = 1_000;

/// How many requests a Wire v2 broker runs at once. Further ones wait silently.
const MAX_REQUESTS: usize = 256;

/// How long a graceful shutdown waits for requests in progress.
const GRACE: Duration = Duration::from_secs(1);

/// Binds an address, retrying while the port is in use. A cluster that was just dropped, or an outgoing connection, may
/// hold it briefly.
pub(crate) async fn listen(
    network: &Arc<dyn Network>,
    address: SocketAddr,
    time_limit: Duration,
) -> io::Result<Box<dyn Listener>> {
    let listening = async {
        loop {
            match bind(network, address).await {
                Err(error) if error.kind() == io::ErrorKind::AddrInUse => sleep(Duration::from_millis(20)).await,
                other => break other,
            }
        }
    };
    timeout(time_limit, listening).await.unwrap_or_else(|_| Err(io::ErrorKind::AddrInUse.into()))
}

/// Binds an address. On Windows, a runtime thread does that: under Wine, a listener gets no readiness event if the
/// thread that registered it has exited, as the caller's may.
async fn bind(network: &Arc<dyn Network>, address: SocketAddr) -> io::Result<Box<dyn Listener>> {
    let network = Arc::clone(network);
    let binding = async move { network.listen(address).await };
    if cfg!(windows) { tokio::spawn(binding).await? } else { binding.await }
}

/// Starts a broker on a bound listener.
pub(crate) fn launch(shared: &Arc<Shared>, broker: usize, listener: Box<dyn Listener>) {
    let running = Running {
        cut: shared.root.child_token(),
        drain: CancellationToken::new(),
        paused: watch::Sender::new(false),
        slots: Arc::new(Semaphore::new(MAX_CONNECTIONS)),
        requests: Arc::new(Semaphore::new(MAX_REQUESTS)),
        tasks: TaskTracker::new(),
    };
    let (acceptor, entered) = watch::channel(SharedListener(Arc::from(listener)));
    shared.change(|state| {
        if let Some(found) = state.brokers.get_mut(broker) {
            found.running = Some(running.clone());
            found.acceptor = Some(acceptor);
        }
    });

    let accepting = accept(shared.clone(), entered);
    let Running { cut, drain, paused, tasks, .. } = running;
    tasks.spawn(async move {
        tokio::select! {
            biased;
            () = cut.cancelled() => {}
            () = drain.cancelled() => {}
            () = run_unless_suspended([paused.subscribe()], accepting) => {}
        }
    });
}

/// Marks a broker as down, and returns its tasks for the caller to stop. Returns `None` if it is already down or does
/// not exist.
pub(crate) fn take_down(shared: &Shared, broker: usize) -> Option<Running> {
    shared.change(|state| {
        let leaders_at_shutdown = state.topics.iter().map(|(name, topic)| (name.clone(), topic.leaders())).collect();
        let found = state.brokers.get_mut(broker)?;
        found.leaders_at_shutdown = leaders_at_shutdown;
        // If the broker is paused, keep the start of the pause as the time at which it became unavailable.
        if !found.is_unavailable() {
            found.unavailable_since = shared.clock.now();
        }

        found.paused = None;
        found.cut_off = None;
        found.acceptor = None;
        let running = found.running.take();
        if running.is_some() {
            state.copy_led_logs(broker);
        }
        state.elect_raft_leader(shared.clock.now());
        running
    })
}

/// How a broker stops.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Shutdown {
    /// Requests in progress get [`GRACE`] to finish.
    Graceful,
    Immediate,
}

/// Stops a broker's tasks. The listener is closed on return.
pub(crate) async fn end(running: Running, shutdown: Shutdown) {
    running.tasks.close();
    if shutdown == Shutdown::Graceful {
        running.drain.cancel();
        let _ = timeout(GRACE, running.tasks.wait()).await;
    }
    running.cut.cancel();
    running.tasks.wait().await;
}

/// Accepts connections until the broker's listener is removed.
async fn accept(shared: Arc<Shared>, mut acceptor: watch::Receiver<SharedListener>) {
    loop {
        let SharedListener(listener) = acceptor.borrow_and_update().clone();
        let accepted = tokio::select! {
            biased;
            changed = acceptor.changed() => match changed {
                Ok(()) => continue,
                Err(_) => return,
            },
            accepted = listener.accept() => accepted,
        };
        match accepted {
            Ok((socket, _)) => {
                if let Some((listed, running)) = Registration::enter(&shared, &*listener) {
                    running.tasks.spawn(serve(listed, running.clone(), socket));
                }
            }
            // The process is probably out of file descriptors. Retry after a delay.
            Err(_) => sleep(Duration::from_millis(20)).await,
        }
    }
}

/// Keeps a connection in its broker's list of open connections until this value is dropped.
struct Registration {
    shared: Arc<Shared>,
    broker: usize,
    id: u64,
    cut: CancellationToken,
    frozen: watch::Receiver<bool>,
    delay: watch::Receiver<Duration>,
}

impl Registration {
    /// Adds a new connection to the broker that now has the listener's address. The broker is looked up each time,
    /// because `Cluster::swap_addresses` moves listeners between brokers. Returns `None` if it is down.
    fn enter(shared: &Arc<Shared>, listener: &dyn Listener) -> Option<(Self, Running)> {
        let address = listener.local_address().ok()?;
        shared.change(|state| {
            let id = state.next_connection;
            let (broker, found) = (0..).zip(&mut state.brokers).find(|(_, broker)| broker.address == address)?;
            let running = found.running.clone()?;
            state.next_connection += 1;

            let cut = running.cut.child_token();
            let (freeze, frozen) = watch::channel(false);
            let delay = found.delay.subscribe();
            found.connections.insert(id, ConnectionHandle { cut: cut.clone(), freeze });
            Some((Self { shared: shared.clone(), broker, id, cut, frozen, delay }, running))
        })
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        self.shared.change(|state| {
            if let Some(broker) = state.brokers.get_mut(self.broker) {
                broker.connections.remove(&self.id);
            }
        });
    }
}

async fn serve(listed: Registration, running: Running, socket: Box<dyn Socket>) -> io::Result<()> {
    let cut = listed.cut.clone();
    let mut frozen = listed.frozen.clone();
    let switches = [running.paused.subscribe(), frozen.clone()];
    let drain = running.drain.clone();
    let shutdown_signal = running.drain.clone();
    let slots = running.slots.clone();

    let served = async {
        let _slot = tokio::select! {
            biased;
            slot = slots.acquire() => slot,
            () = drain.cancelled() => return Ok(()),
        };
        let socket = match listed.shared.read(|state| state.access.tls.clone()) {
            Some(config) => Box::new(TlsAcceptor::from(config).accept(socket).await?),
            None => socket,
        };
        let (connection, reader) = Connection::new(
            listed.shared.clone(),
            listed.broker,
            listed.id,
            running,
            listed.delay.clone(),
            listed.cut.clone(),
            socket,
        );
        if listed.shared.options.is_v2() {
            connection.run(Box::pin(binary::serve(&connection, reader))).await
        } else {
            connection.run(Box::pin(text::serve(&connection, reader))).await
        }
    };

    // A graceful shutdown does not wait for connections that a test has frozen (made unresponsive).
    let frozen_at_the_end = async {
        // This cannot fail, because the broker's list of open connections holds the sender until this connection ends.
        let _ = frozen.wait_for(|frozen| *frozen).await.is_ok();
        shutdown_signal.cancelled().await;
    };
    tokio::select! {
        biased;
        () = cut.cancelled() => Ok(()),
        () = frozen_at_the_end => Ok(()),
        ended = run_unless_suspended(switches, served) => ended,
    }
}
