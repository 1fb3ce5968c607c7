//! The consumer classes, and the iterators, pollers and pending commits that they return. `base` has the methods that
//! never wait, `blocking` those that do, and `asyncio` their non-blocking forms.

mod asyncio;
mod base;
mod blocking;
mod commits;
mod iterators;
mod lease;
mod poller;

pub(crate) use asyncio::AsyncCalls;
pub(crate) use base::BaseConsumer;
pub(crate) use blocking::Consumer;
pub(crate) use commits::PendingCommit;
pub(crate) use iterators::{Batches, Records};
pub(crate) use poller::{CancelJob, End, Poller, RebalanceEvent, YieldToLoop};
