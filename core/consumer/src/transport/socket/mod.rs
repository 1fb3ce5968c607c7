//! Owns one socket: writes and reads its frames, and tracks when it last received data.

mod buffer_pool;
mod codec;
mod framed;
mod liveness;
mod outbox;

pub(crate) use buffer_pool::BufferPool;
pub(super) use codec::parse;
pub(crate) use codec::{Codec, Correlation, Head, Response, UNSUPPORTED_COMMAND};
pub(crate) use framed::FramedSocket;
pub(super) use liveness::Liveness;
