//! The bindings' network: the system's TCP, with each name lookup on a thread that ends with it.
//!
//! The shared runtime never ends its blocking threads, so a burst of lookups there would leave threads behind.

use std::net::{IpAddr, SocketAddr};
use std::{io, thread};

use cursus_net::{BoxFuture, Listener, Network, Socket, Tcp};
use tokio::sync::oneshot;

use crate::resources::resource_exhausted;
use crate::signals::with_signals_blocked;

pub(crate) struct SystemNetwork;

impl Network for SystemNetwork {
    fn resolve<'a>(&'a self, host: &'a str, port: u16) -> BoxFuture<'a, io::Result<Vec<SocketAddr>>> {
        if host.parse::<IpAddr>().is_ok() {
            return Tcp.resolve(host, port);
        }
        let host = host.to_owned();
        Box::pin(on_own_thread(move || Tcp::resolve_blocking(&host, port)))
    }

    fn connect(&self, address: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn Socket>>> {
        Tcp.connect(address)
    }

    fn listen(&self, address: SocketAddr) -> BoxFuture<'_, io::Result<Box<dyn Listener>>> {
        Tcp.listen(address)
    }
}

/// The thread is detached, so neither a close nor the process's exit waits for it.
async fn on_own_thread<T: Send + 'static>(lookup: impl FnOnce() -> io::Result<T> + Send + 'static) -> io::Result<T> {
    let (sender, receiver) = oneshot::channel();
    let builder = thread::Builder::new().name("cursus-lookup".to_owned());
    let run = move || {
        let _ = sender.send(lookup());
    };
    if let Err(error) = with_signals_blocked(|| builder.spawn(run)) {
        let message = resource_exhausted("threads", &error).to_string();
        return Err(io::Error::new(io::ErrorKind::WouldBlock, message));
    }
    receiver.await.map_err(io::Error::other)?
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::pin::pin;
    use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
    use std::time::Duration;

    use futures_util::FutureExt;

    use super::*;
    use crate::future::blocking::block_for;

    const TIMEOUT: Duration = Duration::from_secs(30);

    thread_local! {
        static UNTIL_EXIT: Cell<Option<Sender<()>>> = const { Cell::new(None) };
    }

    #[test]
    fn a_lookup_and_its_thread_end_while_another_is_stuck() {
        let (_release, released) = channel::<()>();
        assert!(on_own_thread(move || Ok(released.recv())).now_or_never().is_none());
        let (alive, exited) = channel();
        let lookup = pin!(on_own_thread(move || {
            UNTIL_EXIT.set(Some(alive));
            Ok("an address")
        }));
        assert_eq!(block_for(lookup, TIMEOUT).expect("it ends").unwrap(), "an address");
        assert_eq!(exited.recv_timeout(TIMEOUT), Err(RecvTimeoutError::Disconnected));
    }
}
