//! Opens connections: DNS, TCP and TLS here, then the protocol handshake through a [`Connector`].

use std::net::SocketAddr;
use std::time::Duration;

use cursus_net::BoxFuture;
use tokio::time::{Instant, timeout, timeout_at};

use super::address::Address;
use super::call::LinkContext;
use super::codec::Codec;
use super::connection::{Connection, describe};
use super::handshake::{Handshake, Refusal};

/// Selects a wire version and performs its handshake.
pub(crate) trait Connector: Send + Sync {
    /// Returns a connection that is ready for requests. May dial more than once.
    fn connect<'a>(&'a self, dialer: &'a Dialer<'a>) -> BoxFuture<'a, Result<Connection, Refusal>>;
}

/// Opens sockets to one resolved address.
pub(crate) struct Dialer<'a> {
    host: &'a str,
    address: SocketAddr,
    timeout: Duration,
    context: &'a LinkContext,
}

impl Dialer<'_> {
    /// Connects, and starts TLS if it is configured.
    pub(crate) async fn dial(&self, codec: impl Codec + 'static) -> Result<Connection, Refusal> {
        let secured = async {
            let socket = self.context.network.connect(self.address).await.map_err(|error| describe(&error))?;
            self.handshake().secure(socket, self.host, self.address).await
        };
        let socket = timeout(self.timeout, secured).await.map_err(|_| "no connection in time".to_owned())??;
        Ok(Connection::new(socket, Box::new(codec), self.context))
    }

    pub(crate) fn handshake(&self) -> &Handshake {
        &self.context.handshake
    }
}

/// Connects to the first address of the host that answers and lets us in.
pub(super) async fn connect(address: &Address, context: &LinkContext) -> Result<Connection, String> {
    match find(address, context).await {
        Ok(connection) => {
            context.handshake.connected(address);
            Ok(connection)
        }
        Err(refusal) => {
            context.handshake.note(address, &refusal);
            Err(refusal.to_string())
        }
    }
}

async fn find(address: &Address, context: &LinkContext) -> Result<Connection, Refusal> {
    let deadline = Instant::now() + context.connect_timeout;
    let resolved = timeout_at(deadline, context.network.resolve(&address.host, address.port));
    let addresses = match resolved.await {
        Err(_) => return Err("the host name was not resolved in time".to_owned().into()),
        Ok(Err(error)) => return Err(format!("the host name can't be resolved: {error}").into()),
        Ok(Ok(addresses)) if addresses.is_empty() => return Err("the host name has no address".to_owned().into()),
        Ok(Ok(addresses)) => addresses,
    };
    let mut problem = Refusal::Passing(String::new());
    for (i, candidate) in addresses.iter().enumerate() {
        // A dead address among several gets its share of the time, not all of it; one that accepts and says nothing, too.
        let others = addresses.len() - i - 1;
        let share = deadline.saturating_duration_since(Instant::now()) / (others + 1) as u32;
        let answers = if others == 0 { Duration::MAX } else { share };
        let dialer = Dialer { host: &address.host, address: *candidate, timeout: share, context };
        match timeout(answers, context.connector.connect(&dialer)).await {
            Ok(Ok(connection)) => return Ok(connection),
            Ok(Err(why)) => problem = problem.or(why),
            Err(_) => problem = problem.or("no answer in time".to_owned().into()),
        }
    }
    Err(problem)
}
