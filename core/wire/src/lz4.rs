//! Reads an LZ4 frame straight into its destination.
//!
//! The frame reader of `lz4_flex` copies each block twice, through two buffers of the declared block size, and brokers
//! declare 4 MiB for every frame. So this module reads the framing, and leaves only the blocks to that library.

use std::io;

use bytes::Buf as _;
use lz4_flex::block::{DecompressError, decompress_into, decompress_into_with_dict};
use twox_hash::XxHash32;

const MAGIC: u32 = 0x184D_2204;

// The flags of the frame descriptor.
const VERSION_1: u8 = 0b0100_0000;
const INDEPENDENT_BLOCKS: u8 = 0b10_0000;
const BLOCK_CHECKSUMS: u8 = 0b1_0000;
const CONTENT_SIZE: u8 = 0b1000;
const CONTENT_CHECKSUM: u8 = 0b100;

/// The bit of a block's size that marks it as uncompressed.
const STORED: u32 = 1 << 31;

/// The most that one byte of a block can expand to.
const MAX_EXPANSION: usize = 255;

struct Descriptor {
    flags: u8,
    /// The most bytes in a block after decompression.
    block_size: usize,
    content_size: Option<u64>,
}

/// Decompresses a frame into an empty buffer. Returns false if it would exceed `limit` bytes.
pub(crate) fn decompress(mut frame: &[u8], limit: usize, body: &mut Vec<u8>) -> io::Result<bool> {
    let descriptor = read_descriptor(&mut frame)?;
    let Descriptor { flags, content_size, .. } = descriptor;
    while let size @ 1.. = frame.try_get_u32_le()? {
        let block = frame.split_off(..(size & !STORED) as usize).ok_or_else(|| invalid("a block is cut off"))?;
        if flags & BLOCK_CHECKSUMS != 0 {
            verify(&mut frame, block)?;
        }
        let fits =
            if size & STORED == 0 { expand(block, &descriptor, limit, body)? } else { append(block, limit, body) };
        if !fits {
            return Ok(false);
        }
    }

    if flags & CONTENT_CHECKSUM != 0 {
        verify(&mut frame, body)?;
    }
    if content_size.is_some_and(|size| size != body.len() as u64) {
        return Err(invalid("the content has another size than it declares"));
    }
    if frame.is_empty() { Ok(true) } else { Err(invalid("data follows the end mark")) }
}

fn read_descriptor(frame: &mut &[u8]) -> io::Result<Descriptor> {
    if frame.try_get_u32_le()? != MAGIC {
        return Err(invalid("the magic number is wrong"));
    }

    let descriptor = *frame;
    let [flags, sizes] = frame.try_get_u16()?.to_be_bytes();
    if flags & !(INDEPENDENT_BLOCKS | BLOCK_CHECKSUMS | CONTENT_SIZE | CONTENT_CHECKSUM) != VERSION_1 {
        return Err(invalid("it has an unknown version or needs a dictionary"));
    }
    let content_size = if flags & CONTENT_SIZE == 0 { None } else { Some(frame.try_get_u64_le()?) };

    let checksum = XxHash32::oneshot(0, &descriptor[..descriptor.len() - frame.len()]);
    if frame.try_get_u8()? != checksum.to_le_bytes()[1] {
        return Err(invalid("the checksum of the header is wrong"));
    }
    // The codes 4 to 7 stand for 64 KiB, 256 KiB, 1 MiB and 4 MiB.
    Ok(Descriptor { flags, block_size: 1 << (8 + 2 * ((sizes >> 4) & 7)), content_size })
}

fn append(block: &[u8], limit: usize, body: &mut Vec<u8>) -> bool {
    let fits = body.len() + block.len() <= limit;
    if fits {
        body.extend_from_slice(block);
    }
    fits
}

fn expand(block: &[u8], descriptor: &Descriptor, limit: usize, body: &mut Vec<u8>) -> io::Result<bool> {
    let start = body.len();
    let max_length = block.len().saturating_mul(MAX_EXPANSION).min(descriptor.block_size);
    body.resize(limit.min(start + max_length), 0);
    let (earlier, output) = body.split_at_mut(start);
    let result = if descriptor.flags & INDEPENDENT_BLOCKS == 0 {
        decompress_into_with_dict(block, output, earlier)
    } else {
        decompress_into(block, output)
    };
    match result {
        Ok(length) => body.truncate(start + length),
        Err(DecompressError::OutputTooSmall { .. }) if body.len() == limit => return Ok(false),
        Err(error) => return Err(invalid(&error.to_string())),
    }
    Ok(true)
}

/// Reads a checksum, and compares it with that of `data`.
fn verify(frame: &mut &[u8], data: &[u8]) -> io::Result<()> {
    if frame.try_get_u32_le()? == XxHash32::oneshot(0, data) { Ok(()) } else { Err(invalid("a checksum is wrong")) }
}

fn invalid(problem: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("invalid LZ4 frame: {problem}"))
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use lz4_flex::frame::{BlockMode, BlockSize, FrameEncoder, FrameInfo};

    use super::*;

    /// Text that compresses, followed by noise that is stored as it is.
    fn content(length: u32) -> Vec<u8> {
        let text = (0..length / 2).flat_map(|number| (number % 5_000).to_string().into_bytes());
        let noise = (0..length / 2).map(|number| XxHash32::oneshot(number, b"") as u8);
        text.take(length as usize / 2).chain(noise).collect()
    }

    fn encode(layout: FrameInfo, content: &[u8]) -> Vec<u8> {
        let mut encoder = FrameEncoder::with_frame_info(layout, Vec::new());
        encoder.write_all(content).unwrap();
        encoder.finish().unwrap()
    }

    #[test]
    fn every_layout_is_read_within_its_limit() {
        let content = content(300_000);
        for options in 0..32 {
            let is_set = |bit: u8| options & (1 << bit) != 0;
            let layout = FrameInfo::new()
                .block_size(if is_set(0) { BlockSize::Max64KB } else { BlockSize::Max4MB })
                .block_mode(if is_set(1) { BlockMode::Linked } else { BlockMode::Independent })
                .block_checksums(is_set(2))
                .content_checksum(is_set(3))
                .content_size(is_set(4).then_some(content.len() as u64));
            let (frame, mut body) = (encode(layout, &content), Vec::with_capacity(content.len()));
            assert!(decompress(&frame, content.len(), &mut body).unwrap(), "{options:05b}");
            assert!(body == content && body.capacity() == content.len(), "{options:05b}");
            for limit in [0, 100_000, content.len() - 1] {
                assert!(!decompress(&frame, limit, &mut Vec::new()).unwrap(), "{options:05b} within {limit}");
            }
        }
    }

    #[test]
    fn a_damaged_frame_of_a_broker_is_never_read_as_other_content() {
        let content = content(600);
        let frame = encode(FrameInfo::new().block_size(BlockSize::Max4MB).content_checksum(true), &content);
        for at in 0..frame.len() {
            assert!(decompress(&frame[..at], 1_000, &mut Vec::new()).is_err(), "cut off at {at}");
            let (mut damaged, mut body) = (frame.clone(), Vec::new());
            damaged[at] ^= 4;
            assert!(!matches!(decompress(&damaged, 1_000, &mut body), Ok(true)) || body == content, "damaged at {at}");
        }
        assert!(decompress(&[&frame[..], &[0]].concat(), 1_000, &mut Vec::new()).is_err());
    }
}
