//! Sends requests on one connection, repeats slow ones on a second, and reads streams.

mod erased;
mod handle;
mod hedge;
mod in_flight;
mod request;
mod stream;

pub(super) use erased::{ErasedReply, ErasedRequest};
pub(crate) use handle::{Connection, ConnectionWatch};
pub(crate) use hedge::first_response;
pub(crate) use request::{Conditions, Precondition};
pub(super) use stream::Reachability;
pub(crate) use stream::{MAX_STREAM_SILENCE, StreamPermit};
