//! The numbers that stand for compressions.

use super::CodecError;
use crate::compression::Compression;

/// Returns the number that stands for a compression in negotiation and in frame flags.
pub fn compression_id(compression: Compression) -> u8 {
    match compression {
        Compression::None => 0,
        Compression::Gzip => 1,
        Compression::Snappy => 2,
        Compression::Lz4 => 3,
    }
}

pub(super) fn compression_from_id(id: u8) -> Result<Compression, CodecError> {
    let known = Compression::ALL.into_iter().find(|compression| compression_id(*compression) == id);
    known.ok_or_else(|| CodecError(format!("compression id {id} is unknown")))
}
