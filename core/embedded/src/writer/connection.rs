//! A writer's connection to one broker, in either wire version.

use std::io;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use cursus_net::{Network, Socket};
use cursus_wire::binary::frame::{Envelope, Status};
use cursus_wire::binary::request::Arguments;
use cursus_wire::binary::{self, negotiation};
use cursus_wire::compression::Compression;
use cursus_wire::{BrokerError, Reply, ReplyError, WireVersion, frame};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::{Instant, timeout_at};

use super::request::Encode;

/// How long one attempt waits for a connection or a reply.
pub(super) const ATTEMPT: Duration = Duration::from_secs(10);

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Address {
    pub(super) host: String,
    pub(super) port: u16,
}

impl Address {
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let wrong = || format!("{text:?} is not a broker's address: use host:port, with an IPv6 host in brackets");
        let (host, port) = text.rsplit_once(':').ok_or_else(wrong)?;
        let bracketed = host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']'));
        let host = bracketed.unwrap_or(host);
        let port = port.parse().ok().filter(|port| *port != 0).ok_or_else(wrong)?;
        if host.is_empty() || (host.contains(':') && bracketed.is_none()) {
            return Err(wrong());
        }
        Ok(Self { host: host.to_owned(), port })
    }

    fn is_loopback(&self) -> bool {
        self.host.eq_ignore_ascii_case("localhost")
            || self.host.parse::<std::net::IpAddr>().is_ok_and(|address| address.is_loopback())
    }

    /// Replaces a loopback host with the host of `reporter`, the broker that reported this address, if `reporter` is
    /// remote, or if the host is `localhost` and `reporter` has an IPv6 address. A broker without an advertised host
    /// calls itself `localhost`, which is wrong if the broker is remote, and may resolve only to IPv4 although the
    /// broker listens on IPv6.
    pub(super) fn seen_from(self, reporter: &Self) -> Self {
        let elsewhere = !reporter.is_loopback() || (self.host == "localhost" && reporter.host.contains(':'));
        if self.is_loopback() && elsewhere { Self { host: reporter.host.clone(), ..self } } else { self }
    }
}

/// Why one attempt failed.
pub(super) enum AttemptFailure {
    /// The request did not reach a broker.
    Unsent(String),
    /// The request was sent, but no valid response arrived.
    Lost(String),
    /// The request was sent, and the connection closed or broke before a reply arrived.
    Closed(String),
    Refused(BrokerError),
}

pub(super) struct Connection {
    pub(super) address: Address,
    version: WireVersion,
    socket: Box<dyn Socket>,
    buffer: BytesMut,
    last_request_id: u64,
}

impl Connection {
    pub(super) async fn open(network: &dyn Network, address: &Address, version: WireVersion) -> io::Result<Self> {
        let socket = connect(network, address).await?;
        let mut connection =
            Self { address: address.clone(), version, socket, buffer: BytesMut::new(), last_request_id: 0 };
        if version == WireVersion::V2 {
            let offer = negotiation::REQUEST.encode(&negotiation::encode_request(&[Compression::None]));
            let response = connection.exchange(&offer.map_err(io::Error::other)?).await?;
            negotiation::decode_response(&response.map_err(io::Error::other)?).map_err(io::Error::other)?;
        }
        Ok(connection)
    }

    /// Sends a frame and returns its reply: a body, or a Wire v2 error.
    async fn exchange(&mut self, request: &[u8]) -> io::Result<Result<Bytes, BrokerError>> {
        self.socket.write_all(request).await?;
        self.socket.flush().await?;
        loop {
            if let Some(reply) = self.take_reply()? {
                return Ok(reply);
            }
            if self.socket.read_buf(&mut self.buffer).await? == 0 {
                return Err(io::Error::new(io::ErrorKind::UnexpectedEof, "the broker closed the connection"));
            }
        }
    }

    fn take_reply(&mut self) -> io::Result<Option<Result<Bytes, BrokerError>>> {
        if self.version == WireVersion::V1 {
            return Ok(frame::take(&mut self.buffer).map_err(io::Error::other)?.map(Ok));
        }
        while let Some((envelope, payload)) = binary::frame::take(&mut self.buffer).map_err(io::Error::other)? {
            if envelope.request_id == self.last_request_id {
                return Ok(Some(match envelope.status {
                    Status::Error => Err(binary::error::decode(&payload).map_err(io::Error::other)?),
                    _ => Ok(payload),
                }));
            }
        }
        Ok(None)
    }

