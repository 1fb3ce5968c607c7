//! Writes a run's dead letters and outputs, over the consumer's own connections.
//!
//! A [`Source`] supplies the records for one partition of a [`Destination`]. `requests` sends them, one request at a
//! time, and `routes` finds the leader and a connection. A request is repeated until it succeeds, cannot succeed or is
//! dropped, so a record may be written more than once.
//!
//! A run with `exactly_once` prevents that. It gives its outputs `stamps`, and asks for their `positions` before it writes.

mod destination;
mod positions;
mod requests;
mod routes;
mod stamps;
mod tail;

pub(crate) use destination::{Destination, Role, TopicFacts};
pub(crate) use positions::{Position, PositionRequest, Producer};
pub(crate) use requests::{MAX_REQUEST_BYTES, Source, Writer};
pub(crate) use routes::WriteRoutes;
pub(crate) use stamps::{Contents, Digest, Stamp, StoredOutputs};
pub(crate) use tail::SharedTail;
