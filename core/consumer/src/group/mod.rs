//! Owns group membership, and so decides which partitions are consumed.
//!
//! The `selector` chooses one implementation of [`GroupProtocol`](interface::GroupProtocol): `classic`, `subscription` or
//! `manual`. The protocol drives one [`TopicMember`] per topic, which reports assignments as [`member::Event`]s.

mod classic;
mod errors;
mod interface;
mod manual;
pub(crate) mod member;
mod membership;
pub(crate) mod pattern;
pub(crate) mod revocation;
mod selector;
mod subscription;

pub(crate) use interface::{Change, Members};
pub(crate) use member::TopicMember;
pub(crate) use membership::{Event as Input, Failure};
pub(crate) use selector::{Response, Selector};
