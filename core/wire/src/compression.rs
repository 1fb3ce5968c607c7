//! Payload compression. Wire v1 compresses only requests, as the broker is configured. Wire v2 compresses both directions, as
//! the client chooses.

use std::io::{self, Read, Write as _};

use serde::Deserialize;

use crate::{frame::MAX_BODY, lz4};

/// A compression format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Compression {
    /// No compression.
    #[default]
    None,
    /// The gzip format.
    Gzip,
    /// A raw snappy block. Brokers also accept the xerial framing of snappy-java.
    Snappy,
    /// An LZ4 frame.
    Lz4,
}

/// The magic number of snappy-java's (xerial) block framing. Two version fields complete the header.
const XERIAL: &[u8] = b"\x82SNAPPY\0";
const XERIAL_HEADER: usize = 16;

impl Compression {
    /// All supported formats.
    pub const ALL: [Self; 4] = [Self::None, Self::Gzip, Self::Snappy, Self::Lz4];

    /// Returns the format's name, as it appears in a broker's configuration.
    pub fn name(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Gzip => "gzip",
            Self::Snappy => "snappy",
            Self::Lz4 => "lz4",
        }
    }

    /// Returns the format with this name.
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|it| it.name() == name)
    }

    /// Compresses a frame body.
    ///
    /// # Errors
    ///
    /// The encoder fails, which does not happen for a body within the frame limit.
    pub fn compress(self, body: &[u8]) -> io::Result<Vec<u8>> {
        match self {
            Self::None => Ok(body.to_vec()),
            Self::Gzip => {
                let mut out = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::default());
                out.write_all(body)?;
                out.finish()
            }
            Self::Snappy => Ok(snap::raw::Encoder::new().compress_vec(body)?),
            Self::Lz4 => {
                let mut out = lz4_flex::frame::FrameEncoder::new(Vec::new());
                out.write_all(body)?;
                Ok(out.finish()?)
            }
        }
    }

    /// Decompresses a frame body.
    ///
    /// # Errors
    ///
    /// The input is not in this format, or expands to more than [`MAX_BODY`] bytes. Decompression stops at that limit.
    pub fn decompress(self, compressed: &[u8]) -> io::Result<Vec<u8>> {
        let mut body = Vec::new();
        self.decompress_into(compressed, MAX_BODY, &mut body)?;
        Ok(body)
    }

    /// Decompresses into an empty buffer, and fails instead of writing more than `limit` bytes.
    pub(crate) fn decompress_into(self, compressed: &[u8], limit: usize, body: &mut Vec<u8>) -> io::Result<()> {
        match self {
            Self::None => read_all(compressed, limit, body),
            Self::Gzip => read_all(flate2::bufread::MultiGzDecoder::new(compressed), limit, body),
            Self::Snappy if compressed.starts_with(XERIAL) => read_xerial(compressed, limit, body),
            Self::Snappy => read_block(compressed, limit, body),
            Self::Lz4 => {
                let fits = lz4::decompress(compressed, limit, body)?;
                if fits { Ok(()) } else { Err(too_long(limit)) }
            }
        }
    }
}

fn invalid(what: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what.into())
}

fn too_long(limit: usize) -> io::Error {
    invalid(format!("the body is longer than {limit} bytes once it is decompressed"))
}

fn read_all(mut from: impl Read, limit: usize, body: &mut Vec<u8>) -> io::Result<()> {
    from.by_ref().take(limit as u64).read_to_end(body)?;
    // At the limit, try to read one more byte. That detects an oversized body, and makes the decoder verify the
    // checksum at the end of a body that fits exactly.
    if body.len() == limit && from.read(&mut [0])? > 0 {
        return Err(too_long(limit));
    }
    Ok(())
}

/// Decompresses a snappy block and appends it to `body`. The declared length is untrusted, so it is checked before
/// allocating.
fn read_block(block: &[u8], limit: usize, body: &mut Vec<u8>) -> io::Result<()> {
    let before = body.len();
    let length = snap::raw::decompress_len(block)?;
    if length > limit - before {
        return Err(too_long(limit));
    }
    body.resize(before + length, 0);
    snap::raw::Decoder::new().decompress(block, &mut body[before..])?;
    Ok(())
}

fn read_xerial(compressed: &[u8], limit: usize, body: &mut Vec<u8>) -> io::Result<()> {
    let mut rest =
        compressed.get(XERIAL_HEADER..).ok_or_else(|| invalid("the header of the snappy blocks is cut off"))?;
    while let Some((length, tail)) = rest.split_first_chunk::<4>() {
        let block = tail.get(..u32::from_be_bytes(*length) as usize);
        let block = block.ok_or_else(|| invalid("a snappy block is cut off"))?;
        read_block(block, limit, body)?;
        rest = &tail[block.len()..];
    }
    if rest.is_empty() { Ok(()) } else { Err(invalid("the length of a snappy block is cut off")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_format_round_trips() {
        for compression in Compression::ALL {
            assert_eq!(Compression::from_name(compression.name()), Some(compression));
            for body in [&b""[..], b"\0\0LIST", &[7; 100_000]] {
                let compressed = compression.compress(body).unwrap();
                assert!(compression == Compression::None || body.len() < 1_000 || compressed.len() < 5_000);
                assert_eq!(compression.decompress(&compressed).unwrap(), body, "{compression:?}");
            }
        }
        assert_eq!(Compression::from_name("zstd"), None);
    }

    #[test]
    fn xerial_s_framing_is_read() {
        let mut framed = [XERIAL, &[0, 0, 0, 1, 0, 0, 0, 1]].concat();
        for part in ["LI", "", "ST"] {
            let block = Compression::Snappy.compress(part.as_bytes()).unwrap();
            framed.extend((block.len() as u32).to_be_bytes());
            framed.extend(block);
        }
        assert_eq!(Compression::Snappy.decompress(&framed).unwrap(), b"LIST");
        for end in [9, 17, 21, framed.len() - 1] {
            assert!(Compression::Snappy.decompress(&framed[..end]).is_err(), "cut off at {end}");
        }
    }

    #[test]
    fn a_small_request_that_grows_beyond_a_frame_is_rejected() {
        let bomb = vec![0; MAX_BODY + 1];
        for compression in [Compression::Gzip, Compression::Snappy, Compression::Lz4] {
            let compressed = compression.compress(&bomb).unwrap();
            let error = compression.decompress(&compressed).unwrap_err().to_string();
            assert!(error.contains("longer than"), "{compression:?}: {error}");
            assert!(compression.decompress(&compression.compress(&bomb[1..]).unwrap()).is_ok(), "{compression:?}");
            assert!(compression.decompress(b"\0\0LIST").is_err(), "{compression:?} accepted uncompressed input");
        }
        // A six-byte block that declares a length of 4 GiB.
        assert!(Compression::Snappy.decompress(b"\xff\xff\xff\xff\x0f\0").is_err());
    }
}
