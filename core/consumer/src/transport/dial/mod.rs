//! Turns a broker's address into a socket that is ready for requests, and explains why that fails.

mod diagnosis;
mod dialer;
mod resolver;
mod routes;

pub(crate) use diagnosis::{Diagnosis, Finding, Layer};
pub(super) use dialer::connect;
pub(crate) use dialer::{Connector, Dialer, TransportContext};
pub(crate) use resolver::Resolver;
pub(crate) use routes::Routes;
pub(super) use routes::STANDALONE;
