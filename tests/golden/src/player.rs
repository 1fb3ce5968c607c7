//! Sends a script's requests to a standalone broker, and collects the replies.

use std::net::SocketAddr;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use cursus_embedded::{Cluster, Options};
use cursus_wire::binary::frame::{self, Envelope};
use cursus_wire::binary::{CommandId, negotiation};
use cursus_wire::compression::Compression;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout};

use crate::notation;
use crate::script::{Action, Replies, Script};
use crate::varying::Placeholders;

/// How long a broker may take for a reply, or for the cleanup of a log.
const PATIENCE: Duration = Duration::from_secs(30);

/// The line that stands for a connection that the broker closed.
const CLOSED: &str = "CLOSED";

/// Plays a script on a new real broker, which has the script's [settings](Script::broker_settings).
///
/// # Panics
///
/// The broker does not answer in time, or sends an invalid frame.
pub async fn play_on_broker(script: &Script, address: &str) -> Replies {
    play(script, address, None).await
}

/// Plays a script on a new embedded cluster of one broker.
///
/// # Panics
///
/// The broker does not answer in time, or sends an invalid frame.
pub async fn play_on_embedded(script: &Script) -> Replies {
    let options = Options { brokers: 1, cooperative_groups: true, ..Options::default() };
    let cluster = Cluster::start(options).await.expect("a cluster");
    for step in &script.steps {
        if let Action::User { principal, token, permissions } = &step.action {
            cluster.set_user(principal, token, permissions.split(',')).expect("a running cluster");
        }
    }
    play(script, &cluster.brokers()[0], Some(&cluster)).await
}

/// For `! deleted` and `! compacted`, the player deletes or compacts the records of an `embedded` cluster itself. A real
/// broker runs retention and compaction on a timer, so the player waits for their result.
async fn play(script: &Script, address: &str, embedded: Option<&Cluster>) -> Replies {
    let address: SocketAddr = address.parse().expect("an IP address and a port");
    let mut player = Player { address, connection: None, placeholders: Placeholders::new(address.port()) };
    let mut replies = Replies::new();
    for step in &script.steps {
        let mut lines = Vec::new();
        match (&step.action, embedded) {
            (Action::Request(request), _) => lines = player.exchange(request).await,
            (Action::Reconnect, _) => player.connection = None,
            (Action::Setting(_) | Action::User { .. }, _) => {}
            (Action::Deleted { topic, earliest }, Some(cluster)) => {
                cluster.delete_records(topic, 0, *earliest).expect("a topic");
            }
            (Action::Deleted { topic, earliest }, None) => {
                let request = format!("LIST_OFFSETS topic={topic} partition=0");
                player.repeat_until(&request, |reply| reply.contains(&format!("earliest={earliest}:"))).await;
            }
            (Action::Compacted { topic, .. }, Some(cluster)) => cluster.compact(topic, 0).expect("a topic"),
            (Action::Compacted { topic, records }, None) => {
                let request = format!("BROWSE_MESSAGES topic={topic} partition=0 from_offset=0");
                player.repeat_until(&request, |reply| reply.matches(" | ").count() == *records).await;
            }
        }
        replies.push(lines);
    }
    replies
}

struct Player {
    address: SocketAddr,
    /// The connection for the next request, unless that needs a new one.
    connection: Option<Connection>,
    placeholders: Placeholders,
}

impl Player {
    /// Sends a request, and returns a line for each frame of its reply. For a stream, that is the first frame.
    async fn exchange(&mut self, request: &str) -> Vec<String> {
        let mut connection = match self.connection.take() {
            Some(connection) => connection,
            None => Connection::open(self.address).await,
        };
        let (command, payload) = notation::encode(&self.placeholders.fill(request));
        connection.send(command, &payload).await;

        let mut lines = Vec::new();
        let mut expects_frame = !request.split(' ').any(|word| word == "acks=0");
        while expects_frame {
            let frame = timeout(PATIENCE, connection.receive()).await;
            let Some((envelope, payload)) = frame.unwrap_or_else(|_| panic!("no reply to {request}")) else {
                lines.push(CLOSED.to_owned());
                return lines;
            };
            let line = self.placeholders.hide(request, &notation::decode(envelope.status, payload));
            if envelope.request_id != connection.request_id {
                lines.push(format!("FOR AN EARLIER REQUEST: {line}"));
                continue;
            }
            // The records of a successful browse follow its summary.
            expects_frame = command.name() == "BROWSE_MESSAGES" && line.contains(r#""status":"OK""#);
            lines.push(line);
        }

        if command != CommandId::STREAM {
            self.connection = Some(connection);
        }
        lines
    }

    async fn repeat_until(&mut self, request: &str, is_done: impl Fn(&str) -> bool) {
        let deadline = Instant::now() + PATIENCE;
        loop {
            let reply = self.exchange(request).await.join("\n");
            if is_done(&reply) {
                return;
            }
            assert!(Instant::now() < deadline, "the broker did not clean up as expected: {request} gives {reply}");
            sleep(Duration::from_millis(20)).await;
        }
    }
}

struct Connection {
    socket: TcpStream,
    buffer: BytesMut,
    /// The id of the last request.
    request_id: u64,
}

impl Connection {
    async fn open(address: SocketAddr) -> Self {
        let socket = TcpStream::connect(address).await.expect("a connection");
        socket.set_nodelay(true).expect("a connection");
        let mut connection = Self { socket, buffer: BytesMut::new(), request_id: 0 };

        let offer = negotiation::REQUEST.encode(&negotiation::encode_request(&[Compression::None])).expect("a frame");
        connection.socket.write_all(&offer).await.expect("a connection");
        let answer = timeout(PATIENCE, connection.receive()).await.ok().flatten();
        let (_, payload) = answer.expect("a Wire v2 broker");
        assert_eq!(negotiation::decode_response(&payload).expect("a valid negotiation"), Compression::None);
        connection
    }

    async fn send(&mut self, command: CommandId, payload: &[u8]) {
        self.request_id += 1;
        let frame = Envelope::request(command, self.request_id, Compression::None).encode(payload).expect("a frame");
        // If the broker has closed the connection, `receive` reports that.
        let _ = self.socket.write_all(&frame).await;
    }

    /// Returns the next frame, or `None` if the broker has closed the connection.
    async fn receive(&mut self) -> Option<(Envelope, Bytes)> {
        loop {
            let frame = frame::take(&mut self.buffer).expect("a valid frame");
            if frame.is_some() || self.socket.read_buf(&mut self.buffer).await.unwrap_or(0) == 0 {
                return frame;
            }
        }
    }
}
