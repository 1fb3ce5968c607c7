//! A raw Wire v1 client, and clusters for it.

use std::io;

use bytes::{Bytes, BytesMut};
use cursus_embedded::{Cluster, Options, WireVersion};
use cursus_net::{Network, Socket};
use cursus_wire::batch::RecordBatch;
use cursus_wire::frame;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::client::{batch, field, within_timeout};

/// Returns options for a Wire v1 cluster on an in-memory network.
pub(crate) fn piped(brokers: usize) -> Options {
    Options { wire_version: WireVersion::V1, ..crate::client::piped(brokers) }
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

pub(crate) struct Client {
    socket: Box<dyn Socket>,
    buffer: BytesMut,
}

impl Client {
    pub(crate) async fn connect(cluster: &Cluster, broker: usize) -> Self {
        Self::try_connect(cluster, broker).await.unwrap()
    }

    pub(crate) async fn try_connect(cluster: &Cluster, broker: usize) -> io::Result<Self> {
        let address = cluster.brokers()[broker].parse().unwrap();
        Self::to(&*cluster.options().network, address).await
    }

    pub(crate) async fn to(network: &dyn Network, address: std::net::SocketAddr) -> io::Result<Self> {
        Ok(Self { socket: network.connect(address).await?, buffer: BytesMut::new() })
    }

    pub(crate) async fn send(&mut self, bytes: &[u8]) {
        self.socket.write_all(bytes).await.unwrap();
    }

    /// Reads the next frame's body, or `None` if the broker has closed the connection.
    pub(crate) async fn receive(&mut self) -> Option<Bytes> {
        within_timeout(async {
            loop {
                if let Some(body) = frame::take(&mut self.buffer).unwrap() {
                    return Some(body);
                }
                match self.socket.read_buf(&mut self.buffer).await {
                    Ok(0) | Err(_) => return None,
                    Ok(_) => {}
                }
            }
        })
        .await
    }

    pub(crate) async fn receive_text(&mut self) -> String {
        let body = self.receive().await.expect("the connection closed before the reply");
        String::from_utf8(body.to_vec()).expect("a text")
    }

    /// Sends a command without waiting for the reply.
    pub(crate) async fn send_request(&mut self, command: &str) {
        self.send(&frame::encode_text(command).unwrap()).await;
    }

    /// The reply to a command, as text.
    pub(crate) async fn call(&mut self, command: &str) -> String {
        self.send_request(command).await;
        self.receive_text().await
    }

    /// Sends a command and parses the reply as a batch.
    pub(crate) async fn read(&mut self, command: &str) -> RecordBatch {
        self.send_request(command).await;
        let body = self.receive().await.expect("the connection closed before the batch");
        batch(body)
    }

    /// The offsets that a CONSUME of `t` gives.
    pub(crate) async fn offsets(&mut self, arguments: &str) -> Vec<u64> {
        let batch = self.read(&format!("CONSUME topic=t member=m {arguments}")).await;
        batch.iter().map(|record| record.offset).collect()
    }

    /// Sends a raw frame body and returns the reply as text.
    pub(crate) async fn call_raw(&mut self, body: &[u8]) -> Option<String> {
        self.send(&frame::encode(body).unwrap()).await;
        let reply = self.receive().await?;
        Some(String::from_utf8(reply.to_vec()).expect("a text"))
    }

    /// Joins a group on `t` and returns the member id.
    pub(crate) async fn join(&mut self, group: &str, base: &str) -> String {
        let reply = self.call(&format!("JOIN_GROUP topic=t group={group} member={base}")).await;
        field(&reply, "member").to_owned()
    }
}
