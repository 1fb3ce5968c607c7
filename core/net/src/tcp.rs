use std::io::{self, IoSlice};
use std::net::{SocketAddr, ToSocketAddrs};
use std::pin::Pin;
use std::process;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, Interest, ReadBuf};
use tokio::net::{TcpListener, TcpSocket, TcpStream};

use crate::network::{BoxFuture, Listener, Network, PortReservation, Socket};

/// The operating system's TCP. It sets `TCP_NODELAY`, because frames are written whole and should be sent immediately.
#[derive(Debug, Default, Clone, Copy)]
pub struct Tcp;

impl Tcp {
    /// Like [`Network::resolve`], but blocks the calling thread instead of one of the runtime's.
    ///
    /// # Errors
    ///
    /// The system resolver's error, or the lack of descriptors that caused it.
    pub fn resolve_blocking(host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
        Ok((host, port).to_socket_addrs().map_err(cause_of_failed_lookup)?.collect())
    }
}

// Outside tests, only this file may use tokio's sockets. Other code goes through `Network`, so that the simulation can
// replace them.
#[allow(clippy::disallowed_methods)]
impl Network for Tcp {
    fn resolve<'a>(&'a self, host: &'a str, port: u16) -> BoxFuture<'a, io::Result<Vec<SocketAddr>>> {
        Box::pin(async move {
            // An IP address needs no DNS lookup, which would occupy a blocking thread.
            if let Ok(address) = host.parse() {
                return Ok(vec![SocketAddr::new(address, port)]);
            }
            let addresses = tokio::net::lookup_host((host, port)).await.map_err(cause_of_failed_lookup)?;
            Ok(addresses.collect())
        })
    }

    fn connect(&self, address: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn Socket>>> {
        Box::pin(async move { TcpConnection::new(TcpStream::connect(address).await?) })
    }

    fn listen(&self, address: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn Listener>>> {
        Box::pin(async move {
            // Reserve the port with a second socket that is bound but never listens. Only Linux lets a listener share
            // its address with such a socket.
            let reservation = if cfg!(target_os = "linux") { Some(bind_idle(address)?) } else { None };
            let address = match &reservation {
                Some(socket) => socket.local_addr()?,
                None => address,
            };
            let listener = ShutdownOnDrop::new(TcpListener::bind(address).await?);
            Ok(Box::new(TcpAcceptor { listener, reservation: reservation.map(Arc::new) }) as Box<dyn Listener>)
        })
    }
}

/// Whether the error says that the process or the system has reached its limit of open files.
pub fn is_out_of_descriptors(error: &io::Error) -> bool {
    #[cfg(unix)]
    let codes = [rustix::io::Errno::MFILE.raw_os_error(), rustix::io::Errno::NFILE.raw_os_error()];
    #[cfg(not(unix))]
    let codes = [10024]; // WSAEMFILE
    error.raw_os_error().is_some_and(|code| codes.contains(&code))
}

/// A resolver that cannot open its files may report an unknown name, so this checks for a free descriptor.
fn cause_of_failed_lookup(reported: io::Error) -> io::Error {
    match TcpSocket::new_v4() {
        Err(error) if is_out_of_descriptors(&error) => error,
        _ => reported,
    }
}

/// Binds a socket that never listens. The kernel skips its port when it chooses a free one.
fn bind_idle(address: SocketAddr) -> io::Result<TcpSocket> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    Ok(socket)
}

/// Shuts a socket down on drop, so that it closes even if a forked child holds a copy of the descriptor. A drop in the
/// child does not shut it down, so that the parent can keep using it.
///
/// Only Linux can shut down a listener. Elsewhere, its port stays open until the child has exited.
struct ShutdownOnDrop<T: AsSocket> {
    socket: T,
    process: u32,
}

impl<T: AsSocket> ShutdownOnDrop<T> {
    fn new(socket: T) -> Self {
        Self { socket, process: process::id() }
    }
}

impl<T: AsSocket> Drop for ShutdownOnDrop<T> {
    fn drop(&mut self) {
        if self.process == process::id() {
            self.socket.shut_down();
        }
    }
}

trait AsSocket {
    fn shut_down(&self);
}

#[cfg(unix)]
impl<T: std::os::fd::AsFd> AsSocket for T {
    fn shut_down(&self) {
        // An error means that the socket is already disconnected, or is a listener outside Linux.
        let _ = rustix::net::shutdown(self, rustix::net::Shutdown::Both);
    }
}

/// On platforms without fork, closing the socket is enough.
#[cfg(not(unix))]
impl<T> AsSocket for T {
    fn shut_down(&self) {}
}

struct TcpAcceptor {
    listener: ShutdownOnDrop<TcpListener>,
    reservation: Option<Arc<TcpSocket>>,
}

impl Listener for TcpAcceptor {
    fn local_address(&self) -> io::Result<SocketAddr> {
        self.listener.socket.local_addr()
    }

