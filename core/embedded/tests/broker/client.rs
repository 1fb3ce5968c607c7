//! A Wire v2 client that sends one frame at a time, and shared fixtures.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use cursus_embedded::{Cluster, Compression, Options};
use cursus_net::{Network, Randomness, Socket, SplitMix};
use cursus_wire::binary::frame::{self, Envelope, Status};
use cursus_wire::binary::request::Arguments;
use cursus_wire::binary::{CodecError, error, negotiation};
use cursus_wire::{BrokerError, RecordBatch};
use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::pipes::Pipes;

/// Returns options for a cluster on an in-memory network, for tests with a paused clock.
pub(crate) fn piped(brokers: usize) -> Options {
    Options {
        brokers,
        network: Arc::new(Pipes::default()),
        randomness: Arc::new(SplitMix::seeded(7)),
        ..Options::default()
    }
}

/// Starts a cluster on an in-memory network.
pub(crate) async fn cluster(brokers: usize) -> Cluster {
    Cluster::start(piped(brokers)).await.unwrap()
}

/// Starts an in-memory cluster with a topic `t`.
pub(crate) async fn with_topic(brokers: usize, partitions: u32) -> Cluster {
    let cluster = cluster(brokers).await;
    cluster.create_topic("t", partitions).unwrap();
    cluster
}

/// Awaits a future with a two-minute timeout, which expires instantly on a paused clock.
pub(crate) async fn within_timeout<T>(what: impl Future<Output = T>) -> T {
    tokio::time::timeout(Duration::from_secs(120), what).await.expect("timed out")
}

/// Waits until a condition on the cluster holds.
pub(crate) async fn wait_until(cluster: &Cluster, what: &str, condition: impl FnMut(&Cluster) -> bool) {
    let waiting = tokio::time::timeout(Duration::from_secs(600), cluster.wait_for(what, condition));
    assert!(waiting.await.is_ok(), "{cluster:?}");
}

/// Waits until the request log has this many entries besides the negotiations.
pub(crate) async fn wait_for_requests(cluster: &Cluster, count: usize) {
    let logged = |cluster: &Cluster| cluster.requests().iter().filter(|it| it.command != "NEGOTIATE").count();
    wait_until(cluster, "the requests", |cluster| logged(cluster) == count).await;
}

/// Starts a cluster. Its topic `t` has 6 partitions, with 10 records in partition 0. Broker 0 coordinates `g`.
pub(crate) async fn start_with(config: Options) -> Cluster {
    let cluster = Cluster::start(config).await.unwrap();
    cluster.create_topic("t", 6).unwrap();
    cluster.produce("t", 0, numbered(10)).unwrap();
    cluster.move_coordinator("g", 0).unwrap();
    cluster
}

/// Starts that cluster and connects to broker 0.
pub(crate) async fn start(brokers: usize) -> (Cluster, Client) {
    let cluster = start_with(piped(brokers)).await;
    let client = Client::connect(&cluster, 0).await;
    (cluster, client)
}

pub(crate) fn request(line: &str, id: u64, compression: Compression) -> Bytes {
    let (command, arguments) = Arguments::from_line(line).unwrap();
    Envelope::request(command, id, compression).encode(&arguments.encode().unwrap()).unwrap()
}

pub(crate) fn offer(compressions: &[Compression]) -> Bytes {
    negotiation::REQUEST.encode(&negotiation::encode_request(compressions)).unwrap()
}

pub(crate) struct Client {
    pub(crate) socket: Box<dyn Socket>,
    buffer: BytesMut,
    compression: Compression,
    request_id: u64,
}

impl Client {
    /// Connects without negotiating.
    pub(crate) async fn raw(cluster: &Cluster, broker: usize) -> Self {
        Self::raw_to(&*cluster.options().network, cluster.brokers()[broker].parse().unwrap()).await.unwrap()
    }

    pub(crate) async fn raw_to(network: &dyn Network, address: SocketAddr) -> io::Result<Self> {
        let socket = network.connect(address).await?;
        Ok(Self { socket, buffer: BytesMut::new(), compression: Compression::None, request_id: 0 })
    }

    pub(crate) async fn to(network: &dyn Network, address: SocketAddr) -> io::Result<Self> {
        let mut client = Self::raw_to(network, address).await?;
        client.negotiate(&[Compression::None]).await;
        Ok(client)
    }

    pub(crate) async fn try_connect(cluster: &Cluster, broker: usize) -> io::Result<Self> {
        Self::to(&*cluster.options().network, cluster.brokers()[broker].parse().unwrap()).await
    }

    pub(crate) async fn connect(cluster: &Cluster, broker: usize) -> Self {
        Self::try_connect(cluster, broker).await.unwrap()
    }

    pub(crate) async fn negotiate(&mut self, offered: &[Compression]) -> Compression {
        self.write(&offer(offered)).await;
        self.compression = negotiation::decode_response(&self.receive(Status::Ok).await).unwrap();
        self.compression
    }

    pub(crate) async fn write(&mut self, bytes: &[u8]) {
        self.socket.write_all(bytes).await.unwrap();
    }

    pub(crate) async fn send(&mut self, line: &str) -> &mut Self {
        self.request_id += 1;
        self.write(&request(line, self.request_id, self.compression)).await;
        self
    }

