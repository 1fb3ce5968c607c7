//! A proxy that rewrites a broker's Wire v2 responses.
// Test infrastructure uses real sockets, not the engine's injected network.
#![allow(clippy::disallowed_methods)]

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use cursus_consumer::Value;
use cursus_embedded::Cluster;
use cursus_wire::binary::frame::{self, Envelope};
use tokio::io::{AsyncReadExt, AsyncWriteExt, copy};
use tokio::net::{TcpListener, TcpStream};

/// Returns the bytes to send instead of a response, or `None` to forward it.
pub(super) trait Rewrite: Fn(Envelope, &Bytes) -> Option<Vec<u8>> + Send + Sync + 'static {}
impl<F: Fn(Envelope, &Bytes) -> Option<Vec<u8>> + Send + Sync + 'static> Rewrite for F {}

/// Puts a proxy in front of broker 0 until the test's runtime ends. Returns the `brokers` setting that leads to it.
pub(super) async fn proxy(cluster: &Cluster, rewrite: impl Rewrite) -> (&'static str, Value) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (address, broker) = (listener.local_addr().unwrap().to_string(), cluster.brokers().remove(0));
    cluster.advertise(0, Some(&address)).unwrap();
    let rewrite = Arc::new(rewrite);
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            tokio::spawn(forward(client, broker.clone(), Arc::clone(&rewrite)));
        }
    });
    ("brokers", address.into())
}

/// A proxy that edits the text responses to some commands.
pub(super) async fn editing(
    cluster: &Cluster,
    commands: &'static [&str],
    edit: impl Fn(&str) -> String + Send + Sync + 'static,
) -> (&'static str, Value) {
    proxy(cluster, move |envelope: Envelope, payload: &Bytes| {
        let text = std::str::from_utf8(payload).ok().filter(|_| commands.contains(&envelope.command.name()))?;
        Some(envelope.encode(edit(text).as_bytes()).unwrap().into())
    })
    .await
}

async fn forward(mut client: TcpStream, broker: String, rewrite: Arc<impl Rewrite>) -> Option<()> {
    let mut broker = TcpStream::connect(broker).await.ok()?;
    let ((mut from_client, mut to_client), (mut from_broker, mut to_broker)) = (client.split(), broker.split());
    let responses = async {
        let mut buffer = BytesMut::new();
        while from_broker.read_buf(&mut buffer).await.ok()? > 0 {
            while let Some((envelope, payload)) = frame::take(&mut buffer).unwrap() {
                let bytes = rewrite(envelope, &payload).unwrap_or_else(|| envelope.encode(&payload).unwrap().into());
                to_client.write_all(&bytes).await.ok()?;
            }
        }
        None
    };
    tokio::select! {
        _ = copy(&mut from_client, &mut to_broker) => None,
        end = responses => end,
    }
}