    /// Sends a request and waits for its reply. Returns the connection only if it is still usable.
    pub(super) async fn request<R: Encode>(
        mut self,
        request: &R,
        deadline: Instant,
    ) -> (Option<Self>, Result<R::Reply, AttemptFailure>) {
        let result = self.try_request(request, deadline).await;
        let is_usable = matches!(result, Ok(_) | Err(AttemptFailure::Refused(_)));
        (is_usable.then_some(self), result)
    }

    async fn try_request<R: Encode>(&mut self, request: &R, deadline: Instant) -> Result<R::Reply, AttemptFailure> {
        self.last_request_id += 1;
        let frame = request.encode(self.version, self.last_request_id).map_err(AttemptFailure::Unsent)?;
        let body = match timeout_at(deadline.min(Instant::now() + ATTEMPT), self.exchange(&frame)).await {
            Ok(Ok(reply)) => reply.map_err(AttemptFailure::Refused)?,
            Ok(Err(error)) => return Err(AttemptFailure::Closed(error.to_string())),
            Err(_) => return Err(AttemptFailure::Lost("the broker didn't answer in time".to_owned())),
        };
        R::Reply::parse(&body).map_err(|error| match error {
            ReplyError::Broker(error) => AttemptFailure::Refused(error),
            malformed => AttemptFailure::Lost(malformed.to_string()),
        })
    }
}

/// Sends one command line over a new connection. Returns the first reply as text, with an error in its `ERROR: …` form.
pub(crate) async fn send_line(
    network: &dyn Network,
    address: &str,
    version: WireVersion,
    line: &str,
) -> io::Result<String> {
    let frame = match version {
        WireVersion::V1 => frame::encode_text(line).map_err(io::Error::other)?,
        WireVersion::V2 => Arguments::from_line(line)
            .and_then(|(command, arguments)| {
                Envelope::request(command, 1, Compression::None).encode(&arguments.encode()?)
            })
            .map_err(io::Error::other)?,
    };

    let address = Address::parse(address).map_err(io::Error::other)?;
    let exchange = async {
        let mut connection = Connection::open(network, &address, version).await?;
        connection.last_request_id = 1;
        connection.exchange(&frame).await
    };
    let reply = timeout_at(Instant::now() + ATTEMPT, exchange).await??;
    Ok(reply.map_or_else(|error| error.to_string(), |body| String::from_utf8_lossy(&body).into_owned()))
}

async fn connect(network: &dyn Network, address: &Address) -> io::Result<Box<dyn Socket>> {
    let mut last = io::Error::new(io::ErrorKind::NotFound, "the host name resolves to no address");
    for candidate in network.resolve(&address.host, address.port).await? {
        match network.connect(candidate).await {
            Ok(socket) => return Ok(socket),
            Err(error) => last = error,
        }
    }
    Err(last)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_a_host_and_a_port() {
        let address = |host: &str, port| Ok(Address { host: host.to_owned(), port });
        assert_eq!(Address::parse("broker-1:9000"), address("broker-1", 9000));
        assert_eq!(Address::parse("[::1]:9000"), address("::1", 9000));
        for wrong in ["", "broker", ":9000", "broker:", "broker:0", "broker:70000", "::1:9000"] {
            assert!(Address::parse(wrong).unwrap_err().contains("host:port"), "{wrong}");
        }
    }

    #[test]
    fn localhost_is_replaced_by_the_reporting_brokers_host() {
        let at = |text| Address::parse(text).unwrap();
        assert_eq!(at("localhost:9001").seen_from(&at("broker:9000")), at("broker:9001"));
        assert_eq!(at("localhost:9001").seen_from(&at("127.0.0.1:9000")), at("localhost:9001"));
        assert_eq!(at("other:9001").seen_from(&at("broker:9000")), at("other:9001"));
        assert_eq!(at("localhost:9001").seen_from(&at("[::1]:9000")), at("[::1]:9001"));
    }
}
