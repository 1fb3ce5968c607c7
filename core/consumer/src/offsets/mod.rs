//! Owns the commit queue and the offsets that outlive an assignment. Also looks up start offsets and answers offset queries.

mod client;
mod commit_queue;
mod committed;
pub(crate) mod committer;
mod end_lookup;
mod handover;
mod origin;
mod peers;
mod query;
mod refusals;
mod reset;
mod start;

pub(crate) use client::{GroupOffsets, MemberGeneration, is_fencing, observe_commits};
pub(crate) use commit_queue::{CommitResponder, MayLag, commit_channel};
pub(crate) use end_lookup::{Exhausted, is_denial};
pub(crate) use handover::{GroupFate, Handover};
pub(crate) use origin::GroupOrigin;
pub(crate) use peers::{Holder, Peers};
pub(crate) use query::{Position, QueryClient};
pub(crate) use reset::{OffsetResolver, ResetError, StartOffsets};
