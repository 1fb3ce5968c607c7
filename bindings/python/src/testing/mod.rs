//! The native classes of `cursus_consumer.testing`: the embedded cluster and the transactional writer.

mod embedded;
mod writer;

pub(crate) use embedded::{EmbeddedCluster, Hold};
pub(crate) use writer::{Transaction, TransactionalWriter};
