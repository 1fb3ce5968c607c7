//! A proxy that tampers with a broker's replies.
// The proxy uses real sockets, not the engine's injected network.
#![allow(clippy::disallowed_methods)]

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use cursus_embedded::{Cluster, Options, WireVersion};
use cursus_wire::binary::frame::{Envelope, Header, Status};
use cursus_wire::binary::request::Arguments;
use cursus_wire::{BrokerError, binary, frame};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

/// Receives a request's text and its reply. Returns a replacement, or `None` to forward the reply.
pub(crate) type Tamper = dyn Fn(&str, &Frame) -> Option<Act> + Send + Sync;

/// A replacement for a reply.
pub(crate) enum Act {
    /// Sends these bytes.
    Send(Vec<u8>),
    /// Sends these bytes one at a time, with delays.
    Drip(Vec<u8>),
    /// Repeats these bytes until the consumer disconnects.
    Flood(Vec<u8>),
}

/// A frame from the broker, or from the consumer.
pub(crate) struct Frame {
    /// `None` on Wire v1, whose frames have only a length.
    pub(crate) envelope: Option<Envelope>,
    pub(crate) body: Bytes,
}

impl Frame {
    /// Encodes the frame unchanged.
    pub(crate) fn whole(&self) -> Vec<u8> {
        self.encode(None, &self.body)
    }

    /// Encodes a successful reply to the same request.
    pub(crate) fn with_body(&self, body: impl AsRef<[u8]>) -> Vec<u8> {
        self.encode(Some(Status::Ok), body.as_ref())
    }

    /// Encodes the frame with another status, if one is given and the wire version has any, and another body.
    pub(crate) fn encode(&self, status: Option<Status>, body: &[u8]) -> Vec<u8> {
        match self.envelope {
            Some(envelope) => {
                Envelope { status: status.unwrap_or(envelope.status), ..envelope }.encode(body).unwrap().into()
            }
            None => frame::encode(body).unwrap().into(),
        }
    }

    /// Encodes an error reply. Its code and fields may be any bytes.
    pub(crate) fn with_error(&self, code: &[u8], fields: &[(&str, &str)]) -> Vec<u8> {
        if self.envelope.is_none() {
            let fields: String = fields.iter().map(|(name, value)| format!(" {name}={value}")).collect();
            return self.with_body([b"ERROR: ", code, fields.as_bytes()].concat());
        }
        // The encoder takes only UTF-8, so it gets a placeholder. The code follows its length of four bytes.
        let mut error = BrokerError::new("x".repeat(code.len()));
        error.fields = fields.iter().map(|&(name, value)| (name.to_owned(), value.to_owned())).collect();
        let mut payload = binary::error::encode(&error);
        payload[4..4 + code.len()].copy_from_slice(code);
        self.encode(Some(Status::Error), &payload)
    }

    /// Encodes a Wire v2 frame with a changed header.
    pub(crate) fn with_header(&self, change: impl FnOnce(&mut Header)) -> Vec<u8> {
        let mut header = Header::parse(self.whole().first_chunk().unwrap()).unwrap();
        change(&mut header);
        [&header.to_bytes(), &self.body[..]].concat()
    }

    /// Encodes the frame with a header that declares this length.
    pub(crate) fn with_length(&self, length: usize) -> Vec<u8> {
        if self.envelope.is_none() {
            return [&(length as u32).to_be_bytes(), &self.body[..]].concat();
        }
        self.with_header(|header| (header.length, header.decompressed_length) = (length, length))
    }

    /// A request's command line.
    fn line(&self) -> String {
        let Some(envelope) = self.envelope else { return frame::open_envelope(&self.body).unwrap().1.to_owned() };
        // A negotiation has no arguments.
        let arguments = Arguments::decode(&self.body).unwrap_or_default();
        String::from_utf8(arguments.to_line(envelope.command)).unwrap()
    }
}

/// Starts a broker behind a proxy, whose address it advertises. Topic `t` has 100 records in two partitions.
pub(crate) async fn between(
    wire_version: WireVersion,
    tamper: impl Fn(&str, &Frame) -> Option<Act> + Send + Sync + 'static,
) -> (Cluster, String) {
    // A short session expires the stale members left by corrupted join replies.
    let (session_timeout, expiry_check) = (Duration::from_secs(1), Duration::from_millis(100));
    let options = Options { brokers: 1, session_timeout, expiry_check, wire_version, ..Options::default() };
    let cluster = Cluster::start(options).await.unwrap();
    cluster.create_topic("t", 2).unwrap();
    cluster.fill("t", 100, 100).unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (address, broker) = (listener.local_addr().unwrap().to_string(), cluster.brokers()[0].clone());
    cluster.advertise(0, Some(&address)).unwrap();
    let tamper: Arc<Tamper> = Arc::new(tamper);
    tokio::spawn(async move {
        let mut connections = JoinSet::new();
        loop {
            let (client, _) = listener.accept().await.unwrap();
            connections.spawn(connect(wire_version, client, broker.clone(), Arc::clone(&tamper)));
        }
    });
    (cluster, address)
}

async fn next(version: WireVersion, from: &mut (impl AsyncRead + Unpin), buffer: &mut BytesMut) -> Option<Frame> {
    loop {
        // A consumer that tries the other wire version gets an error here, which closes its connection.
        let taken = match version {
            WireVersion::V1 => frame::take(buffer).ok()?.map(|body| Frame { envelope: None, body }),
            WireVersion::V2 => {
                binary::frame::take(buffer).ok()?.map(|(envelope, body)| Frame { envelope: Some(envelope), body })
            }
        };
        if taken.is_some() {
            return taken;
        }
        if from.read_buf(buffer).await.ok()? == 0 {
            return None;
        }
    }
}

async fn connect(version: WireVersion, client: TcpStream, broker: String, tamper: Arc<Tamper>) -> Option<()> {
    let (mut asks, mut hears) = client.into_split();
    let (mut answers, mut takes) = TcpStream::connect(broker).await.ok()?.into_split();
    let asked = Mutex::new(VecDeque::new());
    let requests = async {
        let mut buffer = BytesMut::new();
        while let Some(request) = next(version, &mut asks, &mut buffer).await {
            asked.lock().unwrap().push_back(request.line());
            takes.write_all(&request.whole()).await.ok()?;
        }
        None::<()>
    };
    let replies = async {
        let (mut buffer, mut request) = (BytesMut::new(), String::new());
        while let Some(reply) = next(version, &mut answers, &mut buffer).await {
            // The broker answers in order, and stream frames all belong to the last request.
            request = asked.lock().unwrap().pop_front().unwrap_or(request);
            match tamper(&request, &reply) {
                None => hears.write_all(&reply.whole()).await.ok()?,
                Some(Act::Send(bytes)) => hears.write_all(&bytes).await.ok()?,
                Some(Act::Drip(bytes)) => {
                    for byte in bytes {
                        hears.write_all(&[byte]).await.ok()?;
                        // This delay is the attack itself, not synchronization.
                        tokio::time::sleep(Duration::from_millis(5)).await;
                    }
                }
                Some(Act::Flood(bytes)) => loop {
                    hears.write_all(&bytes).await.ok()?;
                },
            }
        }
        None::<()>
    };
    tokio::select! {
        _ = requests => {}
        _ = replies => {}
    }
    None
}