    /// The next frame, or `None` if the broker closes the connection.
    pub(crate) async fn frame(&mut self) -> Result<Option<(Envelope, Bytes)>, CodecError> {
        loop {
            let frame = frame::take(&mut self.buffer)?;
            if frame.is_some() || within_timeout(self.socket.read_buf(&mut self.buffer)).await.unwrap_or(0) == 0 {
                return Ok(frame);
            }
        }
    }

    /// The payload of the next frame, which must answer the last request with this status.
    pub(crate) async fn receive(&mut self, status: Status) -> Bytes {
        let (envelope, payload) = self.frame().await.unwrap().expect("the connection was closed");
        let expected = Envelope { request_id: self.request_id, compression: self.compression, ..envelope };
        assert_eq!(envelope, expected.response(status), "{payload:?}");
        payload
    }

    pub(crate) async fn error(&mut self) -> BrokerError {
        error::decode(&self.receive(Status::Error).await).unwrap()
    }

    pub(crate) async fn batch(&mut self) -> RecordBatch {
        batch(self.receive(Status::Ok).await)
    }

    pub(crate) async fn offsets(&mut self) -> Vec<u64> {
        self.batch().await.iter().map(|record| record.offset).collect()
    }

    pub(crate) async fn ok(&mut self, line: &str) -> String {
        String::from_utf8(self.send(line).await.receive(Status::Ok).await.to_vec()).unwrap()
    }

    /// The next frame as text, whichever request it answers. An error has its fields, but not its class.
    pub(crate) async fn reply(&mut self) -> String {
        let (envelope, payload) = self.frame().await.unwrap().expect("the connection was closed");
        if envelope.status != Status::Error {
            return String::from_utf8(payload.to_vec()).expect("a text");
        }
        let mut error = error::decode(&payload).unwrap();
        (error.class, error.retryable) = (None, None);
        error.to_string()
    }

    /// Sends a request, and returns its [reply](Self::reply).
    pub(crate) async fn call(&mut self, line: &str) -> String {
        self.send(line).await.reply().await
    }

    /// The batch that a request is answered with.
    pub(crate) async fn read(&mut self, line: &str) -> RecordBatch {
        self.send(line).await.batch().await
    }

    /// A stream's next batch, after any keep-alives.
    pub(crate) async fn records(&mut self) -> RecordBatch {
        loop {
            let payload = self.receive(Status::Ok).await;
            if !payload.is_empty() {
                return batch(payload);
            }
        }
    }

    /// Asserts that a stream's next frame is a keep-alive.
    pub(crate) async fn keepalive(&mut self) {
        assert_eq!(self.receive(Status::Ok).await, "");
    }

    /// Whether the broker closes the connection before it sends another frame.
    pub(crate) async fn is_closed(&mut self) -> bool {
        self.frame().await == Ok(None)
    }

    /// The error code that a request is answered with.
    pub(crate) async fn code(&mut self, line: &str) -> String {
        self.send(line).await.error().await.code
    }

    /// The offsets that a CONSUME of partition 0 returns.
    pub(crate) async fn fetch(&mut self, arguments: &str) -> Vec<u64> {
        self.fetch_from(0, arguments).await
    }

    pub(crate) async fn fetch_from(&mut self, partition: u32, arguments: &str) -> Vec<u64> {
        self.send(&format!("CONSUME topic=t partition={partition} {arguments}")).await.offsets().await
    }

    /// Joins a group, and returns the member's id.
    pub(crate) async fn member(&mut self, group: &str, name: &str) -> String {
        field(&self.join(group, name).await, "member").to_owned()
    }

    /// Joins a group, and returns the arguments that identify the member in later requests.
    pub(crate) async fn join(&mut self, group: &str, name: &str) -> String {
        let reply = self.ok(&format!("JOIN_GROUP topic=t group={group} member={name}")).await;
        format!("topic=t group={group} member={} generation={}", field(&reply, "member"), field(&reply, "generation"))
    }
}

pub(crate) fn batch(body: Bytes) -> RecordBatch {
    assert!(RecordBatch::is_batch(&body), "{}", String::from_utf8_lossy(&body));
    RecordBatch::parse(body).expect("a batch")
}

/// A field of a reply.
pub(crate) fn field<'a>(reply: &'a str, key: &str) -> &'a str {
    let found = reply.split(' ').find_map(|word| word.strip_prefix(key)?.strip_prefix('='));
    found.unwrap_or_else(|| panic!("{reply:?} has no {key}"))
}

/// Records `0..count` with their number as value.
pub(crate) fn numbered(count: usize) -> impl Iterator<Item = (String, String)> {
    (0..count).map(|i| (format!("k{i}"), format!("v{i}")))
}

/// Yields these suffixes for member ids.
pub(crate) struct Scripted(pub(crate) &'static [u64], pub(crate) AtomicUsize);

impl Randomness for Scripted {
    fn next_u64(&self) -> u64 {
        self.below(u64::MAX)
    }

    fn below(&self, _: u64) -> u64 {
        self.0[self.1.fetch_add(1, Ordering::Relaxed)]
    }
}

pub(crate) fn recording(name: &str) -> Vec<Value> {
    let path = format!("{}/../../tests/golden/{name}.jsonl", env!("CARGO_MANIFEST_DIR"));
    let text = std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{path}: {error}"));
    text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}
