//! Frames: a 32-byte header, then the payload.
//!
//! ```text
//! "CRS2" · version u16 · kind u8 · flags u8 · command u16 · status u16 · request id u64
//!   · length as sent u32 · length after decompression u32 · CRC-32C of the payload as sent u32
//! ```

use bytes::{Buf, BufMut, Bytes, BytesMut};
use zeroize::Zeroizing;

use super::compression_id::{compression_from_id, compression_id};
use super::primitives::{Reader, ensure};
use super::{CodecError, CommandId, VERSION};
use crate::compression::Compression;

/// The first four bytes of every frame.
pub const MAGIC: [u8; 4] = *b"CRS2";

/// The size of a frame header.
pub const HEADER: usize = 32;

/// The largest payload, both as sent and after decompression: 64 MiB.
pub const MAX_PAYLOAD: usize = 64 << 20;

/// The role of a frame.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// The client's first frame.
    NegotiationRequest = 1,
    /// The broker's first frame.
    NegotiationResponse = 2,
    /// A command.
    Request = 3,
    /// The response to any command but STREAM.
    Response = 4,
    /// A response to STREAM.
    Stream = 5,
}

/// How to read the payload of a response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Status {
    /// The frame is a request.
    None = 0,
    /// The payload is a successful reply's text, a batch of records, or empty for a stream's keep-alive.
    Ok = 1,
    /// A structured [`error`](super::error).
    Error = 2,
    /// The payload is the text with which the broker closes a stream.
    StreamEnd = 3,
}

/// The header fields that do not depend on the payload.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Envelope {
    /// The role of the frame.
    pub kind: Kind,
    /// The negotiated compression. Negotiation frames have none.
    pub compression: Compression,
    /// The command, which responses echo.
    pub command: CommandId,
    /// Whether the frame's payload is a request, a successful response, an error or the end of a stream.
    pub status: Status,
    /// The request id, which the client chooses and responses echo. Zero is valid only during negotiation.
    pub request_id: u64,
}

impl Envelope {
    /// Returns the header fields for a request frame.
    pub fn request(command: CommandId, request_id: u64, compression: Compression) -> Self {
        Self { kind: Kind::Request, compression, command, status: Status::None, request_id }
    }

    /// Returns the header fields for a response to this request.
    #[must_use]
    pub fn response(self, status: Status) -> Self {
        let kind = match self.command {
            CommandId::NEGOTIATE => Kind::NegotiationResponse,
            CommandId::STREAM => Kind::Stream,
            _ => Kind::Response,
        };
        Self { kind, status, ..self }
    }

    /// Compresses the payload and returns the whole frame.
    ///
    /// # Errors
    /// The payload exceeds [`MAX_PAYLOAD`] before or after compression.
    pub fn encode(self, payload: &[u8]) -> Result<Bytes, CodecError> {
        check_length(payload.len())?;
        let compressed;
        let sent = if self.compression == Compression::None {
            payload
        } else {
            // Zeroize the compressed copy too: a short payload appears verbatim in it, and may contain an
            // authentication token.
            let result = self.compression.compress(payload);
            compressed = Zeroizing::new(result.map_err(|error| CodecError(format!("compression failed: {error}")))?);
            check_length(compressed.len())?;
            &compressed
        };

        let header = Header {
            envelope: self,
            length: sent.len(),
            decompressed_length: payload.len(),
            checksum: checksum([sent]),
        };
        Ok([&header.to_bytes(), sent].concat().into())
    }

    fn is_negotiation(self) -> bool {
        matches!(self.kind, Kind::NegotiationRequest | Kind::NegotiationResponse)
    }

    fn flags(self) -> u8 {
        if self.is_negotiation() { 0 } else { 1 + 2 * compression_id(self.compression) }
    }

    fn validate(self) -> Result<(), CodecError> {
        let Self { kind, command, status, request_id, .. } = self;
        let status_fits = match kind {
            Kind::NegotiationRequest | Kind::Request => status == Status::None,
            Kind::NegotiationResponse | Kind::Response => matches!(status, Status::Ok | Status::Error),
            Kind::Stream => status != Status::None,
        };
        ensure!(status_fits, "a {kind:?} frame cannot have status {status:?}");

        let command_fits = self.is_negotiation() == (command == CommandId::NEGOTIATE)
            && (kind != Kind::Stream || command == CommandId::STREAM);
        ensure!(command_fits, "a {kind:?} frame cannot have command {command:?}");
        ensure!(self.is_negotiation() || request_id != 0, "a {kind:?} frame cannot have request id 0");
        Ok(())
    }
}

/// A frame header.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Header {
    /// The fields that do not depend on the payload.
    pub envelope: Envelope,
    /// The size of the payload as sent.
    pub length: usize,
    /// The exact size of the payload after decompression.
    pub decompressed_length: usize,
    /// The CRC-32C of the payload as sent. The header is not covered.
    pub checksum: u32,
}