    fn accept(&self) -> BoxFuture<'_, io::Result<(Box<dyn Socket>, SocketAddr)>> {
        Box::pin(async move {
            let (stream, peer) = self.listener.socket.accept().await?;
            Ok((TcpConnection::new(stream)?, peer))
        })
    }

    fn reserve_port(&self) -> Option<PortReservation> {
        Some(self.reservation.clone()?)
    }
}

/// A TCP connection whose vectored writes never raise SIGPIPE. The standard library's vectored writes can raise it,
/// which would terminate a host program that does not ignore the signal, such as a typical C program.
struct TcpConnection(ShutdownOnDrop<TcpStream>);

impl TcpConnection {
    #[allow(clippy::new_ret_no_self)]
    fn new(stream: TcpStream) -> io::Result<Box<dyn Socket>> {
        stream.set_nodelay(true)?;
        Ok(Box::new(Self(ShutdownOnDrop::new(stream))))
    }
}

impl AsyncRead for TcpConnection {
    fn poll_read(mut self: Pin<&mut Self>, context: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0.socket).poll_read(context, into)
    }
}

impl AsyncWrite for TcpConnection {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0.socket).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffers: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        loop {
            let stream = &self.0.socket;
            ready!(stream.poll_write_ready(context))?;
            match stream.try_io(Interest::WRITABLE, || send(stream, buffers)) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                written => return Poll::Ready(written),
            }
        }
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0.socket).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0.socket).poll_shutdown(context)
    }
}

/// Writes as much as the socket accepts without blocking.
#[cfg(any(target_os = "linux", target_os = "android", target_os = "freebsd", target_os = "netbsd"))]
fn send(stream: &TcpStream, buffers: &[IoSlice<'_>]) -> io::Result<usize> {
    use rustix::net::{SendAncillaryBuffer, SendFlags, sendmsg};

    // `sendmsg` accepts at most `IOV_MAX` buffers.
    let buffers = &buffers[..buffers.len().min(1024)];
    Ok(sendmsg(stream, buffers, &mut SendAncillaryBuffer::default(), SendFlags::NOSIGNAL)?)
}

/// Writes only the first non-empty buffer. On these platforms a vectored write could raise SIGPIPE, but a plain write
/// cannot.
#[cfg(not(any(target_os = "linux", target_os = "android", target_os = "freebsd", target_os = "netbsd")))]
fn send(stream: &TcpStream, buffers: &[IoSlice<'_>]) -> io::Result<usize> {
    stream.try_write(buffers.iter().find(|buffer| !buffer.is_empty()).map_or(&[], |buffer| buffer))
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    /// Duplicating the descriptor simulates a fork.
    #[cfg(unix)]
    #[allow(clippy::disallowed_methods)]
    #[tokio::test]
    async fn drop_closes_a_socket_despite_a_duplicate_descriptor() {
        use std::os::fd::AsFd as _;

        let listener = ShutdownOnDrop::new(TcpListener::bind("127.0.0.1:0").await.unwrap());
        let address = listener.socket.local_addr().unwrap();
        let mut client = Tcp.connect(address).await.unwrap();
        let (accepted, _) = listener.socket.accept().await.unwrap();
        let accepted = ShutdownOnDrop::new(accepted);
        let copies = [listener.socket.as_fd(), accepted.socket.as_fd()].map(|it| it.try_clone_to_owned().unwrap());
        drop((listener, accepted));
        assert_eq!(client.read(&mut [0; 1]).await.unwrap(), 0, "the connection has ended");
        if cfg!(target_os = "linux") {
            assert!(Tcp.connect(address).await.is_err(), "the listener must be closed");
            Tcp.listen(address).await.unwrap();
        }
        drop(copies);
    }

    #[tokio::test]
    async fn bytes_go_both_ways_and_a_literal_address_resolves_to_itself() {
        let listener = Tcp.listen("127.0.0.1:0".parse().unwrap()).await.unwrap();
        let address = listener.local_address().unwrap();
        assert_eq!(Tcp.resolve("127.0.0.1", address.port()).await.unwrap(), [address]);
        let client = async {
            let mut socket = Tcp.connect(address).await.unwrap();
            socket.write_all(b"ping").await.unwrap();
            let mut answer = [0; 4];
            socket.read_exact(&mut answer).await.unwrap();
            answer
        };
        let server = async {
            let (mut socket, _) = listener.accept().await.unwrap();
            let mut asked = [0; 4];
            socket.read_exact(&mut asked).await.unwrap();
            socket.write_all(b"pong").await.unwrap();
            asked
        };
        assert_eq!(futures_util::future::join(client, server).await, (*b"pong", *b"ping"));
    }
}
