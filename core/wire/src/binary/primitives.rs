//! Bounds-checked reading and writing of integers and length-prefixed strings.

use bytes::BufMut;
use thiserror::Error;

/// A frame or payload that violates Wire v2. The message never quotes field values, which may be secret.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("{0}")]
pub struct CodecError(pub(super) String);

/// The input ended inside a field. The type is zero-sized, so that it costs nothing on the per-record path.
#[derive(Debug, Clone, Copy)]
pub(super) struct Truncated;

impl From<Truncated> for CodecError {
    #[cold]
    fn from(_: Truncated) -> Self {
        Self("the data ends inside a field".to_owned())
    }
}

/// Returns a [`CodecError`] with the formatted message unless the condition holds.
macro_rules! ensure {
    ($condition:expr, $($message:tt)*) => {
        if !$condition {
            return Err($crate::binary::CodecError(format!($($message)*)).into());
        }
    };
}
pub(super) use ensure;

/// The unread part of a payload.
pub(super) struct Reader<'a>(pub(super) &'a [u8]);

macro_rules! integers {
    ($($type:ident),*) => {$(
        #[inline(always)]
        pub(super) fn $type(&mut self) -> Result<$type, Truncated> {
            let (bytes, rest) = self.0.split_first_chunk().ok_or(Truncated)?;
            self.0 = rest;
            Ok($type::from_be_bytes(*bytes))
        }
    )*};
}

impl<'a> Reader<'a> {
    integers!(u8, u16, u32, u64, i16, i32, i64);

    #[inline(always)]
    pub(super) fn bytes(&mut self, count: usize) -> Result<&'a [u8], Truncated> {
        let (bytes, rest) = self.0.split_at_checked(count).ok_or(Truncated)?;
        self.0 = rest;
        Ok(bytes)
    }

    #[inline(always)]
    pub(super) fn str(&mut self) -> Result<&'a [u8], Truncated> {
        let length = self.u32()?;
        self.bytes(length as usize)
    }

    /// Fails if any input is left.
    #[inline(always)]
    pub(super) fn finish(&self) -> Result<(), CodecError> {
        let left = self.0.len();
        ensure!(left == 0, "{left} bytes follow the last field");
        Ok(())
    }
}

pub(super) fn put_str(out: &mut impl BufMut, bytes: &[u8]) {
    // A length that overflows `u32` also exceeds the frame limit, so such a payload is rejected before it is sent.
    out.put_u32(u32::try_from(bytes.len()).unwrap_or(u32::MAX));
    out.put_slice(bytes);
}
