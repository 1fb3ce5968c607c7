//! The HTTP server for probes, metrics, statistics and the status page.
//!
//! One thread serves the connections and answers the probes. A second formats the metrics and statistics, which takes
//! long with many partitions.

mod connections;
mod hosts;
mod json;
mod listener;
mod monitored;
mod page;
mod routes;

use std::net::SocketAddr;
#[cfg(unix)]
use std::os::fd::{AsRawFd, RawFd};
use std::sync::Arc;
use std::thread::JoinHandle;
use std::{io, mem, process};

use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

use super::own_thread;
use crate::{Consumer, Error, ErrorKind, Result};
use hosts::Hosts;
use monitored::MonitoredConsumer;
use routes::Routes;

/// Serves the consumers' health and metrics over HTTP, until the returned server is closed or dropped. It needs the Cargo
/// feature `monitoring`.
///
/// | Path | Response |
/// | --- | --- |
/// | `/livez`, `/readyz` | 200 if every consumer is [live or ready](Consumer::health), or else 503 with the reasons |
/// | `/metrics` | The [metrics](crate::metrics) in Prometheus's text format |
/// | `/stats` | The health and statistics as JSON |
/// | `/` | A status page |
///
/// While another consumer is open, the probes ignore one that a signal or the end of its job has closed. They do fail
/// if one has had a fatal error. They also fail if your own code has stopped or closed one, because an error may be the
/// reason.
///
/// The server answers only GET and HEAD, and ignores any query. HAProxy's checks use OPTIONS by default, so write
/// `option httpchk GET /readyz`.
///
/// `address` is `host:port`, so `:8000` and `8000` are refused. Port 0 selects a free port. The call blocks while it
/// looks up a host name.
///
/// The server has its own threads and no authentication. Its reasons therefore give the type, code and location of a
/// handler's error instead of the message. It does not keep a consumer alive, and reports a dropped one as closed.
///
/// On a loopback address, it answers 403 unless a request's `Host` is an IP address, `localhost`, `*.localhost`,
/// `host.docker.internal` or the host in `address`. Make a proxy send `Host: localhost`.
///
/// A connection carries one request, with up to 32 KiB of headers, and is closed after at most 10 s. Up to 128 stay
/// open, and a further one replaces the oldest. Idle connections therefore cannot block a probe, but it needs one free
/// file descriptor.
///
/// Of an `anyhow::Error`, the server can name only an `io::Error` among its causes.
///
/// Drop a server before you start another on its address. A child that is forked without `exec` must close the server's
/// `as_raw_fd()` itself, or it keeps the port.
///
/// # Statistics as JSON
///
/// `/stats` returns `{"consumers": [...]}`, with these fields for each consumer, in snake case in every language:
///
/// | Field | Value |
/// | --- | --- |
/// | `consumer`, `group`, `topics` | The number in the metrics' `consumer` label, the `group_id` and the subscription |
/// | `health` | `live`, `ready` and `reason` |
/// | `retired` | Whether the probes and the status page's title ignore this closed consumer, such as a finished job, because another is open |
/// | `processed` | The number of records that polls and loops have returned, or whose handler has succeeded |
/// | `waiting` | The number of records, or of batches in `run_batches`, that wait for a dependency, an assumed outage or the failure budget |
/// | `warnings` | The lasting failures that leave the consumer ready, as a list of sentences |
/// | `throughput` | The status page's `arrivals_per_second`, `call_seconds`, `slots`, `catch_up_seconds` and `trend`, which is `keeping_up`, `catching_up`, `not_catching_up` or `falling_behind`. Each is null while it is unknown. `places` lists where Python's calls spend their time, each with its `place` and `share` |
/// | `statistics` | The statistics, or null for a dropped consumer. `last_error` is left out, because it has the message of a handler's error |
///
/// # Errors
///
/// [`ErrorKind::InvalidArgument`] if there is no consumer, the address is invalid or its port is taken, and
/// [`ErrorKind::Internal`] if the process has run out of threads or files.
///
/// # Examples
///
/// ```no_run
/// # fn example(consumer: cursus_consumer::Consumer) -> cursus_consumer::Result<()> {
/// let server = cursus_consumer::serve_monitoring([&consumer], "127.0.0.1:8000")?;
/// println!("listening on http://{}", server.address());
/// # Ok(()) }
/// ```
pub fn serve_monitoring<'a>(
    consumers: impl IntoIterator<Item = &'a Consumer>,
    address: &str,
) -> Result<MonitoringServer> {
    let mut monitored: Vec<MonitoredConsumer> = Vec::new();
    for consumer in consumers {
        if !monitored.iter().any(|other| other.refers_to(consumer)) {
            monitored.push(MonitoredConsumer::new(consumer));
        }
    }
    if monitored.is_empty() {
        return Err(Error::new(ErrorKind::InvalidArgument, "there is no consumer to monitor: pass at least one"));
    }

    let listener = listener::bind(address)?;
    MonitoringServer::start(listener, address, monitored.into()).map_err(|error| {
        let remedy = "Raise the process's limits on threads and files";
        Error::new(ErrorKind::Internal, format!("cannot start the monitoring server: {error}. {remedy}"))
    })
}

/// A server that [`serve_monitoring`] has started.
#[derive(Debug)]
#[must_use = "the server stops when it is dropped"]
pub struct MonitoringServer {
    address: SocketAddr,
    consumers: Arc<[MonitoredConsumer]>,
    closing: CancellationToken,
    thread: Option<JoinHandle<()>>,
    process: u32,
    #[cfg(unix)]
    descriptor: RawFd,
}

impl MonitoringServer {
    fn start(
        listener: std::net::TcpListener,
        requested: &str,
        consumers: Arc<[MonitoredConsumer]>,
    ) -> io::Result<Self> {
        listener.set_nonblocking(true)?;
        let address = listener.local_addr()?;
        #[cfg(unix)]
        let descriptor = listener.as_raw_fd();
        let closing = CancellationToken::new();
        let routes = Routes::new(Arc::clone(&consumers), Hosts::new(requested, address));
        let thread = own_thread::spawn("cursus-monitor", || {
            let listener = TcpListener::from_std(listener)?;
            Ok(connections::serve(listener, routes, closing.clone()))
        })?;
        Ok(Self {
            address,
            consumers,
            closing,
            thread: Some(thread),
            process: process::id(),
            #[cfg(unix)]
            descriptor,
        })
    }

    /// Returns the address that the server listens on, with the real port if port 0 was requested.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// For the bindings, whose servers outlive their handles: whether this one must make way for a new server on
    /// `address`, because all its consumers have closed.
    #[doc(hidden)]
    pub fn yields_to(&self, address: &str) -> bool {
        self.consumers.iter().all(MonitoredConsumer::is_closed) && listener::occupies(self.address, address)
    }

    /// Ends the connections and frees the port, as dropping the server does. It waits for no client.
    pub fn close(self) {
        drop(self);
    }
}

/// The listening socket. A program that forks without `exec` closes it in the child, so that the child does not keep the
/// port.
#[cfg(unix)]
impl AsRawFd for MonitoringServer {
    fn as_raw_fd(&self) -> RawFd {
        self.descriptor
    }
}

impl Drop for MonitoringServer {
    fn drop(&mut self) {
        let Some(thread) = self.thread.take() else { return };
        if self.process != process::id() {
            // The thread does not exist in a forked child.
            mem::forget(thread);
            return;
        }
        self.closing.cancel();
        let _ = thread.join();
    }
}
