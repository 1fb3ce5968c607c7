//! A proxy that tampers with a broker's replies.
// The proxy uses real sockets, not the engine's injected network.
#![allow(clippy::disallowed_methods)]

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use cursus_embedded::{Cluster, Options};
use cursus_wire::frame;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

/// Receives a request's text and its reply's body. Returns a replacement, or `None` to forward the reply.
pub(crate) type Tamper = dyn Fn(&str, &Bytes) -> Option<Act> + Send + Sync;

/// A replacement for a reply.
pub(crate) enum Act {
    /// Sends these bytes.
    Send(Vec<u8>),
    /// Sends these bytes one at a time, with delays.
    Drip(Vec<u8>),
    /// Repeats these bytes until the consumer disconnects.
    Flood(Vec<u8>),
}

/// A frame around a body.
pub(crate) fn framed(body: impl AsRef<[u8]>) -> Vec<u8> {
    frame::encode(body.as_ref()).unwrap().to_vec()
}

/// Starts a broker behind a proxy, whose address it advertises. Topic `t` has 100 records in two partitions.
pub(crate) async fn between(tamper: impl Fn(&str, &Bytes) -> Option<Act> + Send + Sync + 'static) -> (Cluster, String) {
    // A short session expires the stale members left by corrupted join replies.
    let (session_timeout, expiry_check) = (Duration::from_secs(1), Duration::from_millis(100));
    let options = Options {
        brokers: 1,
        session_timeout,
        expiry_check,
        wire_version: cursus_embedded::WireVersion::V1,
        ..Options::default()
    };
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
            connections.spawn(connect(client, broker.clone(), Arc::clone(&tamper)));
        }
    });
    (cluster, address)
}

async fn next(from: &mut (impl AsyncRead + Unpin), buffer: &mut BytesMut) -> Option<Bytes> {
    loop {
        if let Some(body) = frame::take(buffer).ok()? {
            return Some(body);
        }
        if from.read_buf(buffer).await.ok()? == 0 {
            return None;
        }
    }
}

async fn connect(client: TcpStream, broker: String, tamper: Arc<Tamper>) -> Option<()> {
    let (mut asks, mut hears) = client.into_split();
    let (mut answers, mut takes) = TcpStream::connect(broker).await.ok()?.into_split();
    let asked = Mutex::new(VecDeque::new());
    let requests = async {
        let mut buffer = BytesMut::new();
        while let Some(body) = next(&mut asks, &mut buffer).await {
            asked.lock().unwrap().push_back(frame::open_envelope(&body).unwrap().1.to_owned());
            takes.write_all(&framed(&body)).await.ok()?;
        }
        None::<()>
    };
    let replies = async {
        let (mut buffer, mut request) = (BytesMut::new(), String::new());
        while let Some(body) = next(&mut answers, &mut buffer).await {
            // Stream frames all belong to the last request.
            request = asked.lock().unwrap().pop_front().unwrap_or(request);
            match tamper(&request, &body) {
                None => hears.write_all(&framed(&body)).await.ok()?,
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
