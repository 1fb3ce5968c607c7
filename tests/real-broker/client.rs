//! A minimal client for sequential requests and publishing. It detects the wire version.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;
use std::{fmt, io};

use bytes::{Bytes, BytesMut};
use cursus_wire::binary::frame::{Envelope, Status};
use cursus_wire::binary::record::{Entry, RecordVersion};
use cursus_wire::binary::request::Arguments;
use cursus_wire::binary::{self, CommandId, negotiation};
use cursus_wire::command::{Delete, FindCoordinator, GroupStatus, ListOffsets};
use cursus_wire::compression::Compression;
use cursus_wire::{Group, Record, Reply, ReplyError, Request, Topic, WireVersion, batch, frame, reply};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

/// The request timeout. It is short, because another broker can be tried.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// How long it may take to acknowledge what is written. Large writes wait for disks.
const PUBLISH_TIMEOUT: Duration = Duration::from_secs(60);

/// How many records go into one batch, and how many bytes: below what the broker takes at once.
const BATCH: (usize, usize) = (1000, 12 << 20);

/// Why a request failed.
#[derive(Debug)]
pub(crate) enum Failure {
    Io(io::Error),
    Reply(ReplyError),
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Io(error) => error.fmt(f),
            Self::Reply(error) => error.fmt(f),
        }
    }
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        Self::Io(error)
    }
}

/// Sends one request on a new connection.
pub(crate) async fn ask<R: Request>(broker: &str, request: &R) -> Result<R::Reply, Failure> {
    let mut client = Box::pin(Client::connect(broker)).await?;
    client.send(request).await?;
    let body = client.receive(REQUEST_TIMEOUT).await?;
    R::Reply::parse(&body).map_err(Failure::Reply)
}

/// Whether a broker answers and has recovered. Until then a Wire v2 broker reports zeros in LIST_OFFSETS.
pub(crate) async fn answers(broker: &str) -> bool {
    let group = Group::new("is-anybody-there").unwrap();
    let is_ready = async {
        let status = ask(broker, &GroupStatus { group: group.clone() }).await;
        let error = status.err().map(|error| error.to_string()).unwrap_or_default();
        // A broker that requires authentication tells a stranger nothing more.
        error.contains("authentication_required")
            || !error.contains("consumer_metadata_recovering") && ask(broker, &FindCoordinator { group }).await.is_ok()
    };
    timeout(Duration::from_secs(2), is_ready).await.unwrap_or(false)
}

/// Tries to delete a topic through any broker, outside the test's runtime. Wire v2 brokers refuse while a member is left.
pub(crate) fn delete(brokers: &[String], topic: &Topic) {
    let request = Delete { topic: topic.clone() };
    let deleting = async {
        for broker in brokers {
            if ask(broker, &request).await.is_ok() {
                return;
            }
        }
    };
    let runtime = || tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    std::thread::scope(|scope| drop(scope.spawn(|| runtime().block_on(deleting))));
}

pub(crate) struct Client {
    pub(crate) version: WireVersion,
    socket: TcpStream,
    buffer: BytesMut,
    last_request_id: u64,
}

impl Client {
    pub(crate) async fn connect(broker: &str) -> io::Result<Self> {
        static DETECTED: Mutex<BTreeMap<String, WireVersion>> = Mutex::new(BTreeMap::new());
        let known = DETECTED.lock().unwrap().get(broker).copied();
        if let Some(version) = known {
            return Self::open(broker, version).await;
        }
        // This request is longer than a v2 header, so a v2 broker closes the connection at once.
        let mut client = Self::open(broker, WireVersion::V1).await?;
        client.send(&FindCoordinator { group: Group::new("wire-version-probe").unwrap() }).await?;
        match client.receive(REQUEST_TIMEOUT).await {
            Ok(_) => {}
            Err(error) if error.kind() == io::ErrorKind::TimedOut => return Err(error),
            Err(_) => client = Self::open(broker, WireVersion::V2).await?,
        }
        DETECTED.lock().unwrap().insert(broker.to_owned(), client.version);
        Ok(client)
    }

    async fn open(broker: &str, version: WireVersion) -> io::Result<Self> {
        let socket = timeout(Duration::from_secs(5), TcpStream::connect(broker)).await??;
        socket.set_nodelay(true)?;
        let mut client = Self { version, socket, buffer: BytesMut::new(), last_request_id: 0 };
        if version == WireVersion::V2 {
            let offer = negotiation::REQUEST.encode(&negotiation::encode_request(&[Compression::None])).unwrap();
            negotiation::decode_response(&client.exchange(&offer, REQUEST_TIMEOUT).await?).map_err(io::Error::other)?;
        }
        Ok(client)
    }

    pub(crate) async fn send<R: Request>(&mut self, request: &R) -> io::Result<()> {
        self.last_request_id += 1;
        let frame = match self.version {
            WireVersion::V1 => request.frame().unwrap(),
            WireVersion::V2 => {
                binary::request::encode(&request.clone().into(), self.last_request_id, Compression::None).unwrap()
            }
        };
        self.socket.write_all(&frame).await
    }

