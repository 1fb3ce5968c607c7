//! A blocking connection in either wire version, for the programs that do not use the engine.

use std::io::{ErrorKind, Read as _, Write as _};
use std::net::TcpStream;

use bytes::Bytes;
use cursus_wire::binary::frame::{Envelope, Header, Status};
use cursus_wire::binary::record::{Entry, RecordVersion};
use cursus_wire::binary::{self, CommandId, negotiation};
use cursus_wire::command::{Metadata, Negotiate, STRUCTURED_ERRORS};
use cursus_wire::compression::Compression;
use cursus_wire::{Record, Reply, Request, Text, Topic, WireVersion, batch, frame};

use crate::Result;

/// Brokers answer in order and do not require unique ids, so one encoded request can be sent repeatedly.
const REQUEST_ID: u64 = 1;

pub(crate) struct Connection {
    pub(crate) socket: TcpStream,
    pub(crate) version: WireVersion,
}

/// The header of a successful response.
pub(crate) struct ResponseHeader {
    pub(crate) length: usize,
    /// The CRC-32C of the payload. Wire v1 has none.
    pub(crate) checksum: Option<u32>,
}

impl ResponseHeader {
    pub(crate) fn verify(&self, actual: u32) -> Result<()> {
        match self.checksum {
            Some(expected) if expected != actual => {
                Err(format!("the payload has checksum {actual:08x}, but its header says {expected:08x}").into())
            }
            _ => Ok(()),
        }
    }
}

impl Connection {
    /// Connects to the first broker, in the version that it speaks.
    pub(crate) fn bootstrap(brokers: &[String]) -> Result<Self> {
        let address = brokers.first().ok_or("no broker is given")?;
        Self::open(address, detect_version(address)?)
    }

    pub(crate) fn open(address: &str, version: WireVersion) -> Result<Self> {
        let mut connection = Self { socket: TcpStream::connect(address)?, version };
        connection.socket.set_nodelay(true)?;
        if version == WireVersion::V2 {
            let offer = negotiation::REQUEST.encode(&negotiation::encode_request(&[Compression::None]))?;
            negotiation::decode_response(&connection.exchange(&offer)?)?;
        }
        Ok(connection)
    }

    /// Opens one connection per partition, to its leader.
    pub(crate) fn connect_to_leaders(&mut self, topic: &Topic) -> Result<Vec<Self>> {
        let leaders = self.call(Metadata { topic: topic.clone() })?.leaders;
        leaders.iter().map(|leader| Self::open(leader, self.version)).collect()
    }

    pub(crate) fn call<R: Request>(&mut self, request: R) -> Result<R::Reply> {
        Ok(R::Reply::parse(&self.exchange(&self.encode(request)?)?)?)
    }

    pub(crate) fn encode(&self, request: impl Request) -> Result<Bytes> {
        Ok(match self.version {
            WireVersion::V1 => request.frame()?,
            WireVersion::V2 => binary::request::encode(&request.into(), REQUEST_ID, Compression::None)?,
        })
    }

    /// Encodes a PUBLISH request.
    pub(crate) fn encode_batch(
        &self,
        topic: &Topic,
        partition: u32,
        acks: &str,
        records: &[Record<'_>],
    ) -> Result<Bytes> {
        Ok(match self.version {
            WireVersion::V1 => frame::encode(&batch::encode(topic.as_str(), partition, acks, false, records))?,
            WireVersion::V2 => {
                let entries: Vec<_> = records
                    .iter()
                    .map(|&record| Entry { offset: 0, key: record.key, value: record.value, details: record.into() })
                    .collect();
                // Every Wire v2 broker reads record version 2.
                let batch = binary::batch::encode(RecordVersion::V2, topic.as_str(), partition, acks, false, &entries);
                Envelope::request(CommandId::PUBLISH, REQUEST_ID, Compression::None).encode(&batch)?
            }
        })
    }

    /// Sends a frame and returns the payload of the response.
    pub(crate) fn exchange(&mut self, frame: &[u8]) -> Result<Bytes> {
        self.socket.write_all(frame)?;
        let header = self.read_header()?;
        self.read_payload(&header)
    }

    /// Reads the next header and leaves the payload in the socket. A Wire v2 error response becomes an error.
    pub(crate) fn read_header(&mut self) -> Result<ResponseHeader> {
        if self.version == WireVersion::V1 {
            return Ok(ResponseHeader { length: frame::body_length(self.read_array()?)?, checksum: None });
        }
        let Header { envelope, length, checksum, .. } = Header::parse(&self.read_array()?)?;
        let header = ResponseHeader { length, checksum: Some(checksum) };
        if envelope.status == Status::Error {
            return Err(binary::error::decode(&self.read_payload(&header)?)?.to_string().into());
        }
        Ok(header)
    }

    fn read_payload(&mut self, header: &ResponseHeader) -> Result<Bytes> {
        let mut payload = vec![0; header.length];
        self.socket.read_exact(&mut payload)?;
        header.verify(binary::frame::checksum([&payload[..]]))?;
        Ok(payload.into())
    }

    fn read_array<const N: usize>(&mut self) -> Result<[u8; N]> {
        let mut bytes = [0; N];
        self.socket.read_exact(&mut bytes)?;
        Ok(bytes)
    }
}

/// Sends a v1 request that is longer than a v2 header. A v1 broker responds, and a v2 broker closes the connection.
fn detect_version(address: &str) -> Result<WireVersion> {
    let features = Some(vec![Text::new(STRUCTURED_ERRORS)?]);
    let mut socket = TcpStream::connect(address)?;
    socket.write_all(&Negotiate { version: 1, features, require_features: None }.frame()?)?;
    match socket.read_exact(&mut [0]) {
        Ok(()) => Ok(WireVersion::V1),
        Err(error) if matches!(error.kind(), ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset) => {
            Ok(WireVersion::V2)
        }
        Err(error) => Err(error.into()),
    }
}
