//! Decodes one connection's bytes, in either wire version, into command lines and v1-style replies.

use std::error::Error;

use bytes::{Bytes, BytesMut};
use cursus_wire::binary::frame::{self as binary, Kind, Status};
use cursus_wire::binary::request::Arguments;
use cursus_wire::binary::{CodecError, error};
use cursus_wire::compression::Compression;
use cursus_wire::frame;

/// The request id, which Wire v1 lacks, and the command line.
type Request = (Option<u64>, String);

pub(crate) struct Reply {
    /// The request id. Wire v1 has none: a reply answers the oldest open request.
    pub(crate) id: Option<u64>,
    pub(crate) body: Bytes,
    /// The memory that the frame needs: its size as sent, plus its decompressed size if it is compressed.
    pub(crate) size: usize,
}

#[derive(Default)]
pub(crate) struct Decoder {
    pub(crate) written: BytesMut,
    pub(crate) read: BytesMut,
    is_v2: bool,
}

impl Decoder {
    /// The next complete request.
    pub(crate) fn next_request(&mut self) -> Result<Option<Request>, Box<dyn Error>> {
        self.is_v2 |= self.written.starts_with(&binary::MAGIC);
        if !self.is_v2 {
            let Some(body) = frame::take(&mut self.written)? else { return Ok(None) };
            // A member that uses compression also compresses its v1 probe.
            let line = frame::open_envelope(&body).map_or("(compressed)", |(_, line)| line);
            return Ok(Some((None, line.to_owned())));
        }
        let Some((envelope, payload)) = binary::take(&mut self.written)? else { return Ok(None) };
        let line = match envelope.kind {
            Kind::NegotiationRequest => "NEGOTIATE version=2".to_owned(),
            _ => String::from_utf8(Arguments::decode(&payload)?.to_line(envelope.command))?,
        };
        Ok(Some((Some(envelope.request_id), line)))
    }

    /// The next complete reply. An error means that a Wire v2 frame is corrupt.
    pub(crate) fn next_reply(&mut self) -> Result<Option<Reply>, CodecError> {
        let before = self.read.len();
        if !self.is_v2 {
            let body = frame::take(&mut self.read).ok().flatten();
            return Ok(body.map(|body| Reply { id: None, body, size: before - self.read.len() }));
        }
        let Some((envelope, payload)) = binary::take(&mut self.read)? else { return Ok(None) };
        let size = before - self.read.len() + if envelope.compression == Compression::None { 0 } else { payload.len() };
        let body = if envelope.status == Status::Error { error::decode(&payload)?.to_string().into() } else { payload };
        Ok(Some(Reply { id: Some(envelope.request_id), body, size }))
    }
}