    /// The body of the next reply to the last request. An error is returned as its v1 line.
    pub(crate) async fn receive(&mut self, time: Duration) -> io::Result<Bytes> {
        timeout(time, async {
            loop {
                if let Some(body) = self.take_reply()? {
                    return Ok(body);
                }
                if self.socket.read_buf(&mut self.buffer).await? == 0 {
                    return Err(io::ErrorKind::UnexpectedEof.into());
                }
            }
        })
        .await?
    }

    fn take_reply(&mut self) -> io::Result<Option<Bytes>> {
        if self.version == WireVersion::V1 {
            return frame::take(&mut self.buffer).map_err(io::Error::other);
        }
        let Some((envelope, payload)) = binary::frame::take(&mut self.buffer).map_err(io::Error::other)? else {
            return Ok(None);
        };
        assert_eq!(envelope.request_id, self.last_request_id, "a reply to another request");
        Ok(Some(match envelope.status {
            Status::Error => binary::error::decode(&payload).map_err(io::Error::other)?.to_string().into(),
            _ => payload,
        }))
    }

    /// Sends a frame and waits for the body of the next one.
    async fn exchange(&mut self, frame: &[u8], time: Duration) -> io::Result<Bytes> {
        timeout(time, self.socket.write_all(frame)).await??;
        self.receive(time).await
    }

    fn binary_frame(&mut self, command: CommandId, payload: &[u8]) -> Bytes {
        self.last_request_id += 1;
        Envelope::request(command, self.last_request_id, Compression::None)
            .encode(payload)
            .expect("a payload below the limit")
    }

    /// Publishes one record with optional fields.
    pub(crate) async fn publish_record(&mut self, topic: &Topic, partition: u32, record: Record<'_>) {
        let frame = self.batch_frame(topic.as_str(), partition, &[record]);
        let answer = self.exchange(&frame, PUBLISH_TIMEOUT).await.expect("an answer");
        let end = reply::Published::parse(&answer).expect("the record is accepted").last_offset + 1;
        timeout(PUBLISH_TIMEOUT, self.wait_readable(topic, partition, end)).await.expect("the record is readable");
    }

    fn batch_frame(&mut self, topic: &str, partition: u32, records: &[Record<'_>]) -> Bytes {
        if self.version == WireVersion::V1 {
            return frame::encode(&batch::encode(topic, partition, "1", false, records))
                .expect("a batch below the limit");
        }
        let entries: Vec<_> = records
            .iter()
            .map(|record| Entry { offset: 0, key: record.key, value: record.value, details: (*record).into() })
            .collect();
        // Every v2 broker reads record version 2.
        self.binary_frame(
            CommandId::PUBLISH,
            &binary::batch::encode(RecordVersion::V2, topic, partition, "1", false, &entries),
        )
    }

    /// Sends a raw command and returns the response. Panics on an error.
    pub(crate) async fn tell(&mut self, command: &str) -> String {
        let frame = match self.version {
            WireVersion::V1 => frame::encode_text(command).unwrap(),
            WireVersion::V2 => {
                let (id, arguments) = Arguments::from_line(command).unwrap();
                self.binary_frame(id, &arguments.encode().unwrap())
            }
        };
        let body = self.exchange(&frame, PUBLISH_TIMEOUT).await.expect("an answer");
        let text = String::from_utf8(body.to_vec()).expect("a text");
        assert!(!text.starts_with("ERROR"), "{command}: {text}");
        text
    }

    /// Publishes keys and values in batches, each acknowledged before the next is sent. Waits for the high watermark,
    /// because a Wire v2 broker acknowledges records before they are readable or on disk.
    pub(crate) async fn publish(&mut self, topic: &Topic, partition: u32, records: &[(Vec<u8>, Vec<u8>)]) {
        let (mut rest, mut end) = (records, 0);
        while !rest.is_empty() {
            let mut bytes = 0;
            let fits = |(key, value): &&(Vec<u8>, Vec<u8>)| {
                bytes += key.len() + value.len() + 64;
                bytes <= BATCH.1
            };
            let count = rest.iter().take(BATCH.0).take_while(fits).count().max(1);
            let (now, later) = rest.split_at(count);
            rest = later;
            let borrowed: Vec<_> = now
                .iter()
                .map(|(key, value)| Record { producer_id: b"real-broker-tests", key, value, ..Default::default() })
                .collect();
            let frame = self.batch_frame(topic.as_str(), partition, &borrowed);
            let answer = self.exchange(&frame, PUBLISH_TIMEOUT).await;
            let answer = answer.unwrap_or_else(|error| panic!("publishing to {topic}-{partition}: {error}"));
            let published = reply::Published::parse(&answer)
                .unwrap_or_else(|error| panic!("publishing to {topic}-{partition}: {error}"));
            end = published.last_offset + 1;
        }
        let waited = timeout(PUBLISH_TIMEOUT, self.wait_readable(topic, partition, end)).await;
        waited.unwrap_or_else(|_| panic!("the high watermark of {topic}-{partition} did not reach {end}"));
    }

    async fn wait_readable(&mut self, topic: &Topic, partition: u32, end: u64) {
        let request = ListOffsets { topic: topic.clone(), partition: Some(partition) };
        loop {
            self.send(&request).await.expect("a connection");
            let answer = self.receive(PUBLISH_TIMEOUT).await.expect("an answer");
            if reply::Offsets::parse(&answer).is_ok_and(|offsets| offsets.partitions[0].latest >= end) {
                return;
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }
}
