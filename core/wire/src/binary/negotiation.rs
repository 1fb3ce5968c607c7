//! The first exchange on a connection, which selects its compression.
//!
//! ```text
//! request   lowest version u16 · highest version u16 · count u16 · one u8 per compression, preferred first
//! response  version u16 · compression u8
//! ```

use bytes::BufMut;

use super::compression_id::compression_from_id;
pub use super::compression_id::compression_id;
use super::frame::{Envelope, Kind, Status};
use super::primitives::{Reader, ensure};
use super::{CodecError, CommandId, VERSION};
use crate::compression::Compression;

/// The frame header fields of a negotiation request.
pub const REQUEST: Envelope = Envelope {
    kind: Kind::NegotiationRequest,
    compression: Compression::None,
    command: CommandId::NEGOTIATE,
    status: Status::None,
    request_id: 0,
};

/// Encodes the payload that offers these compressions, preferred first.
pub fn encode_request(offered: &[Compression]) -> Vec<u8> {
    let mut out = Vec::new();
    out.put_u16(VERSION);
    out.put_u16(VERSION);
    out.put_u16(offered.len() as u16);
    out.extend(offered.iter().copied().map(compression_id));
    out
}

/// Returns the offered compressions: at least one.
///
/// # Errors
/// The payload is malformed, names an unknown compression, or its range of wire versions excludes 2.
pub fn decode_request(payload: &[u8]) -> Result<Vec<Compression>, CodecError> {
    let mut reader = Reader(payload);
    let lowest = reader.u16()?;
    let highest = reader.u16()?;
    let count = reader.u16()?;
    ensure!(lowest > 0 && (lowest..=highest).contains(&VERSION), "versions {lowest} to {highest} are not supported");
    ensure!(count > 0, "no compression is offered");

    let mut offered = Vec::new();
    for _ in 0..count {
        let compression = compression_from_id(reader.u8()?)?;
        ensure!(!offered.contains(&compression), "compression {} is offered twice", compression.name());
        offered.push(compression);
    }
    reader.finish()?;
    Ok(offered)
}

/// Encodes the payload that selects a compression.
pub fn encode_response(selected: Compression) -> Vec<u8> {
    [&VERSION.to_be_bytes()[..], &[compression_id(selected)]].concat()
}

/// Returns the selected compression.
///
/// # Errors
/// The payload is malformed, or selects an unknown compression or a wire version other than 2.
pub fn decode_response(payload: &[u8]) -> Result<Compression, CodecError> {
    let mut reader = Reader(payload);
    let version = reader.u16()?;
    let id = reader.u8()?;
    ensure!(version == VERSION, "the broker selected version {version}, expected {VERSION}");
    reader.finish()?;
    compression_from_id(id)
}
