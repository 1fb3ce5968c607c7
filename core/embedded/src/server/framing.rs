//! Encodes replies as frames of either wire version. Uncompressed records are not copied.

use std::io;

use bytes::{Bytes, BytesMut};
use cursus_wire::binary::error;
use cursus_wire::binary::frame::{Envelope, HEADER, Header, Status, checksum};
use cursus_wire::compression::Compression;

use crate::commands::{classes, v2};
use crate::state::faults::damage;

/// The contents of one frame.
pub(super) enum Message {
    /// A success or error line.
    Text(String),
    /// A batch's header and its encoded records.
    Batch(BytesMut, Vec<Bytes>),
    /// A negotiation response, or an empty keep-alive.
    Raw(Vec<u8>),
    StreamEnd(String),
}

/// How to frame the replies to one request.
#[derive(Clone, Copy)]
pub(super) enum Framing {
    /// Wire v1. If `structured` is set, errors get the `class=` and `retryable=` fields.
    Text { structured: bool },
    /// Wire v2. Holds the request's frame header fields, such as its id and compression, which the reply repeats.
    Binary(Envelope),
}

impl Framing {
    /// Encodes a message as a frame, in a list of buffers. With `corrupt`, the frame gets an undecodable body in Wire
    /// v1, and a wrong checksum in Wire v2.
    pub(super) fn encode(self, message: Message, corrupt: bool) -> io::Result<Vec<Bytes>> {
        match self {
            Self::Text { structured } => text_frame(structured, message, corrupt),
            Self::Binary(request) => binary_frame(request, message, corrupt),
        }
    }
}

fn text_frame(structured: bool, message: Message, corrupt: bool) -> io::Result<Vec<Bytes>> {
    let is_batch = matches!(message, Message::Batch(..));
    let (mut head, records): (Vec<u8>, _) = match message {
        Message::Text(text) if structured => (classes::structured(&text).into(), Vec::new()),
        Message::Text(text) | Message::StreamEnd(text) => (text.into(), Vec::new()),
        Message::Batch(head, records) => (head.into(), records),
        Message::Raw(bytes) => (bytes, Vec::new()),
    };
    if corrupt {
        damage(&mut head, is_batch);
    }

    let length = u32::try_from(head.len() + records.iter().map(Bytes::len).sum::<usize>()).map_err(io::Error::other)?;
    Ok([Bytes::copy_from_slice(&length.to_be_bytes()), head.into()].into_iter().chain(records).collect())
}

fn binary_frame(request: Envelope, message: Message, corrupt: bool) -> io::Result<Vec<Bytes>> {
    let (status, mut parts): (_, Vec<Bytes>) = match message {
        Message::Text(text) => match v2::structured_error(&text) {
            Some(found) => (Status::Error, vec![error::encode(&found).into()]),
            None => (Status::Ok, vec![text.into()]),
        },
        Message::Batch(head, records) => (Status::Ok, [head.freeze()].into_iter().chain(records).collect()),
        Message::Raw(bytes) => (Status::Ok, vec![bytes.into()]),
        Message::StreamEnd(text) => (Status::StreamEnd, vec![text.into()]),
    };

    let envelope = request.response(status);
    let mut header = if envelope.compression == Compression::None {
        let length = parts.iter().map(Bytes::len).sum();
        let checksum = checksum(parts.iter().map(|part| &part[..]));
        Header { envelope, length, decompressed_length: length, checksum }.to_bytes().to_vec()
    } else {
        let frame = envelope.encode(&parts.concat()).map_err(io::Error::other)?;
        parts = vec![frame.slice(HEADER..)];
        frame[..HEADER].to_vec()
    };
    if corrupt {
        // The checksum is the header's last field.
        header[HEADER - 1] ^= 1;
    }
    parts.insert(0, header.into());
    Ok(parts)
}
