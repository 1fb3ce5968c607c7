//! Everything that differs between wire versions, behind the [`Protocol`] interface.
//!
//! The [`Negotiator`] selects an adapter: `text` for Wire v1, `binary` for Wire v2. No other module checks the version.
//! Requests that mean the same in both versions go directly to a connection, whose codec comes from the adapter.

mod binary;
mod fencing;
mod interface;
mod negotiator;
mod prober;
mod scratch;
mod text;

pub(crate) use fencing::Fencing;
pub(crate) use interface::{Acks, CommitOutcome, Limits, Protocol, StreamEnd};
pub(crate) use negotiator::Negotiator;
pub(crate) use prober::{Prober, RangeSearch};
pub(crate) use scratch::{LocalScratchGroups, scratch_group};
