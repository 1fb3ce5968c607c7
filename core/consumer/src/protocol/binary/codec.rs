//! Wire v2 framing: checksums, compression, and responses matched by request id.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use cursus_wire::binary::frame::{Envelope, HEADER, Header, Kind, MAGIC, Status};
use cursus_wire::binary::{CodecError, CommandId, error, negotiation, request};
use cursus_wire::compression::Compression;
use cursus_wire::{BrokerError, Command};

use crate::transport::{BufferPool, Codec, Correlation, Head, Response, UNSUPPORTED_COMMAND};

/// The size limit for responses other than fetches and stream frames. It is lower because they do not count towards
/// `max_buffered_bytes`.
const MAX_CONTROL_RESPONSE: usize = 16 << 20;

/// How many answered requests are remembered, so that a second frame for one of them can be skipped. Such a frame
/// normally follows the first directly.
const MAX_FINISHED: usize = 16;

pub(super) struct BinaryCodec {
    /// The connection's compression, which the broker selects in its negotiation response.
    compression: Compression,
    in_flight: BTreeMap<u64, Envelope>,
    /// The ids of answered requests that may get one more frame.
    finished: VecDeque<u64>,
    current: Option<Header>,
}

impl BinaryCodec {
    /// Returns a codec that expects the negotiation response first.
    pub(super) fn new() -> Self {
        let in_flight = BTreeMap::from([(negotiation::REQUEST.request_id, negotiation::REQUEST)]);
        Self { compression: Compression::None, in_flight, finished: VecDeque::new(), current: None }
    }

    /// Matches a frame to its request. The checksum does not cover the header, so every echoed field is compared.
    fn correlate(&mut self, response: Envelope) -> Result<Correlation, String> {
        let Envelope { request_id, command, status, .. } = response;
        if let Some(index) = self.finished.iter().position(|id| *id == request_id) {
            self.finished.remove(index);
            return Ok(Correlation::Finished);
        }
        let Some(request) = self.in_flight.get(&request_id) else {
            return Err(format!("the broker sent a reply to no request (id {request_id})"));
        };
        if response != request.response(status) {
            return Err(format!("the response header {response:?} does not match its {:?} request", request.command));
        }

        if command != CommandId::STREAM {
            self.in_flight.remove(&request_id);
        }
        // Expect a second frame in two cases: a fetch from a leaderless partition gets two error frames, and a
        // successful BROWSE_MESSAGES response is followed by a frame with the records.
        if matches!((command.name(), status), ("CONSUME", Status::Error) | ("BROWSE_MESSAGES", Status::Ok)) {
            self.finished.truncate(MAX_FINISHED - 1);
            self.finished.push_front(request_id);
        }
        Ok(Correlation::Request(request_id))
    }

    fn decode(&mut self, header: &Header, sent: Bytes, buffers: &Arc<BufferPool>) -> Result<Response, CodecError> {
        let decompressed = header.decode_into(&sent, |length| buffers.take(length))?;
        let payload = decompressed.map_or(sent, |payload| buffers.lend(payload));
        if header.envelope.status == Status::Error {
            return error::decode(&payload).map(Err);
        }
        if header.envelope.kind == Kind::NegotiationResponse {
            self.compression = negotiation::decode_response(&payload)?;
        }
        Ok(Ok(payload))
    }
}

impl Codec for BinaryCodec {
    fn encode(&mut self, command: &Command, request_id: u64) -> Result<Bytes, BrokerError> {
        let unsupported = || BrokerError::new(UNSUPPORTED_COMMAND).with("command", command.name());
        let id = CommandId::from_name(command.name()).ok_or_else(unsupported)?;
        let frame = request::encode(command, request_id, self.compression)
            .map_err(|error| unsupported().with("reason", error))?;
        self.in_flight.insert(request_id, Envelope::request(id, request_id, self.compression));
        Ok(frame)
    }

    fn decode_head(&mut self, received: &[u8]) -> Result<Option<Head>, String> {
        // Check the magic bytes early, because a server that is not a Wire v2 broker may never send a whole header.
        if received.first_chunk().is_some_and(|start| *start != MAGIC) {
            return Err("the response is not a Wire v2 frame".to_owned());
        }

        let Some(bytes) = received.first_chunk() else { return Ok(None) };
        let header = Header::parse(bytes).map_err(|error| error.to_string())?;
        let Header { envelope, length, decompressed_length, .. } = header;
        let command = envelope.command.name();
        let size = length.max(decompressed_length);
        if size > MAX_CONTROL_RESPONSE && !matches!(command, "CONSUME" | "STREAM") {
            return Err(format!("a {command} response of {size} bytes exceeds the limit of {MAX_CONTROL_RESPONSE}"));
        }

        self.current = Some(header);
        let decompressed_length = (envelope.compression != Compression::None).then_some(decompressed_length);
        let correlation = self.correlate(envelope)?;
        Ok(Some(Head { correlation, header_length: HEADER, length, decompressed_length }))
    }

    fn decode_payload(&mut self, payload: Bytes, buffers: &Arc<BufferPool>) -> Result<Response, String> {
        let header = self.current.take().expect("a payload follows its header");
        self.decode(&header, payload, buffers).map_err(|error| error.to_string())
    }

    fn broker_drops_slow_readers(&self) -> bool {
        true
    }
}