impl Header {
    /// Parses a header. The caller must still check that the frame's kind and compression are the ones expected on its
    /// connection.
    ///
    /// # Errors
    /// A field is out of range or contradicts another.
    pub fn parse(bytes: &[u8; HEADER]) -> Result<Self, CodecError> {
        let mut reader = Reader(bytes);
        ensure!(reader.bytes(MAGIC.len())? == MAGIC, "the frame does not start with CRS2");
        let version = reader.u16()?;
        ensure!(version == VERSION, "the frame has version {version}, expected {VERSION}");

        let kind = reader.u8()?;
        let flags = reader.u8()?;
        let command = reader.u16()?;
        let status = reader.u16()?;
        let unknown = |field: &str, value: u16| CodecError(format!("the frame has unknown {field} {value}"));
        let kinds = [Kind::NegotiationRequest, Kind::NegotiationResponse, Kind::Request, Kind::Response, Kind::Stream];
        let statuses = [Status::None, Status::Ok, Status::Error, Status::StreamEnd];
        let envelope = Envelope {
            kind: kinds.into_iter().find(|known| *known as u8 == kind).ok_or_else(|| unknown("kind", kind.into()))?,
            compression: compression_from_id(flags >> 1)?,
            command: CommandId::from_number(command).ok_or_else(|| unknown("command", command))?,
            status: *statuses.get(usize::from(status)).ok_or_else(|| unknown("status", status))?,
            request_id: reader.u64()?,
        };
        ensure!(flags == envelope.flags(), "a {:?} frame cannot have flags {flags}", envelope.kind);
        envelope.validate()?;

        let length = reader.u32()? as usize;
        let decompressed_length = reader.u32()? as usize;
        check_length(length.max(decompressed_length))?;
        ensure!(
            envelope.compression != Compression::None || length == decompressed_length,
            "an uncompressed payload of {length} bytes declares a decompressed size of {decompressed_length}"
        );
        Ok(Self { envelope, length, decompressed_length, checksum: reader.u32()? })
    }

    /// Encodes the header without validating it.
    pub fn to_bytes(&self) -> [u8; HEADER] {
        let mut bytes = [0; HEADER];
        let mut out = &mut bytes[..];
        out.put_slice(&MAGIC);
        out.put_u16(VERSION);
        out.put_u8(self.envelope.kind as u8);
        out.put_u8(self.envelope.flags());
        out.put_u16(self.envelope.command.number());
        out.put_u16(self.envelope.status as u16);
        out.put_u64(self.envelope.request_id);
        out.put_u32(u32::try_from(self.length).unwrap_or(u32::MAX));
        out.put_u32(u32::try_from(self.decompressed_length).unwrap_or(u32::MAX));
        out.put_u32(self.checksum);
        bytes
    }

    /// Verifies the checksum and decompresses the payload. An uncompressed payload is returned without a copy.
    ///
    /// # Errors
    /// The checksum or the decompressed size is wrong, or the payload cannot be decompressed.
    pub fn decode(&self, sent: Bytes) -> Result<Bytes, CodecError> {
        let decompressed = self.decode_into(&sent, Vec::with_capacity)?;
        Ok(decompressed.map_or(sent, Bytes::from))
    }

    /// Like [`decode`](Self::decode), but decompresses into an empty buffer that `allocate` provides. Returns `None` if
    /// the payload is not compressed, in which case the caller uses `sent` as it is.
    ///
    /// # Errors
    /// As for [`decode`](Self::decode).
    pub fn decode_into(
        &self,
        sent: &[u8],
        allocate: impl FnOnce(usize) -> Vec<u8>,
    ) -> Result<Option<Vec<u8>>, CodecError> {
        let actual = checksum([sent]);
        ensure!(
            actual == self.checksum,
            "the payload has checksum {actual:08x}, but its header says {:08x}",
            self.checksum
        );

        let compression = self.envelope.compression;
        let expected = self.decompressed_length;
        if compression == Compression::None {
            return Ok(None);
        }

        let mut payload = allocate(expected);
        compression.decompress_into(sent, expected, &mut payload).map_err(|error| {
            CodecError(format!("the {} payload cannot be decompressed: {error}", compression.name()))
        })?;
        ensure!(
            payload.len() == expected,
            "the payload decompressed to {} bytes, but its header says {expected}",
            payload.len()
        );
        Ok(Some(payload))
    }
}

fn check_length(length: usize) -> Result<(), CodecError> {
    ensure!(length <= MAX_PAYLOAD, "a payload of {length} bytes exceeds the limit of {MAX_PAYLOAD}");
    Ok(())
}

/// Returns the CRC-32C of the concatenated parts.
pub fn checksum<'a>(parts: impl IntoIterator<Item = &'a [u8]>) -> u32 {
    let mut digest = crc_fast::Digest::new(crc_fast::CrcAlgorithm::Crc32Iscsi);
    for part in parts {
        digest.update(part);
    }
    digest.finalize() as u32
}

/// Removes the first frame from `buffer` and decodes it. Returns `None` while the frame is incomplete.
///
/// # Errors
/// As for [`Header::parse`] and [`Header::decode`].
pub fn take(buffer: &mut BytesMut) -> Result<Option<(Envelope, Bytes)>, CodecError> {
    let Some(bytes) = buffer.first_chunk() else { return Ok(None) };
    let header = Header::parse(bytes)?;
    if buffer.len() < HEADER + header.length {
        return Ok(None);
    }

    buffer.advance(HEADER);
    let sent = buffer.split_to(header.length).freeze();
    Ok(Some((header.envelope, header.decode(sent)?)))
}
