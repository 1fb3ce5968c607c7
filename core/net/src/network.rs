use std::future::Future;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;

use tokio::io::{AsyncRead, AsyncWrite};

/// The boxed future that the methods of `Network` and `Listener` return.
pub type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// A connected byte stream.
pub trait Socket: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Socket for T {}

/// Creates connections and listeners. [`Tcp`](crate::Tcp) is the default implementation.
pub trait Network: Send + Sync + 'static {
    /// Resolves a host name to addresses, in the order in which to try them.
    fn resolve<'a>(&'a self, host: &'a str, port: u16) -> BoxFuture<'a, io::Result<Vec<SocketAddr>>>;

    /// Opens a connection. The caller applies the timeout.
    fn connect(&self, address: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn Socket>>>;

    /// Listens on an address; port 0 asks for a free port.
    fn listen(&self, address: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn Listener>>>;
}

/// Keeps the operating system from assigning a port to another socket, until it is dropped.
pub type PortReservation = Arc<dyn Send + Sync>;

/// A listening socket. Dropping it stops listening.
pub trait Listener: Send + Sync {
    /// Returns the bound address, including the port that was chosen.
    ///
    /// # Errors
    ///
    /// Any I/O error from querying the socket.
    fn local_address(&self) -> io::Result<SocketAddr>;

    /// Accepts a connection and returns it with the peer's address.
    fn accept(&self) -> BoxFuture<'_, io::Result<(Box<dyn Socket>, SocketAddr)>>;

    /// Returns a guard that keeps the listener's port reserved after the listener is dropped, if the platform supports
    /// that. Connections to the port are then refused, and only a [`Network::listen`] that names the port can bind it.
    fn reserve_port(&self) -> Option<PortReservation> {
        None
    }
}
