//! A Wire v2 client that sends one frame at a time.

use bytes::{Bytes, BytesMut};
use cursus_embedded::{Cluster, Compression, Options, WireVersion};
use cursus_net::Socket;
use cursus_wire::binary::frame::{self, Envelope, Status};
use cursus_wire::binary::request::Arguments;
use cursus_wire::binary::{CodecError, error, negotiation};
use cursus_wire::{BrokerError, RecordBatch};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::client::{batch, field, numbered, piped, within_timeout};

/// Starts a Wire v2 cluster. Its topic `t` has 6 partitions, with 10 records in partition 0. Broker 0 coordinates `g`.
pub(super) async fn start_with(config: Options) -> Cluster {
    let cluster = Cluster::start(Options { wire_version: WireVersion::V2, ..config }).await.unwrap();
    cluster.create_topic("t", 6).unwrap();
    cluster.produce("t", 0, numbered(10)).unwrap();
    cluster.move_coordinator("g", 0).unwrap();
    cluster
}

/// Starts that cluster with the `min_in_sync_replicas` of real brokers.
pub(super) async fn needing_two_replicas(brokers: usize) -> Cluster {
    let mut config = piped(brokers);
    config.min_in_sync_replicas = 2;
    start_with(config).await
}

/// Starts that cluster and connects to broker 0.
pub(super) async fn start(brokers: usize) -> (Cluster, Client) {
    let cluster = start_with(piped(brokers)).await;
    let client = Client::connect(&cluster, 0).await;
    (cluster, client)
}

pub(super) fn request(line: &str, id: u64, compression: Compression) -> Bytes {
    let (command, arguments) = Arguments::from_line(line).unwrap();
    Envelope::request(command, id, compression).encode(&arguments.encode().unwrap()).unwrap()
}

pub(super) fn offer(compressions: &[Compression]) -> Bytes {
    negotiation::REQUEST.encode(&negotiation::encode_request(compressions)).unwrap()
}

pub(super) struct Client {
    pub(super) socket: Box<dyn Socket>,
    buffer: BytesMut,
    compression: Compression,
    request_id: u64,
}

impl Client {
    /// Connects without negotiating.
    pub(super) async fn raw(cluster: &Cluster, broker: usize) -> Self {
        let socket = cluster.options().network.connect(cluster.brokers()[broker].parse().unwrap()).await.unwrap();
        Self { socket, buffer: BytesMut::new(), compression: Compression::None, request_id: 0 }
    }

    pub(super) async fn connect(cluster: &Cluster, broker: usize) -> Self {
        let mut client = Self::raw(cluster, broker).await;
        client.negotiate(&[Compression::None]).await;
        client
    }

    pub(super) async fn negotiate(&mut self, offered: &[Compression]) -> Compression {
        self.write(&offer(offered)).await;
        self.compression = negotiation::decode_response(&self.receive(Status::Ok).await).unwrap();
        self.compression
    }

    pub(super) async fn write(&mut self, bytes: &[u8]) {
        self.socket.write_all(bytes).await.unwrap();
    }

    pub(super) async fn send(&mut self, line: &str) -> &mut Self {
        self.request_id += 1;
        self.write(&request(line, self.request_id, self.compression)).await;
        self
    }

    /// The next frame, or `None` if the broker closes the connection.
    pub(super) async fn frame(&mut self) -> Result<Option<(Envelope, Bytes)>, CodecError> {
        loop {
            let frame = frame::take(&mut self.buffer)?;
            if frame.is_some() || within_timeout(self.socket.read_buf(&mut self.buffer)).await.unwrap_or(0) == 0 {
                return Ok(frame);
            }
        }
    }

    /// The payload of the next frame, which must answer the last request with this status.
    pub(super) async fn receive(&mut self, status: Status) -> Bytes {
        let (envelope, payload) = self.frame().await.unwrap().expect("the connection was closed");
        let expected = Envelope { request_id: self.request_id, compression: self.compression, ..envelope };
        assert_eq!(envelope, expected.response(status), "{payload:?}");
        payload
    }

    pub(super) async fn error(&mut self) -> BrokerError {
        error::decode(&self.receive(Status::Error).await).unwrap()
    }

    pub(super) async fn batch(&mut self) -> RecordBatch {
        batch(self.receive(Status::Ok).await)
    }

    pub(super) async fn offsets(&mut self) -> Vec<u64> {
        self.batch().await.iter().map(|record| record.offset).collect()
    }

    pub(super) async fn ok(&mut self, line: &str) -> String {
        String::from_utf8(self.send(line).await.receive(Status::Ok).await.to_vec()).unwrap()
    }

    /// The error code that a request is answered with.
    pub(super) async fn code(&mut self, line: &str) -> String {
        self.send(line).await.error().await.code
    }

    /// The offsets that a CONSUME of partition 0 returns.
    pub(super) async fn fetch(&mut self, arguments: &str) -> Vec<u64> {
        self.send(&format!("CONSUME topic=t partition=0 {arguments}")).await.offsets().await
    }

    /// Joins a group, and returns the arguments that identify the member in later requests.
    pub(super) async fn join(&mut self, group: &str, name: &str) -> String {
        let reply = self.ok(&format!("JOIN_GROUP topic=t group={group} member={name}")).await;
        format!("topic=t group={group} member={} generation={}", field(&reply, "member"), field(&reply, "generation"))
    }
}
