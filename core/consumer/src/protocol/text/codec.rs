//! Wire v1 framing: a length prefix, text commands, and responses in request order.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use cursus_wire::compression::Compression;
use cursus_wire::frame::FrameError;
use cursus_wire::{BrokerError, Command, MAX_BODY, binary, frame};
use zeroize::Zeroizing;

use crate::transport::{BufferPool, Codec, Correlation, Head, Response};

/// The Wire v1 codec. Its field is the compression for requests; responses are never compressed.
pub(super) struct TextCodec(pub(super) Compression);

impl TextCodec {
    fn frame(&self, command: &Command) -> io::Result<Bytes> {
        if let Command::PublishEvents(batch) = command {
            let body = batch.encode_v1().ok_or_else(|| io::Error::other("a record exceeds the limits of Wire v1"))?;
            // A broker also limits the decompressed body, and enforces that by closing the connection without a reply.
            if body.len() > MAX_BODY {
                return Err(io::Error::other(FrameError::TooLong(body.len())));
            }
            return frame::encode(&self.0.compress(&body)?).map_err(io::Error::other);
        }

        let text = Zeroizing::new(command.text());
        let mut padding = Vec::new();
        loop {
            // A command's body starts with the u16 length of a topic name. The two zero bytes declare an empty one.
            let body = Zeroizing::new([&[0, 0], text.as_bytes(), &padding].concat());
            let body = Zeroizing::new(self.0.compress(&body)?);
            // Version detection needs a v2 broker to reject this frame, which it does only after reading as many bytes
            // as a v2 header has. NEGOTIATE is always that long, but AUTH with very short credentials needs trailing
            // spaces, which v1 brokers ignore.
            let is_auth = matches!(command, Command::Auth(_));
            let needs_padding = is_auth && frame::HEADER + body.len() < binary::frame::HEADER;
            if !needs_padding {
                return frame::encode(&body).map_err(io::Error::other);
            }
            padding.push(b' ');
        }
    }
}

impl Codec for TextCodec {
    fn encode(&mut self, command: &Command, _request_id: u64) -> Result<Bytes, BrokerError> {
        self.frame(command).map_err(|error| BrokerError::new("encode_failed").with("reason", error))
    }

    fn decode_head(&mut self, received: &[u8]) -> Result<Option<Head>, String> {
        let Some(header) = received.first_chunk() else { return Ok(None) };
        let length = frame::body_length(*header).map_err(|error| error.to_string())?;
        Ok(Some(Head {
            correlation: Correlation::InOrder,
            header_length: frame::HEADER,
            length,
            decompressed_length: None,
        }))
    }

    fn decode_payload(&mut self, payload: Bytes, _buffers: &Arc<BufferPool>) -> Result<Response, String> {
        // Return a malformed `ERROR:` reply as a payload, so that the reply's parser reports it with the name of the
        // command.
        match std::str::from_utf8(&payload).ok().and_then(BrokerError::parse) {
            Some(Ok(error)) => Ok(Err(error)),
            _ => Ok(Ok(payload)),
        }
    }

    fn broker_drops_slow_readers(&self) -> bool {
        false
    }
}
