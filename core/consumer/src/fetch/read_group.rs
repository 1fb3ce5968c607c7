//! Chooses the group that a fetcher's requests name. A broker starts a read at that group's committed offset, if there is
//! one, instead of at the requested offset. In a cooperative group, fetches therefore omit the ownership token after a seek.

use super::mode::Mode;
use crate::delivery::PartitionSnapshot;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ReadGroup {
    /// The consumer's cooperative group, with the partition's ownership token.
    WithToken,
    /// The consumer's group. It is preferred where it is safe, because the stream of a partition's new owner then
    /// replaces the previous owner's.
    Own,
    /// A name that never commits, so that the broker starts at the requested offset.
    Scratch,
}

impl ReadGroup {
    /// With `avoids_own`, the consumer's group is named only together with a token.
    pub(super) fn choose(state: &PartitionSnapshot, mode: &Mode, has_token: bool, avoids_own: bool) -> Self {
        // After a seek, a transaction may have committed further than this consumer knows.
        let has_moved = state.seek_epoch > 0;
        let is_contested = mode.is_stream && (mode.was_replaced || mode.lost_streams > 1);
        if has_moved || is_contested {
            return Self::Scratch;
        }
        // A read with a token starts at the committed offset or later, and one without exactly there.
        if has_token && !mode.avoids_group && Some(state.fetched) >= state.committed {
            Self::WithToken
        } else if !avoids_own && state.fetched == state.committed.unwrap_or(0) {
            Self::Own
        } else {
            Self::Scratch
        }
    }
}
