//! The proof of ownership that a member's requests carry, which depends on the kind of group.

use std::{collections::BTreeMap, sync::Arc};

use cursus_wire::cooperative::{Token, encode};

#[derive(Clone)]
pub(crate) enum Fencing {
    /// A classic group: the member id and generation.
    Generation,
    /// A multi-topic group: the member id and generation, plus the group's registration epoch (which changes when the
    /// group is recreated) if the broker reports it.
    Registration(Option<u64>),
    /// A subscription group: the member epoch, which is sent with both commits and offset fetches.
    MemberEpoch,
    /// A cooperative group: one fencing token per partition.
    Tokens(Arc<BTreeMap<u32, Token>>),
}

impl Fencing {
    /// Whether every rebalance revokes all of the member's partitions.
    pub(crate) fn is_eager(&self) -> bool {
        matches!(self, Self::Generation | Self::Registration(_))
    }

    /// Returns the fencing tokens of these partitions. Empty outside a cooperative group.
    pub(crate) fn tokens(&self, partitions: impl IntoIterator<Item = u32>) -> Vec<Token> {
        let Self::Tokens(tokens) = self else { return Vec::new() };
        partitions.into_iter().filter_map(|partition| tokens.get(&partition).cloned()).collect()
    }

    /// Returns all fencing tokens, encoded for a transactional offset commit. `None` outside a cooperative group.
    pub(crate) fn ownership(&self) -> Option<String> {
        let Self::Tokens(tokens) = self else { return None };
        Some(encode(&Vec::from_iter(tokens.values())))
    }
}
