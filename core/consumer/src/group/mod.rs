//! Owns group membership, and so decides which partitions are consumed.
//!
//! The `selector` chooses one implementation of [`GroupProtocol`](interface::GroupProtocol): `classic`, `cooperative`,
//! `multi_topic`, `subscription` or `manual`.
//! The protocol drives one [`TopicMember`] per topic, which reports assignments as [`member::Event`]s.

mod added_partitions;
mod classic;
mod cooperative;
mod departure;
mod end_topics;
mod errors;
mod expiry;
mod extension;
mod interface;
mod lookup;
mod manual;
pub(crate) mod member;
mod membership;
mod multi_topic;
pub(crate) mod pattern;
mod pattern_warnings;
pub(crate) mod revocation;
mod selector;
mod subscription;

pub(crate) use interface::{Change, Members};
pub(crate) use member::TopicMember;
pub(crate) use membership::{Input, MembershipFailure};
pub(crate) use selector::{Response, Selector};
