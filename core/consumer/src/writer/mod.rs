//! Writes a run's dead letters and outputs, over the consumer's own connections.
//!
//! A [`Source`] supplies the records for one partition of a [`Destination`]. `requests` sends them, one request at a
//! time, and `routes` finds the leader and a connection. A request is repeated until it succeeds, cannot succeed or is
//! dropped, so a record may be written more than once.

mod destination;
mod requests;
mod routes;

pub(crate) use destination::{Destination, Role, TopicFacts};
pub(crate) use requests::{MAX_REQUEST_BYTES, Source, Writer};
pub(crate) use routes::WriteRoutes;
