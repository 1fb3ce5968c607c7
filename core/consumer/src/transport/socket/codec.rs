//! The framing interface between a connection and a protocol adapter.

use std::sync::Arc;

use bytes::Bytes;
use cursus_wire::{BrokerError, Command, Reply, ReplyError};

use super::buffer_pool::BufferPool;

/// The code of the error that the Wire v2 codec returns for a command that the version lacks, or that fails to encode.
pub(crate) const UNSUPPORTED_COMMAND: &str = "UNSUPPORTED_PROTOCOL_VERSION";

/// The payload of a successful response, or the broker's error.
pub(crate) type Response = Result<Bytes, BrokerError>;

/// Parses a response as the reply type of its request.
pub(in crate::transport) fn parse<R: Reply>(response: Response) -> Result<R, ReplyError> {
    R::parse(&response?)
}

/// Which request a frame answers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Correlation {
    /// The frame answers the oldest request in flight.
    InOrder,
    /// The frame answers the request with this id.
    Request(u64),
    /// The frame belongs to a request that already has its response. The connection skips it.
    Finished,
}

/// The facts about a frame that are known before its payload is read.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Head {
    pub(crate) correlation: Correlation,
    pub(crate) header_length: usize,
    /// The size of the payload as sent.
    pub(crate) length: usize,
    /// The size of the payload after decompression, if it is compressed.
    pub(crate) decompressed_length: Option<usize>,
}

impl Head {
    /// The bytes that reading the frame allocates. For a compressed payload this is the sum of both sizes, because the
    /// compressed and decompressed bytes are in memory together.
    pub(crate) fn memory(&self) -> usize {
        self.length + self.decompressed_length.unwrap_or(0)
    }

    /// Whether the payload is empty, as a stream's keep-alive is.
    pub(crate) fn is_empty(&self) -> bool {
        self.decompressed_length.unwrap_or(self.length) == 0
    }
}

/// Encodes the requests and decodes the responses of one connection. A decoding error closes the connection.
pub(crate) trait Codec: Send + Sync {
    /// Encodes a whole request frame. A command that cannot be encoded fails as if the broker had rejected it.
    fn encode(&mut self, command: &Command, request_id: u64) -> Result<Bytes, BrokerError>;

    /// Parses the header at the start of `received`, or returns `None` if more bytes are needed.
    fn decode_head(&mut self, received: &[u8]) -> Result<Option<Head>, String>;

    /// Decodes the payload that follows the header parsed last.
    fn decode_payload(&mut self, payload: Bytes, buffers: &Arc<BufferPool>) -> Result<Response, String>;

    /// Whether the broker closes a connection from which the client stops reading.
    fn broker_drops_slow_readers(&self) -> bool;
}
